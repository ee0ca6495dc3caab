"""A cluster whose certificates have expired, and its recovery."""

from __future__ import annotations

import datetime

from strongbox.pki import ca_lifecycle, certificate_profiles, cluster_cas, keystores, trust_anchor
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.certificate_profiles import CaName, IssuedLeaf
from strongbox.pki.cluster_cas import CaKeyring
from strongbox.pki.private_keys import PrivateKey
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import failure_output, serves
from tests.support.pki.certificate_rotation import ROTATE, _write, renew_identities


def assert_recovers_from_expiry(cluster: Cluster, with_cas: bool) -> None:
    """All certificates expired a month ago, and all services have restarted since, so no node
    accepts another. One run must recover the cluster with its records.

    :param with_cas: whether the CAs have expired too.
    """
    now = datetime.datetime.now(datetime.UTC)
    then = now - datetime.timedelta(days=60)
    serves(cluster, "rotation")
    passphrase = Passphrase(cluster.lab.passphrase.read_text().strip())
    loaded = cluster_cas.load_cluster_cas(cluster.lab.ca_dir, "lab")
    issuers: dict[CaName, tuple[cluster_cas.CertificateAuthority, PrivateKey]] = {}
    ring = CaKeyring(lambda: passphrase)
    anchor = trust_anchor.locate_anchor(loaded.folder, None) / trust_anchor.MAIN_FILE
    for name in loaded.generations:
        current = loaded.get_host_cert_issuer(name, now)
        begun = ca_lifecycle.build_ca_certificate(
            "lab", name, current.generation, ring.get_private_key(current),
            30 if with_cas else 3650, then,
        )  # fmt: skip
        current.path.write_bytes(keystores.encode_pem_certificates([begun]))
        digests = map(keystores.certificate_fingerprint, (current.certificate, begun))
        anchor.write_text(anchor.read_text().replace(*digests))
        issuers[name] = current, ring.get_private_key(current)
    loaded = cluster_cas.load_cluster_cas(cluster.lab.ca_dir, "lab")
    # First, as a controlled shutdown would wait minutes for a quorum that rejects the broker.
    cluster.everywhere("systemctl stop kafka", cluster.brokers)
    month = datetime.timedelta(days=30)
    for host in cluster.hosts:
        name, address = f"{host}.lab.test", cluster.address(host)
        if host in cluster.zookeepers:
            specs = {
                "zookeeper/tls/server": certificate_profiles.zookeeper_server(
                    "lab", name, [address]
                )
            }
        elif host in cluster.controllers:
            specs = {
                "kafka-controller/tls/controller": certificate_profiles.controller(
                    "lab", name, [address]
                )
            }
        else:
            specs = {
                "kafka/tls/internal": certificate_profiles.broker_internal("lab", name, [address]),
                "kafka/tls/client": certificate_profiles.broker_client_listener(
                    "lab", name, [address], logs_in=not cluster.zookeepers
                ),
            }
            if cluster.zookeepers:
                specs["kafka/tls/zookeeper"] = certificate_profiles.zookeeper_client_cert_spec(
                    "lab"
                )
        exporter = f"{cluster.service(host)}/exporter/exporter"
        specs[exporter] = certificate_profiles.node_exporter_cert_spec("lab", name)
        for store, spec in specs.items():
            item = loaded.generations[spec.ca_name][-1]
            made: IssuedLeaf = certificate_profiles.issue_leaf_certificate(
                spec, item.certificate, issuers[spec.ca_name][1], month, then
            )
            base = f"/srv/strongbox/{store}"
            _write(cluster, host, f"{base}.pem", keystores.encode_pem_keystore(made))
            _write(
                cluster,
                host,
                f"{base}-trust.pem",
                keystores.encode_pem_certificates([item.certificate]),
            )
    for host in cluster.hosts:
        cluster.ssh(host, f"systemctl restart --no-block {cluster.service(host)}")
    result = cluster.pyinfra("-y", "--data", "rotate=recover", deploy=ROTATE)
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    renew_identities(cluster)
    serves(cluster, "rotation")
    assert int(cluster.kafka("get-offsets", "--topic", "rotation").split(":")[-1]) > 0
    output = failure_output(cluster.pyinfra("-y", "--data", "rotate=recover", deploy=ROTATE))
    assert "nothing to recover" in output
