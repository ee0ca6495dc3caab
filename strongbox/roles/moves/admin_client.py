"""The Kafka admin requests for reassignment: read placement, move replicas, set throttles."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from strongbox.operator_io.text import escape_unprintable
from strongbox.protocol.any_server_query import REACH_TOPIC_PREFIX
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    ALTER_CONFIGS,
    ALTER_REASSIGNMENTS,
    ALTER_REPLICA_LOG_DIRS,
    BROKER,
    BROKERS,
    DESCRIBE_CLUSTER_WITH_FENCED,
    ELECT_LEADERS,
    LIST_REASSIGNMENTS,
    OF_BROKER,
    OF_TOPIC,
    TOPIC,
    UNKNOWN_TOPIC,
    UNREGISTER_BROKER,
    ClusterMetadata,
    ConfigEntry,
    LogDir,
    Transport,
    alter_configs_request,
    describe_configs_request,
    describe_log_dirs_request,
    metadata_request,
    parse_config_entries,
    parse_configs_by_resource,
    parse_log_dirs,
    parse_metadata,
    response_error,
    split_into_requests,
)
from strongbox.roles.moves.plan import BrokerCapacity, ReplicaSet, TopicPartition
from strongbox.services import record_size_limit

Settings = Mapping[str, str | None]
_TIMEOUT_MS = 20_000
_FULL_CONFIGS_PER_CALL = 4000  # topics, whose settings take a third of what a host may send
_PARTITIONS_PER_REQUEST = 1000  # a controller rejects a request with more than 10,000 changes
_INVALID_CONFIG, _NOT_MOVING, _REPLICA_NOT_AVAILABLE, _NOT_REGISTERED = 40, 85, 9, 102
_CORDONED = "cordoned.log.dirs"
# These decide whether acknowledged messages can be lost, and are declared for all brokers alike.
DURABILITY_SETTINGS = {"min.insync.replicas", "unclean.leader.election.enable"}
# message.format.version has no effect any more, and was removed in Kafka 4. An old broker's record
# size limit, which is usually none, would undo the new brokers' mitigation of a CVE.
_NOT_PRESERVED = {*DURABILITY_SETTINGS, "message.format.version", record_size_limit.PROPERTY}
# As a broker's default, this leaves flushing to strongbox. On a topic, it switches flushing off.
_NO_INTERVAL = str(2**63 - 1)
# The replication throttle settings of brokers and of topics.
_RATES = (
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
_THROTTLED_REPLICAS = "leader.replication.throttled.replicas"


@dataclass(frozen=True)
class RelayHost:
    """The host that relays requests. ``send`` calls `host.kafka_request_relay.relay_requests`."""

    send: Callable[[dict[str, list[bytes]]], list[list[bytes] | str]]


@dataclass(frozen=True)
class BrokerRelay:
    """Sends Kafka requests to brokers through one broker's host.

    :param run: the host that relays the requests.
    :param servers: ``host:port`` of every broker, including those that are down.
    :param old: some brokers may be older than Kafka 3.3, in an adopted cluster.
    :param forwarders: with KRaft, the IDs of brokers to prefer for admin requests. Kafka names a
        random broker for these, even one that cannot forward them to a controller.
    """

    run: RelayHost
    servers: Sequence[str]
    old: bool = False
    forwarders: Sequence[int] = ()

    def send_requests(self, frames: Mapping[str, Sequence[bytes]]) -> dict[str, list[bytes] | str]:
        """Send the request frames, and return each server's responses or an error message.

        :raises ProtocolError: if the host's reply does not have one response for each request.
        """
        results = self.run.send({server: [*requests] for server, requests in frames.items()})
        if len(results) != len(frames) or any(
            not isinstance(result, str) and len(result) != len(requests)
            for result, requests in zip(results, frames.values(), strict=True)
        ):
            raise ProtocolError(
                "the host that queries the brokers did not return one response for each request: "
                "check that host, then run again"
            )
        return {
            server: f"{server}: {escape_unprintable(result)}" if isinstance(result, str) else result
            for server, result in zip(frames, results, strict=True)
        }

    def transport_to(self, server: str) -> Transport:
        """Return a function that sends one request to *server* and returns the response."""
        return lambda frame: self.send_requests_or_raise({server: [frame]})[0]

    def send_requests_or_raise(self, frames: Mapping[str, Sequence[bytes]]) -> list[bytes]:
        """Send the request frames, and return the responses of all servers as one list.

        :raises ProtocolError: if a server does not respond.
        """
        results = self.send_requests(frames).values()
        if problems := [item for item in results if isinstance(item, str)]:
            raise _make_no_response_error(problems)
        return [
            answer for responses in results for answer in responses if isinstance(answer, bytes)
        ]

    def fetch_log_dirs(self, servers: Iterable[str]) -> dict[str, list[LogDir]]:
        """Return each server's log directories with their partitions.

        :raises ProtocolError: if a server does not report them.
        """
        responses = self.send_requests(
            {server: [describe_log_dirs_request()] for server in servers}
        )
        log_dirs = {
            server: parse_log_dirs(response[0])
            for server, response in responses.items()
            if not isinstance(response, str)
        }
        if failed := [server for server in responses if server not in log_dirs]:
            if not self.old:
                raise _make_no_response_error(responses[server] for server in failed)
            # Old brokers close the connection on a request version that they do not know.
            old_responses = self.send_requests_or_raise(
                {server: [describe_log_dirs_request(old=True)] for server in failed}
            )
            log_dirs |= {
                server: parse_log_dirs(response, old=True)
                for server, response in zip(failed, old_responses, strict=True)
            }
        return log_dirs


@dataclass(frozen=True)
class ObservedAssignment:
    """The cluster's live brokers, replica assignment and reassignments in progress.

    :param addresses: ``host:port`` of the live brokers, by ID.
    :param controller: the address of the broker that accepts admin changes.
    :param racks: the rack of each broker that has one.
    :param folders: each broker's log directories.
    :param partitions: each partition's replicas as they will be once current reassignments finish.
    :param leaders: the leader of each partition that has one.
    :param moving: by partition, the brokers that are being added as replicas.
    :param leaving: by partition, the brokers that are removed once the new replicas have caught up.
    :param tries: topics left by a failed connectivity test, and whether all their brokers are live;
        otherwise Kafka may never delete them.
    """

    addresses: Mapping[int, str]
    controller: str
    racks: Mapping[int, str] = field(default_factory=dict)
    folders: Mapping[int, Sequence[LogDir]] = field(default_factory=dict)
    partitions: Mapping[TopicPartition, ReplicaSet] = field(default_factory=dict)
    leaders: Mapping[TopicPartition, int] = field(default_factory=dict)
    moving: Mapping[TopicPartition, Sequence[int]] = field(default_factory=dict)
    leaving: Mapping[TopicPartition, Sequence[int]] = field(default_factory=dict)
    tries: Mapping[str, bool] = field(default_factory=dict)

    @property
    def broker_capacities(self) -> dict[int, BrokerCapacity]:
        """The capacity and rack of each live broker. An unreported capacity counts as the
        average.
        """
        sizes = {id_: sum(log_dir.total for log_dir in self.folders[id_]) for id_ in self.addresses}
        reported = [*filter(None, sizes.values())]
        average = sum(reported) // len(reported) if reported else 1
        return {
            id_: BrokerCapacity(size or average, self.racks.get(id_)) for id_, size in sizes.items()
        }


def _make_no_response_error(reasons: Iterable[object]) -> ProtocolError:
    """Return the error for brokers that did not respond.

    :param reasons: one per server, beginning with its address.
    """
    return ProtocolError(
        f"no answer from {'; '.join(map(str, reasons))}. Check that Kafka is running and reachable "
        "there, then run again"
    )


def fetch_assignment(relay: BrokerRelay) -> ObservedAssignment:
    """Query the brokers for the replica assignment, partition sizes and running reassignments.

    :raises ProtocolError: if the brokers could not report them.
    """
    cluster, controller = _discover_brokers(relay)
    # Read reassignments first: one that finished in between would seem to have too many replicas.
    moving, leaving = list_reassignments(relay.transport_to(controller))
    full_metadata = parse_metadata(relay.transport_to(controller)(metadata_request()))
    dirs_by_server = relay.fetch_log_dirs(cluster.brokers.values())
    disks = {id_: dirs_by_server[server] for id_, server in cluster.brokers.items()}
    sizes = largest_replica_sizes(
        folder.partitions for log_dirs in disks.values() for folder in log_dirs
    )
    if sizes and not full_metadata.partitions:
        raise ProtocolError(
            f"{controller} has not received the partitions' metadata yet: wait until it has "
            "started, then run again"
        )
    partitions, leaders, test_topics = {}, {}, {}
    for state in full_metadata.partitions:
        if state.topic.startswith(REACH_TOPIC_PREFIX):
            test_topics[state.topic] = {*state.replicas} <= cluster.brokers.keys()
            continue
        name = TopicPartition(state.topic, state.number)
        removing = leaving.get(name, ())
        replicas = tuple(broker for broker in state.replicas if broker not in removing)
        partitions[name] = ReplicaSet(replicas, sizes.get(name, 0))
        if state.leader >= 0:
            leaders[name] = state.leader
    moving = {name: new for name, new in moving.items() if name in partitions}  # skip deleted ones
    return ObservedAssignment(
        addresses=cluster.brokers,
        controller=controller,
        racks=cluster.racks,
        folders=disks,
        partitions=partitions,
        leaders=leaders,
        moving=moving,
        leaving=leaving,
        tries=test_topics,
    )


def _discover_brokers(relay: BrokerRelay) -> tuple[ClusterMetadata, str]:
    """Return the metadata of the live brokers, and the address of the one for admin requests.

    :raises ProtocolError: if no broker responds, or there is no active controller.
    """
    by_server = relay.send_requests({server: [metadata_request([])] for server in relay.servers})
    metadata_by_server = {
        server: parse_metadata(responses[0])
        for server, responses in by_server.items()
        if not isinstance(responses, str)
    }
    if not metadata_by_server:
        raise _make_no_response_error(by_server.values())
    # One that has just started may know less than the others.
    cluster = max(metadata_by_server.values(), key=lambda metadata: len(metadata.brokers))
    for id_ in relay.forwarders:
        if cluster.brokers.get(id_) in metadata_by_server:
            return cluster, cluster.brokers[id_]
    if cluster.controller not in cluster.brokers:
        raise ProtocolError(
            "there is no active controller: check that the KRaft controllers or ZooKeeper are "
            "running, then run again"
        )
    return cluster, cluster.brokers[cluster.controller]


def largest_replica_sizes(
    copies: Iterable[Mapping[tuple[str, int], int]],
) -> dict[tuple[str, int], int]:
    """Return the size in bytes of each partition's largest replica."""
    sizes: dict[tuple[str, int], int] = {}
    for replica_sizes in copies:
        for name, size in replica_sizes.items():
            sizes[name] = max(size, sizes.get(name, 0))
    return sizes


