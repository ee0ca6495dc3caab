"""Reads and writes the trust anchor: the reviewed list of what the CA directory may hold.

The anchor is a folder of text files with one entry on each line:

    ca ID SHA256            a CA certificate of this cluster, also a retired one
    trusted ID SHA256       it belongs in truststores
    key ID KIND NAME        its key is in a key service
    lost ID                 its key is lost
    chain ID SHA256         the chain to a company's root that its servers present
    root SHA256             an external root
    writer NAME KEY         a public key with which NAME signs messages
    date NAME KEY_ID DAY    when that key was created
    output CLIENT FOLDER    a renewal may write the client's private key there

Each client has its own file, so that operators' commits do not conflict. The directory may hold
less than the anchor lists, never more. So an entry is added before its file is written, and a
killed command leaves a valid directory.

Further entries are in a subfolder for each kind, as ``KIND/SUBJECT.list``, with one value on each
line:

    records/BUNDLE      SHA256  the client's record in ``issued/``: see `trusted_records`
    complete/records    yes     no record awaits its conversion
    suspended/BUNDLE    yes     it was revoked, and is renewed only by name
    issuers/FILE        SHA256  a CA in that file, which a listener names in ``issuers``
    requests/FILE       SHA256  a CSR for an external CA
    own-key/BUNDLE      yes     the client keeps its key, so none is generated: see `client_keys`
    certified-keys/NAME SHA256  the key of a client's CSR, followed by its certificate's details
    revoked-keys/NAME   SHA256  a key that is never certified again
    unused-keys/NAME    KEY     a connector's new signing key, until its configuration names it
    recipients/age      TEXT    for whom a topic was encrypted: see `messages.recipient_history`
    salts/scram         HEX     a random value that is part of the salt of each SCRAM password
    converted/ca        TEXT    the conversion of an older directory: see `anchor_conversions`
    cluster/id          ID      Kafka's cluster ID: see `wiring.cluster_id`
    origin/NAME         TEXT    how the cluster began: see `wiring.cluster_origin`
"""

from __future__ import annotations

import datetime
import hashlib
import secrets
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, unquote

from strongbox.operator_io import atomic_write
from strongbox.operator_io.confirmation import confirm_before_change
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import abbreviate, decode_text
from strongbox.pki import external_ca, issued_client_certs, producer_public_keys
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import (
    CaError,
    CertificateAuthority,
    ClusterCas,
    RotationStage,
)
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.key_services.ca_key_reference import KeyReference
from strongbox.pki.keystores import certificate_fingerprint, encode_pem_certificates
from strongbox.pki.producer_public_keys import signing_key_id

SIGN = "strongbox ca sign -i INVENTORY"
RESTORE = "find out who changed the CA directory, and restore it from Git or a backup"
REMEDY = f"{RESTORE}. If the change is yours, run `{SIGN}`"
#: The anchor exists once this file does.
MAIN_FILE = "cas.txt"
UNUSED_KEYS = "unused-keys"
_LOCAL_FILE = "local.txt"
_LIST_SUFFIX = ".list"
_CA_KINDS = ("ca ", "trusted ", "key ")
_KINDS = (*_CA_KINDS, "lost ", "chain ", "root ", "writer ", "date ", "output ")
_HEADER = "# strongbox trusts what this file lists. Review each change like the inventory.\n"

#: Entries, each with a description for the operator.
Entries = Mapping[str, str]


class TrustError(CaError):
    """The CA directory failed authentication."""


@dataclass(frozen=True)
class TrustAnchor:
    """The entries that are trusted.

    :param conflicting: the entries that stand between the markers of a merge conflict.
    """

    path: Path
    entries: frozenset[str]
    conflicting: frozenset[str] = frozenset()

    def describe_unlisted(self, entries: Entries) -> list[str]:
        return list(dict.fromkeys(entries[entry] for entry in entries if entry not in self.entries))

    def list_writer_keys(self, writer: str) -> list[str]:
        prefix = f"writer {writer} "
        return [entry.removeprefix(prefix) for entry in self.entries if entry.startswith(prefix)]

    def list_writer_key_dates(self, writer: str) -> dict[str, str]:
        """Return the day on which each of a writer's keys was created, by the key's ID."""
        prefix = f"date {writer} "
        dated = (entry.removeprefix(prefix) for entry in self.entries if entry.startswith(prefix))
        return {key_id: day for key_id, _, day in (entry.partition(" ") for entry in dated)}

    def require_listed(self, entries: Entries) -> None:
        of_cas = {entry: entries[entry] for entry in entries if entry.startswith(_CA_KINDS)}
        if unlisted := self.describe_unlisted(of_cas):  # `ca sign` never adds these
            raise TrustError(
                f"{self.path} does not list {abbreviate(unlisted)}, so the CA directory and this "
                "trust anchor are from different states: find out who changed them, and restore "
                "both from the same commit, normally the newest"
            )
        if unlisted := self.describe_unlisted(entries):
            raise TrustError(f"{self.path} does not list {abbreviate(unlisted)}: {REMEDY}")


