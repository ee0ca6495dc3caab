"""Records the certificates issued to applications and operators, for which a CA rotation waits.

``<CA directory>/issued/<client|operator>-<name>.pem`` holds a client's newest certificate, followed
by the CA certificates that its bundle trusts. The files hold no secret, and are committed with the
rest. For a listener other than CLIENT, the file name has ``@`` and the listener's name.

A client that uses a password or an external CA's certificate has no certificate from the cluster,
so its record has the CA's own certificate in that position. Lines ahead of the certificates give
the options with which the bundle was created. An absolute output folder is kept in
``issued/.local/`` instead, which Git ignores.

A certificate stays valid when its record is replaced or removed, so it is kept until it expires, as
``issued/superseded/<serial>-<the record's file name>``. With a file each, Git merges them.

This module authenticates nothing: see `trusted_records`.
"""

from __future__ import annotations

import datetime
import difflib
import glob
import re
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cache
from pathlib import Path

from cryptography import x509
from cryptography.x509.oid import NameOID

from strongbox.engine.settings import CLIENT_NAME, OPERATOR_SUFFIX
from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.links import refuse_links
from strongbox.operator_io.text import decode_text
from strongbox.pki import keystores
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.keystores import StoreError

FOLDER = "issued"
# The pseudo listener name of the certificate that Prometheus presents to hosts.
METRICS = "METRICS"
#: The option ``key`` of a client that sent a CSR.
OWN_KEY = "own"
#: The option ``role`` of a client whose bundle does not let librdkafka write.
READER = "reader"
_FILE = re.compile(rf"(client|operator)-({CLIENT_NAME.pattern})(?:@([A-Z0-9]+))?\.pem")
_SUPERSEDED, _LOCAL = "superseded", ".local"
_CODEC = re.compile(r"[a-z0-9]*")
_OPTION_LINE = re.compile(
    r"^(out|location|days|compression|mechanism|delivery|key|role): *(.+?) *$", re.MULTILINE
)
_SKIPPING: ContextVar[tuple[Callable[[str], object], str] | None] = ContextVar("skip", default=None)


class IssuedRecordError(OperatorError):
    """A record of an issued certificate is missing or unusable. The message is one line with the
    fix.
    """


class DeliveryState(StrEnum):
    """How far the delivery command got with a client's newest bundle."""

    DONE = "done"
    PENDING = "pending"
    #: The bundle had a new signing key, so a repetition must not reuse the previous one.
    PENDING_KEY = "pending-signing-key"


@dataclass(frozen=True)
class RecordedBundleOptions:
    """The options with which a client bundle was created, recorded for its renewal.

    :param out: the folder that holds the bundle; empty if it was not recorded.
    :param location: the path at which the bundle is used, if that differs.
    :param days: the certificate's lifetime, if it differs from the declared one.
    :param compression: the producer's compression codec; empty in records of earlier releases.
    :param mechanism: the SCRAM mechanism, if any; empty in records of earlier releases.
    :param delivery: a `DeliveryState`; empty for a bundle that is handed over manually.
    :param key: `OWN_KEY` if the client keeps its private key; empty if the bundle has it.
    :param role: `READER`, or empty for a bundle with which every client can write.
    """

    out: str = ""
    location: str = ""
    days: int | None = None
    compression: str = ""
    mechanism: str = ""
    delivery: str = ""
    key: str = ""
    role: str = ""

    @property
    def undelivered(self) -> bool:
        """Whether the last delivery failed, so that the client may still use an older bundle."""
        return self.delivery not in ("", DeliveryState.DONE)


