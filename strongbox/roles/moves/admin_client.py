"""The Kafka admin requests for reassignment: read placement, move replicas, set throttles."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

from strongbox.protocol.bootstrap import TRIED
from strongbox.protocol.kafka_api import (
    ALTER_CONFIGS,
    BROKER,
    BROKERS,
    DELAY,
    ERROR,
    OF_BROKER,
    OF_TOPIC,
    TOPIC,
    UNKNOWN_TOPIC,
    Api,
    Ask,
    Folder,
    FrameError,
    Setting,
    alter_configs,
    configs,
    configs_of,
    describe_cluster,
    describe_configs,
    describe_log_dirs,
    folders,
    metadata,
    refusal,
)
from strongbox.roles.moves.plan import Broker, Copies, Name

T = TypeVar("T")
Settings = Mapping[str, str | None]
_TIMEOUT_MS = 20_000
_AT_ONCE = 200
_MOST = 1000  # a controller rejects a request with more than 10,000 changes
_INVALID_CONFIG, _NOT_MOVING, _NOT_THERE_YET, _NOT_REGISTERED = 40, 85, 9, 102
_CORDONED = "cordoned.log.dirs"
# These decide whether acknowledged messages can be lost, and are declared for all brokers alike.
SAFETY = {"min.insync.replicas", "unclean.leader.election.enable"}
# message.format.version has no effect any more, and was removed in Kafka 4.
_NOT_KEPT = {*SAFETY, "message.format.version"}
# The replication throttle settings of brokers and of topics.
_RATES = (
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
_HELD_BACK = "leader.replication.throttled.replicas"
_NAMES = "topics:[name:string partitions:[int32]]?"
_REASSIGN = Api(
    45, 0, "timeout_ms:int32 topics:[name:string partitions:[number:int32 replicas:[int32]?]]",
    f"{DELAY} {ERROR} topics:[name:string partitions:[number:int32 {ERROR}]]", flexible=True,
)  # fmt: skip
_REASSIGNMENTS = Api(
    46, 0, f"timeout_ms:int32 {_NAMES}",
    f"{DELAY} {ERROR} topics:[name:string partitions:["
    "number:int32 replicas:[int32] adding:[int32] removing:[int32]]]",
    flexible=True,
)  # fmt: skip
_ELECT = Api(
    43, 1, f"kind:int8 {_NAMES} timeout_ms:int32",
    f"{DELAY} error:int16 topics:[name:string partitions:[number:int32 {ERROR}]]",
)  # fmt: skip
_TO_DISKS = Api(
    34, 1, "disks:[path:string topics:[name:string partitions:[int32]]]",
    f"{DELAY} topics:[name:string partitions:[number:int32 error:int16]]",
)  # fmt: skip
_REGISTERED = Api(
    60, 2, "operations:bool of:int8 fenced:bool",
    f"{DELAY} {ERROR} of:int8 cluster:string controller:int32 "
    "brokers:[id:int32 host:string port:int32 rack:string? fenced:bool] operations:int32",
    flexible=True,
)  # fmt: skip
_UNREGISTER = Api(64, 0, "id:int32", f"{DELAY} {ERROR}", flexible=True)


@dataclass(frozen=True)
class Relay:
    """Sends Kafka requests to brokers through a relay program on one broker's host.

    :param run: runs the program `roles.moves.host.relay` with the given stdin, and returns its output.
    :param servers: ``host:port`` of every broker, including those that are down.
    :param old: some brokers may be older than Kafka 3.3, in an adopted cluster.
    """

    run: Callable[[str], str]
    servers: Sequence[str]
    old: bool = False

    def ask(self, frames: Mapping[str, Sequence[bytes]]) -> dict[str, list[bytes] | str]:
        """Send the request frames, and return each server's responses or an error message."""
        encoded = {
            server: [base64.b64encode(frame).decode() for frame in requests]
            for server, requests in frames.items()
        }
        return {
            server: result
            if isinstance(result, str)
            else [base64.b64decode(response) for response in result]
            for server, result in json.loads(self.run(json.dumps(encoded))).items()
        }

    def to(self, server: str) -> Ask:
        """Return a function that sends one request to *server* and returns the response."""
        return lambda frame: self.answers({server: [frame]})[0]

    def answers(self, frames: Mapping[str, Sequence[bytes]]) -> list[bytes]:
        """Send the request frames, and return the responses of all servers as one list.

        :raises FrameError: if a server does not respond.
        """
        results = self.ask(frames).values()
        if problems := [item for item in results if isinstance(item, str)]:
            raise _no_answer(problems)
        return [
            answer for responses in results for answer in responses if isinstance(answer, bytes)
        ]

    def disks(self, servers: Iterable[str]) -> dict[str, list[Folder]]:
        """Return each server's log directories with their partitions.

        :raises FrameError: if a server does not report them.
        """
        responses = self.ask({server: [describe_log_dirs()] for server in servers})
        log_dirs = {
            server: folders(response[0])
            for server, response in responses.items()
            if not isinstance(response, str)
        }
        if failed := [server for server in responses if server not in log_dirs]:
            if not self.old:
                raise _no_answer(responses[server] for server in failed)
            # Old brokers close the connection on a request version that they do not know.
            old_responses = self.answers(
                {server: [describe_log_dirs(old=True)] for server in failed}
            )
            log_dirs |= {
                server: folders(response, old=True)
                for server, response in zip(failed, old_responses, strict=True)
            }
        return log_dirs


