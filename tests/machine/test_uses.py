"""ACLs derived from what real clients have used are enough for those clients.

With STRONGBOX_CLIENTS_S=3600 the clients run for an hour, which covers their periodic requests.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access.client_usage_log import filter_application_usage, suggest_acl_entry
from strongbox.roles.access.host.usage_log import UsageRecord, parse_usage_log
from strongbox.roles.access.operations import make_access_change_call
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.settings import PrincipalAcls
from tests.machine.conftest import free_ports
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.local.access import Java, Ours, _recorder, _say, ours

__all__ = ["ours"]
_SECONDS = int(os.environ.get("STRONGBOX_CLIENTS_S", "0"))
_LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
_SERVER = """\
process.roles={role}
node.id={id}
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAIN:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs={folder}/{role}
authorizer.class.name=strongbox.Rights
super.users=User:ANONYMOUS
strongbox.uses={folder}/{role}-uses
strongbox.refuses={refuses}
strongbox.audit={folder}
strongbox.audit.host=localhost
strongbox.audit.period.s=900
strongbox.audit.describes=false
strongbox.audit.most=1000000000
"""
_BROKER = """\
listeners=PLAIN://127.0.0.1:{plain},LOGIN://127.0.0.1:{login}
inter.broker.listener.name=PLAIN
sasl.enabled.mechanisms=PLAIN
listener.name.login.plain.sasl.jaas.config={_login} user_shop="shop";
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
"""
_CLIENT = """\
bootstrap.servers=127.0.0.1:{login}
security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config={_login} username="shop" password="shop";
"""


@takes_long
def test_acls_derived_from_observed_use_are_enough_for_the_same_clients(
    ours: Ours, libs: Path, tmp_path: Path
) -> None:
    ports = dict(zip(("controller", "plain", "login"), free_ports(3), strict=True))
    client = tmp_path / "client.properties"
    client.write_text(_CLIENT.format(**ports, _login=_LOGIN))

    def start(java: Java, refuses: str) -> None:
        for id_, role in enumerate(("controller", "broker"), 1):
            text = (
                _SERVER + (_BROKER if id_ == 2 else "listeners=CONTROLLER://:{controller}")
            ).format(**ports, role=role, id=id_, folder=tmp_path, refuses=refuses, _login=_LOGIN)
            config = tmp_path / f"{role}.properties"
            config.write_text(text)
            subprocess.run(
                [*java.command, "kafka.tools.StorageTool", "format", "--ignore-formatted",
                 "--cluster-id", "Xnp9gRwgQhWlzsSPDJ0ZNQ", "-c", config], check=True,
            )  # fmt: skip
            java.kafka(config, text)

    def clients(prefix: str = "") -> subprocess.CompletedProcess[str]:
        program = Path(__file__).with_name("Clients.java")
        return subprocess.run(
            [*JAVA, "-cp", f"{libs}/*", program, client, prefix, str(_SECONDS)],
            capture_output=True, text=True, check=False, timeout=HANGS_S + _SECONDS,
        )  # fmt: skip

    with Java(_folder(tmp_path, "first"), ours) as java:
        start(java, "false")
        done = clients()
        assert done.returncode == 0, done.stderr[-3000:]
        for process in reversed(java.processes):  # a clean shutdown writes the usage logs
            process.terminate()
            process.wait(HANGS_S)
    found = _uses(tmp_path)
    declared = suggest_acl_entry("shop", found)
    print(json.dumps(declared, indent=2))
    assert {"bills", "orders"} <= {*declared["produces"]} and "orders" in declared["consumes"]
    assert declared["transactions"] == ["billing"]
    assert {use.library.split(" ")[0] for use in found} == {"apache-kafka-java", ""}

    with Java(_folder(tmp_path, "second"), ours) as java:
        start(java, "true")
        connection = ServerConnection((f"127.0.0.1:{ports['plain']}",))
        wanted = DesiredAccess(acls=frozenset(PrincipalAcls(**declared).to_kafka_acls("shop")))
        call_locally(make_access_change_call(connection, wanted))
        done = clients()
        assert done.returncode == 0, done.stderr[-3000:]
        assert "AuthorizationException" in clients("other-").stderr


def _folder(parent: Path, name: str) -> Path:
    (parent / name).mkdir()
    return parent / name


def _uses(folder: Path) -> Sequence[UsageRecord]:
    lines = [
        (folder / f"{role}-uses").read_text().splitlines() for role in ("broker", "controller")
    ]
    return filter_application_usage(
        [use for some in lines for use in parse_usage_log(some).uses], ()
    )


@takes_long
def test_record_stays_complete_with_more_clients_than_it_can_list(ours, tmp_path):
    file = tmp_path / "uses"
    file.write_text("5\n6 monthly CLIENT 192.0.2.7 job  READ TOPIC bills\n")
    for clients in (51_000, 0):  # then a restart
        with _recorder(ours, tmp_path / "audit", 10_000_000) as process:
            _say(process, *(f"shop shop-{it} Fetch READ orders" for it in range(clients)))
            if clients:
                _say(process, "ANONYMOUS a Fetch READ late", "ANONYMOUS strongbox Fetch READ own")
                _say(process, "ANONYMOUS broker-1 Fetch CLUSTER_ACTION replicas")
        since, uses = parse_usage_log(file.read_text().splitlines())
        assert since == 5 and len(uses) < 50_000
        assert {(it.who, it.name) for it in filter_application_usage(uses, ())} == {
            ("monthly", "bills"), ("shop", "orders"), ("ANONYMOUS", "late"),
        }  # fmt: skip


def test_secret_in_a_client_id_is_masked_also_in_an_earlier_record(ours, tmp_path):
    file = tmp_path / "uses"
    file.write_text("5\n6 monthly CLIENT 192.0.2.7 job%2Cpassword%3Dkettle0  READ TOPIC bills\n")
    with _recorder(ours, tmp_path / "audit", 10_000_000) as process:
        _say(process, *(f"shop app,password=kettle{it} Fetch READ orders" for it in (1, 2)))
        _say(process, "shop strongbox:alice@example.com:site Fetch READ orders")
    clients = sorted(it.client for it in parse_usage_log(file.read_text().splitlines()).uses)
    assert clients[:2] == ["app,password=********", "job,password=********"]
    assert [it.partition(":")[0] for it in clients[2:]] == ["strongbox"]
