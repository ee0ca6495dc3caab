"""The host code that reconciles connectors, run against a real Connect worker."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.connectors import mirrors
from strongbox.roles.connectors.connector_config import WorkerContext
from strongbox.roles.connectors.host import reconcile, retrying_rest_client
from strongbox.roles.connectors.host.reconcile import (
    ConnectorDiff,
    apply_connectors,
    compare_connectors,
    control_connectors,
    list_connectors,
    verify_connectors,
)
from strongbox.roles.connectors.host.topic_offsets import list_written_topics
from strongbox.roles.connectors.plan import ConnectorStep, DesiredConnectors
from strongbox.roles.connectors.settings import ConnectorsSettings
from strongbox.workflows.mirror.progress import (
    ClusterClient,
    PartitionRange,
    _make_connect_rest_offset,
)
from tests.machine.conftest import Broker, running
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.local.workers import HOST, Worker, working
from tests.support.pki.tls import canary

pytestmark = takes_long
SOURCE = "org.apache.kafka.connect.file.FileStreamSourceConnector"
SINK = "org.apache.kafka.connect.file.FileStreamSinkConnector"


@dataclass(frozen=True)
class Declared:
    worker: Worker

    @property
    def connection(self) -> retrying_rest_client.WorkerConnection:
        at = f"{HOST}:{self.worker.port}"
        return retrying_rest_client.WorkerConnection(
            at, [at], f"{self.worker.tls}/rest", f"{self.worker.folder}/secrets"
        )

    def with_stores(self, connectors: Mapping[str, Any]) -> dict[str, dict[str, str]]:
        return {name: {**it, **self.worker.own_stores(name)} for name, it in connectors.items()}

    def desired(self, connectors=None, **more: Any) -> DesiredConnectors:
        return DesiredConnectors(self.with_stores(connectors or {}), **more)

    def compare(self, secrets=None, **sent: Any) -> ConnectorDiff:
        wanted = self.desired(**sent)
        return call_locally(
            host_call(compare_connectors, self.connection, wanted, secrets or {}, ())
        )

    def change(self, approved=None, **sent: Any) -> str:
        """Apply the connectors, and return the error, or "" on success."""
        try:
            desired = self.desired(**sent)
            call_locally(host_call(apply_connectors, self.connection, desired, {}, "", approved))
        except HostCallError as error:
            assert error.kind == "CallError", error
            return error.reason
        return ""

    def names(self) -> list[str]:
        return [item.name for item in call_locally(host_call(list_connectors, self.connection))]

    def control(self, action: str, name: str) -> str:
        return call_locally(host_call(control_connectors, self.connection, action, [name]))


@pytest.fixture(scope="module")
def declared(
    libs: Path, broker: Broker, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Declared]:
    with working(libs, tmp_path_factory.mktemp("worker"), broker.address) as made:
        yield Declared(made)


def source(file: Path, **more: str) -> Mapping[str, str]:
    return {"connector.class": SOURCE, "tasks.max": "1", "file": str(file), "topic": "lines",
            "name": "lines", "topic.creation.default.partitions": "1",
            "topic.creation.default.replication.factor": "1", **more}  # fmt: skip


def test_connectors_are_created_updated_and_deleted_as_declared(
    declared: Declared, tmp_path: Path
) -> None:
    lines, copy = tmp_path / "lines", tmp_path / "copy"
    lines.write_text("one\n")
    sink = {"connector.class": SINK, "tasks.max": "1", "file": str(copy), "topics": "lines",
            "name": "copy"}  # fmt: skip
    wanted = {"lines": source(lines), "copy": sink}
    assert declared.compare(connectors=wanted) == ConnectorDiff(
        [f"+ connector copy: {SINK}", f"+ connector lines: {SOURCE}"], [], {}, [], 0
    )
    assert declared.names() == []  # nothing was changed yet
    assert declared.change(connectors=wanted) == ""
    until(lambda: copy.exists() and copy.read_text() == "one\n", "the copy")
    # A second time nothing changes.
    assert declared.compare(connectors=wanted).changes == []
    assert declared.change(connectors=wanted) == ""

    other = {"lines": source(lines, **{"batch.size": "5"})}
    found = declared.compare(connectors=other)
    assert found.changes == ["+ lines: batch.size=5", "- connector copy"]
    assert found.undeclared["copy"].items() >= sink.items()
    both = wanted | other
    assert declared.change(connectors=both) == ""
    found = call_locally(host_call(verify_connectors, declared.connection, declared.desired(other)))
    assert (found.connectors, found.drift) == (2, ["- connector copy: not declared"])
    masked = declared.compare(connectors=other, secrets={"x": {"a": str(copy)}}).undeclared
    assert str(copy) not in str(masked)

    # A paused connector stays paused.
    assert declared.control("pause", "lines") == ""
    until(lambda: declared.compare(connectors=other).paused == ["lines"], "the pause")
    assert declared.change(connectors=both) == ""
    assert declared.control("resume", "lines") == ""
    refusal = declared.control("pause", "nothing")
    assert refusal == "there is no connector nothing (existing connectors: copy, lines)"

    goes = ["- connector copy"]
    until(lambda: declared.compare(connectors=other).changes == goes, "its return")
    refusal = declared.change(connectors=other, approved=[])
    assert "the approved plan lacks '- connector copy'" in refusal
    assert declared.change(connectors=other, approved=goes) == ""
    assert declared.change(connectors={}) == ""
    until(lambda: declared.names() == [], "the end of all")


def test_connector_resumes_from_imported_offsets(declared: Declared, tmp_path: Path) -> None:
    """The offsets come from another Connect cluster, which has already copied the first line."""
    lines, copy = tmp_path / "lines", tmp_path / "copy"
    lines.write_text("one\ntwo\n")
    sink = {"connector.class": SINK, "tasks.max": "1", "file": str(copy), "topics": "moved",
            "name": "copy"}  # fmt: skip
    wanted = {"lines": source(lines, topic="moved"), "copy": sink}
    place = {"partition": {"filename": str(lines)}, "offset": {"position": 4}}
    given = {"connectors": wanted, "places": {"lines": {"offsets": [place]}}}
    assert declared.compare(**given).changes[1] == (
        f"+ connector lines: {SOURCE}, which resumes from the imported offsets"
    )
    # Simulate a run that was killed after it created the connector.
    wanted = declared.with_stores(wanted)
    new = {"name": "lines", "config": wanted["lines"], "initial_state": "STOPPED"}
    declared.worker.ask("/connectors", "POST", new)
    # Workers do not list a new connector at once, so a run may create it again.
    reconcile.apply_connector_step(
        retrying_rest_client.RetryingRestClient(declared.connection),
        ConnectorStep("create", "lines"),
        DesiredConnectors(wanted),
    )
    assert declared.change(**given) == ""
    until(lambda: copy.exists() and copy.read_text() == "two\n", "the second line")
    assert declared.compare(**given).changes == []
    assert declared.change() == ""


def test_failed_task_is_restarted_once_and_then_reported_without_secrets(
    declared: Declared, tmp_path: Path
) -> None:
    secret = canary()
    kept = declared.worker.folder / "secrets/copy/1/file"
    kept.parent.mkdir(parents=True)
    # The directory does not exist, so the task fails with an error that contains the secret.
    kept.write_text(f"{tmp_path}/{secret}/copy")
    sink = {"connector.class": SINK, "tasks.max": "1", "topics": "lines", "name": "copy",
            "file": f"${{dir:{kept.parent}:file}}"}  # fmt: skip
    problem = declared.change(connectors={"copy": sink})
    assert problem.startswith("restart copy: task 0 failed: ")
    assert secret not in problem
    assert "********" in problem
    found = declared.compare(connectors={"copy": sink})
    assert found.changes[0].startswith("restart copy: task 0 failed: ")
    (Path(tmp_path) / secret).mkdir()
    assert declared.change(connectors={"copy": sink}) == ""
    assert secret not in declared.worker.ask("/connectors/copy")[1]["config"]["file"]
    declared.change()


def test_config_that_the_connector_rejects_is_refused_before_any_change(declared: Declared) -> None:
    secret = canary()
    wrong = {"connector.class": SOURCE, "tasks.max": "none", "name": "lines", "topic": ""}
    found = declared.compare(connectors={"lines": wrong}, secrets={"lines": {"file": secret}})
    assert any("tasks.max" in line for line in found.refused)
    assert secret not in str(found)
    nobodys = {"connector.class": "org.example.Nothing", "tasks.max": "1", "name": "a"}
    (line,) = declared.compare(connectors={"a": nobodys}).refused
    assert "no worker has the class org.example.Nothing (available: " in line
    assert declared.names() == []


def test_property_without_a_definition_in_the_validation_response_is_no_error(
    declared: Declared,
) -> None:
    """Connect returns a null definition for a producer property in a consumer override."""
    sink = {"connector.class": SINK, "tasks.max": "1", "topics": "lines", "name": "copy",
            "consumer.override.buffer.memory": "1000"}  # fmt: skip
    assert declared.compare(connectors={"copy": sink}).refused == []


def test_mirrormaker_connectors_keep_topic_names_and_sync_group_offsets(
    declared: Declared, broker: Broker, libs: Path, tmp_path: Path
) -> None:
    def list_written(*patterns: str) -> dict[str, int]:
        connection = ServerConnection((broker.address,))
        return call_locally(host_call(list_written_topics, connection, patterns))

    mirror = {"bundle": "-", "topics": ["orders"]}
    found = mirrors.declared_and_mirror_connectors(
        ConnectorsSettings.load({"connect_mirrors": {"other": mirror}})
    )
    at = WorkerContext("workers-payments", "/", lambda _: ("", ""))
    with running(libs, tmp_path) as other:
        sides = {"source": other.address, "target": broker.address}
        # Neither broker uses TLS.
        wanted = {
            name: {
                key: value
                for key, value in at.render_connector_config(name, item, 1, {}).items()
                if ".ssl." not in key
            }
            | {f"{side}.cluster.bootstrap.servers": to for side, to in sides.items()}
            | {"target.cluster.alias": "here"}
            for name, item in found.items()
        }
        there = AdminClient({"bootstrap.servers": other.address})
        there.create_topics([NewTopic("orders", 2)])["orders"].result(HANGS_S)
        producer = Producer({"bootstrap.servers": other.address})
        for number in range(100):
            producer.produce("orders", str(number), partition=number % 2)
        producer.flush()
        group = {"group.id": "billing", "auto.offset.reset": "earliest"}
        assert len(read(other.address, 100, **group)) == 100
        assert declared.compare(connectors=wanted).former_topics["mirror-other"] == ""
        assert list_written("orders") == {}
        assert declared.change(connectors=wanted) == ""
        assert declared.compare(connectors=wanted).former_topics == {}
        copied = read(broker.address, 100, **(group | {"group.id": "nobody"}))
        assert sorted(map(int, copied)) == [*range(100)]
        admin = AdminClient({"bootstrap.servers": broker.address})
        asked = [ConsumerGroupTopicPartitions("billing", [TopicPartition("orders", 0)])]

        def position() -> int:
            committed = admin.list_consumer_group_offsets(asked)["billing"].result(HANGS_S)
            return int(committed.topic_partitions[0].offset)

        until(lambda: position() > 0, "where the group is")
        declared.change()
        offsets = wanted["mirror-other"]["offsets.storage.topic"]
        until(lambda: {*list_written("ord*", offsets)} == {"orders", offsets}, "the stored offsets")
        # `strongbox mirror --resume` and the check of its file see the same end offsets.
        here = ClusterClient("here", {"bootstrap.servers": broker.address})
        ends = {"orders": sum(part.end for part in here.fetch_offset_ranges("orders"))}
        assert list_written("orders") == ends

        # The offsets from `strongbox mirror --resume` override those that the workers have stored,
        # also for a partition that is mirrored from its beginning.
        for number in (100, 102):
            producer.produce("orders", str(number), partition=0)
        producer.flush()
        rest_of = PartitionRange(0, 51, 52), PartitionRange(1, 0, 50)
        place = {
            "offsets": [_make_connect_rest_offset("other", "orders", part) for part in rest_of],
            "target_ends": ends,
        }
        assert declared.change(connectors=wanted, places={"mirror-other": place}) == ""
        again = read(broker.address, 51, **(group | {"group.id": "nobody"}))
        assert sorted(map(int, again)) == [*range(1, 100, 2), 102]

        # The offsets of a topic outlive its removal from the mirror.
        without = {name: config | {"topics": "others"} for name, config in wanted.items()}
        assert declared.change(connectors=without) == ""
        assert declared.compare(connectors=wanted).stored_topics == {"mirror-other": ["orders"]}
        declared.change()


def read(address: str, count: int, **settings: str) -> list[bytes]:
    consumer = Consumer(
        {"bootstrap.servers": address, "isolation.level": "read_committed"} | settings
    )
    consumer.subscribe(["orders"])
    found: list[bytes] = []
    until(lambda: _more(consumer, found) >= count, "all messages", every_s=0)
    consumer.commit(asynchronous=False)
    consumer.close()
    return found


def _more(consumer: Consumer, found: list[bytes]) -> int:
    message = consumer.poll(1)
    if message is not None and not message.error():
        found.append(message.value())
    return len(found)
