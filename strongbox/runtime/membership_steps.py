"""What each deploy does about hosts that are not plain members: see `wiring.membership`."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from pyinfra import host, logger
from pyinfra.api.exceptions import OperationError, PyinfraError

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.next_steps import add_next_step, fail_at_end
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.skipped_hosts import find_reasons_not_to_skip
from strongbox.operator_io.suggested_commands import format_option
from strongbox.operator_io.text import abbreviate
from strongbox.wiring import get_host_context
from strongbox.wiring.membership import (
    Membership,
    Standing,
    explain_declared_host,
    explain_foreign_hosts,
    explain_undeclared_broker,
    select,
    select_undeclared_brokers,
)
from strongbox.wiring.membership_evidence import (
    classify_by_revocations,
    classify_in_run,
    list_hosts_that_revoke,
    read_removed_subjects,
)
from strongbox.wiring.prechecks.stale_folder import is_stale_folder_confirmed
from strongbox.wiring.undeclared_voters import list_undeclared_voters

_REVOKED = (Membership.REVOKED_ELSEWHERE, Membership.REDECLARED)


def refuse_revoked_hosts(cluster: Cluster) -> None:
    """Stop a run that includes a revoked host. `begin_deploy` calls this for every deploy."""
    revoked = _select_in_run(cluster, classify_by_revocations(cluster), *_REVOKED)
    refused = [standing for standing in revoked if not _is_exempt(cluster, standing)]
    if refused:
        lines = [_describe_revoked(cluster, standing) for standing in refused]
        skipped = sorted({*cluster.excluded_down_hosts, *(standing.name for standing in refused)})
        if not find_reasons_not_to_skip(cluster, get_run_options().deploys, skipped):
            lines.append(
                f"To go on without it, add {format_option('skip_hosts', ','.join(skipped))}"
            )
        _refuse(lines)
    if "site" in _list_deploy_names():
        for standing in revoked:
            line = (
                f"{standing.hostname} was removed and revoked, and this run admits a host of that "
                "name again"
            )
            once_per_run(line, partial(warn_of_destructive_change, line))


def _list_deploy_names() -> set[str]:
    return {deploy.name for deploy in get_run_options().deploys}


def _is_exempt(cluster: Cluster, revoked: Standing) -> bool:
    """Return whether the run may include a revoked host. These are all the exceptions."""
    options, names = get_run_options(), _list_deploy_names()
    if revoked.membership is Membership.REDECLARED:
        if "site" in names:  # it admits the host, with the operator's approval
            return True
        if names <= {"unlock", "restore_header"}:  # site can admit it only with open volumes
            return is_stale_folder_confirmed(cluster.name)
    if any(deploy.has_own_steps for deploy in options.deploys):
        return False
    # These send it no secret.
    if names == {"rotate_certs"}:  # a routine renewal leaves it out, and fails at its end
        return options.is_essential
    if names == {"move_partitions"}:
        return revoked.name in cluster.any_host.move.off
    return names == {"erase_volumes"}


def find_revoked_hosts(cluster: Cluster) -> set[str]:
    """Return the inventory's names of the revoked hosts, for a deploy that may include them."""
    return {standing.name for standing in select(classify_by_revocations(cluster), *_REVOKED)}


def check_members_for_site(cluster: Cluster) -> None:
    """Refuse another cluster's trust anchor and a revoked service, and report the other exceptions.

    Call on every host.
    """
    _refuse_revoked_subjects(cluster)
    standings = classify_in_run(cluster)
    if foreign := select(standings, Membership.FOREIGN):
        _refuse([": ".join(explain_foreign_hosts(foreign))])
    once_per_run("membership report", partial(_report_for_site, cluster, standings))


def _report_for_site(cluster: Cluster, standings: list[Standing]) -> None:
    # No refusal: this run may add the broker that is to take over those replicas.
    for broker in select_undeclared_brokers(standings):
        line = ": ".join(explain_undeclared_broker(broker, len(cluster.brokers)))
        logger.warning(line)
        fail_at_end(line)
    for item in _select_in_run(cluster, standings, Membership.DRAINED):
        logger.warning(
            f"{item.name} is being removed, and this run brings its broker back: to finish the "
            "removal instead, first remove it from the inventory"
        )


