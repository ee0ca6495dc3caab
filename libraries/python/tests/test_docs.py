"""The manual's examples run unchanged, and it lists every setting."""

from __future__ import annotations

import ast
import asyncio
import re
import runpy
from collections.abc import Callable
from pathlib import Path
from textwrap import dedent
from typing import Any

import pytest
from confluent_kafka import (
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)
from confluent_kafka.aio import AIOConsumer
from confluent_kafka.error import ConsumeError
from strongbox.roles.messages.settings import MessagesSettings

from strongbox_messages import (
    DecryptingConsumer,
    Decryptor,
    Encryptor,
    __main__,
    load_properties,
    settings,
    signing_key,
    topic_decryptor,
)
from strongbox_messages.custody.age import Age
from strongbox_messages.custody.protocol import DamagedError, UnavailableError
from strongbox_messages.delivery import Delivery

PROJECT = Path(__file__).parents[3]
PAGES = ("docs/messages.md", "docs/messages-python.md", "libraries/python/README.md")
PAGE = "".join((PROJECT / name).read_text() for name in PAGES)


def _blocks(language: str) -> list[str]:
    found = re.findall(rf"^ *```{language}\n(.*?)^ *```", PAGE, re.DOTALL | re.MULTILINE)
    return [dedent(text) for text in found]


PYTHON = _blocks("python")


class Enough(BaseException):
    """Ends an example that would run forever."""


@pytest.fixture
def answers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> dict[str, str]:
    """Write the page's settings to the folder, and return the value of each placeholder."""
    monkeypatch.chdir(tmp_path)
    for line in re.findall(r"^    python -m strongbox_messages (.*?) +#", PAGE, re.MULTILINE):
        assert __main__.main(line.split()) == 0
    recipient, writer = capsys.readouterr().out.split()
    (text,) = _blocks("properties")
    for placeholder, answer in (found := {"age1…": recipient, "payments:MFkw…": writer}).items():
        text = text.replace(placeholder, answer)
    Path("messages.properties").write_text(text)
    return found


def _run(using: str, seen: Callable[[Any], None], broker: str = "") -> None:
    """Run the example that contains *using*, with `print` replaced by *seen*."""
    (code,) = [code for code in PYTHON if using in code]
    Path("librdkafka.properties").write_text(f"bootstrap.servers={broker}\nlog_level=0\n")
    Path("example.py").write_text(code.replace("localhost:9092", broker))
    runpy.run_path("example.py", {"print": seen})


def test_example_without_a_cluster_encrypts_and_decrypts(answers: dict[str, str]) -> None:
    printed: list[Any] = []
    _run("decryptor.decrypt(value, ", printed.append)
    assert printed[1] == b'{"amount": 12}' not in printed[0]


@pytest.fixture
def producer() -> Producer:
    """Return a producer with a mock broker, which lives as long as the producer."""
    return Producer({"test.mock.num.brokers": 1, "log_level": 0})


def _broker(producer: Producer, topic: str = "orders") -> str:
    (broker,) = producer.list_topics(topic, 30).brokers.values()
    return f"{broker.host}:{broker.port}"


def _places(topic: str) -> list[TopicPartition]:
    return [TopicPartition(topic, partition, 0) for partition in range(4)]


def _committed(broker: str) -> int:
    consumer = Consumer({"bootstrap.servers": broker, "group.id": "billing"})
    offsets = [place.offset for place in consumer.committed(_places("orders"), 30)]
    consumer.close()
    return max(offsets)


@pytest.fixture
def without_a_group(monkeypatch: pytest.MonkeyPatch) -> None:
    """Assign partitions in place of a subscription, as joining a group takes seconds."""
    for client in (Delivery, AIOConsumer):
        monkeypatch.setattr(client, "subscribe", lambda self, topics: self.assign(_places(*topics)))


@pytest.mark.usefixtures("answers", "without_a_group")
@pytest.mark.parametrize(
    ("consumer", "expected"),
    [("# the reader's name", "hello"), ("AsyncDecryptingConsumer(", b"hello")],
)
def test_consumer_example_reads_what_the_readmes_producer_sends(
    producer: Producer, consumer: str, expected: Any
) -> None:
    def seen(message: Any) -> None:
        raise Enough(message)

    _run('value="hello"', print, _broker(producer))
    with pytest.raises(Enough) as raised:
        _run(consumer, seen, _broker(producer))
    assert raised.value.args == (expected,)


