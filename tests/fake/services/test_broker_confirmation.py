"""A confirmation needs a broker that reaches the controllers, and covers unlisted brokers."""

from strongbox.services.host.own_broker import BrokerReport, BrokerState
from tests.fake.conftest import ended
from tests.support.hosts import call_replies
from tests.support.recorded.access import CURRENT, OUTDATED, STOPPED, answer, set_replies

CUT_OFF = call_replies.answer(BrokerReport(BrokerState.CURRENT, "timed out", is_cut_off=True))
UNLISTED = call_replies.answer(BrokerReport(BrokerState.CURRENT, unlisted=("kafka9:9093",)))
GRANT = """\
from strongbox.roles.access.deploy import grant_service_acls
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.access import build_broker_connections, connect_worker_acls

cluster = begin_deploy()
grant_service_acls("workers", connect_worker_acls(cluster), build_broker_connections(cluster))
"""


def prepare(inventory, tmp_path):
    (deploy := tmp_path / "grant.py").write_text(GRANT)
    answer(inventory)
    return str(deploy)


def test_cut_off_brokers_alone_confirm_nothing(inventory, pyinfra, tmp_path):
    deploy = prepare(inventory, tmp_path)
    set_replies(inventory, ".confirm_access", kafka1=CUT_OFF, kafka2=CUT_OFF, kafka3=STOPPED)
    message = "kafka1 has the ACLs of workers, but does not reach the controllers"
    ended(pyinfra(inventory, deploy, "-y"), 1, message)
    ended(pyinfra(inventory, deploy, "--dry"), 0, message)
    set_replies(inventory, ".confirm_access", kafka3=CURRENT)
    ended(pyinfra(inventory, deploy, "-y"), 0)


def test_unlisted_broker_that_has_not_confirmed_fails_the_run(inventory, pyinfra, tmp_path):
    deploy = prepare(inventory, tmp_path)
    set_replies(inventory, ".confirm_access", kafka2=UNLISTED, kafka3=OUTDATED)
    message = "not in the inventory and have not confirmed the ACLs of workers (kafka9:9093)"
    ended(pyinfra(inventory, deploy, "-y"), 1, message, "skip_hosts=@fake/kafka3")


def test_brokers_confirm_although_the_limit_names_none(inventory, pyinfra, tmp_path):
    data = {"common_hostname": "connect1.fake.test", "common_addresses": ["10.0.9.1"]}
    data |= {"kafka_archive": str(inventory.archive), "kafka_archive_sha512": "0" * 128}
    inventory.groups["connect"] = [("@fake/connect1", data)]
    deploy = prepare(inventory, tmp_path)
    set_replies(inventory, ".confirm_access", kafka3=OUTDATED)
    result = pyinfra(inventory, deploy, "-y", "--limit", "@fake/connect1")
    ended(result, 1, "kafka3 has not confirmed the ACLs of workers")
