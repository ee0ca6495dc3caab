"""Python's decrypting consumers lose no record, with a real broker and a real OpenBao."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic
from confluent_kafka.error import ValueDeserializationError
from strongbox_messages import DecryptingConsumer, Decryptor, Encryptor, signing_key
from strongbox_messages.custody import age

from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.key_services.vault import ROOT, running

PROJECT = Path(__file__).parents[2]
KINDS = ("poll", "batches", "control")
MESSAGES = [str(number) for number in range(12)]
LAST = {"10", "11"}  # of the two partitions
WAITING = "decryption is waiting for the key service"


class Topic:
    """An encrypted topic of two partitions, and the runs of its consumers."""

    def __init__(self, broker, folder, name, key, settings):
        self.name, self._broker, self._folder = name, broker, folder
        self.settings = settings | {
            "strongbox.domain": "production",
            f"strongbox.keys.{name}": key,
            "strongbox.writer": "payments",
            "strongbox.writer.key.file": str(folder / "writer.pem"),
            f"strongbox.writers.{name}": f"payments:{signing_key.create(folder / 'writer.pem')}",
        }
        broker.create_topics(NewTopic(name, 2))
        writer = Encryptor(self.settings)
        producer = Producer({"bootstrap.servers": broker.address, "log_level": 0})
        for message in MESSAGES:
            producer.produce(
                name, writer.encrypt(message.encode(), name), partition=int(message) % 2
            )
        assert producer.flush(HANGS_S) == 0

    @contextmanager
    def consumers(self, changed=None):
        """Run one consumer of each kind, and kill those that are left after the block."""
        file = self._folder / "messages.properties"
        settings = self.settings | (changed or {})
        file.write_text("".join(f"{name} = {value}\n" for name, value in settings.items()))
        program = [sys.executable, "-m", "tests.support.clients.default_consumers"]
        with ExitStack() as stack:
            processes = []
            for kind in KINDS:
                process = subprocess.Popen(
                    [*program, kind, self._broker.address, self.name, str(file)],
                    cwd=PROJECT,
                    stdout=stack.enter_context((self._folder / f"{kind}.out").open("a")),
                    stderr=stack.enter_context((self._folder / f"{kind}.log").open("w")),
                )
                stack.enter_context(process)
                stack.callback(process.kill)
                processes.append(process)
            yield processes

    def wait_for_logs(self, text, count=1):
        logs = [self._folder / f"{kind}.log" for kind in KINDS]
        until(lambda: all(log.read_text().count(text) >= count for log in logs), text)

    def assert_only_the_control_loses_records(self):
        def received(kind):
            return (self._folder / f"{kind}.out").read_text().split()

        with self.consumers():
            until(lambda: all({*received(kind)} >= LAST for kind in KINDS), "the last records")
        assert sorted(received("poll"), key=int) == sorted(received("batches"), key=int) == MESSAGES
        assert {*received("control")} < {*MESSAGES}


@pytest.fixture
def age_settings(tmp_path):
    return {
        "strongbox.age.recipients.orders": age.create_identity(tmp_path / "reader.age"),
        "strongbox.age.identity.file": str(tmp_path / "reader.age"),
    }


def test_consumers_killed_during_an_outage_lose_no_record(broker, tmp_path):
    token = tmp_path / "token"
    token.write_text(ROOT)
    token.chmod(0o600)
    with running(tmp_path) as bao:
        bao.call("transit/keys/orders", type="aes256-gcm96")
        vault = {
            "strongbox.vault.address": bao.address,
            "strongbox.vault.ca.file": str(bao.ca),
            "strongbox.vault.token.file": str(token),
        }
        topic = Topic(broker, tmp_path, "sealed", "vault:transit/orders", vault)
        bao.call("sys/seal")
        # Five attempts outlast the client's commit interval, and SIGTERM commits by close().
        for attempts, ending in ((5, signal.SIGKILL), (1, signal.SIGTERM)):
            with topic.consumers() as processes:
                topic.wait_for_logs(WAITING, attempts)
                for process in processes:
                    process.send_signal(ending)
                    process.wait(HANGS_S)
        bao.call("sys/unseal", key=bao.unseal_key)

        token.write_text(bao.token("-policy=default"))  # of another application
        with topic.consumers() as processes:
            topic.wait_for_logs(WAITING)
            for process in processes:
                process.terminate()
                process.wait(HANGS_S)
        token.write_text(ROOT)
        topic.assert_only_the_control_loses_records()


@takes_long
def test_consumers_with_a_wrong_age_identity_lose_no_record(broker, tmp_path, age_settings):
    topic = Topic(broker, tmp_path, "identity", "age:orders", age_settings)
    age.create_identity(wrong := tmp_path / "wrong.age")
    for _ in range(2):
        with topic.consumers({"strongbox.age.identity.file": str(wrong)}) as processes:
            assert [process.wait(HANGS_S) for process in processes] == [1, 1, 1]
            topic.wait_for_logs("no identity matches")
    topic.assert_only_the_control_loses_records()


@pytest.mark.parametrize("strategy", ["range", "cooperative-sticky"])
@takes_long
def test_records_that_an_outdated_member_refuses_go_to_the_next_owner(
    broker, tmp_path, age_settings, strategy
):
    topic = Topic(broker, tmp_path, f"outdated-{strategy}", "age:orders", age_settings)
    config = {
        "bootstrap.servers": broker.address,
        "group.id": topic.name,
        "partition.assignment.strategy": strategy,
        "heartbeat.interval.ms": 200,
    }
    outdated_settings = topic.settings | {f"strongbox.keys.{topic.name}": "age:former"}
    received, refused = [], []

    def read(consumer):
        try:
            received.extend(record.value().decode() for record in consumer.consume(100, 0.2))
        except ValueDeserializationError as error:  # logged and ignored, as many applications do
            refused.append(error.exception.reason)

    with DecryptingConsumer(config, Decryptor(topic.settings)) as current:
        with DecryptingConsumer(config, Decryptor(outdated_settings)) as outdated:
            outdated.subscribe([topic.name])
            until(lambda: read(outdated) or len(refused) > 1, "refusals")
            current.subscribe([topic.name])
            until(lambda: read(outdated) or read(current) or received, "one partition")
        until(lambda: read(current) or {*received} >= LAST, "the other partition")
    assert sorted({*received}, key=int) == MESSAGES and {*refused} == {"key"}
