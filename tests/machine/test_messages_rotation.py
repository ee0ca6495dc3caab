"""Rotating and disabling message encryption keys, with a real broker and key services.

Keys are replaced under load, and disabled only once no record of any topic needs them.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from threading import Condition, Event
from time import monotonic
from typing import Any

import boto3
import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from moto.server import ThreadedMotoServer
from strongbox_messages import (
    DecryptionError,
    Decryptor,
    SettingsError,
    load_properties,
    topic_scan,
)
from strongbox_messages.custody.protocol import DisabledError
from strongbox_messages.scan import Scan

from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.messages import disable_key, key_usage
from tests.machine.conftest import Broker
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.key_services.custody import bao
from tests.support.key_services.vault import ROOT, OpenBao
from tests.support.roles.messages.bundles import INVENTORY, ORDERS, Applications, site

__all__ = ["bao", "site"]

CLIENT = "client.properties"
Disable = Callable[..., str]


@dataclass
class Key:
    """A new key in Vault's transit engine."""

    server: OpenBao
    path: str

    def __post_init__(self) -> None:
        self.server.call(self.path, type="aes256-gcm96")

    def rotate(self) -> None:
        self.server.call(f"{self.path}/rotate")

    @property
    def versions(self) -> tuple[int, int]:
        """The latest version, and the oldest version that may still decrypt."""
        found = self.server.call(self.path, "GET")["data"]
        return found["latest_version"], found["min_decryption_version"]


Vault = Callable[[str], Key]


@pytest.fixture
def disable(site: Applications, broker: Broker) -> Disable:
    """A function that disables a key, and returns the output followed by any refusal."""
    (site.folder / CLIENT).write_text(f"bootstrap.servers={broker.address}\n")

    def run(
        key: str, version: int = 0, erase: bool = False, dry: bool = False, client: str = CLIENT
    ) -> str:
        settings, lines = site.cluster("cluster.py").message_encryption_settings, []
        try:
            for line in disable_key.disable_message_key(
                settings, client, key, version, "token", erase, dry
            ):
                lines.append(line)
        except OperatorError as error:
            lines.append(f"refused: {error}")
        return "\n".join(lines)

    return run


@pytest.fixture
def vault(site: Applications, bao: OpenBao) -> Vault:
    token = site.folder / "token"
    token.write_text(f"{ROOT}\n")
    token.chmod(0o600)
    site.settings |= {
        "messages_vault_address": bao.address,
        "messages_vault_token_file": str(token),
        "messages_vault_ca_file": str(bao.ca),
    }
    site.declare(orders=ORDERS)
    return lambda name: Key(bao, f"transit/keys/{name}")


def send(site: Applications, broker: Broker, topic: str, count: int, *keys: str) -> None:
    """Encrypt records for `orders` with the first key, and send them to an undeclared topic."""
    site.declare(orders=ORDERS | {"keys": keys})
    if site.bundle("payments", "messages.properties").exists():
        site.replace_settings("payments")
    else:
        site.client("payments")
    writer, producer = (
        site.writer("payments"),
        Producer({"bootstrap.servers": broker.address, "log_level": 0}),
    )
    for _ in range(count):
        producer.produce(topic, writer.encrypt(b"12 EUR", "orders"))
    assert producer.flush(HANGS_S) == 0


@takes_long
def test_vault_key_version_is_disabled_only_when_nothing_needs_it(
    site: Applications, broker: Broker, vault: Vault, disable: Disable
) -> None:
    name, key = "vault:transit/versions", vault("versions")
    send(site, broker, "versions", 3, name)
    key.rotate()
    send(site, broker, "versions", 2, name)
    assert "refused: writers of orders still use vault:transit/versions: list" in disable(name, 2)
    assert "refused: transit/versions has no version 3: the latest is 2" in disable(name, 3)
    assert "transit/keys/none: there is no such key" in disable("vault:transit/none")
    output = disable(name, 1)
    assert output.startswith("versions:\n  vault:transit/versions 1: 3 records, ")
    assert "as 3 records need the key: run again when retention has deleted them" in output
    assert output.endswith(f"to make them unreadable, add --erase {name}")
    assert "versions 2" not in output
    output = disable(name, 1, erase=True, dry=True)
    assert output.endswith(f"{name} would be disabled: 3 records can no longer be read")
    assert key.versions == (2, 1)
    output = disable(name, 1, erase=True)
    assert f"{name} is disabled: 3 records can no longer be read\n" in output
    assert "vault write transit/keys/versions/config min_decryption_version=1" in output
    assert key.versions == (2, 2)


