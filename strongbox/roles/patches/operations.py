"""The pyinfra operations that install operating system updates and reboot hosts."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import gevent
from pyinfra import host, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.operation import operation

from strongbox.engine import session
from strongbox.engine.fact_cache import Question, ask
from strongbox.engine.operations import (
    Commands,
    Unanswered,
    changing,
    known,
    once,
    run_hidden,
    showing_changes,
    system,
)
from strongbox.operator_io.text import few
from strongbox.roles.patches.facts import Updates, UpdatesState
from strongbox.services.restart_rounds import Rounds

_BOOTS_S, _AGAIN_S = 1800.0, 3.0  # large machines test their memory before they boot


@dataclass(frozen=True)
class PatchedHost:
    """A host to patch, with the safety checks for stopping its service.

    :param unit: the host's systemd service.
    :param reboot: reboot even if the newest kernel is running.
    :param gate: raises if the service cannot be stopped safely now.
    :param check: raises, during planning, if the service can never be stopped safely.
    :param opens: proves that the host's volumes can be unlocked again after a reboot.
    """

    unit: str
    java: str
    reboot: bool
    gate: Callable[[], None]
    check: Callable[[], None]
    opens: Callable[[], Commands]

    def updates(self, whole: bool = True) -> Updates:
        """Query the host for its pending updates now, without the cache.

        :param whole: also list the packages, which takes a while.
        """
        manager = system().manager.name if whole else ""
        probe = Question(UpdatesState, {"java": self.java, "unit": self.unit, "manager": manager})
        return known(ask(probe, host.name), "the pending updates")


def _planned(node: PatchedHost) -> Updates:
    """Return the host's pending updates as of planning; queried once per run."""
    return once(f"updates of {host.name}", node.updates)


def _reboots(node: PatchedHost, found: Updates) -> bool:
    has_kernel_update = any(map(system().manager.kernels.match, found.packages))
    return bool(node.reboot or found.kernel or has_kernel_update)


def patch(node: PatchedHost) -> None:
    """Refuse the run if patching must stop a service that can never be stopped safely.

    Call on every host, before any host is changed.
    """
    updates = _planned(node)
    if _reboots(node, updates) or updates.java or updates.stale:
        node.check()


@operation()
def patched(node: PatchedHost) -> Commands:
    """Install all updates on one host, and reboot it if there is a new kernel.

    The service is stopped for a reboot, and if its Java or libraries change. Afterwards the volumes
    may be closed and the service may be down.

    + node: the host and its safety checks
    """
    planned = _planned(node)
    if showing_changes() and planned.problem:
        host.log(
            f"the list of pending updates may be incomplete: {planned.problem}", logger.warning
        )
    reboots = _reboots(node, planned)
    if not (planned.packages or reboots or planned.stale):
        host.noop("it is up to date")
        return
    if planned.packages:
        changing(f"update {few(planned.packages)}")
    if reboots:
        changing(f"reboot{f' into {planned.kernel}' if planned.kernel else ''}")
    elif planned.java or planned.stale:
        changing(f"restart {node.unit}: its Java or libraries changed")
    if not state.is_executing:
        yield StringCommand("true")  # planning only needs to know that something changes
        return
    manager = system().manager
    stop, is_java = StringCommand(f"systemctl stop {node.unit}.service"), False
    if planned.packages:
        # Download while the service still runs, as this may take long or fail.
        yield StringCommand(manager.fetch_updates())
        # The pending updates may have changed since the run began.
        current = node.updates()
        reboots = reboots or _reboots(node, current)
        if is_java := planned.java or current.java:
            if reboots:  # do not stop a service whose volumes would stay locked
                yield from node.opens()
            node.gate()  # last, as a key service may take long to answer
            yield stop
        yield StringCommand(manager.update())
    current = node.updates(whole=False)
    if reboots or current.kernel:
        yield from node.opens()
        if not is_java:
            node.gate()
        yield stop
        yield FunctionCommand(_reboot, (), {})
    elif current.stale:
        node.gate()
        yield stop


@operation()
def patched_in_batch(
    node: PatchedHost, rounds: Rounds, step: int, resume: Callable[[], Commands]
) -> Commands:
    """Install updates and reboot as `patched` does, together with the other hosts of a batch.

    Each host resumes its service within this step. A failure on one host ends the run after the
    step, and must not leave the others down.

    + step: the number of the batch in *rounds*
    + resume: opens the volumes, starts the service and waits until it is ready
    """
    if host.name not in rounds.batch(step):
        host.noop("other hosts are patched in this step")
        return
    # --retry repeats the operation, and must not reboot a broker that is recovering its logs.
    finished = once("patched hosts", set[str])
    if host.name not in finished:
        yield from patched._inner(replace(node, gate=partial(rounds.gate, step)))
    if state.is_executing:
        finished.add(host.name)
        yield from resume()


def _reboot(state: Any, host: Any) -> bool:
    """Reboot the host, wait until SSH works again, and resume the session; return False on failure.

    For FunctionCommand: pyinfra passes ``state`` and ``host`` by these names.
    """
    old_boot_id, deadline = _boot(host), time.monotonic() + _BOOTS_S
    if not old_boot_id:
        host.log("the host does not respond, so it was not rebooted: run again", logger.error)
        return False
    _run(host, "systemctl reboot")
    while time.monotonic() < deadline:
        gevent.sleep(_AGAIN_S)
        host.connector.disconnect()
        host.connected = False
        host.connect(show_errors=False)
        if host.connected and _boot(host) not in ("", old_boot_id):
            try:
                session.resume(host)
            except PyinfraError as error:
                host.log(str(error), logger.error)
                return False
            return True
    host.log(
        f"the host has not come back from its reboot within {_BOOTS_S / 60:.0f} minutes: check its "
        "console, and run again once SSH works",
        logger.error,
    )
    return False


def _boot(host: Any) -> str:
    """Return the kernel's boot ID, which changes with each boot; empty if it cannot be read."""
    return _run(host, "cat /proc/sys/kernel/random/boot_id")


def _run(host: Any, command: str) -> str:
    with suppress(Unanswered):
        return run_hidden(host, command).strip()
    return ""
