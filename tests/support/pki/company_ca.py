"""A two-level corporate PKI that signs subordinate CAs, as products do by default or by mistake."""

import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.name import _ASN1Type

from strongbox.pki.certificate_profiles import build_key_usage

NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)
ANY_DEPTH = x509.BasicConstraints(True, None)
_CRITICAL = (x509.BasicConstraints, x509.KeyUsage, x509.NameConstraints, x509.UnrecognizedExtension)


def printable(name, kind="PrintableString"):
    return x509.Name([x509.NameAttribute(it.oid, it.value, _ASN1Type[kind]) for it in name])


def reverse(name):
    return x509.Name(name.rdns[::-1])


class CompanyCa:
    """A root or, with a parent, an intermediate CA. `chain` ends with the root."""

    def __init__(self, name="CN=Bank root", parent=None, *changes, key=None, days=3000):
        self.key = key or ec.generate_private_key(ec.SECP384R1())
        self.subject = x509.Name.from_rfc4514_string(name)
        self.public_key, self.extensions, self.chain = self.key.public_key, (), ()
        self.chain = (parent or self).sign(self, *changes, days=days)

    def sign(self, request, *changes, subject=lambda it: it, days=730, age=1):
        """Return the chain for a CSR or certificate, with *changes* replacing its extensions."""
        key, builder = request.public_key(), x509.CertificateBuilder()
        builder = builder.subject_name(subject(request.subject)).issuer_name(self.subject)
        builder = builder.public_key(key).serial_number(x509.random_serial_number())
        builder = builder.not_valid_before(NOW - age * DAY).not_valid_after(NOW + days * DAY)
        extensions = [
            ANY_DEPTH,
            build_key_usage(None),
            x509.SubjectKeyIdentifier.from_public_key(key),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()),
            *(it.value for it in request.extensions),
            *changes,
        ]
        not_critical = [it.value for it in request.extensions if not it.critical]
        for item in {it.oid: it for it in extensions}.values():
            is_critical = isinstance(item, _CRITICAL) and item not in not_critical
            builder = builder.add_extension(item, is_critical)
        digest = hashes.SHA256() if hasattr(self.key, "key_size") else None
        return (builder.sign(self.key, digest), *self.chain)


ROOT = CompanyCa()
ISSUING = CompanyCa("CN=Bank issuing CA", ROOT)
