"""Brokers join TLS records for authenticated fetches, and send what the JDK's engine would."""

import datetime
import random
import re
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.pki import certificate_profiles
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.keystores import parse_pem_certificates
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.execution.thorough import THOROUGH, takes_long
from tests.support.local.access import HEAP, NAME, libs, ours, stored
from tests.support.local.local_cluster import LocalCluster
from tests.support.local.software import hybrid_java
from tests.support.pki.tls import CLUSTER, make_cluster

__all__ = ["libs", "ours"]
_MESSAGES = [random.Random(number).randbytes(1 << 19) for number in range(8)]
# Without joining, each 32 KiB take at least three writes.
_UNJOINED_WRITES = 3 * sum(map(len, _MESSAGES)) // 32_768


@pytest.fixture(scope="module")
def ask(ours, tmp_path_factory):
    """Runs one check of JoinedRecords.java, which has 64 MiB of heap, and returns its result."""
    folder = tmp_path_factory.mktemp("joined")
    spec = certificate_profiles.broker_internal(CLUSTER, NAME)
    cas = make_cluster(datetime.datetime.now(datetime.UTC))
    store = stored(str(folder / "internal"), spec, cas)
    serial = parse_pem_certificates(Path(store.keystore).read_bytes())[0].serial_number
    entry = RevocationEntry(spec.subject.rfc4514_string(), f"{serial:x}")
    with subprocess.Popen(
        [JAVA[0], JAVA[3], "-XX:+UseG1GC", "-Xmx64m", f"-Dstrongbox.revoked={folder}/revoked",
         "-Dlog4j2.level=OFF", "-cp", ours.classpath,
         Path(__file__).parents[1] / "data/JoinedRecords.java",
         store.keystore, store.truststore, str(entry)],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=folder,
    ) as process:  # fmt: skip

        def run(line):
            print(line, file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        yield run
        process.kill()


def test_client_gets_the_same_records_and_errors_as_from_the_jdks_engine(ask):
    endings = set()
    for seed in range(200 if THOROUGH else 25):
        expected = ask(f"jdk {seed}")
        assert expected.startswith("records ["), seed
        assert ask(f"ours {seed}") == expected, seed
        endings.add(expected.partition("] ")[2])
    assert endings >= {"closed", "EOFException", "SSLException"}


def test_only_the_write_buffer_grows_and_only_for_a_fetch(ask):
    """Before a SASL login, a client can cause large requests and responses, but no fetch."""
    assert ask("buffers") == str([16, 16, 16, 49, 16, 16])


def test_one_open_connection_per_mib_of_heap_gets_a_larger_buffer(ask):
    assert [ask("many 66"), ask("many 66")] == ["64", "64"]


def test_joining_connection_sends_nothing_once_its_certificate_is_revoked(ask):
    assert re.fullmatch(r"certificate \w+ is revoked", ask("revoke"))


@pytest.mark.parametrize("is_from_log", [False, True])
@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
def test_revocation_during_a_response_ends_with_an_alert_and_no_stale_bytes(
    ask, protocol, is_from_log
):
    assert ask(f"end {protocol} {is_from_log}") == "close_notify"


@contextmanager
def _with_controller(ours, folder, java="java"):
    release = KAFKA_3 if ours.release.zookeeper else KAFKA_4
    with LocalCluster(folder, release, java) as running:
        running.start_controller()
        yield running


@pytest.fixture(scope="module")
def cluster(ours, tmp_path_factory):
    with _with_controller(ours, tmp_path_factory.mktemp("cluster")) as running:
        yield running


def _start_with_messages(cluster, number, listeners, **settings):
    server = cluster.start_broker(number, listeners, options=[JAVA[1]], kafka_heap=HEAP, **settings)
    cluster.create_topics(server, [f"topic{number}"])
    config = cluster.client_config(server, "INTERNAL", "ssl")
    producer = Producer(config | {"enable.idempotence": True})
    for message in _MESSAGES:
        producer.produce(f"topic{number}", message)
    assert producer.flush(WAIT_S) == 0
    return server


@pytest.fixture(scope="module")
def server(cluster):
    listeners = {"MUTUAL": {}, "SCRAM": {"auth": "scram"}}
    return _start_with_messages(cluster, 1, listeners, kafka_client_auth="none")


def _is_fetch_joined(cluster, server, listener, protocol):
    """Fetch the messages; return whether the broker made fewer writes than they have TLS records.

    The broker's other work adds writes, so only True is proof.
    """

    def count_writes():
        return int(
            re.search(r"syscw: (\d+)", Path(f"/proc/{server.process.pid}/io").read_text())[1]
        )

    config = cluster.client_config(server, listener, protocol)
    before, received = count_writes(), []
    with closing(Consumer(config | {"group.id": "none", "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(f"topic{server.id}", 0, 0)])

        def has_all():
            received.extend(it.value() for it in consumer.consume(8, 0.1) if not it.error())
            return len(received) >= len(_MESSAGES)

        until(has_all, "the messages", 0)
    assert received == _MESSAGES
    return count_writes() - before < _UNJOINED_WRITES


@pytest.mark.parametrize("client", [("INTERNAL", "ssl"), ("MUTUAL", "ssl"), ("SCRAM", "sasl_ssl")])
@takes_long
def test_broker_joins_records_for_an_authenticated_consumer(cluster, server, client):
    until(lambda: _is_fetch_joined(cluster, server, *client), "a fetch with joined records")


@takes_long
def test_broker_joins_no_records_on_a_listener_without_authentication(cluster, server):
    assert not _is_fetch_joined(cluster, server, "CLIENT", "ssl")


@takes_long
def test_broker_joins_no_records_if_the_setting_is_off(cluster):
    server = _start_with_messages(cluster, 2, {}, kafka_join_tls_records=False)
    assert not _is_fetch_joined(cluster, server, "CLIENT", "ssl")


@takes_long
def test_broker_joins_records_on_a_hybrid_only_listener(ours, tmp_path):
    with _with_controller(ours, tmp_path, hybrid_java()) as cluster:
        server = _start_with_messages(cluster, 1, {"HYBRID": {"key_exchange": "hybrid"}})
        assert (server.folder / "hybrid-required-hybrid").exists()
        until(lambda: _is_fetch_joined(cluster, server, "HYBRID", "ssl"), "a joined fetch")
