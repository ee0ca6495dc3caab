"""Collects the evidence for `membership.classify_hosts`, from the folder and in a deploy."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from pyinfra import host, inventory
from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.call_format import HostCallError
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query
from strongbox.engine.file_plan import PathKind
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import get_path_states
from strongbox.engine.run_options import get_run_options
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import certified_hosts, revoked_hosts, trust_anchor
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.kafka.facts import make_broker_probe
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.host.partition_state import BrokerMembers
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.shell_commands import make_members_probe
from strongbox.roles.tls.facts import make_keystores_probe
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.keystore_planning import get_renewal_reference_time
from strongbox.roles.tls.revocation_plan import plan_revocations
from strongbox.roles.volumes.operations import has_volume_to_set_up
from strongbox.services.host.service_state import ServiceState
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.cluster_id import read_anchored_cluster_id
from strongbox.wiring.former_hosts import locate_cluster_anchor
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.membership import Evidence, InventoryHost, Standing, classify_hosts

_UNIT_FILE = "/etc/systemd/system/kafka.service"
_METADATA_LIMIT_S = 30


@dataclass(frozen=True)
class BrokerUnit:
    """A broker's systemd unit, and what tells a former broker from a new one."""

    state: ObservedBroker
    is_installed: bool
    has_unmounted_volume: bool


def build_evidence(
    cluster: Cluster,
    removed_subjects: Collection[str] = (),
    brokers: BrokerMembers | None = None,
    units: Mapping[str, BrokerUnit] | None = None,
) -> Evidence:
    """Add the inventory and the trust anchor to what was observed.

    :param removed_subjects: see `RevocationPlan.removed`.
    :param units: those of the brokers that were read, by their names in the inventory.
    """
    units = units or {}
    ids = {name: broker_id for broker_id, name in cluster.broker_hosts_by_id.items()}
    inventory = [
        InventoryHost(name, node.common.hostname, ids.get(name), node.volumes_host)
        for name, node in sorted(cluster.nodes.items())
    ]
    hostnames = {declared.name: declared.hostname for declared in inventory}
    return Evidence(
        inventory,
        _list_certified_hosts(cluster),
        _list_removed_hosts(cluster),
        revoked_hosts.select_whole_hosts(cluster.name, removed_subjects),
        brokers,
        disabled=[hostnames[name] for name in _select_disabled_brokers(cluster, units)],
        anchored_id=read_anchored_cluster_id(cluster),
        cluster_ids={unit.state.cluster_id for unit in units.values()} - {""},
        unused=[hostnames[name] for name, unit in units.items() if _is_unused(unit.state)],
    )


def find_revoked_in_anchor(cluster: Cluster) -> set[str]:
    """Return the hosts of a single role that the folder has revoked, and not admitted again."""
    revoked = _list_removed_hosts(cluster)
    if revoked:
        revoked -= _list_certified_hosts(cluster).keys()
    return {name for name, node in cluster.nodes.items() if node.common.hostname in revoked}


def _list_removed_hosts(cluster: Cluster) -> set[str]:
    entries = revoked_hosts.load_revoked_hosts(locate_cluster_anchor(cluster)).values()
    subjects = {
        entry.subject for of_host in entries for entry in of_host if entry and _is_removal(entry)
    }
    return revoked_hosts.select_whole_hosts(cluster.name, subjects)


def _is_removal(entry: RevocationEntry) -> bool:
    """Return whether the entry spares no certificate. A replaced host's spares the new one."""
    return entry.kept == (revoked_hosts.NO_SERIAL,)


def _list_certified_hosts(cluster: Cluster) -> dict[str, bool]:
    """Return whether each host in the trust anchor has a broker's certificate, by its host name.

    A host with only client certificates is left out: workers share those, so they may outlive the
    host's revocation.
    """
    anchor, certified = locate_cluster_anchor(cluster), {}
    for hostname in trust_anchor.list_subjects(anchor, certified_hosts.KIND):
        try:
            subjects = certified_hosts.load_certified_host(anchor, hostname).list_unrevoked(())
        except OperatorError:  # it must not stop an unlock; site and verify report it
            certified[hostname] = False
            continue
        has_server_certificate = any(",OU=clients," not in subject for subject in subjects)
        has_broker_certificate = any(",OU=brokers," in subject for subject in subjects)
        if has_server_certificate:
            certified[hostname] = has_broker_certificate
    return certified


def _select_disabled_brokers(cluster: Cluster, units: Mapping[str, BrokerUnit]) -> list[str]:
    """Return the hosts whose broker is as ``move_off`` leaves it, while another one is enabled."""
    if cluster.joins or not any(unit.state.enabled for unit in units.values()):
        return []
    return [
        name
        for name, unit in units.items()
        if _is_switched_off(unit.state) and unit.is_installed
        # A first installation also has a disabled unit, on mounted and empty volumes.
        if unit.state.has_data or unit.has_unmounted_volume
        if len(cluster.nodes[name].units) == 1  # move_off refuses a shared host
    ]


