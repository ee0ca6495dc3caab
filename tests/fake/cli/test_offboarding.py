"""`strongbox revoke` and deploys/access.py list the message keys that an application keeps."""

import pytest

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.plan import revocation_acls
from strongbox.roles.messages.recipient_history import Audience, load_history
from tests.fake.conftest import ended
from tests.support.recorded import access
from tests.support.recorded.revocations import REVOKE, kafka_has
from tests.support.roles.messages.settings import AGE

READ = Acl("TOPIC", "orders", "LITERAL", "User:billing", "*", "READ", True)
HELD = ("billing may still hold", "vault policy delete strongbox-fake-messages-billing`")


@pytest.fixture(autouse=True)
def _declare_orders_without_readers(inventory):
    inventory.everywhere(
        messages_topics={"orders": {"keys": ["vault:transit/a"], "writers": "a", "readers": []}},
        messages_vault_address="https://127.0.0.1:1",
        messages_vault_token_file="/run/token",
    )


def test_revocation_lists_what_is_still_held(inventory, pyinfra):
    kafka_has(inventory, [READ, *revocation_acls("User:billing")])
    assert "acls --add" not in ended(pyinfra(inventory, "billing", before=REVOKE), 0, *HELD)


def test_revocation_records_the_recipients_that_an_earlier_release_has_issued(
    inventory, pyinfra, tmp_path
):
    inventory.everywhere(
        messages_topics={"orders": {"keys": ["age:a"], "writers": "a", "readers": ["billing"]}},
        messages_age_recipients={"a": [AGE]},
        messages_age_identity_file="/etc/reader.age",
    )
    kafka_has(inventory, [READ, *revocation_acls("User:billing")])
    ended(pyinfra(inventory, "billing", "--dry", before=REVOKE), 0)
    assert not load_history(tmp_path / "ca-trust/fake")
    ended(pyinfra(inventory, "billing", before=REVOKE), 0)
    assert load_history(tmp_path / "ca-trust/fake") == {
        "orders": [Audience(("billing",), {AGE: ()})]
    }
    history = tmp_path / "ca-trust/fake/recipients/age.list"
    history.unlink()
    history.mkdir()
    ended(pyinfra(inventory, "billing", before=REVOKE), 0, "were not recorded", HELD[0])


def test_removal_of_a_reader_ends_with_what_is_still_held(inventory, pyinfra):
    access.answer(inventory, changes=["- billing: Read topic orders"], removed_acls=[READ])
    assert HELD[0] not in ended(pyinfra(inventory, "deploys/access.py", "-y"), 1)
    ended(pyinfra(inventory, "deploys/access.py", "-y", approve=True), 0, *HELD)
