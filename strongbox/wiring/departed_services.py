"""Stops and removes the services that a broker's host still has, but is no longer declared to run.

A service is stopped before the base folder is closed to it, and before a successor with its ID
starts. Its data and keys are removed at the end of the run. Its audit log and account stay.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import is_host_in_limit, require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.file_plan import PathKind
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.path_queries import get_path_states, make_properties_probe
from strongbox.inventory.cluster import DeclaredHost
from strongbox.operator_io.change import Change
from strongbox.protocol.kafka_api import ObservedQuorum
from strongbox.roles.connect.files import WorkerLayout
from strongbox.roles.controller.files import ControllerLayout
from strongbox.roles.controller.operations import CONTROLLER, fetch_quorum_status
from strongbox.roles.controller.restart_safety import find_quorum_loss_refusal
from strongbox.roles.kafka.layout import BrokerLayout
from strongbox.roles.moves.host.unit_state import is_stopped_and_disabled
from strongbox.roles.zookeeper.files import ZookeeperLayout
from strongbox.roles.zookeeper.operations import ZOOKEEPER
from strongbox.services.java_service import ServiceFolders
from strongbox.services.lifecycle import ServiceLifecycle, poll_until_no_problem
from strongbox.wiring.host_context import HostContext
from strongbox.wiring.phases.migration_status import fetch_server_properties
from strongbox.wiring.shared_role_inputs import list_service_folders

_BESIDE_BROKER = (WorkerLayout, ControllerLayout, ZookeeperLayout)
_HELP = "see `strongbox help shared-hosts`"


@dataclass(frozen=True)
class DepartedService:
    """A service whose folders are on a host that no longer runs it.

    :param is_active: it runs, or would start at the next boot.
    :param controller_id: from its data folder; None unless it is a controller that has data.
    :param directory: the ID of that data folder in the quorum, in hex.
    """

    host: str
    layout: ServiceFolders
    is_active: bool
    controller_id: int | None = None
    directory: str = ""

    @property
    def unit(self) -> str:
        return self.layout.service


def stop_departed_services(here: HostContext) -> None:
    """Stop the services that have left this run's hosts, or refuse the run. Call on every host."""
    _find_departed(here.cluster.nodes[host.name])  # in parallel; then one host combines the results
    if problems := once_per_run("unsafe departures", lambda: [*_find_problems(here)]):
        raise OperationError("\n    ".join([*problems, "Nothing was changed."]))
    active = [item for item in _list_departed(here) if item.is_active]
    for item in host.loop(active):  # type: ignore[no-untyped-call]
        if item.host == host.name:
            stop_service(name=f"Host: stop {item.unit}", here=here, service=item)
        barrier(name=f"wait for all hosts: {item.unit} is stopped", label=f"{item.unit} is stopped")


def remove_departed_services(here: HostContext) -> None:
    """Delete the unit, configuration, data and keys of each service that has left this host.

    Call once all services serve. A run that leaves hosts out cannot tell that, and deletes nothing.
    """
    cluster = here.cluster
    if cluster.excluded_down_hosts or not all(map(is_host_in_limit, cluster.nodes)):
        return
    for item in host.loop(_find_departed(here.node)):  # type: ignore[no-untyped-call]
        remove_service(name=f"Host: remove {item.unit}", here=here, service=item)


def require_declared_services(here: HostContext) -> None:
    """Refuse the run if a broker's host has other services than declared. Call on every host.

    For a deploy that stops hosts, as it checks and starts only the declared services.
    """
    _explain_other_services(here)  # in parallel; then one host combines the results
    hosts = (here.cluster_context.hosts[node.name] for node in _list_nodes_in_run(here))
    problems = once_per_run(
        "other services than declared", lambda: [*filter(None, map(_explain_other_services, hosts))]
    )
    if problems:
        raise OperationError("\n    ".join([*problems, "Nothing was changed."]))


def _explain_other_services(context: HostContext) -> str:
    fix = "correct the inventory, or first run `strongbox run site`"
    if units := " and ".join(item.unit for item in _find_departed(context.node) if item.is_active):
        return f"{context.name}: runs {units}, which the inventory does not declare there: {fix}"
    for item in context.other_services:
        file = f"/etc/systemd/system/{item.node.unit}.service"
        is_absent = get_path_states([file], name=context.name)[file].kind is PathKind.ABSENT
        if is_absent and not item.is_idle:
            return f"{context.name}: {item.node.unit} is declared, but not installed: {fix}"
    return ""


