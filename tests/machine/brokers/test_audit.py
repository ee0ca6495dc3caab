"""The audit log, on real brokers."""

from __future__ import annotations

import json
import os
import socket
import ssl
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from cryptography import x509

from lab.load import read_properties
from strongbox.protocol import kafka_api
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.roles.audit.host import search
from strongbox.roles.audit.host.event_fields import parse_event
from strongbox.roles.audit.host.hash_chain import verify_export_chains
from strongbox.roles.kafka.layout import CLI, BrokerHost
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME, Ours, _recorder, _records, _say
from tests.support.local.brokers.cluster import Running
from tests.support.local.brokers.probes import (
    count_api_events,
    gets_in,
    let_in,
    read_audit_lines,
    signed,
    untrusted_keystore,
)
from tests.support.pki.tls import canary
from tests.support.roles.kafka.files import file as written
from tests.support.verification.audit_chains import verify_folder_hash_chains


@takes_long
@pytest.mark.parametrize("zeros", [0, 23_800, 100_000])
def test_audit_sequence_and_hash_chain_continue_across_a_crash(
    ours: Ours, tmp_path: Path, zeros: int
) -> None:
    folder = tmp_path / "kafka/audit"
    for number in range(2):
        with _recorder(ours, folder, 10**9) as process:
            _say(process, f"admin a DeleteTopics DELETE topic-{number}")
        newest = search.list_log_files(str(folder))[-1]
        whole = newest.read_bytes()
        newest.write_bytes(whole + whole[:100] + bytes(zeros))  # as after a power cut
    newest.write_bytes(whole)
    assert [item["metadata"]["sequence"] for item in _records(folder)] == [*range(1, 7)]
    (server,) = verify_folder_hash_chains([str(folder)]).servers
    assert (server.count, server.broken) == (6, [])
    assert {path.stat().st_mode & 0o777 for path in folder.iterdir()} == {0o640}


@takes_long
def test_audit_line_length_and_volume_stay_bounded_with_invented_resource_names(
    ours: Ours, tmp_path: Path
) -> None:
    folder, secret = tmp_path / "kafka/audit", "4111111111111111"
    topics = [f"{'long' * 50}-{number}" for number in range(200)]
    with _recorder(ours, folder, 10**9) as process:
        _say(process, f"admin a Fetch READ {' '.join(topics)}")
        _say(process, f"admin password={secret} Fetch READ paid")
        _say(process, *(f"shop made-up-{number} Fetch READ x" for number in range(1_200)))
    found = _records(folder)
    assert max(map(len, search.read_log_lines(search.list_log_files(str(folder))))) <= 8_001
    names = [item["name"] for record in found for item in record.get("resources", ())]
    assert sorted(name for name in names if name != "x") == sorted([*topics, "paid"])
    assert names.count("x") == 1_200
    assert secret not in str(found)
    assert not [item for item in found if item["activity_id"] == 99]


@takes_long
def test_audit_events_dropped_at_the_size_limit_are_counted_later(
    ours: Ours, tmp_path: Path
) -> None:
    folder, most = tmp_path / "kafka/audit", 100_000
    folder.mkdir(parents=True)
    others = folder / "audit-20200101T000000Z.jsonl.gz"
    others.write_bytes(bytes(most - 5_000))

    def lost() -> int:
        return sum(item["count"] for item in _written() if item["activity_id"] == 99)

    def _written() -> list[dict[str, Any]]:
        lines = search.read_log_lines(
            path for path in search.list_log_files(str(folder)) if path != others
        )
        return [json.loads(line) for line in lines]

    with _recorder(ours, folder, most) as process:
        _say(process, *(f"admin a DeleteTopics DELETE topic-{number}" for number in range(50)))
        until(lambda: len(_written()) > 5, "records until there is no room")
        assert sum(path.stat().st_size for path in folder.iterdir()) <= most
        others.unlink()
        until(lost, "how many are missing")
    deleted = [item for item in _written() if "api" in item]
    assert lost() + len(deleted) == 50


