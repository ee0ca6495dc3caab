"""The libraries in Spring, Kafka Streams, asyncio and with Avro, against a real broker.

After each program, neither its log nor a file of the broker or of a state store has the plaintext.
"""

import asyncio
import re
import subprocess
import sys
import threading

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from strongbox_messages import Decryptor, Encryptor, load_properties

from tests.machine.conftest import running
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.execution.thorough import takes_long
from tests.support.key_services import vault
from tests.support.local.frameworks import CANARY, LIBRARY, class_path, run_for_output

__all__ = ["class_path"]
pytestmark = takes_long

TOPICS = (
    "shop-spring",
    "shop-spring-dlt",
    "shop-in",
    "shop-out",
    "shop-avro",
    "shop-restart",
    "shop-async",
    "shop-readme",
)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("frameworks")
    create = (sys.executable, "-m", "strongbox_messages")
    (folder / "messages.properties").write_text(f"""
strongbox.domain = production
strongbox.keys.shop-* = age:shop
strongbox.age.recipients.shop = {run_for_output(*create, "reader", "reader.age", cwd=folder)}
strongbox.age.identity.file = reader.age
strongbox.writer = shop
strongbox.writer.key.file = shop.pem
strongbox.writers.shop-* = {run_for_output(*create, "writer", "shop", "shop.pem", cwd=folder)}
""")
    return folder


@pytest.fixture(scope="module")
def broker(folder, libs):
    with running(libs, folder) as broker:
        admin = AdminClient({"bootstrap.servers": broker.address})
        for created in admin.create_topics([NewTopic(name, 1, 1) for name in TOPICS]).values():
            created.result()
        yield broker


@pytest.fixture(scope="module")
def java(class_path, broker):
    return (*JAVA, "-Xmx256m", f"-Dbroker={broker.address}", "-cp", class_path)


def files_with_plaintext(folder):
    # Skip the index files, which are large and contain only numbers.
    files = [it for it in folder.rglob("*") if it.is_file() and "index" not in it.suffix]
    return [it for it in files if CANARY.encode() in it.read_bytes()]


@pytest.fixture(scope="module")
def run(java, folder):
    """Runs a program, and returns its results and its log."""

    def run(program):
        log = run_for_output(*java, program, cwd=folder)
        assert [line for line in log.splitlines() if CANARY in line] == []
        assert files_with_plaintext(folder) == []
        results = [line for line in log.splitlines() if line.startswith("result: ")]
        return [line.removeprefix("result: ") for line in results], log

    return run


def read_until(program, text):
    """Read a program's log up to the first line with *text*."""
    log = ""
    for line in program.stdout:
        log += line
        assert CANARY not in line and "StoppedError" not in line, log
        if text in line:
            return
    pytest.fail(f"the program ended before {text!r}:\n{log}")


def test_restarted_spring_container_reads_through_an_outage_of_vault(
    java, broker, folder, tmp_path
):
    with vault.running(tmp_path) as server:
        server.call("transit/keys/shop")
        (tmp_path / "token").touch(0o600)
        (tmp_path / "token").write_text(vault.ROOT)
        settings = load_properties(folder / "messages.properties") | {
            "strongbox.keys.shop-*": "vault:transit/shop",
            "strongbox.writer.key.file": str(folder / "shop.pem"),
            "strongbox.vault.address": server.address,
            "strongbox.vault.ca.file": str(server.ca),
            "strongbox.vault.token.file": str(tmp_path / "token"),
        }
        (folder / "vault.properties").write_text("\n".join(map("=".join, settings.items())))
        # Each has a session of its own, for which the reader needs Vault.
        first, second = (
            Encryptor(settings).encrypt(f"{CANARY} {number}".encode(), "shop-restart")
            for number in (1, 2)
        )
        producer = Producer({"bootstrap.servers": broker.address})
        producer.produce("shop-restart", first)
        producer.flush()
        with subprocess.Popen(
            [*java, "SpringRestart"],
            cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        ) as program:  # fmt: skip
            watchdog = threading.Timer(HANGS_S, program.kill)
            watchdog.start()
            try:
                read_until(program, "result: NAME 1")
                server.call("sys/seal")
                producer.produce("shop-restart", second)
                producer.flush()
                for _ in range(2):
                    read_until(program, "Vault is sealed")
                server.call("sys/unseal", key=server.unseal_key)
                read_until(program, "result: NAME 2")
                program.stdout.read()
                assert program.wait() == 0
            finally:
                watchdog.cancel()
                program.kill()


