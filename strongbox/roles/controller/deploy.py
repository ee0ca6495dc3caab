"""Deploy steps for KRaft controllers: starts, rolling restarts and changes to the voters."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.engine.commands import Commands
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.file_plan import NodeRefusal, majority_size
from strongbox.engine.operations import barrier
from strongbox.roles.controller import restart_safety
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.roles.controller.operations import (
    CONTROLLER,
    Controllers,
    enable_dynamic_quorum,
    find_active_controller,
    first_quorum_status,
    is_running_enabled_or_has_data,
    remove_controller_config,
    remove_voters,
    report_controller_dynamic_settings,
    require_quorum_status,
    set_min_isr,
    stop_and_wipe_controller,
    unregister_old_controllers,
)
from strongbox.services.broker_controller_common import QuorumAccess
from strongbox.services.lifecycle import HostPredicate

configure, reload_on_current_host = CONTROLLER.configure, CONTROLLER.reload_certs_on_current_host
restart_all, reload_certificates = CONTROLLER.restart_all, CONTROLLER.reload_certificates


def prepare_quorum_for_new_voters(
    quorum: QuorumAccess | None,
    new_ids: Collection[int],
    taken: Collection[int],
    first: bool = False,
) -> None:
    """Make the KRaft quorum of a cluster that strongbox is taking over dynamic, so that new
    controllers can join as voters.

    Call on every host. Raises OperationError if a new controller's ID is already in use.

    :param quorum: how to reach the controllers; set only on the host that sends the requests.
    :param new_ids: the IDs of the new controllers.
    :param taken: the declared IDs of the existing cluster's brokers and controllers.
    :param first: no new controller has run yet, so every present voter is an old one.
    """
    if first and quorum:
        taken = {*taken, *(item.id for item in require_quorum_status(host.name, quorum).voters)}
    if both := sorted({*new_ids} & {*taken}):
        raise OperationError(
            f"controller_id: {', '.join(map(str, both))} is already a node ID in the old cluster, "
            "and the node that has it would lose its vote: choose unused IDs, such as "
            f"{max(taken) // 1000 * 1000 + 1001}. Nothing was changed"
        )
    if quorum:
        enable_dynamic_quorum(name="Kafka controller: enable the dynamic quorum", quorum=quorum)
    barrier(
        name="wait for all hosts: the quorum accepts new voters",
        label="the quorum accepts new voters",
    )


def remove_quorum_voters(
    quorum: QuorumAccess | None,
    new_ids: Collection[int],
    old: Collection[int],
    remove_new: bool = False,
) -> None:
    """Remove the original controllers of a cluster that strongbox is taking over from the KRaft
    voters.

    Call on every host; see `remove_voters`.

    :param quorum: how to reach the controllers; set only on the host that sends the requests.
    :param remove_new: remove strongbox's new controllers instead.
    """
    if quorum:
        remove_voters(
            name="Kafka controller: remove voters",
            quorum=quorum,
            new_ids=new_ids,
            old=old,
            remove_new=remove_new,
        )
    barrier(name="wait for all hosts: voters are removed", label="voters are removed")


def roll_controllers(
    controllers: Controllers, brokers_have_data: Callable[[], bool], stores_due: HostPredicate
) -> None:
    """Start stopped controllers, then restart outdated ones, the active one last.

    Call on every host.
    """
    if problems := _find_unsafe_changes(CONTROLLER.observe_all(controllers), controllers):
        raise OperationError("\n    ".join([*problems, "Nothing was changed."]))
    start_stopped(controllers, brokers_have_data, lambda _: False, restart_follows=True)
    CONTROLLER.rolling_restart(controllers, stores_due)
    if host.name in controllers:
        report_controller_dynamic_settings(
            name="Kafka controller: dynamic settings to resolve by hand",
            node=controllers[host.name],
        )


def set_min_isr_and_unregister_old(controllers: Controllers) -> None:
    """Apply the cluster's min.insync.replicas, and unregister removed controllers.

    Also warns of an upgrade that is not finalised. Call on every host once the brokers are in sync:
    a higher value would block writes to partitions with fewer in-sync replicas.
    """
    if host.name == next(filter(is_host_in_limit, controllers), None):
        set_min_isr(name="Kafka controller: min.insync.replicas", controllers=controllers)
        unregister_old_controllers(
            name="Kafka controller: unregister removed controllers", controllers=controllers
        )


def stop_and_wipe_controllers(
    controllers: Controllers, brokers_show_migration: Callable[[], bool] = lambda: True
) -> None:
    """Stop all controllers and delete their configuration and data, to roll back to ZooKeeper.

    Call on every host. The configurations are removed first, on all hosts, so that any later full
    deploy can finish the job. A deploy that leaves out a remaining controller (--limit) is refused:
    brokers would take over from controllers that are still active.

    :param brokers_show_migration: returns whether any broker's configuration shows that the
        migration to KRaft was not finalised. If none does, controllers with data are not wiped.
        Called only if a controller has data.
    """
    observed = CONTROLLER.observe_all(controllers)
    kept = [name for name, item in observed.items() if item.has_data]
    if kept and not brokers_show_migration():
        raise OperationError(
            f"{', '.join(kept)}: these controllers have data, and no host has a configuration that "
            "shows whether the migration to KRaft was finalised (by a run with --data "
            "migrate_finalise). If it was, remove the group zookeepers from the inventory. Only if "
            "you are sure that it was not, empty the controllers' data folders: after a finalised "
            "migration, that would destroy the cluster's metadata. Nothing was changed"
        )
    if excluded := [
        name
        for name, item in observed.items()
        if is_running_enabled_or_has_data(item) and not is_host_in_limit(name)
    ]:
        raise OperationError(
            f"{', '.join(excluded)}: these controllers remain from an unfinished rollback to "
            "ZooKeeper: run without --limit and --exclude. Nothing was changed"
        )
    for name, step, done in (
        ("remove the configuration", remove_controller_config, "controllers are not configured"),
        ("stop and delete the data", stop_and_wipe_controller, "no controller is running"),
    ):
        if node := controllers.get(host.name):
            step(name=f"Kafka controller: {name}", node=node)
        barrier(name=f"wait for all hosts: {done}", label=done)


def make_leader_restart_step(controllers: Controllers) -> Callable[[], Commands] | None:
    """Return a function that restarts this host's controller, if it is active and configured.

    Return None on all other hosts.
    """
    observed = CONTROLLER.observe_all(controllers)
    if host.name != find_active_controller(controllers) or observed[host.name].port is None:
        return None
    return partial(CONTROLLER.start_and_wait, controllers[host.name], "restart")


def has_leader(controllers: Controllers) -> bool:
    """Return whether the KRaft quorum has an active controller."""
    return first_quorum_status(CONTROLLER.observe_all(controllers).values()) is not None


def start_stopped(
    controllers: Controllers,
    brokers_have_data: Callable[[], bool],
    closed: HostPredicate,
    *,
    restart_follows: bool = False,
) -> None:
    """Start the stopped controllers, those with data first. Call on every host.

    :param brokers_have_data: called only if a controller has no data and the quorum has no leader.
    """
    observed = CONTROLLER.observe_all(controllers, closed)
    with_others = any(node.quorum.with_others for node in controllers.values())
    quorum = first_quorum_status(observed.values())
    stopped = [controllers[name].settings.id for name, item in observed.items() if not item.running]
    stopped += next(iter(controllers.values())).skipped
    quorum_serves = with_others or (
        quorum is not None and restart_safety.has_running_majority(quorum, stopped)
    )
    # A running controller that cannot be queried until its keystores are written may well be
    # serving.
    complete = (
        quorum_serves
        or any(item.running and not item.is_queryable for item in observed.values())
        or all(item.has_data for item in observed.values())
    )
    start_last = restart_safety.select_controllers_to_start_last(
        observed,
        quorum_serves,
        # During a migration, ZooKeeper's state decides whether the controllers may start empty.
        not complete
        and not any(node.ensemble for node in controllers.values())
        and brokers_have_data(),
        size=len(next(iter(controllers.values())).declared),
    )
    if isinstance(start_last, NodeRefusal):
        raise OperationError(str(start_last))
    CONTROLLER.start_stopped(controllers, start_last, closed, restart_follows=restart_follows)


def _find_restarts_needing_skipped(
    observed: Mapping[str, ObservedController], controllers: Controllers
) -> list[str]:
    """Return a message if a controller must restart, and no majority would be left without it and
    the skipped ones.
    """
    node = next(iter(controllers.values()))
    skipped = [name for number, name in node.skipped.items() if number in node.declared]
    if not skipped or len(controllers) > majority_size(len(node.declared)):
        return []
    return [
        f"{name}: this run would restart it, but without it and the skipped {', '.join(skipped)} "
        "the controllers have no majority: postpone the change that needs the restart, or bring "
        "the skipped host back"
        for name in filter(is_host_in_limit, sorted(observed))
        if CONTROLLER.needs_restart(observed[name], controllers[name])
    ]


def _find_unsafe_changes(
    observed_by_host: Mapping[str, ObservedController], controllers: Controllers
) -> list[str]:
    """Return a message for each unsafe change to existing controllers: a new ID, listener name or
    port, or a voter that is no longer declared.
    """
    problems = []
    node = next(iter(controllers.values()))
    quorum = None if node.quorum.with_others else first_quorum_status(observed_by_host.values())
    if quorum:
        remedy = restart_safety.advise_on_undeclared_voters(
            quorum, node.declared, node.quorum.can_remove_controllers
        )
        if remedy:
            problems.append(f"{restart_safety.QuorumRefusalReason.STRANGER.value}: {remedy}")
    problems += _find_restarts_needing_skipped(observed_by_host, controllers)
    port_changes: dict[tuple[int, int], list[str]] = {}
    for name in filter(is_host_in_limit, sorted(observed_by_host)):
        observed, settings = observed_by_host[name], controllers[name].settings
        if observed.node_id not in (None, settings.id):
            problems.append(
                f"{name}: controller_id is {settings.id}, but its data folder belongs to "
                f"controller {observed.node_id}, and Kafka would not start: set it back to "
                f"{observed.node_id}"
            )
        # controllers find each other by this name
        if observed.listener not in (None, settings.listener):
            problems.append(
                f"{name}: controller_listener is {settings.listener}, but the cluster uses "
                f"{observed.listener}, and the name cannot change: set it back"
            )
        if observed.port not in (None, settings.port):
            port_changes.setdefault((settings.port, observed.port), []).append(name)
    if any(observed.running for observed in observed_by_host.values()):
        problems += [
            f"{', '.join(names)}: controller_port cannot change from {present} to {declared} while "
            "controllers are running, as they could not reach each other: set it back to "
            f"{present}, or first stop the brokers (sudo systemctl stop kafka), then all "
            "controllers (sudo systemctl stop kafka-controller), and run again"
            for (declared, present), names in port_changes.items()
        ]
    return problems
