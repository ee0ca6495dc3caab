"""Deploy steps for KRaft controllers: starts, rolling restarts and changes to the voters."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.compat.arguments import formerly
from strongbox.engine.operations import Commands, barrier, in_run
from strongbox.engine.plan import Refusal
from strongbox.roles.controller import plan
from strongbox.roles.controller.facts import SeenController
from strongbox.roles.controller.operations import (
    CONTROLLER,
    Controllers,
    active,
    completed,
    is_there,
    known,
    not_configured,
    set_min_isr,
    stopped_and_empty,
    voters_may_change,
    votes,
    votes_taken,
)
from strongbox.services.kafka_node import Quorum
from strongbox.services.lifecycle import OfHost

configure, use_stores = CONTROLLER.configure, CONTROLLER.use_stores
restart_all, take_over = CONTROLLER.restart_all, CONTROLLER.take_over


def let_vote(
    quorum: Quorum | None, ours: Collection[int], taken: Collection[int], first: bool = False
) -> None:
    """Make an adopted cluster's quorum dynamic, so that new controllers can join as voters.

    Call on every host. Raises OperationError if a new controller's ID is already in use.

    :param quorum: set only on the host that sends the requests.
    :param ours: the IDs of the new controllers.
    :param taken: the declared IDs of the adopted cluster's brokers and controllers.
    :param first: no new controller has run yet, so every present voter is an old one.
    """
    if first and quorum:
        taken = {*taken, *(item.id for item in votes(host.name, quorum).voters)}
    if both := sorted({*ours} & {*taken}):
        raise OperationError(
            f"controller_id: {', '.join(map(str, both))} is already a node ID in the old cluster, "
            "and the node that has it would lose its vote: choose unused IDs, such as "
            f"{max(taken) // 1000 * 1000 + 1001}. Nothing was changed"
        )
    if quorum:
        voters_may_change(name="Kafka controller: enable the dynamic quorum", quorum=quorum)
    barrier(
        name="wait for all hosts: the quorum accepts new voters",
        label="the quorum accepts new voters",
    )


def take_votes(
    quorum: Quorum | None, ours: Collection[int], old: Collection[int], of_ours: bool = False
) -> None:
    """Remove the old controllers from the voters or, with *of_ours*, the new ones.

    Call on every host; see `votes_taken`.

    :param quorum: set only on the host that sends the requests.
    """
    if quorum:
        votes_taken(
            name="Kafka controller: remove voters",
            quorum=quorum,
            ours=ours,
            old=old,
            of_ours=of_ours,
        )
    barrier(name="wait for all hosts: voters are removed", label="voters are removed")


@formerly("controllers", "brokers_have_data", "stores_due", "differs")
def roll(
    controllers: Controllers, brokers_have_data: Callable[[], bool], stores_due: OfHost
) -> None:
    """Start stopped controllers, then restart outdated ones, the active one last.

    Call on every host.
    """
    if problems := _changes_refused(CONTROLLER.look(controllers), controllers):
        raise OperationError("\n    ".join([*problems, "Nothing was changed."]))
    start_down(controllers, brokers_have_data, lambda _: False)
    CONTROLLER.roll(controllers, stores_due)


def settle_min_isr(controllers: Controllers) -> None:
    """Apply the cluster's min.insync.replicas, and unregister removed controllers.

    Also warns of an upgrade that is not finalised. Call on every host once the brokers are in sync:
    a higher value would block writes to partitions with fewer in-sync replicas.
    """
    if host.name == next(filter(in_run, controllers), None):
        set_min_isr(name="Kafka controller: min.insync.replicas", controllers=controllers)
        completed(name="Kafka controller: unregister removed controllers", controllers=controllers)


def dismiss(controllers: Controllers, brokers_tell: Callable[[], bool] = lambda: True) -> None:
    """Stop all controllers and delete their configuration and data, to roll back to ZooKeeper.

    Call on every host. The configurations are removed first, on all hosts, so that any later full
    run can finish the job. A partial run is refused: brokers would take over from controllers that
    are still active.

    :param brokers_tell: whether any broker has a configuration, which shows that the cluster has
        not left ZooKeeper; called only if a controller has data.
    """
    observed = CONTROLLER.look(controllers)
    kept = [name for name, item in observed.items() if item.has_data]
    if kept and not brokers_tell():
        raise OperationError(
            f"{', '.join(kept)}: these controllers have data, and no host has a configuration that "
            "shows whether the migration to KRaft was finalised (by a run with --data "
            "migrate_finalise). If it was, remove the group zookeepers from the inventory. Only if "
            "you are sure that it was not, empty the controllers' data folders: after a finalised "
            "migration, that would destroy the cluster's metadata. Nothing was changed"
        )
    if excluded := [name for name, item in observed.items() if is_there(item) and not in_run(name)]:
        raise OperationError(
            f"{', '.join(excluded)}: these controllers remain from an unfinished rollback to "
            "ZooKeeper: run without --limit and --exclude. Nothing was changed"
        )
    for name, step, done in (
        ("remove the configuration", not_configured, "controllers are not configured"),
        ("stop and delete the data", stopped_and_empty, "no controller is running"),
    ):
        if node := controllers.get(host.name):
            step(name=f"Kafka controller: {name}", node=node)
        barrier(name=f"wait for all hosts: {done}", label=done)


def restart_of_active(controllers: Controllers) -> Callable[[], Commands] | None:
    """Return a function that restarts this host's controller, if it is active and configured.

    Return None on all other hosts.
    """
    seen = CONTROLLER.look(controllers)
    if host.name != active(controllers) or seen[host.name].port is None:
        return None
    return partial(CONTROLLER.come_up, controllers[host.name], "restart")


def has_leader(controllers: Controllers) -> bool:
    """Return whether the KRaft quorum has an active controller."""
    return known(CONTROLLER.look(controllers).values()) is not None


def start_down(
    controllers: Controllers, brokers_have_data: Callable[[], bool], closed: OfHost
) -> None:
    """Start the stopped controllers, those with data first. Call on every host.

    :param brokers_have_data: called only if a controller has no data and the quorum has no leader.
    """
    observed = CONTROLLER.look(controllers, closed)
    with_others = any(node.quorum.with_others for node in controllers.values())
    quorum_serves = known(observed.values()) is not None or with_others
    # A running controller that cannot be queried until its keystores are written may well be
    # serving.
    complete = (
        quorum_serves
        or any(item.running and not item.askable for item in observed.values())
        or all(item.has_data for item in observed.values())
    )
    start_last = plan.later(
        observed,
        quorum_serves,
        # During a migration, ZooKeeper's state decides whether the controllers may start empty.
        not complete
        and not any(node.ensemble for node in controllers.values())
        and brokers_have_data(),
        size=len(next(iter(controllers.values())).declared),
    )
    if isinstance(start_last, Refusal):
        raise OperationError(str(start_last))
    CONTROLLER.start_down(controllers, start_last, closed)


def _changes_refused(seen: Mapping[str, SeenController], controllers: Controllers) -> list[str]:
    """Return one message per declared change that the controllers' present state does not allow."""
    problems = []
    node = next(iter(controllers.values()))
    quorum = None if node.quorum.with_others else known(seen.values())
    if quorum and (remedy := plan.removed(quorum, node.declared, node.quorum.votes)):
        problems.append(f"{plan.Reason.STRANGER.value}: {remedy}")
    port_changes: dict[tuple[int, int], list[str]] = {}
    for name in filter(in_run, sorted(seen)):
        observed, settings = seen[name], controllers[name].settings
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
    if any(observed.running for observed in seen.values()):
        problems += [
            f"{', '.join(names)}: controller_port cannot change from {present} to {declared} while "
            "controllers are running, as they could not reach each other: set it back to "
            f"{present}, or first stop the brokers (sudo systemctl stop kafka), then all "
            "controllers (sudo systemctl stop kafka-controller), and run again"
            for (declared, present), names in port_changes.items()
        ]
    return problems
