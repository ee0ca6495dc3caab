"""A real Connect worker: access to its REST API, and the files that a connector may use."""

from __future__ import annotations

import base64
import datetime
import hmac
import json
import ssl
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest.mock import ANY
from urllib.parse import quote

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import NewTopic
from pyrage import x25519
from strongbox_messages import Encryptor, signing_key
from strongbox_messages.custody import age

from lab.dist.__main__ import KAFKA_3, KAFKA_4, Release
from strongbox.engine.host_calls import host_call
from strongbox.pki.keystores import encode_pkcs12_truststore
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.audit.files import forwarder_keystore_path
from strongbox.roles.connect.host.group_members import probe_worker_members
from strongbox.roles.connect.rest_access import RestAccessList
from strongbox.roles.connectors.host.reconcile import find_plaintext_secrets
from strongbox.roles.connectors.plan import summarize_stack_trace
from strongbox.roles.connectors.plugins import EncryptionConverter
from strongbox.roles.messages import signing_keys
from tests.machine.conftest import Broker
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.simulated_calls import local_host
from tests.support.local.software import jars
from tests.support.local.workers import NUMBERS, OPERATORS, QUOTES, Worker, working
from tests.support.pki import signing_ca

pytestmark = takes_long
CONNECT = "org.apache.kafka.connect"
# The settings with which each part of a sink fails, and what its stack trace must still have.
FAILURES = {
    "task": (
        {},
        [
            "\tat strongbox.lab.Quotes$Fails.put(Quotes.java:",
            "\tSuppressed: java.lang.ArithmeticException\n",
            "Caused by: java.lang.NumberFormatException\n",
        ],
    ),
    "transformation": (
        {
            "transforms": "cast",
            "transforms.cast.type": f"{CONNECT}.transforms.Cast$Value",
            "transforms.cast.spec": "int32",
        },
        ["java.lang.NumberFormatException", "\tat java.lang.Integer.parseInt(Integer.java:"],
    ),
    "converter": (
        {"value.converter.strongbox.converter": f"{CONNECT}.json.JsonConverter"},
        [f"{CONNECT}.errors.DataException", "\tat strongbox.messages.EncryptingConverter."],
    ),
}


@pytest.fixture(scope="module", params=[KAFKA_3, KAFKA_4], ids=lambda release: release.version)
def worker(
    request: pytest.FixtureRequest, broker: Broker, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Worker]:
    libs = jars(request.param)
    folder = tmp_path_factory.mktemp("worker")
    converter = EncryptionConverter("java", str(libs))
    build = converter.build_command.replace(converter.base, f"{folder}/plugins")
    subprocess.run(
        ["sh", "-c", build], input=converter.base64_source_tarball, text=True, check=True
    )
    with working(libs, folder, broker.address) as made:
        yield made


@pytest.mark.parametrize("who", ["nobody", "application"])
def test_rest_port_refuses_the_handshake_of_a_client_without_a_trusted_certificate(
    worker: Worker, who: str
) -> None:
    with pytest.raises((ssl.SSLError, ConnectionError)):
        worker.ask("/connectors", who=who)


def test_rest_api_accepts_only_operators_and_workers(worker: Worker) -> None:
    status, body = worker.ask("/connectors", who="prometheus")
    assert (status, body["message"]) == (403, "only operators and workers may ask")
    assert worker.ask("/nothing", who="prometheus")[0] == 403
    assert worker.ask("/connectors") == (200, [])


def test_operators_are_refused_while_their_list_is_missing(worker: Worker) -> None:
    (worker.folder / "config/operators").unlink()
    try:
        assert worker.ask("/connectors")[0] == 403
    finally:
        worker.allow(OPERATORS)


