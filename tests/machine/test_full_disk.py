"""A broker or controller that starts on a full disk keeps its records."""

import itertools
import os
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP
from tests.support.local.local_cluster import LocalCluster
from tests.support.local.records import read_values, write_records
from tests.support.local.volumes import mount_volume

pytestmark = [takes_long, pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")]
_FULL = "No space left on device"
_PARTITIONS = 12
_SMALLEST_XFS_MIB = 300


@contextmanager
def _filled(volume):
    filler = volume / "filler"
    with filler.open("wb", buffering=0) as file:
        with suppress(OSError):
            for offset in itertools.count(0, 2**20):
                os.posix_fallocate(file.fileno(), offset, 2**20)
        # Only a failing write makes XFS take back what it has reserved beyond the segments' ends.
        for _ in range(3):
            file.seek(0, os.SEEK_END)
            with suppress(OSError):
                while True:
                    file.write(bytes(4096))
            os.fsync(file.fileno())
    yield
    filler.unlink()


def _measure_segments(volume):
    return {str(path.relative_to(volume)): path.stat().st_size for path in volume.rglob("*.log")}


def _read_logs(folder):
    return "".join(path.read_text() for path in (folder / "console", *folder.rglob("server.log")))


@pytest.fixture(scope="module", params=[KAFKA_4, KAFKA_3], ids=lambda release: release.version)
def servers(request, tmp_path_factory):
    """A controller and two brokers, by name, each with its process, folder and small volume."""
    root = tmp_path_factory.mktemp("full")
    paths = {
        "controller": "controller/kafka-controller/data",
        "only volume": "broker1/kafka/data",
        "second volume": "broker2/second",
    }
    with ExitStack() as stack:
        volumes = {name: root / path for name, path in paths.items()}
        for volume in volumes.values():
            mount_volume(stack, volume, _SMALLEST_XFS_MIB)
        cluster = stack.enter_context(LocalCluster(root, request.param))
        controller = cluster.start_controller(session_timeout_ms=9000)
        shared = {"options": [JAVA[1]], "kafka_heap": HEAP}
        brokers = {
            "only volume": cluster.start_broker(1, {}, **shared),
            "second volume": cluster.start_broker(
                2, {}, data_volumes=["first", "second"], **shared
            ),
        }
        for broker in brokers.values():
            until(broker.is_started, "the brokers")
        yield cluster, controller, brokers, volumes


@pytest.mark.parametrize("case", ["only volume", "second volume"])
def test_broker_has_all_records_once_there_is_space(servers, case):
    cluster, _, brokers, volumes = servers
    broker, volume, topic = brokers[case], volumes[case], case.replace(" ", "-")
    cluster.create_topics(broker, [topic], _PARTITIONS)
    config = cluster.client_config(broker, "INTERNAL", "ssl")
    values = write_records(config, topic, _PARTITIONS, count=50)
    broker.process.kill()
    broker.process.wait()
    sizes = _measure_segments(volume)

    with _filled(volume):
        process = cluster.restart(broker.process, broker.folder)
        until(
            lambda: (
                process.poll() is not None or "Kafka Server started" in _read_logs(broker.folder)
            ),
            "the end of the start",
        )
        process.kill()
        process.wait()
        after = _measure_segments(volume)
        assert [name for name, size in sizes.items() if after.get(name, -1) < size] == []
        assert _FULL in _read_logs(broker.folder)

    # A torn tail, as after a power cut, is still removed.
    segment = next(volume.rglob(f"{topic}-*/*.log"))
    intact = segment.read_bytes()
    segment.write_bytes(intact + intact[:100])
    broker = replace(broker, process=cluster.restart(process, broker.folder))
    until(broker.is_started, "the start with space")
    assert read_values(config, topic, _PARTITIONS) == values
    assert segment.read_bytes() == intact


def test_controller_keeps_its_metadata(servers):
    cluster, controller, _, volumes = servers
    volume = volumes["controller"]
    folder = volume.parents[1]
    controller.kill()
    controller.wait()
    sizes = _measure_segments(volume)

    with _filled(volume):
        controller = cluster.restart(controller, folder)
        assert controller.wait(WAIT_S) != 0
        assert _measure_segments(volume) == sizes
        assert _FULL in _read_logs(folder)

    cluster.restart(controller, folder)
    until(lambda: "Kafka Server started" in _read_logs(folder), "the start with space")