@dataclass(frozen=True)
class ClientIdentity:
    """The recorded certificate and trusted CAs of an application, an operator or Prometheus."""

    name: str
    operator: bool
    certificate: x509.Certificate
    trusts: tuple[x509.Certificate, ...]
    listener: str = ""
    options: RecordedBundleOptions = RecordedBundleOptions()

    def is_expired(self, now: datetime.datetime) -> bool:
        return now > self.certificate.not_valid_after_utc

    @property
    def serial(self) -> str:
        """The certificate's serial number, as ``openssl x509 -serial`` prints it."""
        digits = f"{self.certificate.serial_number:X}"
        return digits.zfill(len(digits) + len(digits) % 2)

    @property
    def has_certificate(self) -> bool:
        """Whether one of the cluster's CAs issued the client a certificate; not so if it uses a
        password or an external CA.
        """
        return self.certificate.subject != self.certificate.issuer

    @property
    def is_mtls_application(self) -> bool:
        """Whether the client is an application that authenticates with its certificate alone."""
        units = self.certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATIONAL_UNIT_NAME)
        return [unit.value for unit in units] == ["clients"]

    @property
    def is_prometheus(self) -> bool:
        # Unambiguous, as a real operator's record never names a listener.
        return self.operator and self.listener == METRICS

    @property
    def ca_name(self) -> CaName:
        return CaName.CLUSTER if self.operator else CaName.CLIENTS

    @property
    def principal(self) -> str:
        """The client's Kafka principal without ``User:``. Prometheus has none, and gets
        ``NAME@metrics``.
        """
        if self.is_prometheus:
            return f"{self.name}@metrics"
        return format_client_principal(self.name, self.operator)

    @property
    def bundle_name(self) -> str:
        return format_bundle_name(self.principal, self.listener)

    @property
    def command(self) -> str:
        """The strongbox command that renews the client's bundle."""
        if self.is_prometheus:
            return "strongbox metrics -i INVENTORY --renew"
        operator = "--operator " if self.operator else ""
        listener = f"--listener {self.listener} " if self.listener else ""
        csr = f" --csr {self.name}.csr" if self.options.key else ""
        return f"strongbox clients renew -i INVENTORY {operator}{listener}{self.name}{csr}"


def format_client_principal(name: str, operator: bool) -> str:
    """Return the Kafka principal of an application or operator, without ``User:``."""
    return name + OPERATOR_SUFFIX if operator else name


def format_bundle_name(principal: str, listener: str) -> str:
    """Return the key of a client's bundle in tls_client_delivery."""
    return f"{principal}/{listener}" if listener else principal


def _reject_linked_folders(folder: Path) -> None:
    """Git stores links, and files would be written and deleted wherever one leads."""
    for name in (_SUPERSEDED, _LOCAL):
        refuse_links(folder, folder / FOLDER / name, IssuedRecordError)


def _issued_cert_record_path(folder: Path, name: str, operator: bool, listener: str = "") -> Path:
    _reject_linked_folders(folder)
    kind, suffix = "operator" if operator else "client", f"@{listener}" if listener else ""
    return folder / FOLDER / f"{kind}-{name}{suffix}.pem"


def save_issued_cert_record(folder: Path, identity: ClientIdentity) -> None:
    """Write the record of a client's newest certificate. The previous one is kept as superseded."""
    path = _issued_cert_record_path(folder, identity.name, identity.operator, identity.listener)
    path.parent.mkdir(mode=0o755, exist_ok=True)
    recorded, local = identity.options, _local_out_path(path)
    if recorded.out.startswith("/"):
        local.parent.mkdir(mode=0o755, exist_ok=True)
        atomic_write.write_atomically(local.with_name(".gitignore"), b"*\n", 0o644)
        atomic_write.write_atomically(local, f"out: {recorded.out}\n".encode(), 0o644)
        recorded = replace(recorded, out="")
    else:
        local.unlink(missing_ok=True)
    options = "".join(f"{name}: {value}\n" for name, value in vars(recorded).items() if value)
    certificates = keystores.encode_pem_certificates((identity.certificate, *identity.trusts))
    _supersede_record(folder, path, identity.certificate)
    atomic_write.write_atomically(path, options.encode() + certificates, 0o644)
    _superseded_path(folder, identity).unlink(missing_ok=True)
    _delete_expired_certificates(folder, path, identity.certificate.not_valid_before_utc)


def _superseded_path(folder: Path, identity: ClientIdentity) -> Path:
    record = _issued_cert_record_path(folder, identity.name, identity.operator, identity.listener)
    return record.parent / _SUPERSEDED / f"{identity.serial}-{record.name}"


def keep_as_superseded(folder: Path, identity: ClientIdentity) -> None:
    """Keep a certificate that somebody may hold, although the client's record does not name it."""
    if identity.has_certificate:
        path = _superseded_path(folder, identity)
        path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        pem = keystores.encode_pem_certificates((identity.certificate,))
        atomic_write.write_atomically(path, pem, 0o644)