@dataclass(frozen=True)
class Seen:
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
    folders: Mapping[int, Sequence[Folder]] = field(default_factory=dict)
    partitions: Mapping[Name, Copies] = field(default_factory=dict)
    leaders: Mapping[Name, int] = field(default_factory=dict)
    moving: Mapping[Name, Sequence[int]] = field(default_factory=dict)
    leaving: Mapping[Name, Sequence[int]] = field(default_factory=dict)
    tries: Mapping[str, bool] = field(default_factory=dict)

    @property
    def brokers(self) -> dict[int, Broker]:
        """The capacity and rack of each live broker. An unreported capacity counts as the
        average.
        """
        sizes = {id_: sum(it.total for it in self.folders[id_]) for id_ in self.addresses}
        reported = [*filter(None, sizes.values())]
        average = sum(reported) // len(reported) if reported else 1
        return {id_: Broker(size or average, self.racks.get(id_)) for id_, size in sizes.items()}


def _no_answer(reasons: Iterable[object]) -> FrameError:
    """Return the error for brokers that did not respond.

    :param reasons: one per server, beginning with its address.
    """
    return FrameError(
        f"no answer from {'; '.join(map(str, reasons))}. Check that Kafka is running and reachable "
        "there, then run again"
    )


def look(relay: Relay) -> Seen:
    """Query the brokers for the replica assignment, partition sizes and running reassignments.

    :raises FrameError: if the brokers could not report them.
    """
    responses = relay.ask({server: [describe_cluster([])] for server in relay.servers}).values()
    answers = [metadata(item[0]) for item in responses if not isinstance(item, str)]
    if not answers:
        raise _no_answer(responses)
    # One that has just started may know less than the others.
    best_metadata = max(answers, key=lambda item: len(item.brokers))
    addresses = best_metadata.brokers
    controller = addresses.get(best_metadata.controller)
    if controller is None:
        raise FrameError(
            "there is no active controller: check that the KRaft controllers or ZooKeeper are "
            "running, then run again"
        )
    # Read reassignments first: one that finished in between would seem to have too many replicas.
    moving, leaving = under_way(relay.to(controller))
    full_metadata = metadata(relay.to(controller)(describe_cluster()))
    dirs_by_server = relay.disks(addresses.values())
    disks = {id_: dirs_by_server[server] for id_, server in addresses.items()}
    sizes = largest(folder.partitions for log_dirs in disks.values() for folder in log_dirs)
    if sizes and not full_metadata.partitions:
        raise FrameError(
            f"{controller} has not received the partitions' metadata yet: wait until it has "
            "started, then run again"
        )
    partitions, leaders, test_topics = {}, {}, {}
    for item in full_metadata.partitions:
        if item.topic.startswith(TRIED):
            test_topics[item.topic] = {*item.replicas} <= addresses.keys()
            continue
        name = Name(item.topic, item.number)
        removing = leaving.get(name, ())
        replicas = tuple(broker for broker in item.replicas if broker not in removing)
        partitions[name] = Copies(replicas, sizes.get(name, 0))
        if item.leader >= 0:
            leaders[name] = item.leader
    moving = {name: new for name, new in moving.items() if name in partitions}  # skip deleted ones
    return Seen(
        addresses,
        controller,
        best_metadata.racks,
        disks,
        partitions,
        leaders,
        moving,
        leaving,
        test_topics,
    )


def largest(copies: Iterable[Mapping[tuple[str, int], int]]) -> dict[tuple[str, int], int]:
    """Return the size in bytes of each partition's largest replica."""
    sizes: dict[tuple[str, int], int] = {}
    for replica_sizes in copies:
        for name, size in replica_sizes.items():
            sizes[name] = max(size, sizes.get(name, 0))
    return sizes