def _list_installed(node: DeclaredHost, beside_broker: bool = False) -> set[str]:
    """Return the services whose folders are on a host.

    :param beside_broker: leave out what remains from a time when the host had no broker.
    """
    states = get_path_states(list_service_folders(node), name=node.name)
    layouts = (kind(node.common.base_dir) for kind in (BrokerLayout, *_BESIDE_BROKER))
    folders = {path for path, item in states.items() if item.kind is PathKind.DIRECTORY}
    return {
        item.service
        for item in layouts
        if {item.root, item.beside_broker if beside_broker else item.config} <= folders
    }


def _find_departed(node: DeclaredHost) -> list[DepartedService]:
    def observe(layout: ServiceFolders) -> DepartedService:
        what = f"the state of {layout.service} on {node.name}"
        probe = make_probe_query(is_stopped_and_disabled, layout.service, on_new_host=True)
        is_active = not require_fact(get_cached_or_query(probe, node.name), what)
        if layout.service != ControllerLayout.service:
            return DepartedService(node.name, layout, is_active)
        keys = make_properties_probe(f"{layout.data}/meta.properties", ["node.id", "directory.id"])
        meta = require_fact(get_cached_or_query(keys, node.name), what)
        try:
            directory = urlsafe_b64decode(meta.get("directory.id", "") + "==").hex()
            number = int(meta["node.id"]) if meta else None
        except KeyError, ValueError:
            raise OperationError(
                f"{node.name}: {layout.data}/meta.properties is damaged: restore it or, if "
                f"{layout.service} is no longer a voter, delete it. Nothing was changed"
            ) from None
        return DepartedService(node.name, layout, is_active, number, directory)

    def find() -> list[DepartedService]:
        gone = _list_installed(node, beside_broker=True) - {*node.units} if node.kafka else ()
        return [
            observe(service(node.common.base_dir))
            for service in _BESIDE_BROKER
            if service.service in gone
        ]

    return once_per_run(f"services that left {node.name}", find)


def _list_nodes_in_run(context: HostContext) -> list[DeclaredHost]:
    nodes, skipped = context.cluster.nodes, context.cluster.excluded_down_hosts
    return [nodes[name] for name in sorted(nodes.keys() - skipped) if is_host_in_limit(name)]


def _list_departed(context: HostContext) -> list[DepartedService]:
    return once_per_run(
        "services that left",
        lambda: [item for node in _list_nodes_in_run(context) for item in _find_departed(node)],
    )


def _find_problems(context: HostContext) -> Iterator[str]:
    yield from filter(None, map(_explain_new_main_service, _list_nodes_in_run(context)))
    for item in _list_affected(context, ZOOKEEPER, context.ensemble):
        if item.unit == ZookeeperLayout.service and (
            refusal := _explain_needed_server(context, item)
        ):
            yield refusal
    affected = _list_affected(context, CONTROLLER, context.controllers)
    yield from _find_unsafe_controller_moves(
        context, (item for item in affected if item.controller_id is not None)
    )


def _list_affected(
    context: HostContext, service: ServiceLifecycle[Any, Any], hosts: Mapping[str, Any]
) -> list[DepartedService]:
    """Return the departed services of this run's hosts or, if the run may start a successor to a
    member of this quorum, of all hosts.
    """
    states = (service.observe_host_state(name, hosts) for name in hosts if is_host_in_limit(name))
    if all(map(is_host_in_limit, context.brokers)) or all(item.has_data for item in states):
        return _list_departed(context)
    return [
        item for name in context.brokers for item in _find_departed(context.cluster.nodes[name])
    ]


def _explain_needed_server(context: HostContext, server: DepartedService) -> str:
    """Return why a ZooKeeper server must not be stopped and deleted; empty if it can be."""
    if context.cluster.zookeepers:
        return (
            f"{server.host}: runs ZooKeeper, but is not in the group zookeepers: put it back "
            "or, to move the server, check that all others serve, then stop it (sudo "
            f"systemctl disable --now zookeeper) and run again; {_HELP}"
            if server.is_active
            else ""
        )
    key = "zookeeper.connect"
    if key in fetch_server_properties(context.cluster, [server.host], [key]).get(server.host, ()):
        return (
            f"{server.host}: its broker still uses ZooKeeper, which this run would delete: put the "
            "group zookeepers back, and see `strongbox help kraft-migration`"
        )
    return ""


