"""Enrolls hosts: has each create a key in the safest place that it has, and pins that key.

`ensure_host_pinned` does so when a host's volumes are first set up. A pin is replaced only if the
operator has confirmed that. Nothing is installed, sealed or pinned before the run is approved. For
a confirmed host, that is at once if there is no plan, and otherwise in the plan's first step.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pyinfra
from gevent.lock import RLock
from pyinfra import logger, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation
from pyinfra.connectors.ssh import SSHConnector

from strongbox.engine import console_fingerprints, ssh_channel
from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import fail_operation, host_distro
from strongbox.engine.host import disk_identity
from strongbox.engine.host.identity_files import (
    IN_TPM,
    ON_ROOT_DISK,
    ON_VOLUME,
    compute_fingerprint,
)
from strongbox.engine.host.tpm_identity import has_tpm, provide_tpm_identity
from strongbox.engine.host.tpm_state import read_storage_key_digest
from strongbox.engine.host_calls import host_call
from strongbox.engine.host_identity import (
    HostIdentityError,
    HostPin,
    Proof,
    describe_copied_tpm,
    expect_pin,
    get_pin,
    is_confirmed,
    list_confirmations,
    list_pin_paths,
    make_identity_error,
    normalize_certificate,
    require_login_with_key,
    set_pin,
)
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import SessionError, get_run_options
from strongbox.engine.run_state import get_connection_state
from strongbox.engine.ssh_frame import FramedCommand
from strongbox.operator_io import atomic_write
from strongbox.operator_io.change import Change
from strongbox.operator_io.confirmation import ask_for_enter
from strongbox.operator_io.text import escape_unprintable
from strongbox.system.distros import PackageNeed

_PLACES = {
    IN_TPM: "sealed by its TPM",
    ON_VOLUME: "on its volume main",
    ON_ROOT_DISK: "on its encrypted root disk",
}
_NO_TPM = "it has no TPM 2.0, or no systemd 250 or later"
_INSTALL_LIMIT_S = 3600
_RunOnAll = Callable[[Callable[[Any], None], Sequence[Any]], None]


@dataclass
class _Enrollments:
    """A run's admitted hosts, and the work that waits for the approval of its plan.

    :param candidates: the hosts that it is going to enroll.
    """

    hosts: list[Any] = field(default_factory=list)
    candidates: list[Any] = field(default_factory=list)
    deferred: list[Callable[[], None]] = field(default_factory=list)


def _get_enrollments() -> _Enrollments:
    return once_per_run("enrollments", _Enrollments)


def _select_confirmed(hosts: Iterable[Any]) -> dict[Any, HostPin]:
    """Return the hosts whose confirmation matches their pin, or the lack of one."""
    return {
        host: pin
        for host in filter(is_confirmed, hosts)
        if (pin := get_pin(host))
        and pin.format_confirmation(host.name) in list_confirmations(host.inventory)
    }


def _is_approved() -> bool:
    # A deploy that sets the exit code has no plan: it works while pyinfra would make one.
    has_no_plan = any(deploy.sets_exit_code for deploy in get_run_options().deploys)
    has_no_plan |= not state.should_check_for_changes()  # type: ignore[no-untyped-call]
    return has_no_plan or state.is_executing


def waive_confirmed_pins(hosts: Sequence[Any], may_change: bool) -> None:
    """Trust the confirmed hosts for their SSH keys, in this process only.

    Even a plan gives a host the sudo password and believes its replies. So the operator is asked
    before an existing pin is waived, and a dry run enforces it.
    """
    confirmed = _select_confirmed(hosts)
    replaced = ", ".join(host.name for host, pin in confirmed.items() if pin.exists)
    may_ask = pyinfra.is_cli and not (get_run_options().yes or _is_approved())
    if replaced and may_change and may_ask:
        # After a refusal, the other hosts reach this point too, and must not ask again.
        refusal = once_per_run(f"trust in {replaced}", lambda: _ask_to_trust(replaced))
        if refusal:
            raise SessionError(refusal)
    for pin in confirmed.values():
        pin.is_waived |= may_change or (get_run_options().dry and not pin.exists)


def _ask_to_trust(names: str) -> str:
    try:
        return ask_for_enter(f"trust whichever machine answers as {names}", needs_yes=True)
    except EOFError as error:
        return str(error)


def ask_for_fingerprints(hosts: Iterable[Any]) -> list[Any]:
    """Ask on a terminal for the fingerprint of each locked host. Return those that got one."""
    if not (pyinfra.is_cli and sys.stdin.isatty() and sys.stderr.isatty()):
        return []
    answered = []
    for host in hosts:
        pin = get_pin(host)
        if not (pin and pin.claims_locked):
            continue
        if pin.has_given_fingerprint:
            logger.warning(f"{host.name} does not have the key of that fingerprint")
        get_run_options().before_fingerprint(host.name)
        with once_per_run("fingerprint prompt", RLock):  # single roles admit hosts in parallel
            fingerprint = console_fingerprints.ask_for_fingerprint(host.name)
        if not fingerprint:
            return []
        pin.trust_console(fingerprint)
        answered.append(host)
    return answered


def refuse_without_pin(host: Any) -> None:
    """Refuse a host that is known to have had a pin, unless the folder has one or it is confirmed.

    An impostor would deny its pin, but the other hosts then stop the run.
    """
    if get_pin(host) is None and (pin := expect_pin(host)):
        raise make_identity_error(host, f"this folder lacks its pin, {pin.path}")


def refuse_unpinned_replacement(host: Any) -> None:
    """Refuse a new machine in place of a host that an earlier release has set up without a pin."""
    if get_pin(host) is None and expect_pin(host):
        reason = "it says that it is new, but this folder has key backups of its volumes"
        raise make_identity_error(host, reason)


def merge_refusals(refusals: Sequence[HostIdentityError]) -> HostIdentityError:
    """Return one error for all hosts, so that one confirmation is enough."""
    reasons = {name: reason for error in refusals for name, reason in error.reasons.items()}
    pins = {name: pin for error in refusals for name, pin in error.pins.items()}
    how = next(iter(pins.values())).how_to_confirm
    if get_run_options().dry and any(pin.exists and not pin.claims_locked for pin in pins.values()):
        how = f"leave out --dry, and {how}"
    return HostIdentityError(reasons, how, list_confirmations(state.inventory), pins)


def enroll_once_approved(hosts: Sequence[Any], may_change: bool, run_on_all: _RunOnAll) -> None:
    """Enroll those of the admitted hosts that are confirmed, now or in `plan_enrollment`'s step."""
    confirmed, enrollments = _select_confirmed(hosts), _get_enrollments()
    enrollments.hosts += hosts
    enrollments.candidates += confirmed
    for host in hosts:
        if is_confirmed(host) and host not in confirmed:
            logger.info(f"{host.name}: it is pinned already")

    def enroll() -> None:
        run_on_all(_enroll_confirmed_host, [*confirmed])

    if not may_change:
        if names := ", ".join(host.name for host, pin in confirmed.items() if pin.is_waived):
            logger.warning(f"{names} would be pinned first")
    elif confirmed and _is_approved():
        enroll()
    elif confirmed:
        enrollments.deferred.append(enroll)