def make_ca_entries(ca: CertificateAuthority) -> dict[str, str]:
    digest = certificate_fingerprint(ca.certificate)
    kinds = ("ca",) if ca.stage is RotationStage.RETIRED else ("ca", "trusted")
    entries = {f"{kind} {ca.id} {digest}": f"{ca.path.name} (sha256 {digest})" for kind in kinds}
    if ca.reference:
        entries[format_key_entry(ca.id, ca.reference)] = ca.key_path.name
    return entries


def make_chain_entry(ca: CertificateAuthority) -> dict[str, str]:
    """Return the entry for the CA's current chain to a company's root, if it has one."""
    if not ca.chain:
        return {}
    digest, root = hashlib.sha256(encode_pem_certificates(ca.chain)).hexdigest(), ca.chain[-1]
    return {
        f"chain {ca.id} {digest}": f"the chain {ca.get_chain_path(max(ca.chains)).name} to the "
        f"root {root.subject.rfc4514_string()!r} (sha256 {certificate_fingerprint(root)})"
    }


def format_key_entry(ca_id: str, key: KeyReference) -> str:
    return f"key {ca_id} {key.kind} {key.name}"


def make_writer_entry(writer: str, key: str) -> dict[str, str]:
    """:param key: a public signing key, in base64 DER."""
    path = producer_public_keys.writer_public_keys_path(Path(issued_client_certs.FOLDER), writer)
    return {f"writer {writer} {key}": f"the key ending in {key[-14:]} in {path}"}


def make_date_entry(writer: str, key_id: str, day: datetime.date) -> dict[str, str]:
    path = producer_public_keys.key_dates_file_path(Path(issued_client_certs.FOLDER), writer)
    return {f"date {writer} {key_id} {day}": f"the date {day} in {path}"}


def make_output_entry(identity: ClientIdentity, out: str) -> dict[str, str]:
    """Return the entry that lets a renewal write to *out*; none for the default folder."""
    if not out or out == ("metrics" if identity.is_prometheus else "clients"):
        return {}
    who = f"{identity.principal}/{identity.listener}" if identity.listener else identity.principal
    return {f"output {who} {out}": f"the output folder {out!r} of {who}"}


def list_root_and_writer_entries(folder: Path, now: datetime.datetime) -> dict[str, str]:
    entries: dict[str, str] = {}
    for root in external_ca.read_external_roots(folder, now):
        digest = certificate_fingerprint(root)
        entries[f"root {digest}"] = (
            f"the root {root.subject.rfc4514_string()!r} (sha256 {digest}) in "
            f"{external_ca.FOLDER}/{external_ca.ROOTS}"
        )
    issued = folder / issued_client_certs.FOLDER
    for writer in producer_public_keys.list_writers_with_public_keys(issued):
        for key in producer_public_keys.load_writer_public_keys(issued, writer):
            entries |= make_writer_entry(writer, producer_public_keys.encode_writer_public_key(key))
    return entries


def list_required_entries(
    cas: ClusterCas, now: datetime.datetime, names: Iterable[CaName] = tuple(CaName)
) -> dict[str, str]:
    """Return the entries that cover the named CAs' files. Roots and writers go with ``clients``."""
    entries: dict[str, str] = {}
    for ca in cas.all_generations():
        entries |= make_ca_entries(ca) | make_chain_entry(ca) if ca.name in names else {}
    if CaName.CLIENTS in names:
        entries |= list_root_and_writer_entries(cas.folder, now)
        issued = cas.folder / issued_client_certs.FOLDER
        for writer in producer_public_keys.list_writers_with_public_keys(issued):
            dates = producer_public_keys.read_signing_key_dates(issued, writer)
            for key in producer_public_keys.load_writer_public_keys(issued, writer):
                key_id = signing_key_id(producer_public_keys.encode_writer_public_key(key))
                entries |= make_date_entry(writer, key_id, dates[key_id]) if key_id in dates else {}
    return entries


def list_output_entries(folder: Path, name: CaName | None = None) -> dict[str, str]:
    """Return the entries for the output folders that the records in ``issued/`` name."""
    entries: dict[str, str] = {}
    for identity in issued_client_certs.load_issued_cert_records(folder):
        if name in (None, identity.ca_name):
            entries |= make_output_entry(identity, identity.options.out)
    return entries


def locate_anchor(folder: Path, trust_dir: str | None) -> Path:
    """Return where the anchor of a cluster's folder in the CA directory belongs."""
    ca_dir = folder.parent
    return Path(trust_dir or ca_dir.parent / f"{ca_dir.name or 'ca'}-trust") / folder.name


