"""A run waits for the services that it starts or pauses, and names the work that it leaves."""

import pytest

from strongbox.roles.hardening.host.heap_dump_readiness_probe import HeapDumpState
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer, problem
from tests.support.recorded import access
from tests.support.recorded.connectors import workers
from tests.support.recorded.recorded_certificates import Recorded
from tests.support.recorded.unlock import STOPPED

__all__ = ["workers"]
UNLOCK = "deploys/unlock.py"
RUNNING = {"has_data": True, "running": True, "enabled": True}
NOT_BACK = {".wait_until_broker_ready": problem("kafka did not come back")}
READY = {".wait_until_": answer(None)}
# The hosts have what is declared, except for what a test's deploy changes in `files`.
AS_DECLARED = """
from pyinfra import host
from strongbox.engine.run_state import get_run_state
from strongbox.deploys import unlock
from strongbox.engine.file_plan import ManagedFile, PathKind, PathState
from strongbox.wiring import get_host_context, missed_work

def get_path_states(paths):
    managed = get_host_context(get_run_state().cluster, host.name).managed_files_and_dirs
    files = {{it.path: it for it in managed if isinstance(it, ManagedFile)}}
    files.pop({missing!r}, None)
    return {{path: PathState(PathKind.FILE, sha256=it.sha256) for path, it in files.items()}}

missed_work.get_path_states = get_path_states
unlock()
"""


def _add_replies(inventory, replies):
    for members in inventory.groups.values():
        for _, data in members:
            data["fake_responses"] = data.get("fake_responses", {}) | replies


def test_unlock_waits_for_an_unresponsive_broker_with_a_pending_change(inventory, pyinfra):
    looping = {"broker_probe.probe_broker": answer(RUNNING | {"silent": True})}
    _add_replies(inventory, NOT_BACK | {".wait_until_command": answer(None)} | STOPPED | looping)
    ended(pyinfra(inventory, UNLOCK, "-y"), 1, "kafka did not come back")


def test_unlock_serves_the_others_and_names_site_if_a_store_is_lost(inventory, pyinfra):
    _add_replies(inventory, READY | STOPPED)
    lost = {"broker_probe.probe_broker": answer({"has_data": True, "is_queryable": False})}
    data = inventory.data("kafka2")
    data["fake_responses"] = NOT_BACK | data["fake_responses"] | lost
    output = ended(pyinfra(inventory, UNLOCK, "-y"), 1, "kafka2 was not waited for", "site")
    assert "did not come back" not in output and output.count("was not waited for") == 1


@pytest.mark.parametrize(
    ("missed", "step"),
    [("", ""), ("file", "apply the declared changes"), ("keystore", "replace the keystores")],
)
def test_unlock_ends_with_site_only_if_a_host_is_behind(inventory, pyinfra, tmp_path, missed, step):
    recorded = Recorded(inventory, tmp_path / "ca")
    if missed == "keystore":
        recorded.leaves.popitem()
    recorded.record()
    _add_replies(inventory, READY | STOPPED)
    missing = "/etc/strongbox/kafka/server.properties" if missed == "file" else ""
    (tmp_path / "unlock.py").write_text(AS_DECLARED.format(missing=missing))
    output = ended(pyinfra(inventory, str(tmp_path / "unlock.py"), "-y"), 0)
    steps = output.partition("to do next:\n")[2].splitlines()
    assert len(steps) == bool(step), steps
    assert all(step in line and "strongbox run site -i " in line for line in steps)


def test_unlock_gives_a_worker_the_revocations_of_operators(inventory, pyinfra, tmp_path, workers):
    inventory.everywhere(common_cluster="fake", tls_ca_dir=str(tmp_path / "ca"))
    (tmp_path / "ca/fake").mkdir(parents=True)
    (tmp_path / "ca/fake/revoked.txt").write_text("eve@operators\n")
    path = "/etc/strongbox/kafka-connect/revoked-eve@operators"
    _add_replies(inventory, STOPPED | {".probe_paths": answer({path: {"kind": "absent"}})})
    _add_replies(inventory, {".probe_worker": answer({})})
    ended(pyinfra(inventory, UNLOCK, "--dry"), 0, "Kafka Connect: revoked operators", path)


@pytest.mark.parametrize(("limit", "is_pending"), [(1 << 24, True), (900_000_000, False)])
def test_access_names_site_if_a_topic_needs_a_higher_record_limit(
    inventory, pyinfra, limit, is_pending
):
    inventory.all["access_topics"] = {"big": {"partitions": 1, "max.message.bytes": 900_000_000}}
    access.answer(inventory)
    _add_replies(inventory, {"broker_probe.probe_broker": answer({"record_limit": limit})})
    output = ended(pyinfra(inventory, "deploys/access.py", "-y"), 0)
    assert ("to do next" in output) == is_pending
    assert ("strongbox run site -i " in output.splitlines()[-1]) == is_pending


def test_heap_dump_fails_if_the_service_does_not_serve_afterwards(inventory, pyinfra, tmp_path):
    seen = HeapDumpState(7, 2, dump=False, free_kib=9, process_kib=1, exposed="")
    replies = {".probe_heap_dump_state": answer(seen), ".probe_broker": answer(RUNNING)}
    inventory.groups["brokers"] = inventory.groups["brokers"][:1]
    inventory.everywhere(kafka_default_replication_factor=1, kafka_min_insync_replicas=1)
    _add_replies(inventory, replies | NOT_BACK)
    target = ("--data", "hardening_heap_dump=kafka1.fake.test")
    ended(pyinfra(inventory, "deploys/heap_dump.py", "-y", *target), 1, "kafka did not come back")