def _explain_new_main_service(node: DeclaredHost) -> str:
    """Return a refusal if a broker joins or leaves a host that keeps another service; else ""."""
    installed, broker = _list_installed(node), BrokerLayout.service
    kept = " and ".join(sorted(installed & {*node.units} - {broker}))
    if kept and node.kafka and broker not in installed:
        return (
            f"{node.name}: a broker cannot be added beside {kept}, whose folder has the host's "
            f"audit log: install the broker on a new host, then move {kept} there; {_HELP}"
        )
    if broker in installed - {*node.units} and node.unit in _list_installed(node, True):
        return (
            f"{node.name}: the broker, whose folder has the host's audit log, cannot leave {kept} "
            f"behind: put the host back into the group brokers, and move {kept} first; {_HELP}"
        )
    return ""


def _find_unsafe_controller_moves(
    context: HostContext, departed: Iterable[DepartedService]
) -> Iterator[str]:
    successors: dict[int | None, str] = {
        node.controller.id: name
        for name, node in context.cluster.controllers.items()
        if node.controller
    }
    in_run = {node.name for node in _list_nodes_in_run(context)}
    moving = []
    for item in departed:
        label = f"{item.host}: controller {item.controller_id}"
        successor = successors.get(item.controller_id)
        if not context.controllers:
            yield (
                f"{label} has data, but no controller is in use: put the host back into the group "
                "controllers, and finish the migration or its rollback first"
            )
        elif not item.is_active:
            continue
        elif len(context.cluster.controllers) == 1:
            yield f"{label} is the only one, and cannot move: first grow to three; {_HELP}"
        elif successor and not {item.host, successor} <= in_run:
            yield f"{label} moves to {successor}: include both hosts in the run"
        elif successor:
            moving.append(item.host)
        elif refusal := _explain_unsafe_stop(context, item):
            yield refusal
    if len(moving) > 1:
        yield (
            f"{', '.join(moving)}: their controllers would be down together: move one in each "
            "run, and keep the other hosts in the group controllers until then"
        )


def _fetch_quorum(context: HostContext) -> ObservedQuorum | None:
    """Query the quorum from the controllers that stay, as a new one has no keystore yet."""
    statuses = (
        fetch_quorum_status(name, node.quorum) for name, node in context.controllers.items()
    )
    return next(filter(None, statuses), None)


def _explain_unsafe_stop(context: HostContext, service: DepartedService) -> str:
    if service.controller_id is None:
        return ""
    node, status = next(iter(context.controllers.values())), _fetch_quorum(context)
    # During a takeover, the old cluster's controllers vote too.
    others = [item.id for item in status.voters] if status and node.quorum.with_others else []
    refusal = find_quorum_loss_refusal(
        status,
        target=service.host,
        node=service.controller_id,
        declared=[*node.declared, *others],
        forgets=node.quorum.can_remove_controllers,
        skipped=node.skipped,
    )
    if status and [item.id for item in status.voters] == [service.controller_id]:
        return f"{service.host}: its controller is the only voter: first grow to three; {_HELP}"
    return str(replace(refusal, verb="stopped")) if refusal else ""


@operation()
def stop_service(here: HostContext, service: DepartedService) -> Commands:
    """Stop and disable a service that has left the host; a controller, only if the quorum can do
    without it.
    """
    report_change(f"stop {service.unit}, which the host is no longer declared to run")
    if state.is_executing and (
        refusal := poll_until_no_problem(lambda: _explain_unsafe_stop(here, service))
    ):
        raise OperationError(refusal)
    yield StringCommand(f"systemctl disable --quiet --now {service.unit}.service")


@operation()
def remove_service(here: HostContext, service: DepartedService) -> Commands:
    """Delete what a stopped service has left on the host, except its audit log."""
    layout, unit = service.layout, f"{service.unit}.service"
    path = f"/etc/systemd/system/{unit}"
    report_change(
        Change(
            f"delete the unit, configuration, data, logs and keys of {service.unit}",
            is_destructive=True,
        )
    )
    if state.is_executing and service.controller_id is not None:
        status = _fetch_quorum(here)
        if status is None or service.directory in (item.directory for item in status.voters):
            raise OperationError(
                f"{service.host}: the data of controller {service.controller_id} is kept, as it "
                "may still be a voter: run again once its successor has replaced it"
            )
    yield StringCommand(
        f"rm -r -f {path} {path}.wants {path}.requires && systemctl daemon-reload && "
        # A timer may have run a job for it after the base folder was closed.
        f"{{ systemctl reset-failed {unit} '*@{unit}' 2>/dev/null || :; }} && "
        f'for item in {layout.root}/*; do [ "$item" = {layout.audit} ] || rm -r -f "$item" '
        "|| exit; done && "
        f"rm -r -f {layout.config}"  # last, as it shows that something is left
    )
