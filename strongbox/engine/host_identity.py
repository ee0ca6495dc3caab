"""Reads the certificates that are pinned for hosts, and decides which certificate proves a host.

The SSH host key is on the root disk, so a copy of that disk can pose as the host. The key of a
pinned certificate is sealed by the host's TPM, or is on an encrypted disk. `ssh_channel` enforces
pins, and `host_enrollment` creates them. They are found from a host's data, so that no deploy,
command or role can omit them.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import quote

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from pyinfra.connectors.fake import FakeConnector
from pyinfra.connectors.local import LocalConnector
from pyinfra.connectors.ssh import SSHConnector

from strongbox.engine import console_fingerprints
from strongbox.engine.host.disk_identity import CONSOLE_DIGITS
from strongbox.engine.host.identity_files import (
    IN_TPM,
    ON_ROOT_DISK,
    ON_VOLUME,
    compute_fingerprint,
)
from strongbox.engine.host.tpm_state import TPM_FIXES
from strongbox.engine.run_options import SessionError
from strongbox.engine.run_state import get_connection_state
from strongbox.engine.settings import split_comma_separated
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.suggested_commands import format_option
from strongbox.operator_io.text import decode_text

CONFIRM_SETTING = "common_identity_confirm"
SSH_KEY_SETTING = "volumes_unlock_on_ssh_key"
#: How a refusal tells the operator to pass the confirmation, which replaces ``{}``.
BY_REPEATING = "repeat the command with {}"
BY_UNLOCKING = "run `strongbox run unlock` with {}"
_LONGEST_NAME = 200  # a DNS name can be too long for a file
# In the confirmation, a host's name may be followed by the pin that is to be replaced, or by the
# fingerprint on its console.
_REPLACED_PIN = re.compile(":([0-9a-f]{16}|damaged)$")
_FROM_CONSOLE = re.compile(f"(.+):({console_fingerprints.PATTERN})")
_RELAY = "with which a machine that poses as the host could log in to the real one"


class Proof(Enum):
    """Why a run trusts a host's certificate."""

    PIN = auto()
    #: This run has left its key on the host, just before it rebooted the host.
    REBOOT = auto()
    CONSOLE = auto()
    #: Nothing proves it: see `allow_unlock_on_ssh_key`.
    SSH_KEY = auto()


@dataclass
class HostPin:
    """What a host must prove in this process.

    :param path: where its pin is, or belongs.
    :param exists: there is such a file, even if it is damaged.
    :param certificate: in PEM; empty if the pin is missing or damaged.
    :param how_to_confirm: `BY_REPEATING`, or another way if this command enrolls no host.
    :param is_waived: the operator has confirmed the host, which is trusted for its SSH key.
    :param proven_on: the SSH transport on which the host has last passed.
    :param proof: how it has passed.
    :param substitutes: the fingerprints, or their beginnings, that are trusted while it is locked.
    :param has_given_fingerprint: the operator has given one of them for this run.
    :param accepts_ssh_key: the locked host may present any certificate.
    :param claims_locked: it has failed with another certificate, as a locked host does.
    :param claim: why the host says that it has failed. An impostor can say anything.
    :param refusal: set once the host has failed to present the pinned certificate.
    """

    path: Path
    exists: bool
    certificate: str
    how_to_confirm: str = BY_REPEATING
    is_waived: bool = False
    proven_on: object = None
    proof: Proof | None = None
    substitutes: dict[str, Proof] = field(default_factory=dict)
    has_given_fingerprint: bool = False
    accepts_ssh_key: bool = False
    claims_locked: bool = False
    claim: str = ""
    refusal: HostIdentityError | None = None

    @property
    def has_tpm_fault(self) -> bool:
        """Whether the host blames a fault that is repaired without trusting it."""
        return self.claim in TPM_FIXES

    @property
    def fingerprint(self) -> str:
        """The SHA-256 of the certificate."""
        return compute_fingerprint(self.certificate.encode())

    @cached_property
    def place(self) -> str:
        """Where the host keeps the key, as the certificate records it; empty without one."""
        if not self.certificate:
            return ""
        subject = x509.load_pem_x509_certificate(self.certificate.encode()).subject
        name = subject.rfc4514_string().removeprefix("CN=")
        return name if name in (ON_VOLUME, ON_ROOT_DISK) else IN_TPM

    def is_newer_than(self, certificate: bytes) -> bool:
        """Return whether the pinned key was created after that of another certificate."""
        if not self.certificate:
            return False
        pinned = x509.load_pem_x509_certificate(self.certificate.encode())
        other = x509.load_pem_x509_certificate(certificate)
        return pinned.not_valid_before_utc > other.not_valid_before_utc

    def trust_console(self, fingerprint: str) -> None:
        self.substitutes[fingerprint] = Proof.CONSOLE
        self.has_given_fingerprint = True

    def find_proof(self, certificate: str) -> Proof | None:
        """Return why a certificate stands for the host, if it does."""
        fingerprint = compute_fingerprint(certificate.encode())
        if fingerprint == self.fingerprint:
            return Proof.PIN
        if self.place != ON_VOLUME:
            return None
        for beginning, proof in self.substitutes.items():
            if fingerprint.startswith(beginning):
                return proof
        return Proof.SSH_KEY if self.accepts_ssh_key else None

    def record_proof(self, certificate: str, transport: object) -> None:
        """Note that the host has shown the key of a certificate that `find_proof` accepts."""
        self.proof, self.proven_on = self.find_proof(certificate), transport
        self.refusal, self.claims_locked = None, False
        fingerprint = compute_fingerprint(certificate.encode())
        if self.proof is None or self.proof is Proof.PIN or fingerprint in self.substitutes:
            return
        self.substitutes[fingerprint] = self.proof
        if self.proof is Proof.CONSOLE:
            console_fingerprints.remember_fingerprint(
                self.fingerprint, fingerprint[:CONSOLE_DIGITS]
            )

    def format_confirmation(self, name: str) -> str:
        """Return what enrolls the host *name*. It names an existing pin, so it works only once."""
        if not self.exists:
            return name
        return f"{name}:{self.fingerprint[:16] if self.certificate else 'damaged'}"


