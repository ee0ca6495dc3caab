"""Recorded replies about topics, ACLs and quotas, for several test files."""

from strongbox.operator_io.change import Change, list_unmarked_lines
from strongbox.roles.access.host.acl_propagation import UnconfirmedBrokers
from strongbox.roles.access.host.reconcile import AccessListing
from strongbox.services.host.own_broker import BrokerReport, BrokerState
from tests.support.hosts import call_replies

LIST = ("-m", "strongbox", "access", "-i")
NOTHING = {"topics": [], "acls": [], "quotas": []}
CURRENT, STOPPED, OUTDATED, SILENT = (call_replies.answer(BrokerReport(it)) for it in BrokerState)


def set_replies(inventory, call, **by_host):
    for name, reply in by_host.items():
        inventory.data(name).setdefault("fake_responses", {})[call] = reply


def answer(inventory, outdated=(), changes=(), **changed):
    """:param changes: each a `Change`, or the line of an ACL that is added or removed."""
    pending = [
        Change(it, is_destructive=it[0] == "-", is_cluster_wide=True) if isinstance(it, str) else it
        for it in changes
    ]
    changed |= {"changes": list_unmarked_lines(pending), "pending": pending}
    reply = {"refused": [], "others": NOTHING,
            "kept": {"topics": 1, "acls": 9998, "quotas": 0},
            "replicas": [], "absent": []}  # fmt: skip
    inventory.data("kafka1")["fake_responses"] = {
        ".compare_access": call_replies.answer(reply | changed),
        ".wait_for_acls": call_replies.answer(UnconfirmedBrokers(outdated)),
        ".list_access": call_replies.answer(AccessListing()),
        "collect_state.inspect_host": call_replies.unreadable_host_state(),
    }
    for _, data in inventory.groups["brokers"]:
        data.setdefault("fake_responses", {})[".confirm_access"] = CURRENT
