"""An earlier release installs Kafka 3.9 with ZooKeeper. This one takes it to KRaft and Kafka 4.

The steps follow docs/upgrade-strongbox.md, docs/kraft-migration.md and docs/upgrade-kafka.md.
"""

import secrets

from lab import fetch
from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.pki.cluster_cas import load_cluster_cas
from tests.support.clients.tls_connections import ALL
from tests.support.cluster.kraft_quorum import followers
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.cluster.server_restarts import restarted_since
from tests.support.cluster.topologies import ZOOKEEPER, hosts_of
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import company_root as company
from tests.support.scenarios import revocation
from tests.support.scenarios.scenario import ACCESS, LEDGER
from tests.support.scenarios.zookeeper import (
    list_clients_of_port,
    observe_clients,
    read_heap,
    read_kafka_versions,
    read_metadata_version,
    read_strongbox_version,
    read_znode,
    up_with_release,
    upgrade_folder,
)
from tests.support.verification.verify_runs import answers

# The last one that cannot revoke a certificate, which the upgrade must make possible.
_RELEASE = "f72c95e8"
_BROKER, _CONTROLLER = "kafka1", "controller1"
_KRAFT_HOSTS = ("--controllers", "1", "--brokers", "1")
_ZOOKEEPER_PORT = 2182


def _deploy(cluster, name, **data):
    """Run a deploy, check that clients see the same as before, and return the restarted hosts."""
    before = cluster.pids()
    print(cluster.deploy(name, **data))
    assert observe_clients(cluster) == cluster.state["clients"]
    return restarted_since(cluster, before)


def test_earlier_release_installs_the_cluster(cluster):
    release = up_with_release(cluster, _RELEASE, *hosts_of(ZOOKEEPER))
    release.install()
    revocation.leak(cluster, "demo")  # that release keeps no record of a superseded certificate
    release.strongbox("clients", "renew", "demo", "--out", str(cluster.lab.clients))
    release.assert_verified()  # later verifications continue from this report's checkpoints
    assert f"+g{_RELEASE[:7]}" in read_strongbox_version(cluster)
    cluster.check_ledger("consumed")
    seen = cluster.state["clients"] = observe_clients(cluster, commit=True)
    assert seen["offsets"] == [1, 1, 1]
    assert f"User:demo ALLOW WRITE TOPIC LITERAL {LEDGER} from *" in seen["acls"]


def test_upgrade_strongbox(cluster):
    ignored = cluster.folder / ".gitignore"
    assert "*.hprof" not in ignored.read_text()
    upgrade_folder(cluster)
    assert "*.hprof" in ignored.read_text()
    early = cluster.python("-m", "strongbox", "revoke", "demo", "--superseded")
    assert early.returncode == 1 and "classes of an earlier release" in early.stderr, early.stderr
    leaked = (_BROKER, 9094, revocation.locate_leak(cluster, "demo") / "keystore.pem")
    assert revocation.can_connect(cluster, *leaked)
    before = cluster.pids(), read_strongbox_version(cluster)
    cluster.deploy("site", "--dry", "--diff")
    assert (cluster.pids(), read_strongbox_version(cluster)) == before
    assert _deploy(cluster, "site") == {*cluster.hosts}
    assert read_strongbox_version(cluster) in cluster.strongbox("--version").split()
    assert not revocation.can_connect(cluster, *leaked)
    assert not _deploy(cluster, "access")  # brokers now refuse plaintext, without a restart


def test_short_tests(cluster):
    """They include the verification with which an upgrade ends."""
    cluster.run_short_tests(ZOOKEEPER)
    assert "demo" in cluster.strongbox("audit", "--last-activity")  # ZooKeeper has no audit log