@pytest.mark.parametrize("release", [KAFKA_3, KAFKA_4], ids=lambda release: release.version)
@pytest.mark.parametrize(
    ("setting", "cause"),
    [
        ("rest.extension.classes=strongbox.Missing", "strongbox.Missing"),
        ("strongbox.audit.most=crash", "strongbox.RestGate.configure"),
        ("connector.client.config.override.policy=strongbox.Missing", "strongbox.Missing"),
        ("config.providers.dir.class=strongbox.Missing", "strongbox.Missing"),
    ],
)
def test_worker_exits_if_a_plugin_is_missing_or_crashes_at_start(
    release: Release, setting: str, cause: str, broker: Broker, tmp_path: Path
) -> None:
    # In the group of the fixture's worker, it could be assigned that one's connectors.
    overrides = f"{setting}\ngroup.id=failing\n" + "".join(
        f"{kind}.storage.topic=failing-{kind}\n" for kind in ("config", "offset", "status")
    )
    with pytest.raises(AssertionError), working(jars(release), tmp_path, broker.address, overrides):
        pass
    log_text = (tmp_path / "log").read_text()
    assert "Stopping due to error" in log_text or "Failed to start Connect" in log_text
    assert cause in log_text


def _accepts_operator(worker: Worker) -> bool:
    try:
        return worker.ask("/connectors")[0] == 200
    except ssl.SSLError, ConnectionError:
        return False


def test_rest_port_presents_a_new_certificate_without_restart(worker: Worker) -> None:
    worker.forget()
    before = worker.shown
    worker.rest_store()
    until(lambda: worker.shown != before, "the new certificate")
    assert worker.is_ready
    # An invalid keystore is refused, and the current certificate stays in use.
    now = worker.shown
    usable = (worker.tls / "rest.p12").read_bytes()
    (worker.tls / "rest.p12").write_bytes(usable[:100])
    state = worker.folder / "run/stores"
    until(lambda: "refused" in state.read_text(), "the refusal")
    assert worker.shown == now
    # The truststore is still reloaded.
    truststore, password = worker.tls / "rest-trust.p12", (worker.tls / "rest.password").read_text()
    trusted = truststore.read_bytes()
    other = signing_ca.root("Other root", datetime.datetime.now(datetime.UTC)).certificate
    truststore.write_bytes(encode_pkcs12_truststore([other], password))
    until(lambda: not _accepts_operator(worker), "the removal of the CA")
    truststore.write_bytes(trusted)
    until(lambda: _accepts_operator(worker), "the return of the CA")
    assert worker.shown == now
    (worker.tls / "rest.p12").write_bytes(usable)
    until(lambda: "refused" not in state.read_text(), "the usable one")


@pytest.mark.parametrize("end", ["validate", "validate/", "validate;a=b", "%76alidate"])
def test_validate_endpoint_does_not_return_resolved_secrets(worker: Worker, end: str) -> None:
    secret = worker.folder / "secrets/a/1/password"
    secret.parent.mkdir(parents=True, exist_ok=True)
    secret.write_text("canary-of-the-answer")
    asked = {"connector.class": NUMBERS, "name": "a", "topic": "a",
             "password": f"${{dir:{secret.parent}:password}}"}  # fmt: skip
    _, body = worker.ask(f"/connector-plugins/{NUMBERS}/config/{end}", "PUT", asked)
    assert "canary-of-the-answer" not in str(body)


def refusal(worker: Worker, settings: dict[str, object], own_stores: bool = True) -> str:
    """Try to create the connector `orders` with these settings; return the error, or ""."""
    stores = worker.own_stores("orders") if own_stores else {}
    asked = {"connector.class": NUMBERS, "topic": "a", **stores, **settings}
    status, answer = worker.ask("/connectors/orders/config", "PUT", asked)
    assert worker.ask("/connectors/orders", "DELETE")[0] == (204 if status == 201 else 404)
    return "" if status == 201 else f"{status} {answer['message']}"


def test_connector_cannot_use_another_connectors_keystore(worker: Worker) -> None:
    location = "producer.override.ssl.keystore.location"
    assert refusal(worker, {"producer.override.batch.size": 1000}) == ""
    for other in ("connector-billing.pem", "kafka.pem"):
        assert "not this connector's" in refusal(worker, {location: f"{worker.tls}/{other}"})
    assert "must be the connector's own store" in refusal(worker, {location: "/etc/other.pem"})
    assert "only client tuning" in refusal(worker, {"producer.override.client.id": "a"})


def test_connector_without_its_own_keystore_is_refused(worker: Worker) -> None:
    assert "must be the connector's own store" in refusal(worker, {}, own_stores=False)


