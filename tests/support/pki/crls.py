"""Builds CRLs, also those that no real CA would issue."""

import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from strongbox.pki.certificate_profiles import build_subject

NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)


def make_entry(serial, reason=None, critical=None):
    builder = x509.RevokedCertificateBuilder(serial, NOW)
    if reason:
        builder = builder.add_extension(x509.CRLReason(x509.ReasonFlags(reason)), False)
    return (builder.add_extension(critical, True) if critical else builder).build()


class CrlIssuer:
    def __init__(self, name="Bank", parent=None, key=None, serial=None, extensions=()):
        self.key = key or ec.generate_private_key(ec.SECP256R1())
        self.name, serial = build_subject(name, "bank"), serial or x509.random_serial_number()
        signer = parent or self
        builder = x509.CertificateBuilder(
            signer.name, self.name, self.key.public_key(), serial, NOW - 30 * DAY, NOW + 3000 * DAY,
        ).add_extension(x509.BasicConstraints(True, None), True)  # fmt: skip
        for extension in extensions:
            builder = builder.add_extension(extension, False)
        self.certificate = builder.sign(signer.key, hashes.SHA256())
        self.pem = self.certificate.public_bytes(Encoding.PEM)

    def write_keystore(self, file, serial, with_ca=True):
        """Write the key and certificate of a client."""
        key = ec.generate_private_key(ec.SECP256R1())
        builder = x509.CertificateBuilder(
            self.name, build_subject("branch", "bank"), key.public_key(), serial, NOW - DAY,
            NOW + 30 * DAY,
        )  # fmt: skip
        leaf = builder.sign(self.key, hashes.SHA256()).public_bytes(Encoding.PEM)
        private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        file.write_bytes(private + leaf + (self.pem if with_ca else b""))
        return file

    def crl(self, *serials, age=0, number=1, extension=None, encoding=Encoding.PEM, others=()):
        """Return a CRL that is *age* days old, and current for two days.

        :param serials: numbers, or results of `make_entry`.
        :param others: extensions that are not critical.
        """
        revoked = [make_entry(it) if isinstance(it, int) else it for it in serials]
        builder = x509.CertificateRevocationListBuilder(
            self.name, NOW - age * DAY, NOW + (2 - age) * DAY, [], revoked
        )
        for other in others if number is None else (x509.CRLNumber(number), *others):
            builder = builder.add_extension(other, False)
        if extension:
            builder = builder.add_extension(extension, True)
        return builder.sign(self.key, hashes.SHA256()).public_bytes(encoding)

    def delta(self, *serials, base, **options):
        return self.crl(*serials, extension=x509.DeltaCRLIndicator(base), **options)
