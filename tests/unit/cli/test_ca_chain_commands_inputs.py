"""`strongbox ca import` finds the path in what a PKI team returns, or says what to ask for."""

# ruff: noqa: F811

import subprocess
import warnings
from ipaddress import ip_network
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs7,
)

from strongbox.operator_io.certificate_parser import CertificateFileError, read_certificates
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.external_ca import ExternalCaError
from strongbox.roles.tls import ca_chain
from tests.support.cli.ca_chain import (  # noqa: F401
    CA,
    cluster,
    csr,
    refused,
    run_ca,
    save_response,
)
from tests.support.pki.ca_directory import load
from tests.support.pki.company_ca import (
    ANY_DEPTH,
    DAY,
    ISSUING,
    NOW,
    ROOT,
    CompanyCa,
    printable,
    reverse,
)
from tests.support.pki.tls import pem

FORMER_ROOT = CompanyCa("CN=Former root")
LEAF = CompanyCa("CN=Kafka", ISSUING)
FIRST, SECOND, THIRD = LEAF.chain


def _der(certificate):
    return certificate.public_bytes(Encoding.DER)


def _p7b(*certificates):
    return pkcs7.serialize_certificates([*certificates], Encoding.DER)


def _stored():
    return load(CA).get_generation(CaName.CLUSTER, 1).chain


_FILES = {
    "PKCS#7 in DER": lambda: _p7b(FIRST),
    "PKCS#7 in BER": lambda: b"\x30\x80" + _p7b(FIRST)[4:] + b"\0\0",
    "PKCS#7 and PEM": lambda: pkcs7.serialize_certificates([FIRST], Encoding.PEM) + pem(SECOND),
    "UTF-16": lambda: pem(*LEAF.chain).decode().encode("utf-16"),
    "copy a+b": lambda: pem(*LEAF.chain) + b"\x1a",
    "marks of UTF-8": lambda: b"".join(pem(it).decode().encode("utf-8-sig") for it in LEAF.chain),
    "no-break spaces": lambda: pem(*LEAF.chain).replace(b"\n", "\xa0\r\n".encode()),
}


@pytest.mark.parametrize("form", _FILES)
def test_joined_and_windows_files_are_read(form):
    count = {"PKCS#7 in DER": 1, "PKCS#7 in BER": 1, "PKCS#7 and PEM": 2}.get(form, 3)
    assert read_certificates(_FILES[form]()) == LEAF.chain[:count]


@pytest.mark.parametrize(
    "content",
    [
        lambda: pem(FIRST, SECOND) + _der(THIRD),
        lambda: _der(FIRST) + pem(SECOND, THIRD),
        lambda: _der(FIRST) + _der(SECOND),
        lambda: _p7b(FIRST) + _p7b(SECOND),
        lambda: _p7b(FIRST) + pem(SECOND),
        lambda: _der(FIRST)[:-9],
        lambda: _der(FIRST).replace(b"\xa0\3\2\1\2", b"\xa0\3\2\1\7"),
        lambda: pem(FIRST) + pem(SECOND).decode().encode("utf-16"),
        lambda: b"\xfe\xed\xfe\xed\0\0\0\2" + _der(FIRST),
    ],
)
def test_other_binary_file_is_refused_and_never_read_in_part(content):
    with pytest.raises(CertificateFileError, match=r"is neither PEM .* converted to PEM"):
        read_certificates(content())


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (lambda: pem(FIRST) + pem(SECOND)[:-40], "damaged certificate"),
        (lambda: pem(FIRST).decode().encode("utf-16") + pem(SECOND), "joins UTF-16 and other"),
    ],
)
def test_unreadable_file_is_named(content, message):
    with pytest.raises(CertificateFileError, match=message):
        read_certificates(content())


def test_crl_is_named_and_hides_no_certificate():
    builder = x509.CertificateRevocationListBuilder(ROOT.subject, NOW, NOW + DAY)
    crl = builder.sign(ROOT.key, hashes.SHA256())
    as_pem = crl.public_bytes(Encoding.PEM)
    for data in (_der(crl), as_pem, as_pem.replace(b"X509 CRL", b"CERTIFICATE")):
        with pytest.raises(CertificateFileError, match="holds a CRL and no certificate"):
            read_certificates(data)
    assert read_certificates(as_pem + pem(FIRST)) == (FIRST,)


def _without_key_ids(subject, signer):
    builder = x509.CertificateBuilder(
        signer.subject,
        subject.subject,
        subject.public_key(),
        1,
        NOW - DAY,
        NOW + DAY,
    )
    return builder.add_extension(ANY_DEPTH, True).sign(signer.key, hashes.SHA256())


_DETOURS = {
    "cross-signed by an absent root": lambda: FORMER_ROOT.sign(ISSUING)[:1],
    "the root, cross-signed": lambda: FORMER_ROOT.sign(ROOT),
    "CAs that certify each other": lambda: (
        FORMER_ROOT.sign(ISSUING)[0],
        ISSUING.sign(FORMER_ROOT)[0],
    ),
    "other keys of the same names": lambda: CompanyCa("CN=Bank issuing CA", CompanyCa()).chain,
    "a key rollover without identifiers": lambda: [_without_key_ids(ROOT, CompanyCa())],
}


@pytest.mark.parametrize("detour", _DETOURS)
def test_path_is_found_among_other_certificates(detour):
    others = [*_DETOURS[detour](), *ISSUING.chain]
    assert ca_chain.list_paths_to_roots(FIRST, others, NOW)[0] == LEAF.chain


