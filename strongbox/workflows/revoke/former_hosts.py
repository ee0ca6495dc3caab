"""The steps of ``deploys/site.py`` that list each host's certificates, and revoke former ones.

A revocation that is not safe yet does not fail the run. It stays listed in the trust anchor, where
the next run, ``verify`` and ``readiness`` find it.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.next_steps import add_next_step, fail_at_end
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import certified_hosts, revoked_hosts, trust_anchor
from strongbox.roles.tls.facts import make_keystores_probe
from strongbox.roles.tls.keystore_planning import get_keystores_at_run_start
from strongbox.roles.tls.renewal_schedule import SCHEDULE
from strongbox.services.lifecycle import advise_revoking_predecessor
from strongbox.wiring import HostContext, former_hosts
from strongbox.wiring.cluster_id import anchor_cluster_id
from strongbox.wiring.former_hosts import Departure
from strongbox.wiring.prechecks import stale_folder
from strongbox.workflows.revoke import host_certificates

if TYPE_CHECKING:  # importing it monkey-patches the standard library
    from strongbox.runtime.cli_host_queries import HostConnections


def note_replaced_host(here: HostContext) -> None:
    """Record that the current host has replaced another, or is new. Call it before keystores are
    written: nothing shows a replacement afterwards, and the run may stop while it writes them.
    """
    if _is_replacement(here):
        _list_certificates(name="TLS: note the replaced host", hosts=[here], is_replacement=True)
        return
    unlisted = _find_unlisted_hosts(here)
    if unlisted:
        if here.name not in unlisted:
            advise_revoking_predecessor(here.node.common.hostname)
    elif not _load_listing(here).list_unrevoked(()):
        _list_new_host(name="TLS: note the new host", context=here)


def _find_unlisted_hosts(context: HostContext) -> list[str]:
    """Return the hosts that may have certificates, if only earlier releases have deployed them."""
    cluster = context.cluster

    def find() -> list[str]:
        anchor = former_hosts.locate_cluster_anchor(cluster)
        if trust_anchor.list_subjects(anchor, certified_hosts.KIND):
            return []
        hosts = context.cluster_context.hosts
        has_keystore = {name: _has_keystore(other) for name, other in hosts.items()}
        if not any(has_keystore.values()):
            return []
        return [name for name in hosts if has_keystore[name] is not False]

    return once_per_run("unlisted hosts", find)


def _has_keystore(context: HostContext) -> bool | None:
    """Return None if that is unknown. A host outside the run must not stop it."""
    if _is_in_run(context):
        stores = get_keystores_at_run_start(context.certificates).stores
        return any(store.keystore for store in stores.values())
    if context.name not in context.cluster.excluded_down_hosts:
        with suppress(HostCallError):
            report = get_cached_or_query(make_keystores_probe(context.certificates), context.name)
            if report:
                return any(store.keystore for store in report.stores.values())
    return None


def _is_in_run(context: HostContext) -> bool:
    is_skipped = context.name in context.cluster.excluded_down_hosts
    return not is_skipped and is_host_in_limit(context.name)


def list_host_certificates(here: HostContext) -> None:
    """Add the current host's subjects to the trust anchor. Call it once it has its keystores.

    The first run after an upgrade also adds the hosts that it leaves out: one that is down may be
    replaced or removed before any run reaches it.
    """
    unlisted = [here.cluster_context.hosts[name] for name in _find_unlisted_hosts(here)]
    if unlisted:
        add_next_step(
            "for each host that was removed before this run, and is not revoked yet: strongbox "
            "revoke -i INVENTORY --host HOST"
        )
    if not _load_listing(here).holds.issuperset(_map_subjects(here).values()):
        hosts = [here, *(other for other in unlisted if not _is_in_run(other))]
        _list_certificates(name="TLS: list the host in the trust anchor", hosts=hosts)


def _map_subjects(context: HostContext) -> dict[str, str]:
    return former_hosts.map_listed_subjects(context.certificates)


def _load_listing(context: HostContext) -> certified_hosts.CertifiedHost:
    anchor = former_hosts.locate_cluster_anchor(context.cluster)
    try:
        return certified_hosts.load_certified_host(anchor, context.node.common.hostname)
    except OperatorError as error:
        raise host_error(str(error)) from None


def _is_replacement(context: HostContext) -> bool:
    """Whether the host has no trace of the keystores that a host of its name was given."""
    held = _load_listing(context).holds
    bases = [base for base, subject in _map_subjects(context).items() if subject in held]
    stores = (get_keystores_at_run_start(context.certificates).stores[base] for base in bases)
    has_trace = any(store.keystore or store.truststore or store.left_over for store in stores)
    return bool(bases) and not has_trace


@operation()
def _list_certificates(hosts: list[HostContext], is_replacement: bool = False) -> Commands:
    if state.is_executing:
        for context in hosts:
            listed = _load_listing(context)
            if is_replacement:
                listed.replaced |= listed.holds
            else:
                listed.holds.update(_map_subjects(context).values())
                listed.pending -= listed.holds
            _save_listing(context, listed)
    host.noop("nothing to do on the host")
    yield from ()


@operation()
def _list_new_host(context: HostContext) -> Commands:
    if state.is_executing:
        listed = _load_listing(context)
        _save_listing(context, replace(listed, pending={*_map_subjects(context).values()}))
    host.noop("nothing to do on the host")
    yield from ()


def _save_listing(context: HostContext, listed: certified_hosts.CertifiedHost) -> None:
    anchor = former_hosts.locate_cluster_anchor(context.cluster)
    try:
        certified_hosts.save_certified_host(anchor, context.node.common.hostname, listed)
    except OperatorError as error:
        raise host_error(str(error)) from None
    add_next_step(f"commit {anchor}")


def revoke_former_certificates(here: HostContext) -> None:
    """Revoke what removed and replaced hosts, services and connectors had. Call on every host,
    once all services run with their current keystores.

    The cluster's ID is recorded first, as it decides whose hosts a later run may revoke.
    """
    cluster = here.cluster
    hosts = here.cluster_context.hosts
    in_run = [hosts[name] for name in sorted(hosts) if _is_in_run(hosts[name])]
    if host.name == in_run[0].name:
        _record_cluster_id(name="TLS: note the cluster's ID", here=here)
    due = once_per_run("former certificates", lambda: _plan_revocations(cluster, in_run))
    if not due:
        return
    barrier(name="wait for all hosts: services are up to date", label="services are up to date")
    if host.name == in_run[0].name:
        _revoke(name="TLS: revoke former certificates", cluster=cluster, due=due)


@operation()
def _record_cluster_id(here: HostContext) -> Commands:
    if state.is_executing:
        try:
            is_first_run = anchor_cluster_id(here)
        except OperatorError as error:
            raise host_error(str(error)) from None
        if is_first_run:
            add_next_step(f"unless a pipeline or timer renews the certificates: {SCHEDULE}")
    host.noop("nothing to do on the host")
    yield from ()


def _plan_revocations(cluster: Cluster, in_run: list[HostContext]) -> list[Departure]:
    """Return the revocations that the run will make, and report those that it postpones."""
    departures = {departure.hostname: departure for departure in _find_departures(cluster)}
    for context in filter(_is_replacement, in_run):
        hostname = context.node.common.hostname
        unlisted = Departure(hostname, subjects=(), is_removed=False, is_replaced=True)
        known = departures.get(hostname, unlisted)
        departures[hostname] = replace(known, is_replaced=True)
    due = []
    for departure in departures.values():
        if not _is_in_scope(cluster, in_run, departure):
            add_next_step(f"revoke {departure}: {departure.command}")
            continue
        # The run stops a service that has left a host, but neither a removed host nor a connector.
        target = _make_target(cluster, departure)
        may_stop_users = bool(target.subjects) and not departure.is_removed
        if reason := host_certificates._predict_refusal(_connect(cluster), target, may_stop_users):
            _report_refusal(departure, reason)
        else:
            due.append(departure)
    return due


def _is_in_scope(cluster: Cluster, in_run: list[HostContext], departure: Departure) -> bool:
    """A run with ``--limit`` revokes only the predecessors of the hosts that it names."""
    if inventory.get_override_data().get(stale_folder.CONFIRM):  # type: ignore[no-untyped-call]
        return False  # the folder may lack a worker
    is_in_run = any(context.node.common.hostname == departure.hostname for context in in_run)
    if len(in_run) < len(cluster.nodes.keys() - cluster.excluded_down_hosts):
        return is_in_run and departure.is_replaced
    return is_in_run or departure.is_removed


def _connect(cluster: Cluster) -> HostConnections:
    from strongbox.runtime.cli_host_queries import RunConnections

    return RunConnections(cluster, state)


def _report_refusal(departure: Departure, reason: str) -> None:
    reason = reason.removesuffix(f" {host_certificates.UNCHANGED}")
    line = f"{departure} are not revoked: {reason} To revoke them afterwards: {departure.command}"
    if get_run_options().dry:  # it prints no next steps
        logger.warning(line)
    else:
        add_next_step(line)


def _find_departures(cluster: Cluster) -> list[Departure]:
    try:
        return former_hosts.find_departures(cluster)
    except OperatorError as error:
        raise host_error(str(error)) from None


@operation()
def _revoke(cluster: Cluster, due: list[Departure]) -> Commands:
    if state.is_executing:
        current = {departure.hostname: departure for departure in _find_departures(cluster)}
        due = [
            departure
            for departure in due
            if departure.hostname in current and _is_possible(cluster, current[departure.hostname])
        ]
    if not due:
        host.noop("no revocation is possible yet")
        return
    changes = []
    for departure in due:
        # Whether a replaced host still uses its certificates shows only after the restarts.
        may_be_postponed = not (state.is_executing or departure.is_removed)
        changes.append(
            Change(
                f"revoke {departure}",
                is_destructive=True,
                is_cluster_wide=True,
                depends_on_run=may_be_postponed,
            )
        )
    report_changes(changes)
    yield FunctionCommand(_revoke_all, (cluster, [departure.hostname for departure in due]), {})


def _is_possible(cluster: Cluster, departure: Departure) -> bool:
    """Make a revocation's checks, so that none is announced and then refused."""
    target, now = _make_target(cluster, departure), datetime.datetime.now(datetime.UTC)
    try:
        host_certificates.revoke_target(
            _connect(cluster), target, cluster.excluded_down_hosts, now, dry=True
        )
    except OperatorError as error:
        _report_refusal(departure, str(error))
        return False
    return True


