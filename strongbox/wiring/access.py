"""Builds the access role's input, such as topics, ACLs and quotas, from the declared cluster."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import compress, product

from pyinfra import host, inventory, logger

from strongbox.engine import fact_cache
from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.host_calls import host_call
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.text import abbreviate
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access.desired_state import build_desired_access
from strongbox.roles.access.encryption_rules import build_encryption_rule
from strongbox.roles.access.host import super_users as probe
from strongbox.roles.access.host.reconcile import prefetch_access
from strongbox.roles.access.host.super_users import SuperUsers
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.revocation_sync import RevocationContext
from strongbox.roles.access.settings import PrincipalAcls
from strongbox.roles.connect import rest_access
from strongbox.roles.connect.host.operator_revocations import are_operators_blocked, revoke_operator
from strongbox.roles.connect.worker_access import PRINCIPAL, worker_acls
from strongbox.roles.kafka.shell_commands import (
    build_broker_connection,
)
from strongbox.services.broker_confirmation import (
    is_new_host_error,
    make_ranking_call,
    query_hosts_of_run,
)
from strongbox.services.node_names import CONTROLLER_PRINCIPAL
from strongbox.wiring.host_context import HostContext, get_host_context


def build_broker_connections(cluster: Cluster) -> dict[str, ServerConnection]:
    """Return, by broker name, how that broker's host connects to all brokers."""
    brokers = get_host_context(cluster, next(iter(cluster.brokers))).brokers
    return {name: build_broker_connection(node) for name, node in brokers.items()}


def prefetch_revocation_state(cluster: Cluster) -> None:
    """Have the first broker's first command test that broker and list the ACLs, which saves two
    commands if the run changes nothing. Call on every host.
    """
    if host.name == next(filter(is_host_in_limit, cluster.brokers), None):
        connection = build_broker_connections(cluster)[host.name]
        calls = make_ranking_call(connection), host_call(prefetch_access, connection)
        fact_cache.add_to_next_prefetch(*(fact_cache.make_call_query(call) for call in calls))


def can_store_revocations(cluster: Cluster) -> bool:
    """Return False while a takeover's former brokers may lack an authorizer."""
    return bool(cluster.kafka and not cluster.kafka.plaintext_listener_ports)


def has_absent_broker(cluster: Cluster) -> bool:
    """Return whether this run leaves out a broker's host."""
    return any(
        name in cluster.excluded_down_hosts or not is_host_in_limit(name)
        for name in cluster.brokers
    )


def has_scram_users(cluster: Cluster) -> bool:
    """Return whether the current host's broker lists a SCRAM user. Call on a broker.

    The listing is that of `prefetch_revocation_state`, so it costs a run no further command. If
    the broker is down, the next run finds the users.
    """
    call = host_call(prefetch_access, build_broker_connections(cluster)[host.name])
    if fact_cache.get_prefetched(call, host.name) is None:
        with suppress(HostCallError):
            fact_cache.prefetch_calls(host.name, call)
    listing = fact_cache.get_prefetched(call, host.name)
    return bool(listing and listing.scram_users)


def list_kafka_servers(cluster: Cluster) -> dict[str, HostContext]:
    """Return the context of each broker and each controller in use, by a name for messages.

    That is the host's name, with the unit added for a controller beside a broker.
    """
    servers = (
        item
        for name in dict.fromkeys([*cluster.brokers, *cluster.controllers])
        for item in get_host_context(cluster, name).services
        if name not in cluster.excluded_down_hosts and (item.broker or item.controller)
    )
    return {
        f"{server.name} ({server.node.unit})"
        if server.controller and server.node.other_services
        else server.name: server
        for server in servers
    }


def client_usage_log_paths(cluster: Cluster) -> dict[str, str]:
    """Return the path of the file in which each of `list_kafka_servers` records its clients."""
    servers = list_kafka_servers(cluster).items()
    return {name: item.service_role_input.layout.uses for name, item in servers}


