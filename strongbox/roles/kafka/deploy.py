"""Deploy steps for brokers: configure all, start the stopped ones, then do a rolling restart."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from pyinfra import host, logger
from pyinfra.api.exceptions import OperationError

from strongbox.engine.current_host import is_host_in_limit, require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.operator_io.text import abbreviate
from strongbox.roles.kafka import config_precheck, restart_safety
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.operations import (
    KAFKA,
    Brokers,
    check_restarts_possible,
    confirm_scram_users,
    fetch_cluster_partition_state,
    find_unsafe_broker_changes,
    get_cached_partition_state,
    init_new_log_dirs,
    report_dynamic_overrides,
    select_credentials_to_send,
    sync_scram_users,
)
from strongbox.roles.kafka.shell_commands import build_broker_connection
from strongbox.services import sizing
from strongbox.services.broker_confirmation import (
    Confirmation,
    require_confirmations,
    select_broker_of_run,
)
from strongbox.services.jvm_option_validation import parse_heap_mib
from strongbox.services.lifecycle import HostPredicate

restart_all, has_any_data = KAFKA.restart_all, KAFKA.has_any_data
reload_certificates, reload_on_current_host = (
    KAFKA.reload_certificates,
    KAFKA.reload_certs_on_current_host,
)


def configure(node: BrokerHost) -> None:
    """Write one broker's configuration and systemd unit, without restarting the broker."""
    warn_of_cves_and_broker_config(node)
    if node.data_volumes:
        init_new_log_dirs(name="Kafka: log directories on new volumes", node=node)
    KAFKA.configure(node)


def warn_of_cves_and_broker_config(node: BrokerHost) -> None:
    """Warn of open CVEs and an overridden rack.

    Call on every host. Warnings about CVEs are logged once per run.
    """
    for line in node.cluster_warnings:
        once_per_run(line, partial(host.log, line, logger.warning))
    settings = node.settings
    if settings.rack and settings.rack != settings.broker_rack:
        host.log(
            f"kafka_rack is {settings.rack!r}, but broker.rack in kafka_config overrides it with "
            f"{settings.broker_rack!r}: remove one of the two",
            logger.warning,
        )


def is_any_broker_configured(brokers: Brokers) -> bool:
    """Return whether any broker had a configuration file when the run was planned."""
    return any(item.internal_port is not None for item in KAFKA.observe_all(brokers).values())


def check_scram_passwords(brokers: Brokers) -> None:
    """Raise OperationError if a password that `set_scram_passwords` will need cannot be read."""
    name = next(filter(is_host_in_limit, brokers), None)
    if name and brokers[name].settings.scram_listeners:
        select_credentials_to_send(brokers[name])


def set_scram_passwords(
    brokers: Brokers,
    deferred: list[Confirmation] | None = None,
    has_users: Callable[[], bool] = lambda: False,
) -> None:
    """Set and remove SCRAM passwords through one broker, and have all confirm them. Call on every
    host once brokers serve.

    :param deferred: see `require_confirmations`.
    :param has_users: returns whether Kafka stores any. They outlast the last SCRAM listener.
    """
    if host.name != select_broker_of_run(
        brokers, lambda name: build_broker_connection(brokers[name])
    ):
        return
    node, settings = brokers[host.name], brokers[host.name].settings
    if settings.scram_listeners or has_users():
        sync_scram_users(name="Kafka: SCRAM users", node=node)
    if settings.scram_listeners:
        require_confirmations([partial(confirm_scram_users, brokers)], deferred)