@pytest.mark.parametrize(
    ("others", "message"),
    [
        (
            lambda: [FORMER_ROOT.sign(ISSUING)[0], SECOND],
            "Former root is missing.*On another path.*Bank root is missing",
        ),
        (lambda: [SECOND, *CompanyCa().chain], r"several keys.*key identifier is \w\w:"),
        (lambda: [SECOND, ISSUING.sign(ROOT)[0]], "missing.*self-signed root"),
        (lambda: ROOT.sign(ISSUING, subject=printable), "encodes its issuer"),
    ],
)
def test_missing_issuer_is_described(others, message):
    with pytest.raises(ExternalCaError, match=message):
        ca_chain.list_paths_to_roots(FIRST, others(), NOW)


def test_search_ends_among_cas_that_all_certify_each_other():
    key = ec.generate_private_key(ec.SECP256R1())
    cas = [ISSUING, *(CompanyCa(f"CN={number}", key=key) for number in range(7))]
    others = [one.sign(other)[0] for one in cas for other in cas if one is not other]
    with pytest.raises(ExternalCaError, match="in too many ways"):
        ca_chain.list_paths_to_roots(FIRST, others, NOW)


def _constraints(*names):
    """Return name constraints that permit these pairs of DER tag and content."""

    def encode(tag, content):
        return bytes([tag, len(content)]) + content

    subtrees = b"".join(encode(0x30, encode(*it)) for it in names)
    return x509.UnrecognizedExtension(
        x509.NameConstraints.oid, encode(0x30, encode(0xA0, subtrees))
    )


def test_import_takes_the_usable_path_and_ignores_what_it_does_not_need(cluster):
    chain = ISSUING.sign(csr())
    too_short = FORMER_ROOT.sign(ISSUING, x509.BasicConstraints(True, 0))
    malformed = ROOT.sign(FORMER_ROOT, _constraints((0x87, b"")))[0]
    expired = ISSUING.sign(csr(), days=-1, age=2)[0]
    output = run_ca(cluster, *save_response(expired, malformed, *too_short, *chain))
    assert _stored() == chain and "ignored, as no chain needs it: signed: CN=Former root" in output


@pytest.mark.parametrize("option", ["-sha1", "-set_serial 0"])
def test_old_root_is_imported_without_pythons_warning(cluster, option):
    root = CompanyCa(key=rsa.generate_private_key(65537, 2048))
    Path("key").write_bytes(
        root.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    )
    command = f"openssl req -x509 -key key -addext authorityKeyIdentifier=none {option} -subj"
    old = subprocess.check_output([*command.split(), "/CN=Bank root"])
    Path("signed").write_bytes(pem(root.sign(csr())[0]) + old)
    with warnings.catch_warnings(record=True) as shown:
        warnings.simplefilter("always")
        run_ca(cluster, "import", "-y", "signed")
    assert not [it for it in shown if "serial" in str(it.message)]


def test_listener_may_not_trust_the_root_of_the_other_path(cluster):
    listener = {"port": 9097, "issuers": "corporate", "applications": {"shop": "CN=shop"}}
    cluster.write(kafka_listeners={"COMPANY": listener | {"auth": "certificate"}})
    Path("corporate").write_bytes(pem(*FORMER_ROOT.chain))
    words = save_response(*ISSUING.sign(csr()), *FORMER_ROOT.sign(ISSUING))
    assert "trusts CN=Former root, which is above" in refused(cluster, *words)


_MALFORMED = [
    ("empty name constraints, which AD CS adds", [(0x82, b"test"), (0x87, b""), (0x86, b"")]),
    ("empty name constraint '' for URIs", [(0x82, b""), (0x86, b"")]),
    ("IP constraint that is not a network", [(0x87, bytes([10, 0, 0, 1, 255, 0, 0, 0]))]),
    ("IP constraint that is not a network", [(0x87, bytes([10, 0, 0, 0, 255, 0, 255, 0]))]),
    ("a malformed name or extension: ask", [(0xA3, b"\x30\0")]),
]


def test_malformed_constraints_are_named_in_the_response_and_above_it(cluster):
    for message, names in _MALFORMED:
        above = CompanyCa("CN=Servers", ROOT, _constraints(*names))
        for chain in (ISSUING.sign(csr(), _constraints(*names)), above.sign(csr())):
            output = refused(cluster, *save_response(*chain, *ISSUING.sign(csr("clients-g1"))))
            assert message in output and "for DNS names" not in output


def test_repeated_extension_is_named(cluster):
    other = x509.UnrecognizedExtension(x509.ObjectIdentifier("2.5.29.99"), b"\x30\0")
    signed = _der(ISSUING.sign(csr(), other)[0])
    Path("signed").write_bytes(signed.replace(b"\6\3\x55\x1d\x63", b"\6\3\x55\x1d\x13"))
    assert "has the extension 2.5.29.19 twice" in refused(cluster, "import", "signed")


def test_advice_for_another_key_identifier_works(cluster):
    changes = x509.SubjectKeyIdentifier(bytes(20)), x509.BasicConstraints(True, 1)
    output = refused(cluster, *save_response(*ISSUING.sign(csr(), *changes)))
    assert "ask for a different subject, with path length 1" in output
    run_ca(cluster, *save_response(*ISSUING.sign(csr(), *changes, subject=reverse)))


def test_new_request_is_advised_only_if_it_can_help(cluster):
    no_addresses = x509.NameConstraints(None, [x509.IPAddress(ip_network("0.0.0.0/0"))])
    above = CompanyCa("CN=Servers", ROOT, no_addresses)
    for chain, can_help in (
        (ISSUING.sign(csr(), no_addresses), True),
        (above.sign(csr()), False),
        (above.sign(csr(), no_addresses), False),
    ):
        output = refused(cluster, *save_response(*chain))
        assert ("a new `strongbox ca request`" in output) == can_help
        assert ("signed by a CA that permits these names" in output) != can_help
