"""Builds CRLs, also those that no real CA would issue."""

import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.roles.tls.pki.certificate_profiles import build_subject

NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)


class CrlIssuer:
    def __init__(self, name="Bank", parent=None):
        self.key, self.name = ec.generate_private_key(ec.SECP256R1()), build_subject(name, "bank")
        signer = parent or self
        builder = x509.CertificateBuilder(
            signer.name, self.name, self.key.public_key(), x509.random_serial_number(),
            NOW - 30 * DAY, NOW + 3000 * DAY,
        ).add_extension(x509.BasicConstraints(True, None), True)  # fmt: skip
        self.certificate = builder.sign(signer.key, hashes.SHA256())
        self.pem = self.certificate.public_bytes(Encoding.PEM)

    def crl(self, *serials, age=0, number=1, extension=None, encoding=Encoding.PEM):
        """Return a CRL that is *age* days old, and current for two days."""
        revoked = [x509.RevokedCertificateBuilder(it, NOW).build() for it in serials]
        builder = x509.CertificateRevocationListBuilder(
            self.name, NOW - age * DAY, NOW + (2 - age) * DAY, [], revoked
        ).add_extension(x509.CRLNumber(number), False)
        if extension:
            builder = builder.add_extension(extension, True)
        return builder.sign(self.key, hashes.SHA256()).public_bytes(encoding)