def roll_brokers(brokers: Brokers, stores_due: HostPredicate, stores_usable: HostPredicate) -> None:
    """Start stopped brokers, then restart outdated ones in a rolling restart. Call on every host.

    A running broker is outdated if the digests that its unit recorded at its start differ from the
    declared ones: see `files.expected_start_digests` and `ServiceLifecycle.needs_restart`. New
    certificates alone need no restart, as the broker reloads its keystores. Before each restart,
    `operations._explain_unsafe_restart` checks that all partitions can do without the broker,
    unless it is the only one or ``kafka_allow_unsafe_restart`` is set.

    :param stores_due: whether this run writes a keystore or truststore of a host's broker.
    :param stores_usable: whether a host can connect with the keystores that it had before this run.
    """
    observed = KAFKA.observe_all(brokers)
    if refused := find_unsafe_broker_changes(observed, brokers):
        raise OperationError("\n".join([*refused, "    Nothing was changed."]))
    if host.name in brokers:
        _check_config_would_start(observed[host.name], brokers[host.name])
        if line := describe_lowered_record_limit(observed[host.name], brokers[host.name]):
            once_per_run(line, partial(logger.warning, line))
        if line := describe_new_flush(host.name, observed, brokers):
            once_per_run(line, partial(logger.warning, line))
        if note := _describe_undersized_defaults(observed[host.name], brokers[host.name]):
            once_per_run("note on sizing", partial(host.log, note, logger.warning))
        _advise_on_new_client_ports(observed[host.name], brokers[host.name])
    start_stopped_brokers(
        brokers, stores_due, stores_usable, closed=lambda _: False, restart_follows=True
    )
    once_per_run(
        "restarts of brokers", lambda: _check_planned_restarts(observed, brokers, stores_usable)
    )
    KAFKA.rolling_restart(brokers, stores_due)
    if host.name in brokers:
        report_dynamic_overrides(
            name="Kafka: dynamic settings to resolve by hand", node=brokers[host.name]
        )


def _describe_undersized_defaults(observed: ObservedBroker, node: BrokerHost) -> str:
    """Return a note if the host has room for twice the default heap or network threads; else an
    empty string. A declared value is never questioned.
    """
    if not observed.resources:
        return ""
    heap, advice = node.settings.heap, []
    fitting = sizing.choose_broker_heap(observed.resources)
    is_default = "heap" not in node.settings.model_fields_set
    if is_default and parse_heap_mib(fitting) > parse_heap_mib(heap):
        advice.append(f'kafka_heap = "{fitting}"')
        heap = fitting
    threads = sizing.choose_broker_threads(observed.resources, heap)[sizing.NETWORK_THREADS]
    configured = {*node.settings.config, *(item.name for item in observed.dynamic)}
    if sizing.NETWORK_THREADS not in configured and threads >= 6:
        advice.append(f'"{sizing.NETWORK_THREADS}": {threads} in kafka_config')
    if not advice:
        return ""
    return (
        f"note: the broker's defaults are small for this host: consider {' and '.join(advice)} "
        "(see `strongbox help requirements`)"
    )


def _advise_on_new_client_ports(observed: ObservedBroker, node: BrokerHost) -> None:
    for listener in node.settings.client_listeners:
        if observed.ports.get(listener.name, listener.port) != listener.port:
            add_next_step(
                f"give the clients of the listener {listener.name} its new port, {listener.port}: "
                "open it in firewalls, and replace their bundles with `strongbox clients renew "
                "--all`"
            )


def describe_lowered_record_limit(observed: ObservedBroker, node: BrokerHost) -> str:
    """Return a warning if this run applies a new or lower record size limit to stored records,
    including those of a cluster that the broker joins; else an empty string.
    """
    has_records = observed.with_partitions or node.settings.has_adopted_cluster_brokers
    if not has_records or (observed.record_limit and observed.record_limit <= node.record_limit):
        return ""
    return (
        f"this run limits compressed records to {node.record_limit} bytes after decompression "
        "(CVE-2026-114349). Brokers will reject larger ones, and cannot compact a partition that "
        "already holds one: if you have such records, first raise max.decompressed.message.bytes "
        "in kafka_config. Its default follows from kafka_heap and num.io.threads (see `strongbox "
        "help cves`)"
    )


def describe_new_flush(name: str, observed: Mapping[str, ObservedBroker], brokers: Brokers) -> str:
    """Return a warning if this run ends a broker's acknowledgements from memory; else an empty
    string.
    """
    # The declared rack stands in for that of a skipped host.
    racks = {
        state.rack if state.internal_port else brokers[other].settings.broker_rack
        for other, state in observed.items()
    }
    was_exempt = observed[name].exempts_three_racks and len(racks - {""}) >= 3
    was_from_memory = was_exempt or observed[name].acks_from_memory
    if not was_from_memory or brokers[name].settings.allow_acks_from_memory:
        return ""
    return (
        "this run has brokers flush every record to disk before they acknowledge it, even if its "
        "replicas are in three racks. Each request then waits for the disk, which lowers a "
        "producer's throughput. The only alternative is kafka_allow_acks_from_memory = True, with "
        "which a power cut loses acknowledged records (see `strongbox help outages`)"
    )


