"""Heaps and threads for a host's size, and the note on defaults that are too small."""

import re
import subprocess

import pytest

from strongbox.roles.kafka.deploy import _describe_undersized_defaults
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.services import sizing
from strongbox.services.host.resources import RESOURCES_SCRIPT, Resources, parse_resources
from strongbox.services.record_size_limit import choose_default_limit
from strongbox.wiring import get_host_context
from tests.support.wiring.clusters import declare_cluster

GIB = 1 << 30
V1_MEMORY, V1_QUOTA = "memory/memory.limit_in_bytes", "cpu/cpu.cfs_quota_us"


@pytest.mark.parametrize(
    ("is_container", "limits", "expected"),
    [
        (False, {}, Resources(64_000, 32)),
        (False, {"system.slice/memory.high": 8 * GIB}, Resources(8192, 32)),
        (True, {"memory.max": 4 * GIB, "cpu.max": "50000 100000"}, Resources(4096, 1)),
        (True, {"memory.max": "max", "cpu.max": "max 100000"}, None),
        (True, {V1_MEMORY: GIB, V1_QUOTA: 4000, "cpu/cpu.cfs_period_us": 1000}, Resources(1024, 4)),
        (True, {V1_MEMORY: 9223372036854771712, V1_QUOTA: -1}, None),
    ],
)
def test_script_reports_the_lowest_limits(tmp_path, is_container, limits, expected):
    for name, value in {"meminfo": "MemTotal:   65536000 kB", **limits}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"{value}\n")
    script = re.sub("/proc|/sys/fs/cgroup", ".", RESOURCES_SCRIPT).replace("nproc", "echo 32")
    script = script.replace("systemd-detect-virt", str(is_container).lower())
    output = subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True)
    assert parse_resources(output) == expected


@pytest.mark.parametrize(
    ("memory_mib", "broker", "shared", "dedicated"),
    [(1900, "512m", "256m", "512m"), (3600, "1g", "512m", "1g"), (500_000, "6g", "1g", "1g")],
)
def test_heaps_follow_the_nominal_memory(memory_mib, broker, shared, dedicated):
    host = Resources(memory_mib, 2)
    assert sizing.choose_broker_heap(host) == broker
    assert [sizing.choose_controller_heap(host, it) for it in (True, False)] == [shared, dedicated]


@pytest.mark.parametrize(("brokers", "fetchers"), [(1, 8), (3, 8), (20, 3), (100, 1)])
def test_replica_fetchers_buffer_no_more_than_kafkas_single_one(brokers, fetchers):
    chosen = sizing.choose_replica_fetchers(brokers)
    assert chosen["num.replica.fetchers"] == fetchers
    assert 9 << 20 < fetchers * chosen["replica.fetch.response.max.bytes"] <= 10 << 20


@pytest.mark.parametrize("heap", ["1g", "2g", "4g", "6g"])
def test_many_cores_do_not_lower_the_record_size_limit(heap):
    threads = sizing.choose_broker_threads(Resources(64_000, 128), heap)
    assert choose_default_limit([(heap, threads)]) >= choose_default_limit([("1g", {})])


@pytest.mark.parametrize(
    ("size", "settings", "advice"),
    [
        (Resources(64_000, 8), {}, ['kafka_heap = "6g" and "num.network.threads": 8']),
        (Resources(64_000, 8), {"kafka_heap": "4g"}, ['"num.network.threads": 8']),
        (Resources(64_000, 8), {"kafka_heap": "1g"}, []),
        (
            Resources(64_000, 8),
            {"kafka_heap": "6g", "kafka_config": {"num.network.threads": 3}},
            [],
        ),
        (Resources(4000, 4), {}, []),
        (None, {}, []),
    ],
)
def test_note_names_only_undeclared_values_that_are_too_small(tmp_path, size, settings, advice):
    settings = {"volumes_unencrypted": True, **settings}
    cluster = declare_cluster(tmp_path, "4.4.0", ("controllers", "brokers"), settings)
    broker = get_host_context(cluster, "brokers1").service_role_input
    note = _describe_undersized_defaults(ObservedBroker(resources=size), broker)
    assert re.findall("consider (.*) in kafka_config", note) == advice
    assert bool(note) == bool(advice)


@pytest.mark.parametrize(
    ("total_kib", "has_lxcfs", "expected"),
    [
        (16 << 20, True, Resources(16_384, 2)),
        (64 << 20, True, None),  # the whole machine's memory
        (16 << 20, False, None),
        (1536 << 10, False, Resources(1536, 2)),  # too little for the default heaps
    ],
)
def test_container_without_a_visible_cgroup_limit(tmp_path, total_kib, has_lxcfs, expected):
    (tmp_path / "meminfo").write_text(f"MemTotal:   {total_kib} kB\n")
    (tmp_path / "mounts").write_text("lxcfs ./meminfo fuse.lxcfs rw 0 0\n" * has_lxcfs)
    for node in (0, 1):
        (tmp_path / f"node{node}").mkdir()
        (tmp_path / f"node{node}/meminfo").write_text(f"Node {node} MemTotal:   {32 << 20} kB\n")
    script = re.sub("/proc|/sys/fs/cgroup|/sys/devices/system/node", ".", RESOURCES_SCRIPT)
    script = script.replace("nproc", "echo 2").replace("systemd-detect-virt", "true")
    output = subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True)
    assert parse_resources(output) == expected