@pytest.mark.parametrize(
    "key",
    [
        "producer.override.sasl.jaas.config",
        "source.cluster.sasl.jaas.config",
        "schema.history.internal.consumer.sasl.jaas.config",
        "source.cluster.config.providers",
        "errors.log.include.messages",
    ],
)
def test_client_properties_that_can_run_code_are_refused(worker: Worker, key: str) -> None:
    assert refusal(worker, {key: "true"}).startswith(f"403 {key} is refused")


def test_connector_cannot_reference_another_connectors_secret(worker: Worker) -> None:
    secrets = worker.folder / "secrets"
    for name in ("orders", "billing"):
        (secrets / name / "1").mkdir(parents=True)
        (secrets / name / "1/password").write_text("any")
    assert refusal(worker, {"password": f"${{dir:{secrets}/orders/1:password}}"}) == ""
    for value in (
        f"${{dir:{secrets}/billing/1:password}}",
        f"${{dir:{secrets}/orders/../billing/1:password}}",
        f"${{dir:{worker.tls}:rest.password}}",
        f"jdbc:postgresql://db1/a?sslkey={secrets}//billing/1/password",
        f"{worker.tls}/./kafka.pem",
        f"{forwarder_keystore_path(str(worker.folder))}.pem",
        "${dir:\0:password}",
        "${dir:\ud800:password}",
        f"jdbc:postgresql://db1/a?sslkey={quote(f'{secrets}/billing/1/password', safe='')}",
        f"file://{worker.tls.parent}/%74ls/kafka.pem",
    ):
        assert "not this connector's" in refusal(worker, {"password": value}), value
    taken = {"password": f"${{dir:{secrets}/billing/1:password}}"}
    config = {"connector.class": NUMBERS, "topic": "a", **worker.own_stores("orders"), **taken}
    assert worker.ask("/connectors", "POST", {"name": "orders", "config": config})[0] == 403
    assert worker.ask("/connectors/orders/config", "PATCH", taken)[0] == 403


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("/sys/dev/char/1:3/../../../../../proc/self/root{key}", "not this connector's"),
        ("/a/a:b/c/%2e%2e/%2e%2e/%2e%2e/%70roc/self/root{key}", "use the file's real path"),
        ("{tls}/a-trust.pem:/../kafka.pem", "use the file's real path"),
        ("/absent/absent/../../proc/self/root{key}", "use the file's real path"),
        ("/proc/self/root{key}", "not this connector's"),
        ("/proc/4194305/root{key}", "use the file's real path"),  # the ID of a future thread
        ("/proc/self/task/4194305/cwd{key}", "use the file's real path"),
        ("-f../tls/kafka.pem", "use the file's real path"),
        ("-f../host-audit-tls/sender.pem", "use the file's real path"),
        ("/dev/fd/9999", "use the file's real path"),
        ("file://localhost{key}", "not this connector's"),
        ("file://localhost:1{key}", "not this connector's"),
        ("-f{key}", "not this connector's"),
    ],
)
def test_an_indirect_path_to_another_keystore_is_refused(
    worker: Worker, value: str, reason: str
) -> None:
    location = value.format(tls=worker.tls, key=f"{worker.tls}/kafka.pem")
    assert reason in refusal(worker, {"source.cluster.ssl.keystore.location": location})


def secret_forms(worker: Worker, content: str) -> list[str]:
    """Store a secret of `orders`; return a reference, its path, and a file that includes it."""
    folder = worker.folder / "secrets/orders/2"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "value").write_bytes(content.encode("latin-1"))
    (folder / "include").write_text(f"include={folder}/include,{folder}/value")
    return [f"${{dir:{folder}:value}}", f"{folder}/value", f"{folder}/include"]


def test_connector_secret_that_refers_to_another_connectors_files_is_refused(
    worker: Worker,
) -> None:
    key, other = "source.cluster.ssl.keystore.location", f"{worker.tls}/connector-billing.pem"
    for content in (
        other,
        f"ssl.keystore.location={worker.tls}/kafka.pem\n",
        f"jdbc:postgresql://db1/a?sslkey={quote(other, safe='')}",
        f"${{dir:{worker.folder}/secrets/billing/1:password}}",
        other.replace("/", "\\/"),
        other.replace("/", "\\u002f"),
        other.replace("/tls/", "/t\\\n  ls/"),
        "-f../tls/kafka.pem",
    ):
        for value in secret_forms(worker, content):
            reason = refusal(worker, {key: value})
            assert reason.startswith(f"403 {key} has a secret that"), (content, value)
            assert "billing" not in reason
    reference = secret_forms(worker, "tls/connector-billing.pem")[0]
    assert "not this connector's" in refusal(worker, {key: f"{worker.folder}/{reference}"})