def _cli(broker: Running, libs: Path, person: str, *words: str) -> None:
    """Run the `kafka-cli` script of a broker host as *person*, without switching users."""
    node = replace(broker.node, software=str(libs.parent))
    folder, number = broker.log.parent, node.settings.broker_id
    config = node.layout.config
    text = written(node, Path(CLI).name).content.decode()
    for old, new in (
        ('[ "$(id -un)" != kafka ]', "false"),
        (f"{config}/cli.properties", f"{folder}/cli-{number}"),
        (f"{config}/cli-log4j.properties", f"{folder}/cli-log4j"),
    ):
        assert old in text
        text = text.replace(old, new)
    (folder / "cli-log4j").write_bytes(written(node, "cli-log4j.properties").content)
    command = ["env", f"SUDO_USER={person}", "sh", "-c", text, "kafka-cli", *words]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if "TimeoutException" in result.stdout + result.stderr:  # the tool times out after 30 s
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@takes_long
def test_reads_writes_and_changes_are_audited_without_message_content(
    broker: Running, libs: Path, tmp_path: Path
) -> None:
    admin, shop = (
        read_properties(broker.bundle(tmp_path, name, way) / "librdkafka.properties")
        | {"client.id": f"{name}-1"}
        for name, way in (("admin", "INTERNAL"), ("shop", "CLIENT"))
    )
    # Not a canary: test_scram.py searches the brokers' files for those.
    message = f"message-{os.urandom(8).hex()}"
    operator, password = AdminClient(admin), canary()
    number = str(broker.node.settings.broker_id)

    def each(results: dict[Any, Any]) -> None:
        for result in results.values():
            result.result(HANGS_S)

    def change(kind: Any, name: str, setting: str, value: str) -> None:
        one = ConfigResource(kind, name)
        one.add_incremental_config(
            ConfigEntry(setting, value, incremental_operation=AlterConfigOpType.SET)
        )
        each(operator.incremental_alter_configs([one]))

    each(operator.create_topics([NewTopic("audited", 1, 2), NewTopic("audited-2", 1, 2)]))
    each(operator.create_partitions([NewPartitions("audited", 2)]))
    change(ConfigResource.Type.TOPIC, "audited", "retention.ms", "1000000")
    change(ConfigResource.Type.BROKER, number, "log.cleaner.threads", "2")
    rights = [
        AclBinding(kind, name, ResourcePatternType.LITERAL, "User:shop", "*", operation,
                   AclPermissionType.ALLOW)
        for kind, name, operation in (
            (ResourceType.TOPIC, "audited", AclOperation.WRITE),
            (ResourceType.TOPIC, "audited", AclOperation.READ),
            (ResourceType.GROUP, "auditors", AclOperation.READ),
        )
    ]  # fmt: skip
    gone = AclBindingFilter(
        ResourceType.TOPIC, "audited", ResourcePatternType.LITERAL, "User:shop", "*",
        AclOperation.WRITE, AclPermissionType.ALLOW,
    )  # fmt: skip
    each(operator.create_acls(rights))
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    slot = UserScramCredentialUpsertion("shop", info, password.encode())
    each(operator.alter_user_scram_credentials([slot]))

    def has_the_acls(node: BrokerHost) -> bool:
        using = make_tls_client_context(admin["ssl.certificate.location"])
        with open_transport(NAME, node.settings.internal_port, using, HANGS_S) as send:
            names = [
                acl.name
                for acl in kafka_api.parse_acls_response(send(kafka_api.describe_acls_request()))
            ]
        return (names.count("audited"), names.count("auditors")) == (2, 1)

    # A broker that has not received them yet would refuse the message, and record that.
    until(lambda: has_the_acls(broker.first) and has_the_acls(broker.node), "ACLs on both brokers")
    producer = Producer(shop)
    until(lambda: "audited" in producer.list_topics(timeout=HANGS_S).topics, "the right")
    producer.produce("audited", message)
    assert producer.flush(HANGS_S) == 0
    consumer = Consumer(shop | {"group.id": "auditors", "auto.offset.reset": "earliest"})
    consumer.subscribe(["audited"])
    until(lambda: (found := consumer.poll(1)) and not found.error(), "the message")
    consumer.commit(asynchronous=False)
    consumer.close()
    application = AdminClient(shop)  # must stay alive until the result arrives
    (refused,) = application.delete_topics(["audited"]).values()
    with pytest.raises(KafkaException, match="AUTHORIZATION_FAILED"):
        refused.result(HANGS_S)

    for words in (
        ("topics", "--create", "--topic", "by-hand", "--replication-factor", "2"),
        ("topics", "--delete", "--topic", "by-hand"),
    ):
        _cli(broker, libs, "alice", *words)
    each(operator.delete_records([TopicPartition("audited", 0, 0)]))
    each(operator.delete_acls([gone]))
    each(operator.delete_topics(["audited", "audited-2"]))

    who, as_broker = ("admin@operators", "admin-1"), ("broker@cluster", "cli-alice")
    by_shop, cluster = ("shop", "shop-1"), "CLUSTER kafka-cluster"
    threads = f"CONFIG broker {number}: log.cleaner.threads=2"
    may = "ACL User:shop may {} {} {} from *"
    changes = {
        (*who, "CreateTopics", "TOPIC audited", "TOPIC audited-2", True),
        (*who, "CreatePartitions", "TOPIC audited", True),
        (*who, "IncrementalAlterConfigs", "CONFIG topic audited: retention.ms=1000000",
         "TOPIC audited", True),
        (*who, "IncrementalAlterConfigs", cluster, threads, True),
        (*who, "CreateAcls", may.format("READ", "GROUP", "auditors"),
         may.format("READ", "TOPIC", "audited"), may.format("WRITE", "TOPIC", "audited"),
         "GROUP auditors", "TOPIC audited", True),
        (*who, "AlterUserScramCredentials", cluster, True),
        (*who, "DeleteAcls", may.format("WRITE", "TOPIC", "audited"), "TOPIC audited", True),
        (*who, "DeleteTopics", "TOPIC audited", "TOPIC audited-2", True),
        (*as_broker, "CreateTopics", "TOPIC by-hand", True),
        (*as_broker, "DeleteTopics", "TOPIC by-hand", True),
    }  # fmt: skip
    uses = {
        (*who, "DeleteRecords", "TOPIC audited", True),
        (*by_shop, "Produce", "TOPIC audited", True),
        (*by_shop, "Fetch", "TOPIC audited", True),
        (*by_shop, "OffsetCommit", "GROUP auditors", True),
        (*by_shop, "OffsetCommit", "TOPIC audited", True),
        (*by_shop, "DeleteTopics", "TOPIC audited", False),
    }
    until(lambda: changes | uses <= {*count_api_events(broker)}, "every record")
    event_counts = count_api_events(broker)
    # A KRaft broker authorizes a change of its own configuration, and then the controller does.
    twice = (
        {(*who, "IncrementalAlterConfigs", cluster, threads, True): 2} if broker.node.quorum else {}
    )
    assert {change: event_counts[change] for change in changes} == dict.fromkeys(changes, 1) | twice

    def ours(items: Iterable[tuple[Any, ...]]) -> set[tuple[Any, ...]]:
        return {item for item in items if "audited" in str(item) or "by-hand" in str(item)}

    assert ours(event_counts) == ours(changes | uses)

    def counted() -> bool:
        records = map(json.loads, read_audit_lines(broker))
        return any(item.get("count", 0) > 1 and item["class_uid"] == 6003 for item in records)

    until(counted, "how often something was done")
    lines = read_audit_lines(broker)
    assert max(map(len, lines)) <= 8_001
    checked = verify_export_chains(map(parse_event, lines), {})
    assert [server.broken for server in checked.servers] == [[]] * len(checked.servers)
    assert len(checked.servers) == 1 + bool(broker.node.quorum) and not checked.strange
    text = b"".join(lines)
    assert b"canary" not in text
    assert message.encode() not in text