def list_reassignments(
    ask: Transport,
) -> tuple[dict[TopicPartition, list[int]], dict[TopicPartition, list[int]]]:
    """Return the replicas being added and those being removed, by partition in reassignment."""
    reassignments = {
        TopicPartition(topic["name"], item["number"]): item
        for topic in LIST_REASSIGNMENTS(ask, _TIMEOUT_MS, None)["topics"]
        if not topic["name"].startswith(REACH_TOPIC_PREFIX)
        for item in topic["partitions"]
    }
    adding, removing = (
        {name: item[kind] for name, item in reassignments.items()}
        for kind in ("adding", "removing")
    )
    return adding, removing


def alter_reassignments(
    ask: Transport, goal: Mapping[TopicPartition, Sequence[int] | None]
) -> None:
    """Start reassigning partitions to the given replicas; None cancels a partition's reassignment.

    :raises ProtocolError: if the controller refuses one.
    """
    for topics in _batch_partitions_by_topic(goal):
        assignments = [
            (topic, [(number, goal[TopicPartition(topic, number)]) for number in numbers])
            for topic, numbers in topics
        ]
        for topic in ALTER_REASSIGNMENTS(ask, _TIMEOUT_MS, assignments)["topics"]:
            for item in topic["partitions"]:
                _raise_unless_tolerated(item, f"{topic['name']}-{item['number']}", _NOT_MOVING)


