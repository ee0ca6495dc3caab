"""What brokers say of their partitions, and the requests that move them."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

from strongbox.roles.common.brokers import TRIED
from strongbox.roles.common.frames import (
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
_AT_ONCE = 200  # topics in a request
_MOST = 1000  # partitions: of more than 10,000 changes a controller makes none
_INVALID_CONFIG, _NOT_MOVING, _NOT_THERE_YET, _NOT_REGISTERED = 40, 85, 9, 102
_CORDONED = "cordoned.log.dirs"
# These decide whether acknowledged messages can be lost, and are declared for all brokers alike.
SAFETY = {"min.insync.replicas", "unclean.leader.election.enable"}
# The last has no effect any more, and is gone since Kafka 4.
_NOT_KEPT = {*SAFETY, "message.format.version"}
# Settings that hold back copies, of brokers and of topics.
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
    """
    :param run: gives the program `roles.common.relay` what it reads, and returns what it prints.
    :param servers: ``host:port`` of every broker, those that are down included.
    :param old: some may be from before Kafka 3.3, in a cluster that somebody else installed.
    """

    run: Callable[[str], str]
    servers: Sequence[str]
    old: bool = False

    def ask(self, frames: Mapping[str, Sequence[bytes]]) -> dict[str, list[bytes] | str]:
        """The answers of each server, or why there are none."""
        sent = {
            server: [base64.b64encode(frame).decode() for frame in some]
            for server, some in frames.items()
        }
        return {
            server: found if isinstance(found, str) else [base64.b64decode(it) for it in found]
            for server, found in json.loads(self.run(json.dumps(sent))).items()
        }

    def to(self, server: str) -> Ask:
        return lambda frame: self.answers({server: [frame]})[0]

    def answers(self, frames: Mapping[str, Sequence[bytes]]) -> list[bytes]:
        """
        :raises FrameError: when a server gives none.
        """
        found = self.ask(frames).values()
        if problems := [item for item in found if isinstance(item, str)]:
            raise _no_answer(problems)
        return [answer for some in found for answer in some if isinstance(answer, bytes)]

    def disks(self, servers: Iterable[str]) -> dict[str, list[Folder]]:
        """Where each of these has its partitions.

        :raises FrameError: when one cannot tell.
        """
        asked = self.ask({server: [describe_log_dirs()] for server in servers})
        found = {
            server: folders(said[0]) for server, said in asked.items() if not isinstance(said, str)
        }
        if left := [server for server in asked if server not in found]:
            if not self.old:
                raise _no_answer(asked[server] for server in left)
            # They end the connection at a question that they do not know.
            told = self.answers({server: [describe_log_dirs(old=True)] for server in left})
            found |= {
                server: folders(said, old=True) for server, said in zip(left, told, strict=True)
            }
        return found


@dataclass(frozen=True)
class Seen:
    """
    :param addresses: ``host:port`` of the brokers that live, by id.
    :param controller: that of the one that takes changes.
    :param racks: of brokers that have one.
    :param folders: where each broker has its partitions.
    :param partitions: with those replicas that they will have once all that moves has moved.
    :param leaders: of each partition that has one.
    :param moving: brokers that have not copied all of a partition yet.
    :param leaving: brokers that keep their copy of it until then.
    :param tries: topics by which it was tried in vain whether brokers reach one another, and
        whether all their brokers live: otherwise Kafka may never delete them.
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
        """Those that live. One that does not tell how large its disks are counts as the others."""
        sizes = {id_: sum(it.total for it in self.folders[id_]) for id_ in self.addresses}
        known = [*filter(None, sizes.values())]
        usual = sum(known) // len(known) if known else 1
        return {id_: Broker(size or usual, self.racks.get(id_)) for id_, size in sizes.items()}


def _no_answer(reasons: Iterable[object]) -> FrameError:
    """:param reasons: one for each server, beginning with its address."""
    return FrameError(
        f"no answer from {'; '.join(map(str, reasons))}. Check that Kafka is running and reachable "
        "there, then run again"
    )


