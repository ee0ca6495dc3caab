"""The controllers: configured everywhere first, then started and rolled one by one."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.roles.common.former import formerly
from strongbox.roles.common.kafka_node import Quorum
from strongbox.roles.common.lifecycle import OfHost
from strongbox.roles.common.operations import Commands, barrier, in_run
from strongbox.roles.common.plan import Refusal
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

configure, use_stores = CONTROLLER.configure, CONTROLLER.use_stores
restart_all, take_over = CONTROLLER.restart_all, CONTROLLER.take_over


def let_vote(
    quorum: Quorum | None, ours: Collection[int], taken: Collection[int], first: bool = False
) -> None:
    """Called by every host, before controllers come to those of somebody else.

    :param quorum: of the one host that asks.
    :param ours: numbers of the controllers that come.
    :param taken: those that the others' brokers and controllers have, as far as they are declared.
    :param first: whether none of ours has run yet, so that whoever votes is one of the others.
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
    """Called by every host; see `votes_taken`.

    :param quorum: of the one host that asks.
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
    """Called by every host: starts what is down, then restarts what is outdated, the active one
    last.
    """
    if problems := _changes_refused(CONTROLLER.look(controllers), controllers):
        raise OperationError("\n    ".join([*problems, "Nothing was changed."]))
    start_down(controllers, brokers_have_data, lambda _: False)
    CONTROLLER.roll(controllers, stores_due)


def settle_min_isr(controllers: Controllers) -> None:
    """Called by every host, when the brokers are in sync: a higher value would end writes to
    partitions that have fewer copies in sync. What is left to the operator then is told."""
    if host.name == next(filter(in_run, controllers), None):
        set_min_isr(name="Kafka controller: min.insync.replicas", controllers=controllers)
        completed(name="Kafka controller: unregister removed controllers", controllers=controllers)


def dismiss(controllers: Controllers, brokers_tell: Callable[[], bool] = lambda: True) -> None:
    """Called by every host: none of them runs any more, and none has data that it could go on with.

    Their configurations go first and everywhere: what that leaves undone is finished by any run of
    all hosts. Without the others, brokers would take over from controllers that still decide.

    :param brokers_tell: whether any broker has a configuration, which says that the cluster has not
        left ZooKeeper; asked only when a controller has data.
    """
    seen = CONTROLLER.look(controllers)
    kept = [name for name, item in seen.items() if item.has_data]
    if kept and not brokers_tell():
        raise OperationError(
            f"{', '.join(kept)}: these controllers have data, and no host has a configuration that "
            "shows whether the migration to KRaft was finalised (by a run with --data "
            "migrate_finalise). If it was, remove the group zookeepers from the inventory. Only if "
            "you are sure that it was not, empty the controllers' data folders: after a finalised "
            "migration, that would destroy the cluster's metadata. Nothing was changed"
        )
    if left := [name for name, item in seen.items() if is_there(item) and not in_run(name)]:
        raise OperationError(
            f"{', '.join(left)}: these controllers remain from an unfinished rollback to "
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
    """How the present host's controller restarts, if that is the active one, and can."""
    seen = CONTROLLER.look(controllers)
    if host.name != active(controllers) or seen[host.name].port is None:
        return None
    return partial(CONTROLLER.come_up, controllers[host.name], "restart")


def has_leader(controllers: Controllers) -> bool:
    """Whether a majority of them accept one another."""
    return known(CONTROLLER.look(controllers).values()) is not None


def start_down(
    controllers: Controllers, brokers_have_data: Callable[[], bool], closed: OfHost
) -> None:
    """Called by every host: starts what is down, those that have data first.

    :param brokers_have_data: asked only when one has none, and no majority serves.
    """
    seen = CONTROLLER.look(controllers, closed)
    with_others = any(node.quorum.with_others for node in controllers.values())
    serves = known(seen.values()) is not None or with_others
    # One that runs and cannot be asked yet, as its stores change, may well serve.
    complete = (
        serves
        or any(item.running and not item.askable for item in seen.values())
        or all(item.has_data for item in seen.values())
    )
    later = plan.later(
        seen,
        serves,
        # Of a cluster that leaves ZooKeeper, that knows whether controllers may begin anew.
        not complete
        and not any(node.ensemble for node in controllers.values())
        and brokers_have_data(),
        size=len(next(iter(controllers.values())).declared),
    )
    if isinstance(later, Refusal):
        raise OperationError(str(later))
    CONTROLLER.start_down(controllers, later, closed)


def _changes_refused(seen: Mapping[str, SeenController], controllers: Controllers) -> list[str]:
    """What is declared for controllers of this run and cannot come to be."""
    found = []
    node = next(iter(controllers.values()))
    told = None if node.quorum.with_others else known(seen.values())
    if told and (remedy := plan.removed(told, node.declared, node.quorum.votes)):
        found.append(f"{plan.Reason.STRANGER.value}: {remedy}")
    moved: dict[tuple[int, int], list[str]] = {}
    for name in filter(in_run, sorted(seen)):
        item, settings = seen[name], controllers[name].settings
        if item.node_id not in (None, settings.id):
            found.append(
                f"{name}: controller_id is {settings.id}, but its data folder belongs to "
                f"controller {item.node_id}, and Kafka would not start: set it back to "
                f"{item.node_id}"
            )
        if item.listener not in (None, settings.listener):  # by which controllers find each other
            found.append(
                f"{name}: controller_listener is {settings.listener}, but the cluster uses "
                f"{item.listener}, and the name cannot change: set it back"
            )
        if item.port not in (None, settings.port):
            moved.setdefault((settings.port, item.port), []).append(name)
    if any(item.running for item in seen.values()):
        found += [
            f"{', '.join(names)}: controller_port cannot change from {present} to {declared} while "
            "controllers are running, as they could not reach each other: set it back to "
            f"{present}, or first stop the brokers (sudo systemctl stop kafka), then all "
            "controllers (sudo systemctl stop kafka-controller), and run again"
            for (declared, present), names in moved.items()
        ]
    return found
