"""A local broker that enforces a list of revoked certificates."""

import datetime
import ssl
import subprocess
from types import SimpleNamespace

import pytest

from strongbox.engine.host.path_probes import sha256_of_file
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki.external_crls import convert_listener_crls
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.keystores import encode_pem_keystore
from strongbox.pki.revoked_certificates import identify_certificate
from strongbox.roles.tls.host.certificate_uses import parse_certificate_uses
from strongbox.roles.tls.host.revocation_file import extend_host_revocations, read_host_revocations
from tests.machine.conftest import free_ports
from tests.support.clients.tls_connections import HeldConnection
from tests.support.execution.speed import HANGS_S, until
from tests.support.local.access import NAME, Java, stored, write_trust
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster

_DAY = datetime.timedelta(days=1)
_VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


def _now():
    return datetime.datetime.now(datetime.UTC)


class Broker:
    """Has the listener CLIENT for the cluster's certificates, and COMPANY for external ones."""

    def __init__(self, java, factory="RenewedTls"):
        self.java, self.folder = java, java.folder
        self.list, self.config = self.folder / "revoked", self.folder / "server.properties"
        self.cas = make_cluster(_now() - 100 * _DAY)
        names = ("CLIENT", "COMPANY", "INTERNAL", "CONTROLLER")
        self.ports = dict(zip(names, free_ports(4), strict=True))
        text = f"""
process.roles=broker,controller
node.id=1
log.dirs={self.folder}/data
log.cleaner.enable=false
num.network.threads=1
controller.quorum.voters=1@{NAME}:{self.ports["CONTROLLER"]}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listeners={",".join(f"{name}://{NAME}:{port}" for name, port in self.ports.items())}
listener.security.protocol.map=CLIENT:SSL,COMPANY:SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
initial.broker.registration.timeout.ms=600000
metric.reporters=strongbox.Metrics
strongbox.metrics={self.folder}/metrics
ssl.client.auth=required
ssl.engine.factory.class=strongbox.{factory}
"""
        for name in ("client", "company-outside"):
            spec = profiles.broker_client_listener(CLUSTER, NAME)
            store = stored(str(self.folder / name), spec, self.cas)
            for kind in ("keystore", "truststore"):
                prefix = f"listener.name.{name.partition('-')[0]}.ssl.{kind}"
                text += f"{prefix}.type=PEM\n{prefix}.location={getattr(store, kind)}\n"
        self.company_store = store
        self.config.write_text(text)
        java.command.insert(1, f"-Dstrongbox.revoked={self.list}")
        formatting = ["kafka.tools.StorageTool", "format", "-t", "A" * 21 + "Q", "-c", self.config]
        subprocess.run([*java.command, *formatting], check=True, timeout=HANGS_S)
        java.kafka(self.config, text)
        # A listener loses its TLS sessions when its stores are first polled, which precedes this.
        self.revoke(RevocationEntry("CN=nobody", "1"))

    def issue(self, name, lifetime=YEAR, age=0 * _DAY, profile=profiles.client):
        (cas, keyring), spec = self.cas, profile(CLUSTER, name)
        issuer = cas.get_host_cert_issuer(spec.ca_name, _now())
        leaf = keyring.issue_certificate(spec, issuer, lifetime, _now() - age)
        serial = f"{leaf.certificate.serial_number:x}"
        (self.folder / serial).write_bytes(encode_pem_keystore(leaf))
        return SimpleNamespace(
            file=self.folder / serial, serial=serial, subject=spec.subject.rfc4514_string(),
            start=identify_certificate(leaf.certificate)[2],
            end=leaf.certificate.not_valid_after_utc,
        )  # fmt: skip

    def hold(self, keystore, version=_VERSIONS[1], listener="CLIENT"):
        return HeldConnection(("127.0.0.1", self.ports[listener]), keystore, version)

    def read(self, name):
        file = self.java.run / name
        return file.read_text() if file.exists() else ""

    def revoke(self, *entries, crls=()):
        extend_host_revocations([*map(str, entries)], [*crls], [], str(self.list))
        until(lambda: self.read("revocations") == sha256_of_file(self.list), "the new list")

    def trust(self, *certificates):
        """Replace the CAs of COMPANY, and remove its CRLs."""
        before = self.read("stores")
        write_trust(self.company_store, certificates)
        until(lambda: (now := self.read("stores")) != before and "refused" not in now, "the CAs")
        extend_host_revocations([], [], [*read_host_revocations(self.list).crls], str(self.list))
        self.revoke()

    def enforce(self, cas, *crls):
        files = [self.folder / f"{number}.crl" for number in range(len(crls))]
        for file, crl in zip(files, crls, strict=True):
            file.write_bytes(crl)
        self.revoke(crls=convert_listener_crls("COMPANY", files, cas, _now()))

    def count_connections(self, subject):
        uses = parse_certificate_uses(self.read("certificates-in-use"))
        return {use.serial: use.connections for use in uses if use.subject == subject}


@pytest.fixture(scope="module")
def server(ours, tmp_path_factory):
    with Java(tmp_path_factory.mktemp("revoked"), ours) as java:
        yield Broker(java)
