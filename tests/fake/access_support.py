"""Recorded replies about topics, ACLs and quotas, for several test files."""

from strongbox.roles.access.host.acl_propagation import UnconfirmedBrokers
from strongbox.roles.access.host.reconcile import AccessListing
from strongbox.services.host.own_broker import BrokerReport, BrokerState
from tests import answers

LIST = ("-m", "strongbox", "access", "-i")
NOTHING = {"topics": [], "rights": [], "quotas": []}
CURRENT, STOPPED, OUTDATED, SILENT = (answers.answer(BrokerReport(it)) for it in BrokerState)


def set_replies(inventory, call, **by_host):
    for name, reply in by_host.items():
        inventory.data(name).setdefault("fake_responses", {})[call] = reply


def answer(inventory, outdated=(), **changed):
    said = {"changes": [], "refused": [], "others": NOTHING,
            "kept": {"topics": 1, "rights": 9998, "quotas": 0},
            "replicas": [], "absent": []}  # fmt: skip
    inventory.data("kafka1")["fake_responses"] = {
        ".compare_access": answers.answer(said | changed),
        ".wait_for_acls": answers.answer(UnconfirmedBrokers(outdated)),
        ".list_access": answers.answer(AccessListing()),
        "collect_state.inspect_host": answers.unreadable_host_state(),
    }
    for _, data in inventory.groups["brokers"]:
        data.setdefault("fake_responses", {})[".confirm_access"] = CURRENT
