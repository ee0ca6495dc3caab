"""No client can evade the audit log or use up others' budgets, and every loss is reported."""

from __future__ import annotations

import base64
import json
import socket
import struct
import subprocess
from collections import Counter
from contextlib import contextmanager, suppress

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from cryptography.hazmat.primitives.asymmetric import rsa

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.protocol import kafka_api
from strongbox.protocol.codec import ProtocolError, encode_value
from strongbox.protocol.connection import open_transport
from strongbox.roles.audit.host import search
from strongbox.roles.kafka import supported_releases
from tests.machine.conftest import free_ports
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import Java, _recorder, _records, _say, ours
from tests.support.local.software import jars

__all__ = ["ours"]
pytestmark = takes_long
LIMIT = 5_000_000
FLOOD = 25_000  # this many topic names of 200 characters exceed LIMIT
USERS = ("admin", "shop", "evader", "flooder", "ANONYMOUS")
SELECTOR = "org.apache.kafka.common.network.Selector"
_SERVER = """\
process.roles={role}
node.id={id}
controller.quorum.voters=2@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,APPS:SASL_PLAINTEXT
log.dirs={folder}/{role}/data
authorizer.class.name=strongbox.Rights
super.users=User:ANONYMOUS;User:admin
strongbox.uses={folder}/{role}/uses
strongbox.audit={folder}/{role}/audit
strongbox.audit.host=localhost
strongbox.audit.period.s=900
strongbox.audit.describes=false
strongbox.audit.most={limit}
"""
_CONTROLLER = "listeners=CONTROLLER://127.0.0.1:{controller}"
_BROKER = """\
listeners=INTERNAL://127.0.0.1:{internal},APPS://127.0.0.1:{apps}
inter.broker.listener.name=INTERNAL
auto.create.topics.enable=false
log.cleaner.enable=false
sasl.enabled.mechanisms=PLAIN,OAUTHBEARER
listener.name.apps.plain.sasl.jaas.config={security}.plain.PlainLoginModule required {users};
listener.name.apps.principal.builder.class=strongbox.PasswordNames
{oauth}.sasl.jaas.config={security}.oauthbearer.OAuthBearerLoginModule required;
{oauth}.sasl.server.callback.handler.class=strongbox.Tokens
{oauth}.sasl.login.callback.handler.class=strongbox.Tokens$NoLogin
sasl.oauthbearer.jwks.endpoint.url=file://{folder}/keys.json
sasl.oauthbearer.expected.issuer=https://login.example.com
sasl.oauthbearer.expected.audience=kafka
"""
_FETCH = kafka_api.KafkaApi(
    1, 4,
    "replica:int32 wait_ms:int32 least:int32 most:int32 isolation:int8 "
    "topics:[name:string partitions:[number:int32 offset:int64 most:int32]]", "",
)  # fmt: skip
_ALTER_CONFIGS = kafka_api.KafkaApi(
    44, 0, "of:[kind:int8 name:string configs:[name:string how:int8 value:string?]] dry:bool",
    f"{kafka_api.DELAY} of:[{kafka_api.ERROR} kind:int8 name:string]",
)  # fmt: skip


@pytest.fixture(scope="module", params=[KAFKA_3, KAFKA_4], ids=lambda release: release.version)
def libs(request):
    return jars(request.param)


@contextmanager
def logged_in(port, user, password=None):
    with open_transport("127.0.0.1", port, None, HANGS_S) as send:
        kafka_api.HANDSHAKE(send, "PLAIN")
        kafka_api.AUTHENTICATE(send, f"\0{user}\0{password or user}")
        yield send


def fetch(client, *topics):
    frame = _FETCH.encode_request(
        -1, 0, 0, 1 << 20, 0, [(name, [(0, 0, 1 << 20)]) for name in topics]
    )
    (length,) = struct.unpack_from(">h", frame, 8)
    return frame[:8] + encode_value("string", client) + frame[10 + length :]


def done(futures):
    for future in futures.values():
        future.result(HANGS_S)


def client(port, user):
    return {
        "bootstrap.servers": f"127.0.0.1:{port}", "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": user,
        "client.id": f"{user}-1",
    }  # fmt: skip


def produce(port, topic):
    producer = Producer(client(port, "shop"))
    until(lambda: topic in producer.list_topics(timeout=HANGS_S).topics, "the ACL and the topic")
    producer.produce(topic, "a message")
    assert producer.flush(HANGS_S) == 0