def test_heap_dump_is_private_and_expires(cluster):
    """Of a ZooKeeper server, whose small heap is read in a fraction of a broker's time."""
    host, folder, unit = "zk1", "/srv/strongbox/zookeeper/heap-dump", "strongbox-heap-dump"
    before = cluster.pids()
    cluster.deploy("heap_dump", hardening_heap_dump=f"{host}.lab.test")
    found = cluster.ssh(host, f"cd {folder}; stat -c '%a %U %n' . *; head -c 12 *")
    assert found.splitlines() == ["700 root .", "600 root zookeeper.hprof", "JAVA PROFILE"]
    assert cluster.ssh(host, f"systemctl is-active {unit}.timer") == "active\n"
    clean_up = f"systemctl start {unit}; ls {folder} 2>&1 || :"
    assert cluster.ssh(host, clean_up) == "zookeeper.hprof\n", "it is not due for deletion yet"
    expire = f"sed -i -E 's/-ge [0-9]+/-ge 0/' /etc/systemd/system/{unit}.service"
    assert "No such file" in cluster.ssh(host, f"{expire}; systemctl daemon-reload; {clean_up}")
    assert unit not in cluster.ssh(host, "ls /etc/systemd/system")
    assert cluster.pids() == before


def test_add_a_scram_user_and_revoke_a_client(cluster):
    """Every later run has the broker confirm both."""
    password = cluster.folder / "secrets/billing"
    password.parent.mkdir(0o700, exist_ok=True)
    password.touch(0o600)
    password.write_text(secrets.token_hex(24))
    readers = {name: {"consumes": [LEDGER]} for name in ("billing", "leaked")}
    revocation.create_company_pki(cluster)
    cluster.declare(
        kafka_listeners={
            "PARTNERS": {"port": 9095, "auth": "certificate+scram"},
            "COMPANY": revocation.COMPANY,
        },
        kafka_users={"billing": {"sha512_file": "secrets/billing"}},
        access_acls=ACCESS["access_acls"] | readers,
        zookeeper_heap=read_heap(cluster, "zk1"),  # as the short tests left it, to save restarts
    )
    cluster.deploy("site")
    cluster.deploy("access")
    for who in (("billing", "--listener", "PARTNERS"), ("leaked",)):
        cluster.strongbox("clients", "issue", *who, "--out", str(cluster.lab.clients))
    assert "leaked" in observe_clients(cluster)["authorized"]
    cluster.strongbox("revoke", "leaked")
    before, seen = cluster.state["clients"], observe_clients(cluster)
    assert seen["authorized"] == ["admin", "billing", "demo"]
    assert seen["offsets"] == before["offsets"]
    assert {*seen["acls"]} > {*before["acls"]}
    cluster.state["clients"] = seen


def test_revoke_the_old_certificate_of_a_scram_user(cluster):
    leaked = revocation.leak(cluster, "billing")
    cluster.strongbox(
        "clients", "renew", "billing", "--listener", "PARTNERS", "--out", str(cluster.lab.clients)
    )
    held = revocation.hold(cluster, _BROKER, 9095, leaked / "keystore.pem")
    assert "billing still uses the superseded certificate" in str(revocation.list_findings(cluster))
    cluster.strongbox("revoke", "billing", "--superseded")
    assert held.close_and_list_served() == set()
    assert observe_clients(cluster) == cluster.state["clients"]


@takes_long
def test_the_companys_crl_blocks_its_client(cluster):
    kept, leaked = (
        (_BROKER, revocation.COMPANY_PORT, cluster.lab.folder / f"{name}.pem")
        for name in ("kept", "leaked")
    )
    held = [revocation.hold(cluster, *it) for it in (kept, leaked)]
    assert f"in use: branch, serial {revocation.read_serial(kept[2])}" in cluster.strongbox("certs")
    file, before = cluster.folder / "pki/current.crl", cluster.pids()
    older, newer = file.read_bytes(), file.with_stem("next").read_bytes()
    file.write_bytes(newer)
    cluster.deploy("rotate_certs")
    assert [it.close_and_list_served() for it in held] == [ALL, set()]
    file.write_bytes(older)
    assert "is older than the one" in cluster.refused("rotate_certs")
    file.write_bytes(newer[:-1] + bytes([newer[-1] ^ 1]))
    assert "has no valid signature" in cluster.refused("site")
    file.write_bytes(newer)
    assert not revocation.can_connect(cluster, *leaked)
    cluster.strongbox("revoke", "branch", "--serial", revocation.read_serial(kept[2]))
    assert not revocation.can_connect(cluster, *kept)
    assert cluster.pids() == before


