"""Enrolls a host that the operator has confirmed: has its TPM seal a key, and pins that.

Nothing is installed, sealed or pinned before the run is approved. With ``-y`` that is at once, and
otherwise in the plan's first step.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pyinfra
from pyinfra import logger, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation

from strongbox.engine import ssh_channel
from strongbox.engine._call_format import HostCallError
from strongbox.engine.host.tpm_identity import provide_identity
from strongbox.engine.host.tpm_state import TPM_FIXES, describe_tpm_fault, read_storage_key_digest
from strongbox.engine.host_calls import host_call
from strongbox.engine.host_identity import (
    HostIdentityError,
    HostPin,
    describe_copied_tpm,
    describe_opting_out,
    get_pin,
    is_confirmed,
    list_confirmations,
    normalize_certificate,
)
from strongbox.engine.operations import (
    Commands,
    fail_operation,
    host_distro,
    once_per_run,
    report_change,
)
from strongbox.engine.run_options import SessionError, get_run_options
from strongbox.engine.ssh_frame import FramedCommand
from strongbox.operator_io import atomic_write
from strongbox.operator_io.confirmation import ask_for_enter
from strongbox.operator_io.text import escape_unprintable
from strongbox.system.distros import PackageNeed

# A new host may lack them all. systemd loads the TPM's libraries, but does not depend on them.
_PACKAGES = (PackageNeed.PYTHON, PackageNeed.OPENSSL, PackageNeed.TPM)
_INSTALL_LIMIT_S = 3600
_RunOnAll = Callable[[Callable[[Any], None], Sequence[Any]], None]


@dataclass
class _Enrollments:
    """A run's admitted hosts, and the work that waits for the approval of its plan."""

    hosts: list[Any] = field(default_factory=list)
    storage_keys: dict[str, str] = field(default_factory=dict)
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


def merge_refusals(refusals: Sequence[HostIdentityError]) -> HostIdentityError:
    """Return one error for all hosts, so that one confirmation is enough."""
    reasons = {name: reason for error in refusals for name, reason in error.reasons.items()}
    pins = {name: pin for error in refusals for name, pin in error.pins.items()}
    how = next(iter(pins.values())).how_to_confirm
    if get_run_options().dry and any(pin.exists for pin in pins.values()):
        how = f"leave out --dry, and {how}"
    return HostIdentityError(reasons, how, list_confirmations(state.inventory), pins)


def enroll_once_approved(hosts: Sequence[Any], may_change: bool, run_on_all: _RunOnAll) -> None:
    """Enroll those of the admitted hosts that are confirmed, now or in `plan_enrollment`'s step."""
    confirmed, enrollments = _select_confirmed(hosts), _get_enrollments()
    enrollments.hosts += hosts
    for host in hosts:
        if is_confirmed(host) and host not in confirmed:
            logger.info(f"{host.name}: its TPM is enrolled already")

    def enroll() -> None:
        run_on_all(_install_missing_packages, [*confirmed])
        run_on_all(_read_storage_key, [*filter(get_pin, enrollments.hosts)])
        for host in confirmed:
            if problem := describe_copied_tpm(host.name, enrollments.storage_keys):
                raise SessionError(problem)
        run_on_all(lambda host: enroll_host(host, confirmed[host]), [*confirmed])

    if not may_change:
        if names := ", ".join(host.name for host, pin in confirmed.items() if pin.is_waived):
            logger.warning(f"the TPM of {names} would be enrolled first")
    elif confirmed and _is_approved():
        enroll()
    elif confirmed:
        enrollments.deferred.append(enroll)


def _read_storage_key(host: Any) -> None:
    keys = _get_enrollments().storage_keys
    if host.name not in keys:
        with suppress(HostCallError):  # the host's enrollment, or the check host.tpm, reports it
            keys[host.name] = host_call(read_storage_key_digest).run_on(host)


def plan_enrollment() -> None:
    """Add the step that enrolls hosts, if any wait for it. Every host calls this before its steps.

    They all wait for the same work, which may be for a host outside ``--limit``.
    """
    if not list_confirmations(state.inventory) or get_run_options().dry or _is_approved():
        return
    if names := ", ".join(sorted(host.name for host in _select_confirmed(state.inventory))):
        key = f"enrollment step of {pyinfra.host.name}"
        once_per_run(key, lambda: _enroll_deferred(name="Enroll TPMs", names=names))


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

    report_change(f"pin the TPM of {names}")
    yield FunctionCommand(wait, (), {})


def enroll_host(host: Any, pin: HostPin) -> None:
    """Pin a locked host's identity, and enforce it from now on. Nothing is restarted.

    The pin is written last, after the host has passed with it. An interrupted run can be repeated.

    :raises SessionError: if the host has no usable TPM.
    """
    _install_missing_packages(host)
    try:
        reply = host_call(provide_identity).run_on(host)
        certificate = normalize_certificate(reply)
    except HostCallError as error:
        raise _make_failure(host, pin, error.reason) from None
    except ValueError:
        raise _make_failure(host, pin, "its reply is not a valid certificate") from None
    new = host.connector.strongbox_pin = replace(
        pin, exists=True, certificate=certificate, is_waived=False, proven_on=None
    )
    try:
        ssh_channel.require_identity(host)
    except HostIdentityError as error:
        raise _make_failure(host, pin, new.claim or error.reasons[host.name]) from None
    if certificate == pin.certificate:
        logger.info(f"{host.name}: its TPM is enrolled already")
        return
    try:
        for link in filter(Path.is_symlink, (pin.path.parent, pin.path)):
            link.unlink()
        pin.path.parent.mkdir(parents=True, exist_ok=True)
        atomic_write.write_atomically(pin.path, certificate.encode(), 0o644)
    except OSError as error:
        raise SessionError(
            f"{pin.path} cannot be written ({error.strerror}): fix that, and run again"
        ) from None
    former = f", in place of sha256 {pin.fingerprint}" if pin.certificate else ""
    logger.warning(
        f"{host.name}: its TPM is now enrolled with the certificate sha256 {new.fingerprint}"
        f"{former}: commit {pin.path}"
    )


def _make_failure(host: Any, pin: HostPin, reason: str) -> SessionError:
    if reason in map(describe_tpm_fault, TPM_FIXES):
        return SessionError(f"{host.name}: it could not be enrolled, as {reason}")
    return SessionError(
        f"{host.name}: its TPM could not be enrolled ({reason}): it needs TPM 2.0, enabled in the "
        f"firmware, and systemd 250 or later. If it has none, {describe_opting_out(pin)}"
    )


def _install_missing_packages(host: Any) -> None:
    distro = host_distro(host.name)
    packages = distro.resolve_package_names(_PACKAGES)
    listed = _run_as_root(host, distro.manager.list_missing_command(packages))
    if missing := [name for name in packages if f"missing {name}".encode() in listed]:
        logger.warning(f"{host.name}: installing {' '.join(missing)}, to enroll its TPM")
        _run_as_root(host, distro.manager.install(missing))


def _run_as_root(host: Any, script: str) -> list[bytes]:
    with closing(FramedCommand(script)) as command:
        ssh_channel.start_command(host, command, {"_sudo": True})
        command.seconds_left = _INSTALL_LIMIT_S
        lines, errors = [*iter(command.read_line, None)], command.read_stderr()
    if command.status:
        reason = escape_unprintable(b" ".join(errors)[-300:].decode(errors="replace"))
        raise SessionError(
            f"{host.name}: the packages for its TPM could not be installed ({reason}): install "
            f"{', '.join(_PACKAGES)} there, and run again"
        )
    return lines