def read_anchor(path: Path, skip_damage: bool = False) -> TrustAnchor | None:
    """Return the anchor in a folder, or None if there is none.

    :param skip_damage: ignore lines that are no entries, such as the markers of a merge conflict.
    """
    entries, conflicting, in_conflict = set[str](), set[str](), False
    try:
        if not (path / MAIN_FILE).exists():
            return None
        for file in path.glob("[!.]*.txt"):
            for line in decode_text(read_file(file), "replace").splitlines():
                if line.startswith(("<<<<<<<", ">>>>>>>")):
                    in_conflict = line.startswith("<")
                if line.startswith(_KINDS):
                    (conflicting if in_conflict else entries).add(line.rstrip())
                elif line.strip() and not line.startswith("#") and not skip_damage:
                    raise TrustError(
                        f"{file} is damaged: restore it from Git or, after a merge conflict, run "
                        f"`{SIGN}`"
                    )
    except OSError as error:
        raise TrustError(f"{error.filename}: {error.strerror}: make it readable") from None
    return TrustAnchor(path, frozenset(entries | conflicting), conflicting=frozenset(conflicting))


def write_anchor(path: Path, entries: Iterable[str]) -> None:
    """Make the anchor list exactly these entries. Files that would not change are left alone."""
    texts = {MAIN_FILE: _HEADER}
    for entry in sorted(entries):
        if not entry.isprintable():
            raise TrustError(f"{entry!r} has control characters: {RESTORE}")
        name = _choose_file(entry)
        texts[name] = f"{texts.get(name, _HEADER)}{entry}\n"
    path.mkdir(parents=True, exist_ok=True)
    for file in path.glob("[!.]*.txt"):
        if file.name not in texts:
            confirm_before_change()
            file.unlink()
    if _LOCAL_FILE in texts:
        texts[".gitignore"] = f"/.gitignore\n/{_LOCAL_FILE}\n"
    for name in sorted(texts, key=lambda name: (name == MAIN_FILE, name)):
        file, data = path / name, texts[name].encode()
        if not file.exists() or read_file(file).splitlines() != data.splitlines():
            atomic_write.write_atomically(file, data, 0o644)


def read_list(path: Path, kind: str, subject: str) -> set[str]:
    """Return the values that the anchor in *path* lists for a subject."""
    file = locate_list(path, kind, subject)
    try:
        lines = decode_text(read_file(file), "replace").splitlines()
    except FileNotFoundError:
        return set()
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise TrustError(f"{file}: {reason}: make it readable, or restore it from Git") from None
    # Both sides of a merge conflict count.
    ignored = ("#", "<<<<<<<", "|||||||", "=======", ">>>>>>>")
    return {line.strip() for line in lines if line.strip() and not line.startswith(ignored)}


def write_list(path: Path, kind: str, subject: str, values: Iterable[str]) -> None:
    """Make the anchor in *path* list exactly these values for a subject."""
    file, lines = locate_list(path, kind, subject), sorted(values)
    data = (_HEADER + "".join(f"{line}\n" for line in lines)).encode()
    try:
        if not lines:
            if file.exists():
                confirm_before_change()
                file.unlink()
        elif not file.exists() or read_file(file).splitlines() != data.splitlines():
            confirm_before_change()
            file.parent.mkdir(parents=True, exist_ok=True)
            atomic_write.write_atomically(file, data, 0o644)
    except OSError as error:
        raise TrustError(
            f"{file} cannot be written ({error.strerror}): check permissions, free space and "
            "tls_trust_dir, then run the same command again to finish"
        ) from None


def read_scram_salt(path: Path) -> str:
    """Return the cluster's part of its SCRAM salts; empty if an earlier release has created it."""
    return " ".join(sorted(read_list(path, "salts", "scram")))


def create_scram_salt(path: Path) -> None:
    """Give a new cluster salts that no other cluster of its name has."""
    if not read_scram_salt(path):
        write_list(path, "salts", "scram", [secrets.token_hex(16)])


def list_subjects(path: Path, kind: str) -> set[str]:
    """Return the subjects for which the anchor in *path* lists values of a kind."""
    return {unquote(file.stem) for file in (path / kind).glob(f"[!.]*{_LIST_SUFFIX}")}


def locate_list(path: Path, kind: str, subject: str) -> Path:
    name = quote(subject, "@")
    if name.startswith("."):  # hidden files are those of interrupted writes
        name = f"%2E{name[1:]}"
    return path / kind / f"{name}{_LIST_SUFFIX}"


def _choose_file(entry: str) -> str:
    kind, subject, rest = [*entry.split(" ", 2), ""][:3]
    if kind == "output" and rest.startswith("/"):
        return _LOCAL_FILE  # an absolute path means nothing in other clones
    if kind in ("writer", "date", "output"):
        return f"client-{quote(subject.replace('/', '@'), '@')}.txt"
    return f"{kind}s.txt" if kind in ("root", "chain") else MAIN_FILE