def test_connector_secret_may_be_binary_or_refer_to_the_connectors_own_keystore(
    worker: Worker,
) -> None:
    for content in (f"{worker.tls}/connector-orders.pem", "".join(map(chr, range(256))), "$1\\/"):
        # Only a file can be binary: Kafka reads a referenced secret as UTF-8.
        values = secret_forms(worker, content)[0 if content.isascii() else 1 :]
        assert refusal(worker, {f"value.{index}": it for index, it in enumerate(values)}) == ""


def test_values_that_only_resemble_indirect_keystore_paths_are_accepted(worker: Worker) -> None:
    values = (
        "..../../..",
        "https://api.example.com/proc/1",
        "/proc/orders",
        "/var/spool/in/../done",
        "s3://lake/dev/fd/orders",
        "hdfs://namenode/user/root/proc/in",
        "yyyy/MM/dd",
        "//",
        f"file://localhost{worker.tls}/connector-orders.pem",
    )
    assert refusal(worker, {f"value.{index}": it for index, it in enumerate(values)}) == ""


def test_operators_get_only_their_declared_level_of_rest_access(worker: Worker) -> None:
    status, body = worker.ask("/connectors", who="unlisted")
    assert (status, "add it to connect_operators" in body["message"]) == (403, True)
    assert worker.ask("/connectors", who="viewer")[0] == 200
    for method, path in (("POST", ""), ("PUT", "/a/pause"), ("DELETE", "/a")):
        status, body = worker.ask(f"/connectors{path}", method, who="viewer")
        assert (status, "may only read" in body["message"]) == (403, True)
    worker.allow(RestAccessList(["ann@operators", "bob@operators"]))
    assert worker.ask("/connectors/a", "DELETE", who="unlisted")[0] == 404
    (worker.folder / "config/operators").unlink()
    assert worker.ask("/connectors")[0] == 403
    worker.allow(OPERATORS)


def test_operator_revocation_applies_at_once_and_survives_an_older_operator_list(
    worker: Worker,
) -> None:
    assert (worker.folder / "run/checks-operators").exists()
    worker.allow(replace(OPERATORS, revoked=["ann@operators"]))
    worker.allow(OPERATORS)
    assert worker.ask("/connectors") == (
        403, {"error_code": 403, "message": "ann@operators is revoked"},
    )  # fmt: skip
    (worker.folder / "config/revoked-ann@operators").unlink()
    assert worker.is_ready


def test_connector_changes_and_denied_rest_requests_are_audited_without_the_body(
    worker: Worker,
) -> None:
    config = {"connector.class": NUMBERS, "topic": "a", "password": "canary-of-the-body"}
    new = {"name": "audited", "config": config | worker.own_stores("audited")}
    assert worker.ask("/connectors", "POST", new)[0] == 201
    assert worker.ask("/connectors/audited/pause", "PUT")[0] == 202
    # Kafka answers 409 while a rebalance is pending.
    until(lambda: worker.ask("/connectors/audited")[0] == 200, "the connector")
    assert worker.ask("/connectors/audited", "DELETE", who="viewer")[0] == 403
    assert worker.ask("/connectors/audited", "DELETE")[0] == 204

    def recorded() -> list[tuple[str, str, int]]:
        return [
            (event["actor"]["user"]["name"], event["api"]["operation"], event["status_id"])
            for event in worker.events
            if event["resources"][0]["name"] == "audited"
        ]

    until(lambda: len(recorded()) >= 4, "the audit events")
    assert recorded() == [
        ("ann@operators", "CreateConnector", 1),
        ("ann@operators", "PauseConnector", 1),
        ("monitor@operators", "DeleteConnector", 2),
        ("ann@operators", "DeleteConnector", 1),
    ]
    assert {event["src_endpoint"]["ip"] for event in worker.events} == {"127.0.0.1"}
    assert "canary-of-the-body" not in str(worker.events)