def _supersede_record(folder: Path, path: Path, successor: x509.Certificate | None = None) -> None:
    if name := _FILE.fullmatch(path.name):
        with suppress(IssuedRecordError):  # a missing or damaged record has nothing to keep
            previous = _read_issued_cert_record(path, name)
            if previous.certificate != successor:
                keep_as_superseded(folder, previous)


def _list_names(folder: Path) -> list[str]:
    """Return the names of a folder's visible files. Building a path for each takes far longer."""
    return sorted(glob.glob("*", root_dir=folder))  # noqa: PTH207


def _find_superseded_files(
    folder: Path, skipped: Container[str] = ()
) -> Iterator[tuple[Path, re.Match[str]]]:
    """:param skipped: the file names of records whose certificates are left out."""
    for file in _list_names(folder / FOLDER / _SUPERSEDED):
        record = file.partition("-")[2]
        if record not in skipped and (name := _FILE.fullmatch(record)):
            yield folder / FOLDER / _SUPERSEDED / file, name


def _delete_expired_certificates(folder: Path, record: Path, now: datetime.datetime) -> None:
    """Delete the expired, superseded certificates of one record, and of forgotten clients."""
    for path, name in _find_superseded_files(folder, {*_list_names(record.parent)} - {record.name}):
        with suppress(IssuedRecordError):
            if _read_issued_cert_record(path, name).is_expired(now):
                path.unlink(missing_ok=True)


def load_superseded_certificates(folder: Path, now: datetime.datetime) -> list[ClientIdentity]:
    """Return the unexpired certificates that are in no client's record, the oldest first.

    They include those of forgotten clients. Their `trusts` and `options` are empty.
    """
    current = {record.certificate for record in load_issued_cert_records(folder)}
    kept = _read_records(_find_superseded_files(folder))
    return sorted(
        (
            record
            for record in kept
            if record.certificate not in current and not record.is_expired(now)
        ),
        key=lambda record: (
            record.certificate.not_valid_before_utc,
            record.certificate.not_valid_after_utc,
        ),
    )


def _local_out_path(record: Path) -> Path:
    return record.parent / _LOCAL / record.stem


def _find_issued_cert_files(
    folder: Path, name: str, operator: bool, listener: str | None
) -> list[Path]:
    own = _issued_cert_record_path(folder, name, operator, listener or "")
    # For an operator, the pattern would match Prometheus's record, which is a different client.
    more = own.parent.glob(f"{own.stem}@*.pem") if listener is None and not operator else ()
    return [path for path in (own, *more) if path.exists()]


def has_issued_cert_record(
    folder: Path, name: str, operator: bool, listener: str | None = ""
) -> bool:
    """Return whether the list of issued certificates has a record for the client.

    :param listener: None for any listener.
    """
    return bool(_find_issued_cert_files(folder, name, operator, listener))


def list_recorded_bundles(
    folder: Path, name: str, operator: bool, listener: str | None = None
) -> set[str]:
    """Return the names of a client's bundles that have a record, even a damaged one.

    :param listener: None for all listeners.
    """
    principal = format_client_principal(name, operator)
    if operator and listener == METRICS:
        principal = f"{name}@metrics"
    paths = _find_issued_cert_files(folder, name, operator, listener)
    return {format_bundle_name(principal, path.stem.partition("@")[2]) for path in paths}


def delete_issued_cert_records(
    folder: Path, name: str, operator: bool, listener: str | None = None
) -> None:
    """Remove a client that is no longer used from the list of issued certificates.

    :param listener: None for all listeners.
    """
    for path in _find_issued_cert_files(folder, name, operator, listener):
        _supersede_record(folder, path)
        path.unlink(missing_ok=True)
        _local_out_path(path).unlink(missing_ok=True)


def load_issued_cert_records(folder: Path) -> Sequence[ClientIdentity]:
    _reject_linked_folders(folder)
    paths = sorted((folder / FOLDER).glob("[!.]*.pem"))
    return [
        *_read_records((path, match) for path in paths if (match := _FILE.fullmatch(path.name)))
    ]


