"""Runs `strongbox ca request` and `ca import` in the folder of the fixture `cluster`."""

from pathlib import Path

import pytest
from cryptography import x509

from tests.support.cli.site import create_site
from tests.support.pki.ca_directory import snapshot
from tests.support.pki.tls import CLUSTER, pem
from tests.support.roles.messages.bundles import INVENTORY

CA = Path("ca", CLUSTER)


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    return create_site(tmp_path, monkeypatch, {}, "request --permit localhost")


def run_ca(cluster, *words):
    result = cluster.run("ca", *words, *INVENTORY)
    assert result.exit_code == 0, result.output
    return result.output


def refused(cluster, *words):
    before = snapshot(cluster.folder)
    result = cluster.run("ca", *words, *INVENTORY)
    assert result.exit_code == 1 and isinstance(result.exception, SystemExit), result.output
    assert snapshot(cluster.folder) == before
    return result.output


def csr(ca_id="cluster-g1"):
    return x509.load_pem_x509_csr(Path("ca-requests", CLUSTER, f"{ca_id}.csr").read_bytes())


def save_response(*certificates):
    """Write the certificates to a file, and return the arguments that import it."""
    Path("signed").write_bytes(pem(*certificates))
    return "import", "-y", "signed"