def look(relay: Relay) -> Seen:
    """
    :raises FrameError: when the brokers could not tell.
    """
    told = relay.ask({server: [describe_cluster([])] for server in relay.servers}).values()
    answers = [metadata(item[0]) for item in told if not isinstance(item, str)]
    if not answers:
        raise _no_answer(told)
    # One that has just started may know less than the others.
    found = max(answers, key=lambda item: len(item.brokers))
    addresses = found.brokers
    controller = addresses.get(found.controller)
    if controller is None:
        raise FrameError(
            "there is no active controller: check that the KRaft controllers or ZooKeeper are "
            "running, then run again"
        )
    # First, as what arrives in between would seem to have more copies than it is to have.
    moving, leaving = under_way(relay.to(controller))
    known = metadata(relay.to(controller)(describe_cluster()))
    there = relay.disks(addresses.values())
    disks = {id_: there[server] for id_, server in addresses.items()}
    sizes = largest(folder.partitions for some in disks.values() for folder in some)
    if sizes and not known.partitions:
        raise FrameError(
            f"{controller} has not received the partitions' metadata yet: wait until it has "
            "started, then run again"
        )
    partitions, leaders, tries = {}, {}, {}
    for item in known.partitions:
        if item.topic.startswith(TRIED):
            tries[item.topic] = {*item.replicas} <= addresses.keys()
            continue
        name = Name(item.topic, item.number)
        gone = leaving.get(name, ())
        replicas = tuple(broker for broker in item.replicas if broker not in gone)
        partitions[name] = Copies(replicas, sizes.get(name, 0))
        if item.leader >= 0:
            leaders[name] = item.leader
    moving = {name: new for name, new in moving.items() if name in partitions}  # or it was deleted
    return Seen(
        addresses, controller, found.racks, disks, partitions, leaders, moving, leaving, tries
    )


def largest(copies: Iterable[Mapping[tuple[str, int], int]]) -> dict[tuple[str, int], int]:
    """Bytes of each partition's largest copy."""
    sizes: dict[tuple[str, int], int] = {}
    for some in copies:
        for name, size in some.items():
            sizes[name] = max(size, sizes.get(name, 0))
    return sizes


def under_way(ask: Ask) -> tuple[dict[Name, list[int]], dict[Name, list[int]]]:
    """Brokers that get a copy of a partition, and those that lose theirs."""
    found = {
        Name(topic["name"], item["number"]): item
        for topic in _REASSIGNMENTS(ask, _TIMEOUT_MS, None)["topics"]
        if not topic["name"].startswith(TRIED)
        for item in topic["partitions"]
    }
    come, leave = (
        {name: item[kind] for name, item in found.items()} for kind in ("adding", "removing")
    )
    return come, leave


def reassign(ask: Ask, goal: Mapping[Name, Sequence[int] | None]) -> None:
    """Begins to move partitions; those without new replicas go back to the ones they had.

    :raises FrameError: when one is refused.
    """
    for topics in _by_topic(goal):
        wanted = [
            (topic, [(number, goal[Name(topic, number)]) for number in numbers])
            for topic, numbers in topics
        ]
        for topic in _REASSIGN(ask, _TIMEOUT_MS, wanted)["topics"]:
            for item in topic["partitions"]:
                _passes(item, f"{topic['name']}-{item['number']}", _NOT_MOVING)


def to_disks(relay: Relay, seen: Seen, goal: Mapping[int, Mapping[Name, str]]) -> None:
    """Has copies of partitions go to those folders of their brokers. A broker keeps in mind where
    one belongs that it has not got yet.

    :raises FrameError: when one is refused.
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
    """Has each partition's first replica lead it, where that can."""
    for topics in _by_topic(names):
        _ELECT(ask, 0, topics, _TIMEOUT_MS)


def _by_topic(names: Iterable[Name]) -> Iterator[Sequence[tuple[str, list[int]]]]:
    """As many as a request may have."""
    for some in _some(sorted(names), _MOST):
        topics: dict[str, list[int]] = {}
        for name in some:
            topics.setdefault(name.topic, []).append(name.number)
        yield [*topics.items()]


def _some(items: Sequence[T], most: int = _AT_ONCE) -> Iterator[Sequence[T]]:
    for first in range(0, len(items), most):
        yield items[first : first + most]


def _passes(found: Mapping[str, Any], of: str, *passing: int) -> None:
    """:raises FrameError: for an error that is not one of these; topics may be deleted meanwhile"""
    problem = refusal(found, f" for {of}")
    if problem and problem.code not in (*passing, UNKNOWN_TOPIC):
        raise problem


def set_topics(ask: Ask, changes: Mapping[str, Settings]) -> None:
    """What has no value goes back to the brokers' own.

    :raises FrameError: when one is refused.
    """
    for some in _some([*changes.items()]):
        for item in ALTER_CONFIGS.read(ask(alter_configs(TOPIC, dict(some))))["items"]:
            _passes(item, item["name"])


def _set_brokers(relay: Relay, seen: Seen, changes: Mapping[int, Settings], *passing: int) -> None:
    """Each that lives has to be told itself."""
    frames = {
        seen.addresses[id_]: [alter_configs(BROKER, {str(id_): some})]
        for id_, some in changes.items()
        if id_ in seen.addresses
    }
    for answer in relay.answers(frames):
        for item in ALTER_CONFIGS.read(answer)["items"]:
            _passes(item, f"broker {item['name']}", *passing)


