"""Deploy steps for brokers: configure all, start the stopped ones, then do a rolling restart."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from pyinfra import host, logger
from pyinfra.api.exceptions import OperationError

from strongbox.compat.arguments import formerly
from strongbox.engine.fact_cache import recall
from strongbox.engine.operations import in_run, known, once
from strongbox.operator_io.text import few
from strongbox.roles.kafka import config_check, plan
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
from strongbox.services.lifecycle import OfHost

restart_all, have_data = KAFKA.restart_all, KAFKA.have_data
take_over, use_stores = KAFKA.take_over, KAFKA.use_stores


def configure(node: BrokerHost) -> None:
    """Write one broker's configuration and systemd unit, without restarting the broker."""
    tell_faults(node)
    if node.data_volumes:
        begun_folders(name="Kafka: log directories on new volumes", node=node)
    KAFKA.configure(node)


def tell_faults(node: BrokerHost) -> None:
    """Warn of open CVEs, weak OIDC application checks and a rack that kafka_config overrides.

    Call on every host. Warnings about CVEs and OIDC are logged once per run.
    """
    for line in (*node.faults, *node.settings.unproven_applications):
        once(line, partial(host.log, line, logger.warning))
    if (settings := node.settings).rack and settings.rack != settings.broker_rack:
        host.log(
            f"kafka_rack is {settings.rack!r}, but broker.rack in kafka_config overrides it with "
            f"{settings.broker_rack!r}: remove one of the two",
            logger.warning,
        )


def are_configured(brokers: Brokers) -> bool:
    """Return whether any broker had a configuration file when the run was planned."""
    return any(item.internal_port is not None for item in KAFKA.look(brokers).values())


def set_passwords(brokers: Brokers) -> None:
    """Set the declared SCRAM passwords through one broker. Call on every host once
    brokers serve.
    """
    if host.name != next(filter(in_run, brokers), None):
        return
    node, settings = brokers[host.name], brokers[host.name].settings
    if settings.with_passwords and (settings.users or settings.users_complete):
        set_users(name="Kafka: SCRAM users", node=node)


@formerly("brokers", "stores_due", "stores_usable", "differs", "restart_due")
def roll(brokers: Brokers, stores_due: OfHost, stores_usable: OfHost) -> None:
    """Start stopped brokers, then restart outdated ones in a rolling restart. Call on every host.

    :param stores_usable: whether a host can connect with the keystores that it had before this run.
    """
    observed = KAFKA.look(brokers)
    if refused := changes_refused(observed, brokers):
        raise OperationError("\n".join([*refused, "    Nothing was changed."]))
    if host.name in brokers:
        _refuse_what_does_not_start(observed[host.name], brokers[host.name])
    start_down(brokers, stores_due, stores_usable, lambda _: False)
    once("restarts of brokers", lambda: _refuse_what_never_can(observed, brokers, stores_usable))
    KAFKA.roll(brokers, stores_due)


def _refuse_what_does_not_start(seen: SeenBroker, node: BrokerHost) -> None:
    """Raise OperationError if the broker is due to restart and Kafka rejects its new
    configuration.
    """
    if not KAFKA.outdated(seen, node):
        return
    if reason := known(
        recall(config_check.question(node)), "the result of Kafka's configuration test"
    ):
        raise OperationError(
            f"{host.name}: Kafka would not start with the declared kafka_config and "
            f"kafka_jvm_options: {reason}\n    Correct that setting, then run again. Nothing was "
            "changed."
        )


def all_serve(brokers: Brokers, stores_usable: OfHost) -> bool:
    """Return whether the brokers respond and every partition can be read and written."""
    serving = [name for name, item in KAFKA.look(brokers).items() if item.running]
    query_host = next(filter(stores_usable, serving), None)
    partitions = ask(query_host, brokers).partitions if query_host else None
    return partitions is not None and plan.all_serve(
        partitions, next(iter(brokers.values())).settings.in_sync
    )


def start_down(brokers: Brokers, stores_due: OfHost, stores_usable: OfHost, closed: OfHost) -> None:
    """Start the stopped brokers, those with data first. Call on every host."""
    observed = KAFKA.look(brokers, closed)
    complete = all(len(brokers) == len(item.brokers) for item in brokers.values())
    KAFKA.start_down(
        brokers,
        plan.later(observed, complete),
        closed,
        askable=lambda name: stores_usable(name) and not stores_due(name),
    )


def refuse_what_never_can(brokers: Brokers, name: str) -> None:
    """Raise OperationError if the host's broker has a partition with too few replicas to stop it.

    Call while the run is planned. Does nothing for a host that is not a broker.
    """
    if name in brokers:
        planned_refusals([name], name, brokers)


def _refuse_what_never_can(
    seen: Mapping[str, SeenBroker], brokers: Brokers, stores_usable: OfHost
) -> None:
    """Raise OperationError if an outdated broker can never restart safely; warn of new racks.

    The query needs a broker with usable keystores. If there is none yet, the health check before
    each restart still applies.
    """
    running = [name for name, item in seen.items() if item.running]
    stale = [name for name in filter(in_run, running) if KAFKA.outdated(seen[name], brokers[name])]
    serving = (name for name in running if not seen[name].silent)
    if stale:
        query_host = next(filter(stores_usable, serving), None)
        planned_refusals(stale, query_host, brokers)
        _warn_of_new_racks(as_planned(query_host, brokers).racks, brokers)


def _warn_of_new_racks(running: Mapping[int, str], brokers: Brokers) -> None:
    """Warn if brokers in ZooKeeper mode still run without their declared rack.

    :param running: the rack of each live broker, by ID; an empty string for none.
    """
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