@takes_long
def test_broker_log_level_change_is_audited(broker: Running, libs: Path) -> None:
    _cli(
        broker, libs, "bob", "configs", "--alter", "--entity-type", "broker-loggers",
        "--entity-name", str(broker.node.settings.broker_id),
        "--add-config", "kafka.server.KafkaConfig=INFO",
    )  # fmt: skip
    ours = "LOGGER kafka.server.KafkaConfig to INFO"
    thing = ours if broker.node.quorum else "CLUSTER kafka-cluster"
    wanted = ("broker@cluster", "cli-bob", "IncrementalAlterConfigs", thing, True)
    until(lambda: count_api_events(broker)[wanted] == 1, "the record")


def test_new_values_are_audited_only_if_they_cannot_be_secret(broker, tmp_path):
    bundle = broker.bundle(tmp_path, "admin", "INTERNAL") / "librdkafka.properties"
    operator = AdminClient(read_properties(bundle) | {"client.id": "values"})
    secret = f"hidden{os.urandom(8).hex()}"

    def change(kind, name, values, **options):
        resource = ConfigResource(kind, name)
        for key, value in values.items():
            how = AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET
            resource.add_incremental_config(ConfigEntry(key, value, incremental_operation=how))
        (result,) = operator.incremental_alter_configs([resource], **options).values()
        return result.exception(HANGS_S)

    def list_logged():
        events = [it for it in count_api_events(broker) if it[:2] == ("admin@operators", "values")]
        return {it for event in events for it in event[3:-1] if it.startswith("CONFIG")}

    topic = NewTopic("valued", 1, 1, config={"cleanup.policy": "compact,delete"})
    operator.create_topics([topic])["valued"].result(HANGS_S)
    change("topic", "valued", {"compression.type": "lz4", "cleanup.policy": None})
    change("topic", "valued", {"retention.ms": "5"}, validate_only=True)
    assert change(
        "topic", "valued", dict.fromkeys(("segment.ms", "compression.type", secret), secret)
    )
    assert change("topic", "valued", {f"{secret}{it}": "1" for it in range(150)})
    password, number = "listener.name.client.ssl.key.password", broker.node.settings.broker_id
    assert change("broker", str(number), {password: "123456", "log.dirs": secret})
    free_text = "max.connections.per.ip.overrides"
    for value in ("127.0.0.9:5", None):
        assert not change("broker", str(number), {free_text: value})
    operator.delete_topics(["valued"])["valued"].result(HANGS_S)
    of_topic = (
        "cleanup.policy=compact,delete", "compression.type=lz4", "cleanup.policy deleted",
        "only validated", "segment.ms=(withheld)", "compression.type=(withheld)",
        "an unknown setting",
    )  # fmt: skip
    wanted = {f"CONFIG topic valued: {it}" for it in of_topic}
    wanted |= {f"CONFIG broker {number}: {free_text}{it}" for it in ("=(withheld)", " deleted")}
    # A broker may refuse an invalid change before it authorizes it.
    refused = {f"CONFIG broker {number}: {it}=(withheld)" for it in (password, "log.dirs")}
    deleted = ("admin@operators", "values", "DeleteTopics", "TOPIC valued", True)
    until(lambda: count_api_events(broker)[deleted], "the last event")
    assert list_logged()
    until(lambda: list_logged() >= wanted, "the events of both servers")
    assert list_logged() - refused == wanted
    assert secret.encode() not in b"".join(read_audit_lines(broker))


