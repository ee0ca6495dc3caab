"""Keeps applications out of a restored cluster until its passwords and ACLs are current.

The restore writes a line for each of `RESTORE_DEPLOYS` to the servers' lists of revoked
certificates, and each deploy removes its own at its end. RestoreGate.java enforces them.
"""

from __future__ import annotations

from typing import Any

from pyinfra import host
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import fail_operation, is_host_in_limit
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import barrier, once_per_run
from strongbox.roles.tls.host.revocation_file import (
    RESTORE_DEPLOYS,
    begin_restore,
    finish_restore_deploy,
)
from strongbox.roles.tls.revocation_plan import RevocationScope, describe_unenforced_revocations
from strongbox.roles.tls.revocation_sync import get_host_revocations
from strongbox.roles.tls.store_specs import HostCertificates


def close_restore_gate(scope: RevocationScope) -> None:
    """Have the current host deny applications. Call it before the restored volumes are opened."""
    if host.name in scope.sources:
        _close(name="Kafka: deny applications during the restore")


def open_restore_gate(deploy: str, scope: RevocationScope, certificates: HostCertificates) -> None:
    """Record that a deploy has finished, if a restore awaits it. Call on every host, last."""
    if not any(map(is_host_in_limit, scope.brokers)):  # such a run has changed nothing in Kafka
        return

    def read_awaited() -> dict[str, tuple[str, ...]]:
        return {
            member.name: get_host_revocations(member).restore_awaits
            for member in certificates.all_hosts()
            if member.name in scope.sources and is_host_in_limit(member.name)
        }

    awaited = once_per_run("deploys that a restore awaits", read_awaited)
    if not any(deploy in deploys for deploys in awaited.values()):
        return
    barrier(name="wait for all hosts: access is current", label="access is current")
    if deploy in awaited.get(host.name, ()):
        others = [name for name in awaited[host.name] if name != deploy]
        _open(name="Kafka: finish the restore", deploy=deploy, others=others)


@operation()
def _close() -> Commands:
    report_change(
        "admit only super users until `strongbox run site` and `strongbox run access` have run"
    )
    yield CallCommand(host_call(begin_restore))


@operation()
def _open(deploy: str, others: list[str]) -> Commands:
    report_change(
        f"await only `strongbox run {others[0]}`" if others else "admit applications again"
    )
    yield FunctionCommand(_record_finished_deploy, (deploy,), {})


def _record_finished_deploy(state: Any, host: Any, deploy: str) -> bool:
    try:
        listed = host_call(finish_restore_deploy, deploy).within(120).run_on(host)
    except HostCallError as error:
        return fail_operation(state, host, error.reason)
    if listed.lagging:
        return fail_operation(state, host, describe_unenforced_revocations(listed)[0])
    for name in RESTORE_DEPLOYS:
        if name in listed.restore_awaits:
            add_next_step(f"admit the applications: strongbox run {name}")
    return True
