"""The history of the age recipients, and the commands that add to it."""

import pytest

from strongbox.pki.trust_anchor import TrustError
from strongbox.roles.messages import recipient_history
from strongbox.wiring.message_encryption_config import has_unrecorded_recipients, load_known_readers
from tests.support.roles.messages.bundles import ORDERS
from tests.support.roles.messages.bundles import site as site
from tests.support.roles.messages.readers import Readers, recipient


def test_bundles_and_printed_settings_record_each_change_once(site):
    def list_readers():
        history = load_known_readers(site.cluster("cluster.py")).history
        return [it.readers for it in history.get("orders", ())]

    site.client("demo")
    assert list_readers() == []
    site.client("payments")
    site.client("billing")
    assert "commit" not in site.replace_settings("payments")
    assert list_readers() == [("billing",)]
    site.declare(orders=ORDERS | {"readers": []})
    assert "commit ca-trust/payments/recipients/age.list" in site.replace_settings("payments")
    assert list_readers() == [("billing",), ()]


def test_stored_format_and_both_sides_of_a_merge_conflict_are_read(tmp_path):
    file = recipient_history.locate_history(tmp_path)
    file.parent.mkdir()
    file.write_text(
        'shop-* 0001 {"readers":["audit"],"recipients":{"age1a":["audit"]},"mirrors":["dlq"]}\n'
        '<<<<<<< ours\nshop-* 0002 {"readers":[],"recipients":{"age1b":[]}}\n=======\n'
        'shop-* 0002 {"readers":[],"recipients":{"age1c":[]}}\n>>>>>>> theirs\n'
    )
    first, *others = recipient_history.load_history(tmp_path)["shop-*"]
    assert first == recipient_history.Audience(("audit",), {"age1a": ("audit",)}, ("dlq",))
    assert [[*it.recipients] for it in others] == [["age1b"], ["age1c"]]


@pytest.mark.parametrize(
    "line", ["orders 0002 {", 'orders( 0001 {"readers":[],"recipients":{}}',
             'orders 0002 {"readers":[],"recipients":{},"mirrors":["a|b"]}',
             'orders 0002 {"readers":[],"recipients":{},"mirror":["dlq"]}'],
    ids=["cut off", "topic", "mirror", "field"],
)  # fmt: skip
def test_damaged_line_is_not_taken_for_absent_and_stops_no_new_bundle(tmp_path, line):
    folder = Readers(tmp_path)
    folder.issue("billing", "b")
    file = recipient_history.locate_history(tmp_path)
    file.write_text(file.read_text() + f"{line}\n")
    folder.issue("billing", "b2")
    assert f"{line}\n" in file.read_text() and recipient("b2") in file.read_text()
    with pytest.raises(
        TrustError, match=r"age\.list is damaged: correct the line that begins 'ord"
    ):
        recipient_history.load_history(tmp_path)


def test_unusable_file_stops_no_bundle_renewal_or_printed_settings(site):
    (site.folder / "ca-trust/payments/recipients/age.list").mkdir(parents=True)
    outputs = site.client("payments"), site.renew("payments"), site.replace_settings("payments")
    for output in outputs:
        assert "warning: the age recipients were not recorded: " in output and "age.list" in output
    assert site.writer("payments").encrypt(b"4111", "orders")
    assert not has_unrecorded_recipients(site.cluster("cluster.py"))  # so no run reports a change
