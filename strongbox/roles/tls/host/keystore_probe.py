"""Reads the keystores and truststores on a host. No private key or password leaves the host."""

from __future__ import annotations

import subprocess
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.path_probes import read_path_state
from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.roles.tls.host.certificate_uses import CertificateUse, read_certificate_uses
from strongbox.roles.tls.host.renewal_attempts import read_renewal_attempt
from strongbox.roles.tls.host.revocation_file import HostRevocations, read_host_revocations

#: A file beside the stores, which records that the cluster's CA directory has a trust anchor.
CA_SIGNED = "ca-signed"
#: See `roles.tls.missed_renewals`.
MISSED_RENEWALS = "/etc/strongbox/missed-renewals"


@dataclass(frozen=True)
class StoreQuery:
    """The files to inspect for one keystore and its truststore.

    :param password: the password file; empty for PEM.
    :param new_key: the private key generated for a CSR to an external CA.
    :param others: the paths in the format that is not declared (PEM or PKCS#12), to detect leftover
        files.
    :param next_key: the private key generated for a certificate from the cluster's own CA.
    """

    keystore: str
    truststore: str
    password: str
    new_key: str
    others: list[str]
    next_key: str = ""


@dataclass(frozen=True)
class StoreReport:
    """A host's report on one keystore and its truststore: certificates and public keys in PEM,
    empty if missing or unreadable.

    :param key: the public key of the keystore's private key.
    :param new_key: the public key of the key that awaits an external CA's certificate.
    :param ca_marker: the text of the file `CA_SIGNED`; None if there is none.
    :param abandoned_key: whether an interrupted run left a key that it had generated.
    """

    keystore: bool = False
    chain: str = ""
    key: str = ""
    truststore: bool = False
    trusted: str = ""
    left_over: bool = False
    new_key: str = ""
    ca_marker: str | None = None
    abandoned_key: bool = False


@dataclass(frozen=True)
class HostStoresReport:
    """A host's report on all its keystores and truststores.

    :param stores: the report on each requested store, by base path.
    :param files: the owner and mode of each of their files that exists.
    :param all: the base paths of all stores that have a truststore in the same folders.
    :param missed_renewals: the lines of `MISSED_RENEWALS`.
    :param uses: the certificates of the clients of the host's services.
    :param renewal_attempt: see `read_renewal_attempt`.
    """

    stores: dict[str, StoreReport]
    files: dict[str, PathState]
    all: list[str]
    missed_renewals: tuple[str, ...] = ()
    revocations: HostRevocations = field(default_factory=HostRevocations)
    uses: tuple[CertificateUse, ...] = ()
    renewal_attempt: int = 0


def probe_stores(asked: dict[str, dict[str, Any]]) -> HostStoresReport:
    """Report the certificates, public keys and file permissions of a host's keystores and
    truststores.

    :param asked: the files to inspect (the fields of `StoreQuery`), by keystore path without
        suffix.
    """
    queries = {base: StoreQuery(**item) for base, item in asked.items()}
    paths = [
        path
        for query in queries.values()
        for path in (query.keystore, query.truststore, query.password)
        if path
    ]
    states = {path: replace(read_path_state(path), sha256="") for path in paths}
    folders = sorted({base.rpartition("/")[0] for base in queries})
    return HostStoresReport(
        {base: inspect_store(item) for base, item in queries.items()},
        {path: state for path, state in states.items() if state.kind is not PathKind.ABSENT},
        # Built from the folders as they were given, so that they compare equal to the base paths.
        sorted(
            f"{folder}/{path.name.rpartition('-trust.')[0]}"
            for folder in folders
            for path in Path(folder).glob("*-trust.*")
            if path.suffix in (".pem", ".p12")
        ),
        tuple(read_file_lines(MISSED_RENEWALS)),
        read_host_revocations(),
        read_certificate_uses(),
        read_renewal_attempt(),
    )


def inspect_store(asked: StoreQuery) -> StoreReport:
    key, trusted = (
        read_store_as_pem(path, asked.password) for path in (asked.keystore, asked.truststore)
    )
    marker = Path(asked.keystore).with_name(CA_SIGNED)
    return StoreReport(
        keystore=Path(asked.keystore).exists(),
        chain=extract_certificate_blocks(key),
        key=extract_public_key(key),
        truststore=Path(asked.truststore).exists(),
        trusted=extract_certificate_blocks(trusted),
        left_over=any(Path(path).exists() for path in asked.others),
        new_key=extract_public_key(read_store_as_pem(asked.new_key, "")),
        ca_marker=marker.read_text("ascii", "replace") if marker.is_file() else None,
        abandoned_key=Path(asked.next_key).is_file(),
    )


def read_store_as_pem(path: str, password: str) -> bytes:
    """Return a store file's contents as PEM; empty if the file is missing or its password is wrong.

    :param password: path of the PKCS#12 password file; empty for a PEM file.
    """
    if not Path(path).is_file():
        return b""
    if password:
        return run_openssl_or_empty("pkcs12", "-in", path, "-passin", f"file:{password}", "-nodes")
    return Path(path).read_bytes()


def extract_certificate_blocks(pem: bytes) -> str:
    """Return only the certificate blocks of PEM data, never a key.

    A truncated block is kept too, because it makes the store unusable for Java.
    """
    lines, in_certificate = [], False
    for line in pem.decode("ascii", "replace").splitlines(keepends=True):
        if "-BEGIN " in line:
            in_certificate = "-BEGIN CERTIFICATE-" in line
        lines += [line] if in_certificate else []
        in_certificate = in_certificate and "-END " not in line
    return "".join(lines)


def extract_public_key(pem: bytes) -> str:
    return (
        run_openssl_or_empty("pkey", "-pubout", given=pem).decode()
        if b"PRIVATE KEY-----" in pem
        else ""
    )


def run_openssl_or_empty(*words: str, given: bytes = b"") -> bytes:
    """Run openssl and return its standard output; empty if it fails."""
    result = subprocess.run(
        ["openssl", *words],
        input=given,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        check=False,
        timeout=30,
    )
    return b"" if result.returncode else result.stdout