@pytest.mark.usefixtures("disable")  # writes the client's properties
def test_key_usage_is_listed_per_topic_as_text_and_json(
    site: Applications, broker: Broker, vault: Vault
) -> None:
    vault("listed")
    send(site, broker, "listed", 2, "vault:transit/listed")
    asked = site.cluster("cluster.py").message_encryption_settings, ["listed", "none*"], CLIENT
    topic, line, pattern = key_usage.report_key_usage(*asked)
    assert (topic, pattern) == ("listed:", "none*: no topic has this prefix")
    assert line.startswith("  vault:transit/listed 1: 2 records, ")
    (document,) = key_usage.report_key_usage(*asked, as_json=True)
    (key,) = json.loads(document)["listed"]["keys"]
    assert (key["key"], key["version"], key["records"]) == ("vault:transit/listed", "1", 2)


def test_keys_command_finds_plaintext_with_only_a_readers_acls(
    site: Applications, broker: Broker, capfd: pytest.CaptureFixture[str]
) -> None:
    site.declare(readable=ORDERS)
    broker.create_topics(NewTopic("readable", 1))
    client = {"bootstrap.servers": broker.address, "log_level": 0}
    producer, admin = Producer(client), AdminClient(client)
    producer.produce("readable", b"12 EUR")
    assert producer.flush(HANGS_S) == 0
    (site.folder / CLIENT).write_text(
        f"bootstrap.servers={broker.guarded}\nsecurity.protocol=sasl_plaintext\n"
        "sasl.mechanism=PLAIN\nsasl.username=guest\nsasl.password=guest\n"
        "enable.idempotence=true\n"  # as in a bundle
    )
    acl = AclBinding(
        ResourceType.TOPIC, "readable", ResourcePatternType.PREFIXED, "User:guest", "*",
        AclOperation.READ, AclPermissionType.ALLOW,
    )  # fmt: skip
    admin.create_acls([acl])[acl].result(HANGS_S)
    guest = AdminClient(load_properties(site.folder / CLIENT) | {"enable.idempotence": False})
    until(lambda: "readable" in guest.list_topics(timeout=HANGS_S).topics, "the ACL")
    keys = ("messages", "keys", *INVENTORY, "--client", CLIENT)
    assert site.run(*keys, "readable*").exit_code == 1
    output = capfd.readouterr()
    assert output.out.startswith("readable:\n  clear: 1 record, ")
    # Clients of earlier tests may log there too.
    assert "strongbox: topic readable has 1 unencrypted record: " in output.err
    assert "Failed to acquire idempotence PID" not in output.err
    assert site.run(*keys, "*").exit_code == 1
    assert "may not see all topics of *: name each topic" in capfd.readouterr().err
    with (site.folder / CLIENT).open("a") as file:
        file.write("transactional.id=reader\n")  # as in a reader's bundle
    assert site.run(*keys, "readable").exit_code == 1
    assert capfd.readouterr().out.startswith("readable:\n  clear: 1 record, ")


@takes_long
def test_disabling_a_whole_vault_key_needs_confirmation_by_its_name(
    site: Applications, vault: Vault, disable: Disable, capfd: pytest.CaptureFixture[str]
) -> None:
    """Vault always decrypts with the latest version, so disabling a whole key rotates it first."""
    name, key = "vault:transit/whole", vault("whole")
    words = ("messages", "disable", *INVENTORY, "--client", CLIENT, "--token-file", "token", name)
    refused = site.run(*words, "--erase", "vault:transit/other")
    assert refused.exit_code == 1 and f"--erase must repeat the key {name}" in refused.output
    assert site.run(*words).exit_code == 0
    assert f"{name} is disabled: no record needs it\n" in capfd.readouterr().out
    assert key.versions == (2, 2)
    # Disabling an older version does not enable the later ones again.
    assert "is disabled" in disable(name) and "is disabled" in disable(name, 1)
    assert key.versions == (3, 3)


