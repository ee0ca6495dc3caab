"""Certificate rotation, for several test files."""

from __future__ import annotations

import json
import shlex

from strongbox.pki import cluster_cas
from strongbox.pki.certificate_profiles import CaName
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.run_results import changed

ROTATE = "deploys/rotate_certs.py"
AT_ONCE = ("--data", "rotate_again_after_minutes=0")


def rotate(cluster: Cluster, *options: str) -> dict[str, list[str]]:
    result = cluster.pyinfra("-y", "--json", *options, deploy=ROTATE)
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    return changed(json.loads(result.stdout))


def renew_identities(cluster: Cluster) -> None:
    for name, options in (("admin", ["--operator"]), ("demo", [])):
        result = cluster.python(
            "-m", "strongbox", "clients", "renew", "-i", INVENTORY, name,
            "--out", str(cluster.lab.clients), *options,
        )  # fmt: skip
        assert result.returncode == 0, result.stderr


def _write(cluster: Cluster, host: str, path: str, content: bytes) -> None:
    """Replace a file, and keep its owner and mode."""
    cluster.ssh(
        host,
        f"umask 077; printf %s {shlex.quote(content.decode())} >{path}.n; "
        f"chown --reference={path} {path}.n && chmod --reference={path} {path}.n && "
        f"mv {path}.n {path}",
    )


def serials(cluster: Cluster) -> dict[str, str]:
    """Return the serial number and issuer of the certificate served on each ``host:port``."""
    found: dict[str, str] = {}
    quorum_ports = (2182, 3888) if cluster.zookeepers else (9096,)
    for hosts, ports in ((cluster.quorum, quorum_ports), (cluster.brokers, (9093, 9094))):
        for port in ports:
            shown = cluster.everywhere(
                f"name=$(hostname -f); openssl s_client -connect $name:{port} -servername $name "
                "</dev/null 2>/dev/null | openssl x509 -noout -serial -issuer",
                hosts,
            )
            found |= {f"{host}:{port}": text for host, text in shown.items()}
    return found


def generations(cluster: Cluster) -> dict[CaName, int]:
    """Return the newest generation of each CA."""
    cas = cluster_cas.load_cluster_cas(cluster.lab.ca_dir, "lab")
    return {name: found[-1].generation for name, found in cas.generations.items()}


def assert_no_host_trusts(cluster: Cluster, old: dict[CaName, int]) -> None:
    for trusted in cluster.everywhere(
        "for f in /srv/strongbox/*/tls/*-trust.pem; do "
        "openssl crl2pkcs7 -nocrl -certfile $f | openssl pkcs7 -print_certs -noout; done"
    ).values():
        for name, generation in old.items():
            assert f" {name} CA g{generation}," not in trusted
        assert trusted.count("subject") == trusted.count(" CA g") / 2 > 0
