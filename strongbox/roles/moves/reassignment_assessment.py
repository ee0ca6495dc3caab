"""Works out which reassignments are needed, what they cost, and whether they must be refused."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

import gevent

from strongbox.operator_io.text import abbreviate, format_rough_duration
from strongbox.roles.moves import admin_client
from strongbox.roles.moves.admin_client import (
    BrokerRelay,
    LeftoverThrottles,
    ObservedAssignment,
    Settings,
    fetch_assignment,
    largest_replica_sizes,
)
from strongbox.roles.moves.plan import (
    ReplicaSet,
    TopicPartition,
    find_added_replicas,
    plan_log_dirs,
    plan_replica_placement,
)

MIB, GIB = 1 << 20, 1 << 30
_SAMPLE_S = 5.0
_MIN_FREE_FRACTION = 0.1  # of a broker's disks
_MAX_BROKERS_SHOWN = 10
NO_LEADER = (
    "all brokers with an in-sync replica are down: start one of them, or accept the loss of the "
    "records (kafka-cli topics --delete)"
)


@dataclass(frozen=True)
class DesiredPlacement:
    """The constraints and limits that a partition reassignment must meet.

    :param names: the hosts of all declared brokers, by ID.
    :param draining: the brokers to drain.
    :param replication_factors: the declared replication factors, by topic.
    :param rate: the bytes per second that a broker may send, and receive.
    :param complete: the topics whose whole configuration is declared.
    :param registers: whether brokers register with KRaft controllers, and must be unregistered when
        they leave.
    :param extra_replica_brokers: brokers that hold only extra replicas, which do not count towards
        the replication factor and never lead. They keep these replicas unless they are also
        drained.
    :param min_replicas: the lowest replication factor for an undeclared topic, not counting extra
        replicas.
    :param max_replicas: the highest replication factor for a partition that has only extra
        replicas.
    :param balance: whether to balance the load across brokers.
    :param old: the original brokers of an existing cluster that strongbox is taking over. While
        there are any, drained brokers stay in the cluster.
    :param draining_hostnames: the names in the certificates of the brokers to drain.
    """

    names: Mapping[int, str]
    draining: Collection[int] = ()
    replication_factors: Mapping[str, int] = field(default_factory=dict)
    rate: int = 50 * MIB
    complete: Collection[str] = ()
    registers: bool = True
    extra_replica_brokers: Collection[int] = ()
    min_replicas: int = 1
    max_replicas: int = 1000
    balance: bool = True
    old: Collection[int] = ()
    draining_hostnames: Collection[str] = ()

    def format_broker_names(self, ids: Iterable[int]) -> str:
        return ", ".join(self.names.get(id_, f"broker {id_}") for id_ in sorted(ids))

    def target_replication_factors(self, seen: ObservedAssignment) -> dict[TopicPartition, int]:
        """Return each partition's target replication factor: the declared one, or else the current
        one, raised to the minimum.

        Extra replicas, which the brokers in `extra_replica_brokers` hold on top of the replication
        factor, are not counted.
        """
        factors = {}
        for name, partition in seen.partitions.items():
            current = len(self._without_extra_replicas(partition.replicas)) or min(
                len(partition.replicas), self.max_replicas
            )
            factors[name] = self.replication_factors.get(
                name.topic, max(self.min_replicas, current)
            )
        return factors

    def _without_extra_replicas(self, replicas: Sequence[int]) -> tuple[int, ...]:
        """Return the replicas that count towards a partition's replication factor.

        That is all of them, unless some brokers (`extra_replica_brokers`) are set to hold only
        additional replicas. Replicas on those and on undeclared brokers are then left out.
        """
        if not self.extra_replica_brokers:
            return (*replicas,)
        return tuple(
            id_ for id_ in replicas if id_ in self.names and id_ not in self.extra_replica_brokers
        )

    def compute_target_replicas(
        self, seen: ObservedAssignment, stay: Collection[str] = ()
    ) -> dict[TopicPartition, tuple[int, ...]]:
        """Return the target replica list of each partition that must change.

        :param stay: topics whose leaders must not change for the sake of balance.
        """
        excluded = {*self.draining, *self.extra_replica_brokers}
        eligible = {
            id_: item for id_, item in seen.broker_capacities.items() if id_ not in excluded
        }
        if not eligible:
            return {}
        regular = {
            name: ReplicaSet(self._without_extra_replicas(item.replicas), item.size)
            for name, item in seen.partitions.items()
        }
        planned = {name: item.replicas for name, item in regular.items()}
        planned |= plan_replica_placement(
            regular, eligible, self.target_replication_factors(seen), self.balance, stay
        )
        keep = {*self.extra_replica_brokers} - {*self.draining}
        goal = {
            name: (*new, *(id_ for id_ in seen.partitions[name].replicas if id_ in keep))
            for name, new in planned.items()
        }
        return {
            name: new
            for name, new in goal.items()
            if new != (*seen.partitions[name].replicas,)
            or seen.leaders.get(name) in self.extra_replica_brokers
        }


@dataclass(frozen=True)
class MoveAssessment:
    """A planned reassignment, with the cluster state that it is based on.

    :param goal: the target replicas of the partitions that change.
    :param left: the throttles and cordons that an earlier run left behind.
    :param written: the write rate, in bytes per second, of each partition to be copied.
    :param settings: the overrides that topics need, as their new brokers have other defaults.
    """

    wanted: DesiredPlacement
    seen: ObservedAssignment
    goal: Mapping[TopicPartition, Sequence[int]]
    left: LeftoverThrottles
    written: Mapping[TopicPartition, float] = field(default_factory=dict)
    settings: Mapping[str, Settings] = field(default_factory=dict)

    @cached_property
    def added_replicas(self) -> dict[TopicPartition, list[int]]:
        """For each partition to be copied, the brokers that get a new replica."""
        return find_added_replicas(self.goal, self.seen.partitions)

    @cached_property
    def incoming_bytes_by_broker(self) -> Counter[int]:
        """The bytes that each broker will receive, including reassignments in progress."""
        return sum_bytes_by_broker(
            self.seen, [*self.added_replicas.items(), *self.seen.moving.items()]
        )

    @cached_property
    def target_log_dirs(self) -> dict[int, dict[TopicPartition, str]]:
        """By broker, the log directory for each replica that is new or changes disks.

        Only brokers with several disks are listed, and not the original brokers of a cluster that
        strongbox is taking over.
        """
        partitions, by_broker = self.seen.partitions, {}
        for id_, disks in self.seen.folders.items():
            disks = [item for item in disks if item.total]  # a failed disk reports no size
            if len(disks) > 1 and id_ not in self.wanted.old:
                incoming = {
                    name: partitions[name].size
                    for name, new in self.added_replicas.items()
                    if id_ in new
                }
                outgoing = {name for name, replicas in self.goal.items() if id_ not in replicas}
                by_broker[id_] = plan_log_dirs(disks, incoming, outgoing)
        return {id_: targets for id_, targets in by_broker.items() if targets}

    @property
    def min_copy_duration_s(self) -> float:
        """The minimum time in seconds that the copying takes at the throttled rate."""
        rate, partitions = self.wanted.rate, self.seen.partitions
        sent = Counter[int]()
        for name, brokers in self.added_replicas.items():
            sent[self.seen.leaders.get(name, 0)] += len(brokers) * partitions[name].size
        most_bytes = max([*self.incoming_bytes_by_broker.values(), *sent.values(), 0])
        durations = [most_bytes / rate]
        for name, write_rate in self.written.items():
            new_replicas = len(self.added_replicas[name])
            # New writes use up part of the throttled rate.
            copy_rate = max(1, rate - new_replicas * write_rate)
            durations.append(new_replicas * partitions[name].size / copy_rate)
        return max(durations)

    @property
    def has_pending_moves(self) -> bool:
        """Whether any reassignment or move between disks is planned or in progress."""
        return bool(self.goal or self.seen.moving or self.target_log_dirs)


def sum_bytes_by_broker(
    seen: ObservedAssignment, incoming: Iterable[tuple[TopicPartition, Sequence[int]]]
) -> Counter[int]:
    """Return the total partition size per broker, for pairs of a partition and its brokers."""
    totals = Counter[int]()
    for name, broker_ids in incoming:
        if name in seen.partitions:
            totals.update(dict.fromkeys(broker_ids, seen.partitions[name].size))
    return totals


def assess_reassignment(relay: BrokerRelay, wanted: DesiredPlacement) -> MoveAssessment:
    """Query the cluster, and plan the reassignment that reaches the desired placement.

    :raises ProtocolError: if the brokers could not be queried.
    """
    observed = fetch_assignment(relay)
    leftovers, pinned_topics = (
        admin_client.find_leftover_throttles(relay, observed),
        frozenset[str](),
    )
    while True:
        assessment = MoveAssessment(
            wanted, observed, wanted.compute_target_replicas(observed, pinned_topics), leftovers
        )
        # A new leader's defaults could change a topic's retention. Kafka's internal topics were
        # created with the settings that they need.
        topics = {
            name.topic
            for name, new in assessment.goal.items()
            if (name in assessment.added_replicas or new[0] != observed.leaders.get(name))
            and not name.topic.startswith("__")
        }
        settings = admin_client.find_topic_configs_to_preserve(relay, observed, topics)
        # Keep the leaders of topics whose leaders already have different defaults, if nothing is
        # copied.
        differ = {topic for topic, values in settings.items() if None in values.values()}
        newly_pinned = differ - {name.topic for name in assessment.added_replicas} - pinned_topics
        if not newly_pinned:
            written = _sample_write_rates(relay, assessment) if assessment.added_replicas else {}
            return replace(assessment, written=written, settings=settings)
        pinned_topics |= newly_pinned


def _sample_write_rates(
    relay: BrokerRelay, assessment: MoveAssessment
) -> dict[TopicPartition, float]:
    """Measure the growth, in bytes per second, of each partition to be copied.

    A partition whose old segments are deleted during the sample may seem not to grow.
    """
    began = time.monotonic()
    gevent.sleep(_SAMPLE_S)
    log_dirs = relay.fetch_log_dirs(assessment.seen.addresses.values())
    sizes = largest_replica_sizes(
        folder.partitions for dirs in log_dirs.values() for folder in dirs
    )
    seconds = time.monotonic() - began
    return {
        name: max(0, sizes.get(name, 0) - assessment.seen.partitions[name].size) / seconds
        for name in assessment.added_replicas
    }


def find_reassignment_problems(found: MoveAssessment) -> list[str]:
    """Return the reasons, each with its fix, why the planned reassignment must not start."""
    desired, observed = found.wanted, found.seen
    # The plan means nothing with one of these problems, so only the first is reported.
    broker_problem = (
        _describe_stopped_brokers(desired, observed)
        or _describe_too_few_brokers(desired, observed)
        or _describe_undeclared_brokers(desired, observed)
    )
    if broker_problem:
        return [broker_problem]
    problems = [
        _describe_cordoned_brokers(found),
        _describe_leaderless_partitions(found),
        _describe_too_low_throttle(found),
        *_describe_lack_of_disk_space(found),
        *_describe_unpreservable_settings(found),
    ]
    return [problem for problem in problems if problem]


def _describe_stopped_brokers(desired: DesiredPlacement, observed: ObservedAssignment) -> str:
    """Return the problem if a declared broker is down and is not being drained; else ""."""
    stopped = desired.names.keys() - observed.addresses.keys() - {*desired.draining}
    if not stopped:
        return ""
    start = "start it (`strongbox run unlock`)"
    if stopped_original := stopped & {*desired.old}:
        stopped = stopped_original
        start = "start it"
        give_up = "remove it from kafka_joins"
    elif desired.old:
        give_up = "remove it from the inventory"
    else:
        give_up = "decommission it with --data move_off=HOST"
    return (
        f"{desired.format_broker_names(stopped)}: Kafka is not running: {start} or, if the broker "
        f"is lost, {give_up}"
    )


def _describe_too_few_brokers(desired: DesiredPlacement, observed: ObservedAssignment) -> str:
    """Return the problem if a topic would have more replicas than brokers; else ""."""
    remaining = len(
        observed.addresses.keys() - {*desired.draining} - {*desired.extra_replica_brokers}
    )
    factors = desired.target_replication_factors(observed)
    topics = sorted({name.topic for name, factor in factors.items() if factor > remaining})
    if not topics:
        return ""
    if remaining == 1:  # access_topics refuses one replica while there are several brokers
        fix = "keep more brokers, as shrinking a cluster to one broker is not supported"
    elif any(topic.startswith("__") for topic in topics):
        fix = "keep more brokers, as Kafka's internal topics keep their replication factor"
    else:
        fix = "keep more brokers, or declare fewer replicas in access_topics"
    return (
        f"{abbreviate(topics)}: {remaining} brokers would be left for {max(factors.values())} "
        f"replicas: {fix}"
    )


def _describe_undeclared_brokers(desired: DesiredPlacement, observed: ObservedAssignment) -> str:
    """Return the problem if a live broker is not in the inventory; else ""."""
    undeclared = observed.addresses.keys() - desired.names.keys()
    if not undeclared:
        return ""
    if desired.old:
        entries = ", ".join(f"{id_}: {observed.addresses[id_]!r}" for id_ in sorted(undeclared))
        fix = f"add {entries} to 'brokers' in kafka_joins"
    else:
        fix = "declare it and, to remove it from the cluster, name it in --data move_off=HOST"
    return (
        f"{desired.format_broker_names(undeclared)} is in the cluster, but not in the "
        f"inventory: {fix}"
    )


def _describe_cordoned_brokers(assessment: MoveAssessment) -> str:
    """Return the problem if an earlier run cordoned a broker that this one keeps; else ""."""
    desired = assessment.wanted
    cordoned = {*assessment.left.closed} - {*desired.draining}
    if not cordoned or desired.old:
        return ""
    return (
        f"{desired.format_broker_names(cordoned)}: is cordoned (cordoned.log.dirs) and gets no "
        "partitions: use --data move_off=HOST to remove it, or --data move_cancel=True to keep it"
    )


def _describe_leaderless_partitions(assessment: MoveAssessment) -> str:
    """Return the problem if a partition to be copied has no leader; else ""."""
    observed = assessment.seen
    to_copy = {*assessment.added_replicas, *observed.moving}
    leaderless = sorted(to_copy - observed.leaders.keys())
    return f"{abbreviate(leaderless)}: {NO_LEADER}" if leaderless else ""


def _describe_too_low_throttle(assessment: MoveAssessment) -> str:
    """Return the problem if new writes alone would use up the throttled rate; else ""."""
    # The leader sends every write to each new replica.
    send_rates = {
        name: write_rate * len(assessment.added_replicas[name])
        for name, write_rate in assessment.written.items()
    }
    too_busy = sorted(name for name, rate in send_rates.items() if rate >= assessment.wanted.rate)
    if not too_busy:
        return ""
    needed = max(send_rates[name] for name in too_busy)
    return (
        f"{abbreviate(too_busy)}: the new replicas must take {needed / MIB:.1f} MiB/s of writes, "
        "and would never catch up at this throttle: use --data "
        f"move_throughput_mib={round(2 * needed / MIB) + 1}"
    )


def _describe_lack_of_disk_space(assessment: MoveAssessment) -> list[str]:
    """Return a problem for each broker whose disks the reassignment would fill."""
    observed = assessment.seen
    outgoing_bytes = _sum_outgoing_bytes(assessment)
    problems = []
    for id_, incoming in sorted(assessment.incoming_bytes_by_broker.items()):
        log_dirs = observed.folders.get(id_, ())
        total = sum(log_dir.total for log_dir in log_dirs)
        if not total:  # old Kafka releases report no disk size
            continue
        free = sum(log_dir.free for log_dir in log_dirs)
        to_receive = incoming - _sum_already_copied_bytes(observed, id_)
        gets_too_full = free - to_receive < _MIN_FREE_FRACTION * total
        grows = to_receive > outgoing_bytes[id_]
        # An outgoing replica frees its space only once it is fully copied.
        overflows = to_receive > free
        if gets_too_full and (grows or overflows):
            problems.append(
                f"{assessment.wanted.format_broker_names([id_])}: too little disk space: it would "
                f"receive {_format_size(to_receive)}, and {_format_size(free)} of "
                f"{_format_size(total)} are free: give it larger disks, or add a broker"
            )
    return problems


def _sum_outgoing_bytes(assessment: MoveAssessment) -> Counter[int]:
    """Return the total size of the replicas that each broker gives up."""
    observed = assessment.seen
    removed_replicas = [
        (name, [id_ for id_ in observed.partitions[name].replicas if id_ not in target])
        for name, target in assessment.goal.items()
    ]
    return sum_bytes_by_broker(observed, removed_replicas)


def _sum_already_copied_bytes(observed: ObservedAssignment, broker: int) -> int:
    """Return the bytes that a broker has so far received in the reassignments in progress."""
    return sum(
        size
        for log_dir in observed.folders.get(broker, ())
        for key, size in log_dir.partitions.items()
        if broker in observed.moving.get(TopicPartition(*key), ())
    )


def _describe_unpreservable_settings(assessment: MoveAssessment) -> list[str]:
    """Return the problems of topics whose inherited settings no override can preserve."""
    ambiguous = [
        f"{topic}: its brokers have different defaults for {name}: declare the right value in "
        "access_topics, and run `strongbox run access`"
        for topic, settings in assessment.settings.items()
        for name, value in settings.items()
        if value is None
    ]
    undeclared = [
        f"access_topics: the new brokers of {topic} have other defaults, and access_complete would "
        f"remove the overrides that preserve its settings: declare {dict(settings)} for it"
        for topic, settings in assessment.settings.items()
        if topic in assessment.wanted.complete
    ]
    return ambiguous + undeclared


def format_reassignment_plan(found: MoveAssessment) -> list[str]:
    """Return the lines that summarise the planned reassignment for the operator."""
    lines, added_replicas = [], found.added_replicas
    if found.seen.moving:
        lines.append(f"already being reassigned: {format_partition_count(len(found.seen.moving))}")
    if added_replicas:
        size, duration = (
            _format_size(sum(found.incoming_bytes_by_broker.values())),
            format_rough_duration(found.min_copy_duration_s),
        )
        lines.append(
            f"to other brokers: {format_partition_count(len(added_replicas))}, {size} to copy "
            f"in about {duration} (move_throughput_mib {found.wanted.rate // MIB})"
        )
    if others := found.goal.keys() - added_replicas.keys():
        lines.append(
            f"to another leader, or with fewer replicas: {format_partition_count(len(others))}"
        )
    if shifted := [
        name for id_ in found.target_log_dirs for name in find_moves_between_log_dirs(found, id_)
    ]:
        lines.append(f"to another disk of the same broker: {format_partition_count(len(shifted))}")
    lines += [
        f"{topic} keeps {name} = {value} as an override, as its new brokers have another default"
        for topic, settings in found.settings.items()
        for name, value in settings.items()
    ]
    return lines + _format_broker_load_changes(found)


def list_lower_replication_factors(found: MoveAssessment) -> list[str]:
    """Return a line for each topic whose declared replication factor is lower than its current."""
    current_factors = replace(
        found.wanted, replication_factors={}, min_replicas=1
    ).target_replication_factors(found.seen)
    highest: dict[str, int] = {}
    for name in found.goal:
        highest[name.topic] = max(highest.get(name.topic, 0), current_factors[name])
    return [
        f"topic {topic} gets fewer replicas: {declared} (so far: {highest[topic]})"
        for topic, declared in sorted(found.wanted.replication_factors.items())
        if declared < highest.get(topic, 0)
    ]


def find_moves_between_log_dirs(found: MoveAssessment, broker: int) -> dict[TopicPartition, str]:
    """Return the target directory of each replica that moves between the broker's disks."""
    incoming = {name for name, new in found.added_replicas.items() if broker in new}
    return {
        name: path for name, path in found.target_log_dirs[broker].items() if name not in incoming
    }


