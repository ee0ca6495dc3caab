"""Replaces strongbox's CAs with an operator's own, by editing the stores of a host and bundles."""

import base64
import io
import tarfile
from types import SimpleNamespace

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from strongbox.pki import keystores
from tests.support.pki.company_ca import CompanyCa
from tests.support.pki.pkcs12_stores import parse_pkcs12_certificates

_KEPT = (x509.BasicConstraints, x509.KeyUsage, x509.ExtendedKeyUsage, x509.SubjectAlternativeName)
_FOLDERS = "$(ls -d */tls */exporter)"


class OwnCas:
    """One new CA for each of strongbox's.

    :param folder: for a copy of the host's stores.
    """

    def __init__(self, cluster, host, folder):
        self.cluster, self.host, self.folder = cluster, host, folder
        packed = cluster.ssh(host, f"cd /srv/strongbox && tar -c {_FOLDERS} | base64")
        with tarfile.open(fileobj=io.BytesIO(base64.b64decode(packed))) as tar:
            tar.extractall(folder)
        files = [
            *folder.rglob("*.pem"),
            *folder.rglob("*.p12"),
            *cluster.lab.clients.glob("*/*store.pem"),
        ]
        self.truststores = {it: _read(it) for it in files if "trust" in it.name}
        self.keystores = {it: _read(it)[0] for it in files if it not in self.truststores}
        names = {ca.subject for cas in self.truststores.values() for ca in cas}
        self.cas = {name: CompanyCa(f"CN=Own CA {number}") for number, name in enumerate(names)}

    def write_truststores(self, *, with_former):
        for file, former in self.truststores.items():
            cas = [self.cas[ca.subject].chain[0] for ca in former] + [*former] * with_former
            if password := _read_password(file):
                self._write(file, keystores.encode_pkcs12_truststore(cas, password))
            else:
                self._write(file, keystores.encode_pem_certificates(cas))

    def write_keystores(self):
        for file, former in self.keystores.items():
            key = ec.generate_private_key(ec.SECP256R1())
            kept = [it for it in former.extensions if isinstance(it.value, _KEPT)]
            request = SimpleNamespace(
                subject=former.subject, public_key=key.public_key, extensions=kept
            )
            leaf = SimpleNamespace(key=key, certificate=self.cas[former.issuer].sign(request)[0])
            if password := _read_password(file):
                self._write(file, keystores.encode_pkcs12_keystore(leaf, password))
            else:
                self._write(file, keystores.encode_pem_keystore(leaf))

    def _write(self, file, content):
        file.write_bytes(content)
        if file.is_relative_to(self.folder):
            script = f"base64 -d >/srv/strongbox/{file.relative_to(self.folder)}"
            self.cluster.ssh(self.host, script, stdin=base64.b64encode(content).decode())


def _read_password(store):
    file = store.with_name(f"{store.stem.removesuffix('-trust')}.password")
    return file.read_text() if store.suffix == ".p12" else ""


def _read(store):
    if password := _read_password(store):
        return parse_pkcs12_certificates(store.read_bytes(), password)
    return keystores.parse_pem_certificates(store.read_bytes())
