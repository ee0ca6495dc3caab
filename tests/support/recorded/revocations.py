"""The revoke command and recorded replies for it, for several test files."""

from strongbox.roles.access.host.acl_propagation import UnconfirmedBrokers
from strongbox.roles.access.host.super_users import SuperUsers
from tests.support.hosts.call_replies import answer
from tests.support.recorded import access

REVOKE = ("-m", "strongbox", "revoke", "-i")
FAILS = {"success": False, "stderr": "asked to change ACLs"}
JOINS = {"brokers": {9: "old1:9092"}, "listeners": {"PLAINTEXT": 9092},
         "zookeeper": "old1:2181", "protocol": "2.8"}  # fmt: skip


def kafka_has(inventory, acls, change=FAILS, **servers):
    """Have the brokers report these ACLs.

    :param change: the reply to a request that changes ACLs.
    :param servers: by broker, the super users that it reports. None gives a malformed reply.
    """
    access.answer(inventory)
    for name in ("kafka1", "kafka2", "kafka3"):
        inventory.data(name).setdefault("fake_responses", {}).update({
            ".list_access": answer({"acls": acls}),
            ".apply_access": change,
            ".wait_for_acls": answer(UnconfirmedBrokers()),
            "super_users.probe_super_users": answer(servers.get(name, SuperUsers()) or "nonsense"),
        })  # fmt: skip
