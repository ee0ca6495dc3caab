"""deploys/site.py gives a cluster the random part of its SCRAM salts if the folder lacks it."""

import pytest

from strongbox.roles.kafka.host.scram_users import ScramDiff
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded.recorded_certificates import Recorded

# Only this stage of deploys/site.py, as recorded hosts cannot complete the whole deploy.
STAGE = """\
from importlib import import_module
from pyinfra import host
from strongbox.roles.kafka.operations import select_credentials_to_send
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context
cluster = begin_deploy()
here = get_host_context(cluster, host.name)
site = import_module("strongbox.deploys.site")
site.restore_revocation_list_and_acls = lambda *_, **__: None
site._apply_passwords_and_revoked_principals(cluster, here, [])
if host.name == "@fake/kafka1":
    (credential,) = select_credentials_to_send(here.broker).values()
    print(credential.salt.hex())
"""


@pytest.fixture
def run(inventory, pyinfra, tmp_path):
    (password := tmp_path / "billing").touch(0o600)
    password.write_text("a password of sufficient length for all")
    inventory.everywhere(
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"billing": {"sha512_file": str(password)}},
    )
    Recorded(inventory, tmp_path / "ca").record()
    for _, data in inventory.groups["brokers"]:
        data["fake_responses"] |= {
            ".compare_credentials": answer(ScramDiff([("billing", "SCRAM-SHA-512")], [])),
            ".set_credentials": answer(None),
        }
    (deploy := tmp_path / "stage.py").write_text(STAGE)
    return lambda *options: pyinfra(inventory, str(deploy), *options)


def test_missing_salt_is_saved_by_the_run_that_sets_the_passwords_with_it(run, tmp_path):
    file = tmp_path / "ca-trust/payments/salts/scram.list"
    file.unlink(missing_ok=True)
    ended(run("--dry"), 0, "set the password of billing")
    assert not file.exists()

    first = run("-y")
    ended(first, 0, "commit ")
    saved = file.read_text()
    second = run("-y")
    assert "commit " not in ended(second, 0)
    assert first.stdout.strip() and second.stdout == first.stdout
    assert file.read_text() == saved
