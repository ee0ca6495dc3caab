"""The steps of ``deploys/site.py`` that list each host's certificates, and revoke former ones.

A revocation that is not safe yet does not fail the run. It stays listed in the trust anchor, where
the next run, ``verify`` and ``readiness`` find it.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation

from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.host_calls import HostCallError
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import (
    Commands,
    barrier,
    host_error,
    is_host_in_limit,
    once_per_run,
    report_change,
)
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io._change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.access import revocation_list
from strongbox.roles.tls.facts import make_keystores_probe
from strongbox.roles.tls.keystore_planning import get_keystores_at_run_start
from strongbox.roles.tls.pki import certified_hosts, revoked_clients, revoked_hosts, trust_anchor
from strongbox.roles.tls.revocation_plan import RevocationPlan
from strongbox.runtime import revocation
from strongbox.services.lifecycle import advise_revoking_predecessor
from strongbox.wiring import HostContext, former_hosts, stale_folder
from strongbox.wiring.former_hosts import Departure

if TYPE_CHECKING:  # importing it monkey-patches the standard library
    from strongbox.runtime.cli_host_queries import HostConnections


def note_replaced_host(here: HostContext) -> None:
    """Record that the current host has replaced another. Call it before keystores are written, as
    nothing shows that afterwards.
    """
    if _is_replacement(here):
        _list_certificates(name="TLS: note the replaced host", hosts=[here], is_replacement=True)
    elif (earlier := _find_unlisted_hosts(here)) and here.name not in earlier:
        advise_revoking_predecessor(here.node.common.hostname)


def _find_unlisted_hosts(here: HostContext) -> list[str]:
    """Return the hosts that may have certificates, if only earlier releases have deployed them."""
    cluster = here.cluster

    def find() -> list[str]:
        anchor = former_hosts.locate_cluster_anchor(cluster)
        if trust_anchor.list_subjects(anchor, certified_hosts.KIND):
            return []
        seen = {name: _has_keystore(it) for name, it in here.cluster_context.hosts.items()}
        return [name for name in seen if seen[name] is not False] if any(seen.values()) else []

    return once_per_run("unlisted hosts", find)


def _has_keystore(of: HostContext) -> bool | None:
    """Return None if that is unknown. A host outside the run must not stop it."""
    if _is_in_run(of):
        return any(
            it.keystore for it in get_keystores_at_run_start(of.certificates).stores.values()
        )
    if of.name not in of.cluster.excluded_down_hosts:
        with suppress(HostCallError):
            if report := get_cached_or_query(make_keystores_probe(of.certificates), of.name):
                return any(it.keystore for it in report.stores.values())
    return None


def _is_in_run(of: HostContext) -> bool:
    return of.name not in of.cluster.excluded_down_hosts and is_host_in_limit(of.name)


def list_host_certificates(here: HostContext) -> None:
    """Add the current host's subjects to the trust anchor. Call it once it has its keystores.

    The first run after an upgrade also adds the hosts that it leaves out: one that is down may be
    replaced or removed before any run reaches it.
    """
    earlier = [here.cluster_context.hosts[name] for name in _find_unlisted_hosts(here)]
    if earlier:
        add_next_step(
            "for each host that was removed before this run, and is not revoked yet: strongbox "
            "revoke -i INVENTORY --host HOST"
        )
    if not _load(here).holds.issuperset(_map_subjects(here).values()):
        hosts = [here, *(it for it in earlier if not _is_in_run(it))]
        _list_certificates(name="TLS: list the host in the trust anchor", hosts=hosts)


def _map_subjects(here: HostContext) -> dict[str, str]:
    return former_hosts.map_listed_subjects(here.certificates)


def _load(here: HostContext) -> certified_hosts.CertifiedHost:
    anchor = former_hosts.locate_cluster_anchor(here.cluster)
    try:
        return certified_hosts.load_certified_host(anchor, here.node.common.hostname)
    except OperatorError as error:
        raise host_error(str(error)) from None


def _is_replacement(here: HostContext) -> bool:
    """Whether the host has no trace of the keystores that a host of its name was given."""
    held = _load(here).holds
    bases = [base for base, subject in _map_subjects(here).items() if subject in held]
    stores = (get_keystores_at_run_start(here.certificates).stores[it] for it in bases)
    return bool(bases) and not any(it.keystore or it.truststore or it.left_over for it in stores)


@operation()
def _list_certificates(hosts: list[HostContext], is_replacement: bool = False) -> Commands:
    anchor = former_hosts.locate_cluster_anchor(hosts[0].cluster)
    for here in hosts if state.is_executing and (anchor / trust_anchor.MAIN_FILE).exists() else ():
        listed = _load(here)
        if is_replacement:
            listed.replaced |= listed.holds
        else:
            listed.holds.update(_map_subjects(here).values())
        try:
            certified_hosts.save_certified_host(anchor, here.node.common.hostname, listed)
        except OperatorError as error:
            raise host_error(str(error)) from None
        add_next_step(f"commit {anchor}")
    host.noop("nothing to do on the host")
    yield from ()


def revoke_former_certificates(here: HostContext) -> None:
    """Revoke what removed and replaced hosts, services and connectors had. Call on every host,
    once all services run with their current keystores.
    """
    cluster = here.cluster
    present = sorted(cluster.nodes.keys() - cluster.excluded_down_hosts)
    in_run = [here.cluster_context.hosts[it] for it in present if is_host_in_limit(it)]

    def foresee() -> list[Departure]:
        replaced = [it.node.common.hostname for it in in_run if _is_replacement(it)]
        found = {it: Departure(it, (), is_removed=False, is_replaced=True) for it in replaced}
        return [*(found | {it.hostname: it for it in _find_departures(cluster)}).values()]

    if not (due := once_per_run("former certificates", foresee)):
        return
    overrides = inventory.get_override_data()  # type: ignore[no-untyped-call]
    # The revocation changes all servers, and must know all workers.
    if len(in_run) < len(present) or overrides.get(stale_folder.CONFIRM):
        for item in due:
            add_next_step(f"revoke {item}: {item.command}")
        return
    barrier(name="wait for all hosts: services are up to date", label="services are up to date")
    if host.name == present[0]:
        _revoke(name="TLS: revoke former certificates", cluster=cluster, due=due)


def _find_departures(cluster: Cluster) -> list[Departure]:
    try:
        return former_hosts.find_departures(cluster)
    except OperatorError as error:
        raise host_error(str(error)) from None


@operation()
def _revoke(cluster: Cluster, due: list[Departure]) -> Commands:
    for item in due:
        report_change(Change(f"revoke {item}", is_destructive=True, is_cluster_wide=True))
    yield FunctionCommand(_revoke_all, (cluster,), {})


def _revoke_all(state: Any, host: Any, cluster: Cluster) -> bool:
    from strongbox.runtime.cli_host_queries import RunConnections

    hosts, tried = RunConnections(cluster, state), set[str]()
    # One worker's revocation may settle the others'.
    while item := next((it for it in _find_departures(cluster) if it.hostname not in tried), None):
        tried.add(item.hostname)
        try:
            _revoke_departure(hosts, item)
        except OperatorError as error:
            reason = str(error).removesuffix(f" {revocation.UNCHANGED}")
            add_next_step(f"{item} are not revoked: {reason} To revoke them: {item.command}")
    for line in former_hosts.describe_zookeeper_exposure(cluster):
        add_next_step(line)
    return True


def _revoke_departure(hosts: HostConnections, item: Departure) -> None:
    cluster, now = hosts.cluster, datetime.datetime.now(datetime.UTC)
    own = revoked_hosts.list_own_subjects(cluster.name, item.hostname)
    if not (item.is_removed or item.is_replaced):
        own = [it for it in own if it in item.subjects]
    shared = revocation.select_shared_subjects(cluster, item.subjects)
    target = revocation.RevocationTarget(
        item.hostname, own, shared, item.is_removed, is_in_run=True
    )
    result = revocation.revoke_target(hosts, target, cluster.excluded_down_hosts, now)
    if result.failures:
        add_next_step(f"{item} may still work ({result.failures[0]}): {item.command}")
    elif result.kept:
        logger.info(f"revoked {item}")
    for line in result.warnings:
        add_next_step(line)
    was_broker = any(",OU=brokers," in it for it in item.subjects)
    if was_broker and cluster.any_host.tls.client_issuer == "external":
        add_next_step(f"have the external CA revoke {item}, which applications still accept")
    add_next_step(f"commit {former_hosts.locate_cluster_anchor(cluster)}")


@operation()
def anchor_client_revocations(plan: RevocationPlan) -> Commands:
    """Copy to the trust anchor what earlier releases and other clones have revoked."""

    def copy() -> None:
        anchor = plan.scope.anchor
        if not (anchor and (anchor / trust_anchor.MAIN_FILE).exists()):
            return
        lists: dict[str, Iterable[str]] = {
            revoked_clients.CERTIFICATES: map(str, plan.entries - plan.anchored),
            revoked_clients.PRINCIPALS: revocation_list.load(plan.scope.folder).principals,
        }
        for name, lines in lists.items():
            if revoked_clients.update_anchored_revocations(anchor, name, lines):
                add_next_step(f"commit {anchor}")

    if state.is_executing:
        try:
            once_per_run("anchored revocations", copy)
        except OperatorError as error:
            add_next_step(str(error))
    host.noop("nothing to do on the host")
    yield from ()
