"""Refuses a run that would lock a host out of a listener that requires hybrid key exchange.

`services.hybrid_key_exchange_lockouts` has the rules. A cluster that neither declares nor runs such
a listener costs one probe, which is batched with the run's other probes.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation
from pyinfra.context import ctx_host

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, is_host_in_limit, require_fact
from strongbox.engine.fact_cache import (
    HostQuery,
    get_cached_or_query,
    make_probe_query,
    query_uncached,
)
from strongbox.engine.operations import once_per_run
from strongbox.engine.package_operations import make_prerequisites_query
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.roles.controller.files import STORE as CONTROLLER
from strongbox.services import hybrid_key_exchange_lockouts
from strongbox.services.host import hybrid_support_probe
from strongbox.services.host.hybrid_support_probe import ClientHybridSupport, ProcessKeyExchange
from strongbox.services.hybrid_key_exchange_lockouts import HybridListeners, KeyExchangePeer
from strongbox.wiring.host_inputs import HostInputs

INTERNAL, CLIENT = "internal", "client"


def list_key_exchange_probes(cluster: Cluster, node: DeclaredHost) -> list[HostQuery[Any]]:
    """Return the probes of the key exchange that a host's service and TLS clients support."""
    clients = [_client_key_exchange_probe(node)] if _has_hybrid_listener(cluster) else []
    return [*map(_service_key_exchange_probe, node.per_service), *clients]


def try_new_tls_clients(here: HostInputs) -> None:
    """Add the step that tests the TLS clients which the run's packages install."""
    peers = _get_cached_host_key_exchanges(here)
    for node in host.loop(here.node.per_service):  # type: ignore[no-untyped-call]
        if (peer := peers.get(_name_peer(node))) and peer.installs:
            require_hybrid_kex_in_clients(
                name="Host: test hybrid key exchange",
                peer=peer,
                listeners=HybridListeners.from_peers(peers.values()),
                asked=_client_key_exchange_probe(node),
            )


def _name_peer(node: DeclaredHost) -> str:
    return f"{node.name} ({node.unit})" if node.other_services else node.name


@operation()
def require_hybrid_kex_in_clients(
    peer: KeyExchangePeer, listeners: HybridListeners, asked: HostQuery[ClientHybridSupport]
) -> Commands:
    """Stop the run if the newly installed TLS clients lack a required hybrid key exchange.

    They could not be tested when the run was planned.

    + peer: this host, as it was when the run was planned
    """
    report_change(f"test {peer.java}, python3 and openssl for hybrid key exchange")
    if state.is_executing:
        clients = require_fact(
            query_uncached(asked, host.name), "the key exchange of its TLS clients"
        )
        current = replace(peer, clients=clients, installs=False)
        if problem := next(
            hybrid_key_exchange_lockouts.find_host_lockout_reasons(current, listeners), ""
        ):
            raise host_error(problem)
    yield StringCommand(":")


def refuse_key_exchange_lockouts(here: HostInputs) -> None:
    """Raise OperationError if the run would lock a host out of a hybrid-only listener.

    Also warn that applications and operators' tools, which cannot be tested, may be locked out.
    """
    peers = _get_cached_host_key_exchanges(here)
    if lockouts := hybrid_key_exchange_lockouts.find_hybrid_lockouts(peers):
        raise OperationError("\n    ".join(lockouts))
    for name, setting in HybridListeners.from_peers(peers.values()).tightened.items():
        if name != CONTROLLER:
            users = "operators' tools" if name == INTERNAL else "applications"
            logger.warning(
                f"{setting} = 'hybrid': after this run, {users} without X25519MLKEM768 cannot "
                "connect to that listener; see `strongbox help key-exchange`"
            )


