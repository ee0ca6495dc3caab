"""The broker-specific steps of starts and restarts, their health checks, and SCRAM user setup.

`KAFKA`, at the end, hands these steps to the `ServiceLifecycle` that all services share.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import QuoteString, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.approval import list_texts_approved_for_host
from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change, report_changes, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.host_calls import CallCommand, HostCall, host_call
from strongbox.engine.operations import once_per_run
from strongbox.engine.wait_status import track_wait_status
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.protocol.kafka_api import MIN_ISR, ScramCredential, ScramUserKey
from strongbox.roles.kafka import replica_placement_analysis, restart_safety, scram_user_settings
from strongbox.roles.kafka.facts import ClusterReport, build_cluster_report, make_broker_probe
from strongbox.roles.kafka.files import (
    expected_start_digests,
    render_broker_files,
    render_server_properties,
)
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.host.partition_state import wait_until_out_of_isrs
from strongbox.roles.kafka.host.resync_disk_space import estimate_resync
from strongbox.roles.kafka.host.scram_users import (
    ScramDiff,
    _list_credential_changes,
    compare_credentials,
    confirm_credentials,
    set_credentials,
)
from strongbox.roles.kafka.host.topic_sizes import find_largest_topics
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.shell_commands import (
    QUERY_S,
    build_broker_access,
    build_broker_connection,
    build_scram_target,
    derive_scram_credentials,
    make_partition_state_call,
    make_readiness_wait,
)
from strongbox.services.broker_confirmation import confirm_on_brokers_of_run
from strongbox.services.dynamic_settings import (
    describe_override,
    describe_undeclared,
    describe_unread,
)
from strongbox.services.dynamic_settings_report import report_dynamic_settings
from strongbox.services.host.own_broker import BrokerReport
from strongbox.services.lifecycle import (
    BatchRestartHooks,
    ServiceLifecycle,
)
from strongbox.services.restart_batches import ReplicaPlacement

Brokers = Mapping[str, BrokerHost]
_GIB = 1 << 30
_MAX_QUERY_HOSTS = 3  # each of these hosts tries all brokers


def find_unsafe_broker_changes(
    observed: Mapping[str, ObservedBroker], brokers: Brokers
) -> list[str]:
    """Return one message per declared change that the brokers' present state does not allow.

    Examples are a new broker ID for existing data, or a new internal port while brokers run. Only
    the brokers of this run are checked.
    """
    running = sorted(name for name, broker in observed.items() if broker.running)
    in_this_run = {name: observed[name] for name in sorted(observed) if is_host_in_limit(name)}
    problems = [
        *_find_removed_controllers(in_this_run, brokers),
        *_find_removed_joins(in_this_run, brokers),
    ]
    for name, broker in in_this_run.items():
        problems += _find_conflicts_with_data(name, broker, brokers[name])
    if running:
        problems += _find_changed_internal_ports(in_this_run, brokers, running)
    return problems


def _find_removed_controllers(
    observed: Mapping[str, ObservedBroker], brokers: Brokers
) -> Iterator[str]:
    kraft = [name for name, broker in observed.items() if broker.has_quorum]
    if kraft and not brokers[kraft[0]].has_controllers:
        yield (
            f"{', '.join(kraft)}: these brokers use KRaft controllers, but the inventory has "
            "none: put the group controllers back. To roll back to ZooKeeper, see `strongbox help "
            "kraft-migration`"
        )


def _find_removed_joins(observed: Mapping[str, ObservedBroker], brokers: Brokers) -> Iterator[str]:
    joined = [
        name
        for name, broker in observed.items()
        if broker.has_data and broker.joins and not brokers[name].settings.joins
    ]
    if joined:
        yield (
            f"{', '.join(joined)}: these brokers still depend on the ZooKeeper or the controllers "
            "of the cluster that they joined: put kafka_joins back"
        )


def _find_conflicts_with_data(
    name: str, observed: ObservedBroker, node: BrokerHost
) -> Iterator[str]:
    """Yield a message if the declared broker ID or log directories do not fit the stored data."""
    declared_id = node.settings.broker_id
    if observed.broker_id not in (None, declared_id):
        yield (
            f"{name}: kafka_broker_id is {declared_id}, but its data folder belongs to broker "
            f"{observed.broker_id}, and Kafka would not start: set it back to "
            f"{observed.broker_id}. To change the ID, first drain the broker (`strongbox run "
            f"move-partitions --move-off {name}`), then empty its data folder."
        )
    dropped = [path for path in observed.with_partitions if path not in node.log_dirs]
    if dropped:
        yield (
            f"{name}: {', '.join(dropped)} hold{'s' if len(dropped) == 1 else ''} partitions and "
            "would no longer be in log.dirs: declare the volume again, or first drain the broker "
            f"(`strongbox run move-partitions --move-off {name}`) and remove the folders ending "
            "in -delete, which Kafka leaves if it is stopped within a minute."
        )
    first, *others = node.log_dirs
    if observed.has_quorum and observed.log_dirs and observed.log_dirs[0] in others:
        yield (
            f"{name}: {first} would come before {observed.log_dirs[0]} in log.dirs, but the first "
            "directory must keep the metadata log, or the broker does not start: give the new "
            "volume a name that sorts after the others"
        )


def _find_changed_internal_ports(
    observed: Mapping[str, ObservedBroker], brokers: Brokers, running: Sequence[str]
) -> Iterator[str]:
    hosts_by_change: dict[tuple[int, int], list[str]] = {}
    for name, broker in observed.items():
        present, declared = broker.internal_port, brokers[name].settings.internal_port
        if present is not None and present != declared:
            hosts_by_change.setdefault((present, declared), []).append(name)
    for (present, declared), names in hosts_by_change.items():
        yield (
            f"{', '.join(names)}: kafka_internal_port cannot change from {present} to {declared} "
            f"while {', '.join(running)} run{'s' if len(running) == 1 else ''}: kafka-cli and the "
            "safety check before each restart would look for all brokers on the new port. Set it "
            f"back to {present}, or stop all brokers first (sudo systemctl stop kafka on each) and "
            "run again."
        )


@operation()
def init_new_log_dirs(node: BrokerHost) -> Commands:
    """Copy meta.properties into a broker's new log directories, before they are configured.

    Otherwise the broker would seem to have lost its data, and with KRaft it would not start.
    """

    def find_new_dirs(observed: ObservedBroker) -> list[str]:
        configured = observed.log_dirs if observed.has_data else ()
        return [path for path in node.log_dirs if configured and path not in configured]

    observed = KAFKA.observe_fresh_if_change_due(node, lambda current: bool(find_new_dirs(current)))
    if not find_new_dirs(observed):
        host.noop("there are no new log directories")
        return
    report_change(f"initialise {', '.join(find_new_dirs(observed))}")
    user, file = node.layout.service, "meta.properties"
    # Kafka assigns a new directory.id to each directory that lacks one.
    script = (
        f"umask 077; for d in {' '.join(find_new_dirs(observed))}; do [ -s $d/{file} ] || {{ "
        f"grep -v ^directory.id= {observed.log_dirs[0]}/{file} >$d/{file}.new && "
        f"sync -d $d/{file}.new && mv $d/{file}.new $d/{file}; }} || exit; done"
    )
    yield StringCommand(
        f"setpriv --reuid={user} --regid={user} --clear-groups sh -c", QuoteString(script)
    )


def _prepare_empty_broker_start(brokers: Brokers, after_others: bool) -> Commands:
    """Prepare a broker without data for its start: format its storage, if it uses KRaft.

    :param after_others: other brokers have data, so first wait until this one has left all ISRs.
    """
    node = brokers[host.name]
    if after_others:
        _require_out_of_isrs(node, brokers)
    if node.is_kraft_mode and node.quorum:
        yield CallCommand(node.quorum.format_storage_call(node, node.properties))


def _require_out_of_isrs(node: BrokerHost, brokers: Brokers) -> None:
    """Wait until this empty broker is in no partition's ISR.

    The brokers with data are serving by now. Where this broker led, they have elected another
    leader and dropped it; where it followed, the leader drops it after replica.lag.time.max.ms. If
    it was a partition's only in-sync replica, the start is refused, as that partition would come
    back empty. This cannot detect data that all in-sync replicas have lost, or a broker started
    outside this run.
    """
    broker = node.settings.broker_id
    report = fetch_cluster_partition_state(host.name, brokers)
    if report.partitions is None:
        raise OperationError(
            f"{host.name}: not started, as its data folder is empty, and no broker could report "
            f"whether it is still in the ISR of any partition: {report.problem}\n"
            "    Start the brokers that have data first, then run again."
        )
    still_in_isr = restart_safety.find_partitions_with_isr_member(report.partitions, broker)
    if sole_replica := [item for item in still_in_isr if item.isr <= {broker}]:
        raise OperationError(
            restart_safety.format_empty_broker_start_error(
                sole_replica, host.name, has_quorum=node.is_kraft_mode
            )
        )
    if not still_in_isr:
        return
    timeout_s = node.settings.start_timeout_s
    wait = host_call(wait_until_out_of_isrs, build_broker_access(node), timeout_s)
    with track_wait_status("this empty broker to leave all ISRs before it starts"):
        has_left = wait.within(timeout_s + QUERY_S).run_on(host)
    if not has_left:
        raise OperationError(
            f"{host.name}: kafka not started, as its data folder is empty and it is still in an "
            f"ISR after {timeout_s} s: see sudo kafka-cli topics --describe"
        )


def fetch_cluster_partition_state(asked: str, brokers: Brokers) -> ClusterReport:
    """Query the brokers from the host *asked*, and return the state of the partitions."""
    try:
        reported = make_partition_state_call(brokers[asked]).run_on(inventory.get_host(asked))
    except HostCallError as error:  # a result too: each caller decides what it means
        return ClusterReport(None, problem=str(error))
    report = build_cluster_report(reported)
    if skipped := brokers[asked].skipped:
        # Such a broker may still be in sync, but nobody can tell for how long.
        partitions = restart_safety.count_brokers_as_down(report.partitions or (), skipped)
        return replace(report, partitions=partitions)
    return report


def _fetch_partitions_via_any_host(name: str, brokers: Brokers) -> ClusterReport:
    """Query the cluster's state from the named host or, if that fails, from the other brokers.

    A host that was offline may have no certificate that the brokers accept.
    """
    first = fetch_cluster_partition_state(name, brokers)
    if first.partitions is not None:
        return first
    for other in sorted(brokers.keys() - {name}):
        report = fetch_cluster_partition_state(other, brokers)
        if report.partitions is not None:
            return report
    return first


def _partitions_blocking_restart(
    broker: str, partitions: Sequence[restart_safety.PartitionStatus], brokers: Brokers
) -> list[restart_safety.BlockingPartition]:
    settings = brokers[broker].settings
    return restart_safety.find_blocking_partitions(
        partitions, settings.broker_id, settings.effective_min_isr
    )


def _explain_unsafe_restart(name: str, brokers: Brokers) -> str:
    """Return why the broker cannot restart safely now; empty if it can.

    The only broker is not checked, nor is any with ``kafka_allow_unsafe_restart``.
    """
    if brokers[name].may_restart_unchecked:
        return ""
    report = _fetch_partitions_via_any_host(name, brokers)
    if report.partitions is None:
        return (
            f"{name}: not restarted, as no broker could report whether the restart is safe for its "
            f"partitions: {report.problem}\n"
            f"    {name} keeps running with its old configuration; the new configuration and "
            "certificates are on disk. Fix the cause and run again: the next run continues with "
            "this broker.\n"
            "    To restart it anyway: --data kafka_allow_unsafe_restart=True"
        )
    blocking = _partitions_blocking_restart(name, report.partitions, brokers)
    return restart_safety.format_restart_refusal(blocking, name) if blocking else ""


def _is_a_broker_the_controller(brokers: Brokers) -> bool:
    """Return whether the active controller is a broker, as it is with ZooKeeper.

    With KRaft, metadata responses name a random broker as the controller. In a migration, KRaft
    takes over once all brokers have been configured for it.
    """
    node = next(iter(brokers.values()))
    if node.quorum is None:
        return True
    return not (
        node.is_kraft_mode
        or all(broker.has_quorum for broker in KAFKA.observe_all(brokers).values())
    )


def _find_controller_broker(brokers: Brokers) -> str | None:
    """Return the host of the broker that is the active controller; None with KRaft or if
    unknown.
    """
    if not _is_a_broker_the_controller(brokers):
        return None
    first = next(iter(brokers))
    leader = (
        _fetch_partitions_via_any_host(first, brokers)
        if state.is_executing
        else get_cached_partition_state(first, brokers)
    ).controller
    return next((name for name, node in brokers.items() if node.settings.broker_id == leader), None)


def _max_restart_batch_size(brokers: Brokers) -> int:
    settings = [node.settings for node in brokers.values()]
    limit = min(item.restart_batch for item in settings)
    one_at_a_time = {
        # Without the safety check, a batch would multiply the partitions that are offline at once.
        "kafka_allow_unsafe_restart": any(item.allow_unsafe_restart for item in settings),
        # The old cluster's brokers, controllers or ZooKeeper may run on any of these hosts.
        "kafka_joins": any(item.joins for item in settings),
    }
    for setting, is_set in one_at_a_time.items():
        if is_set and limit > 1:
            logger.warning(f"Kafka: one host at a time in this run, as {setting} is set")
            return 1
    # Kafka refuses to create a topic with more replicas than there are live brokers.
    return max(1, min(limit, len(brokers) - settings[0].default_replication_factor))


def _fetch_partitions_trying_hosts(names: Sequence[str], brokers: Brokers) -> ClusterReport:
    """Query the cluster's state from the first few named hosts in turn, until one gets an
    answer.
    """
    report = ClusterReport(None, problem="no broker is running")
    for name in names[:_MAX_QUERY_HOSTS]:
        report = fetch_cluster_partition_state(name, brokers)
        if report.partitions is not None:
            break
    return report


def _fetch_replica_placement(brokers: Brokers) -> ReplicaPlacement | None:
    """Return which brokers share partitions, their racks and the controller; None if unknown."""
    serving = [
        name
        for name, broker in KAFKA.observe_all(brokers).items()
        if broker.running and not broker.silent
    ]
    report = _fetch_partitions_trying_hosts(serving, brokers)
    if report.partitions is None:
        return None
    ids = {name: node.settings.broker_id for name, node in brokers.items()}
    node = next(iter(brokers.values()))
    leader = report.controller if _is_a_broker_the_controller(brokers) else None
    return ReplicaPlacement(
        replica_placement_analysis.find_restart_batch_conflicts(
            report.partitions, ids, node.settings.effective_min_isr
        ),
        racks={name: node.settings.broker_rack for name, node in brokers.items()},
        leader=next((name for name in ids if ids[name] == leader), None),
    )


def _explain_unsafe_batch_stop(batch: Sequence[str], brokers: Brokers) -> str:
    """Return why this batch of brokers cannot stop together now; empty if it can."""
    # Other hosts of the batch may be rebooting.
    report = _fetch_partitions_trying_hosts(
        [host.name, *(name for name in brokers if name not in batch)], brokers
    )
    if report.partitions is None:
        return (
            f"{abbreviate(batch)}: not restarted, as no broker could report whether this batch is "
            f"safe to stop: {report.problem}\n"
            "    Fix the cause and run again: the next run continues with these brokers."
        )
    ids = {name: brokers[name].settings.broker_id for name in batch}
    return replica_placement_analysis.explain_unsafe_restart_batch(
        report.partitions, ids, brokers[host.name].settings.effective_min_isr
    )


def get_cached_partition_state(asked: str | None, brokers: Brokers) -> ClusterReport:
    """Return the cluster's state as of planning. Only the first call in a run queries the brokers.

    :param asked: the host to query from; None if no host has usable keystores.
    """
    no_report = ClusterReport(
        None, problem="no host has a usable keystore to query the brokers with"
    )
    return once_per_run(
        "brokers as planned",
        lambda: fetch_cluster_partition_state(asked, brokers) if asked else no_report,
    )


def check_restarts_possible(
    names: Sequence[str], asked: str | ClusterReport | None, brokers: Brokers
) -> None:
    """Raise OperationError if a broker has a partition with too few replicas for a safe restart.

    Waiting cannot help such a partition, so the run is refused before it changes anything. Replicas
    on skipped brokers do not count.

    :param names: the hosts of the brokers that will restart.
    :param asked: the host to query from (see `get_cached_partition_state`), or a report that was
        already fetched.
    """
    # After a killed run, possibly no broker answers. The health check before each restart queries
    # again.
    report = (
        asked if isinstance(asked, ClusterReport) else get_cached_partition_state(asked, brokers)
    )
    for name in names:
        partitions = report.partitions_by_isr_member.get(brokers[name].settings.broker_id, ())
        if brokers[name].may_restart_unchecked:
            continue
        blocking = _partitions_blocking_restart(name, partitions, brokers)
        if never_safe := [item for item in blocking if not item.is_temporary]:
            refusal = restart_safety.format_restart_refusal(never_safe, name)
        else:
            refusal = restart_safety.explain_dependence_on_skipped_brokers(
                blocking, name, brokers[name].skipped
            )
        if refusal:
            raise OperationError(f"{refusal}\n    Nothing was changed.")


@operation()
def report_dynamic_overrides(node: BrokerHost) -> Commands:
    """Report the dynamic settings that override declared or enforced ones, or are undeclared."""
    describe = partial(_describe_dynamic_settings, node)
    yield from report_dynamic_settings(describe)


def _describe_dynamic_settings(node: BrokerHost) -> list[str]:
    observed = KAFKA.observe_host_state(host.name, {host.name: node})
    if observed.dynamic_problem:
        return [describe_unread(host.name, observed.dynamic_problem)]
    if not observed.dynamic:
        return []
    declared = parse_java_properties(render_server_properties(node).decode())
    defaults = {name: value for name, value, is_own in observed.dynamic if not is_own}
    settings = [
        (name, value, node.settings.broker_id if is_own else None, declared, defaults)
        for name, value, is_own in sorted(observed.dynamic, key=lambda item: item.name)
        # The controllers keep this default, and a run sets it to the declared value.
        if is_own or name != MIN_ISR or not node.is_kraft_mode
    ]
    lines = [describe_override(*item) for item in settings]
    lines += [describe_undeclared(*item) for item in settings]
    return [*filter(None, lines)]


@operation()
def sync_scram_users(node: BrokerHost) -> Commands:
    """Set the declared SCRAM passwords that do not work yet, and remove undeclared credentials.

    A takeover keeps undeclared users until its plaintext ports close, and leaves declared ones as
    they are until no plaintext port carries the metadata.

    + node: the broker through which the changes are made
    """
    target, desired = build_scram_target(node), select_credentials_to_send(node)
    # During planning, the SCRAM listener may not exist yet.
    diff = ScramDiff([*desired], [])
    if desired or target.complete:
        with suppress(HostCallError):
            diff = host_call(compare_credentials, target, desired).run_on(host)
    to_set = [slot for slot in desired if slot in diff.to_set]
    if not to_set and not diff.to_remove:
        host.noop(
            "no password is set during this phase of the takeover"
            if target.untouched
            else "every user has the declared password"
        )
        return
    undeclared = [slot for slot in diff.to_remove if slot[0] not in node.settings.users]
    if undeclared and should_print_changes():
        logger.info(scram_user_settings.describe_how_to_keep_users(undeclared))
    changes = _list_credential_changes(ScramDiff(to_set, diff.to_remove))
    report_changes(changes)
    approved = list_texts_approved_for_host(changes)
    yield CallCommand(host_call(set_credentials, target, desired, approved))


def confirm_scram_users(brokers: Brokers, wait_s: int) -> list[str]:
    """Return a line for each broker that may accept other SCRAM passwords than the declared ones.

    Only a login shows that, so every broker's host receives the salted passwords.
    """
    desired = select_credentials_to_send(brokers[host.name])
    if not (desired or build_scram_target(brokers[host.name]).complete):
        return []

    def make_call(name: str, seconds: int) -> HostCall[BrokerReport]:
        target, broker_id = build_scram_target(brokers[name]), brokers[name].settings.broker_id
        return host_call(confirm_credentials, target, desired, broker_id, seconds)

    names = [name for name, node in brokers.items() if node.settings.scram_listeners]
    return confirm_on_brokers_of_run("the SCRAM passwords", names, make_call, wait_s)


def select_credentials_to_send(node: BrokerHost) -> dict[ScramUserKey, ScramCredential]:
    """Return the declared users' salted passwords; none, with a warning, if Kafka would pass them
    on in plaintext.
    """
    settings = node.settings
    if settings.users and settings.is_metadata_exposed:
        until = (
            "the migration from the old ZooKeeper is finalised"
            if settings.joins and settings.joins.zookeeper
            else "the plaintext ports are closed"
        )
        line = (
            f"kafka_users: the passwords of {abbreviate([*settings.users])} are not set or changed "
            f"until {until}, as they would cross the network unencrypted. Until then, give these "
            "applications certificates: see `strongbox help adopt`"
        )
        once_per_run(line, partial(logger.warning, line))
        return {}

    def derive() -> dict[ScramUserKey, ScramCredential]:
        passwords = scram_user_settings.read_scram_passwords(settings.users)
        if note := scram_user_settings.describe_short_passwords(passwords):
            logger.info(note)
        salt = node.read_scram_salt() if passwords else ""
        cluster = f"{node.common.cluster} {salt}" if salt else node.common.cluster
        return derive_scram_credentials(cluster, passwords)

    try:
        return once_per_run("passwords of users", derive)
    except OperatorError as error:
        raise OperationError(str(error)) from None


def _describe_largest_topics(name: str, brokers: Brokers) -> str:
    """Return the end of a disk usage warning that names the broker's largest topics, if known."""
    node = brokers[name]
    call = host_call(find_largest_topics, build_broker_connection(node), node.log_dirs)
    try:
        largest = call.within(QUERY_S).run_on(inventory.get_host(name))
    except HostCallError:
        return ""
    if largest and max(item.size for item in largest) < _GIB / 100:
        return ", but not with topics: see sudo du -xh on that folder"
    topics = "; ".join(
        restart_safety.format_topic_size_and_retention(item.name, item.size, item.settings)
        for item in largest
    )
    return f", and its largest topics are {topics}: see `strongbox help outages`" if topics else ""