def plan_enrollment() -> None:
    """Add the step that enrolls hosts, if any wait for it. Every host calls this before its steps.

    They all wait for the same work, which may be for a host outside ``--limit``.
    """
    if not list_confirmations(state.inventory) or get_run_options().dry or _is_approved():
        return
    if names := ", ".join(sorted(host.name for host in _select_confirmed(state.inventory))):
        key = f"enrollment step of {pyinfra.host.name}"
        once_per_run(key, lambda: _enroll_deferred(name="Pin the confirmed hosts", names=names))


@operation()
def _enroll_deferred(names: str) -> Commands:
    def enroll() -> str:
        try:
            for work in _get_enrollments().deferred:
                work()
        except SessionError as error:
            return str(error)  # cached, so that the next host does not try again
        return ""

    def wait(state: Any, host: Any) -> bool:
        problem = once_per_run("deferred enrollments", enroll)
        return fail_operation(state, host, problem) if problem else True

    report_change(f"pin the machine that answers as {names}")
    yield FunctionCommand(wait, (), {})


def _enroll_confirmed_host(host: Any) -> None:
    former = get_pin(host)
    assert former
    # A single role may declare its volumes in an argument, which the former pin then reflects.
    had_disk_key = former.place in (ON_VOLUME, ON_ROOT_DISK)
    was_pinned = not former.certificate and get_connection_state(host).claims_pin
    has_volumes = host.data.get("volumes_layout") or had_disk_key or was_pinned
    pin = _enroll_host(host, former, bool(has_volumes) and not host.data.get("volumes_unencrypted"))
    if pin.place == ON_VOLUME:
        host_call(disk_identity.store_identity, pin.place, pin.fingerprint, "").run_on(host)