def declared_super_users(cluster: Cluster) -> frozenset[str]:
    """Return the super user principals, except those of a cluster that is being taken over."""
    assert cluster.kafka is not None
    return frozenset([CONTROLLER_PRINCIPAL, *cluster.kafka.super_user_names])


def super_user_probes(cluster: Cluster) -> dict[str, HostQuery[SuperUsers]]:
    """Return the probe for the super users that each of `list_kafka_servers` runs with."""
    return {
        name: fact_cache.make_probe_query(
            probe.probe_super_users,
            item.node.unit,
            f"/etc/systemd/system/{item.node.unit}.service",
            item.service_role_input.properties,
            on_new_host=SuperUsers(),
        )
        for name, item in list_kafka_servers(cluster).items()
    }


def connect_worker_acls(cluster: Cluster) -> DesiredAccess:
    """Return the ACLs that Kafka Connect workers need before the first one starts."""
    return DesiredAccess(
        acls=frozenset(PrincipalAcls(may=(*worker_acls(cluster.name),)).to_kafka_acls(PRINCIPAL))
    )


def desired_access_state(cluster: Cluster) -> DesiredAccess:
    """Return the declared topics, ACLs and quotas, the DENY ACLs of the revocation list, and the
    rules for encrypted topics.
    """
    declared = _build_declared_access(cluster)
    denied = load_cluster_revocations(cluster).required_deny_acls
    rules = {
        build_encryption_rule(name, source, topic.clear_until)
        for source, topic in cluster.any_host.messages.topics.items()
        for name in (source, *topic.mirrors)
    }
    return replace(declared, acls=declared.acls | denied | rules, has_all_encryption_rules=True)


def load_cluster_revocations(cluster: Cluster) -> RevocationContext:
    assert cluster.kafka is not None
    declared = _build_declared_access(cluster)
    block = (lambda names: _block_operators(cluster, names)) if cluster.connect_workers else None
    return RevocationContext(
        folder=cluster.ca_folder,
        declared=declared.acls,
        super_users=declared.untouched,
        suspended=bool(cluster.kafka.plaintext_listener_ports),
        block_on_workers=block,
        confirm_on_workers=lambda names: _confirm_operators_blocked(cluster, names),
        anchor=locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir),
    )


def _block_operators(cluster: Cluster, operators: Sequence[str]) -> None:
    """Block operators on the workers, also on those outside --limit."""
    workers = sorted(cluster.connect_workers.keys() - cluster.excluded_down_hosts)
    for principal, worker in product(operators, workers):
        block = host_call(revoke_operator, rest_access.describe_revocation_file(principal), False)
        try:
            block.run_on(inventory.get_host(worker))
        except HostCallError as error:  # the run fails later, when Kafka has the DENY ACLs
            logger.warning(f"{worker}: {error.reason}: {principal} was not blocked there")


def _confirm_operators_blocked(cluster: Cluster, operators: Sequence[str]) -> list[str]:
    """Return a line for each worker that may accept one of these revoked operators."""
    workers = sorted(cluster.connect_workers.keys() - cluster.excluded_down_hosts)
    call = host_call(are_operators_blocked, [*map(rest_access.describe_revocation_file, operators)])
    lines = []
    for worker, reply in query_hosts_of_run(workers, call.run_on).items():
        if isinstance(reply, list):
            blocked = {*compress(operators, reply)}
            reason = "it lacks the revocation, is starting, or was installed by an earlier release"
        else:
            blocked = {*operators} if is_new_host_error(call, reply) else set()
            reason = f"its host could not be asked ({reply})"
        if accepted := [name for name in operators if name not in blocked]:
            lines.append(
                f"{worker} may still accept {abbreviate(accepted)}, as {reason}: run `strongbox "
                f"run site --limit {worker}`, then this again"
            )
    return lines


def _build_declared_access(cluster: Cluster) -> DesiredAccess:
    assert cluster.kafka is not None
    return build_desired_access(
        cluster.access_settings,
        cluster.kafka.super_user_names,
        cluster.kafka.has_adopted_cluster_brokers,
    )
