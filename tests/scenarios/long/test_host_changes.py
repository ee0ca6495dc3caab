"""Three shared hosts on IPv6 are replaced, renumbered, spread over racks and upgraded."""

from __future__ import annotations

import json
from contextlib import ExitStack
from dataclasses import replace

from lab import lifecycle, network
from tests.support.cluster.kraft_quorum import followers
from tests.support.cluster.server_restarts import restarted_since
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import kraft as support
from tests.support.scenarios.long import debian_mirror as mirror
from tests.support.scenarios.scenario import LEDGER
from tests.support.verification.verify_runs import answers, verify

pytestmark = takes_long
_HOSTS = ("--driver", "nspawn", "--ipv6", "--brokers", "3", "--shared-controllers", "3")
_SELECTOR = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
_STOP = "systemctl stop kafka && systemctl stop kafka-controller kafka-connect"


def test_install_on_ipv6(cluster):
    cluster.up(*_HOSTS, "--shared-workers", "2")
    assert {*cluster.everywhere("ip -4 -o address show scope global").values()} == {""}
    cluster.declare(
        "brokers",
        kafka_listeners={"PARTNERS": {"port": support.SCRAM_PORT, "auth": "scram"}},
        kafka_users={"partner": {"sha512_file": support.new_secret(cluster, "partner")}},
    )
    cluster.install()
    workers = cluster.everywhere("systemctl is-active kafka-connect || :")
    assert [it.strip() for it in workers.values()] == ["active", "active", "inactive"]
    support.issue(cluster, "partner", "--listener", "PARTNERS")
    cluster.assert_in_step()
    cluster.assert_verified()  # the next step loses an audit log that this report has seen


def test_replace_a_shared_host(cluster):
    host, before = cluster.lab.host("kafka2"), followers(cluster)
    with cluster.loses_nothing():
        cluster.hang_up(host.name)
        lifecycle.driver(cluster.lab).destroy(host)
        cluster.resize(*_HOSTS, "--shared-workers", "2")
        assert cluster.ssh(host.name, "ls -A /srv") == ""
        cluster.deploy("site")
    after = followers(cluster)
    assert [node for node in before if after[node] != before[node]] == [1002]
    assert support.in_sync_replicas(cluster, "ledger") == [{1, 2, 3}] * 3
    assert {*answers(verify(cluster)[0], "finding")} == {("audit.chain", host.name)}
    reset = ("--audit-reset", host.name, "--audit-reset-reason", "kafka2 was rebuilt")
    cluster.strongbox("run", "verify", *reset)


def test_remove_a_worker_from_a_shared_host(cluster):
    before = cluster.pids()
    cluster.ssh("kafka2", "systemctl disable --now kafka-connect")
    cluster.resize(*_HOSTS, "--shared-workers", "1")
    cluster.deploy("site")
    left = cluster.ssh(
        "kafka2", "ls /srv/strongbox/kafka-connect /etc/systemd/system/kafka-connect* || :"
    )
    assert {*left.split()} <= {"/srv/strongbox/kafka-connect:", "audit"}
    assert cluster.pids() == before


def _renumber(cluster, name, address):
    """Change a running host's address, and what its name resolves to everywhere."""
    plan, old = cluster.lab.plan(), cluster.address(name)
    cluster.ssh(
        name,
        f"sed -i s/{old}/{address}/ /etc/systemd/network/10-lab.network && "
        "systemd-run --on-active=1 --timer-property=AccuracySec=1 networkctl reload",
    )
    cluster.hang_up(name)
    hosts = [replace(it, address=address) if it.name == name else it for it in plan.hosts]
    lifecycle.up(cluster.lab, lambda: replace(plan, hosts=hosts), print)
    cluster.info = json.loads(cluster.tool("info", "--json"))
    assert old not in cluster.ssh(name, "ip address")


def test_change_the_address_of_a_shared_host(cluster):
    others, address = cluster.pids(["kafka2", "kafka3"]), "fd77::201"
    with cluster.loses_nothing():
        cluster.ssh("kafka1", _STOP)
        _renumber(cluster, "kafka1", address)
        cluster.deploy("unlock")
        cluster.deploy("site")
    assert support.in_sync_replicas(cluster, "ledger") == [{1, 2, 3}] * 3
    assert followers(cluster).keys() == {1001, 1002, 1003}
    assert cluster.pids(others) == others
    checked = cluster.within(
        "openssl", "s_client", "-connect", f"[{address}]:{support.SCRAM_PORT}", "-verify_ip",
        address, "-CAfile", str(cluster.lab.clients / "partner/truststore.pem"),
    )  # fmt: skip
    assert "Verification: OK" in checked.stdout, checked.stdout


def _declare_racks(cluster, *numbers):
    for host, number in zip(cluster.hosts, numbers, strict=True):
        cluster.declare(host, kafka_rack=f"site{number}")


def _read_replicas(cluster, topic):
    partitions = sorted(support.topics(cluster)[topic], key=lambda it: it["partition"])
    return [{it["id"] for it in partition["replicas"]} for partition in partitions]