def misbehave(port):
    """The user evader tries to hide a read, flooder floods without ACLs, and shop behaves."""
    admin = AdminClient(client(port, "admin"))
    done(admin.create_topics([NewTopic(name, 1, 1) for name in ("orders.eu", "paid", "old")]))
    done(admin.create_acls([
        AclBinding(ResourceType.TOPIC, "*", ResourcePatternType.LITERAL, f"User:{user}", "*",
                   operation, AclPermissionType.ALLOW)
        for user, operation in (("evader", AclOperation.READ), ("shop", AclOperation.WRITE))
    ]))  # fmt: skip
    produce(port, "orders.eu")
    with logged_in(port, "evader") as send:
        for number in range(1_100):
            send(fetch(f"id-{number}", "old"))
        for number in range(8):
            send(fetch("names", *(f"{number}-{at}".ljust(200, "x") for at in range(1_000))))
        assert b"a message" in send(fetch("hidden", "orders.eu"))
    with logged_in(port, "flooder") as send:
        for number in range(5):
            names = [f"{number}-{at}".ljust(200, "y") for at in range(FLOOD // 5)]
            send(kafka_api.metadata_request(names))
    produce(port, "paid")
    with logged_in(port, "shop") as send:
        send(fetch("shop-1", "paid"))  # denied, as shop may only write
    done(admin.delete_topics(["old"]))


def fail_to_log_in(port, log):
    """Fail three password logins and seven token logins, with the root logger at ERROR.

    Returns a function that sets another logger to ERROR.
    """

    def set_level(logger):
        with logged_in(port, "admin") as send:
            change = (kafka_api.BROKER_LOGGER, "1", [(logger, 0, "ERROR")])
            assert _ALTER_CONFIGS(send, [change], False)["of"][0]["error"] == 0

    until(lambda: "Tokens are accepted" in log.read_text(), "the provider's keys")
    set_level("root")
    for _ in range(3):
        with pytest.raises(ProtocolError), logged_in(port, "shop", "wrong"):
            pass
    for acknowledges in (False,) * 5 + (True,) * 2:
        with open_transport("127.0.0.1", port, None, HANGS_S) as send:
            kafka_api.HANDSHAKE(send, "OAUTHBEARER")
            answer = kafka_api.AUTHENTICATE(send, "n,,\1auth=Bearer e30.e30.e30\1\1")
            assert b"invalid_token" in answer["login"]
            if acknowledges:
                with pytest.raises(ProtocolError):
                    kafka_api.AUTHENTICATE(send, "\1")
    return set_level


def level(port, logger):
    with logged_in(port, "admin") as send:
        found = kafka_api.parse_config_entries(
            send(kafka_api.describe_configs_request(kafka_api.BROKER_LOGGER, "1"))
        )
    return next(item.value for item in found if item.name == logger)


@contextmanager
def broker(ours, folder):
    ports = dict(zip(("controller", "internal", "apps"), free_ports(3), strict=True))
    modulus = rsa.generate_private_key(65537, 2048).public_key().public_numbers().n
    key = {"kty": "RSA", "e": "AQAB", "n": base64.urlsafe_b64encode(modulus.to_bytes(256)).decode()}
    (folder / "keys.json").write_text(json.dumps({"keys": [key]}))
    words = {
        **ports, "folder": folder, "limit": LIMIT, "security": "org.apache.kafka.common.security",
        "users": " ".join(f'user_{name}="{name}"' for name in USERS),
        "oauth": "listener.name.apps.oauthbearer",
    }  # fmt: skip
    with Java(folder, ours) as java:
        with (folder / "log4j.properties").open("a") as levels:
            levels.write(ours.log.logger("kafka.authorizer.logger", "WARN"))
        urls = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://{folder}/keys.json"
        java.command.insert(1, urls)
        for number, role, own in ((2, "controller", _CONTROLLER), (1, "broker", _BROKER)):
            (folder / role / "audit").mkdir(parents=True)
            config = folder / f"{role}.properties"
            config.write_text((_SERVER + own).format(**words, role=role, id=number))
            subprocess.run(
                [*java.command, "kafka.tools.StorageTool", "format", "-c", config,
                 "--cluster-id", "Xnp9gRwgQhWlzsSPDJ0ZNQ"], check=True,
            )  # fmt: skip
            java.kafka(config, config.read_text())
        yield ports, java.log
        for process in reversed(java.processes):
            process.terminate()  # a clean shutdown writes the period's summaries
            process.wait(HANGS_S)


@pytest.fixture(scope="module")
def attacked(ours, tmp_path_factory):
    """The audit folder of a stopped broker, after the failed logins and `misbehave`."""
    folder = tmp_path_factory.mktemp("broker")
    with broker(ours, folder) as (ports, log):
        port = ports["apps"]
        set_level = fail_to_log_in(port, log)
        misbehave(port)
        set_level(SELECTOR)
        until(lambda: level(port, SELECTOR) == "INFO", "the logger of failed logins")
    return folder / "broker/audit"


def of(principal, records):
    return [it for it in records if it.get("actor", {}).get("user", {}).get("name") == principal]


def named(records):
    return {
        (record["api"]["operation"], item["name"], record["status_id"] == 1)
        for record in records
        for item in record.get("resources", ())
    }


def test_read_is_audited_even_after_its_principal_exceeded_another_audit_rate_limit(attacked):
    records = of("evader", _records(attacked))
    assert ("Fetch", "orders.eu", True) in named(records)
    assert {item["unmapped"].get("budget") for item in records} == {None, "access"}


def test_request_flood_uses_only_the_audit_budget_of_its_own_principal(attacked):
    records = _records(attacked)
    assert sum(len(json.dumps(item)) for item in of("flooder", records)) < 150_000
    shop = [item for item in of("shop", records) if item["src_endpoint"].get("name") == "shop-1"]
    assert named(shop) >= {("Produce", "paid", True), ("Fetch", "paid", False)}
    changes = of("admin", _records(attacked.parents[1] / "controller/audit"))
    assert ("DeleteTopics", "old", True) in named(changes)
    assert not [item for item in records if item["unmapped"].get("loss") == "space"]


def test_each_resource_name_in_a_request_flood_is_logged_or_counted(attacked):
    records = of("flooder", _records(attacked))
    (omitted,) = [item for item in records if item["unmapped"].get("loss") == "budget"]
    assert omitted["count"] + len(named(records)) == FLOOD
    assert omitted["start_time"] <= omitted["end_time"] <= omitted["time"]


def test_failed_logins_are_logged_once_at_any_log_level(attacked):
    reasons = Counter()
    for item in _records(attacked):
        if (item["class_uid"], item["status_id"]) == (3002, 2):
            assert item["dst_endpoint"]["interface_name"] == "APPS"
            assert item["user"] == {"uid": "unknown", "type_id": 0}
            reason = "token" if "token" in item["status_detail"] else "password"
            reasons[reason] += item.get("count", 1)
    assert reasons == {"password": 3, "token": 7}


def log_in_from(address, port, user):
    """Log in, send a request if the broker allows that, and disconnect."""
    with socket.create_connection(("127.0.0.1", port), HANGS_S, (address, 0)) as connection:

        def send(frame):
            connection.sendall(len(frame).to_bytes(4) + frame)
            size = int.from_bytes(connection.recv(4, socket.MSG_WAITALL))
            return connection.recv(size, socket.MSG_WAITALL)

        with suppress(OSError, ProtocolError):
            kafka_api.HANDSHAKE(send, "PLAIN")
            kafka_api.AUTHENTICATE(send, f"\0{user}\0{user}")
            send(kafka_api.metadata_request(["any"]))


def test_failed_logins_as_a_principal_do_not_use_up_its_audit_rate_limit(ours, tmp_path):
    with broker(ours, tmp_path) as (ports, _):
        until(lambda: AdminClient(client(ports["apps"], "admin")).list_topics(timeout=HANGS_S), "")
        # APPS refuses this name, which is the principal of every client on INTERNAL.
        for number in range(600):
            log_in_from(f"127.0.{1 + number // 250}.{1 + number % 250}", ports["apps"], "ANONYMOUS")
        with open_transport("127.0.0.1", ports["internal"], None, HANGS_S) as send:
            send(fetch("the-principal".ljust(250, "-"), "any"))
    logins = [it for it in _records(tmp_path / "broker/audit") if it["class_uid"] == 3002]
    refused = [it for it in logins if it["status_id"] == 2]
    assert any(it["unmapped"].get("summary") for it in refused), "the budget was not used up"
    assert any("the-principal" in it["src_endpoint"].get("name", "") for it in logins)


def test_log_level_change_that_silences_a_logger_is_audited(attacked):
    changes = named(of("admin", _records(attacked)))
    assert ("IncrementalAlterConfigs", "kafka-cluster", True) in changes
    assert ("IncrementalAlterConfigs", f"{SELECTOR} to ERROR", True) in changes


def recorded(ours, folder, *lines, limit=10**9):
    with _recorder(ours, folder, limit) as process:
        _say(process, *lines)
    return [json.loads(line) for line in search.read_log_lines(sorted(folder.glob("*.jsonl")))]


def pending(folder):
    return json.loads((folder / "lost").read_bytes())["count"]


def test_nearly_full_log_keeps_changes_but_drops_reads_and_the_loss_count_survives_a_restart(
    ours, tmp_path
):
    folder, limit = tmp_path / "kafka/audit", 1_000_000
    folder.mkdir(parents=True)
    archive = folder / "audit-20200101T000000Z.jsonl.gz"
    reads = [f"shop a Fetch READ topic-{number}" for number in range(47)]

    archive.write_bytes(bytes(limit * 96 // 100))
    records = recorded(ours, folder, *reads, "admin a DeleteTopics DELETE old", limit=limit)
    assert named(records) == {("DeleteTopics", "old", True)}
    assert [item["count"] for item in records if "loss" in item["unmapped"]] == [47]

    archive.write_bytes(bytes(limit))
    assert recorded(ours, folder, *reads, limit=limit) == records
    assert pending(folder) == 49  # 47 reads, plus the start and stop events

    archive.unlink()
    loss, start, _ = recorded(ours, folder, limit=limit)[len(records) :]
    assert (loss["count"], loss["unmapped"]["loss"], pending(folder)) == (49, "space", 0)
    assert records[-1]["time"] <= loss["start_time"] <= loss["end_time"] <= start["time"]


def test_logging_resumes_after_a_full_disk(ours, disk, tmp_path):
    device, volume = disk().path, tmp_path / "kafka"
    volume.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-m0", device], check=True)
    subprocess.run(["mount", device, volume], check=True)
    folder, filler = volume / "audit", volume / "filler"
    try:
        recorded(ours, folder)
        subprocess.run(["dd", "if=/dev/zero", f"of={filler}", "bs=1k"], check=False)
        subprocess.run(["sync", "-f", filler], check=True)
        subprocess.run(["dd", "if=/dev/zero", f"of={filler}-rest", "bs=1k"], check=False)
        with _recorder(ours, folder, 10**9) as process:
            _say(process, *(f"admin a DeleteTopics DELETE topic-{at}" for at in range(5)))
            until(lambda: pending(folder) == 6, "the start and five changes to be counted")
            filler.unlink()
            until(lambda: pending(folder) == 0, "the record of the loss")
            _say(process, "admin a DeleteTopics DELETE later")
        records = _records(folder)
        assert [item["count"] for item in records if "loss" in item["unmapped"]] == [6]
        assert named(records) == {("DeleteTopics", "later", True)}
        assert [item["metadata"]["sequence"] for item in records] == [1, 2, 3, 4, 5]
        assert all(path.stat().st_size for path in search.list_log_files(str(folder)))
    finally:
        subprocess.run(["umount", volume], check=True)


@pytest.fixture(scope="module")
def varied(ours, tmp_path_factory):
    """An audit folder with the events of some unusual requests."""
    folder = tmp_path_factory.mktemp("varied") / "kafka/audit"
    recorded(
        ours, folder,
        "broker@cluster cli-anna@corp.example.com DeleteTopics DELETE by-hand",
        "broker@cluster strongbox:anna@corp.example.com:access.py CreateTopics CREATE declared",
        "shop strongbox:anna:access.py CreateTopics CREATE claimed",
        "broker@cluster broker-1 WriteTxnMarkers ALTER committed",
        "broker@cluster cli-bob WriteTxnMarkers ALTER aborted",
        "admin a DescribeCluster ALTER described",
        "admin a RemoveRaftVoter ALTER voter",
        "shop a Fetch READ read",
        f"shop \x1b[2J Fetch READ {chr(1) * 250}",
        *(f"admin a DeleteRecords DELETE {number}" for number in range(100)),
        limit=1_000_000,
    )  # fmt: skip
    return folder


def by_name(folder):
    return {it["resources"][0]["name"]: it for it in _records(folder) if "resources" in it}


def test_only_the_brokers_principal_can_attribute_a_change_to_an_operator(varied):
    found = {
        name: (record["unmapped"].get("operator"), record["unmapped"].get("deploy"))
        for name, record in by_name(varied).items()
    }
    assert found["by-hand"] == ("anna@corp.example.com", None)
    assert found["declared"] == ("anna@corp.example.com", "access.py")
    assert found["claimed"] == (None, None)


def test_modifying_requests_are_flagged_as_changes_and_routine_requests_are_not_logged(varied):
    marks = {name: record["unmapped"].get("change") for name, record in by_name(varied).items()}
    assert [marks[name] for name in ("voter", "aborted", "0", "read")] == [True, True, True, None]
    assert not {"committed", "described"} & {*marks}


def test_a_reset_of_a_share_groups_offsets_is_logged(ours, tmp_path):
    # Kafka 3 has no share groups. Both requests need no more than READ.
    request = (
        "OffsetCommit" if ours.release is supported_releases.KAFKA_3 else "AlterShareGroupOffsets"
    )
    records = recorded(ours, tmp_path / "kafka/audit", f"shop a {request} READ orders")
    assert named(records) == {(request, "orders", True)}


def test_control_characters_are_escaped_in_audit_events(varied):
    (record,) = [record for name, record in by_name(varied).items() if len(name) >= 250]
    assert record["src_endpoint"]["name"] == r"\u001b[2J"
    assert record["resources"][0]["name"].replace(r"\u0001", "") == ""


def test_no_audit_log_file_exceeds_a_twentieth_of_the_size_limit(varied):
    sizes = [path.stat().st_size for path in search.list_log_files(str(varied))]
    assert max(sizes) <= 1_000_000 / 20 < sum(sizes)
