"""A takeover continues after killed runs, and after old or new brokers have failed."""

import re

import pytest

from tests.support.cluster import takeover
from tests.support.cluster.run_results import failure_output
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long

pytestmark = takes_long
SLOWLY = ("--data", "move_throughput_mib=1")


@pytest.fixture
def taken(ready, request, tmp_path):
    with takeover.taking_over(request.param, ready, tmp_path) as made:
        bulk = ("--topic", "bulk", "--messages", "60000", "--size", "1000", "--replicas", "2")
        assert made.ours.run(*made.ours.load(*bulk)).returncode == 0
        yield made


@pytest.mark.parametrize("taken", ["3.9"], indirect=True)
def test_takeover_resumes_after_killed_runs_and_a_lost_old_broker(taken):
    ours, old = taken.ours, taken.theirs
    with taken.loses_nothing():
        taken.killed(when=lambda: ours.active("kafka2") == "active")
        assert "all new brokers have joined the old cluster" in taken.phase()
        verified = taken.run("-y", deploy="deploys/verify.py")
        print(verified.stdout, verified.stderr)
        assert re.search(r"port 9192 is open without TLS since 20\d\d-", verified.stdout)
        assert 1 in taken.replicas()
        taken.phase("--data", "adopt_replace=1")
        assert 1 not in taken.replicas()
        taken.killed(*SLOWLY, when=taken.is_reassigning)
        old.end("broker2")
        refused = failure_output(taken.run("-y"))
        assert "10.77.0.1:9193: Kafka is not running: start it" in refused
        declared = taken.inventory.with_name("declared.py")
        without = declared.read_text().replace(", 2: '10.77.0.1:9193'", "")
        assert without != declared.read_text()
        declared.write_text(without)
        assert "the new brokers lead all partitions" in taken.phase()
        assert taken.replicas() == {101, 102, 103}  # no old broker has a replica left


def freeze_while_receiving(cluster):
    """Freeze kafka2 and kafka3 if both are still copying a partition, and return whether so."""

    def both_receive():
        table = cluster.ssh("kafka1", "kafka-cli topics --describe --topic bulk", check=False)
        moves = re.findall(r"Isr: ([\d,]+).*Adding Replicas: ([\d,]+)", table)
        behind = {it for isr, adding in moves for it in {*adding.split(",")} - {*isr.split(",")}}
        return behind >= {"102", "103"}

    if not both_receive():
        return False
    cluster.everywhere("systemctl kill -s STOP kafka", ["kafka2", "kafka3"])
    if both_receive():  # a move may have ended meanwhile
        return True
    cluster.everywhere("systemctl kill -s CONT kafka", ["kafka2", "kafka3"])
    return False


@pytest.mark.parametrize("taken", ["controllers"], indirect=True)
def test_new_brokers_that_stall_during_reassignment_are_named_in_the_error(taken):
    """One broker's disk fills up, and another broker is frozen."""
    ours, data = taken.ours, "/srv/strongbox/kafka/data"
    ours.ssh("kafka2", f"mkdir -p {data} && mount -t tmpfs -o size=200m tmpfs {data}")
    with taken.loses_nothing():
        taken.phase()
        run = taken.start(*SLOWLY)
        until(lambda: run.ended() or freeze_while_receiving(ours), "moves to both brokers")
        ours.ssh("kafka2", f"cat /dev/zero >{data}/full; systemctl kill -s CONT kafka")
        assert "kafka2, kafka3 stopped while it was receiving partitions" in run.finish()
        ours.ssh("kafka2", f"rm {data}/full")
        ours.ssh("kafka3", "systemctl kill -s CONT kafka")
        taken.phase(deploy="deploys/site.py")  # starts kafka2
        assert "the new brokers lead all partitions" in taken.phase()
        assert taken.replicas() >= {101, 102, 103}