@pytest.fixture
def running(worker: Worker) -> Iterator[str]:
    """The name of a connector that copies its secret into another property of its task."""
    secret = worker.folder / "secrets/copies/1/password"
    secret.parent.mkdir(parents=True, exist_ok=True)
    secret.write_text("canary-of-the-task")
    config = {"connector.class": NUMBERS, "topic": "a", "host": "db1",
              "password": f"${{dir:{secret.parent}:password}}"}  # fmt: skip
    path = "/connectors/copies"
    assert worker.ask(f"{path}/config", "PUT", config | worker.own_stores("copies"))[0] == 201
    until(lambda: "canary-of-the-task" in str(worker.ask(f"{path}/tasks")), "its task")
    yield "copies"
    until(lambda: worker.ask(path, "DELETE")[0] == 204, "its deletion")


def test_viewer_cannot_read_secrets_in_task_configs(worker: Worker, running: str) -> None:
    for end in ("tasks", "tasks/", "tasks;a=b", "%74asks", "tasks-config", "config", ""):
        response = worker.ask(f"/connectors/{running}/{end}", who="viewer")
        assert "canary-of-the-task" not in str(response), end
    status = f"/connectors/{running}/tasks/0/status"
    until(lambda: worker.ask(status, who="viewer")[0] == 200, "the task's status")


def test_secret_that_a_plugin_copies_into_a_task_config_is_reported(
    worker: Worker, running: str
) -> None:
    def rest(method: str, path: str) -> object:
        return worker.ask(path, method)[1]

    until(lambda: running in str(rest("GET", "/connectors?expand=status")), "its status")
    (line,) = find_plaintext_secrets(rest, ["canary-of-the-task"])
    assert line.startswith(f"{running}: its plugin copies a secret into the task property url")


def session_key(broker: Broker) -> bytes:
    """Return the session key with which workers sign their requests to the leader."""
    consumer = Consumer({"bootstrap.servers": broker.address, "group.id": "nobody",
                         "enable.partition.eof": True})  # fmt: skip
    consumer.assign([TopicPartition("workers-payments-configs", 0, 0)])
    keys = []
    while not (message := consumer.poll(60)).error():
        if message.key() == b"session-key":
            keys.append(json.loads(message.value())["key"])
    consumer.close()
    return base64.b64decode(keys[-1])


def signed(body: bytes, key: bytes) -> dict[str, str]:
    return {
        "X-Connect-Authorization": base64.b64encode(hmac.digest(key, body, "sha256")).decode(),
        "X-Connect-Request-Signature-Algorithm": "HmacSHA256",
    }


def test_signed_worker_request_with_unicode_is_accepted_by_the_leader(
    worker: Worker, broker: Broker, running: str
) -> None:
    path = f"/connectors/{running}/tasks"
    config = worker.ask(path)[1][0]["config"] | {"name.of.customer": "\U00020bb7"}
    body = json.dumps([config], ensure_ascii=False, separators=(",", ":")).encode()
    headers = signed(body, session_key(broker))
    assert worker.ask(path, "POST", body, "worker", headers) == (204, b"")


@pytest.mark.parametrize(
    ("method", "path", "body", "event"),
    [
        ("POST", "/connectors;a=b/{}/restart", None, ("RestartConnector", 1)),
        ("PUT", "/connectors/{}/pause;a=b", None, ("PauseConnector", 1)),
        ("POST", "/connectors/{}/tasks", [], ("AlterConnector", 2)),
        # Validation is audited: a plugin may send the connector's secrets to any host to test them.
        ("PUT", f"/connector-plugins/{NUMBERS}/config/validate", {"connector.class": NUMBERS},
         ("ValidateConnectorConfig", ANY)),
    ],
    ids=["restart", "pause", "forged", "validate"],
)  # fmt: skip
def test_audit_event_has_the_operation_and_outcome_of_each_rest_request(
    worker: Worker, request: pytest.FixtureRequest, method: str, path: str, body: object,
    event: tuple[str, int],
) -> None:  # fmt: skip
    name = request.node.callspec.id
    sent = body | {"name": name} if isinstance(body, dict) else body
    worker.ask(path.format(name), method, sent, headers=signed(b"[]", b"another key"))
    worker.ask(f"/connectors/after-{name}", "DELETE")

    def recorded(of: str) -> list[tuple[str, int]]:
        events = (it for it in worker.events if it["resources"][0]["name"] == of)
        return [(it["api"]["operation"], it["status_id"]) for it in events]

    until(lambda: recorded(f"after-{name}"), "the next event")
    assert recorded(name) == [event]