def alter_replica_log_dirs(
    relay: BrokerRelay, seen: ObservedAssignment, goal: Mapping[int, Mapping[TopicPartition, str]]
) -> None:
    """Move replicas to the given log directories of their brokers.

    A broker remembers the directory for a replica that it does not have yet.

    :raises ProtocolError: if a broker refuses one.
    """
    frames = {}
    for broker, target_dirs in goal.items():
        by_path: dict[str, list[TopicPartition]] = {}
        for name, path in target_dirs.items():
            by_path.setdefault(path, []).append(name)
        frames[seen.addresses[broker]] = [
            ALTER_REPLICA_LOG_DIRS.encode_request([(path, topics)])
            for path, names in by_path.items()
            for topics in _batch_partitions_by_topic(names)
        ]
    for answer in relay.send_requests_or_raise(frames):
        for topic in ALTER_REPLICA_LOG_DIRS.parse_response(answer)["topics"]:
            for item in topic["partitions"]:
                _raise_unless_tolerated(
                    item, f"{topic['name']}-{item['number']}", _REPLICA_NOT_AVAILABLE
                )


def elect_preferred_leaders(ask: Transport, names: Iterable[TopicPartition]) -> None:
    """Make each partition's first replica its leader, where possible."""
    for topics in _batch_partitions_by_topic(names):
        ELECT_LEADERS(ask, 0, topics, _TIMEOUT_MS)