def test_spread_existing_partitions_over_new_racks(cluster):
    """The topic is balanced, so only the racks are a reason to move its first partition."""
    pairs = ("--replica-assignment", "1:2,2:3,3:1", "--config", "min.insync.replicas=1")
    cluster.kafka("topics", "--create", "--topic", "pairs", *pairs)
    (record := cluster.lab.folder / "record").write_text("before-the-racks")
    support.client(cluster, "admin").kcat("-P", "-t", "pairs", "-p", "0", str(record))
    _declare_racks(cluster, 1, 1, 2)
    cluster.deploy("site")
    found = answers(verify(cluster)[0], "finding")
    assert "pairs-0" in str(
        [lines for (check, _), lines in found.items() if check == "kafka.racks"]
    )
    with cluster.loses_nothing():
        cluster.strongbox("run", "move-partitions", "-y")
    replicas = _read_replicas(cluster, "pairs")
    assert all(it in ({1, 3}, {2, 3}) for it in replicas), replicas
    assert support.records(cluster, "pairs") == [record.read_text()]
    assert "kafka.racks" in {check for check, _ in answers(verify(cluster)[0], "holds")}
    cluster.kafka("topics", "--delete", "--topic", "pairs")


def test_restart_renew_and_verify_with_latency_between_racks(cluster):
    """Each host becomes a rack. A round trip between two passes four delays, and takes 20 ms."""
    _declare_racks(cluster, 1, 2, 3)
    with (cluster.folder / "group_data/lab.py").open("a") as file:
        file.write(f"kafka_config['replica.selector.class'] = {_SELECTOR!r}\n")
    pids = cluster.pids()
    with ExitStack() as delays:
        for host in cluster.hosts:
            delays.enter_context(network.delay(cluster.lab, host, 5))
        with cluster.loses_nothing():
            cluster.deploy("site")
            former = [cluster.served_certificate(host, 9093) for host in cluster.hosts]
            cluster.deploy("rotate_certs", rotate="leaf", rotate_again_after_minutes=0)
        assert restarted_since(cluster, pids) == {*cluster.hosts}
        assert all(cluster.served_certificate(host, 9093) not in former for host in cluster.hosts)
        cluster.assert_verified()


def test_consumers_fetch_from_the_follower_in_their_rack(cluster):
    (partition, *_) = support.topics(cluster)[LEDGER]
    for broker in {1, 2, 3} - {partition["leader"]}:
        where = ("-t", LEDGER, "-p", str(partition["partition"]), "-X", f"client.rack=site{broker}")
        assert json.loads(cluster.kcat("-C", "-c", "1", "-J", *where))["broker"] == broker


def test_reboot(cluster):
    with cluster.loses_nothing():
        cluster.tool("reboot", "kafka1")
        support.wait_until_healthy(cluster)
    cluster.assert_in_step()


def test_prove(cluster):
    """Each broker runs out of memory and crashes. The first host also has a worker."""
    before = cluster.pids()
    report = cluster.prove()
    assert restarted_since(cluster, before) == {*cluster.hosts}
    checks = ("proof.network", "proof.files", "proof.dumps", "proof.trace")
    proofs = {(check, host) for check in checks for host in cluster.hosts}
    assert proofs <= answers(report, "holds").keys()


def test_lose_the_rack_with_the_active_controller(cluster):
    quorum = cluster.kafka("metadata-quorum", "describe", "--status").split()
    number = int(quorum[quorum.index("LeaderId:") + 1]) - 1000
    host, others = f"kafka{number}", {1, 2, 3} - {number}
    link = f"vb-{host}-{cluster.lab.namespace}"
    change_link = (*network.inside(cluster.lab), "ip", "link", "set", link)
    with cluster.loses_nothing():
        cluster.hang_up(host)
        network.run(*change_link, "nomaster")  # the host keeps running, and its packets are dropped
        until(lambda: support.in_sync_replicas(cluster, LEDGER) == [others] * 3, "a failover", 3)
        cluster.check_ledger("without-a-rack")
        network.run(*change_link, "master", network.BRIDGE)
        support.wait_until_healthy(cluster)


def test_upgrade_a_host_to_debian_13_in_place(cluster):
    host, others = "kafka3", cluster.pids(["kafka1", "kafka2"])
    with mirror.serve_upgrade(cluster, host), cluster.loses_nothing():
        cluster.ssh(host, "systemctl stop kafka && systemctl stop kafka-controller")
        cluster.ssh(host, mirror.UPGRADE)
        cluster.tool("reboot", host)
        assert cluster.ssh(host, ". /etc/os-release; echo $VERSION_ID") == "13\n"
        cluster.deploy("unlock")
        cluster.deploy("site")
        cluster.assert_verified()
    running = cluster.ssh(host, "readlink /proc/$(systemctl show -P MainPID kafka)/exe")
    assert "java-21" in running
    assert cluster.pids(others) == others
    assert support.in_sync_replicas(cluster, LEDGER) == [{1, 2, 3}] * 3
    cluster.assert_in_step()