def describe_pending_record_limit(observed: ObservedBroker, node: BrokerHost) -> str:
    """Return a line if a broker's record size limit is below the one that the declared message
    sizes need; else an empty string.
    """
    if not observed.record_limit or observed.record_limit >= node.record_limit:
        return ""
    return (
        f"compressed records above {observed.record_limit} bytes are rejected until a rolling "
        f"restart raises max.decompressed.message.bytes to {node.record_limit}"
    )


def advise_on_pending_record_limit(node: BrokerHost) -> None:
    """Have the run end with the next step if the current host's broker has too low a limit."""
    observed = get_cached_or_query(KAFKA.make_probe(node))
    if observed and (line := describe_pending_record_limit(observed, node)):
        add_next_step(f"{line}: strongbox run site")


def _check_config_would_start(observed: ObservedBroker, node: BrokerHost) -> None:
    """Raise OperationError if the broker is due to restart and Kafka rejects its new
    configuration.
    """
    if not KAFKA.needs_restart(observed, node):
        return
    if reason := require_fact(
        get_cached_or_query(config_precheck.make_config_check_probe(node)),
        "the result of Kafka's configuration test",
    ):
        raise OperationError(
            f"{host.name}: Kafka would not start with the declared kafka_config and "
            f"kafka_jvm_options: {reason}\n    Correct that setting, then run again. Nothing was "
            "changed."
        )


def is_cluster_serving(brokers: Brokers, stores_usable: HostPredicate) -> bool:
    """Return whether the brokers respond and every partition can be read and written."""
    serving = [name for name, item in KAFKA.observe_all(brokers).items() if item.running]
    query_host = next(filter(stores_usable, serving), None)
    partitions = (
        fetch_cluster_partition_state(query_host, brokers).partitions if query_host else None
    )
    return partitions is not None and restart_safety.are_partitions_available(
        partitions, next(iter(brokers.values())).settings.effective_min_isr
    )


def start_stopped_brokers(
    brokers: Brokers,
    stores_due: HostPredicate,
    stores_usable: HostPredicate,
    closed: HostPredicate,
    *,
    restart_follows: bool = False,
) -> None:
    """Start the stopped brokers, those with data first. Call on every host.

    :param closed: whether a host had a locked volume when the run was planned.
    """
    observed = KAFKA.observe_all(brokers, closed)
    complete = all(len(brokers) == len(item.brokers) for item in brokers.values())
    KAFKA.start_stopped(
        brokers,
        restart_safety.select_brokers_to_start_last(observed, complete),
        closed,
        is_queryable=lambda name: stores_usable(name) and not stores_due(name),
        restart_follows=restart_follows,
    )


def check_broker_restartable(brokers: Brokers, name: str) -> None:
    """Raise OperationError if the host's broker has a partition with too few replicas to stop it.

    Call while the run is planned. Does nothing for a host that is not a broker.
    """
    if name in brokers:
        check_restarts_possible([name], name, brokers)


def _check_planned_restarts(
    observed: Mapping[str, ObservedBroker], brokers: Brokers, stores_usable: HostPredicate
) -> None:
    """Raise OperationError if an outdated broker can never restart safely; warn of new racks.

    The query needs a broker with usable keystores. If there is none yet, the health check before
    each restart still applies.
    """
    running = [name for name, item in observed.items() if item.running]
    stale = [
        name
        for name in filter(is_host_in_limit, running)
        if KAFKA.needs_restart(observed[name], brokers[name])
    ]
    serving = (name for name in running if not observed[name].silent)
    if stale:
        query_host = next(filter(stores_usable, serving), None)
        check_restarts_possible(stale, query_host, brokers)
        _warn_of_racks_not_yet_applied(
            get_cached_partition_state(query_host, brokers).racks, brokers
        )


def _warn_of_racks_not_yet_applied(running: Mapping[int, str], brokers: Brokers) -> None:
    """Warn if brokers in ZooKeeper mode still run without their declared rack.

    :param running: the rack of each live broker, by ID; an empty string for none.
    """
    if lacking := [
        name
        for name, node in brokers.items()
        if not node.is_kraft_mode
        and node.settings.broker_rack
        and running.get(node.settings.broker_id) == ""
    ]:
        logger.warning(
            f"{abbreviate(lacking)}: running without the declared rack. With ZooKeeper, Kafka "
            "refuses to create topics and partitions while only some brokers have a rack: finish "
            "this rolling restart on all brokers"
        )
