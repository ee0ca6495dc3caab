"""The life of a service that runs on several hosts: all start, then one after the other gets what
is new.

A role says in its `Lifecycle` what is its own. `turns` says who is next.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Generic, TypeVar

import gevent
from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.roles.common.batches import Placement
from strongbox.roles.common.former import formerly
from strongbox.roles.common.java_host import RENEWED, JavaHost, stores_digest_command
from strongbox.roles.common.operations import (
    Commands,
    barrier,
    changing,
    in_run,
    known,
    managed_paths,
    once,
    settled,
)
from strongbox.roles.common.plan import (
    ManagedDirectory,
    ManagedFile,
    Phase,
    Start,
    empty_after_all,
)
from strongbox.roles.common.readings import Question, ask, recall
from strongbox.roles.common.rounds import Rounds
from strongbox.roles.common.service import (
    Service,
    record_stores_command,
    reload_command,
    renewed_command,
    start_commands,
)
from strongbox.roles.common.turns import Server, foretold, next_turn
from strongbox.roles.common.waiting import waiting_for

T = TypeVar("T")
Node = TypeVar("Node", bound=JavaHost)
Seen = TypeVar("Seen", bound=Service)
Why = TypeVar("Why")
Next = TypeVar("Next", bound=Phase)
Differs = Callable[[str, float], str]
OfHost = Callable[[str], bool]
# It does so when it is told to, or at once by itself; a busy one may be slow to show it.
TAKES_OVER_S = 30.0
SETTLES_S = 30.0
_HOSTS = {"brokers": "hosts", "ensemble": "hosts", "controllers": "hosts"}


def turn_by_turn(turns: Iterable[T], reached: Callable[[T], str]) -> Iterator[T]:
    """Called by every host: each turn ends when all hosts have come that far.

    :param reached: what is so then, for the message to those that wait.
    """
    for turn in host.loop(turns):  # type: ignore[no-untyped-call]
        yield turn
        barrier(name=f"wait for all hosts: {reached(turn)}", label=reached(turn))


def patiently(
    problem: Callable[[], Why],
    patience_s: float | None = None,
    condition: str = "the other nodes to be in sync",
) -> Why:
    """Poll until there is no problem, or for that time (by default 30 s); return the last answer.

    Servers do not all learn at the same moment that another one is in sync again.

    :param condition: what the operator is told that the run is waiting for.
    """
    ends = time.monotonic() + (SETTLES_S if patience_s is None else patience_s)
    with waiting_for(condition):
        while (why := problem()) and time.monotonic() < ends:
            gevent.sleep(1)
    return why


def waits_or_starts(seen: Service, outdated: bool) -> Start:
    """Of a service that has no more to tell than whether it answers. When a restart is due, one
    that does not answer is left for its turn."""
    if seen.silent and not outdated:
        return Start.WAIT
    return Start.NOTHING if seen.running and seen.enabled else Start.START


@dataclass(frozen=True)
class Batching(Generic[Node]):
    """What a service provides so that several of its hosts can restart at once.

    :param most: the largest batch that the settings allow.
    :param placement: where replicas are now, or None if that is unknown.
    :param refuses: why these hosts cannot be stopped together now, or an empty string.
    """

    most: Callable[[Mapping[str, Node]], int]
    placement: Callable[[Mapping[str, Node]], Placement | None]
    refuses: Callable[[Sequence[str], Mapping[str, Node]], str]


@dataclass(frozen=True)
class Lifecycle(Generic[Node, Seen]):
    """What is a service's own, and what is the same for each. ``hosts`` are all that have it, by
    name; a method that gets them and returns nothing is called by every host of the run.

    :param title: as the operator reads it.
    :param wanted: folders, configuration and unit.
    :param question: what a host tells of it.
    :param ready: shell command that succeeds once it serves.
    :param to_start: what it needs so that it serves; also told whether it is outdated.
    :param refuses: why the others cannot do without that host's now, if they cannot.
    :param leader: the host whose restart moves that role, None when there is none or not known.
    :param renews: it says which stores it uses, and needs no restart for others.
    :param prepare: makes one without data ready to start, after the others or as one of the first.
    :param without_data: the hosts that start after the others, for the operation's name.
    :param fills: what takes the room on that host's disks, and what to do about it.
    :param overfills: why that host's disks would be full before it is in step, if so.
    :param batching: None for a service whose hosts always restart one at a time.
    """

    title: str
    wanted: Callable[[Node], list[ManagedDirectory | ManagedFile]]
    started_with: Callable[[Node], Mapping[str, str]]
    question: Callable[[Node], Question[Seen]]
    ready: Callable[[Node], str]
    refuses: Callable[[str, Mapping[str, Node]], object]
    leader: Callable[[Mapping[str, Node]], str | None]
    to_start: Callable[[Seen, bool], Start] = waits_or_starts
    renews: bool = True
    prepare: Callable[[Mapping[str, Node], bool], Iterable[Any]] = lambda *_: ()
    without_data: str = "the nodes without data"
    fills: Callable[[str, Mapping[str, Node]], str] = lambda *_: ""
    overfills: Callable[[str, Mapping[str, Node]], str] = lambda *_: ""
    batching: Batching[Node] | None = None

    @formerly(**_HOSTS, broker="name", member="name")
    def observe(self, name: str, hosts: Mapping[str, Node], now: bool = False) -> Seen:
        """A host's state since the last change, or *now*, whichever host this runs for."""
        look = ask if now else recall
        return known(look(self.question(hosts[name]), name), f"{self.title}'s state on {name}")

    def settled(self, node: Node, due: Callable[[Seen], bool]) -> Seen:
        """The present host's state; read again when it is a reason to change it."""
        return settled(self.question(node), f"{self.title}'s state on {host.name}", due)

    def outdated(self, seen: Seen, node: Node) -> bool:
        """Whether it runs with another configuration than the declared one, and must restart."""
        return seen.running and seen.configuration != self.started_with(node)

    def is_former(self, seen: Seen, node: Node) -> bool:
        """Whether it would need a restart for new stores: a release before this started it, or it
        has other listeners than are declared."""
        renews = RENEWED in seen.started_with and seen.uses_stores
        return self.renews and self.outdated(seen, node) and not renews

    @formerly(**_HOSTS)
    def gate(self, name: str, hosts: Mapping[str, Node]) -> None:
        """:raises OperationError: when the others cannot do without that host's."""
        condition = f"the other nodes to be in sync before {self.title} is stopped"
        if why := patiently(lambda: self.refuses(name, hosts), condition=condition):
            raise OperationError(str(why))

    def come_up(self, node: Node, verb: str) -> Commands:
        """Starts or restarts it (*verb*) and waits until it serves."""
        return start_commands(
            node.layout.service,
            verb,
            self.ready(node),
            node.settings.start_timeout_s,
            f"look at {node.layout.logs} and journalctl -u {node.layout.service}",
        )

    def look(
        self, hosts: Mapping[str, Node], closed: OfHost = lambda _: False
    ) -> Mapping[str, Seen]:
        """Every host's state, as it was when the run was planned.

        :param closed: whether that host's volumes were closed then. What lies on them could not be
            seen; they were not made for nothing, so it counts as data.
        """
        if host.name in hosts:
            # Each host reads its own at the same time as the others; then one puts them together.
            self.observe(host.name, hosts)
        seen = once(
            f"{self.title} everywhere",
            lambda: {name: self.observe(name, hosts) for name in sorted(hosts)},
        )
        return {
            name: replace(item, has_data=item.has_data or closed(name))
            for name, item in seen.items()
        }

    def nearly_full(self, name: str, hosts: Mapping[str, Node]) -> list[str]:
        """A line for each volume of its data on that host that has little room left."""
        full = self.observe(name, hosts).full
        about = self.fills(name, hosts) if full else ""
        return [f"{mount} is {used}% full{about}" for mount, used in full.items()]

    @formerly(**_HOSTS)
    def have_data(self, hosts: Mapping[str, Node]) -> bool:
        """Whether any host has data, as it was when the run was planned."""
        return any(item.has_data for item in self.look(hosts).values())

    def configure(self, node: Node) -> None:
        """Configuration and unit of one host; what runs goes on as it is."""
        managed_paths(
            name=f"{self.title}: configuration and unit",
            wanted=self.wanted(node),
            after=[reload_command(node.layout.service)],
        )

    def start_down(
        self,
        hosts: Mapping[str, Node],
        later: Collection[str],
        closed: OfHost,
        askable: OfHost = lambda _: True,
    ) -> None:
        """Starts what is down.

        :param later: hosts without data, which start when the others serve.
        :param askable: whether that host's service would accept the stores that are there.
        """
        for line in self.nearly_full(host.name, hosts) if host.name in hosts else ():
            host.log(line, logger.warning)
        servers = [Server(name, starts=True, waits=name in later, due=False) for name in hosts]
        for names in turn_by_turn(foretold(servers), lambda _: f"{self.title} is ready"):
            what = self.without_data if names[0] in later else "stopped nodes"
            if host.name in names:
                start(
                    name=f"{self.title}: start {what}",
                    service=self,
                    hosts=hosts,
                    askable=askable(host.name),
                    after_others=host.name in later,
                    was_closed=closed(host.name),
                )

    def start_here(self, hosts: Mapping[str, Node]) -> None:
        """Starts the present host's when it is down, and waits until it serves."""
        start(name=f"{self.title}: start stopped nodes", service=self, hosts=hosts)

    def roll(
        self, hosts: Mapping[str, Node], stores_due: OfHost, differs: Differs = lambda *_: ""
    ) -> None:
        """Each that is outdated restarts, one at a time, the leader last.

        One that systemd is starting has a turn too: it may come up with the former settings.

        :param stores_due: whether this run writes new stores on the host of that name.
        :param differs: what the ports of a host show that is not on disk, after some patience;
            asked of a service that does not say itself which stores it uses.
        """
        seen = self.look(hosts)
        outdated = [
            name
            for name in filter(in_run, hosts)
            if self.outdated(seen[name], hosts[name]) or seen[name].under_way
        ]
        rounds = self.rounds(hosts, outdated, "restart")
        turns = rounds.steps if rounds else range(len(outdated))
        for turn in turn_by_turn(turns, lambda _: f"{self.title} is ready"):
            if host.name in outdated and rounds:
                restart_in_batch(
                    name=f"{self.title}: restart {rounds.label(turn)}",
                    service=self,
                    hosts=hosts,
                    rounds=rounds,
                    step=turn,
                    _parallel=rounds.parallel,
                )
            elif host.name in outdated:
                restart(
                    name=f"{self.title}: restart {turn + 1} of {len(outdated)}",
                    service=self,
                    hosts=hosts,
                    of=outdated,
                    turn=turn,
                )
        self.take_over(hosts, stores_due, differs)

    def rounds(self, hosts: Mapping[str, Node], of: Collection[str], work: str) -> Rounds | None:
        """Return the batches for these hosts, or None if they take their turns one at a time.

        :param work: what the turns are for, as a run may have several kinds.
        """
        key = f"{self.title}: batches to {work} {', '.join(sorted(of))}"
        return once(key, lambda: self._plan_rounds(hosts, of))

    def _plan_rounds(self, hosts: Mapping[str, Node], of: Collection[str]) -> Rounds | None:
        batching = self.batching
        if batching is None or len(of) < 2:
            return None
        # Even where no partition needs them, the remaining hosts must take over the clients.
        most = min(batching.most(hosts), len(hosts) // 2)
        # Hosts beyond pyinfra's pool would stop after the others, even if those had failed.
        if most > (parallel := state.config.PARALLEL):
            logger.warning(
                f"{self.title}: batches are limited to the {parallel} hosts that pyinfra handles "
                f"at once: for larger ones, add --parallel {most}"
            )
            most = parallel
        if most < 2:
            return None
        if (placement := batching.placement(hosts)) is None:
            logger.warning(
                f"{self.title}: one host at a time in this run, as the placement of replicas could "
                "not be read"
            )
            return None
        seen = self.look(hosts)
        servers = [Server(name, serves=seen[name].running and not seen[name].silent) for name in of]

        def refuses(batch: Sequence[str]) -> str:
            condition = f"the other nodes to be in sync before {self.title} is stopped"
            return patiently(lambda: batching.refuses(batch, hosts), condition=condition)

        rounds = Rounds(servers, most, placement, partial(batching.placement, hosts), refuses)
        return rounds if len(rounds.planned) < len(of) else None

    def order(self, hosts: Mapping[str, Node], of: Collection[str]) -> list[str]:
        """These in their turns, as far as that is known now."""
        return [self.next(hosts, of, turn) for turn in range(len(of))]

    def next(self, hosts: Mapping[str, Node], of: Collection[str], turn: int) -> str:
        """Who of these has that turn. All hosts get the same answer, and once the run is carried
        out a new one, as who leads may have moved."""

        def find() -> str:
            left = {*of} - {self.next(hosts, of, before) for before in range(turn)}
            seen = {
                name: self.observe(name, hosts) if it.under_way and name in left else it
                for name, it in self.look(hosts).items()
            }
            serving = {name for name, it in seen.items() if it.running and not it.silent}
            leader = self.leader(hosts) if len(left) > 1 else None
            (name,) = next_turn(
                Server(name, serves=name in serving, leads=name == leader) for name in left
            )
            return name

        whom = ", ".join(sorted(of))
        return once(f"{self.title}: turn {turn} of {whom}, {state.is_executing}", find)

    @formerly("self", "hosts", "stores_due", "differs", "comes_again", **_HOSTS)
    def take_over(
        self,
        hosts: Mapping[str, Node],
        stores_due: OfHost,
        differs: Differs = lambda *_: "",
    ) -> None:
        """Each uses the stores on disk, one after the other where that may take restarts."""
        together = [sorted(hosts)] * bool(hosts)
        turns = together if self.renews else [[name] for name in self.order(hosts, hosts)]
        for names in turn_by_turn(turns, lambda names: f"{self.title} on {', '.join(names)}"):
            if host.name in names:
                self.use_stores(hosts, stores_due, differs)

    @formerly("self", "hosts", "stores_due", "differs", "comes_again", **_HOSTS)
    def use_stores(
        self, hosts: Mapping[str, Node], stores_due: OfHost, differs: Differs = lambda *_: ""
    ) -> None:
        if host.name in hosts:
            take_over_stores(
                name=f"{self.title}: load new certificates",
                service=self,
                hosts=hosts,
                stores_change=stores_due(host.name),
                differs=differs,
            )

    @formerly(**_HOSTS)
    def restart_all(self, hosts: Mapping[str, Node]) -> None:
        """All at the same time, as nobody accepts anybody."""
        if host.name in hosts:
            restart_at_once(name=f"{self.title}: restart", service=self, node=hosts[host.name])
        barrier(name=f"wait for all hosts: {self.title} is ready", label=f"{self.title} is ready")


@formerly(
    "service", "hosts", "stores_change", "askable", "after_others", "was_closed",
    **_HOSTS, stores_usable="askable",
)  # fmt: skip
@operation()
def start(
    service: Lifecycle[Node, Seen],
    hosts: Mapping[str, Node],
    askable: bool = True,
    after_others: bool = False,
    was_closed: bool = False,
) -> Commands:
    """
    Starts this host's service when it is down, and waits until it serves.

    One that runs and does not serve is waited for too: an earlier run may have been killed while
    it waited, or have given up.

    + askable: it would accept the stores that the host had before this run
    + after_others: its data folder is empty, and those of others are not
    + was_closed: its volumes were closed when the run was planned, and were taken to hold data
    """
    node = hosts[host.name]

    def needs(seen: Seen) -> Start:
        return service.to_start(seen, service.outdated(seen, node))

    seen = service.settled(node, lambda seen: needs(seen) is not Start.NOTHING)
    step = needs(seen)
    # While the run is only planned, the stores to ask with may be missing; they are written first.
    unknown = step is Start.WAIT and not (askable and seen.askable) and not state.is_executing
    if step is Start.NOTHING or unknown:
        host.noop(f"{service.title} is running")
        return
    changing(step.value.format(service.title))
    if state.is_executing and not seen.running:
        if was_closed and not seen.has_data:
            raise OperationError(empty_after_all(host.name))
        if not seen.has_data:
            yield from service.prepare(hosts, after_others)
        if why := service.overfills(host.name, hosts):
            raise OperationError(why)
    yield from service.come_up(node, "restart" if step is Start.RESTART else "start")


@formerly(**_HOSTS)
@operation()
def restart(
    service: Lifecycle[Node, Seen],
    hosts: Mapping[str, Node],
    of: Collection[str] = (),
    turn: int = 0,
) -> Commands:
    """
    Restarts this host's service when it runs with another configuration than the one declared.

    Refuses, before anything is stopped, when the others cannot spare it.

    + of: those that are outdated, or may become so; only one of them has its turn
    + turn: how many of them had theirs before
    """
    if of and service.next(hosts, of, turn) != host.name:
        host.noop("another host restarts in this step")
        return
    yield from _restart(service, hosts, partial(service.gate, host.name, hosts), has_turn=bool(of))


@operation()
def restart_in_batch(
    service: Lifecycle[Node, Seen], hosts: Mapping[str, Node], rounds: Rounds, step: int
) -> Commands:
    """
    Restarts this host's service, if it is outdated, together with the others of its batch.

    Refuses, before anything is stopped, if the cluster cannot spare the whole batch.

    + step: of the rounds
    """
    if host.name not in rounds.batch(step):
        host.noop("other hosts restart in this step")
        return
    yield from _restart(service, hosts, partial(rounds.gate, step), has_turn=True)


def _restart(
    service: Lifecycle[Node, Seen],
    hosts: Mapping[str, Node],
    gate: Callable[[], None],
    has_turn: bool,
) -> Commands:
    node = hosts[host.name]
    seen = service.settled(node, lambda seen: service.outdated(seen, node))
    if not service.outdated(seen, node):
        # One that keeps crashing may have done so again since it was left for its turn. One that
        # somebody has stopped meanwhile stays down.
        may_come = has_turn and state.is_executing and (seen.running or seen.under_way)
        step = service.to_start(seen, False) if may_come else Start.NOTHING
        if step is Start.NOTHING:
            host.noop(f"{service.title} runs with the declared configuration")
        else:
            changing(step.value.format(service.title))
            yield from service.come_up(node, "start")
        return
    if not state.is_executing and service.to_start(seen, True) is Start.RESTART:
        host.noop(f"{service.title} was already restarted, because it was not ready")
        return
    # While the run is only planned, others may be down that are started before this one's turn.
    if state.is_executing:
        gate()
    changing("its configuration changed")
    yield from service.come_up(node, "restart")


@operation()
def restart_at_once(service: Lifecycle[Node, Seen], node: Node) -> Commands:
    """Restarts this host's service whatever the others do, for when nobody accepts anybody."""
    changing(f"restart {service.title}")
    yield from service.come_up(node, "restart")


@formerly("service", "hosts", "stores_change", "differs", "comes_again", **_HOSTS)
@operation()
def take_over_stores(
    service: Lifecycle[Node, Seen],
    hosts: Mapping[str, Node],
    stores_change: bool,
    differs: Differs,
) -> Commands:
    """
    Waits until this host's service uses the key and truststores on disk.

    Kafka says whether it does, or why not. Of ZooKeeper only its ports tell: a server that does not
    is restarted, if the others can spare it.

    + stores_change: this run writes new stores on this host
    """
    node = hosts[host.name]
    seen = service.settled(node, lambda seen: not seen.uses_stores)
    due = not seen.uses_stores
    if not state.is_executing:
        # A restart, which comes before this, takes them over too.
        due = (due or stores_change) and not service.outdated(seen, node)
    if not seen.running or not due:
        if state.is_executing and seen.silent:
            changing(Start.WAIT.value.format(service.title))
            _begin, wait = service.come_up(node, "start")
            yield wait
        else:
            host.noop(f"{service.title} uses the certificates on disk")
        return
    changing(f"wait until {service.title} has loaded the new certificates")
    unit, digest = node.layout.service, stores_digest_command(node)
    # One that is still starting reads them itself in the end; a restart has it begin again.
    patience_s = node.settings.start_timeout_s if seen.silent else TAKES_OVER_S
    if service.renews:
        yield renewed_command(unit, digest, patience_s)
        if seen.silent:
            _begin, wait = service.come_up(node, "start")
            yield wait
        return
    yield StringCommand(":")  # what follows is not for the plan
    with waiting_for(f"{unit} to load the new certificates"):
        why = differs(host.name, patience_s)
    if why:
        service.gate(host.name, hosts)
        told = f"restarting {service.title}, because it did not load its new certificates: {why}"
        host.log(told, logger.warning)
        yield from service.come_up(node, "restart")
        why = differs(host.name, TAKES_OVER_S)
    if why:
        # Its start has written down that it uses them; the next run shall look again.
        yield record_stores_command(unit, ":")
        raise OperationError(
            f"{host.name}: {why}, even after a restart: check the logs in {node.layout.logs} and "
            "whether another process has that port (ss -ltnp), then run again"
        )
    yield record_stores_command(unit, digest)


def next_phase(find: Callable[[], Next | str]) -> Next:
    """Where this run brings a cluster that changes in several; the same for every host.

    :param find: gives the phase, or why there is none.
    :raises OperationError: when there is none, or not yet.
    """

    def told() -> Next:
        goal = find()
        if isinstance(goal, str):
            raise OperationError(f"{goal}. Nothing was changed")
        logger.info(f"after this run: {goal.meaning}")
        return goal

    return once("next phase", told)


@operation()
def complete(problem: Callable[[], str], timeout_s: float) -> Commands:
    """
    Waits until the phase of its migration that the cluster has come to is complete.

    + problem: what is missing, empty when nothing is
    + timeout_s: for how long it may take
    """
    if state.is_executing and (why := patiently(problem, timeout_s, "the phase to be complete")):
        raise OperationError(f"{why}. Run again, or roll back: --data migrate_rollback=True")
    host.noop("the phase is complete")
    yield from ()
