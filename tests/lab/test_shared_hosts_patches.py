"""Three hosts with LUKS volumes, a broker and a controller each, reboot and are unlocked."""

from __future__ import annotations

import pytest

from strongbox.engine.run_session import TURN_LOCK
from tests.support.cluster import outage
from tests.support.cluster.lab_cluster import SITE
from tests.support.cluster.life_cycle_steps import read_service_states
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.disks.volume_declarations import unlock
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.patching import PATCH

pytestmark = [pytest.mark.own_kernel, takes_long]


@pytest.fixture(scope="module")
def shared(ready):
    yield from provisioned(lab_beside("p"), ready, "--driver", "uml", "--hosts", "3")


def test_each_host_reboots_once_and_no_record_is_lost(shared, tmp_path):
    def count_boots():
        boots = shared.everywhere("journalctl --quiet --list-boots")
        return {host: len(lines.splitlines()) for host, lines in boots.items()}

    before = count_boots()
    with shared.under_load("patched", tmp_path / "done", 20) as report:
        result = shared.pyinfra("-y", "--data", "patch_reboot=True", deploy=PATCH)
        assert result.returncode == 0, result.stderr[-4000:]
    nothing_lost(report)
    assert count_boots() == {host: count + 1 for host, count in before.items()}
    assert {*read_service_states(shared).values()} == {"running"}


def test_one_broker_is_unlocked_while_site_waits_for_another_to_catch_up(shared):
    """The throttle lets about 1 MB through every ten seconds."""
    rate = "follower.replication.throttled.rate"
    throttle = ("configs", "--alter", "--entity-type", "brokers", "--entity-name", "3")
    shared.kafka(
        "topics", "--create", "--topic", "backlog", "--replica-assignment", "1:2:3",
        "--config", "follower.replication.throttled.replicas=0:3",
    )  # fmt: skip
    shared.kafka(*throttle, "--add-config", f"{rate}=1")
    shared.ssh("kafka3", "systemctl stop kafka")
    records = "head -c 90M /dev/urandom | base64 -w 500000"
    shared.ssh("kafka1", f"{records} | kafka-cli console-producer --topic backlog")

    def admits_urgent_runs():
        test = f"flock --nonblock --shared {TURN_LOCK} echo free"
        return "kafka to become ready" in site.output() and shared.ssh("kafka1", test, check=False)

    site = shared.start(SITE)
    try:
        until(lambda: site.ended() or admits_urgent_runs(), "site to share its locks", 3)
        assert "can be interrupted and resumed" in failure_output(shared.pyinfra("-y")), (
            site.output()
        )
        shared.tool("reboot", "kafka2")
        assert shared.active("kafka2") != "active"
        unlock(shared)
        assert shared.active("kafka2") == "active"
        assert not site.ended(), site.output()
        shared.kafka(*throttle, "--delete-config", rate)
        output = site.finish()
    finally:
        site.process.kill()
    assert site.process.returncode == 1, output
    assert "kafka is ready, but another run has worked on kafka1 (unlock since" in output
    shared.site()
    assert outage.fully_replicated(shared)