@takes_long
def test_aws_kms_key_is_disabled_only_when_nothing_needs_it(
    site: Applications, broker: Broker, disable: Disable, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    try:
        address = "http://{}:{}".format(*server.get_host_and_port())
        kms = boto3.client("kms", region_name="eu-central-1", endpoint_url=address)
        made = [kms.create_key(MultiRegion=True)["KeyMetadata"] for _ in range(2)]
        old, new = (f"aws-kms:{key['Arn']}" for key in made)
        name = made[0]["KeyId"]
        replica = kms.replicate_key(KeyId=name, ReplicaRegion="eu-west-1")["ReplicaKeyMetadata"]

        def state() -> str:
            return str(kms.describe_key(KeyId=name)["KeyMetadata"]["KeyState"])

        site.settings["messages_aws_endpoint"] = address
        send(site, broker, "aws", 3, old, new)
        assert "refused: writers of orders still use" in disable(old)
        send(site, broker, "aws", 2, new, old)
        output = disable(old)
        assert "nothing was disabled, as 3 records need the key" in output and new not in output
        assert state() == "Enabled"
        output = disable(old, erase=True)
        assert f"{old} is disabled: 3 records can no longer be read" in output
        assert f"in another region can still decrypt the records: {replica['Arn']}" in output
        assert state() == "Disabled"
        assert "omit VERSION" in disable(old, 1)
        kms.schedule_key_deletion(KeyId=name)
        assert "is in state PendingDeletion" in disable(old)
        assert "there is no such key" in disable(f"{old[:-4]}0000")
    finally:
        server.stop()


def test_key_is_not_disabled_while_topics_are_hidden_or_unreadable(
    site: Applications,
    broker: Broker,
    vault: Vault,
    disable: Disable,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    name, key = "vault:transit/unknown", vault("unknown")
    admin = AdminClient({"bootstrap.servers": broker.address, "log_level": 0})
    for topic in ("unreadable", "deleted"):
        send(site, broker, topic, 1, "age:orders")
    (site.folder / "guest").write_text(
        f"bootstrap.servers={broker.guarded}\nsecurity.protocol=sasl_plaintext\n"
        "sasl.mechanism=PLAIN\nsasl.username=guest\nsasl.password=guest\n"
    )
    guest = AdminClient({**load_properties(str(site.folder / "guest")), "log_level": 0})
    hidden = "guest is not authorized to describe every topic"
    assert hidden in disable(name, client="guest")
    for seen, rights in (
        ("unreadable", [("BROKER", "kafka-cluster", "ALLOW"), ("TOPIC", "unreadable", "ALLOW")]),
        ("deleted", [("TOPIC", "secret", "DENY"), ("TOPIC", "*", "ALLOW")]),
    ):
        acls = [
            AclBinding(
                ResourceType[kind], thing, ResourcePatternType.LITERAL, "User:guest", "*",
                AclOperation.ALL, AclPermissionType[permission],
            )
            for kind, thing, permission in rights
        ]  # fmt: skip
        for created in admin.create_acls(acls).values():
            created.result(HANGS_S)
        while seen not in guest.list_topics(timeout=HANGS_S).topics:
            pass
        assert hidden in disable(name, client="guest")

    later = Scan()
    later.add(b"\xf8SB\x02" + bytes(99), 0, 0)
    monkeypatch.setattr(topic_scan, "scan", lambda *_: later)
    assert "unreadable:\n  version: 1 record," in disable(name), "a later version of the format"

    def fail(topic: str, _: object) -> Scan:
        if topic == "deleted":
            admin.delete_topics([topic])[topic].result(HANGS_S)
            while topic in admin.list_topics(timeout=HANGS_S).topics:
                pass
        raise SettingsError(f"topic {topic}: brokers sent nothing for 30 s")

    monkeypatch.setattr(topic_scan, "scan", fail)
    output = disable(name, erase=True)
    assert "topic unreadable: brokers sent nothing for 30 s\n" in output
    assert "topic deleted" not in output
    assert "nothing was disabled, as these topics could not be read and may need the key" in output
    assert ": start their brokers" in output
    assert key.versions == (1, 1)


class Load:
    """Two producers that each write 500 messages a second, and two consumers that read them all.

    :ivar read: for each consumer, how often it received each message.
    """

    def __init__(self, site: Applications, broker: Broker, topic: str) -> None:
        self._site, self._topic = site, topic
        self._client = {"bootstrap.servers": broker.address, "log_level": 0}
        self._threads = ThreadPoolExecutor()
        self._running: dict[tuple[str, int], tuple[Event, Future[None]]] = {}
        self._readers: list[Decryptor] = []
        self.progress = Condition()
        self.sent, self.acknowledged = [0, 0], 0
        self.read: list[Counter[bytes]] = [Counter(), Counter()]
        admin = AdminClient(self._client)
        admin.create_topics([NewTopic(topic, 3)])[topic].result(HANGS_S)

    def __enter__(self) -> Load:
        for kind in ("read", "write"):
            for number in (0, 1):
                self.start(kind, number)
        return self

    def __exit__(self, *_: object) -> None:
        for end, _work in self._running.values():
            end.set()
        for reader in self._readers:
            reader.close()
        self._threads.shutdown()

    def start(self, kind: str, number: int) -> None:
        end = Event()
        work = self._threads.submit(self._read if kind == "read" else self._write, number, end)
        work.add_done_callback(self._tell)
        self._running[kind, number] = end, work

    def _tell(self, *_: object) -> None:
        with self.progress:
            self.progress.notify_all()

    def stop(self, kind: str, number: int) -> None:
        end, work = self._running.pop((kind, number))
        end.set()
        work.result(300)

    def restart(self, kind: str) -> None:
        """Restart the readers or writers one at a time, so that they load the new settings."""
        for number in (0, 1):
            self.stop(kind, number)
            self.start(kind, number)
            self.wait(2000)

    def wait(self, more: int = 0) -> None:
        """Wait until both readers have *more* messages beyond those acknowledged so far."""
        with self.progress:
            wanted = self.acknowledged + more
            arrived = self.progress.wait_for(
                lambda: (
                    min(len(read) for read in self.read) >= wanted
                    or any(work.done() for _, work in self._running.values())
                ),
                HANGS_S,
            )
        for _, work in self._running.values():
            if work.done():
                work.result()
        assert arrived, (self.acknowledged, [len(read) for read in self.read])

    def finish(self) -> None:
        for number in (0, 1):
            self.stop("write", number)
        self.wait()
        for number in (0, 1):
            self.stop("read", number)

    def _write(self, number: int, end: Event) -> None:
        writer, begun = self._site.writer("payments"), self.sent[number]
        producer = Producer(self._client | {"enable.idempotence": True, "linger.ms": 20})
        start = monotonic()
        while not end.wait(0.02):
            while self.sent[number] - begun < 500 * (monotonic() - start):
                value = writer.encrypt(f"{number} {self.sent[number]}".encode(), self._topic)
                producer.produce(self._topic, value, on_delivery=self._delivered)
                self.sent[number] += 1
            producer.poll(0)
        assert producer.flush(HANGS_S) == 0

    def _delivered(self, error: KafkaError | None, _: Message) -> None:
        assert error is None, error
        with self.progress:
            self.acknowledged += 1

    def _read(self, number: int, end: Event) -> None:
        reader = self._site.reader("billing")
        self._readers.append(reader)
        options = {"auto.offset.reset": "earliest", "enable.auto.offset.store": False}
        with self._consumer(f"{self._topic}-{number}", options) as consumer:
            consumer.subscribe([self._topic])
            while not end.is_set():
                for record in consumer.consume(1000, 0.1):
                    assert not record.error(), record.error()
                    value = reader.decrypt(record.value(), self._topic)
                    consumer.store_offsets(record)
                    self.read[number][value] += 1
                self._tell()

    def _consumer(self, group: str, options: dict[str, Any]) -> closing[Consumer]:
        """Return a consumer that is closed after use, as an open one blocks the process's exit."""
        return closing(Consumer(self._client | {"group.id": group} | options))

    def replay(self) -> tuple[int, list[str]]:
        """Read the topic with a new reader; return how many records it decrypts, and the errors."""
        reader, readable, refused = self._site.reader("billing"), 0, []
        for value in self._values():
            try:
                reader.decrypt(value, self._topic)
                readable += 1
            except DecryptionError as refusal:
                refused.append(str(refusal))
        return readable, refused

    def _values(self) -> Iterator[bytes | None]:
        with self._consumer("replay", {"enable.partition.eof": True}) as consumer:
            consumer.assign([TopicPartition(self._topic, number, 0) for number in range(3)])
            ended: set[int | None] = set()
            while len(ended) < 3:
                for record in consumer.consume(1000, 0.1):
                    if record.error():
                        ended.add(record.partition())
                    else:
                        yield record.value()


@takes_long
def test_message_key_is_replaced_under_load_and_each_record_is_read_once(
    site: Applications,
    broker: Broker,
    vault: Vault,
    disable: Disable,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    topic, old, new = "rotated", "vault:transit/rotated-1", "vault:transit/rotated-2"
    for name in ("rotated-1", "rotated-2"):
        vault(name)

    def declare(*keys: str) -> None:
        site.declare(**{topic: ORDERS | {"keys": keys}})
        for name in ("payments", "billing"):
            site.replace_settings(name)

    site.declare(**{topic: ORDERS | {"keys": [old]}})
    site.client("payments")
    site.client("billing")
    start = monotonic()
    with Load(site, broker, topic) as load:
        load.wait(2000)
        for keys in ([old, new], [new, old]):
            declare(*keys)
            load.restart("read")
            load.restart("write")
        assert load.replay()[1] == []
        needing = re.search(rf"{old} 1: (\d+) records", disable(old))
        assert needing
        lost = int(needing[1])
        assert f"is disabled: {lost} records can" in disable(old, erase=True)
        load.restart("write")
        # By default, a reader refuses a record only after its key has been disabled for minutes.
        monkeypatch.setattr(DisabledError, "reader_grace", 0)
        readable, refused = load.replay()
        assert readable > 2000 and len(refused) == lost
        assert all(
            "transit/rotated-1: this key version is disabled" in reason for reason in refused
        )
        declare(new)
        load.restart("read")
        load.finish()
    sent = {f"{which} {count}".encode() for which in (0, 1) for count in range(load.sent[which])}
    assert load.acknowledged == len(sent)
    assert [dict(read) for read in load.read] == [dict.fromkeys(sent, 1)] * 2
    print(f"{len(sent)} messages in {monotonic() - start:.0f} s, {lost} under the former key")
