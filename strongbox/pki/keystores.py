"""Encodes and parses keystores and truststores in PEM and PKCS#12.

The stores are for Java, OpenSSL and librdkafka. PEM stores have no password. PKCS#12 stores use
PBES2 with AES-256, and their key has the store's password, as ZooKeeper accepts only one. Java sees
a PKCS#12 file of plain certificates as an empty truststore, so each certificate carries the
attribute that makes it a trusted entry.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import PurePosixPath

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    KeySerializationEncryption,
    PrivateFormat,
    pkcs12,
)

from strongbox.operator_io.certificate_parser import CertificateFileError, read_certificates
from strongbox.operator_io.text import decode_text
from strongbox.pki.certificate_profiles import IssuedLeaf, get_common_name
from strongbox.pki.private_keys import private_key_to_pem

ALIAS = "strongbox"
# Few rounds suffice, as passwords have 192 random bits, and Java reads a store again at each
# renewal.
_ROUNDS = 10_000
# The password of a truststore in transit. Not a secret: it protects only public certificates.
_TRANSIT_PASSWORD = "public certificates"  # noqa: S105
# A shell script that runs a command if the first certificate in a file is for a private key. Its
# arguments are the key, that file and the command.
_IF_KEY_MATCHES = (
    'own=$(openssl pkey -in "$0" -pubout) && signed=$(openssl x509 -in "$1" -noout -pubkey) '
    '|| exit; [ "$own" = "$signed" ] || { echo "the new certificate is not for the key $0, which '
    'changed during the run, so it was not installed" >&2; exit 1; }; shift; exec "$@"'
)


class StoreType(StrEnum):
    PEM = "pem"
    PKCS12 = "pkcs12"


class StoreError(Exception):
    """A keystore or truststore cannot be read. The message is one line, without the store's
    content.
    """


def generate_store_password() -> str:
    """Return 192 random bits as 32 characters of base64url, which are safe in properties files and
    on stdin.
    """
    return secrets.token_urlsafe(24)


def encode_truststore_for_upload(
    store_type: StoreType, trusted: Sequence[x509.Certificate]
) -> bytes:
    """Encode a truststore for upload to a host. For PKCS#12, `truststore_import_command` then sets
    the host's password.
    """
    if store_type is StoreType.PEM:
        return encode_pem_certificates(trusted)
    return encode_pkcs12_truststore(trusted, _TRANSIT_PASSWORD)


def truststore_import_command(java: str, password_file: str, source: str, target: str) -> list[str]:
    """Return the keytool command that copies an uploaded PKCS#12 truststore under the host's store
    password.

    That password stays on the host. It never changes, as running processes keep the one that they
    started with.
    """
    return [
        str(PurePosixPath(java).with_name("keytool")), "-importkeystore", "-noprompt",
        "-srckeystore", source, "-srcstoretype", "PKCS12", "-srcstorepass", _TRANSIT_PASSWORD,
        "-destkeystore", target, "-deststoretype", "PKCS12", "-deststorepass:file", password_file,
    ]  # fmt: skip


def pem_to_pkcs12_command(password_file: str, pem: str, target: str) -> list[str]:
    """Return the openssl command that converts a PEM keystore to PKCS#12 with the host's store
    password.
    """
    return [
        "openssl", "pkcs12", "-export", "-in", pem, "-name", ALIAS, "-out", target,
        "-passout", f"file:{password_file}", "-iter", str(_ROUNDS),
        "-keypbe", "AES-256-CBC", "-certpbe", "AES-256-CBC", "-macalg", "SHA256",
    ]  # fmt: skip


def key_awaiting_cert_path(base: str) -> str:
    """Return the path on the host of a store's key that awaits an external CA's certificate."""
    return f"{base}-new.key"


def next_key_path(base: str) -> str:
    """Return the path on the host of a store's key while the cluster's own CA certifies it.

    It is not `key_awaiting_cert_path`, so that a CSR that waits for an external CA keeps its key.
    """
    return f"{base}-next.key"


def assemble_keystore_command(password_file: str, key: str, chain: str, target: str) -> list[str]:
    """Return the command that builds a keystore from a key generated on the host and its signed
    chain. It fails if the chain's first certificate is for another key.

    :param password_file: empty for a PEM store.
    """
    if password_file:
        build = [*pem_to_pkcs12_command(password_file, chain, target), "-inkey", key]
    else:
        build = ["sh", "-c", 'cat "$0" "$1" >"$2"', key, chain, target]
    return ["sh", "-c", _IF_KEY_MATCHES, key, chain, *build]


def encode_pem_keystore(leaf: IssuedLeaf) -> bytes:
    """Encode a private key (PKCS#8) and its certificate as one PEM file, for a client bundle.

    A host's key is never here: see `assemble_keystore_command`.
    """
    return private_key_to_pem(leaf.key) + encode_pem_certificates([leaf.certificate])


def encode_pem_certificates(certificates: Iterable[x509.Certificate]) -> bytes:
    return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in certificates)


def _pkcs12_encryption(password: str) -> KeySerializationEncryption:
    return (
        PrivateFormat.PKCS12.encryption_builder()
        .kdf_rounds(_ROUNDS)
        .key_cert_algorithm(pkcs12.PBES.PBESv2SHA256AndAES256CBC)
        .hmac_hash(hashes.SHA256())
        .build(password.encode())
    )


def encode_pkcs12_keystore(leaf: IssuedLeaf, password: str) -> bytes:
    return pkcs12.serialize_key_and_certificates(
        ALIAS.encode(), leaf.key, leaf.certificate, None, _pkcs12_encryption(password)
    )


def encode_pkcs12_truststore(certificates: Iterable[x509.Certificate], password: str) -> bytes:
    entries = [
        pkcs12.PKCS12Certificate(certificate, _truststore_alias(certificate).encode())
        for certificate in certificates
    ]
    return pkcs12.serialize_java_truststore(entries, _pkcs12_encryption(password))


def _truststore_alias(certificate: x509.Certificate) -> str:
    # Java compares aliases in lower case, and two entries with one alias become one.
    name = get_common_name(certificate.subject).lower().replace(" ", "-")
    return f"{name}-{certificate_fingerprint(certificate)[:8]}"


def certificate_fingerprint(certificate: x509.Certificate) -> str:
    """Return the SHA-256 digest of the certificate's DER encoding, in lower-case hex."""
    return hashlib.sha256(certificate.public_bytes(Encoding.DER)).hexdigest()


def certificate_fingerprints(certificates: Iterable[x509.Certificate]) -> frozenset[str]:
    return frozenset(certificate_fingerprint(certificate) for certificate in certificates)


def parse_pem_certificates(data: bytes) -> tuple[x509.Certificate, ...]:
    """Return the certificates in PEM data in order, ignoring any private key. Raise StoreError if
    none is readable.
    """
    try:
        _, begin, rest = decode_text(data, "replace").partition("-----BEGIN CERTIFICATE-----")
        if begin:
            return tuple(x509.load_pem_x509_certificates(f"{begin}{rest}".encode()))
    except ValueError:
        raise StoreError("holds a damaged certificate") from None
    raise StoreError("holds no certificate")


def parse_certificates_any_format(data: bytes) -> tuple[x509.Certificate, ...]:
    """Return the certificates of a file from a CA, in any format of `read_certificates`."""
    try:
        return read_certificates(data)
    except CertificateFileError as error:
        raise StoreError(str(error)) from None


@dataclass(frozen=True)
class StorePaths:
    """The paths of a store's files. ``password`` is set only for PKCS#12."""

    keystore: str
    truststore: str
    password: str = ""

    def all_paths(self) -> list[str]:
        return [path for path in (self.keystore, self.truststore, self.password) if path]


def build_store_paths(base: str, store_type: StoreType) -> StorePaths:
    """Return a store's file paths: the *base* ``…/internal`` gives ``internal.pem``,
    ``internal-trust.pem`` and so on.
    """
    if store_type is StoreType.PEM:
        return StorePaths(f"{base}.pem", f"{base}-trust.pem")
    return StorePaths(f"{base}.p12", f"{base}-trust.p12", f"{base}.password")
