"""The cluster folder's copy of the clients' revoked certificates, in the trust anchor.

Hosts have the same entries (`host.revocation_file`), and each copy restores the others. Lists in
the CA directory count too, and need no signature, as writing to them grants no access.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from cryptography import x509

from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.links import refuse_links
from strongbox.operator_io.text import decode_text
from strongbox.pki import revoked_clients
from strongbox.pki.certificate_profiles import BACKDATED, CLOCK_SKEW, infer_backdating
from strongbox.pki.host.revocation_entry import RevocationEntry, parse_revocation_entry
from strongbox.pki.trust_anchor import TrustError

#: The list of earlier releases, and the name of this clone's own list in `_LOCAL`.
FILE = "revoked-certificates.txt"
_LOCAL = ".local"
_MAX_MIB = 8
# Both sides of a merge conflict count.
_IGNORED = re.compile(r"$|#|[<=>|]{7}")
_SERVER = re.compile(r"CN=[^,]+,OU=(brokers|controllers|workers),O=[^,]+")


class RevokedCertificatesError(OperatorError):
    """The list of revoked certificates cannot be read or written."""


def infer_issue_time(not_before: int, not_after: int, subject: str = "") -> int:
    """Return when the cluster issued a certificate, as ClientCertificate.java does.

    The start of validity does not order certificates: all that a CA issues in its first hour have
    the same. If the CA's expiry cut the lifetime short, the result may be too early, but is never
    too late.
    """
    backdated = CLOCK_SKEW if _SERVER.fullmatch(subject) else BACKDATED
    return not_before + infer_backdating(not_after - not_before, backdated).seconds


def identify_certificate(certificate: x509.Certificate) -> tuple[str, str, int]:
    """Return the subject, serial and issue time, which are `RevocationEntry.revokes`' arguments."""
    validity = (certificate.not_valid_before_utc, certificate.not_valid_after_utc)
    start, end = (int(time.timestamp()) for time in validity)
    subject = certificate.subject.rfc4514_string()
    issued = infer_issue_time(start, end, subject)
    return subject, f"{certificate.serial_number:x}", issued


def is_certificate_revoked(
    certificate: x509.Certificate, entries: Iterable[RevocationEntry | None]
) -> bool:
    """Whether an entry revokes this certificate from one of the cluster's CAs."""
    identity = identify_certificate(certificate)
    return any(entry and entry.revokes(*identity) for entry in entries)


def load_revoked_certificates(folder: Path) -> dict[int, RevocationEntry | None]:
    """Return the entries in a CA folder's list by line number, with None for an invalid line."""
    lines = enumerate(map(str.strip, _read_text(folder / FILE).split("\n")), 1)
    return {at: parse_revocation_entry(line) for at, line in lines if not _IGNORED.match(line)}


def list_known_revocations(folder: Path, anchor: Path) -> set[RevocationEntry]:
    """Return the valid entries of all lists, also those from `remember_revocations`."""
    entries = (
        *map(parse_revocation_entry, _read_anchored_lines(anchor)),
        *load_revoked_certificates(folder).values(),
        *load_revoked_certificates(folder / _LOCAL).values(),
    )
    return {entry for entry in entries if entry}


def remember_revocations(folder: Path, entries: Iterable[RevocationEntry]) -> None:
    """Keep the hosts' entries where Git ignores them, so that this clone renews no revoked bundle
    before it has pulled them. They never go back to a host.
    """
    local = folder / _LOCAL
    refuse_links(folder, local, RevokedCertificatesError)
    try:
        local.mkdir(mode=0o755, exist_ok=True)
        atomic_write.write_atomically(local / ".gitignore", b"*\n", 0o644)
        known = filter(None, load_revoked_certificates(local).values())
        text = "".join(sorted(f"{entry}\n" for entry in {*entries, *known}))
        atomic_write.write_atomically(local / FILE, text.encode(), 0o644)
    except OSError as error:
        raise RevokedCertificatesError(
            f"{local} cannot be written ({error.strerror}): run `git pull`"
        ) from None


def add_revoked_certificates(anchor: Path, entries: Iterable[RevocationEntry]) -> None:
    """Add the entries that the trust anchor lacks."""
    lines = _read_anchored_lines(anchor).union(map(str, entries))
    try:
        revoked_clients.write_anchored_revocations(anchor, revoked_clients.CERTIFICATES, lines)
    except TrustError as error:
        raise RevokedCertificatesError(str(error)) from None


def locate_revoked_certificates(anchor: Path) -> Path:
    return revoked_clients.locate_anchored_revocations(anchor, revoked_clients.CERTIFICATES)


def _read_anchored_lines(anchor: Path) -> set[str]:
    try:
        return revoked_clients.read_anchored_revocations(anchor, revoked_clients.CERTIFICATES)
    except TrustError as error:
        raise RevokedCertificatesError(str(error)) from None


def _read_text(path: Path) -> str:
    try:
        if path.is_symlink():  # one to a secret would have it copied and committed
            raise ValueError("it is a symbolic link")
        if path.stat().st_size > _MAX_MIB << 20:
            raise ValueError(f"it is larger than {_MAX_MIB} MiB")
        return decode_text(read_file(path))
    except FileNotFoundError:
        return ""
    except (OSError, ValueError) as error:
        raise RevokedCertificatesError(
            f"{path}: {getattr(error, 'strerror', None) or error}: restore it from Git, or remove "
            "it, and `strongbox run site` restores it from the hosts"
        ) from None