class HostIdentityError(SessionError):
    """Hosts have not proved their identity. The message has the steps to take, one in each line.

    :param reasons: by host name.
    :param confirmed: the confirmations that the command line has already.
    :param pins: those of the refused hosts, by name.
    """

    def __init__(
        self,
        reasons: Mapping[str, str],
        how_to_confirm: str,
        confirmed: Iterable[str] = (),
        pins: Mapping[str, HostPin] | None = None,
    ) -> None:
        self.reasons = reasons
        self.pins = pins or dict.fromkeys(reasons, HostPin(Path(), False, ""))
        self.advice = [*_advise(dict(sorted(self.pins.items())), how_to_confirm, confirmed)]
        lines = [f"{name}: {reason}" for name, reason in sorted(reasons.items())]
        super().__init__("\n    ".join([*lines, *self.advice]))

    def format_line(self, name: str) -> str:
        """Return one host's reason and the advice, for a table or a report."""
        return " ".join([f"{self.reasons[name]}.", *self.advice])


def _advise(
    pins: Mapping[str, HostPin], how_to_confirm: str, confirmed: Iterable[str]
) -> Iterator[str]:
    for name, pin in pins.items():
        if pin.has_tpm_fault:
            yield f"On the console of the real {name}, {TPM_FIXES[pin.claim]}."
    if not (pins := {name: pin for name, pin in pins.items() if not pin.has_tpm_fault}):
        yield "Then repeat this command. Keep the pin (`strongbox help host-identity`)."
        return
    entries = {_name_host(entry): entry for entry in confirmed}
    for name, pin in pins.items():
        entries[name] = (
            f"{name}:FINGERPRINT" if pin.claims_locked else pin.format_confirmation(name)
        )
    option = format_option(CONFIRM_SETTING, ",".join(sorted(entries.values())))
    confirm = how_to_confirm.format(option)
    if locked := ", ".join(name for name, pin in pins.items() if pin.claims_locked):
        yield f"Read the FINGERPRINT of {locked} on the real machine's console, never over SSH."
        yield "If there is none, a stolen root disk may pose as it: `strongbox help host-identity`."
    if not (pins := {name: pin for name, pin in pins.items() if not pin.claims_locked}):
        yield "Then run `strongbox run unlock` on a terminal, which asks for it, or"
        yield confirm
    elif not any(pin.certificate for pin in pins.values()):
        yield "Run `git pull`, in case a colleague has pinned it."
        yield f"To pin the machine that has its SSH key and address, {confirm}"
    else:
        yield "Check on the real machine's console that it runs and has this address."
        yield "If not, a stolen root disk may pose as it: follow `strongbox help host-identity`."
        yield "If so, run `git pull`, in case a colleague has pinned it again."
        yield from (
            f"{name} says: {it.claim.rstrip('.')}." for name, it in pins.items() if it.claim
        )
        yield "Only if you know that the machine or its key was replaced, or its TPM cleared,"
        yield confirm


