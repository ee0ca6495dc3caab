"""Lists the network connections that a declared cluster needs, for those who manage firewalls."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from strongbox.engine.tls_port_spec import Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.wiring.host_context import get_host_context

PLAINTEXT = "NONE"
_MTLS = "client certificate"
_ONLY_FIREWALL = "NONE: only a firewall protects this port"
_OLD_NODES = "existing cluster"


@dataclass(frozen=True)
class Connection:
    """A TCP port, and who must be able to reach it.

    :param source_addresses: empty if the declaration does not have them, as for applications.
    :param destination_addresses: a DNS name stands in for addresses that are not declared.
    """

    source: str
    source_addresses: tuple[str, ...]
    destination: str
    destination_addresses: tuple[str, ...]
    protocol: str
    port: int
    encryption: str
    authentication: str
    purpose: str


@dataclass(frozen=True)
class _Party:
    name: str
    addresses: tuple[str, ...] = ()

    @classmethod
    def of(cls, name: str, nodes: Iterable[DeclaredHost]) -> _Party:
        each = (node.common.addresses or (node.common.hostname,) for node in nodes)
        return cls(name, tuple(address for addresses in each for address in addresses))


def _connect(
    source: _Party, target: _Party, port: int, encryption: str, authentication: str, purpose: str
) -> Connection:
    return Connection(
        source=source.name,
        source_addresses=source.addresses,
        destination=target.name,
        destination_addresses=target.addresses,
        protocol="tcp",
        port=port,
        encryption=encryption,
        authentication=authentication,
        purpose=purpose,
    )


def list_required_connections(cluster: Cluster, ssh_ports: Mapping[str, int]) -> list[Connection]:
    """Return the connections to each host, and those from it to the services that are declared."""
    connections = []
    for name, node in cluster.nodes.items():
        this_host = _Party.of(name, [node])
        connections.append(
            _connect(_Party("operators"), this_host, ssh_ports[name], "SSH", "SSH login", "deploys")
        )
        context = get_host_context(cluster, name)
        owners = {
            listener.port: item.node
            for item in context.services
            for store in item.service_role.stores.values()
            for listener in store.listeners
        }
        for listener in context.listeners:
            connections += _list_inbound(cluster, owners.get(listener.port, node), listener)
        for item in node.per_service:
            connections += _list_takeover(cluster, item)
            connections += (_connect(this_host, *rest) for rest in _list_outbound(item))
    return [*dict.fromkeys(connections)]


def _group_hosts(cluster: Cluster) -> dict[str, Mapping[str, DeclaredHost]]:
    return {
        "brokers": cluster.brokers,
        "controllers": cluster.controllers,
        "zookeepers": cluster.zookeepers,
        "connect": cluster.connect_workers,
    }


def _describe_users(node: DeclaredHost, listener: Listener) -> tuple[list[str], str]:
    """Return who connects to a port, as inventory groups or outside parties, and what for."""
    if listener.port == node.metrics.port:
        return ["Prometheus"], "metrics"
    if node.zookeeper and listener.protocol == "quorum":
        return ["zookeepers"], "ZooKeeper quorum and leader election"
    if node.zookeeper:
        return ["brokers", "controllers", "zookeepers"], "ZooKeeper client port"
    if node.controller:
        return ["brokers", "controllers"], "KRaft metadata quorum"
    if node.connect:
        return ["connect", "admin tools (optional)"], "Connect REST API"
    if listener.name == "INTERNAL":
        return ["brokers", "controllers", "admin tools (optional)"], "INTERNAL listener"
    workers = ["connect"] if listener.name == "CLIENT" else []
    reached = f", advertised as {listener.reached}" if listener.reached else ""
    is_direct = listener.reached == f"{node.common.hostname}:{listener.port}"
    return ["applications", *workers], f"{listener.name} listener{'' if is_direct else reached}"


def _describe_authentication(node: DeclaredHost, listener: Listener) -> str:
    ways = [_MTLS] if listener.certificate else []
    if node.kafka:
        for item in node.kafka.client_listeners:
            if item.port == listener.port and item.login:
                ways.append("SCRAM")
            if item.port == listener.port and item.provider:
                ways.append("OIDC")
    return " and ".join(ways) or _ONLY_FIREWALL


def _list_inbound(cluster: Cluster, node: DeclaredHost, listener: Listener) -> Iterator[Connection]:
    groups, this_host = _group_hosts(cluster), _Party.of(node.name, [node])
    users, purpose = _describe_users(node, listener)
    protection = (listener.port, "TLS", _describe_authentication(node, listener))
    others = {
        group: _Party.of(group, (item for item in hosts.values() if item.name != node.name))
        for group, hosts in groups.items()
    }
    sources = [others.get(user, _Party(user)) for user in users]
    sources = [item for item in sources if item.addresses or item.name not in groups]
    yield from (_connect(source, this_host, *protection, purpose) for source in sources)
    # A verification needs one other host that reaches each port.
    prober = next((item for item in others.values() if item.addresses), None)
    if prober and not any(item.addresses for item in sources):
        yield _connect(prober, this_host, *protection, f"verification of: {purpose}")


def _split_servers(servers: str) -> Iterator[tuple[str, int]]:
    """Yield the hosts and ports of a list such as ``1@a:9093,2@b:9093`` or ``a:2181/kafka``."""
    for server in filter(None, re.sub(r"\d+@|/.*", "", servers).split(",")):
        host, _, port = server.rpartition(":")
        yield host.strip("[]"), int(port)


def _list_takeover(cluster: Cluster, node: DeclaredHost) -> Iterator[Connection]:
    """Yield the plaintext connections of all phases of a takeover, as no host is asked for it."""
    if not (joins := cluster.joins) or node.connect:
        return
    this_host = _Party.of(node.name, [node])
    brokers = [server for item in joins.brokers.values() for server in _split_servers(item)]
    controllers = [*_split_servers(joins.controllers)]
    old = _Party(_OLD_NODES, tuple(dict.fromkeys(host for host, _ in (*brokers, *controllers))))
    peers = [
        _Party.of(group, (item for item in hosts.values() if item.name != node.name))
        for group, hosts in (("brokers", cluster.brokers), ("controllers", cluster.controllers))
    ]
    nodes = [old, *(item for item in peers if item.addresses)]
    opened = {joins.controllers_listener: controllers[0][1]} if controllers else {}
    for at, (listener, port) in enumerate((joins.listeners if node.kafka else opened).items()):
        applications = [_Party("applications")] if node.kafka else []
        for source in [*(nodes if at == 0 else ()), *applications]:
            purpose = f"takeover: plaintext listener {listener}"
            yield _connect(source, this_host, port, PLAINTEXT, _ONLY_FIREWALL, purpose)
    for host, port in (*brokers, *controllers, *_split_servers(joins.zookeeper)):
        purpose = "takeover: plaintext port of the existing cluster"
        yield _connect(
            this_host, _Party(_OLD_NODES, (host,)), port, PLAINTEXT, _ONLY_FIREWALL, purpose
        )


def _list_outbound(node: DeclaredHost) -> Iterator[tuple[_Party, int, str, str, str]]:
    urls = [("SIEM", node.audit.siem, _MTLS, "audit log")]
    if "://" in node.service.archive:
        urls.append(("download server", node.service.archive, "not needed", "Kafka's archive"))
    if node.kafka:
        for item in node.kafka.client_listeners:
            if item.provider:
                purpose = f"token keys for the {item.name} listener"
                urls.append(("identity provider", item.provider.keys, "not needed", purpose))
    if node.volumes.unlock == "boot":
        for server in dict.fromkeys(node.custody.list_boot_endpoints()):
            if server.url:
                urls.append((server.name, server.url, server.authentication, "unlock at boot"))
            else:
                yield _Party(server.name), 443, "TLS", server.authentication, "unlock at boot"
    for name, url, authentication, purpose in urls:
        if (parts := urlsplit(url)).hostname:
            port = parts.port or (80 if parts.scheme == "http" else 443)
            encryption = PLAINTEXT if parts.scheme == "http" else "TLS"
            yield _Party(name, (parts.hostname,)), port, encryption, authentication, purpose