def under_way(ask: Ask) -> tuple[dict[Name, list[int]], dict[Name, list[int]]]:
    """Return the replicas being added and those being removed, by partition in reassignment."""
    reassignments = {
        Name(topic["name"], item["number"]): item
        for topic in _REASSIGNMENTS(ask, _TIMEOUT_MS, None)["topics"]
        if not topic["name"].startswith(TRIED)
        for item in topic["partitions"]
    }
    adding, removing = (
        {name: item[kind] for name, item in reassignments.items()}
        for kind in ("adding", "removing")
    )
    return adding, removing


def reassign(ask: Ask, goal: Mapping[Name, Sequence[int] | None]) -> None:
    """Start reassigning partitions to the given replicas; None cancels a partition's reassignment.

    :raises FrameError: if the controller refuses one.
    """
    for topics in _by_topic(goal):
        assignments = [
            (topic, [(number, goal[Name(topic, number)]) for number in numbers])
            for topic, numbers in topics
        ]
        for topic in _REASSIGN(ask, _TIMEOUT_MS, assignments)["topics"]:
            for item in topic["partitions"]:
                _passes(item, f"{topic['name']}-{item['number']}", _NOT_MOVING)


def to_disks(relay: Relay, seen: Seen, goal: Mapping[int, Mapping[Name, str]]) -> None:
    """Move replicas to the given log directories of their brokers.

    A broker remembers the directory for a replica that it does not have yet.

    :raises FrameError: if a broker refuses one.
    """
    frames = {}
    for broker, places in goal.items():
        by_path: dict[str, list[Name]] = {}
        for name, path in places.items():
            by_path.setdefault(path, []).append(name)
        frames[seen.addresses[broker]] = [
            _TO_DISKS.frame([(path, topics)])
            for path, names in by_path.items()
            for topics in _by_topic(names)
        ]
    for answer in relay.answers(frames):
        for topic in _TO_DISKS.read(answer)["topics"]:
            for item in topic["partitions"]:
                _passes(item, f"{topic['name']}-{item['number']}", _NOT_THERE_YET)


def elect(ask: Ask, names: Iterable[Name]) -> None:
    """Make each partition's first replica its leader, where possible."""
    for topics in _by_topic(names):
        _ELECT(ask, 0, topics, _TIMEOUT_MS)


def _by_topic(names: Iterable[Name]) -> Iterator[Sequence[tuple[str, list[int]]]]:
    """Yield request-sized batches of partitions, each grouped by topic."""
    for batch in _some(sorted(names), _MOST):
        topics: dict[str, list[int]] = {}
        for name in batch:
            topics.setdefault(name.topic, []).append(name.number)
        yield [*topics.items()]


def _some(items: Sequence[T], most: int = _AT_ONCE) -> Iterator[Sequence[T]]:
    for first in range(0, len(items), most):
        yield items[first : first + most]


def _passes(found: Mapping[str, Any], of: str, *passing: int) -> None:
    """Raise FrameError for a response's error, unless it is in *passing* or the topic was
    deleted.
    """
    problem = refusal(found, f" for {of}")
    if problem and problem.code not in (*passing, UNKNOWN_TOPIC):
        raise problem


def set_topics(ask: Ask, changes: Mapping[str, Settings]) -> None:
    """Change topic settings; a value of None resets a setting to the broker default.

    :raises FrameError: if a change is refused.
    """
    for batch in _some([*changes.items()]):
        for item in ALTER_CONFIGS.read(ask(alter_configs(TOPIC, dict(batch))))["items"]:
            _passes(item, item["name"])


def _set_brokers(relay: Relay, seen: Seen, changes: Mapping[int, Settings], *passing: int) -> None:
    """Change the dynamic settings of live brokers, with one request to each broker."""
    frames = {
        seen.addresses[id_]: [alter_configs(BROKER, {str(id_): settings})]
        for id_, settings in changes.items()
        if id_ in seen.addresses
    }
    for answer in relay.answers(frames):
        for item in ALTER_CONFIGS.read(answer)["items"]:
            _passes(item, f"broker {item['name']}", *passing)


def _brokers_with(relay: Relay, seen: Seen, setting: str) -> list[int]:
    """Return the IDs of the brokers on which this setting is set dynamically."""
    frames = {
        server: [describe_configs(BROKER, str(id_), setting=setting)]
        for id_, server in seen.addresses.items()
    }
    return [int(name) for name in _with_own(relay.answers(frames), OF_BROKER)]


def _with_own(answers: Iterable[bytes], source: int) -> list[str]:
    """Return the brokers or topics in DescribeConfigs responses that have a value from *source*."""
    return [
        name
        for name, settings in _described(answers)
        # A setting that the broker does not know also has a value, but it is not disclosed.
        if any(item.value != "" and item.source == source for item in settings)
    ]


