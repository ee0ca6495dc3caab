"""Topics, ACLs, quotas and revoked principals, on real brokers."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
)

from lab.load import read_properties
from lab.state import PROJECT
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.operator_io.change import Change
from strongbox.pki import certificate_profiles
from strongbox.protocol import kafka_api
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.roles.access.host.reconcile import compare_access, list_access
from strongbox.roles.access.operations import make_access_change_call
from strongbox.roles.access.plan import DesiredAccess, Topic, revocation_acls
from strongbox.roles.kafka.shell_commands import build_broker_connection
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.local.access import NAME, stored
from tests.support.local.brokers.cluster import Running
from tests.support.local.brokers.probes import access, count_api_events, declared_access
from tests.support.pki.tls import CLUSTER


def known_everywhere(broker: Running, wanted: DesiredAccess) -> bool:
    """Return whether both brokers have this state."""
    return not any(
        call_locally(host_call(compare_access, build_broker_connection(node), wanted)).changes
        for node in (broker.first, broker.node)
    )


def kafka_cli(broker: Running, libs: Path, tool: str, *words: str) -> str:
    """Run one of Kafka's command-line tools with the broker's certificate, as `kafka-cli` does."""
    of = next(item for item in broker.node.release.tools if item.name == tool)
    config = broker.log.parent / "admin.config"  # *.properties is for the servers' files
    store = broker.node.stores.internal
    config.write_text(
        "security.protocol=SSL\nssl.keystore.type=PEM\nssl.truststore.type=PEM\n"
        f"ssl.keystore.location={store.keystore}\nssl.truststore.location={store.truststore}\n"
    )
    result = subprocess.run(
        [
            *JAVA,
            "-cp",
            f"{libs}/*",
            of.main,
            of.servers,
            broker.node.bootstrap_servers[0],
            of.config,
            config,
            *words,
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_declared_topics_acls_and_quotas_are_applied(broker: Running) -> None:
    topics = {
        "orders": {"partitions": 3, "replicas": 2, "min.insync.replicas": 1,
                   "retention.ms": 604_800_000, "min.cleanable.dirty.ratio": "0.00001",
                   "cleanup.policy": "compact, delete", "preallocate": "False"},
        "bills": {"replicas": 2, "min.insync.replicas": 1},
    }  # fmt: skip
    rights = {
        "shop": {"produces": ["orders", "bills-*"], "transactions": "shop-*", "idempotent": True},
        "billing": {"consumes": "orders"},
        "monitor@operators": {"may": "Describe topic *", "may_not": "All group x from 10.0.0.1"},
        # The DENY ACLs that `strongbox revoke` creates.
        "leaked": {
            "may_not": ["All topic *", "All group *", "All transactional-id *", "All cluster"]
        },
    }
    quotas = {
        "billing": {"consumer_byte_rate": 1e6, "request_percentage": 12.5},
        "*": {"producer_byte_rate": 5e6}, "*/*": {"producer_byte_rate": 4e6},
        "billing/etl": {"controller_mutation_rate": 5}, "/etl": {"consumer_byte_rate": 7},
        "ip:10.0.0.1": {"connection_creation_rate": 5}, "ip:*": {"connection_creation_rate": 50},
    }  # fmt: skip
    first = declared_access(topics=topics, acls=rights, quotas=quotas)
    found = access(broker, "compare", first)
    assert "+ billing: Read group billing" in found["changes"]
    assert found["refused"] == []
    found = access(broker, "change", first)
    listing = call_locally(host_call(list_access, build_broker_connection(broker.node)))
    assert first.acls <= listing.acls and first.quotas.items() <= dict(listing.quotas).items()
    assert (found["changes"], found["refused"]) == ([], [])
    assert found["kept"] == {"topics": 2, "acls": 18, "quotas": 7}

    # What is no longer declared is kept, unless its kind is complete.
    topics = {"orders": {"partitions": 5, "replicas": 2, "min.insync.replicas": 1}}
    less = {"topics": topics, "acls": {"billing": {"consumes": "orders"}},
            "quotas": {"billing": {"consumer_byte_rate": 2e6}}}  # fmt: skip
    found = access(broker, "change", declared_access(**less))
    assert found["changes"] == []
    assert "bills" in found["others"]["topics"]
    assert "shop: IdempotentWrite cluster" in found["others"]["acls"]
    assert "billing/etl" in found["others"]["quotas"]
    complete = declared_access(**less, keeps_acls=False, complete=["topics", "quotas"])
    assert {line[0] for line in access(broker, "compare", complete)["changes"]} == {"-"}
    found = access(broker, "change", complete)
    assert found["changes"] == []
    assert found["kept"] == {"topics": 1, "acls": 3, "quotas": 1}
    denied = ["cluster", "group *", "topic *", "transactional-id *"]
    leaked = {f"leaked: not All {what}" for what in denied}
    assert "bills" in found["others"]["topics"]
    assert leaked <= {*found["others"]["acls"]} and not found["others"]["quotas"]
    # A topic is deleted only if access_delete_topics names it, and is then reported as absent.
    gone = declared_access(delete_topics="bills,orders")
    assert access(broker, "compare", gone)["changes"] == [
        f"- topic {name}, with all its messages" for name in ("bills", "orders")
    ]
    found = access(broker, "change", gone)
    assert (found["changes"], found["absent"]) == ([], ["bills", "orders"])


def test_broker_makes_no_destructive_change_that_arose_after_the_approval(broker: Running) -> None:
    def declare(**properties):
        topic = {"replicas": 2, "min.insync.replicas": 1, **properties}
        return declared_access(topics={"approved": topic}, keeps_acls=False)

    def list_destructive(declared):
        pending = access(broker, "compare", declared)["pending"]
        return [Change(**it).identity for it in pending if it["is_destructive"]]

    def apply(declared, approved):
        connection = build_broker_connection(broker.node)
        call_locally(make_access_change_call(connection, declared, approved=approved))

    access(broker, "change", declare())
    shorter = declare(**{"retention.ms": 60_000, "segment.ms": 600_000})
    approved = list_destructive(shorter)
    (change,) = approved
    assert change.startswith("+ topic approved: retention.ms=60000")
    with pytest.raises(HostCallError, match=r"plan lacks '\+ topic approved: retention"):
        apply(shorter, [])
    access(broker, "change", declared_access(acls={"late": {"may": "Read, Write topic a"}}))
    with pytest.raises(HostCallError, match="plan lacks '- late: Read, Write topic a'"):
        apply(shorter, approved)
    assert list_destructive(shorter) == [*approved, "- late: Read, Write topic a"]
    # An approval covers the value that it replaces, the topic's own or an inherited one.
    assert "retention.ms=604800000, inherited from the brokers" in change
    for days in (30, 60):
        approved = list_destructive(shorter)
        raised = {"replicas": 2, "min.insync.replicas": 1, "retention.ms": days * 86_400_000}
        access(broker, "change", declared_access(topics={"approved": raised}))
        with pytest.raises(HostCallError, match=f"plan lacks .*={days * 86_400_000}"):
            apply(shorter, approved)
    apply(shorter, list_destructive(shorter))
    until(lambda: not list_destructive(shorter), "the approved changes")
    access(broker, "change", declared_access(delete_topics="approved"))


@takes_long
def test_viewer_in_the_manual_sees_topics_lag_and_acls_but_no_message(
    broker: Running, tmp_path: Path
) -> None:
    """It makes the requests that fill the pages of a web UI."""
    manual = (PROJECT / "docs/topics-acls-quotas.md").read_text()
    (printed,) = re.findall(r'(?m)^"viewer": .*', manual)
    topics = {"viewed": {"partitions": 1, "replicas": 2, "min.insync.replicas": 1}}
    rights = json.loads(f"{{{printed}}}") | {
        "seller": {"may": ["All topic viewed", "All group seller"]}
    }
    access(broker, "change", declared_access(topics=topics, acls=rights))
    seller, viewer = (
        read_properties(broker.bundle(tmp_path, name, "CLIENT") / "librdkafka.properties")
        for name in ("seller", "viewer")
    )
    start = TopicPartition("viewed", 0, 0)

    def is_written(config: dict[str, str]) -> bool:
        # Without any topic to write to, an idempotent producer fails as it starts.
        producer, errors = Producer(config | {"enable.idempotence": False}), []
        producer.produce("viewed", b"private", on_delivery=lambda error, _: errors.append(error))
        producer.flush(HANGS_S)
        assert not errors[0] or errors[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
        return not errors[0]

    def result(futures: dict[Any, Any]) -> Any:
        (future,) = futures.values()
        return future.result(HANGS_S)

    assert is_written(seller) and not is_written(viewer)
    with closing(Consumer(seller | {"group.id": "seller"})) as consumer:
        consumer.commit(offsets=[start], asynchronous=False)

    bundle = broker.bundle(tmp_path / "reader", "viewer", "CLIENT", is_reader=True)
    admin = AdminClient(read_properties(bundle / "librdkafka.properties"))
    assert len(admin.describe_cluster().result(HANGS_S).nodes) == 2
    assert len(admin.list_topics(timeout=HANGS_S).topics["viewed"].partitions[0].replicas) == 2
    configs = result(admin.describe_configs([ConfigResource("topic", "viewed")]))
    assert configs["min.insync.replicas"].value == "1"
    assert "seller" in {it.group_id for it in admin.list_consumer_groups().result(HANGS_S).valid}
    assert result(admin.describe_consumer_groups(["seller"])).members == []
    committed = result(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("seller")]))
    end = result(admin.list_offsets({start: OffsetSpec.latest()}))
    assert (committed.topic_partitions[0].offset, end.offset) == (0, 1)
    anything = AclBindingFilter("any", None, "any", None, None, "any", "any")
    assert "User:seller" in {it.principal for it in admin.describe_acls(anything).result(HANGS_S)}

    with closing(
        Consumer(viewer | {"group.id": "seller", "enable.auto.commit": False})
    ) as consumer:
        consumer.assign([start])
        assert consumer.poll(HANGS_S).error().code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    of_broker = [ConfigResource("broker", "1")]
    for refused in (
        admin.describe_configs(of_broker),
        admin.delete_topics(["viewed"]),
        admin.delete_consumer_groups(["seller"]),
    ):
        with pytest.raises(KafkaException, match="AUTHORIZATION_FAILED"):
            result(refused)
    rights["viewer"]["may"].append("DescribeConfigs cluster")
    access(broker, "change", declared_access(acls=rights))
    assert "log.retention.ms" in result(admin.describe_configs(of_broker))
    admin.poll(0)  # would raise a fatal error
    assert not access(broker, "change", declared_access(delete_topics="viewed"))["changes"]


def test_network_in_an_acl_is_enforced_or_refused_before_any_change(
    broker: Running, tmp_path: Path
) -> None:
    names = ("net-allowed", "net-denied", "net-elsewhere", "net-any", "net-single")
    topics = {name: {"replicas": 2, "min.insync.replicas": 1} for name in names}
    may = [
        "Describe topic net-allowed from 127.0.0.0/8",
        "Describe topic net-denied",
        "Describe topic net-elsewhere from 192.0.2.0/24",
        "Describe topic net-elsewhere from 2001:db8::/32",
        "Describe topic net-elsewhere from ::/0",
        "Describe topic net-any from 0.0.0.0/0",
        "Describe topic net-single from 127.0.0.1/32",
    ]
    acls = {"routed": {"may": may, "may_not": "All topic net-denied from 127.0.0.0/24"}}
    declared = declared_access(topics=topics, acls=acls)
    refused = access(broker, "compare", declared)["refused"]
    if broker.node.release.zookeeper:
        assert "the network 0.0.0.0/0 needs metadata.version 4.4" in refused[0]
        return
    assert not refused
    assert not access(broker, "change", declared)["changes"]
    bundle = broker.bundle(tmp_path, "routed", "CLIENT")
    config = read_properties(bundle / "librdkafka.properties") | {"broker.address.family": "v4"}
    client = AdminClient(config)
    visible = {"net-allowed", "net-any", "net-single"}
    until(lambda: {*client.list_topics(timeout=HANGS_S).topics} == visible, "the ACLs' effect")
    removed = DesiredAccess(lifted=declared.acls, delete=frozenset(names))
    assert not access(broker, "change", removed)["changes"]


def test_revoked_principal_is_denied_on_its_open_connection(
    broker: Running, tmp_path: Path
) -> None:
    topics = {"seen": {"replicas": 2, "min.insync.replicas": 1}}
    rights = {"stolen": {"may": "All topic *"}}
    access(broker, "change", declared_access(topics=topics, acls=rights))
    bundle = broker.bundle(tmp_path, "stolen", "CLIENT")
    client = AdminClient(read_properties(bundle / "librdkafka.properties"))
    until(lambda: "seen" in client.list_topics(timeout=HANGS_S).topics, "its rights")
    denied = DesiredAccess(acls=frozenset(revocation_acls("User:stolen")))
    assert len(access(broker, "compare", denied)["changes"]) == 4
    assert not access(broker, "change", denied)["changes"]
    until(lambda: not client.list_topics(timeout=HANGS_S).topics, "the denial")
    assert not access(broker, "change", DesiredAccess(lifted=denied.acls))["changes"]
    until(lambda: "seen" in client.list_topics(timeout=HANGS_S).topics, "the end of the denial")
    assert not access(broker, "change", declared_access(delete_topics="seen"))["changes"]


def test_only_strongbox_can_delete_the_deny_acls_of_a_revocation(
    broker: Running, libs: Path, admin_config: dict[str, str]
) -> None:
    revocation = frozenset(revocation_acls("User:leaked"))
    others = {
        min(revocation_acls("User:restricted")),
        min(revocation)._replace(operation="READ"),
    }
    wanted = DesiredAccess(acls=revocation | others)
    assert not access(broker, "change", wanted)["changes"]
    # A super user who even uses strongbox's client ID.
    admin = AdminClient(admin_config | {"client.id": "strongbox"})

    def delete(principal: str, operation: AclOperation = AclOperation.ANY) -> list[AclBinding]:
        matching = AclBindingFilter(
            ResourceType.ANY, None, ResourcePatternType.ANY, principal, None, operation,
            AclPermissionType.ANY,
        )  # fmt: skip
        return admin.delete_acls([matching])[matching].result(HANGS_S)

    until(lambda: known_everywhere(broker, wanted), "the ACLs on both brokers")
    with pytest.raises(KafkaException, match=r"User:leaked is revoked.*revoke --lift"):
        delete("User:leaked")
    with pytest.raises(AssertionError, match="User:leaked is revoked"):
        kafka_cli(broker, libs, "acls", "--remove", "--force", "--topic", "*")
    assert known_everywhere(broker, wanted)
    refused = ("admin@operators", "strongbox", "DeleteAcls")
    until(
        lambda: any(it[:3] == refused and not it[-1] for it in count_api_events(broker)),
        "the audit event",
    )
    assert len(delete("User:leaked", AclOperation.READ)) == len(delete("User:restricted")) == 1
    assert not access(broker, "change", DesiredAccess(lifted=revocation))["changes"]


@pytest.mark.parametrize(
    "kind", ["broker_internal", "node_exporter_cert_spec", "audit_forwarder_cert_spec", "worker"]
)
def test_only_a_broker_certificate_authenticates_as_a_broker(
    broker: Running, tmp_path: Path, kind: str
) -> None:
    """Each certificate is from the cluster CA, and is presented to the INTERNAL listener."""
    store = stored(
        str(tmp_path / kind), getattr(certificate_profiles, kind)(CLUSTER, NAME), broker.authorities
    )
    port = broker.node.settings.internal_port
    try:
        with open_transport(
            NAME, port, make_tls_client_context(store.keystore, ""), HANGS_S
        ) as talk:
            kafka_api.parse_acls_response(talk(kafka_api.describe_acls_request()))
        passes = True
    except OSError, ProtocolError:
        passes = False
    assert passes == (kind == "broker_internal")


@takes_long
def test_declared_acls_equal_those_that_kafka_acls_creates(broker: Running, libs: Path) -> None:
    kafka_cli(
        broker, libs, "acls", "--add", "--allow-principal", "User:cli", "--producer", "--consumer",
        "--topic", "a-", "--group", "g-", "--transactional-id", "t-", "--idempotent",
        "--resource-pattern-type", "prefixed",
    )  # fmt: skip
    rights = {"produces": "a-*", "consumes": "a-*", "groups": "g-*", "transactions": "t-*"}
    declared = declared_access(acls={"cli": rights | {"idempotent": True}}, keeps_acls=False)
    found = access(broker, "compare", declared)
    assert not [line for line in found["changes"] if "cli" in line]
    assert found["kept"]["acls"] == len(declared.acls)


def test_topic_change_that_kafka_rejects_is_reported_before_any_change(broker: Running) -> None:
    two = {"replicas": 2, "min.insync.replicas": 1}
    access(broker, "change", declared_access(topics={"moved": {"partitions": 2, **two}}))
    found = access(broker, "compare", declared_access(topics={"new": two, "many": {}}))
    (line,) = found["refused"]
    assert re.match(
        "topic many: (Replication factor: 3 larger|Unable to replicate .* 3 time)", line
    )
    assert access(broker, "compare", DesiredAccess())["others"]["topics"].count("new") == 0
    fewer = declared_access(topics={"moved": {"partitions": 1, **two}})
    (line,) = access(broker, "compare", fewer)["refused"]
    assert "moved has 2 partitions, and Kafka cannot remove partitions" in line
    (line,) = access(broker, "compare", DesiredAccess({"moved": Topic(2, 1)}))["replicas"]
    assert "strongbox run move-partitions" in line


@takes_long
def test_killed_acl_update_is_finished_by_the_next_run(broker: Running) -> None:
    count = 2000 if broker.node.quorum else 600  # KRaft applies ACLs faster
    declared = declared_access(
        acls={f"app{number}": {"produces": f"t{number}"} for number in range(count)}
    )
    command = CallCommand(make_access_change_call(build_broker_connection(broker.node), declared))
    words = ["sh", "-c", command.get_raw_value().replace("timeout $t", "timeout --foreground $t")]
    with subprocess.Popen(words, stdin=subprocess.PIPE, start_new_session=True) as run:
        assert run.stdin is not None
        run.stdin.write("".join(command.payload).encode())
        run.stdin.close()
        while not access(broker, "compare", declared)["kept"]["acls"]:
            assert run.poll() is None
        os.killpg(run.pid, signal.SIGKILL)
    assert run.returncode == -signal.SIGKILL, "it had come to its end already"
    assert access(broker, "compare", declared)["changes"]
    found = access(broker, "change", declared)
    assert (found["changes"], found["kept"]["acls"]) == ([], len(declared.acls))