@dataclass
class _StoredPin:
    pin: HostPin | None = None
    is_read: bool = False


def get_pin(host: Any) -> HostPin | None:
    """Return a pyinfra host's pin; None if its SSH key alone authenticates it. It is read once."""
    stored = get_connection_state(host).get_part(_StoredPin)
    if not stored.is_read:
        set_pin(host, _load_pin(host))
        _trust_console(host, stored.pin)
    return stored.pin


def set_pin(host: Any, pin: HostPin | None) -> None:
    """Replace a host's pin for the rest of this run."""
    stored = get_connection_state(host).get_part(_StoredPin)
    stored.pin, stored.is_read = pin, True


def _load_pin(host: Any) -> HostPin | None:
    paths = list_pin_paths(host.name, host.data)
    missing = HostPin(paths[0], False, "") if paths and is_confirmed(host) else None
    return read_pin(paths) or missing


def read_pin(paths: Iterable[Path]) -> HostPin | None:
    """Return the pin in the first of these files that exists."""
    for path in paths:
        try:
            if path.is_symlink() or path.parent.is_symlink():  # its target is not reviewed
                return HostPin(path, True, "")
            return HostPin(path, True, normalize_certificate(read_file(path)))
        except FileNotFoundError, NotADirectoryError:
            continue
        except OSError, ValueError:
            return HostPin(path, True, "")
    return None


def _trust_console(host: Any, pin: HostPin | None) -> None:
    if not (pin and pin.place == ON_VOLUME):
        return
    if remembered := console_fingerprints.recall_fingerprint(pin.fingerprint):
        pin.substitutes[remembered] = Proof.CONSOLE
    for entry in list_confirmations(host.inventory):
        if (given := _FROM_CONSOLE.fullmatch(entry)) and given[1] == host.name:
            pin.trust_console(console_fingerprints.parse_fingerprint(given[2]))


def expect_pin(host: Any) -> HostPin | None:
    """Give a host that has no pin an empty one, so that it is refused until it is enrolled."""
    if get_pin(host) is None and (paths := list_pin_paths(host.name, host.data)):
        set_pin(host, HostPin(paths[0], False, ""))
    return get_pin(host)


def allow_unlock_on_ssh_key(hosts: Iterable[Any]) -> None:
    """Apply the weaker setting. Only an unlock may call this, and it demands the pin afterwards."""
    for host in hosts:
        if (pin := get_pin(host)) and host.data.get(SSH_KEY_SETTING) is True:
            pin.accepts_ssh_key = True


def list_pin_paths(name: str, data: Any) -> list[Path]:
    """Return the places of a host's pin in the trust anchor. The first that exists counts.

    The name of its volumes comes first, so that a machine that takes them over inherits the pin.
    """
    if not (cluster := data.get("common_cluster")):
        return []
    ca_dir = Path(str(data.get("tls_ca_dir") or "ca"))
    trust_dir = data.get("tls_trust_dir") or ca_dir.parent / f"{ca_dir.name or 'ca'}-trust"
    names = filter(None, (data.get("volumes_host"), data.get("common_hostname") or name))
    return [Path(str(trust_dir), str(cluster), "hosts", _name_pin(str(item))) for item in names]


def _name_pin(hostname: str) -> str:
    name = quote(hostname, safe="")
    if len(name) > _LONGEST_NAME:
        name = f"{name[: _LONGEST_NAME - 65]}-{hashlib.sha256(name.encode()).hexdigest()}"
    return f"{name}.pem"


def normalize_certificate(content: bytes) -> str:
    """Return the certificate of a pin or a host's reply, in PEM.

    :raises ValueError: unless there is exactly one, with a P-256 key.
    """
    (certificate,) = x509.load_pem_x509_certificates(decode_text(content).encode())
    if certificate.public_key_algorithm_oid != x509.PublicKeyAlgorithmOID.EC_PUBLIC_KEY:
        raise ValueError("not an EC key")
    key = certificate.public_key()
    if not (isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, ec.SECP256R1)):
        raise ValueError("not a P-256 key")
    return certificate.public_bytes(Encoding.PEM).decode()


def list_confirmations(inventory: Any) -> list[str]:
    """Return the entries of the confirmation, which counts only on the command line."""
    given = inventory.get_override_data().get(CONFIRM_SETTING, ())
    names = split_comma_separated(given)
    return [*map(str, names if isinstance(names, tuple) else [names])]


def _name_host(entry: str) -> str:
    given = _FROM_CONSOLE.fullmatch(entry)
    return given[1] if given else _REPLACED_PIN.sub("", entry)


