"""A certificate signing request, for several test files."""

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.pki import certificate_profiles, private_keys
from strongbox.pki.private_keys import KeyType

SPEC = certificate_profiles.broker_client_listener(
    "payments", "kafka1.bank.test", ["10.0.0.1", "8.8.8.8"]
)


def request(spec):
    names = x509.SubjectAlternativeName(spec.subject_alt_names)
    asked = x509.CertificateSigningRequestBuilder().subject_name(spec.subject)
    asked = asked.add_extension(names, False).sign(
        private_keys.generate_private_key(KeyType.EC_P256), hashes.SHA256()
    )
    return asked.public_bytes(Encoding.PEM)