def _batch_partitions_by_topic(
    names: Iterable[TopicPartition],
) -> Iterator[Sequence[tuple[str, list[int]]]]:
    """Yield request-sized batches of partitions, each grouped by topic."""
    for batch in split_into_requests(sorted(names), most=_PARTITIONS_PER_REQUEST):
        topics: dict[str, list[int]] = {}
        for name in batch:
            topics.setdefault(name.topic, []).append(name.number)
        yield [*topics.items()]


def _raise_unless_tolerated(found: Mapping[str, Any], of: str, *passing: int) -> None:
    """Raise the error in a Kafka response as ProtocolError, unless its code is in *passing* or
    means that the topic no longer exists.
    """
    problem = response_error(found, f" for {of}")
    if problem and problem.code not in (*passing, UNKNOWN_TOPIC):
        raise problem


def alter_topic_configs(ask: Transport, changes: Mapping[str, Settings]) -> None:
    """Change topic settings; a value of None resets a setting to the broker default.

    :raises ProtocolError: if a change is refused.
    """
    for batch in split_into_requests(changes.items()):
        for item in ALTER_CONFIGS.parse_response(ask(alter_configs_request(TOPIC, dict(batch))))[
            "items"
        ]:
            _raise_unless_tolerated(item, item["name"])


def _alter_broker_configs(
    relay: BrokerRelay, observed: ObservedAssignment, changes: Mapping[int, Settings], *passing: int
) -> None:
    """Change the dynamic settings of live brokers, with one request to each broker."""
    frames = {
        observed.addresses[id_]: [alter_configs_request(BROKER, {str(id_): settings})]
        for id_, settings in changes.items()
        if id_ in observed.addresses
    }
    for answer in relay.send_requests_or_raise(frames):
        for item in ALTER_CONFIGS.parse_response(answer)["items"]:
            _raise_unless_tolerated(item, f"broker {item['name']}", *passing)


def _find_brokers_with_setting(
    relay: BrokerRelay, observed: ObservedAssignment, setting: str
) -> list[int]:
    """Return the IDs of the brokers on which this setting is set dynamically."""
    frames = {
        server: [describe_configs_request(BROKER, str(id_), setting=setting)]
        for id_, server in observed.addresses.items()
    }
    return [
        int(name)
        for name in _resources_with_config_override(relay.send_requests_or_raise(frames), OF_BROKER)
    ]