def list_confirmed_hosts(inventory: Any) -> list[str]:
    """Return the hosts that are to be pinned. A fingerprint from a console replaces no pin."""
    entries = list_confirmations(inventory)
    return [_name_host(entry) for entry in entries if not _FROM_CONSOLE.fullmatch(entry)]


def is_confirmed(host: Any) -> bool:
    return host.name in list_confirmed_hosts(host.inventory)


def make_identity_error(host: Any, reason: str) -> HostIdentityError:
    pin = get_pin(host) or HostPin(Path(), False, "")
    confirmed = list_confirmations(host.inventory)
    error = HostIdentityError({host.name: reason}, pin.how_to_confirm, confirmed, {host.name: pin})
    pin.refusal = error if pin.certificate else None
    return error


def require_login_with_key(host: Any, transport: Any) -> None:
    """Refuse a login that would defeat a pin."""
    if getattr(transport, "_forward_agent_handler", None):
        raise SessionError(
            f"{host.name}: the SSH agent is forwarded, {_RELAY}: set ssh_forward_agent = False"
        )
    if getattr(transport.auth_handler, "auth_method", "") in ("password", "keyboard-interactive"):
        raise SessionError(f"{host.name}: the login used a password, {_RELAY}: use an SSH key")


def get_enforced_pin(host: Any, transport: Any) -> HostPin | None:
    """Return the pin that a connected host must match, if any.

    :raises SessionError: if it is missing or damaged, or if the login would defeat it.
    """
    if (pin := get_pin(host)) is None:
        return None
    require_login_with_key(host, transport)
    if pin.is_waived:
        return None
    if not pin.exists:
        raise make_identity_error(host, f"this folder lacks its pin, {pin.path}")
    if not pin.certificate:
        raise make_identity_error(
            host, f"{pin.path} is damaged, unreadable or a link: restore it from Git"
        )
    return pin


def prepare_pinned_hosts(hosts: Iterable[Any], how_to_confirm: str = BY_REPEATING) -> list[str]:
    """Read the hosts' pins, and return the reasons to refuse their settings, one line each.

    Call this before connecting, which would hand over a password or an agent.
    """
    problems: list[str] = []
    for host in hosts:
        problems += _find_setting_problems(host)
        if (pin := get_pin(host)) is None:
            continue
        pin.how_to_confirm = how_to_confirm
        if isinstance(host.connector, SSHConnector):
            problems += _find_login_problems(host)
        elif not isinstance(host.connector, LocalConnector | FakeConnector):
            problems.append(
                f"{host.name}: a host can prove its identity only over SSH: connect that way, or "
                f"delete {pin.path}"
            )
    return [*dict.fromkeys(problems)]


def describe_copied_tpm(name: str, storage_keys: Mapping[str, str]) -> str:
    """Return the problem and its fix if another host has this host's storage key, or else ""."""
    same = sorted(other for other, key in storage_keys.items() if key == storage_keys.get(name))
    if len(same) < 2:
        return ""
    return (
        f"{', '.join(same)} have copies of one TPM, as from a VM template, so any other copy can "
        "use their disks: give each a new virtual TPM (`strongbox help host-identity`)"
    )


def _find_setting_problems(host: Any) -> list[str]:
    problems = []
    if host.data.get(CONFIRM_SETTING) and CONFIRM_SETTING not in host.inventory.get_override_data():
        problems.append(
            f"{CONFIRM_SETTING} is for one run: remove it from group_data and the inventory, and "
            "give it with --data"
        )
    for name in map(_name_host, list_confirmations(host.inventory)):
        before, _, after = name.rpartition(":")
        if name not in host.inventory.hosts and before in host.inventory.hosts:
            problems.append(
                f"{CONFIRM_SETTING}: {after!r} is no fingerprint: copy the six groups of four "
                f"digits or letters from the console of {before}"
            )
        elif name not in host.inventory.hosts:
            problems.append(
                f"{CONFIRM_SETTING}: there is no host {name!r}: use its name in the inventory"
            )
    return problems


def _find_login_problems(host: Any) -> list[str]:
    data, problems = host.connector.data, []
    if data["ssh_password"] or (data["ssh_paramiko_connect_kwargs"] or {}).get("password"):
        problems.append(
            f"{host.name}: an SSH password is set, {_RELAY}: remove it, and use an SSH key"
        )
    if data["ssh_forward_agent"]:  # its default overrides ForwardAgent of the SSH configuration
        problems.append(f"{host.name}: ssh_forward_agent lends out your keys, {_RELAY}: remove it")
    return problems