def _described(answers: Iterable[bytes]) -> Iterator[tuple[str, list[Setting]]]:
    """Yield each broker or topic with its settings, skipping topics that were deleted meanwhile.

    :raises FrameError: for any other error in the responses.
    """
    for answer in answers:
        for name, settings in configs_of(answer).items():
            if not isinstance(settings, FrameError):
                yield name, settings
            elif settings.code != UNKNOWN_TOPIC:
                raise settings


def hold_back(
    relay: Relay, seen: Seen, goal: Mapping[Name, Sequence[int]], bytes_a_second: int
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
    _set_brokers(relay, seen, dict.fromkeys(seen.addresses, rates))
    set_topics(relay.to(seen.controller), {
        topic: {_HELD_BACK: _listed(replicas)} for topic, replicas in topics.items()
    })  # fmt: skip


def _listed(replicas: Sequence[str]) -> str:
    """Return the value of the throttled replicas setting, or ``*`` if the list is too
    long for it.
    """
    text = ",".join(replicas)
    return text if len(text) < 1 << 15 else "*"


def taken_from_brokers(relay: Relay, seen: Seen, topics: Collection[str]) -> dict[str, Settings]:
    """Return the overrides that the topics need to keep their settings after a move.

    These are settings that a topic inherits from broker defaults which differ between brokers. The
    value is None if the topic's current leaders already disagree on it.
    """
    if not topics:
        return {}
    any_topic = describe_configs(TOPIC, min(topics), synonyms=True)
    answers = relay.answers({server: [any_topic] for server in seen.addresses.values()})
    defaults = [{item.name: item.of_broker for item in configs(answer)} for answer in answers]
    common = set.intersection(*({*some} for some in defaults)) - _NOT_KEPT
    differing = {name for name in common if len({some[name] for some in defaults}) > 1}
    if not differing:
        return {}
    by_leader: dict[int, set[str]] = {}
    for name, id_ in seen.leaders.items():
        if name.topic in topics:
            by_leader.setdefault(id_, set()).add(name.topic)
    frames = {
        seen.addresses[id_]: [describe_configs(TOPIC, *some) for some in _some(sorted(names))]
        for id_, names in by_leader.items()
    }
    overrides: dict[str, dict[str, str | None]] = {}
    for topic, settings in _described(relay.answers(frames)):
        topic_overrides = overrides.setdefault(topic, {})
        for item in settings:
            if item.name in differing and item.source != OF_TOPIC:
                topic_overrides[item.name] = (
                    item.value if topic_overrides.get(item.name, item.value) == item.value else None
                )
    return {topic: settings for topic, settings in overrides.items() if settings}


@dataclass(frozen=True)
class LeftOver:
    """The brokers and topics that still have a replication throttle, and the cordoned brokers."""

    brokers: Sequence[int]
    topics: Sequence[str]
    closed: Sequence[int]


def left_over(relay: Relay, seen: Seen) -> LeftOver:
    names = sorted({name.topic for name in seen.partitions})
    requests = [describe_configs(TOPIC, *batch, setting=_HELD_BACK) for batch in _some(names)]
    return LeftOver(
        _brokers_with(relay, seen, _RATES[0]),
        _with_own(relay.answers({seen.controller: requests}), OF_TOPIC),
        _brokers_with(relay, seen, _CORDONED),
    )


def let_go(relay: Relay, seen: Seen, found: LeftOver) -> None:
    """Remove the replication throttle that `hold_back` set on brokers and topics."""
    _set_brokers(relay, seen, dict.fromkeys(found.brokers, dict.fromkeys(_RATES)))
    set_topics(relay.to(seen.controller), {topic: {_HELD_BACK: None} for topic in found.topics})


def close(relay: Relay, seen: Seen, brokers: Iterable[int], closed: bool = True) -> None:
    """Cordon brokers, so that they get no new partitions, or uncordon them.

    This has no effect before metadata version 4.3.
    """
    settings = {_CORDONED: "*" if closed else None}
    _set_brokers(relay, seen, dict.fromkeys(brokers, settings), _INVALID_CONFIG)


def registered(relay: Relay) -> set[int]:
    """Return the IDs of the brokers registered with the controllers, including those that
    are down.
    """
    ask = relay.to(look(relay).controller)
    return {item["id"] for item in _REGISTERED(ask, False, BROKERS, True)["brokers"]}


def unregister(ask: Ask, broker: int) -> None:
    """Unregister a stopped broker from the KRaft controllers, if it is still registered."""
    try:
        _UNREGISTER(ask, broker)
    except FrameError as error:
        if error.code != _NOT_REGISTERED:
            raise
