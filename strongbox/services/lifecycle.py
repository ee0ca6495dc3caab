"""Starts a clustered service, gives it a rolling restart, and has it load new certificates.

A role describes its service in a `ServiceLifecycle`. The broker's is ``KAFKA``, in
`roles.kafka.operations`.

A deploy restarts a running service because it is *outdated*:

1. At each start, the unit records a digest of itself and of the service's configuration files under
   ``/run`` (`java_service.ServiceFileRenderer`). The unit names Java, its options, Kafka's release
   and strongbox's classes, so these count too. The process adds a digest of its log redaction.
2. A run renders the same files from the declaration, and compares their digests with the recorded
   ones (`ServiceLifecycle.needs_restart`). Whether this run has changed a file does not matter, so
   the next run makes the restarts that a killed one left.
3. Outdated hosts take turns (`ServiceLifecycle.rolling_restart`), in the order of `restart_order`.
   Each is stopped only if the health check in its role's ``restart_safety`` allows it, and must be
   ready before the next turn. A sole broker is not checked, nor is any with
   ``kafka_allow_unsafe_restart``.

New keystores do not make a service outdated, as it reloads them: in Kafka, strongbox's SSL engine
factory watches the files (``java/kafka/tls/RenewedTls.java``). A broker is restarted for them
only after certificates have expired (`ServiceLifecycle.restart_all`). ZooKeeper is also restarted
if it fails to reload them (`ensure_keystores_loaded`), and to close a revoked host's connections
(`roles.zookeeper.restart_request`).

Patching, the swap of an EBS volume and the crash tests stop a service for their own work: see
`roles.patches`, `roles.ebs` and `workflows.verify`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Generic, TypeVar

import gevent
from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import count_changes, report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import is_host_in_limit, read_cached_or_recheck, require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, query_uncached
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import (
    ManagedDirectory,
    ManagedFile,
    ProcedurePhase,
    StartAction,
    empty_volumes_error_message,
)
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.wait_status import track_wait_status
from strongbox.operator_io.change import Change
from strongbox.protocol.polling import poll
from strongbox.services.awaited_services import (
    get_unchecked_services,
    is_awaited,
    track_until_ready,
)
from strongbox.services.host.service_state import RENEWED, ServiceState
from strongbox.services.java_service import JavaServiceHost, keystores_digest_command
from strongbox.services.restart_batch_executor import BatchSchedule
from strongbox.services.restart_batches import ReplicaPlacement
from strongbox.services.restart_order import (
    TurnCandidate,
    choose_next_servers_to_restart,
    predict_restart_sequence,
)
from strongbox.services.systemd_commands import (
    ReadinessCheck,
    daemon_reload_command,
    record_loaded_keystores_command,
    start_unit_commands,
    wait_for_keystore_reload_command,
)

T = TypeVar("T")
Node = TypeVar("Node", bound=JavaServiceHost)
Observed = TypeVar("Observed", bound=ServiceState)
Why = TypeVar("Why")
Next = TypeVar("Next", bound=ProcedurePhase)
FindCertificateMismatch = Callable[[str, float], str]
HostPredicate = Callable[[str], bool]
# A service reloads its stores on request, or at once by itself. One that is seen to work on them
# gets more time.
RELOAD_TIMEOUT_S = 30.0
SETTLES_S = 30.0
_HOSTS = {"brokers": "hosts", "ensemble": "hosts", "controllers": "hosts"}


def loop_with_barriers(turns: Iterable[T], reached: Callable[[T], str]) -> Iterator[T]:
    """Yield each item of *turns*, and make all hosts wait for each other before the next. Every
    host must call this.

    :param reached: returns the text that labels the wait after an item, such as "Kafka is ready".
    """
    for turn in host.loop(turns):  # type: ignore[no-untyped-call]
        yield turn
        barrier(name=f"wait for all hosts: {reached(turn)}", label=reached(turn))


def poll_until_no_problem(
    problem: Callable[[], Why],
    patience_s: float | None = None,
    condition: str = "the other nodes to be in sync",
) -> Why:
    """Poll until *problem* returns nothing or the time is up (by default 30 s); return its last
    result.

    Servers do not all learn at the same moment that another one is in sync again.

    :param condition: what the run is waiting for, as shown to the operator.
    """
    with track_wait_status(condition):
        for _ in poll(SETTLES_S if patience_s is None else patience_s, 1, gevent.sleep):
            last_problem = problem()
            if not last_problem:
                break
    return last_problem


def _is_serving(observed: ServiceState) -> bool:
    return observed.running and not observed.silent


def default_start_action(seen: ServiceState, outdated: bool) -> StartAction:
    """Decide whether to start a service, wait for it, or do nothing, from whether it runs and
    responds.

    An unresponsive service that needs a restart is left to the rolling restart.
    """
    if seen.silent and not outdated:
        return StartAction.WAIT
    return StartAction.NOTHING if seen.running and seen.enabled else StartAction.START


@dataclass(frozen=True)
class BatchRestartHooks(Generic[Node]):
    """The functions that a service provides so that several of its hosts can restart at once.

    :param max_batch_size: returns the largest batch that the settings allow.
    :param placement: returns where replicas are now, or None if that is unknown.
    :param explain_unsafe_stop: returns why these hosts cannot be stopped together now, if so.
    """

    max_batch_size: Callable[[Mapping[str, Node]], int]
    placement: Callable[[Mapping[str, Node]], ReplicaPlacement | None]
    explain_unsafe_stop: Callable[[Sequence[str], Mapping[str, Node]], str]


@dataclass(frozen=True)
class ServiceLifecycle(Generic[Node, Observed]):
    """Configures, starts and restarts one clustered service, using the functions that its role
    provides.

    ``hosts`` are all hosts of the service, by name. A method that takes them and returns nothing
    must be called by every host of the run.

    :param title: the service's name in output.
    :param render_files: returns its folders, configuration and unit.
    :param expected_start_digests: returns the digests that it records at a start with those files.
    :param make_probe: returns the query for its state on a host.
    :param ready: returns the check that it serves.
    :param choose_start_action: decides how to get it serving, from its state and whether it is
        outdated.
    :param explain_unsafe_stop: the health check: returns why the named host cannot be stopped now,
        if so.
    :param leader: returns the host whose restart causes an election; None if there is none, or it
        is unknown.
    :param reloads_keystores: it needs no restart for new keystores, and reports which ones it uses.
    :param prepare: prepares a node without data for its first start, whether it joins running nodes
        or is among the first.
    :param without_data: describes the hosts that start after the others, for the operation's name.
    :param describe_disk_use: returns what takes up a host's disks, and what to do about it.
    :param explain_lack_of_space: returns why a host's disks would fill up before it is in sync.
    :param batching: None for a service whose hosts always restart one at a time.
    :param has_declared_port: whether its configuration file has the port that *ready* queries.
    """

    title: str
    render_files: Callable[[Node], list[ManagedDirectory | ManagedFile]]
    expected_start_digests: Callable[[Node], Mapping[str, str]]
    make_probe: Callable[[Node], HostQuery[Observed]]
    ready: Callable[[Node], ReadinessCheck]
    explain_unsafe_stop: Callable[[str, Mapping[str, Node]], object]
    leader: Callable[[Mapping[str, Node]], str | None]
    choose_start_action: Callable[[Observed, bool], StartAction] = default_start_action
    reloads_keystores: bool = True
    prepare: Callable[[Mapping[str, Node], bool], Iterable[Any]] = lambda *_: ()
    without_data: str = "the nodes without data"
    describe_disk_use: Callable[[str, Mapping[str, Node]], str] = lambda *_: ""
    explain_lack_of_space: Callable[[str, Mapping[str, Node]], str] = lambda *_: ""
    batching: BatchRestartHooks[Node] | None = None
    has_declared_port: Callable[[Observed, Node], bool] = lambda *_: True

    def observe_host_state(
        self, name: str, hosts: Mapping[str, Node], now: bool = False
    ) -> Observed:
        """Return the service's state on the named host, from the cache unless *now* is set."""
        fetch = query_uncached if now else get_cached_or_query
        return require_fact(
            fetch(self.make_probe(hosts[name]), name), f"{self.title}'s state on {name}"
        )

    def observe_fresh_if_change_due(self, node: Node, due: Callable[[Observed], bool]) -> Observed:
        """Return the service's state on the current host. If the cached state suggests that a
        change is needed, probe the host again to be sure.
        """
        return read_cached_or_recheck(
            self.make_probe(node), f"{self.title}'s state on {host.name}", due
        )

    def needs_restart(self, seen: Observed, node: Node) -> bool:
        """Return whether the service is known to run with a configuration other than the
        declared one: the digests that it recorded at its start are not those of the declared files.

        Without Kafka's archive, the declared unit is unknown, and no restart follows.
        """
        return node.is_software_known and self._may_be_outdated(seen, node)

    def _may_be_outdated(self, observed: Observed, node: Node) -> bool:
        return observed.running and observed.configuration != self._get_start_digests(node)

    def _get_start_digests(self, node: Node) -> Mapping[str, str]:
        """Return `expected_start_digests`, rendered once, although each host asks about all."""
        # The objects are kept with the result, so that their IDs are not reused.
        key = f"start digests {id(self)} {id(node)}"
        return once_per_run(key, lambda: (self.expected_start_digests(node), self, node))[0]

    def needs_restart_to_load_keystores(self, seen: Observed, node: Node) -> bool:
        """Return whether a service that normally reloads its keystores would need a restart for new
        ones.

        That is so if an earlier release started it, or its listeners differ from the declared ones.
        """
        is_reloading = RENEWED in seen.started_with and seen.has_current_keystores
        return self.reloads_keystores and self._may_be_outdated(seen, node) and not is_reloading

    def require_safe_to_stop(self, name: str, hosts: Mapping[str, Node]) -> None:
        """Wait until the health check allows the service on a host to stop.

        :raises OperationError: if the other nodes still cannot do without it after 30 seconds.
        """
        condition = f"the other nodes to be in sync before {self.title} is stopped"
        refusal = poll_until_no_problem(
            lambda: self.explain_unsafe_stop(name, hosts), condition=condition
        )
        if refusal:
            raise OperationError(str(refusal))

    def start_and_wait(self, node: Node, verb: str) -> Commands:
        """Return the commands that start or restart the service (*verb*) and wait until
        it serves.
        """
        count_changes(restarts=verb == "restart")
        return start_unit_commands(
            node.layout.service,
            verb,
            ready=self.ready(node),
            timeout_s=node.settings.start_timeout_s,
            hint=f"look at {node.layout.logs} and journalctl -u {node.layout.service}",
            logs=node.layout.logs,
            redact=node.log.redact,
            setting=f"{node.settings.prefix}_start_timeout_s",
        )

    def observe_all(
        self, hosts: Mapping[str, Node], closed: HostPredicate = lambda _: False
    ) -> Mapping[str, Observed]:
        """Return the service's state on every host, as it was when the run was planned.

        :param closed: says whether a host's volumes were locked then. Their content was unknown, so
            they count as holding data.
        """
        if host.name in hosts:
            # All hosts read their own state in parallel; then one of them collects the results.
            self.observe_host_state(host.name, hosts)
        states = once_per_run(
            f"{self.title} everywhere",
            lambda: {name: self.observe_host_state(name, hosts) for name in sorted(hosts)},
        )
        return {
            name: replace(item, has_data=item.has_data or closed(name))
            for name, item in states.items()
        }

    def list_nearly_full_volumes(self, name: str, hosts: Mapping[str, Node]) -> list[str]:
        """Return a line for each nearly full data volume of a host."""
        full = self.observe_host_state(name, hosts).full
        about = self.describe_disk_use(name, hosts) if full else ""
        return [f"{mount} is {used}% full{about}" for mount, used in full.items()]

    def has_any_data(self, hosts: Mapping[str, Node]) -> bool:
        """Return whether any host had data when the run was planned."""
        return any(item.has_data for item in self.observe_all(hosts).values())

    def configure(self, node: Node) -> None:
        """Write the service's configuration and unit on one host, without restarting it."""
        ensure_files_and_folders(
            name=f"{self.title}: configuration and unit",
            wanted=self.render_files(node),
            after=[daemon_reload_command(node.layout.service)],
        )

    def start_stopped(
        self,
        hosts: Mapping[str, Node],
        later: Collection[str],
        closed: HostPredicate,
        is_queryable: HostPredicate = lambda _: True,
        restart_follows: bool = True,
    ) -> None:
        """Start the service on every host where it is stopped.

        :param later: hosts without data, which start once the others serve.
        :param is_queryable: says whether a host's service can be queried with the keystores that
            the host had before this run.
        :param restart_follows: see `ensure_service_started`.
        """
        if host.name in hosts:
            for line in self.list_nearly_full_volumes(host.name, hosts):
                host.log(line, logger.warning)
        servers = [
            TurnCandidate(name, starts=True, waits=name in later, due=False) for name in hosts
        ]
        for names in loop_with_barriers(
            predict_restart_sequence(servers), lambda _: f"{self.title} is ready"
        ):
            group = self.without_data if names[0] in later else "stopped nodes"
            if host.name in names:
                ensure_service_started(
                    name=f"{self.title}: start {group}",
                    service=self,
                    hosts=hosts,
                    is_queryable=is_queryable(host.name),
                    after_others=host.name in later,
                    was_closed=closed(host.name),
                    restart_follows=restart_follows,
                    needs_stores_to_wait=not restart_follows,
                )

    def start_on_current_host(self, hosts: Mapping[str, Node]) -> None:
        """Start the service on the current host if it is stopped, and wait until it serves."""
        ensure_service_started(
            name=f"{self.title}: start stopped nodes",
            service=self,
            hosts=hosts,
            restart_follows=False,
        )

    def wait_after_pause(self, hosts: Mapping[str, Node]) -> Commands:
        """Return the commands that wait until the current host's service serves again."""
        return _wait_if_reachable(self, hosts, self.observe_host_state(host.name, hosts))

    def rolling_restart(
        self,
        hosts: Mapping[str, Node],
        stores_due: HostPredicate,
        find_mismatch: FindCertificateMismatch = lambda *_: "",
    ) -> None:
        """Restart each outdated host, the leader last, then have all hosts load new certificates.

        Hosts restart one at a time, or in batches. One that systemd is starting is included too, as
        it may come up with the former settings.

        :param stores_due: says whether this run writes new keystores on the named host.
        :param find_mismatch: returns how the certificates on a host's ports differ from those on
            disk, after waiting for some time. Used for a service that does not report which
            keystores it uses.
        """
        states = self.observe_all(hosts)
        outdated = [
            name
            for name in filter(is_host_in_limit, hosts)
            if self.needs_restart(states[name], hosts[name]) or states[name].under_way
        ]
        batches = self.get_restart_batch_schedule(hosts, outdated, work="restart")
        turns = batches.steps if batches else range(len(outdated))
        # Every outdated host gets a step in each turn. Whose turn it is, is decided in that step.
        for turn in loop_with_barriers(turns, lambda _: f"{self.title} is ready"):
            if host.name in outdated and batches:
                restart_in_batch(
                    name=f"{self.title}: restart {batches.step_label(turn)}",
                    service=self,
                    hosts=hosts,
                    rounds=batches,
                    step=turn,
                    _parallel=batches.parallelism,
                )
            elif host.name in outdated:
                restart_if_outdated(
                    name=f"{self.title}: restart {turn + 1} of {len(outdated)}",
                    service=self,
                    hosts=hosts,
                    of=outdated,
                    turn=turn,
                )
        self.reload_certificates(hosts, stores_due, find_mismatch)

    def get_restart_batch_schedule(
        self, hosts: Mapping[str, Node], of: Collection[str], work: str
    ) -> BatchSchedule | None:
        """Return the schedule for restarting the hosts *of* in batches, or None if they restart one
        at a time.

        :param work: the reason for the restarts; a run keeps one schedule for each.
        """
        key = f"{self.title}: batches to {work} {', '.join(sorted(of))}"
        return once_per_run(key, lambda: self._plan_batches(hosts, of))

    def _plan_batches(
        self, hosts: Mapping[str, Node], due: Collection[str]
    ) -> BatchSchedule | None:
        """Return the batches for the hosts that are *due*, or None if they would save no turn."""
        batching = self.batching
        if batching is None or len(due) < 2:
            return None
        batch_size = self._limit_batch_size(batching.max_batch_size(hosts), len(hosts))
        if batch_size < 2:
            return None
        placement = batching.placement(hosts)
        if placement is None:
            logger.warning(
                f"{self.title}: one host at a time in this run, as the placement of replicas could "
                "not be read"
            )
            return None
        states = self.observe_all(hosts)
        servers = [TurnCandidate(name, serves=_is_serving(states[name])) for name in due]

        def explain_unsafe_stop(batch: Sequence[str]) -> str:
            condition = f"the other nodes to be in sync before {self.title} is stopped"
            return poll_until_no_problem(
                lambda: batching.explain_unsafe_stop(batch, hosts), condition=condition
            )

        schedule = BatchSchedule(
            servers,
            most=batch_size,
            placement=placement,
            look=partial(batching.placement, hosts),
            refuses=explain_unsafe_stop,
        )
        return schedule if len(schedule.planned) < len(due) else None

    def _limit_batch_size(self, declared_size: int, host_count: int) -> int:
        # Even where no partition needs them, the remaining hosts must take over the clients.
        size = min(declared_size, host_count // 2)
        # Hosts beyond pyinfra's pool would stop after the others, even if those had failed.
        pool_size: int = state.config.PARALLEL
        if size > pool_size:
            logger.warning(
                f"{self.title}: batches are limited to the {pool_size} hosts that pyinfra handles "
                f"at once: for larger ones, add --parallel {size}"
            )
            return pool_size
        return size

    def restart_order(self, hosts: Mapping[str, Node], of: Collection[str]) -> list[str]:
        """Return the hosts *of* in the order in which they will restart, as far as that is known
        now.
        """
        return [self.host_at_restart_position(hosts, of, turn) for turn in range(len(of))]

    def host_at_restart_position(
        self, hosts: Mapping[str, Node], of: Collection[str], turn: int
    ) -> str:
        """Return which of the hosts *of* is at position *turn* of the rolling restart. Every host
        that asks gets the same result.

        It is computed once for the plan and again during execution, as the leader may have moved.
        """

        def choose_host() -> str:
            done = {self.host_at_restart_position(hosts, of, earlier) for earlier in range(turn)}
            return self._choose_next_host(hosts, remaining={*of} - done)

        host_list = ", ".join(sorted(of))
        return once_per_run(
            f"{self.title}: turn {turn} of {host_list}, {state.is_executing}", choose_host
        )

    def _choose_next_host(self, hosts: Mapping[str, Node], remaining: Collection[str]) -> str:
        serving = set()
        for name, observed in self.observe_all(hosts).items():
            if observed.under_way and name in remaining:  # it may have come up since
                observed = self.observe_host_state(name, hosts)
            if _is_serving(observed):
                serving.add(name)
        leader = self.leader(hosts) if len(remaining) > 1 else None
        (next_host,) = choose_next_servers_to_restart(
            TurnCandidate(name, serves=name in serving, leads=name == leader) for name in remaining
        )
        return next_host

    def reload_certificates(
        self,
        hosts: Mapping[str, Node],
        stores_due: HostPredicate,
        find_mismatch: FindCertificateMismatch = lambda *_: "",
    ) -> None:
        """Have every host's service load the keystores and truststores on disk; one at a time if
        that may need restarts.
        """
        if self.reloads_keystores:
            turns = [sorted(hosts)] if hosts else []
        else:
            turns = [[name] for name in self.restart_order(hosts, hosts)]
        for names in loop_with_barriers(turns, lambda names: f"{self.title} on {', '.join(names)}"):
            if host.name in names:
                self.reload_certs_on_current_host(hosts, stores_due, find_mismatch)

    def reload_certs_on_current_host(
        self,
        hosts: Mapping[str, Node],
        stores_due: HostPredicate,
        find_mismatch: FindCertificateMismatch = lambda *_: "",
    ) -> None:
        """Have the service on the current host load the keystores and truststores on disk."""
        if host.name in hosts:
            ensure_keystores_loaded(
                name=f"{self.title}: load new certificates",
                service=self,
                hosts=hosts,
                stores_change=stores_due(host.name),
                find_mismatch=find_mismatch,
            )

    def restart_all(self, hosts: Mapping[str, Node]) -> None:
        """Restart all hosts at once, without a health check. For when the nodes no longer trust
        each other.
        """
        if host.name in hosts:
            restart_without_health_check(
                name=f"{self.title}: restart", service=self, node=hosts[host.name]
            )
        barrier(name=f"wait for all hosts: {self.title} is ready", label=f"{self.title} is ready")


@operation()
def ensure_service_started(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    is_queryable: bool = True,
    after_others: bool = False,
    was_closed: bool = False,
    *,
    restart_follows: bool = True,
    needs_stores_to_wait: bool = False,
) -> Commands:
    """Start this host's service if it is stopped, and wait until it serves.

    A service that runs but does not serve is waited for too: an earlier run may have been killed
    while it waited, or have given up. One that runs with an outdated configuration is only enabled,
    as it may not serve as declared before its turn in the rolling restart.

    + is_queryable: it can be queried with the keystores that the host had before this run
    + after_others: its data folder is empty, and those of others are not
    + was_closed: its volumes were locked when the run was planned, and were assumed to hold data
    + restart_follows: False in a deploy without a rolling restart, which waits for an outdated one
    + needs_stores_to_wait: if a keystore or truststore is missing, go on without waiting, and leave
      the failure to `require_services_checked`
    """
    node = hosts[host.name]
    choose_action = partial(_choose_start_action, service, node, restart_follows=restart_follows)
    observed = service.observe_fresh_if_change_due(
        node, due=lambda cached: choose_action(cached) is not StartAction.NOTHING
    )
    action = choose_action(observed)
    is_left_to_rolling_restart = (
        action is StartAction.START
        and service.needs_restart(observed, node)
        and not is_awaited(node)
    )
    if is_left_to_rolling_restart:
        report_change(f"enable {service.title}")
        yield StringCommand(f"systemctl enable --quiet {node.layout.service}.service")
        return
    if action is StartAction.NOTHING and is_awaited(node):
        action = StartAction.WAIT
    # During planning, the stores needed to query it may be missing; they are written before this
    # step.
    has_stores = is_queryable and observed.is_queryable
    if action is StartAction.WAIT and not has_stores and not state.is_executing:
        action = StartAction.NOTHING
    if action is StartAction.NOTHING:
        host.noop(f"{service.title} is running")
        return
    report_change(action.value.format(service.title))
    if state.is_executing and not observed.running:
        if not observed.has_data:
            _require_first_start_possible(service, node, was_closed=was_closed)
            yield from service.prepare(hosts, after_others)
        if lack_of_space := service.explain_lack_of_space(host.name, hosts):
            raise OperationError(lack_of_space)
    verb = "restart" if action is StartAction.RESTART else "start"
    commands = _start_and_wait_if_reachable(
        service, hosts, observed, verb, needs_stores=needs_stores_to_wait
    )
    yield from track_until_ready(node, commands)


def _choose_start_action(
    service: ServiceLifecycle[Node, Observed],
    node: Node,
    observed: Observed,
    *,
    restart_follows: bool,
) -> StartAction:
    action = service.choose_start_action(observed, service.needs_restart(observed, node))
    if restart_follows or action is StartAction.RESTART:
        return action
    # No rolling restart will take care of it, so treat it as if it were up to date.
    return service.choose_start_action(observed, False)


def _require_first_start_possible(
    service: ServiceLifecycle[Node, Observed], node: Node, *, was_closed: bool
) -> None:
    """Refuse to start a service without data if the plan counted on data, or has no archive."""
    if was_closed:
        raise OperationError(empty_volumes_error_message(host.name))
    if not node.is_software_known:
        raise OperationError(
            f"{host.name}: {service.title} has no data, and its first start needs Kafka's "
            "archive: download it, then run again"
        )


def _start_and_wait_if_reachable(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    observed: Observed,
    verb: str,
    needs_stores: bool,
) -> Commands:
    start, _wait = service.start_and_wait(hosts[host.name], verb)
    yield start
    yield from _wait_if_reachable(service, hosts, observed, needs_stores)


def _wait_if_reachable(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    observed: Observed,
    needs_stores: bool = False,
) -> Commands:
    """Wait until this host's service serves, unless the readiness check cannot reach it.

    A deploy that writes no configuration, such as unlock, starts a service with the ports and
    keystores that the host has. The check uses the declared ones, also those of the services that
    were started before.
    """
    node = hosts[host.name]
    unchecked = get_unchecked_services()
    _start, wait = service.start_and_wait(node, "start")
    is_reachable = observed.is_queryable and service.has_declared_port(observed, node)
    follows_unchecked_service = bool(unchecked.keys() - {service.title})
    if state.is_executing and (not is_reachable or follows_unchecked_service):
        started = service.observe_host_state(host.name, hosts, now=True)
        if started.running and started.configuration != service.expected_start_digests(node):
            unchecked.setdefault(service.title, set()).add(host.name)
            add_next_step(
                f"{service.title} runs, but was not waited for, as the declared ports or "
                "keystores are not on the hosts yet: strongbox run site"
            )
            return
        if needs_stores and not started.is_queryable:
            unchecked.setdefault(service.title, set()).add(host.name)
            add_next_step(
                f"{service.title} on {host.name} was not waited for, as a keystore or truststore "
                "is missing: strongbox run site"
            )
            return
    yield wait


def advise_revoking_predecessor(hostname: str) -> None:
    """Have the run end with the last step of a replacement. Call it when a server joins empty."""
    add_next_step(
        f"if {hostname} replaces a host or disk, revoke the former certificates: strongbox revoke "
        f"-i INVENTORY --host {hostname} --superseded"
    )


def _bring_up(service: ServiceLifecycle[Node, Observed], node: Node, verb: str) -> Commands:
    """Start or restart this host's service, and wait until it is ready."""
    return track_until_ready(node, service.start_and_wait(node, verb))


def _wait_until_ready(service: ServiceLifecycle[Node, Observed], node: Node) -> Commands:
    """Wait until this host's service, which is already starting, is ready."""
    _start, wait = service.start_and_wait(node, "start")
    return track_until_ready(node, [wait])


@operation()
def restart_if_outdated(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    of: Collection[str] = (),
    turn: int = 0,
) -> Commands:
    """Restart this host's service if it runs with a configuration other than the declared one.

    Refuses, before anything is stopped, if the health check fails.

    + of: the hosts that are outdated, or may become so; each call restarts at most one of them
    + turn: the position in the rolling restart that this call handles, from 0
    """
    if of and service.host_at_restart_position(hosts, of, turn) != host.name:
        host.noop("another host restarts in this step")
        return
    require_safe_to_stop = partial(service.require_safe_to_stop, host.name, hosts)
    yield from _restart_commands(service, hosts, require_safe_to_stop, has_turn=bool(of))


@operation()
def restart_in_batch(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    rounds: BatchSchedule,
    step: int,
) -> Commands:
    """Restart this host's service, if it is outdated, together with the others of its batch.

    Refuses, before anything is stopped, if the cluster cannot do without the whole batch.

    + step: the index of the batch in *rounds*
    """
    if host.name not in rounds.hosts_in_step(step):
        host.noop("other hosts restart in this step")
        return
    require_safe_to_stop = partial(rounds.require_safe_to_stop, step)
    yield from _restart_commands(service, hosts, require_safe_to_stop, has_turn=True)


def _restart_commands(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    require_safe_to_stop: Callable[[], None],
    has_turn: bool,
) -> Commands:
    """Restart this host's service if it is still outdated, and the health check passes."""
    node = hosts[host.name]
    observed = service.observe_fresh_if_change_due(
        node, due=lambda cached: service.needs_restart(cached, node)
    )
    if not service.needs_restart(observed, node):
        yield from _bring_up_if_not_serving(service, node, observed, has_turn=has_turn)
        return
    if state.is_executing:
        # Not during planning, when other nodes may be down that are started before this turn.
        require_safe_to_stop()
    elif service.choose_start_action(observed, True) is StartAction.RESTART:
        host.noop(f"{service.title} was already restarted, because it was not ready")
        return
    report_change("its configuration changed")
    yield from _bring_up(service, node, "restart")


def _bring_up_if_not_serving(
    service: ServiceLifecycle[Node, Observed], node: Node, observed: Observed, *, has_turn: bool
) -> Commands:
    """Start or wait for a service that turns out to need no restart when its turn comes."""
    action = StartAction.NOTHING
    # A service in a crash loop may have crashed again since it was left for its turn. One that was
    # stopped on purpose meanwhile stays down.
    if has_turn and state.is_executing and (observed.running or observed.under_way):
        action = service.choose_start_action(observed, False)
    if action is StartAction.NOTHING and is_awaited(node):
        action = StartAction.WAIT if observed.running else StartAction.START
    if action is StartAction.NOTHING:
        host.noop(f"{service.title} runs with the declared configuration")
        return
    report_change(action.value.format(service.title))
    yield from _bring_up(service, node, "start")


@operation()
def restart_without_health_check(service: ServiceLifecycle[Node, Observed], node: Node) -> Commands:
    """Restart this host's service without a health check. For when the nodes no longer trust each
    other.
    """
    report_change(f"restart {service.title}")
    yield from service.start_and_wait(node, "restart")


@operation()
def ensure_keystores_loaded(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    stores_change: bool,
    find_mismatch: FindCertificateMismatch,
) -> Commands:
    """Wait until this host's service uses the keystores and truststores on disk.

    Kafka reports whether it does, or why not. For ZooKeeper only the ports show it: a server that
    presents old certificates is restarted, if the health check allows.

    + stores_change: this run writes new keystores or truststores on this host
    """
    node = hosts[host.name]
    if is_awaited(node):
        report_change(StartAction.WAIT.value.format(service.title))
        yield from _bring_up(service, node, "start")
    observed = service.observe_fresh_if_change_due(
        node, due=lambda cached: not cached.has_current_keystores
    )
    must_load = not observed.has_current_keystores
    if not state.is_executing:
        # A restart, which comes before this step, loads them too.
        must_load = (must_load or stores_change) and not service.needs_restart(observed, node)
    if not observed.running or not must_load:
        if state.is_executing and observed.silent:
            report_change(StartAction.WAIT.value.format(service.title))
            yield from _wait_until_ready(service, node)
        else:
            host.noop(f"{service.title} uses the certificates on disk")
        return
    # The service may load them by itself before this step.
    text = f"wait until {service.title} has loaded the new certificates"
    report_change(Change(text, depends_on_run=not state.is_executing))
    # A service that is still starting loads them by itself; a restart would make it begin again.
    patience_s = node.settings.start_timeout_s if observed.silent else RELOAD_TIMEOUT_S
    if service.reloads_keystores:
        digest_command = keystores_digest_command(node)
        yield wait_for_keystore_reload_command(node.layout.service, digest_command, patience_s)
        if observed.silent:
            yield from _wait_until_ready(service, node)
    else:
        yield from _restart_unless_certificates_served(service, hosts, find_mismatch, patience_s)


def _restart_unless_certificates_served(
    service: ServiceLifecycle[Node, Observed],
    hosts: Mapping[str, Node],
    find_mismatch: FindCertificateMismatch,
    patience_s: float,
) -> Commands:
    """Wait until this host's ports present the certificates on disk; if they do not, restart."""
    node = hosts[host.name]
    unit = node.layout.service
    yield StringCommand(":")  # planning stops here; the rest runs only during execution
    with track_wait_status(f"{unit} to load the new certificates"):
        difference = find_mismatch(host.name, patience_s)
    if difference:
        service.require_safe_to_stop(host.name, hosts)
        host.log(
            f"restarting {service.title}, because it did not load its new certificates: "
            f"{difference}",
            logger.warning,
        )
        yield from _bring_up(service, node, "restart")
        difference = find_mismatch(host.name, RELOAD_TIMEOUT_S)
    if difference:
        # Its start recorded that it uses the stores. Clear that, so that the next run checks again.
        yield record_loaded_keystores_command(unit, digest=":")
        raise OperationError(
            f"{host.name}: {difference}, even after a restart: check the logs in "
            f"{node.layout.logs} and whether another process has that port (ss -ltnp), then run "
            "again"
        )
    yield record_loaded_keystores_command(unit, digest=keystores_digest_command(node))


def decide_next_migration_phase(find: Callable[[], Next | str]) -> Next:
    """Return the phase of a migration or takeover that this run will reach, the same for every
    host.

    :param find: returns the phase, or the reason why there is none.
    :raises OperationError: if there is no next phase, or not yet.
    """

    def decide_and_log() -> Next:
        goal = find()
        if isinstance(goal, str):
            raise OperationError(f"{goal}. Nothing was changed")
        logger.info(f"after this run: {goal.meaning}")
        return goal

    return once_per_run("next phase", decide_and_log)


@operation()
def wait_until_migration_phase_done(problem: Callable[[], str], timeout_s: float) -> Commands:
    """Wait until the current phase of the cluster's migration is complete.

    + problem: returns what is still missing, or an empty string
    + timeout_s: how long to wait
    """
    if state.is_executing:
        missing = poll_until_no_problem(problem, timeout_s, "the phase to be complete")
        if missing:
            raise OperationError(
                f"{missing}. Run again, or roll back: --data migrate_rollback=True"
            )
    host.noop("the phase is complete")
    yield from ()
