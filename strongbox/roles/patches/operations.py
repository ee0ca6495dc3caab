"""The pyinfra operations that install operating system updates and reboot hosts."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import gevent
from pyinfra import host, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.operation import operation

from strongbox.engine import host_enrollment, run_session
from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import count_changes, report_change, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_distro, require_fact
from strongbox.engine.fact_cache import query_uncached
from strongbox.engine.host_calls import host_call
from strongbox.engine.host_identity import BY_UNLOCKING, HostIdentityError
from strongbox.engine.operations import once_per_run
from strongbox.operator_io.text import abbreviate
from strongbox.roles.patches.facts import make_updates_probe
from strongbox.roles.patches.host.pending_updates import PendingUpdates
from strongbox.roles.patches.host.reboot import read_boot_id, request_reboot
from strongbox.services.awaited_services import hosts_awaiting_readiness
from strongbox.services.restart_batch_executor import BatchSchedule

_BOOTS_S, _AGAIN_S = 1800.0, 3.0  # large machines test their memory before they boot


@dataclass(frozen=True)
class PatchTarget:
    """A host to patch, with the safety checks for stopping its services.

    :param unit: the host's main service.
    :param reboot: reboot even if the newest kernel is running.
    :param gate: raises if any of the services cannot be stopped safely now.
    :param check: raises, during planning, if the service can never be stopped safely.
    :param opens: proves that the host's volumes can be unlocked again after a reboot.
    :param start_order: all services of a shared host, each before those that depend on it.
    """

    unit: str
    java: str
    reboot: bool
    gate: Callable[[], None]
    check: Callable[[], None]
    opens: Callable[[], Commands]
    start_order: Sequence[str] = ()

    @property
    def units(self) -> Sequence[str]:
        return self.start_order or (self.unit,)

    def fetch_pending_updates(self, whole: bool = True) -> PendingUpdates:
        """Query the host for its pending updates now, without the cache.

        :param whole: also list the packages, which takes a while.
        """
        manager = host_distro().manager.name if whole else ""
        first_unit, *other_units = self.units
        probe = make_updates_probe(first_unit, manager, self.java, *other_units)
        return require_fact(query_uncached(probe, host.name), "the pending updates")


def _get_planned_updates(node: PatchTarget) -> PendingUpdates:
    """Return the host's pending updates as of planning; queried once per run."""
    return once_per_run(f"updates of {host.name}", node.fetch_pending_updates)


def _needs_reboot(node: PatchTarget, found: PendingUpdates) -> bool:
    has_kernel_update = any(map(host_distro().manager.kernels.match, found.packages))
    return bool(node.reboot or found.kernel or has_kernel_update)


def check_patching_is_safe(node: PatchTarget) -> None:
    """Refuse the run if patching must stop a service that can never be stopped safely.

    Call on every host, before any host is changed.
    """
    updates = _get_planned_updates(node)
    if _needs_reboot(node, updates) or updates.java or updates.stale:
        node.check()


def _stop_services(node: PatchTarget) -> Commands:
    for unit in reversed(node.units):
        hosts_awaiting_readiness(unit).add(host.name)
        yield StringCommand(f"systemctl stop {unit}.service")


@operation()
def install_updates(node: PatchTarget) -> Commands:
    """Install all updates on one host, and reboot it if there is a new kernel.

    Its services are stopped for a reboot, and if their Java or libraries change. Afterwards the
    volumes may be closed and the services may be down.

    + node: the host and its safety checks
    """
    planned = _get_planned_updates(node)
    if should_print_changes() and planned.problem:
        host.log(
            f"the list of pending updates may be incomplete: {planned.problem}", logger.warning
        )
    needs_reboot = _needs_reboot(node, planned)
    if not (planned.packages or needs_reboot or planned.stale):
        host.noop("it is up to date")
        return
    _report_planned_updates(node, planned, needs_reboot=needs_reboot)
    if not state.is_executing:
        needs_restart = needs_reboot or planned.java or planned.stale
        count_changes(restarts=len(node.units) if needs_restart else 0)
        yield StringCommand("true")  # planning only needs to know that something changes
        return

    manager = host_distro().manager
    is_stopped = False
    if planned.packages:
        # Download while the service still runs, as this may take long or fail.
        yield StringCommand(manager.download_updates_command())
        # The pending updates may have changed since the run began.
        current = node.fetch_pending_updates()
        needs_reboot = needs_reboot or _needs_reboot(node, current)
        if planned.java or current.java:
            yield from _stop_before_java_update(node, needs_reboot=needs_reboot)
            is_stopped = True
        yield StringCommand(manager.install_updates_command())
    yield from _reboot_or_stop_after_updates(node, needs_reboot=needs_reboot, is_stopped=is_stopped)