def _find_resync_space_problem(name: str, brokers: Brokers) -> str:
    """Return an error message if the broker's disks cannot hold the replicas it lacks;
    else empty.
    """
    node = brokers[name]
    connection, broker = build_broker_connection(node), node.settings.broker_id
    call = host_call(estimate_resync, connection, broker, node.log_dirs)
    try:
        estimate = call.within(QUERY_S).run_on(inventory.get_host(name))
    except HostCallError:  # no broker is up to replicate from
        return ""
    free, topics = estimate.free, Counter(estimate.topics)
    needed = sum(topics.values())
    if needed <= free:
        return ""
    largest = ", ".join(topic for topic, _ in topics.most_common(3))
    return (
        f"{name}: the broker cannot catch up, as it has too little disk space: {free / _GIB:.3g} "
        f"GiB are free, and {needed / _GIB:.3g} GiB would be replicated to it, mostly of "
        f"{largest}\n"
        "    If you have shortened the retention of these topics, run again in six minutes, when "
        "the other brokers have deleted the old segments.\n"
        '    Otherwise see "When a disk is full" in `strongbox help outages`. To start it '
        "anyway, run on that host: sudo systemctl start kafka"
    )


#: The broker as a service: its files, and how it is observed, started and safely restarted.
KAFKA: ServiceLifecycle[BrokerHost, ObservedBroker] = ServiceLifecycle(
    "Kafka",
    render_files=render_broker_files,
    expected_start_digests=expected_start_digests,
    make_probe=make_broker_probe,
    ready=lambda node: partial(make_readiness_wait, node),
    explain_unsafe_stop=_explain_unsafe_restart,
    leader=_find_controller_broker,
    prepare=_prepare_empty_broker_start,
    has_declared_port=lambda observed, node: (
        observed.internal_port in (None, node.settings.internal_port)
    ),
    describe_disk_use=_describe_largest_topics,
    explain_lack_of_space=_find_resync_space_problem,
    batching=BatchRestartHooks(
        max_batch_size=_max_restart_batch_size,
        placement=_fetch_replica_placement,
        explain_unsafe_stop=_explain_unsafe_batch_stop,
    ),
)
# Deploys import these from here.
start_and_wait, require_safe_to_stop, observe, outdated = (
    KAFKA.start_and_wait,
    KAFKA.require_safe_to_stop,
    KAFKA.observe_host_state,
    KAFKA.needs_restart,
)