def test_asyncio_clients_exchange_an_avro_record_and_a_tombstone(broker, folder, monkeypatch):
    from async_avro import exchange  # on the path that tests.support.key_services.vault adds

    monkeypatch.chdir(folder)
    encryptor, decryptor = Encryptor("messages.properties"), Decryptor("messages.properties")
    messages = [{"name": CANARY, "amount": 12}, None]
    received = asyncio.run(exchange(broker.address, "shop-async", encryptor, decryptor, messages))
    assert received == messages
    (segment,) = folder.glob("data/shop-async-0/*.log")
    assert b"\xf8SB" in segment.read_bytes() and files_with_plaintext(folder) == []


def test_examples_of_the_readmes_send_a_record_from_python_to_java(java, broker, folder):
    def example(language):
        readme = (LIBRARY.with_name(language) / "README.md").read_text()
        call = {"python": ".produce(", "java": ".poll("}[language]
        code = next(it for it in re.findall(f"(?s)```{language}\n(.*?)```", readme) if call in it)
        return code.replace('"orders"', '"shop-readme"').replace('"billing"', '"readme"')

    connection = f"bootstrap.servers={broker.address}\n"
    (folder / "librdkafka.properties").write_text(connection)
    (folder / "client-messages.properties").write_text(
        f"{connection}strongbox.settings.file=messages.properties\n"
        "value.deserializer=strongbox.messages.DecryptingDeserializer\nauto.offset.reset=earliest\n"
        "enable.auto.commit=false\n"
    )
    (folder / "ReadOrders.java").write_text(example("java"))
    run_for_output(sys.executable, "-c", example("python"), cwd=folder)
    assert "hello" in run_for_output(*java, "ReadOrders.java", cwd=folder).splitlines()
    (folder / "ReadOrders.java").write_text(example("java").replace("Seconds(60)", "Seconds(0)"))
    empty = subprocess.run(
        [*java, "ReadOrders.java"], cwd=folder, capture_output=True, text=True, check=False
    )
    assert empty.returncode == 1 and "no new record" in empty.stderr


def test_spring_sends_bad_records_to_dead_letter_topics_without_leaking_plaintext(run, folder):
    (good, tombstone, unparsable, rejected, handler_inside), _ = run("SpringDeadLetters")
    assert (good, tombstone) == ("Order[name=NAME, amount=12]", "null")
    assert unparsable == '{"amount": "NAME"}'
    assert rejected == '{"name":"NAME","amount":-1}'
    assert "ErrorHandlingDeserializer around DecryptingDeserializer" in handler_inside
    (segment,) = folder.glob("data/shop-spring-dlt-0/*.log")
    assert b"kafka_dlt-exception-stacktrace" in segment.read_bytes()


def test_kafka_streams_state_store_works_without_leaking_plaintext(run, folder):
    results, log = run("StreamsState")
    assert results == ["NAME1", "NAME1NAME2"]
    assert "InvalidFormatException: its text is withheld" in log
    for written in (
        "state-[12]/shop/*/rocksdb/names/*.sst",
        "data/shop-names-changelog-0/*.log",
        "data/shop-names-repartition-0/*.log",
    ):
        assert any(file.stat().st_size for file in folder.glob(written)), written


def test_avro_serializer_round_trips_and_its_errors_leak_no_plaintext(run):
    (order, not_written, not_read), _ = run("AvroRegistry")
    assert order == '{"name": "NAME", "amount": 12}'
    assert "AvroKafkaSerializer failed with org.apache.avro.UnresolvedUnion" in not_written
    assert "AvroKafkaDeserializer failed with" in not_read