@pytest.mark.usefixtures("answers", "without_a_group")
def test_confluent_kafka_example_runs_and_dead_letters_a_refused_record(
    producer: Producer, monkeypatch: pytest.MonkeyPatch
) -> None:
    poll, waited = DecryptingConsumer.poll, [KafkaError(KafkaError._MAX_POLL_EXCEEDED)]

    def poll_after_a_wait(self: DecryptingConsumer, timeout: float) -> Any:
        if waited:
            raise ConsumeError(waited.pop())
        return poll(self, timeout)

    monkeypatch.setattr(DecryptingConsumer, "poll", poll_after_a_wait)
    broker = _broker(producer)
    _run('key="o1", value=\'{', print, broker)
    known = load_properties("messages.properties")
    public = signing_key.create(Path("new.pem"))
    new = {**known, "strongbox.writer": "new", "strongbox.writer.key.file": "new.pem"}
    stranger, damaged = Encryptor(new).encrypt(b"stranger", "orders"), b"damaged"
    for value in (None, damaged, stranger, Encryptor(known).encrypt(b"last", "orders")):
        producer.produce("orders", value, "o1")  # the same key, so one partition
    assert producer.flush(30) == 0
    printed: list[Any] = []

    def seen(message: Any) -> None:
        printed.append(message)
        if message == "last":
            raise Enough

    with pytest.raises(Enough):
        _run("dead_letters", seen, broker)
    assert printed == ['{"amount": 12}', None, "last"]
    assert _committed(broker) == 4, "the last one was not done"

    consumer = Consumer({"bootstrap.servers": broker, "group.id": "later"})
    consumer.assign(_places("orders.refused"))
    values = [record.value() for record in consumer.consume(2, 30)]
    consumer.close()
    assert values == [None, stranger], "plaintext is not copied"
    writers = f"{known['strongbox.writers.orders']}, new:{public}"
    later = {"strongbox.writers.orders": writers, "strongbox.renamed.orders.refused": "orders"}
    assert Decryptor({**known, **later}).decrypt(stranger, "orders.refused") == b"stranger"


def test_aiokafka_example_commits_only_decrypted_records(
    answers: dict[str, str], producer: Producer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Run the example until it is cancelled during a wait for a key."""
    broker = _broker(producer)
    printed: list[Any] = []
    asked: list[Any] = []

    def seen(message: Any) -> None:
        printed.append(message)
        producer.produce(
            "orders", Encryptor(load_properties("messages.properties")).encrypt(b"last", "orders")
        )
        assert producer.flush(30) == 0
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        assert task

        def unwrap(*arguments: object) -> bytes:
            asked.append(arguments)
            loop.call_soon_threadsafe(task.cancel)
            raise (
                UnavailableError("no answer") if len(asked) == 1 else DamagedError("it asked again")
            )

        monkeypatch.setattr(Age, "unwrap", unwrap)
        monkeypatch.setattr(topic_decryptor, "uniform", lambda *_: 60)  # seconds until the retry

    with pytest.raises(asyncio.CancelledError):
        _run("AIOKafkaConsumer(", seen, broker)
    assert printed == [b'{"amount": 12}'] and _committed(broker) == len(asked) == 1


def test_example_declarations_are_valid_settings(answers: dict[str, str]) -> None:
    answers |= {"REGION": "eu-central-1", "ACCOUNT": "1" * 12, "ID": "1234"}
    declared = [code for code in PYTHON if "messages_topics = " in code]
    assert declared
    for code in declared:
        for placeholder, answer in answers.items():
            code = code.replace(placeholder, answer)
        found: dict[str, Any] = {}
        exec(code, found)
        found = {name: value for name, value in found.items() if name.startswith("messages_")}
        *_, last = found["messages_topics"].values()
        for more in re.findall(r'`("(?:clear_until|headers|mirrors|skip_sessions)": .*?)`', PAGE):
            last |= ast.literal_eval(f"{{{more}}}")
            assert MessagesSettings.load(found)


def test_manual_lists_every_setting() -> None:
    listed = re.findall(r"^\| `(strongbox\.[a-z.]+?)\.?(?:TOPIC|KEY)?` ", PAGE, re.MULTILINE)
    known = {name.rstrip(".") for name in (*settings._PLAIN, *settings._FAMILIES)}
    assert known == set(listed)
