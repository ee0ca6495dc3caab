"""The brokers: configured everywhere first, then started and rolled one by one."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from pyinfra import host, logger
from pyinfra.api.exceptions import OperationError

from strongbox.roles.common.former import formerly
from strongbox.roles.common.lifecycle import OfHost
from strongbox.roles.common.operations import in_run, known, once
from strongbox.roles.common.readings import recall
from strongbox.roles.common.text import few
from strongbox.roles.kafka import plan, trial
from strongbox.roles.kafka.facts import SeenBroker
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.operations import (
    KAFKA,
    Brokers,
    as_planned,
    ask,
    begun_folders,
    changes_refused,
    planned_refusals,
    set_users,
)

restart_all, have_data = KAFKA.restart_all, KAFKA.have_data
take_over, use_stores = KAFKA.take_over, KAFKA.use_stores


def configure(node: BrokerHost) -> None:
    """Configuration and unit of one host; what runs goes on as it is."""
    tell_faults(node)
    if node.data_volumes:
        begun_folders(name="Kafka: log directories on new volumes", node=node)
    KAFKA.configure(node)


def tell_faults(node: BrokerHost) -> None:
    """Called by every host; each fault is told once."""
    for line in (*node.faults, *node.settings.unproven_applications):
        once(line, partial(host.log, line, logger.warning))
    if (settings := node.settings).rack and settings.rack != settings.broker_rack:
        host.log(
            f"kafka_rack is {settings.rack!r}, but broker.rack in kafka_config overrides it with "
            f"{settings.broker_rack!r}: remove one of the two",
            logger.warning,
        )


def are_configured(brokers: Brokers) -> bool:
    """Whether any has a configuration, as it was when the run was planned."""
    return any(item.internal_port is not None for item in KAFKA.look(brokers).values())


def set_passwords(brokers: Brokers) -> None:
    """Called by every host, once the brokers serve: one of them is enough."""
    if host.name != next(filter(in_run, brokers), None):
        return
    node, settings = brokers[host.name], brokers[host.name].settings
    if settings.with_passwords and (settings.users or settings.users_complete):
        set_users(name="Kafka: SCRAM users", node=node)


@formerly("brokers", "stores_due", "stores_usable", "differs", "restart_due")
def roll(brokers: Brokers, stores_due: OfHost, stores_usable: OfHost) -> None:
    """Called by every host: starts what is down, then restarts what is outdated.

    :param stores_usable: whether that host can connect with the stores it has before this run.
    """
    seen = KAFKA.look(brokers)
    if refused := changes_refused(seen, brokers):
        raise OperationError("\n".join([*refused, "    Nothing was changed."]))
    if host.name in brokers:
        _refuse_what_does_not_start(seen[host.name], brokers[host.name])
    start_down(brokers, stores_due, stores_usable, lambda _: False)
    once("restarts of brokers", lambda: _refuse_what_never_can(seen, brokers, stores_usable))
    KAFKA.roll(brokers, stores_due)


def _refuse_what_does_not_start(seen: SeenBroker, node: BrokerHost) -> None:
    if not KAFKA.outdated(seen, node):
        return
    if why := known(recall(trial.question(node)), "the result of Kafka's configuration test"):
        raise OperationError(
            f"{host.name}: Kafka would not start with the declared kafka_config and "
            f"kafka_jvm_options: {why}\n    Correct that setting, then run again. Nothing was "
            "changed."
        )


def all_serve(brokers: Brokers, stores_usable: OfHost) -> bool:
    """Whether brokers accept one another and every partition can be read and written."""
    serving = [name for name, item in KAFKA.look(brokers).items() if item.running]
    asked = next(filter(stores_usable, serving), None)
    partitions = ask(asked, brokers).partitions if asked else None
    return partitions is not None and plan.all_serve(
        partitions, next(iter(brokers.values())).settings.in_sync
    )


def start_down(brokers: Brokers, stores_due: OfHost, stores_usable: OfHost, closed: OfHost) -> None:
    """Called by every host: starts what is down, those that have data first."""
    seen = KAFKA.look(brokers, closed)
    complete = all(len(brokers) == len(item.brokers) for item in brokers.values())
    KAFKA.start_down(
        brokers,
        plan.later(seen, complete),
        closed,
        askable=lambda name: stores_usable(name) and not stores_due(name),
    )


def refuse_what_never_can(brokers: Brokers, name: str) -> None:
    """While the run is planned: if a broker of that name stops, all partitions could spare it."""
    if name in brokers:
        planned_refusals([name], name, brokers)


def _refuse_what_never_can(
    seen: Mapping[str, SeenBroker], brokers: Brokers, stores_usable: OfHost
) -> None:
    """Asking needs a broker's stores. When nobody can be asked now, the gate still asks right
    before each restart."""
    running = [name for name, item in seen.items() if item.running]
    stale = [name for name in filter(in_run, running) if KAFKA.outdated(seen[name], brokers[name])]
    serving = (name for name in running if not seen[name].silent)
    if stale:
        asked = next(filter(stores_usable, serving), None)
        planned_refusals(stale, asked, brokers)
        _warn_of_new_racks(as_planned(asked, brokers).racks, brokers)


def _warn_of_new_racks(running: Mapping[int, str], brokers: Brokers) -> None:
    """:param running: the rack of each live broker, by ID; an empty string for none."""
    if lacking := [
        name
        for name, node in brokers.items()
        if not node.kraft
        and node.settings.broker_rack
        and running.get(node.settings.broker_id) == ""
    ]:
        logger.warning(
            f"{few(lacking)}: running without the declared rack. With ZooKeeper, Kafka refuses to "
            "create topics and partitions while only some brokers have a rack: finish this rolling "
            "restart on all brokers"
        )
