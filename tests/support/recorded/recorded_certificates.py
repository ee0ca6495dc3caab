"""Recorded hosts that report real certificates, issued by CAs in a temporary CA directory."""

import datetime
import time
from dataclasses import dataclass, field, replace
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.pki import keystores, private_keys, trust_anchor
from strongbox.pki.anchor_conversions import Conversions
from strongbox.pki.certificate_profiles import CaName, IssuedLeaf, client, operator
from strongbox.pki.cluster_cas import ClusterCas, load_cluster_cas
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.tls.host.clock_probe import ClockReading
from strongbox.roles.tls.host.keystore_probe import HostStoresReport, StoreReport
from strongbox.roles.tls.host.openssl_calls import HandshakeReport
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.operations import MODE
from strongbox.roles.tls.rotation.participants import RotationHosts
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.wiring.host_context import build_rotation_hosts
from tests.fake.conftest import Inventory
from tests.support.hosts.call_replies import answer
from tests.support.pki.ca_directory import WORDS, directory_of
from tests.support.pki.tls import CLUSTER, FastAge, make_cluster

NOW = datetime.datetime.now(datetime.UTC)
YEAR = datetime.timedelta(days=365)
FAKE_KEYS = ("fake_delay", "fake_delay_jitter", "fake_responses")
_MARKER = Conversions(()).markers[0]


@dataclass
class Recorded:
    """A cluster with newly issued certificates. Tests change them, and then call `record`."""

    inventory: Inventory
    folder: Path
    authorities: ClusterCas = field(init=False)
    leaves: dict[tuple[str, str], IssuedLeaf] = field(default_factory=dict)
    shown: dict[tuple[str, int], x509.Certificate | None] = field(default_factory=dict)
    revocations: tuple[str, ...] = ()
    rotation: RotationHosts = field(init=False)
    hosts: dict[str, HostCertificates] = field(init=False)

    def __post_init__(self):
        self.inventory.everywhere(common_cluster=CLUSTER, tls_ca_dir=str(self.folder))
        made, self.keyring = make_cluster(NOW - datetime.timedelta(days=100))
        self.authorities = ClusterCas(CLUSTER, self.folder / CLUSTER, made.generations)
        self.authorities.folder.mkdir(parents=True)
        for name in CaName:
            certificate = made.generations[name][0].certificate
            path = self.authorities.folder / f"{name}-g1.crt"
            path.write_bytes(keystores.encode_pem_certificates([certificate]))
            path.with_suffix(".key.age").write_text("sealed")
        self.list_cas()
        self.rotation = build_rotation_hosts(build_cluster(self._declared(), FAKE_KEYS))
        self.hosts = dict(self.rotation.hosts)
        for host, certificates in self.hosts.items():
            for base in certificates.stores:
                self.issue(host, base)

    def list_cas(self):
        """Make the trust anchor list the CAs that the directory holds now."""
        cas = load_cluster_cas(self.folder, CLUSTER)
        entries = trust_anchor.list_required_entries(cas, NOW)
        directory_of(cas.folder).write_anchor(entries)

    def seal_keys(self):
        """Write the CAs' real keys, and return the variables of a command that can decrypt them."""
        for item in self.authorities.all_generations():
            sealed = FastAge.encrypt(
                private_keys.private_key_to_pem(self.keyring.get_private_key(item)), WORDS
            )
            (self.authorities.folder / item.key_path.name).write_bytes(sealed)
        return {"STRONGBOX_CA_PASSPHRASE": WORDS}

    def _declared(self):
        return {
            host: RawInventoryHost([group], {**self.inventory.all, **data})
            for group, members in self.inventory.groups.items()
            for host, data in members
        }

    def leaf(self, host, base, lasts, age):
        spec = self.hosts[host].stores[base].spec
        issuer = self.authorities.generations[spec.ca_name][0]
        return self.keyring.issue_certificate(spec, issuer, lasts, NOW - age)

    def issue(self, host, base, lasts=YEAR, age=datetime.timedelta(0)):
        """Issue a certificate for one of the host's keystores, and have its ports present it."""
        made = self.leaf(host, base, lasts, age)
        self.leaves[host, base] = made
        for port in self.hosts[host].stores[base].listeners:
            self.shown[host, port.port] = None if port.optional else made.certificate

    def give(self, name, lasts=YEAR, admin=False):
        """Issue a client certificate, and add it to the list of issued certificates."""
        spec = (operator if admin else client)(CLUSTER, name)
        issuer = self.authorities.generations[spec.ca_name][0]
        made = self.keyring.issue_certificate(
            spec, issuer, lasts, NOW - datetime.timedelta(minutes=1)
        )
        records = TrustedRecords.locate(self.authorities.folder, None)
        records.save(ClientIdentity(name, admin, made.certificate, (issuer.certificate,)))

    def record(self):
        """Turn the current state into each host's recorded replies. Call it after all changes."""
        for host in self.hosts:
            answers = {
                "keystore_probe.probe_stores": self._stores(host),
                "openssl_calls.make_handshakes": self._ports(host),
                "clock_probe.read_clock": answer(ClockReading(time.time())),
            }
            self.inventory.data(host.removeprefix("@fake/"))["fake_responses"] = answers

    def _stores(self, host):
        there, files = {}, {}
        own = PathState(PathKind.FILE, "root", self.hosts[host].owner, MODE)
        for base, of in self.hosts[host].stores.items():
            made = self.leaves.get((host, base))
            if made is None:
                there[base] = StoreReport()
                continue
            cas = self.authorities.generations[of.spec.ca_name]
            trusted = "".join(_pem(item.certificate) for item in cas)
            paths = keystores.build_store_paths(base, keystores.StoreType.PEM)
            files |= dict.fromkeys((paths.keystore, paths.truststore), own)
            public = made.key.public_key().public_bytes(
                Encoding.PEM, PublicFormat.SubjectPublicKeyInfo
            )
            there[base] = StoreReport(
                True, _pem(made.certificate), public.decode(), True, trusted, ca_marker=_MARKER
            )
        report = HostStoresReport(there, files, [*there])
        if self.revocations:
            report = replace(report, revocations=HostRevocations(self.revocations))
        return answer(report)

    def _ports(self, host):
        shown = [self.shown.get((host, item.port)) for _, item in self.hosts[host].listeners]
        return answer([HandshakeReport(_pem(leaf) if leaf else "", []) for leaf in shown])


def _pem(certificate):
    return keystores.encode_pem_certificates([certificate]).decode()