@takes_long
def test_chain_to_the_company_root(cluster):
    """The chain stays through the migration, the upgrade and the reboot."""
    company.import_chains(cluster)
    with cluster.loses_nothing():
        assert _deploy(cluster, "site") == set()
    company.assert_ports_present_chains(cluster)
    company.assert_siblings_are_refused(cluster)


@takes_long
def test_expired_chain_fails_only_verification(cluster):
    """After the restarts, a voter and the broker need new connections to the others."""
    company.store_expired_chains(cluster)
    with cluster.loses_nothing():
        assert _deploy(cluster, "rotate_certs") == set()
    for host in ("zk1", _BROKER):
        cluster.ssh(host, f"systemctl stop {cluster.service(host)}")
    cluster.deploy("site")
    company.assert_only_the_expiry_is_reported(cluster)
    company.import_chains(cluster)
    assert _deploy(cluster, "rotate_certs") == set()
    company.assert_ports_present_chains(cluster)


def test_migration_starts_the_controller(cluster):
    cluster.resize("--zookeepers", "3", *_KRAFT_HOSTS)
    assert _deploy(cluster, "migrate_to_kraft") == {_CONTROLLER}
    assert cluster.ssh(_CONTROLLER, "ss -Hltn sport = :9096")
    assert "CN=billing" in cluster.ssh(_CONTROLLER, "cat /etc/strongbox/revoked-certificates")
    assert read_znode(cluster, "/controller")["brokerid"] == 1


def test_migration_copies_the_metadata(cluster):
    assert _deploy(cluster, "migrate_to_kraft") == {_BROKER}
    assert read_znode(cluster, "/controller")["brokerid"] == 1001
    assert list_clients_of_port(cluster, _ZOOKEEPER_PORT) == {_BROKER, _CONTROLLER}


def test_changes_during_the_migration_reach_zookeeper(cluster):
    acls = cluster.state["declared"]["all"]["access_acls"]
    cluster.declare(
        access_topics=ACCESS["access_topics"] | {"orders": {"partitions": 2}},
        access_acls=acls | {"billing": {"consumes": [LEDGER], "may": ["Read topic orders"]}},
        access_quotas={"billing": {"consumer_byte_rate": 10_000_000}},
    )
    (cluster.folder / "secrets/billing").write_text(secrets.token_hex(24))
    listeners = cluster.state["declared"]["all"]["kafka_listeners"]
    cluster.declare(kafka_listeners=listeners | {"COMPANY": revocation.COMPANY | {"crl": []}})
    assert "set the password of billing" in cluster.deploy("site")
    without_crl = (_BROKER, revocation.COMPANY_PORT, cluster.lab.folder / "leaked.pem")
    assert revocation.can_connect(cluster, *without_crl)
    cluster.deploy("access")
    bundle = ("billing", "--listener", "PARTNERS", "--out", str(cluster.lab.clients))
    cluster.strongbox("clients", "renew", *bundle)
    expected = cluster.state["clients"]
    added = "User:billing ALLOW READ TOPIC LITERAL orders from *"
    expected["acls"] = sorted({*expected["acls"], added})
    assert observe_clients(cluster) == expected
    until(lambda: read_znode(cluster, "/brokers/topics/orders"), "the topic in ZooKeeper")
    cluster.assert_verified()


def test_migration_restarts_the_broker_in_kraft_mode(cluster):
    assert _deploy(cluster, "migrate_to_kraft") == {_BROKER}
    assert list_clients_of_port(cluster, _ZOOKEEPER_PORT) == {_CONTROLLER}
    assert [*followers(cluster)] == [1001]