def test_failed_logins_are_audited_without_passwords(broker: Running, tmp_path: Path) -> None:
    """A name that is no user's may be a password, so only the address identifies that client."""
    password = canary()
    slot = {"SCRAM-SHA-512": password}
    broker.users("set", **{"guest": slot, "guest@operators": slot})
    guest = read_properties(
        broker.bundle(tmp_path, "guest", "PARTNERS", "SCRAM-SHA-512", password)
        / "librdkafka.properties"
    )
    settings = broker.node.settings
    company = settings.listeners["COMPANY"].port
    foreign = tmp_path / "foreign.pem"
    foreign.write_bytes(untrusted_keystore())
    unlisted = signed(tmp_path, x509.Name.from_rfc4514_string("CN=guest,O=Example Bank"))
    assert not gets_in(guest | {"sasl.password": canary()})
    assert not gets_in(guest | {"sasl.username": password})
    assert not gets_in(guest | {"sasl.username": "guest@operators"})
    assert not let_in(broker, settings.client_port, foreign)
    assert not let_in(broker, company, unlisted)
    plain = socket.create_connection((NAME, settings.internal_port))
    with suppress(OSError), ssl._create_unverified_context().wrap_socket(plain) as nobody:
        nobody.recv(1)

    wanted = {
        ("PARTNERS", "", "invalid credentials"),
        ("PARTNERS", "guest", "invalid credentials"),
        ("PARTNERS", "guest@operators", "its name could be that of somebody else"),
        ("CLIENT", "", "SSL handshake failed"),
        ("COMPANY", "", "not among the applications of COMPANY: CN=guest,O=Example Bank"),
        ("INTERNAL", "", "SSL handshake failed"),
    }

    def missing() -> set[tuple[str, str, str]]:
        records = [json.loads(line) for line in read_audit_lines(broker)]
        refused = [item for item in records if (item["class_uid"], item["status_id"]) == (3002, 2)]
        assert {item["src_endpoint"]["ip"] for item in refused} <= {"127.0.0.1"}
        return {
            (listener, name, why)
            for listener, name, why in wanted
            if not any(
                why in item["status_detail"]
                and item["dst_endpoint"]["interface_name"] == listener
                and item["user"].get("name", "") == name
                for item in refused
            )
        }

    until(lambda: not missing(), "every refusal")
    assert b"canary" not in b"".join(read_audit_lines(broker))
