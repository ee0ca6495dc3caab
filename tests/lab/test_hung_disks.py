"""While a leader's flushes hang, the other brokers take over, and monitoring names the disk."""

import json
import re
from pathlib import Path

from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.cluster.outage import fully_replicated
from tests.support.cluster.run_results import nothing_lost
from tests.support.cluster.server_restarts import active_controller
from tests.support.cluster.topologies import KRAFT, ZOOKEEPER_BROKERS, on
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.local.disk_failures import hanging_flushes
from tests.support.monitoring.prometheus import programs as programs
from tests.support.monitoring.prometheus import watching
from tests.support.scenarios.steady_producers import steady_producers

pytestmark = takes_long
_TOPIC = "hanging"


def _find_broker_process(cluster, host):
    """Return the PID, on this machine, of a host's broker."""
    namespace = Path(f"/proc/{cluster.pid(host)}/ns/pid").readlink()
    inner = cluster.ssh(host, "systemctl show --value -p MainPID kafka").strip()
    for process in Path("/proc").glob("[0-9]*"):
        try:
            is_inside = (process / "ns/pid").readlink() == namespace
            if is_inside and re.search(rf"NSpid:.*\t{inner}\n", (process / "status").read_text()):
                return int(process.name)
        except OSError:  # it has ended
            continue
    raise AssertionError(f"{host} runs no broker")


@on(KRAFT, ZOOKEEPER_BROKERS)
def test_other_brokers_take_over_without_a_loss_or_a_duplicate(cluster, programs, tmp_path):
    # With ZooKeeper, one broker is the controller, and must hand that over too.
    host = active_controller(cluster) if cluster.zookeepers else "kafka1"
    processes = cluster.pids()
    other = next(it for it in cluster.brokers if it != host)
    with (
        watching(cluster, programs) as prometheus,
        cluster.under_load(_TOPIC, tmp_path / "done", 50) as report,
        steady_producers(cluster, cluster.lab.clients / "demo", _TOPIC) as send,
    ):
        assert send() == [True, True]
        with hanging_flushes(_find_broker_process(cluster, host)):
            assert send() == [True, True]
            prometheus.expects("DiskHung")
            registered = f"(id: {host.removeprefix('kafka')} "
            until(
                lambda: registered not in cluster.kafka("broker-api-versions", host=other),
                "the broker to be fenced",
            )
            assert send() == [True, True]
            status = cluster.python("-m", "strongbox", "status", INVENTORY, "--json")
        until(lambda: fully_replicated(cluster), "the broker's return")
    nothing_lost(report)
    assert cluster.pids() == processes
    (finding,) = (it for it in json.loads(status.stdout)["findings"] if it["id"] == "disk.hung")
    assert (finding["severity"], finding["hosts"]) == ("critical", [host])
    assert "/srv/strongbox/kafka/data" in json.dumps(finding)
    assert (
        "disk.hung" not in cluster.python("-m", "strongbox", "status", INVENTORY, "--json").stdout
    )
