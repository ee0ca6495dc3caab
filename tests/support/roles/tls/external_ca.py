"""Certificates from an external CA, for several test files."""

from dataclasses import replace
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.pki import certificate_profiles, keystores, private_keys
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.external_ca import ExternalCaExchange
from strongbox.pki.private_keys import KeyType
from strongbox.roles.tls.keystore_diff import DesiredStore, ObservedStore
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, pem
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_authority

LONG_AGO = NOW - 100 * DAY
ROOT = signing_ca.root("Bank root", LONG_AGO)
ISSUING = ROOT.subordinate("Bank issuing", LONG_AGO)
OWN, OWN_KEY = make_authority(CaName.CLIENTS)
OWN_ONLY = (OWN.certificate,)
SPEC = certificate_profiles.broker_client_listener(
    CLUSTER, "kafka1", ["10.0.0.1"], ["lb.bank.test"]
)
FOLDER = Path("ca/payments/external")


def request(key, spec=SPEC):
    builder = x509.CertificateSigningRequestBuilder().subject_name(spec.subject)
    names = x509.SubjectAlternativeName(spec.subject_alt_names)
    made = builder.add_extension(names, False).sign(key, hashes.SHA256())
    return made.public_bytes(Encoding.PEM)


def wanted(answer=b"", asked=b"", **changes):
    outside = ExternalCaExchange(FOLDER, "kafka1", (ROOT.root,), request=asked, answer=answer)
    return DesiredStore(
        SPEC, OWN.certificate, OWN_ONLY, OWN_ONLY, YEAR, 1 / 3,
        external=replace(outside, **changes),
    )  # fmt: skip


def store(key, chain, new=None):
    return ObservedStore(
        True, keystores.parse_pem_certificates(chain), private_keys.spki_sha256(key), True,
        (OWN.certificate,),
        new_spki_sha256=private_keys.spki_sha256(new) if new else "",
    )  # fmt: skip


KEY, NEW_KEY = (
    private_keys.generate_private_key(KeyType.EC_P256),
    private_keys.generate_private_key(KeyType.EC_P256),
)
ASKED = request(NEW_KEY)
GOOD = ISSUING.sign(ASKED, NOW)
INTERMEDIATE = ISSUING.certificate
# In use, and due for renewal.
PRESENT = ISSUING.sign(request(KEY), NOW - 300 * DAY, days=301)
IN_USE = store(KEY, pem(PRESENT, INTERMEDIATE), NEW_KEY)


def _plain(issuer, *more):
    """Return a CA without key usages, as `openssl req -x509` makes them."""
    name, key = (
        signing_ca._name("Plain" if issuer else "Plain root"),
        private_keys.generate_private_key(KeyType.EC_P256),
    )
    builder = signing_ca._builder(name, key.public_key(), issuer, LONG_AGO, 900)
    for item in (x509.BasicConstraints(True, None), *more):
        builder = builder.add_extension(item, True)
    made = builder.sign(issuer.key if issuer else key, hashes.SHA256())
    return signing_ca.Signer(key, (made, *(issuer.chain if issuer else ())))