def declared_key_exchange(node: DeclaredHost) -> KeyExchangePeer:
    """Return the listeners that a host is declared to serve and to use, and which of them are
    hybrid.
    """
    listeners: dict[str, tuple[str, bool]] = {}
    uses: tuple[str, ...] = ()
    if kafka := node.kafka:
        listeners[INTERNAL] = (
            kafka.full_key("internal_key_exchange"),
            kafka.is_internal_listener_hybrid_kex,
        )
        for item in kafka.client_listeners:
            setting = f"kafka_listeners: {item.name}: key_exchange"
            is_client = item.keystore_name == CLIENT
            setting = kafka.full_key("client_key_exchange") if is_client else setting
            listeners[item.keystore_name] = setting, item.hybrid
        uses = INTERNAL, CONTROLLER
    elif controller := node.controller:
        listeners[CONTROLLER] = controller.full_key("key_exchange"), controller.is_hybrid
        uses = (CONTROLLER,)
    elif node.connect:
        uses = (CLIENT,)
    return KeyExchangePeer(
        node.common.java,
        serves={name: setting for name, (setting, _) in listeners.items()},
        hybrid=[name for name, (_, is_hybrid) in listeners.items() if is_hybrid],
        uses=uses,
    )


@lru_cache(maxsize=1)
def _has_hybrid_listener(cluster: Cluster) -> bool:
    return any(declared_key_exchange(node).hybrid for node in cluster.service_nodes)


def _service_key_exchange_probe(node: DeclaredHost) -> HostQuery[ProcessKeyExchange]:
    return make_probe_query(
        hybrid_support_probe.probe_process_key_exchange, node.unit, on_new_host=ProcessKeyExchange()
    )


def _client_key_exchange_probe(node: DeclaredHost) -> HostQuery[ClientHybridSupport]:
    return make_probe_query(
        hybrid_support_probe.probe_clients_for_hybrid_kex,
        node.common.java,
        on_new_host=ClientHybridSupport(),
    )


def _get_cached_host_key_exchanges(context: HostInputs) -> Mapping[str, KeyExchangePeer]:
    """Return each host's key exchange state at planning time; empty if no listener is hybrid."""
    return once_per_run("hybrid key exchange", lambda: _observe_all_key_exchanges(context))


def _observe_all_key_exchanges(context: HostInputs) -> dict[str, KeyExchangePeer]:
    """Probe the key exchange of all hosts; empty if no hybrid-only listener is declared
    or running.
    """
    cluster = context.cluster
    nodes = [node for node in cluster.service_nodes if node.name not in cluster.excluded_down_hosts]

    def process(node: DeclaredHost) -> ProcessKeyExchange:
        found = get_cached_or_query(_service_key_exchange_probe(node), node.name)
        return require_fact(found, f"the key exchange of the service on {node.name}")

    declared = _has_hybrid_listener(cluster)
    if not declared and not any(
        process(node).offers for node in nodes if is_host_in_limit(node.name)
    ):
        return {}
    processes = [*map(process, nodes)]
    if not declared and not any(item.requires for item in processes):
        return {}
    return {
        _name_peer(node): _observe_host_key_exchange(
            context.cluster_context.hosts[node.name], node, key_exchange
        )
        for node, key_exchange in zip(nodes, processes, strict=True)
    }


def _observe_host_key_exchange(
    context: HostInputs, node: DeclaredHost, process: ProcessKeyExchange
) -> KeyExchangePeer:
    """Return a host's declared key exchange with what its service and TLS clients support now."""
    with ctx_host.use(inventory.get_host(context.name)):
        base = make_prerequisites_query(
            context.host_prerequisites.packages, context.host_prerequisites.accounts
        )
        missing, _ = require_fact(get_cached_or_query(base), "installed packages")
        clients = require_fact(
            get_cached_or_query(_client_key_exchange_probe(context.node)),
            "the key exchange of its TLS clients",
        )
    return replace(
        declared_key_exchange(node),
        process=process,
        clients=clients,
        installs=bool(missing),
        in_run=is_host_in_limit(context.name),
    )
