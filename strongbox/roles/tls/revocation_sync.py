"""The deploy step that brings revoked certificates and CRLs to the hosts, and to the folder."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.exceptions import OperationError, PyinfraError
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import fail_operation, is_host_in_limit
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import is_essential_run, is_folder_outdated
from strongbox.operator_io.git import GitError, find_work_tree, run_git
from strongbox.pki import revoked_certificates
from strongbox.roles.tls.facts import make_keystores_probe
from strongbox.roles.tls.host.revocation_file import HostRevocations, extend_host_revocations
from strongbox.roles.tls.keystore_planning import get_renewal_reference_time
from strongbox.roles.tls.revocation_plan import (
    RevocationPlan,
    RevocationScope,
    describe_unenforced_revocations,
    plan_revocations,
    withhold_unenforced_crls,
)
from strongbox.roles.tls.store_specs import HostCertificates


def get_revocation_plan(scope: RevocationScope, certificates: HostCertificates) -> RevocationPlan:
    """Return the run's plan, from the lists that the hosts had when it was first needed."""

    def make_plan() -> RevocationPlan:
        observed = {
            member.name: get_host_revocations(member)
            for member in certificates.all_hosts()
            if member.name in scope.hosts
        }
        plan = plan_revocations(scope, observed, get_renewal_reference_time())
        if is_folder_outdated():
            withhold_unenforced_crls(plan, observed)
        return plan

    return once_per_run("revoked certificates", make_plan)


def sync_revoked_certificates(
    scope: RevocationScope, certificates: HostCertificates, configures_services: bool = False
) -> RevocationPlan:
    """Give the current host the revocations that it lacks. Call it before services start.

    :param configures_services: the run may install a broker or a listener, which must not start
        without its revocations. So a refused input stops it, while other runs only warn.
    """
    own = get_host_revocations(certificates) if host.name in scope.hosts else None
    plan = get_revocation_plan(scope, certificates)
    warnings = [*plan.stale, *plan.ignored]
    if not configures_services:
        warnings = [*plan.problems, *warnings]
    for line in warnings:
        once_per_run(line, partial(logger.warning, line))
    if plan.problems and configures_services:
        raise OperationError("\n    ".join([*plan.problems, "Nothing was changed."]))
    if own and plan.can_rewrite(host.name, own):
        differences, call = plan.plan_host(host.name, own)
        if differences:
            _change(
                name="TLS: revoked certificates",
                what="; ".join(differences),
                work=_update_host,
                argument=call,
            )
    in_run = (member.name for member in certificates.all_hosts() if is_host_in_limit(member.name))
    if plan.unlisted and host.name == min(in_run):
        # Nobody commits after such a run, and a changed list would stop the next `git pull`.
        is_local = is_essential_run() and _is_tracked(scope.folder)
        path = revoked_certificates.locate_revoked_certificates(scope.anchor)
        place = "a copy that Git ignores" if is_local else path
        _change(
            name="TLS: revoked certificates in the cluster folder",
            what=f"add the hosts' entries to {place}",
            work=_update_local_copy if is_local else _update_folder,
            argument=plan,
        )
    return plan


def remove_undeclared_crls(plan: RevocationPlan, certificates: HostCertificates) -> None:
    """Remove the current host's CRLs that are no longer declared, once their listeners are gone."""
    _remove_crls(plan.list_undeclared_crls(get_host_revocations(certificates)))


def remove_crls_of_former_cas(plan: RevocationPlan, certificates: HostCertificates) -> None:
    """Remove the current host's CRLs of CAs that have left a listener's ``issuers``. With its CRL,
    such a CA's clients would keep their access through its root.
    """
    if is_folder_outdated():  # the CA may be newer than the folder
        return
    listeners = {key.split()[0] for key in plan.crls}
    undeclared = plan.list_undeclared_crls(get_host_revocations(certificates))
    _remove_crls([key for key in undeclared if key.split()[0] in listeners])


def _remove_crls(keys: list[str]) -> None:
    if keys:
        _change(
            name="TLS: CRLs that are no longer declared",
            what=f"remove those of {', '.join(sorted({key.split()[0] for key in keys}))}",
            work=_update_host,
            argument=host_call(extend_host_revocations, [], [], keys),
        )


def get_host_revocations(certificates: HostCertificates) -> HostRevocations:
    """Return a host's list. One that cannot be read counts as empty, and so gets all entries."""
    with suppress(PyinfraError):
        if inventory.get_host(certificates.name).connected and (
            report := get_cached_or_query(make_keystores_probe(certificates), certificates.name)
        ):
            return report.revocations
    return HostRevocations()


@operation()
def _change(what: str, work: Callable[..., bool], argument: object) -> Commands:
    report_change(what)
    yield FunctionCommand(work, (argument,), {})


def _update_host(state: Any, host: Any, call: HostCall[HostRevocations]) -> bool:
    try:
        lagging = call.run_on(host).lagging
    except HostCallError as error:
        return fail_operation(state, host, error.reason)
    for unit in lagging:  # no failure, as this run may be the one that restarts it
        add_next_step(
            f"{unit} on {host.name} had not loaded the revoked certificates: check that with "
            "strongbox status -i INVENTORY"
        )
    return True


def _is_tracked(folder: Path) -> bool:
    try:
        return bool(find_work_tree(folder) and run_git(folder, "ls-files"))
    except GitError:
        return True


def _update_local_copy(plan: RevocationPlan) -> bool:
    try:
        revoked_certificates.remember_revocations(plan.scope.folder, plan.unlisted)
        add_next_step(
            "get the revocations that the hosts have: run `git pull` or, if nobody has committed "
            "them, `strongbox run site`"
        )
    except revoked_certificates.RevokedCertificatesError as error:
        add_next_step(str(error))
    return True


def _update_folder(plan: RevocationPlan) -> bool:
    try:
        revoked_certificates.add_revoked_certificates(plan.scope.anchor, plan.unlisted)
        add_next_step(f"commit {plan.scope.anchor}")
    except revoked_certificates.RevokedCertificatesError as error:
        add_next_step(str(error))
    return True


@operation()
def require_enforced_revocations(plan: RevocationPlan, certificates: HostCertificates) -> Commands:
    """Fail a run that has done its other work, if an input was refused or a service does not
    enforce its host's list, so that a timer reports it.
    """
    if state.is_executing:
        lines = [
            f"{member.name}: {line}"
            for member in certificates.all_hosts()
            if member.name in plan.scope.hosts
            for line in describe_unenforced_revocations(get_host_revocations(member))
        ]
        if plan.problems:
            lines += [*plan.problems, "The hosts keep their previous revocations."]
        if lines:
            raise OperationError("\n".join(lines))
    host.noop("nothing to do on the host")
    yield from ()
