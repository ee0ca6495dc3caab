"""Causes the faults of `status_faults` on a `Scenario` with three brokers in containers.

A function that yields keeps its fault up until the repair is over, and then checks the effect.
"""

import datetime
import signal
from contextlib import suppress

from strongbox.pki import certificate_profiles, cluster_cas, keystores
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.revoked_certificates import locate_revoked_certificates
from strongbox.services.record_size_limit import PROPERTY
from tests.support.cluster.topologies import KRAFT, hosts_of
from tests.support.execution.speed import until
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE, _write
from tests.support.scenarios import company_root as company
from tests.support.scenarios import kraft as support
from tests.support.scenarios import revocation

_KEYSTORE = "/srv/strongbox/kafka/tls/internal.pem"
_CLIENT_PORT = 9094


def power_off(cluster):
    cluster.tool("stop", "kafka3")


def power_on(cluster):
    cluster.tool("start", "kafka3")


def stop_broker(cluster):
    cluster.ssh("kafka2", "systemctl stop kafka")


def stop_two_brokers(cluster):
    for host in ("kafka2", "kafka3"):
        cluster.ssh(host, "systemctl stop kafka")


def stop_the_only_replica(cluster):
    if "single" not in support.topics(cluster):
        support.create_on_first_broker(cluster, "single", 1)
    cluster.ssh("kafka1", "systemctl stop kafka")
    yield
    cluster.kafka("topics", "--delete", "--topic", "single")


def stop_controller(cluster):
    cluster.ssh("controller1", "systemctl stop kafka-controller")


def freeze_broker(cluster):
    cluster.ssh("kafka2", "kill -STOP $(systemctl show -P MainPID kafka)")


def add_broker(cluster):
    cluster.resize(*hosts_of(KRAFT), "--brokers", "4")


def trust_ssh_keys(cluster):
    cluster.declare(ssh_known_hosts_file=None)


def raise_message_size(cluster):
    """Each call doubles the size, so that it is above the brokers' limit again."""
    size = cluster.state["message size"] = 2 * cluster.state.get("message size", 9_000_000)
    topic = {"partitions": 1, "settings": {"max.message.bytes": size}}
    support.declare_more(cluster, access_topics={"large": topic})
    cluster.deploy("access")
    yield
    limits = f"grep -h ^{PROPERTY}= /etc/strongbox/kafka/server.properties"
    assert {*cluster.everywhere(limits, cluster.brokers).values()} == {f"{PROPERTY}={size}\n"}


def stop_broker_while_a_change_is_pending(cluster):
    cluster.declare("kafka1", kafka_heap="400m")
    cluster.declare("kafka2", kafka_heap="400m")
    stop_broker(cluster)
    yield
    command_line = "cat /proc/$(systemctl show -P MainPID kafka)/cmdline"
    assert all("-Xmx400m" in cluster.ssh(host, command_line) for host in ("kafka1", "kafka2"))


def _replace_certificate(cluster, lifetime, age):
    now = datetime.datetime.now(datetime.UTC)
    address = cluster.address("kafka1")
    spec = certificate_profiles.broker_internal("lab", "kafka1.lab.test", [address])
    cas = cluster_cas.load_cluster_cas(cluster.lab.ca_dir, "lab")
    issuer = cas.get_host_cert_issuer(spec.ca_name, now)
    ring = cluster_cas.CaKeyring(lambda: Passphrase(cluster.lab.passphrase.read_text().strip()))
    leaf = certificate_profiles.issue_leaf_certificate(
        spec, issuer.certificate, ring.get_private_key(issuer), lifetime, now - age
    )
    _write(cluster, "kafka1", _KEYSTORE, keystores.encode_pem_keystore(leaf))


def expire_certificate(cluster):
    _replace_certificate(cluster, datetime.timedelta(seconds=1), datetime.timedelta(seconds=2))


def delete_keystore(cluster):
    cluster.ssh("kafka1", "rm /srv/strongbox/kafka/tls/client.pem")


def import_chains(cluster):
    company.import_chains(cluster)
    yield
    company.assert_ports_present_chains(cluster)


def start_ca_rotation(cluster):
    cluster.refused("rotate_certs", rotate="ca", rotate_ca="clients", rotate_again_after_minutes=0)


def prepare_new_ca(cluster):
    """An earlier fault has chained the cluster to a company's root."""
    company.import_chains(cluster)
    cluster.strongbox("clients", "renew", "--all")


def _read_public_keys(cluster):
    script = f"openssl x509 -in {_KEYSTORE} -noout -pubkey"
    return {*cluster.everywhere(script, cluster.brokers).values()}


def interrupt_key_replacement(cluster):
    before = _read_public_keys(cluster)
    run = cluster.start(ROTATE, "--data", "rotate=leaf", *AT_ONCE)
    until(lambda: _read_public_keys(cluster) != before, "the first broker's new key")
    run.end(signal.SIGKILL)
    yield
    assert not _read_public_keys(cluster) & before


def replace_keys_without_a_host(cluster):
    before = _read_public_keys(cluster)
    power_off(cluster)
    cluster.deploy("rotate_certs", "--data", "rotate=leaf", *AT_ONCE, skip_hosts="kafka3")
    power_on(cluster)
    yield
    assert not _read_public_keys(cluster) & before


def keep_using_a_superseded_certificate(cluster):
    keystore = revocation.leak(cluster, "demo") / "keystore.pem"
    support.issue(cluster, "demo")
    held = revocation.hold(cluster, "kafka1", _CLIENT_PORT, keystore)
    yield
    assert held.close_and_list_served() == set()


def revoke_without_a_host(cluster):
    keystore = revocation.leak(cluster, "demo") / "keystore.pem"
    support.issue(cluster, "demo")
    power_off(cluster)
    cluster.strongbox("revoke", "demo", "--superseded", "--skip-hosts", "kafka3")
    power_on(cluster)

    def serves():
        """The revoked key has the broker's first connection."""
        with suppress(OSError):
            assert not revocation.can_connect(cluster, "kafka3", _CLIENT_PORT, keystore)
            return revocation.can_connect(cluster, "kafka3", _CLIENT_PORT, renewed)

    def is_in_sync():
        return all(3 in isr for isr in support.in_sync_replicas(cluster, "ledger"))

    renewed = cluster.lab.clients / "demo/keystore.pem"
    until(serves, "the broker's start")
    until(is_in_sync, "the broker's return", 2)
    assert not revocation.can_connect(cluster, "kafka3", _CLIENT_PORT, keystore)
    yield
    assert not revocation.can_connect(cluster, "kafka3", _CLIENT_PORT, keystore)


def _locate_revocations(cluster):
    return locate_revoked_certificates(cluster.lab.ca_dir.parent / "ca-trust/lab")


def damage_revocations(cluster):
    _locate_revocations(cluster).parent.mkdir(exist_ok=True)
    with _locate_revocations(cluster).open("a") as file:
        file.write("invalid\n")


def remove_invalid_line(cluster):
    file = _locate_revocations(cluster)
    file.write_text(file.read_text().replace("invalid\n", ""))