def _is_switched_off(state: ServiceState) -> bool:
    return not (state.enabled or state.running or state.under_way)


def _is_unused(state: ObservedBroker) -> bool:
    return _is_switched_off(state) and not (
        state.has_data or state.cluster_id or state.is_queryable
    )


def read_removed_subjects(cluster: Cluster) -> set[str]:
    """Return `RevocationPlan.removed` as the hosts of a deploy had it at the start."""
    return once_per_run(
        "removed subjects", lambda: _find_removed_subjects(cluster, _read_revocations(cluster))
    )


def list_hosts_that_revoke(cluster: Cluster, hostname: str) -> list[str]:
    """Return the hosts that enforce a revocation of that host which this folder lacks."""
    names = []
    for name, revocations in _read_revocations(cluster).items():
        removed = _find_removed_subjects(cluster, {name: revocations})
        if hostname in revoked_hosts.select_whole_hosts(cluster.name, removed):
            names.append(name)
    return names


def _read_revocations(cluster: Cluster) -> dict[str, HostRevocations]:
    by_host = {}
    for name in sorted({*build_revocation_scope(cluster).hosts} - get_run_options().absent):
        probe = make_keystores_probe(get_host_context(cluster, name).certificates)
        if report := _query(probe, name):
            by_host[name] = report.revocations
    return by_host


def _find_removed_subjects(cluster: Cluster, by_host: Mapping[str, HostRevocations]) -> set[str]:
    scope = replace(build_revocation_scope(cluster), crls={})
    return plan_revocations(scope, by_host, get_renewal_reference_time()).removed


def classify_by_revocations(cluster: Cluster) -> list[Standing]:
    """Classify the hosts of a deploy without reading any service, which is enough to refuse it."""
    return once_per_run(
        "membership by revocations",
        lambda: classify_hosts(build_evidence(cluster, read_removed_subjects(cluster))),
    )


def classify_in_run(cluster: Cluster, *, finds_undeclared_brokers: bool = True) -> list[Standing]:
    """Classify the hosts as they were when the deploy began. Call on every host.

    :param finds_undeclared_brokers: if False, Kafka is asked only about a disabled broker.
    """
    brokers = get_host_context(cluster, host.name).brokers
    if host.name in brokers:  # hosts do this in parallel; then one of them combines the results
        _query(make_broker_probe(brokers[host.name]), host.name)

    def classify() -> list[Standing]:
        replies = {
            name: _query(make_broker_probe(broker), name) for name, broker in brokers.items()
        }
        states = {name: reply for name, reply in replies.items() if reply}
        units = {name: _inspect_unit(cluster, name, states) for name in states}
        disabled = _select_disabled_brokers(cluster, units)
        members = None
        # A takeover has undeclared brokers.
        if (disabled or finds_undeclared_brokers) and not cluster.joins:
            members = _read_members(brokers, states)
        removed = read_removed_subjects(cluster)
        return classify_hosts(build_evidence(cluster, removed, members, units))

    return once_per_run(f"membership, {finds_undeclared_brokers}", classify)


def _inspect_unit(cluster: Cluster, name: str, states: Mapping[str, ObservedBroker]) -> BrokerUnit:
    """Query the host again only if its broker may have been drained."""
    state, context = states[name], get_host_context(cluster, name)
    if _is_switched_off(state) and any(other.enabled for other in states.values()):
        with suppress(HostCallError, OperatorError, PyinfraError):
            unit_file = get_path_states([_UNIT_FILE], name=name).get(_UNIT_FILE)
            if unit_file and unit_file.kind is not PathKind.ABSENT:
                is_erased = has_volume_to_set_up(name, context.volumes_of_all_hosts)
                return BrokerUnit(state, True, is_erased or context.had_locked_volume(name))
    return BrokerUnit(state, is_installed=False, has_unmounted_volume=False)


def _read_members(
    brokers: Mapping[str, BrokerHost], states: Mapping[str, ServiceState]
) -> BrokerMembers | None:
    serving = [
        name
        for name, state in states.items()
        if state.running and state.is_queryable and not state.silent
    ]
    for name in serving[:2]:
        probe = make_members_probe(brokers[name], limit_s=_METADATA_LIMIT_S)
        # Not as a fact, whose timeout fails the host: a broker hangs while ZooKeeper is down, and
        # this run may be needed to start it.
        with suppress(HostCallError):
            if members := probe.call.run_on(inventory.get_host(name)):
                return members
    return None


def _query[T](probe: HostQuery[T], name: str) -> T | None:
    """Return None if the host cannot answer. The step that needs the reply reports that."""
    with suppress(HostCallError, PyinfraError):
        return get_cached_or_query(probe, name)
    return None