def can_be_pinned(host: Any) -> bool:
    is_over_ssh = isinstance(host.connector, SSHConnector)
    return is_over_ssh and bool(list_pin_paths(host.name, host.data))


@operation()
def ensure_host_pinned(mount: str, is_unlock: bool = False) -> Commands:
    """Pin the current host if it has no pin, and have it keep the pinned key across reboots.

    + mount: that of its volume ``main``, which an earlier step has mounted
    + is_unlock: the run trusts SSH for no first pin, and the volume may have stayed closed
    """
    target: Any = pyinfra.inventory.get_host(pyinfra.host.name)
    pin = get_pin(target)
    if is_unlock and not (pin and (pin.place == ON_VOLUME or pin.is_waived)):
        return
    if pin and pin.accepts_ssh_key and state.is_executing:
        _end_trust_in_ssh_key(target, pin)
    if not pin:
        require_login_with_key(target, target.connector.client.get_transport())
        _get_enrollments().candidates.append(target)
        report_change("pin this host, which then proves its identity to every run")
    elif change := _describe_missing_key(target, pin, mount):
        report_change(change)
    else:
        return
    yield FunctionCommand(_pin_and_store, (mount,), {})


def _end_trust_in_ssh_key(host: Any, pin: HostPin) -> None:
    """End the weaker setting's waiver, now that the volume is open."""
    pin.accepts_ssh_key, pin.proven_on = False, None
    pin.substitutes = {key: it for key, it in pin.substitutes.items() if it is not Proof.SSH_KEY}
    try:
        ssh_channel.require_identity(host)
    except HostIdentityError:
        pin.claims_locked = False
        reason = "it was unlocked on its SSH key, and then did not prove its identity"
        raise make_identity_error(host, reason) from None


def _describe_missing_key(host: Any, pin: HostPin, mount: str) -> Change | None:
    text = "store the key that identifies this host"
    if pin.is_waived:
        return Change(text, depends_on_run=True)
    call = host_call(disk_identity.is_identity_stored, pin.place, pin.fingerprint, mount)
    if call.run_on(host):
        return None
    return Change(text)


def _pin_and_store(state: Any, host: Any, mount: str) -> bool:
    pin = expect_pin(host)
    assert pin
    try:
        is_mounted = host_call(disk_identity.is_mounted, mount)
        if not pin.exists:
            pin.is_waived = True
            pin = _enroll_host(host, pin, has_volumes=True)
        # The call makes the host present its pinned key, if the volume has that.
        elif is_mounted.run_on(host) and pin.proof in (Proof.CONSOLE, Proof.REBOOT):
            pin = _enroll_host(host, pin, has_volumes=True)
        host_call(disk_identity.store_identity, pin.place, pin.fingerprint, mount).run_on(host)
    except (SessionError, HostCallError) as error:
        return fail_operation(state, host, str(error).removeprefix(f"{host.name}: "))
    return True


def prepare_for_reboot(host: Any) -> None:
    """Leave a key on a host's root disk that proves it after the reboot, to this run only."""
    if (pin := get_pin(host)) and pin.place == ON_VOLUME:
        certificate = host_call(disk_identity.leave_identity_for_reboot).run_on(host)
        pin.substitutes[compute_fingerprint(certificate)] = Proof.REBOOT


def _enroll_host(host: Any, former: HostPin, has_volumes: bool) -> HostPin:
    """Pin the identity of a host that this run trusts, and enforce it. Nothing is restarted.

    The pin is written after the host has passed with it. An interrupted run can be repeated.

    :raises SessionError: if the host has no safe place for a key.
    """
    try:
        certificate = normalize_certificate(_create_identity(host, former, has_volumes))
    except HostCallError as error:
        raise _make_failure(host, error.reason) from None
    except ValueError:
        raise _make_failure(host, "its reply is not a valid certificate") from None
    pin = HostPin(former.path, True, certificate, former.how_to_confirm)
    set_pin(host, pin)
    try:
        ssh_channel.require_identity(host)
    except HostIdentityError as error:
        raise _make_failure(host, pin.claim or error.reasons[host.name]) from None
    if certificate == former.certificate:
        logger.info(f"{host.name}: it is pinned already")
        return pin
    _write_pin(pin)
    replaced = f", in place of sha256 {former.fingerprint}" if former.certificate else ""
    line = f"{host.name} is now pinned, with a key {_PLACES[pin.place]}{replaced}"
    if former.exists or is_confirmed(host):
        logger.warning(f"{line}: commit {pin.path}")
    else:
        logger.info(line)
        add_next_step(f"commit the hosts' pins in {pin.path.parent}: other clones need them")
    return pin