def _revoke_all(state: Any, host: Any, cluster: Cluster, hostnames: Collection[str]) -> bool:
    for hostname in hostnames:
        # One worker's revocation may settle the others'.
        for departure in _find_departures(cluster):
            if departure.hostname != hostname:
                continue
            try:
                _revoke_departure(_connect(cluster), departure)
            except OperatorError as error:  # the cluster has changed since the checks
                fail_at_end(
                    f"{departure} are not revoked: {error}. To revoke them: {departure.command}"
                )
    for line in former_hosts.describe_zookeeper_exposure(cluster):
        add_next_step(line)
    return True


def _make_target(cluster: Cluster, departure: Departure) -> host_certificates.RevocationTarget:
    own = revoked_hosts.list_own_subjects(cluster.name, departure.hostname)
    if not (departure.is_removed or departure.is_replaced):
        own = [subject for subject in own if subject in departure.subjects]
    shared = host_certificates.select_shared_subjects(cluster, departure.subjects)
    return host_certificates.RevocationTarget(
        departure.hostname,
        subjects=own,
        shared=shared,
        is_removed_host=departure.is_removed,
        is_in_run=True,
    )


def _revoke_departure(hosts: HostConnections, departure: Departure) -> None:
    cluster, now = hosts.cluster, datetime.datetime.now(datetime.UTC)
    target = _make_target(cluster, departure)
    result = host_certificates.revoke_target(hosts, target, cluster.excluded_down_hosts, now)
    if result.failures:
        add_next_step(f"{departure} may still work ({result.failures[0]}): {departure.command}")
    elif result.kept:
        logger.info(f"revoked {departure}")
    for line in result.warnings:
        add_next_step(line)
    was_broker = any(",OU=brokers," in subject for subject in departure.subjects)
    if was_broker and cluster.any_host.tls.client_issuer == "external":
        add_next_step(f"have the external CA revoke {departure}, which applications still accept")
    add_next_step(f"commit {former_hosts.locate_cluster_anchor(cluster)}")