def test_migration_is_finalised_only_with_the_cluster_name(cluster):
    before = cluster.pids()
    assert "migrate_finalise=lab" in cluster.refused("migrate_to_kraft")
    assert cluster.pids() == before
    assert _deploy(cluster, "migrate_to_kraft", migrate_finalise="lab") == {_CONTROLLER}
    assert list_clients_of_port(cluster, _ZOOKEEPER_PORT) == set()
    refusal = cluster.refused("migrate_to_kraft", migrate_rollback=True)
    assert "rollback is no longer possible" in refusal


def test_remove_zookeeper_and_retire_its_ca(cluster):
    def list_keystores():
        return "".join(cluster.everywhere("ls /srv/strongbox/*/tls").values())

    def is_ca_retired():
        return bool(load_cluster_cas(cluster.lab.ca_dir, "lab").discontinued)

    # Without ZooKeeper, the lab's settings name Kafka 4 and have no zookeeper.* in kafka_config.
    cluster.declare(kafka_archive=str(cluster.lab.archives / KAFKA_3.archive))
    cluster.hang_up()
    cluster.resize("--zookeepers", "0", *_KRAFT_HOSTS, **{fetch.WITH_KAFKA_4: "0"})
    assert "zookeeper" in list_keystores()
    _deploy(cluster, "site")
    assert "zookeeper" not in list_keystores()
    assert not is_ca_retired()
    assert _deploy(cluster, "rotate_certs") == set()
    assert is_ca_retired()
    assert read_kafka_versions(cluster) == {KAFKA_3.version}


def test_upgrade_kafka(cluster):
    cluster.declare(kafka_archive=str(fetch.kafka(cluster.lab.archives, print, KAFKA_4)))
    cluster.deploy("site", "--dry", "--diff")
    assert read_kafka_versions(cluster) == {KAFKA_3.version}
    assert _deploy(cluster, "site") == {_BROKER, _CONTROLLER}
    assert read_kafka_versions(cluster) == {KAFKA_4.version}
    assert read_metadata_version(cluster) == "3.9"
    cluster.kafka("features", "upgrade", "--release-version", "4.4")
    until(lambda: read_metadata_version(cluster) == "4.4", "the new metadata.version")


@takes_long
def test_archive_below_the_finalised_metadata_version_is_refused(cluster):
    before = cluster.pids()
    cluster.declare(kafka_archive=str(cluster.lab.archives / KAFKA_3.archive))
    assert "older than the cluster's finalised metadata.version" in cluster.refused("site")
    assert cluster.pids() == before
    cluster.declare(kafka_archive=str(cluster.lab.archives / KAFKA_4.archive))


@takes_long
def test_reboot(cluster):
    before = cluster.pids()
    cluster.tool("stop", _BROKER)  # first, as its controlled shutdown needs the controller
    cluster.tool("reboot", _CONTROLLER)
    cluster.tool("start", _BROKER)
    assert observe_clients(cluster) == cluster.state["clients"]
    assert restarted_since(cluster, before) == {_BROKER, _CONTROLLER}


def test_prove(cluster):
    """The broker runs out of memory and crashes, and a verification follows."""
    before = cluster.pids()
    report = cluster.prove()
    assert restarted_since(cluster, before) == {_BROKER}
    proofs = {(it, host) for it in ("proof.network", "proof.files") for host in cluster.hosts}
    proofs |= {("proof.dumps", _BROKER), ("proof.trace", _BROKER)}
    assert proofs <= answers(report, "holds").keys()
    assert [*report["versions"]["kafka"]] == [KAFKA_4.version]
    for host in cluster.hosts:
        evidence = " ".join(answers(report, "holds")["audit.chain", host])
        assert "contain the checkpoint of an earlier report" in evidence
    cluster.strongbox("drift", INVENTORY, "deploys/access.py")
    cluster.assert_in_step()
