"""Self-tests run only on new hosts, and a failed one stops the run on all hosts."""

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.services.host.java_switch_probe import JavaState
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer, problem

TRY = """
from pyinfra import host
from pyinfra.operations import server
from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.wiring import get_host_context
from strongbox.wiring.prechecks.host_self_test import self_test_new_host

connect_and_lock_hosts()
self_test_new_host(get_host_context(get_run_state().cluster, host.name))
server.shell(name="The next step", commands=["true"])
"""
ROOT, UNIT = "/srv/strongbox/kafka", "/etc/systemd/system/kafka.service"


def run(inventory, pyinfra, tmp_path, **responses):
    """kafka1 is new, kafka2 has its unit but a new disk, and kafka3 has its folder but no unit."""
    there, absent = PathState(PathKind.FILE), PathState(PathKind.ABSENT)
    states = {"kafka1": (absent, absent), "kafka2": (absent, there), "kafka3": (there, absent)}
    for name, (root, unit) in states.items():
        replies = {"path_probes.probe_paths": answer({ROOT: root, UNIT: unit})}
        replies |= {"java_switch_probe.inspect_java": answer(JavaState(True)), "dpkg-query": [END]}
        inventory.data(name).update(fake_responses=replies | responses)
    (tmp_path / "try.py").write_text(TRY)
    hosts = [word for name in states for word in ("--limit", f"@fake/{name}")]
    return pyinfra(inventory, str(tmp_path / "try.py"), "-y", *hosts)


def test_prerequisite_self_tests_run_only_on_a_new_host(inventory, pyinfra, tmp_path):
    output = ended(run(inventory, pyinfra, tmp_path), 0)
    (line,) = [line for line in output.splitlines() if "Java in the service's sandbox" in line]
    step = output.partition(f"\n{line}")[0].splitlines()[-1]
    assert "kafka1" in step and "The next step" in output
    assert "the lookup of the hosts' names" in line
    assert "cryptsetup" not in line, "it has no volumes, as a container"


def test_failed_self_test_stops_the_run_on_every_host(inventory, pyinfra, tmp_path):
    fails = problem("the first failed\nthe second failed")
    output = ended(run(inventory, pyinfra, tmp_path, require_self_tests=fails), 1)
    assert "the first failed" in output and "the second failed" in output
    assert "The next step" not in output


@pytest.mark.parametrize(
    ("seen", "why"),
    [(JavaState(), "does not exist or does not run"), (JavaState(True, ("lacks x",)), "lacks x")],
)
def test_java_that_packages_install_is_checked_before_the_next_step(
    inventory, pyinfra, tmp_path, seen, why
):
    responses = {
        "java_switch_probe.inspect_java": answer(seen),
        "dpkg-query": ["missing openjdk-21-jre-headless|openjdk-17-jre-headless", END],
    }
    output = ended(run(inventory, pyinfra, tmp_path, **responses), 1)
    assert f"/usr/bin/java (common_java) {why}" in output
    assert "The next step" not in output