@contextmanager
def skipping_damaged_records(warn: Callable[[str], object], needed: str = "") -> Iterator[None]:
    """Leave damaged records out of the lists, so that one client does not stop work for another.

    :param needed: the name of a client whose damaged records are still errors.
    """
    token = _SKIPPING.set((cache(warn), needed))
    try:
        yield
    finally:
        _SKIPPING.reset(token)


def _read_records(files: Iterable[tuple[Path, re.Match[str]]]) -> Iterator[ClientIdentity]:
    for path, name in files:
        try:
            yield _read_issued_cert_record(path, name)
        except IssuedRecordError as error:
            warn, needed = _SKIPPING.get() or (None, "")
            if not warn or name[2] == needed:
                raise
            warn(str(error))


def _read_issued_cert_record(path: Path, name: re.Match[str]) -> ClientIdentity:
    try:
        data = read_file(path)
        certificate, *trusts = keystores.parse_pem_certificates(data)
        local = _local_out_path(path)
        local_data = read_file(local) if local.exists() else b""
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise IssuedRecordError(
            f"{path}: {reason}: make this record of an issued certificate readable, restore it "
            "from a backup, or remove it and issue the client's bundle again"
        ) from None
    text = decode_text(local_data, "replace") + decode_text(data, "replace")
    opts = dict(_OPTION_LINE.findall(text))
    # The record may not be authenticated, and its values go into a bundle's configuration files.
    if not "".join(opts.values()).isprintable() or not _CODEC.fullmatch(
        opts.get("compression", "")
    ):
        raise IssuedRecordError(
            f"{path} records an invalid 'out', 'location' or 'compression': find out who changed "
            "the file, and restore it from Git"
        )
    days = int(opts["days"]) if opts.get("days", "").isdecimal() else None
    return ClientIdentity(
        name[2],
        name[1] == "operator",
        certificate,
        tuple(trusts),
        name[3] or "",
        RecordedBundleOptions(
            opts.get("out", ""),
            opts.get("location", ""),
            days,
            opts.get("compression", ""),
            opts.get("mechanism", ""),
            opts.get("delivery", ""),
            opts.get("key", ""),
            opts.get("role", ""),
        ),
    )


def find_issued_cert_record(
    folder: Path, name: str, operator: bool, listener: str = ""
) -> ClientIdentity | None:
    """Return the record of the certificate last issued to the client, or None if there is none."""
    path = _issued_cert_record_path(folder, name, operator, listener)
    match = _FILE.fullmatch(path.name)
    return _read_issued_cert_record(path, match) if match and path.exists() else None


def get_client_by_principal(issued: Sequence[ClientIdentity], principal: str) -> ClientIdentity:
    """Return the client with the given principal, or raise `IssuedRecordError` suggesting a similar
    name.

    :param principal: in the form of `ClientIdentity.principal`.
    """
    names = {identity.principal: identity for identity in issued}
    if principal not in names:
        close = difflib.get_close_matches(principal, names, n=1, cutoff=0.5)
        listing = "see `strongbox clients list -i INVENTORY`"
        hint = f"did you mean {close[0]}?" if close else listing
        raise IssuedRecordError(f"{principal} is not in the list of issued certificates: {hint}")
    return names[principal]


def load_certs_issued_to_principal(
    folder: Path, principal: str, listener: str | None
) -> list[ClientIdentity]:
    """Return a principal's records of issued certificates for a listener. Raise `IssuedRecordError`
    if it has none.

    :param listener: None for all listeners.
    """
    _reject_linked_folders(folder)
    name = principal.partition("@")[0]
    files = (
        _FILE.fullmatch(file_name)
        for file_name in _list_names(folder / FOLDER)
        if name in file_name
    )
    own = _read_records(
        (folder / FOLDER / file[0], file) for file in files if file and file[2] == name
    )
    records = [identity for identity in own if identity.principal == principal]
    records = records or [get_client_by_principal(load_issued_cert_records(folder), principal)]
    matching = [identity for identity in records if listener in (None, identity.listener)]
    if not matching:
        commands = " and ".join(f"`{identity.command}`" for identity in records)
        raise IssuedRecordError(
            f"{principal} has no bundle for {listener or 'CLIENT'}: to renew its bundles for "
            f"other listeners, run {commands}"
        )
    return matching
