"""Refuses a run that would lock a host out of a listener that requires hybrid key exchange.

`services.key_exchange_plan` has the rules. A cluster that neither declares nor runs such a listener
costs one probe, which is batched with the run's other probes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation
from pyinfra.context import ctx_host

from strongbox.engine.fact_cache import Question, ask, question, recall
from strongbox.engine.host_role import Part
from strongbox.engine.operations import (
    Commands,
    base_question,
    changing,
    in_run,
    known,
    once,
    refuse,
)
from strongbox.inventory.cluster import Cluster, Node
from strongbox.roles.controller.files import STORE as CONTROLLER
from strongbox.services import key_exchange_plan
from strongbox.services.host import key_exchange as on_host
from strongbox.services.host.key_exchange import Clients, Process
from strongbox.services.key_exchange_plan import Listeners, Peer

if TYPE_CHECKING:
    from strongbox.wiring.hosts import HostSite

INTERNAL, CLIENT = "internal", "client"


class HybridKeyExchange(Part):
    """Tests that a host's TLS clients support the hybrid key exchange that listeners require."""

    @property
    def questions(self) -> Iterable[Question[Any]]:
        node = self.here.node
        tested = [_clients_question(node)] if _is_declared(self.here.cluster) else []
        return _process_question(node), *tested

    def install(self) -> None:
        peers = _peers(self.here)
        if (peer := peers.get(self.here.name)) and peer.installs:
            installed_clients(
                name="Host: test hybrid key exchange",
                peer=peer,
                listeners=Listeners.of(peers.values()),
                asked=_clients_question(self.here.node),
            )


@operation()
def installed_clients(peer: Peer, listeners: Listeners, asked: Question[Clients]) -> Commands:
    """Stop the run if the newly installed TLS clients lack a required hybrid key exchange.

    They could not be tested when the run was planned.

    + peer: this host, as it was when the run was planned
    """
    changing(f"test {peer.java}, python3 and openssl for hybrid key exchange")
    if state.is_executing:
        clients = known(ask(asked, host.name), "the key exchange of its TLS clients")
        current = replace(peer, clients=clients, installs=False)
        if problem := next(key_exchange_plan.problems_of(current, listeners), ""):
            raise refuse(problem)
    yield StringCommand(":")


def refuse_lockouts(here: HostSite) -> None:
    """Raise OperationError if the run would lock a host out of a hybrid-only listener.

    Also warn that applications and operators' tools, which cannot be tested, may be locked out.
    """
    peers = _peers(here)
    if lockouts := key_exchange_plan.problems(peers):
        raise OperationError("\n    ".join(lockouts))
    for name, setting in Listeners.of(peers.values()).tightened.items():
        if name != CONTROLLER:
            users = "operators' tools" if name == INTERNAL else "applications"
            logger.warning(
                f"{setting} = 'hybrid': after this run, {users} without X25519MLKEM768 cannot "
                "connect to that listener; see `strongbox help key-exchange`"
            )


def declared_peer(node: Node) -> Peer:
    """Return the listeners that a host is declared to serve and to use, and which of them are
    hybrid.
    """
    listeners: dict[str, tuple[str, bool]] = {}
    uses: tuple[str, ...] = ()
    if kafka := node.kafka:
        listeners[INTERNAL] = kafka.key("internal_key_exchange"), kafka.is_internal_hybrid
        for item in kafka.entrances:
            setting = f"kafka_listeners: {item.name}: key_exchange"
            is_client = item.store == CLIENT
            setting = kafka.key("client_key_exchange") if is_client else setting
            listeners[item.store] = setting, item.hybrid
        uses = INTERNAL, CONTROLLER
    elif controller := node.controller:
        listeners[CONTROLLER] = controller.key("key_exchange"), controller.is_hybrid
        uses = (CONTROLLER,)
    elif node.connect:
        uses = (CLIENT,)
    return Peer(
        node.common.java,
        serves={name: setting for name, (setting, _) in listeners.items()},
        hybrid=[name for name, (_, is_hybrid) in listeners.items() if is_hybrid],
        uses=uses,
    )


@lru_cache(maxsize=1)
def _is_declared(cluster: Cluster) -> bool:
    return any(declared_peer(node).hybrid for node in cluster.nodes.values())


def _process_question(node: Node) -> Question[Process]:
    return question(on_host.process, node.unit, blank=Process())


def _clients_question(node: Node) -> Question[Clients]:
    return question(on_host.clients, node.common.java, blank=Clients())


def _peers(here: HostSite) -> Mapping[str, Peer]:
    """Return each host's key exchange state at planning time; empty if no listener is hybrid."""
    return once("hybrid key exchange", lambda: _observe(here))


def _observe(here: HostSite) -> dict[str, Peer]:
    """Probe the key exchange of all hosts; empty if no hybrid-only listener is declared
    or running.
    """
    cluster = here.cluster
    nodes = {name: node for name, node in cluster.nodes.items() if name not in cluster.absent}

    def process(name: str) -> Process:
        found = recall(_process_question(nodes[name]), name)
        return known(found, f"the key exchange of the service on {name}")

    declared = _is_declared(cluster)
    if not declared and not any(process(name).offers for name in filter(in_run, nodes)):
        return {}
    processes = {name: process(name) for name in nodes}
    if not declared and not any(item.requires for item in processes.values()):
        return {}
    return {name: _tested(here.of.hosts[name], processes[name]) for name in nodes}


def _tested(here: HostSite, process: Process) -> Peer:
    """Return a host's declared key exchange with what its service and TLS clients support now."""
    with ctx_host.use(inventory.get_host(here.name)):
        base = base_question(here.base.packages, here.base.accounts)
        missing, _ = known(recall(base), "installed packages")
        clients = known(recall(_clients_question(here.node)), "the key exchange of its TLS clients")
    return replace(
        declared_peer(here.node),
        process=process,
        clients=clients,
        installs=bool(missing),
        in_run=in_run(here.name),
    )