def test_worker_exports_the_metrics_for_lost_and_omitted_audit_events(worker: Worker) -> None:
    file = worker.folder / "kafka.prom"
    # The first file can be written before the worker starts its audit log.
    until(lambda: file.exists() and file.read_text().count("strongbox_audit_") > 1, "the counters")
    metrics = file.read_text()
    assert "kafka_connect_" in metrics
    for name in ("lost", "omitted"):
        assert f"strongbox_audit_{name}{{}} 0.0\n" in metrics


def test_converter_compiled_on_a_worker_encrypts_record_values(
    worker: Worker, broker: Broker, tmp_path: Path
) -> None:
    key = tmp_path / "signing.pem"
    key.touch(0o600)
    key.write_bytes(signing_keys.generate_signing_key())
    topic = worker.folder.name
    converter = {
        "converter": "org.apache.kafka.connect.storage.StringConverter",
        "domain": "payments",
        "writer": "sealed",
        "writer.key.file": str(key),
        f"keys.{topic}": "age:a",
        "age.recipients.a": str(x25519.Identity.generate().to_public()),
    }
    config = {
        "connector.class": NUMBERS,
        "topic": topic,
        "topic.creation.default.partitions": "1",
        "topic.creation.default.replication.factor": "1",
        "value.converter": "strongbox.messages.EncryptingConverter",
        **{f"value.converter.strongbox.{name}": value for name, value in converter.items()},
        **worker.own_stores("sealed"),
    }
    status, body = worker.ask("/connectors/sealed/config", "PUT", config)
    assert status == 201, body
    consumer = Consumer({"bootstrap.servers": broker.address, "group.id": "nobody"})
    consumer.assign([TopicPartition(topic, 0, 0)])
    values: list[bytes] = []

    def arrived() -> bool:
        state = worker.ask("/connectors/sealed/status")[1]
        assert "FAILED" not in str(state), state
        if (message := consumer.poll(1)) and not message.error():
            values.append(message.value())
        return bool(values)

    until(arrived, "a message")
    consumer.close()
    assert worker.ask("/connectors/sealed", "DELETE")[0] == 204
    assert b"age-encryption.org" in values[0]