def _resources_with_config_override(answers: Iterable[bytes], source: int) -> list[str]:
    """Return the brokers or topics in DescribeConfigs responses that have a value whose Kafka
    config source, such as dynamic broker config, is *source*.
    """
    return [
        name
        for name, settings in _parse_config_responses(answers)
        # A setting that the broker does not know also has a value, but it is not disclosed.
        if any(item.value != "" and item.source == source for item in settings)
    ]


def _parse_config_responses(answers: Iterable[bytes]) -> Iterator[tuple[str, list[ConfigEntry]]]:
    """Yield each broker or topic with its settings, skipping topics that were deleted meanwhile.

    :raises ProtocolError: for any other error in the responses.
    """
    for answer in answers:
        for name, settings in parse_configs_by_resource(answer).items():
            if not isinstance(settings, ProtocolError):
                yield name, settings
            elif settings.code != UNKNOWN_TOPIC:
                raise settings


def set_replication_throttle(
    relay: BrokerRelay,
    seen: ObservedAssignment,
    goal: Mapping[TopicPartition, Sequence[int]],
    bytes_a_second: int,
) -> None:
    """Limit the rate at which each broker sends the reassigned partitions to new replicas.

    Only leaders are throttled. A follower throttle would also slow replicas that have already
    caught up, and applications would wait for them.
    """
    topics: dict[str, list[str]] = {}
    for name in {**goal, **seen.moving}:
        replica_ids = {*seen.partitions[name].replicas, *seen.leaving.get(name, ())}
        # any of these may lead soon
        replica_ids |= {*goal.get(name, ()), *seen.moving.get(name, ())}
        topics.setdefault(name.topic, []).extend(
            f"{name.number}:{id_}" for id_ in sorted(replica_ids)
        )
    rates = dict.fromkeys(_RATES, str(bytes_a_second))
    _alter_broker_configs(relay, seen, dict.fromkeys(seen.addresses, rates))
    throttles = {
        topic: {_THROTTLED_REPLICAS: _format_throttled_replicas(replicas)}
        for topic, replicas in topics.items()
    }
    alter_topic_configs(relay.transport_to(seen.controller), throttles)


def _format_throttled_replicas(replicas: Sequence[str]) -> str:
    """Return the value of the throttled replicas setting, or ``*`` if the list is too
    long for it.
    """
    text = ",".join(replicas)
    return text if len(text) < 1 << 15 else "*"


def find_topic_configs_to_preserve(
    relay: BrokerRelay, seen: ObservedAssignment, topics: Collection[str]
) -> dict[str, Settings]:
    """Return the overrides that the topics need to keep their settings after a move.

    These are settings that a topic inherits from broker defaults which differ between brokers. The
    value is None if the topic's current leaders already disagree on it.
    """
    if not topics:
        return {}
    differing = _find_differing_defaults(relay, seen, sample_topic=min(topics))
    if not differing:
        return {}
    overrides: dict[str, dict[str, str | None]] = {}
    for topic, entries in _parse_config_responses(_fetch_configs_from_leaders(relay, seen, topics)):
        topic_overrides = overrides.setdefault(topic, {})
        for entry in entries:
            is_inherited = entry.source != OF_TOPIC
            ends_flushing = (entry.name, entry.value) == ("flush.ms", _NO_INTERVAL)
            if entry.name in differing and is_inherited and not ends_flushing:
                do_leaders_agree = topic_overrides.get(entry.name, entry.value) == entry.value
                topic_overrides[entry.name] = entry.value if do_leaders_agree else None
    return {topic: settings for topic, settings in overrides.items() if settings}


