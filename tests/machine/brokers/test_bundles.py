"""Client bundles and their connection check, on real brokers."""

from __future__ import annotations

import re
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from lab.load import prepare, read_properties
from strongbox.roles.access.plan import DesiredAccess
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import run_check
from tests.support.local.brokers.cluster import Running
from tests.support.local.brokers.probes import access, declared_access, gets_in, run
from tests.support.pki.tls import canary
from tests.support.roles.access.producer_ids import READERS, WRITERS

TOPIC = "shared"


@pytest.fixture(scope="module")
def bundles(broker: Running, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """A client bundle for each listener, whose principal may read and write `TOPIC`."""
    folder = tmp_path_factory.mktemp("clients")
    # One password has characters that need escaping.
    quoted, password = f'quoted"\\{canary()}', canary()
    broker.users("set", partner={"SCRAM-SHA-256": quoted}, strict={"SCRAM-SHA-512": password})
    found = {
        "INTERNAL": broker.bundle(folder, "admin", "INTERNAL"),
        "CLIENT": broker.bundle(folder, "orders", "CLIENT"),
        "PARTNERS": broker.bundle(folder, "partner", "PARTNERS", "SCRAM-SHA-256", quoted),
        "STRICT": broker.bundle(folder, "strict", "STRICT", "SCRAM-SHA-512", password),
    }
    admin = read_properties(found["INTERNAL"] / "librdkafka.properties")
    for bundle in found.values():
        prepare(admin, TOPIC, f"User:{bundle.name}", 1, 2)
    return found


def check(properties: Path, *words: str) -> tuple[int, str]:
    """Run the bundle's check.py on a properties file; return the exit code and the output."""
    result = run_check(properties.with_name("check.py"), properties, *words)
    assert "canary" not in result.stdout + result.stderr
    assert result.stderr == ""
    return result.returncode, result.stdout


@takes_long
@pytest.mark.parametrize("way", ["CLIENT", "PARTNERS", "STRICT"])
def test_all_client_types_connect_with_an_unmodified_bundle(
    broker: Running, bundles: dict[str, Path], libs: Path, way: str
) -> None:
    # Kafka 4 rejects SCRAM logins from Debian 12's librdkafka, which kcat uses.
    kcat = way == "CLIENT" or not broker.node.quorum
    for_java, for_others = (
        bundles[way] / f"{name}.properties" for name in ("client", "librdkafka")
    )
    for file in (for_java, for_others):
        code, output = check(file, "--topic", TOPIC, "--group", TOPIC)
        assert code == 0, output
        assert f"ok    topic {TOPIC}: may read and write\nok    group {TOPIC}: " in output

    java = (*JAVA, "-cp", f"{libs}/*")
    tools = {item.name: item for item in broker.node.release.tools}
    produces, consumes = tools["console-producer"], tools["console-consumer"]
    where = ("--bootstrap-server", broker.at(way), "--topic", TOPIC)
    run(*java, produces.main, *where, produces.config, for_java,
        text=f"{way} java\n")  # fmt: skip
    if kcat:
        run("kcat", "-F", for_others, "-P", "-t", TOPIC, text=f"{way} kcat\n")
    settings = read_properties(for_others)
    producer = Producer(settings)
    producer.produce(TOPIC, f"{way} python".encode())
    assert producer.flush(HANGS_S) == 0

    sent = {f"{way} {client}" for client in ("java", "python", *["kcat"] * kcat)}
    if kcat:
        assert sent <= set(run("kcat", "-F", for_others, "-C", "-t", TOPIC, "-e").splitlines())
    consumer = Consumer(settings | {"group.id": TOPIC, "enable.auto.commit": "false"})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    read = set()
    while not sent <= read:
        message = consumer.poll(HANGS_S)
        assert message is not None and not message.error(), message and message.error()
        read.add((message.value() or b"").decode())
    consumer.close()
    received = run(*java, consumes.main, *where, "--group", TOPIC, "--from-beginning",
                   "--max-messages", str(len(sent)), "--timeout-ms", f"{HANGS_S:.0f}000",
                   consumes.config, for_java)  # fmt: skip
    assert set(received.splitlines()) == sent


def codecs(log: bytes) -> list[int]:
    """Return the compression codec's ID for each batch in a log segment."""
    found = []
    while log:
        size, attributes = struct.unpack_from(">8xi9xh", log)
        found.append(attributes & 7)
        log = log[12 + size :]
    return found


@takes_long
def test_producers_compress_with_lz4_using_an_unmodified_bundle(
    broker: Running, bundles: dict[str, Path], libs: Path, tmp_path: Path
) -> None:
    """The producers are Java's, kcat and confluent-kafka."""
    topic, folder = "compressed", bundles["CLIENT"]
    admin = read_properties(bundles["INTERNAL"] / "librdkafka.properties")
    prepare(admin, topic, f"User:{folder.name}", 1, 1)
    for_java, for_others = (folder / f"{name}.properties" for name in ("client", "librdkafka"))
    until(lambda: check(for_java, "--topic", topic)[0] == 0, "the right to write")
    text = "an order of 12 EUR, " * 50
    lines = tmp_path / "lines"
    lines.write_text(f"{text}\n")
    tool = next(it for it in broker.node.release.tools if it.name == "producer-perf-test")
    run(*JAVA, "-cp", f"{libs}/*", tool.main, "--topic", topic, "--payload-file", lines,
        "--num-records", "1", "--throughput", "-1", tool.config, for_java)  # fmt: skip
    run("kcat", "-F", for_others, "-P", "-t", topic, text=f"{text}\n")
    producer = Producer(read_properties(for_others))
    producer.produce(topic, text.encode())
    assert producer.flush(HANGS_S) == 0
    (log,) = broker.log.parent.rglob(f"{topic}-0/*.log")
    assert codecs(log.read_bytes()) == [3, 3, 3]


CREDENTIALS = "ssl.certificate.location", "ssl.key.location"
# For each case: the listener, the changes to its bundle's properties, and check.py's message. A
# listener's name as a value stands for that listener's address, or for its bundle's keystore.
REFUSED = {
    "password": ("PARTNERS", {"sasl.password": canary()}, "it has no user partner with this"),
    "user": ("PARTNERS", {"sasl.username": "nobody"}, "it has no user nobody with this password"),
    "slot": ("PARTNERS", {"sasl.mechanism": "SCRAM-SHA-512"}, "password for SCRAM-SHA-512"),
    "mechanism": ("PARTNERS", {"sasl.mechanism": "PLAIN"}, "set one of SCRAM-SHA-512, SCRAM-"),
    "no password": ("PARTNERS", {"sasl.password": ""}, "no user name and password"),
    "clear login": ("PARTNERS", {"security.protocol": "sasl_plaintext"}, "speak TLS only"),
    "clear": ("CLIENT", {"security.protocol": "plaintext"}, "brokers speak TLS only"),
    "no login": ("PARTNERS", {"security.protocol": "ssl"}, "it requires a password"),
    "no certificate": (
        "CLIENT",
        dict.fromkeys(CREDENTIALS, ""),
        "it requires a client certificate",
    ),
    "only a password": (
        "STRICT",
        dict.fromkeys(CREDENTIALS, ""),
        "it requires a client certificate",
    ),
    "certificate": ("CLIENT", dict.fromkeys(CREDENTIALS, "INTERNAL"), "refuses this client's cert"),
    "subject": ("CLIENT", dict.fromkeys(CREDENTIALS, "STRICT"), "rejects a client's principal"),
    "another port": ("CLIENT", {"bootstrap.servers": "INTERNAL"}, "is not signed by a CA in"),
    "needless login": ("STRICT", {"bootstrap.servers": "CLIENT"}, "rejects a client's principal"),
}


def test_connection_check_explains_each_refused_login(
    broker: Running, bundles: dict[str, Path]
) -> None:
    def attempt(name: str) -> tuple[bool, str]:
        way, changes, _ = REFUSED[name]
        settings = read_properties(bundles[way] / "librdkafka.properties") | changes
        for key, value in changes.items():
            if value in bundles:
                file = key in CREDENTIALS
                settings[key] = f"{bundles[value]}/keystore.pem" if file else broker.at(value)
        settings = {key: value for key, value in settings.items() if value}
        properties = bundles[way] / f"{name}.properties"
        properties.touch(0o600)
        properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        code, output = check(properties)
        return gets_in(settings), output if code == 1 else ""

    with ThreadPoolExecutor(len(REFUSED)) as pool:
        answers = dict(zip(REFUSED, pool.map(attempt, REFUSED), strict=True))
    assert [name for name, (entered, _) in answers.items() if entered] == []
    assert {
        name: output for name, (_, output) in answers.items() if REFUSED[name][2] not in output
    } == {}


def test_connection_check_reports_missing_acls_and_creates_no_topic(
    broker: Running, bundles: dict[str, Path]
) -> None:
    properties = bundles["CLIENT"] / "client.properties"
    code, output = check(properties, "--topic", "others", "--group", "others")
    assert code == 1
    assert "FAIL  topic others: this client is not authorized for it" in output
    assert "FAIL  group others: this client may not join it" in output
    assert "{'orders': {'consumes': 'others', 'groups': 'others'}}" in output
    assert "may use no topic" not in output
    new = broker.bundle(bundles["CLIENT"].parent, "new", "CLIENT") / "client.properties"
    assert (
        "new may use no topic at all. Either it was revoked" in check(new, "--topic", "others")[1]
    )
    admin = bundles["INTERNAL"] / "client.properties"
    code, output = check(admin, "--topic", "others", "--group", "others")
    assert (code, "there is no such topic" in output, "ok    group others" in output) == (
        1,
        True,
        True,
    )
    settings = read_properties(bundles["INTERNAL"] / "librdkafka.properties")
    assert "others" not in AdminClient(settings).list_topics(timeout=HANGS_S).topics


def gets_producer_id(bundle: Path) -> bool:
    """Return whether the broker answers an idempotent producer's first request with an ID."""
    states: list[str] = []
    more = {"statistics.interval.ms": 100, "stats_cb": states.append, "log_level": 0}
    producer = Producer(read_properties(bundle / "librdkafka.properties") | more)

    def has_id() -> bool:
        producer.poll(0.1)
        return any(re.search(r'"idemp_state": *"Assigned"', state) for state in states)

    try:
        until(has_id, "a producer ID")
    except KafkaException as error:
        assert "Cluster authorization failed" in str(error)
        return False
    return True


@takes_long
def test_broker_gives_a_producer_id_to_exactly_those_who_get_a_writers_bundle(
    broker: Running, tmp_path: Path
) -> None:
    acls = {f"ids{at}": declared for at, declared in enumerate((*READERS, *WRITERS))}
    declared = declared_access(acls=acls)
    assert not access(broker, "change", declared)["changes"]
    found = {name: gets_producer_id(broker.bundle(tmp_path, name, "CLIENT")) for name in acls}
    assert not access(broker, "change", DesiredAccess(lifted=declared.acls))["changes"]
    assert found == {name: entry in WRITERS for name, entry in acls.items()}


def run_kcat(properties: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["kcat", "-F", properties, *words],
        input="from kcat", capture_output=True, text=True, timeout=HANGS_S, check=False,
    )  # fmt: skip


def test_readers_bundle_serves_admin_clients_and_never_writes_without_idempotence(
    broker: Running, tmp_path: Path
) -> None:
    topics = {"watched": {"partitions": 1, "replicas": 2, "min.insync.replicas": 1}}
    reads = declared_access(topics=topics, acls={"watcher": {"consumes": "watched"}})
    access(broker, "change", reads)
    file = broker.bundle(tmp_path, "watcher", "CLIENT", is_reader=True) / "librdkafka.properties"
    until(lambda: check(file, "--topic", "watched")[0] == 0, "the topic's leader")
    settings, start = read_properties(file), TopicPartition("watched", 0, 0)
    admin = AdminClient(settings)
    assert admin.list_offsets({start: OffsetSpec.latest()})[start].result(HANGS_S).offset == 0
    for words in (("-Q", "-t", "watched:0:-1"), ("-L",), ("-C", "-e", "-t", "watched")):
        kcat = run_kcat(file, *words)
        assert kcat.returncode == 0 and "fatal" not in kcat.stderr.lower(), kcat.stderr
    # In this time, a client with a writer's bundle gets its fatal error.
    assert not gets_producer_id(broker.bundle(tmp_path / "former", "watcher", "CLIENT"))
    admin.poll(0)

    writes = declared_access(acls={"watcher": {"consumes": "watched", "produces": "watched"}})
    access(broker, "change", writes)
    with pytest.raises(KafkaException, match="Erroneous state"):
        Producer(settings).produce("watched", b"refused")
    kcat = run_kcat(file, "-P", "-t", "watched")
    assert kcat.returncode == 1  # docs/troubleshooting.md quotes its error
    assert re.search(r"init_transactions\(\): .*Transactional Id authorization failed", kcat.stderr)
    for checked, code, label in ((file, 1, "FAIL"), (file.with_stem("client"), 0, "note")):
        result, output = check(checked, "--topic", "watched")
        assert result == code and f"{label}  {file}: it is from a reader's bundle" in output

    file.write_text(re.sub(r"(?m)^transactional\.id=.*\n", "", file.read_text()))
    assert check(file, "--topic", "watched")[0] == 0 and gets_producer_id(file.parent)
    assert run_kcat(file, "-P", "-t", "watched").returncode == 0
    assert run_kcat(file, "-C", "-e", "-t", "watched").stdout == "from kcat\n"
    removed = DesiredAccess(lifted=writes.acls, delete=frozenset(topics))
    assert not access(broker, "change", removed)["changes"]