def read_records(broker: Broker, topic: str) -> list[tuple[bytes | None, dict[str, bytes]]]:
    """Return the value and headers of each record in a topic of one partition."""
    config = {"bootstrap.servers": broker.address, "group.id": "nobody"}
    with closing(Consumer(config | {"enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        records = []
        while not (record := consumer.poll(HANGS_S)).error():
            records.append((record.value(), dict(record.headers() or ())))
    return records


class QuotingSink:
    """An encrypted topic with one message, and a sink that fails at it."""

    def __init__(self, worker: Worker, broker: Broker, folder: Path) -> None:
        self.worker, self.broker = worker, broker
        # The name ends like a task's in the status topic.
        self.name, self.message = f"quotes-{uuid.uuid4().hex}-1", f"PAN{uuid.uuid4().hex}"
        self.dead_letters = f"{self.name}-dead"
        broker.create_topics(NewTopic(self.name, 1), NewTopic(self.dead_letters, 1))
        key, identity = folder / "writer.pem", folder / "reader.age"
        settings = {
            "strongbox.domain": "payments",
            f"strongbox.keys.{self.name}": "age:a",
            f"strongbox.writers.{self.name}": f"till:{signing_key.create(key)}",
            "strongbox.age.recipients.a": age.create_identity(identity),
            "strongbox.age.identity.file": str(identity),
        }
        writer = {"strongbox.writer": "till", "strongbox.writer.key.file": str(key)}
        self.ciphertext = Encryptor(settings | writer).encrypt(self.message.encode(), self.name)
        self.encryption = {
            "value.converter": "strongbox.messages.EncryptingConverter",
            "value.converter.strongbox.converter": f"{CONNECT}.storage.StringConverter",
            **{f"value.converter.{name}": value for name, value in settings.items()},
        }

    def start(self, settings: dict[str, str], *, encrypted: bool = True) -> None:
        producer = Producer({"bootstrap.servers": self.broker.address})
        producer.produce(self.name, self.ciphertext if encrypted else self.message)
        assert producer.flush(HANGS_S) == 0
        config = {"connector.class": QUOTES, "topics": self.name}
        config |= self.worker.own_stores(self.name) | (self.encryption if encrypted else {})
        status, body = self.worker.ask(f"/connectors/{self.name}/config", "PUT", config | settings)
        assert status == 201, body

    def await_trace(self) -> str:
        def list_traces() -> list[str]:
            status = self.worker.ask(f"/connectors/{self.name}/status")[1]
            parts = [status.get("connector", {}), *status.get("tasks", ())]
            return [part["trace"] for part in parts if "trace" in part]

        until(list_traces, "the failure")
        return list_traces()[0]

    def await_dead_letter(self, settings: dict[str, str], **options: bool):
        queue = {
            "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": self.dead_letters,
            "errors.deadletterqueue.context.headers.enable": "true",
        }
        self.start(settings | queue, **options)
        until(lambda: read_records(self.broker, self.dead_letters), "the dead letter")
        return read_records(self.broker, self.dead_letters)[0]


@pytest.fixture
def sink(worker: Worker, broker: Broker, tmp_path: Path) -> Iterator[QuotingSink]:
    made = QuotingSink(worker, broker, tmp_path)
    yield made
    until(lambda: worker.ask(f"/connectors/{made.name}", "DELETE")[0] in (204, 404), "its deletion")


@pytest.mark.parametrize("failing", [*FAILURES, "connector"])
def test_status_of_an_encrypted_connector_has_classes_and_frames_but_no_text(
    sink: QuotingSink, worker: Worker, broker: Broker, failing: str
) -> None:
    settings, parts = FAILURES.get(failing) or (
        {"fail.with": sink.message[::-1]},
        ["\tat strongbox.lab.Quotes.start(Quotes.java:"],
    )
    sink.start(settings)
    trace = sink.await_trace()
    assert sink.message not in str(read_records(broker, "workers-payments-status"))
    assert all(part in trace for part in parts), trace
    assert "the text is only in the worker's log" in summarize_stack_trace(trace)
    if failing != "converter":  # the library withholds that text itself
        until(lambda: sink.message in (worker.folder / "log").read_text(), "the text in the log")


@pytest.mark.parametrize("failing", FAILURES)
def test_dead_letter_of_an_encrypted_connector_has_classes_and_frames_but_no_text(
    sink: QuotingSink, failing: str
) -> None:
    settings, parts = FAILURES[failing]
    value, headers = sink.await_dead_letter(settings)
    assert value == sink.ciphertext and sink.message not in str(headers)
    assert headers["__connect.errors.offset"] == b"0"
    assert all(part in headers["__connect.errors.exception.stacktrace"].decode() for part in parts)


def test_status_has_no_text_if_another_converter_wraps_the_encrypting_one(
    sink: QuotingSink, broker: Broker
) -> None:
    wrapped = {
        name.replace("value.converter", "value.converter.delegate"): value
        for name, value in sink.encryption.items()
    }
    sink.encryption = wrapped | {"value.converter": f"{QUOTES}$Wrapper"}
    sink.start({})
    assert "Caused by: java.lang.NumberFormatException" in sink.await_trace()
    assert sink.message not in str(read_records(broker, "workers-payments-status"))


def test_status_of_an_unencrypted_connector_keeps_its_text(sink: QuotingSink) -> None:
    sink.start({"connection.host": "db.strongbox.example"}, encrypted=False)
    assert f"cannot store {sink.message}" in sink.await_trace()


def test_dead_letter_of_an_unencrypted_connector_keeps_its_text(sink: QuotingSink) -> None:
    _, headers = sink.await_dead_letter({}, encrypted=False)
    assert sink.message.encode() in headers["__connect.errors.exception.message"]


def test_brokers_list_the_running_worker(worker: Worker, broker: Broker) -> None:
    def list_members(group: str) -> tuple[str, ...]:
        call = host_call(probe_worker_members, ServerConnection((broker.address,)), group)
        return call.run_on(local_host()).clients

    (client,) = list_members("workers-payments")
    assert client.endswith(f":{worker.port} at 127.0.0.1")
    assert list_members("workers-other") == ()
