"""Which identities applications and operators were given: what a replaced authority waits for.

``<authorities' folder>/issued/<client|operator>-<name>.pem`` holds the newest certificate of one,
followed by those of the authorities that its bundle trusts. No secret; committed with the rest. The
name of a listener other than CLIENT comes after an ``@``. Who comes in with a password, or a
certificate of an authority outside, has none of ours: the authority's own is in its place. Lines
before them say what the command was told that made the bundle.
"""

from __future__ import annotations

import datetime
import difflib
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.x509.oid import NameOID

from strongbox.roles.common import files
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.settings import CLIENT_NAME
from strongbox.roles.common.text import decode
from strongbox.roles.tls import stores
from strongbox.roles.tls.leaf import AuthorityName
from strongbox.roles.tls.stores import StoreError

FOLDER = "issued"
# In place of a listener: what Prometheus shows hosts.
METRICS = "METRICS"
_FILE = re.compile(rf"(client|operator)-({CLIENT_NAME.pattern})(?:@([A-Z0-9]+))?\.pem")
_CODEC = re.compile(r"[a-z0-9]*")
_TOLD = re.compile(r"^(out|location|days|compression): *(.+?) *$", re.MULTILINE)


class IdentityError(OperatorError):
    """A record that cannot be used; one line with the remedy."""


@dataclass(frozen=True)
class Told:
    """What the command that made a bundle was told, for those that renew it.

    :param out: folder in which the bundle lies; empty when nobody wrote it down.
    :param location: where it is used, if not there.
    :param days: that its certificate lasts, if not as declared.
    :param compression: of the messages that it sends; empty for those of earlier releases.
    """

    out: str = ""
    location: str = ""
    days: int | None = None
    compression: str = ""


@dataclass(frozen=True)
class Identity:
    """What somebody outside the inventory connects with."""

    name: str
    operator: bool
    certificate: x509.Certificate
    trusts: tuple[x509.Certificate, ...]
    listener: str = ""
    told: Told = Told()

    def ended(self, now: datetime.datetime) -> bool:
        return now > self.certificate.not_valid_after_utc

    @property
    def has_certificate(self) -> bool:
        """One of ours."""
        return self.certificate.subject != self.certificate.issuer

    @property
    def is_application(self) -> bool:
        """Comes in by its certificate alone."""
        units = self.certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATIONAL_UNIT_NAME)
        return [unit.value for unit in units] == ["clients"]

    @property
    def is_prometheus(self) -> bool:
        # Operators have no listener to choose.
        return self.operator and self.listener == METRICS

    @property
    def authority(self) -> AuthorityName:
        return AuthorityName.CLUSTER if self.operator else AuthorityName.CLIENTS

    @property
    def principal(self) -> str:
        """Kafka's name for it; it knows none for Prometheus."""
        if self.is_prometheus:
            return f"{self.name}@metrics"
        return principal(self.name, self.operator)

    @property
    def command(self) -> str:
        """What renews it."""
        if self.is_prometheus:
            return "strongbox metrics -i INVENTORY --renew"
        operator = "--operator " if self.operator else ""
        listener = f"--listener {self.listener} " if self.listener else ""
        return f"strongbox client -i INVENTORY --renew {operator}{listener}{self.name}"


def principal(name: str, operator: bool) -> str:
    """Kafka's name for an identity, without ``User:``."""
    return f"{name}@operators" if operator else name


def _path(folder: Path, name: str, operator: bool, listener: str = "") -> Path:
    kind, place = "operator" if operator else "client", f"@{listener}" if listener else ""
    return folder / FOLDER / f"{kind}-{name}{place}.pem"


def record(folder: Path, identity: Identity) -> None:
    """Writes down what was issued last under that name."""
    path = _path(folder, identity.name, identity.operator, identity.listener)
    path.parent.mkdir(mode=0o755, exist_ok=True)
    told = "".join(f"{name}: {value}\n" for name, value in vars(identity.told).items() if value)
    certificates = stores.pem_truststore((identity.certificate, *identity.trusts))
    files.write(path, told.encode() + certificates, 0o644)


def _recorded(folder: Path, name: str, operator: bool, listener: str | None) -> list[Path]:
    own = _path(folder, name, operator, listener or "")
    # Prometheus' is no operator's of that name.
    more = own.parent.glob(f"{own.stem}@*.pem") if listener is None and not operator else ()
    return [path for path in (own, *more) if path.exists()]


def on_record(folder: Path, name: str, operator: bool, listener: str | None = "") -> bool:
    """:param listener: None for any."""
    return bool(_recorded(folder, name, operator, listener))


def forget(folder: Path, name: str, operator: bool, listener: str | None = None) -> None:
    """Takes an identity that is no longer used out of the records.

    :param listener: None for every one.
    """
    for path in _recorded(folder, name, operator, listener):
        path.unlink(missing_ok=True)


def load(folder: Path) -> Sequence[Identity]:
    paths = sorted((folder / FOLDER).glob("*.pem"))
    return [_read(path, match) for path in paths if (match := _FILE.fullmatch(path.name))]


def _read(path: Path, name: re.Match[str]) -> Identity:
    try:
        data = path.read_bytes()
        certificate, *trusts = stores.read_pem(data)
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise IdentityError(
            f"{path}: {reason}: make this record of an issued certificate readable, restore it "
            "from a backup, or remove it and issue the client's bundle again"
        ) from None
    told = dict(_TOLD.findall(decode(data, "replace")))
    # The record is not signed, and its values go into a bundle's configuration files.
    if not "".join(told.values()).isprintable() or not _CODEC.fullmatch(
        told.get("compression", "")
    ):
        raise IdentityError(
            f"{path} records an invalid 'out', 'location' or 'compression': find out who changed "
            "the file, and restore it from Git"
        )
    days = int(told["days"]) if told.get("days", "").isdecimal() else None
    return Identity(
        name[2], name[1] == "operator", certificate, tuple(trusts), name[3] or "",
        Told(told.get("out", ""), told.get("location", ""), days, told.get("compression", "")),
    )  # fmt: skip


def last(folder: Path, name: str, operator: bool, listener: str = "") -> Identity | None:
    """What was issued last under that name, if anything was."""
    path = _path(folder, name, operator, listener)
    match = _FILE.fullmatch(path.name)
    return _read(path, match) if match and path.exists() else None


def named(issued: Sequence[Identity], principal: str) -> Identity:
    """:param principal: as `Identity.principal`."""
    names = {identity.principal: identity for identity in issued}
    if principal not in names:
        close = difflib.get_close_matches(principal, names, n=1, cutoff=0.5)
        hint = f"did you mean {close[0]}?" if close else "`strongbox certs INVENTORY` lists all"
        raise IdentityError(f"{principal} is not in the list of issued certificates: {hint}")
    return names[principal]


def given(folder: Path, principal: str, listener: str | None) -> list[Identity]:
    """All that one has for a listener.

    :param listener: None for every one.
    """
    issued = load(folder)
    named(issued, principal)
    own = [identity for identity in issued if identity.principal == principal]
    found = [identity for identity in own if listener in (None, identity.listener)]
    if not found:
        commands = " and ".join(f"`{identity.command}`" for identity in own)
        raise IdentityError(
            f"{principal} has no bundle for {listener or 'CLIENT'}: to renew its bundles for "
            f"other listeners, run {commands}"
        )
    return found