def _write_pin(pin: HostPin) -> None:
    try:
        for link in filter(Path.is_symlink, (pin.path.parent, pin.path)):
            link.unlink()
        pin.path.parent.mkdir(parents=True, exist_ok=True)
        atomic_write.write_atomically(pin.path, pin.certificate.encode(), 0o644)
    except OSError as error:
        raise SessionError(
            f"{pin.path} cannot be written ({error.strerror}): fix that, and run again"
        ) from None


def _make_failure(host: Any, reason: str) -> SessionError:
    return SessionError(f"{host.name}: it could not be pinned: {reason}")


def _create_identity(host: Any, former: HostPin, has_volumes: bool) -> bytes:
    """Return the certificate of a key in the host's TPM or, failing that, on an encrypted disk."""
    if not (problem := _find_tpm_problem(host)):
        try:
            return host_call(provide_tpm_identity).run_on(host)
        except HostCallError as error:
            problem = error.reason
    if not has_volumes:
        raise _make_failure(
            host,
            f"{problem}. A host without encrypted volumes needs a usable TPM; otherwise, delete "
            "any pin, and do not confirm it",
        )
    if problem != _NO_TPM:
        logger.warning(f"{host.name}: its TPM is not used for its identity: {problem}")
    certificate = host_call(disk_identity.provide_disk_identity).run_on(host)
    if former.is_newer_than(certificate):  # a restored disk has a key that was retired
        return host_call(disk_identity.provide_disk_identity, True).run_on(host)
    return certificate


def _find_tpm_problem(host: Any) -> str:
    """Return why the host's TPM cannot identify it, or an empty string."""
    _install_missing_packages(host, PackageNeed.PYTHON, PackageNeed.OPENSSL)
    try:
        keys = {host.name: _read_storage_key(host)}
    except HostCallError as error:
        return error.reason
    except SessionError as error:
        return str(error).removeprefix(f"{host.name}: ")
    if not keys[host.name]:
        return _NO_TPM
    enrollments = _get_enrollments()
    for other in enrollments.hosts:
        pin = get_pin(other)
        if other in enrollments.candidates or (pin and pin.place == IN_TPM):
            with suppress(HostCallError, SessionError):  # its enrollment or host.tpm reports that
                keys[other.name] = _read_storage_key(other)
    return describe_copied_tpm(host.name, keys)


def _read_storage_key(host: Any) -> str:
    """Return the digest of the TPM's storage key; empty if the host has no TPM."""

    def read() -> str:
        is_candidate = host in _get_enrollments().candidates
        if is_candidate:
            _install_missing_packages(host, PackageNeed.PYTHON, PackageNeed.OPENSSL)
        if not host_call(has_tpm).run_on(host):
            return ""
        if is_candidate:  # systemd loads the TPM's libraries, but does not depend on them
            _install_missing_packages(host, PackageNeed.TPM)
        return host_call(read_storage_key_digest).run_on(host)

    return once_per_run(f"storage key of {host.name}, to enroll", read)


def _install_missing_packages(host: Any, *needs: PackageNeed) -> None:
    def install() -> None:
        distro = host_distro(host.name)
        packages = distro.resolve_package_names(needs)
        listed = _run_as_root(host, distro.manager.list_missing_command(packages), needs)
        if missing := [name for name in packages if f"missing {name}".encode() in listed]:
            logger.warning(f"{host.name}: installing {' '.join(missing)}, to pin it")
            _run_as_root(host, distro.manager.install(missing), needs)

    once_per_run(f"{needs} on {host.name}", install)


def _run_as_root(host: Any, script: str, needs: Sequence[str]) -> list[bytes]:
    with closing(FramedCommand(script)) as command:
        ssh_channel.start_command(host, command, {"_sudo": True})
        command.seconds_left = _INSTALL_LIMIT_S
        lines, errors = [*iter(command.read_line, None)], command.read_stderr()
    if command.status:
        reason = escape_unprintable(b" ".join(errors)[-300:].decode(errors="replace"))
        raise SessionError(
            f"{host.name}: packages could not be installed ({reason}): install "
            f"{', '.join(needs)} there, and run again"
        )
    return lines