def _format_broker_load_changes(assessment: MoveAssessment) -> list[str]:
    """Return a line with partitions and bytes before and after for the brokers that change most."""
    observed = assessment.seen
    before = [(name, item.replicas) for name, item in observed.partitions.items()]
    after = [(name, assessment.goal.get(name, replicas)) for name, replicas in before]
    count_before = Counter(id_ for _, replicas in before for id_ in replicas)
    count_after = Counter(id_ for _, replicas in after for id_ in replicas)
    size_before = sum_bytes_by_broker(observed, before)
    size_after = sum_bytes_by_broker(observed, after)
    changed = [
        id_ for id_ in {*count_before, *count_after} if count_before[id_] != count_after[id_]
    ]
    changed.sort(key=lambda id_: (-abs(size_before[id_] - size_after[id_]), id_))
    lines = [
        f"{assessment.wanted.format_broker_names([id_])}: "
        f"{format_partition_count(count_before[id_])} with {_format_size(size_before[id_])}, "
        f"then {count_after[id_]} with {_format_size(size_after[id_])}"
        for id_ in changed[:_MAX_BROKERS_SHOWN]
    ]
    if len(changed) > _MAX_BROKERS_SHOWN:
        lines.append(f"and {len(changed) - _MAX_BROKERS_SHOWN} more brokers")
    return lines


def format_partition_count(number: int) -> str:
    return f"{number} partition{'' if number == 1 else 's'}"


def _format_size(size: float) -> str:
    return f"{size / GIB:.1f} GiB" if size >= GIB / 10 else f"{size / MIB:.0f} MiB"
