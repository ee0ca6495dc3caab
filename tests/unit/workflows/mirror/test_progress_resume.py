"""`strongbox mirror --resume` gives Connect workers the offsets of all topics, or of none."""

import json

import pytest
from confluent_kafka import KafkaError, KafkaException

from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.mirror import progress
from strongbox.workflows.mirror.progress import ClusterClient, TopicResult


@pytest.fixture
def resume(monkeypatch, tmp_path):
    """Return a function that resumes topics from east to west, and yields the lines to print."""

    def set_offsets(topic, source, target, by_workers):
        assert (source.name, target.name, by_workers) == ("east", "west", True)
        if topic == "diverged":
            raise OperatorError("diverged: west has other messages")
        if topic == "denied":
            raise KafkaException(KafkaError(KafkaError.TOPIC_AUTHORIZATION_FAILED))
        return TopicResult(f"{topic}: resumed", [topic], target_end=len(topic))

    monkeypatch.setattr(progress, "set_resume_offsets", set_offsets)
    monkeypatch.setattr(ClusterClient, "find_connection_error", lambda _: "")
    client = tmp_path / "client"
    client.touch()
    return lambda *topics: progress.report_lag_or_set_offsets(
        [("east", client), ("west", client)],
        {"east": topics, "west": []},
        resume=True,
        places={"west": (str(tmp_path / "offsets/mirror.json"), "pyinfra west.py connectors.py")},
    )


def test_workers_resume_from_the_offsets_of_all_topics(resume, tmp_path):
    *lines, last = resume("orders", "bills")
    assert lines == ["orders: resumed", "bills: resumed"]
    assert last.endswith(f"connectors.py --data connectors_offsets={tmp_path}/offsets")
    written = json.loads((tmp_path / "offsets/mirror.json").read_text())
    assert written == {"offsets": ["orders", "bills"], "target_ends": {"orders": 6, "bills": 5}}


def test_workers_need_no_offsets_without_topics(resume, tmp_path):
    (line,) = resume()
    assert line.endswith("run: pyinfra west.py connectors.py")
    assert not (tmp_path / "offsets").exists()


@pytest.mark.parametrize("topic", ["diverged", "denied"])
def test_failed_topic_keeps_the_workers_from_resuming(resume, tmp_path, topic):
    lines = resume(topic, "orders")
    assert next(lines) == "orders: resumed"
    with pytest.raises(OperatorError, match=f"^{topic}: "):
        next(lines)
    assert not (tmp_path / "offsets").exists()


def test_nothing_is_resumed_while_a_cluster_is_down(resume, monkeypatch):
    monkeypatch.setattr(
        ClusterClient, "find_connection_error", lambda side: "down" * (side.name == "east")
    )
    with pytest.raises(OperatorError, match="east does not answer: down"):
        next(resume("orders"))
