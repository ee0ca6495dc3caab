"""Leaked bundles and a company's PKI, for the steps that revoke certificates."""

import json
import shutil
import socket
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from lab import network
from tests.support.clients.tls_connections import HeldConnection, TlsClient
from tests.support.key_services import vault

COMPANY_PORT = 9099
#: A listener for the files that `create_company_pki` writes.
COMPANY = {
    "port": COMPANY_PORT,
    "issuers": "pki/issuers.pem",
    "crl": "pki/current.crl",
    "applications": {"branch": "CN=branch.bank.test"},
}


def leak(cluster, name):
    """Copy a client's bundle, and return the copy's folder."""
    bundle, copy = cluster.lab.clients / name, locate_leak(cluster, name)
    shutil.copytree(bundle, copy, dirs_exist_ok=True)
    for file in copy.glob("*.properties"):
        file.write_text(file.read_text().replace(str(bundle), str(copy)))
    return copy


def locate_leak(cluster, name):
    return cluster.lab.folder / "leaked" / name


def steal_broker_keystore(cluster, host):
    """Copy the key that makes a broker a super user, and return the copy."""
    file = cluster.lab.folder / f"stolen-{host}.pem"
    file.write_text(cluster.ssh(host, "cat /srv/strongbox/kafka/tls/internal.pem"))
    return file


def hold_internal_ports(cluster, brokers, keystore):
    ports = [*((host, 9093) for host in brokers), *((host, 9096) for host in cluster.controllers)]
    return [hold(cluster, host, port, keystore) for host, port in ports]


def read_serial(keystore):
    return f"{x509.load_pem_x509_certificate(keystore.read_bytes()).serial_number:x}"


def _dial(cluster, *arguments):
    with ThreadPoolExecutor(1, initializer=network.enter, initargs=(cluster.lab,)) as in_lab:
        return in_lab.submit(socket.create_connection, *arguments).result()


def hold(cluster, host, port, keystore, version=ssl.TLSVersion.TLSv1_3):
    address = (cluster.address(host), port)
    return HeldConnection(address, keystore, version, dial=partial(_dial, cluster))


def can_connect(cluster, host, port, keystore):
    address = (cluster.address(host), port)
    return TlsClient(address, keystore, dial=partial(_dial, cluster)).can_connect()


def assert_check_names_revocation(cluster, bundle):
    result = cluster.within(sys.executable, str(bundle / "check.py"))
    assert result.returncode != 0 and "revoked" in result.stdout, result.stdout + result.stderr


def list_findings(cluster):
    """Return the ID, hosts and problem of each finding of `strongbox status`."""
    result = cluster.python("-m", "strongbox", "status", "--json")
    assert result.stdout, result.stderr
    return [(it["id"], it["hosts"], it["problem"]) for it in json.loads(result.stdout)["findings"]]


def create_company_pki(cluster):
    """Have OpenBao issue two certificates, a CRL, and a next one that revokes ``leaked.pem``."""
    folder = cluster.folder / "pki"
    folder.mkdir(exist_ok=True)
    with TemporaryDirectory() as own, vault.running(Path(own)) as server:
        vault.company_pki(server, "bank.test", "24h")
        server.call("pki/roles/clients", allow_any_name=True, key_type="ec", ttl="240h")
        for name in ("kept", "leaked"):
            issued = server.call("pki/issue/clients", common_name="branch.bank.test")["data"]
            keystore = cluster.lab.folder / f"{name}.pem"
            keystore.write_text(f"{issued['private_key']}\n{issued['certificate']}\n")
        (folder / "issuers.pem").write_text(issued["issuing_ca"])
        (folder / "current.crl").write_text(
            server.call("pki/cert/crl", "GET")["data"]["certificate"]
        )
        server.call("pki/revoke", serial_number=issued["serial_number"])
        pem = server.call("pki/cert/crl", "GET")["data"]["certificate"].encode()
    (folder / "next.crl").write_bytes(x509.load_pem_x509_crl(pem).public_bytes(Encoding.DER))