def find_drained_brokers(cluster: Cluster) -> set[str]:
    """Return the hosts whose broker must stay stopped, and advise on them. Call on every host."""
    standings = classify_in_run(cluster, finds_undeclared_brokers=False)
    return _advise_on_drained_brokers(cluster, standings)


def check_members_for_rotation(cluster: Cluster) -> None:
    """Refuse to certify a revoked service or connector, in a rotation that is not routine."""
    _refuse_revoked_subjects(cluster)


def check_members_for_renewal(cluster: Cluster) -> tuple[dict[str, str], set[str]]:
    """Return the revoked hosts, each with the reason, and the drained ones. Call on every host.

    The run fails at its end if the cluster has a broker that it cannot renew.
    """
    standings = classify_in_run(cluster)
    for broker in select_undeclared_brokers(standings):
        line = "not renewed: " + ": ".join(explain_undeclared_broker(broker, len(cluster.brokers)))
        once_per_run(line, partial(fail_at_end, line))
    revoked = select(standings, *_REVOKED)
    drained = _advise_on_drained_brokers(cluster, standings)
    return {it.name: _describe_revoked(cluster, it) for it in revoked}, drained


def report_unrenewed_voters(cluster: Cluster) -> None:
    """Fail a renewal at its end if the current host knows a voter that the inventory lacks."""
    with suppress(HostCallError, PyinfraError):  # the other hosts must still be renewed
        for voter in list_undeclared_voters(get_host_context(cluster, host.name)):
            line = (
                f"not renewed: {voter} is not in the inventory: run `git pull` or, if this folder "
                "is the newest, add it to the inventory or finish its removal"
            )
            once_per_run(line, partial(fail_at_end, line))


def _advise_on_drained_brokers(cluster: Cluster, standings: list[Standing]) -> set[str]:
    drained = _select_in_run(cluster, standings, Membership.DRAINED)
    for item in drained:
        line = _describe(item)
        if item.may_have_replicas:
            once_per_run(line, partial(fail_at_end, f"left out: {line}"))
        else:
            add_next_step(line)
    return {it.name for it in drained}


def _describe(standing: Standing) -> str:
    return ": ".join([standing.name, *explain_declared_host(standing)])


def _is_in_run(cluster: Cluster, name: str) -> bool:
    return name not in cluster.excluded_down_hosts and is_host_in_limit(name)


def _select_in_run(
    cluster: Cluster, standings: Iterable[Standing], *classes: Membership
) -> list[Standing]:
    return [it for it in select(standings, *classes) if _is_in_run(cluster, it.name)]


def _describe_revoked(cluster: Cluster, standing: Standing) -> str:
    """Name the witnesses of a revocation that the folder lacks, as root on one can invent it."""
    if standing.membership is not Membership.REVOKED_ELSEWHERE:
        return _describe(standing)
    witnesses = list_hosts_that_revoke(cluster, standing.hostname)
    return f"{_describe(standing)} (it is listed on {abbreviate(witnesses)})"


def _refuse_revoked_subjects(cluster: Cluster) -> None:
    """Refuse a connector or service that was revoked, as that covers no later certificate."""

    def describe() -> list[str]:
        removed = read_removed_subjects(cluster)
        return [
            f"{name}: {subject} was revoked, but this folder still declares it: run `git pull`"
            for name in sorted(cluster.nodes)
            if removed and _is_in_run(cluster, name)
            for store in get_host_context(cluster, name).certificates.stores.values()
            if (subject := store.spec.subject.rfc4514_string()) in removed
        ]

    if lines := once_per_run("revoked subjects", describe):
        _refuse(lines)


def _refuse(lines: list[str]) -> None:
    raise OperationError("\n    ".join([*lines, "Nothing was changed on any host"]))