def _brokers_with(relay: Relay, seen: Seen, setting: str) -> list[int]:
    """Those that were given that setting while they ran."""
    frames = {
        server: [describe_configs(BROKER, str(id_), setting=setting)]
        for id_, server in seen.addresses.items()
    }
    return [int(name) for name in _with_own(relay.answers(frames), OF_BROKER)]


def _with_own(answers: Iterable[bytes], source: int) -> list[str]:
    return [
        name
        for name, settings in _described(answers)
        # One that the broker does not know has a value too, and that is not told.
        if any(item.value != "" and item.source == source for item in settings)
    ]


def _described(answers: Iterable[bytes]) -> Iterator[tuple[str, list[Setting]]]:
    """Settings of each broker or topic, but for topics that were deleted meanwhile.

    :raises FrameError: when others could not be described.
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
    """A broker sends no more than that of these partitions to those that copy them.

    Only who leads holds back. Whoever copies would do it as well with what it has copied already,
    and applications would wait for that.
    """
    topics: dict[str, list[str]] = {}
    for name in {**goal, **seen.moving}:
        there = {*seen.partitions[name].replicas, *seen.leaving.get(name, ())}
        there |= {*goal.get(name, ()), *seen.moving.get(name, ())}  # one of these may lead soon
        topics.setdefault(name.topic, []).extend(f"{name.number}:{id_}" for id_ in sorted(there))
    rates = dict.fromkeys(_RATES, str(bytes_a_second))
    _set_brokers(relay, seen, dict.fromkeys(seen.addresses, rates))
    set_topics(relay.to(seen.controller), {
        topic: {_HELD_BACK: _listed(replicas)} for topic, replicas in topics.items()
    })  # fmt: skip


def _listed(replicas: Sequence[str]) -> str:
    """As many as a setting can have, or all of the topic."""
    text = ",".join(replicas)
    return text if len(text) < 1 << 15 else "*"


def taken_from_brokers(relay: Relay, seen: Seen, topics: Collection[str]) -> dict[str, Settings]:
    """What those topics have to be given before they move: the settings that they take from their
    brokers, where not all brokers have the same. None for a value that their brokers differ in."""
    if not topics:
        return {}
    any_topic = describe_configs(TOPIC, min(topics), synonyms=True)
    answers = relay.answers({server: [any_topic] for server in seen.addresses.values()})
    told = [{item.name: item.of_broker for item in configs(answer)} for answer in answers]
    known = set.intersection(*({*some} for some in told)) - _NOT_KEPT
    differing = {name for name in known if len({some[name] for some in told}) > 1}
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
    found: dict[str, dict[str, str | None]] = {}
    for topic, settings in _described(relay.answers(frames)):
        of = found.setdefault(topic, {})
        for item in settings:
            if item.name in differing and item.source != OF_TOPIC:
                of[item.name] = item.value if of.get(item.name, item.value) == item.value else None
    return {topic: settings for topic, settings in found.items() if settings}


@dataclass(frozen=True)
class LeftOver:
    """Brokers and topics that still have what `hold_back` sets, and brokers that are to get no new
    partitions."""

    brokers: Sequence[int]
    topics: Sequence[str]
    closed: Sequence[int]


def left_over(relay: Relay, seen: Seen) -> LeftOver:
    names = sorted({name.topic for name in seen.partitions})
    asked = [describe_configs(TOPIC, *some, setting=_HELD_BACK) for some in _some(names)]
    return LeftOver(
        _brokers_with(relay, seen, _RATES[0]),
        _with_own(relay.answers({seen.controller: asked}), OF_TOPIC),
        _brokers_with(relay, seen, _CORDONED),
    )


def let_go(relay: Relay, seen: Seen, found: LeftOver) -> None:
    """Takes away what `hold_back` has set."""
    _set_brokers(relay, seen, dict.fromkeys(found.brokers, dict.fromkeys(_RATES)))
    set_topics(relay.to(seen.controller), {topic: {_HELD_BACK: None} for topic in found.topics})


def close(relay: Relay, seen: Seen, brokers: Iterable[int], closed: bool = True) -> None:
    """Has them get no new partitions, or again. Kafka can do it from metadata version 4.3 on."""
    settings = {_CORDONED: "*" if closed else None}
    _set_brokers(relay, seen, dict.fromkeys(brokers, settings), _INVALID_CONFIG)


def registered(relay: Relay) -> set[int]:
    """Brokers that controllers know, those that are down included."""
    ask = relay.to(look(relay).controller)
    return {item["id"] for item in _REGISTERED(ask, False, BROKERS, True)["brokers"]}


def unregister(ask: Ask, broker: int) -> None:
    """Has controllers forget a broker that is stopped."""
    try:
        _UNREGISTER(ask, broker)
    except FrameError as error:
        if error.code != _NOT_REGISTERED:
            raise
