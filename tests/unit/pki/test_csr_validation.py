"""A host cannot choose what an external CA signs."""

import re
from base64 import encodebytes

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import AttributeOID, ExtendedKeyUsageOID

from strongbox.pki import private_keys
from strongbox.pki.csr_validation import UndeclaredCsrError, encode_declared_csr
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.plan import decide_keystore_action
from tests.support.pki.signing_ca import pem
from tests.support.pki.tls import NOW, rsa_key
from tests.support.roles.tls.external_ca import IN_USE, ISSUING, NEW_KEY, SPEC, wanted

NAMES = SPEC.subject_alt_names
TEMPLATE = x509.ObjectIdentifier("1.3.6.1.4.1.311.20.2")  # selects a template in AD CS


def csr(*extensions, subject=SPEC.subject, names=NAMES, key=NEW_KEY, attribute=None):
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    for extension in (*([x509.SubjectAlternativeName(names)] if names else []), *extensions):
        builder = builder.add_extension(extension, False)
    if attribute:
        builder = builder.add_attribute(attribute, b"dns=login.bank.test")
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)


def with_broken_signature():
    der = x509.load_pem_x509_csr(csr()).public_bytes(Encoding.DER)
    body = encodebytes(der[:-1] + bytes([der[-1] ^ 1]))
    return b"-----BEGIN CERTIFICATE REQUEST-----\n%s-----END CERTIFICATE REQUEST-----\n" % body


ANOTHER_NAME = csr(names=[*NAMES, x509.DNSName("login.bank.test")])
REFUSED = {
    "requests the SANs login.bank.test": ANOTHER_NAME,
    "requests the SANs ceo@bank.test": csr(names=[*NAMES, x509.RFC822Name("ceo@bank.test")]),
    r"requests the SANs \x1b[2J": csr(names=[*NAMES, x509.DNSName("\x1b[2J")]),
    "lacks the SANs": csr(names=[]),
    "has the subject CN=login": csr(subject=x509.Name.from_rfc4514_string("CN=login")),
    "BasicConstraints(ca=True": csr(x509.BasicConstraints(True, None)),
    "key_cert_sign=True": csr(x509.KeyUsage(True, *[False] * 4, True, *[False] * 3)),
    "codeSigning": csr(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING])),
    TEMPLATE.dotted_string: csr(x509.UnrecognizedExtension(TEMPLATE, b"\x0c\x05SubCA")),
    "has the attributes": csr(attribute=AttributeOID.UNSTRUCTURED_NAME),
    "not for a key of the type": csr(key=rsa_key()),
    "not signed by its own key": with_broken_signature(),
    "more than one PEM block": csr() + ANOTHER_NAME,
    "not a valid PKCS#10 request": csr()[:200],
}


@pytest.mark.parametrize("why", REFUSED)
def test_csr_that_differs_from_the_declared_one_is_refused(why):
    with pytest.raises(UndeclaredCsrError, match=re.escape(why)):
        encode_declared_csr(REFUSED[why], SPEC)


@pytest.mark.parametrize("why", REFUSED)
def test_saved_csr_that_differs_from_the_declared_one_is_regenerated(why):
    seen = ObservedStore(new_spki_sha256=private_keys.spki_sha256(NEW_KEY))
    assert decide_keystore_action(seen, wanted(asked=REFUSED[why]), NOW).request


def test_data_surrounding_the_csr_is_not_sent_to_the_ca():
    request = csr(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]))
    hidden = b"".join(ANOTHER_NAME.splitlines(keepends=True)[1:-1])  # some CAs accept bare base64
    assert encode_declared_csr(hidden + b"\n" + request + b"more", SPEC) == request


@pytest.mark.parametrize("request_", [csr(), ANOTHER_NAME], ids=["declared", "added"])
def test_undeclared_sans_of_a_signed_certificate_are_named(request_):
    answer = pem(ISSUING.sign(request_, NOW), ISSUING.certificate)
    decision = decide_keystore_action(IN_USE, wanted(answer), NOW)
    named = "with the undeclared SANs DNS:login.bank.test" in str(decision.findings[-1])
    assert decision.signed and named == (request_ is ANOTHER_NAME)