def _report_planned_updates(
    node: PatchTarget, planned: PendingUpdates, *, needs_reboot: bool
) -> None:
    if planned.packages:
        report_change(f"update {abbreviate(planned.packages)}")
    if needs_reboot:
        report_change(f"reboot into {planned.kernel}" if planned.kernel else "reboot")
    elif planned.java or planned.stale:
        report_change(f"restart {' and '.join(node.units)}: its Java or libraries changed")


def _stop_before_java_update(node: PatchTarget, *, needs_reboot: bool) -> Commands:
    if needs_reboot:  # do not stop a service whose volumes would stay locked
        yield from node.opens()
    node.gate()  # last, as a key service may take long to answer
    yield from _stop_services(node)


def _reboot_or_stop_after_updates(
    node: PatchTarget, *, needs_reboot: bool, is_stopped: bool
) -> Commands:
    """Reboot the host if that is due. Otherwise stop its services if they run replaced code.

    :param is_stopped: whether the services were stopped for an update of Java.
    """
    current = node.fetch_pending_updates(whole=False)
    needs_reboot = needs_reboot or bool(current.kernel)
    if is_stopped or needs_reboot or current.stale:
        count_changes(restarts=len(node.units))
    if needs_reboot:
        yield from node.opens()
        if not is_stopped:
            node.gate()
        yield from _stop_services(node)
        yield FunctionCommand(_reboot_and_reconnect, (), {})
    elif current.stale:
        node.gate()
        yield from _stop_services(node)


@operation()
def install_updates_in_batch(
    node: PatchTarget, rounds: BatchSchedule, step: int, resume: Callable[[], Commands]
) -> Commands:
    """Install OS updates, and reboot if needed, on one batch of hosts that may be down at the same
    time.

    Each host starts its service again within this operation: pyinfra ends the run after an
    operation that failed on any host, which must not leave the others down.

    + step: the number of the batch in the schedule *rounds*
    + resume: opens the volumes, starts the service and waits until it is ready
    """
    if host.name not in rounds.hosts_in_step(step):
        host.noop("other hosts are patched in this step")
        return
    # --retry repeats the operation, and must not reboot a broker that is recovering its logs.
    finished = once_per_run("patched hosts", set[str])
    if host.name not in finished:
        yield from install_updates._inner(
            replace(node, gate=partial(rounds.require_safe_to_stop, step))
        )
    if state.is_executing:
        finished.add(host.name)
        yield from resume()


def _reboot_and_reconnect(state: Any, host: Any) -> bool:
    """Reboot the host, wait until SSH works again, and resume the session; return False on failure.

    For FunctionCommand: pyinfra passes ``state`` and ``host`` by these names.
    """
    old_boot_id, deadline = _read_boot_id(host), time.monotonic() + _BOOTS_S
    if not old_boot_id:
        host.log("the host does not respond, so it was not rebooted: run again", logger.error)
        return False
    try:
        host_enrollment.prepare_for_reboot(host)
    except HostCallError as error:
        host.log(f"the host was not rebooted: {error.reason}", logger.error)
        return False
    with suppress(HostCallError):  # the connection may end before the reply
        host_call(request_reboot).run_on(host)
    while time.monotonic() < deadline:
        gevent.sleep(_AGAIN_S)
        host.connector.disconnect()
        host.connected = False
        host.connect(show_errors=False)
        try:
            if host.connected and _read_boot_id(host) not in ("", old_boot_id):
                run_session.relock_after_reboot(host)
                return True
        except HostIdentityError as error:
            host.log(
                str(HostIdentityError(error.reasons, BY_UNLOCKING, (), error.pins)), logger.error
            )
            return False
        except PyinfraError as error:
            host.log(str(error), logger.error)
            return False
    host.log(
        f"the host has not come back from its reboot within {_BOOTS_S / 60:.0f} minutes: check its "
        "console, and run again once SSH works",
        logger.error,
    )
    return False


def _read_boot_id(host: Any) -> str:
    """Return the kernel's boot ID, which changes with each boot; empty if it cannot be read."""
    with suppress(HostCallError):
        return host_call(read_boot_id).run_on(host)
    return ""