def _find_differing_defaults(
    relay: BrokerRelay, observed: ObservedAssignment, sample_topic: str
) -> set[str]:
    """Return the topic settings, of those to be preserved, whose default differs between brokers.

    :param sample_topic: any topic. Each broker lists its defaults with that topic's settings.
    """
    request = describe_configs_request(TOPIC, sample_topic, synonyms=True)
    responses = relay.send_requests_or_raise(
        {server: [request] for server in observed.addresses.values()}
    )
    unset = ("log.flush.interval.ms", _NO_INTERVAL)
    defaults_of_brokers = [
        {
            entry.name: None if entry.of_broker == unset else entry.of_broker
            for entry in parse_config_entries(response)
        }
        for response in responses
    ]
    known_to_all = set.intersection(*({*defaults} for defaults in defaults_of_brokers))
    return {
        name
        for name in known_to_all - _NOT_PRESERVED
        if len({defaults[name] for defaults in defaults_of_brokers}) > 1
    }


def _fetch_configs_from_leaders(
    relay: BrokerRelay, observed: ObservedAssignment, topics: Collection[str]
) -> Iterator[bytes]:
    """Yield DescribeConfigs responses for the topics, from each broker that leads a partition."""
    topics_by_leader: dict[int, set[str]] = {}
    for name, leader in observed.leaders.items():
        if name.topic in topics:
            topics_by_leader.setdefault(leader, set()).add(name.topic)
    for leader, led_topics in topics_by_leader.items():
        for topics_of_call in split_into_requests(sorted(led_topics), most=_FULL_CONFIGS_PER_CALL):
            requests = [
                describe_configs_request(TOPIC, *batch)
                for batch in split_into_requests(topics_of_call)
            ]
            yield from relay.send_requests_or_raise({observed.addresses[leader]: requests})


@dataclass(frozen=True)
class LeftoverThrottles:
    """The brokers and topics that still have a replication throttle, and the cordoned brokers."""

    brokers: Sequence[int]
    topics: Sequence[str]
    closed: Sequence[int]


def find_leftover_throttles(relay: BrokerRelay, seen: ObservedAssignment) -> LeftoverThrottles:
    names = sorted({name.topic for name in seen.partitions})
    requests = [
        describe_configs_request(TOPIC, *batch, setting=_THROTTLED_REPLICAS)
        for batch in split_into_requests(names)
    ]
    return LeftoverThrottles(
        _find_brokers_with_setting(relay, seen, _RATES[0]),
        _resources_with_config_override(
            relay.send_requests_or_raise({seen.controller: requests}), OF_TOPIC
        ),
        _find_brokers_with_setting(relay, seen, _CORDONED),
    )


def clear_replication_throttle(
    relay: BrokerRelay, seen: ObservedAssignment, found: LeftoverThrottles
) -> None:
    """Remove the replication throttle that `set_replication_throttle` set on brokers and topics."""
    _alter_broker_configs(relay, seen, dict.fromkeys(found.brokers, dict.fromkeys(_RATES)))
    alter_topic_configs(
        relay.transport_to(seen.controller),
        {topic: {_THROTTLED_REPLICAS: None} for topic in found.topics},
    )


def set_brokers_cordoned(
    relay: BrokerRelay, seen: ObservedAssignment, brokers: Iterable[int], closed: bool = True
) -> None:
    """Cordon brokers, so that they get no new partitions, or uncordon them.

    This has no effect before metadata version 4.3.
    """
    settings = {_CORDONED: "*" if closed else None}
    _alter_broker_configs(relay, seen, dict.fromkeys(brokers, settings), _INVALID_CONFIG)


def fetch_registered_brokers(relay: BrokerRelay) -> set[int]:
    """Return the IDs of the brokers registered with the controllers, including those that
    are down.
    """
    ask = relay.transport_to(fetch_assignment(relay).controller)
    return {
        item["id"] for item in DESCRIBE_CLUSTER_WITH_FENCED(ask, False, BROKERS, True)["brokers"]
    }


def unregister_broker(ask: Transport, broker: int) -> None:
    """Unregister a stopped broker from the KRaft controllers, if it is still registered."""
    try:
        UNREGISTER_BROKER(ask, broker)
    except ProtocolError as error:
        if error.code != _NOT_REGISTERED:
            raise
