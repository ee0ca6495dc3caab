"""Carries out a planned partition reassignment, and finishes what a killed run left behind."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from typing import Any

import gevent

from strongbox.engine.long_run import Progress, admit_urgent_runs, may_urgent_run_be_active
from strongbox.engine.wait_status import track_wait_status
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    Transport,
    describe_log_dirs_request,
    metadata_request,
    parse_log_dirs,
    parse_metadata,
)
from strongbox.protocol.polling import poll
from strongbox.roles.moves import admin_client
from strongbox.roles.moves.admin_client import (
    BrokerRelay,
    LeftoverThrottles,
    fetch_assignment,
    list_reassignments,
)
from strongbox.roles.moves.plan import (
    TopicPartition,
    find_added_replicas,
    select_next_reassignments,
)
from strongbox.roles.moves.reassignment_assessment import (
    NO_LEADER,
    DesiredPlacement,
    MoveAssessment,
    find_moves_between_log_dirs,
    format_partition_count,
    sum_bytes_by_broker,
)

_PAUSE_S, _PROGRESS_INTERVAL_S = 1.0, 30.0
# Long enough for a broker restart or a controller failover.
_PATIENCE_S = 300.0
_STOP_DETECTION_S = 60.0  # until the cluster notices that a broker was stopped
FAILURE_DETECTION_S = 30.0  # until the cluster notices that a broker has crashed


class _Patience:
    """Limits how long requests may keep failing.

    The time counts from the first failure, which may itself take minutes if the connection was
    lost.
    """

    def __init__(self, limit_s: float = _PATIENCE_S) -> None:
        self._limit_s = limit_s
        self._deadline = 0.0
        self.failures = 0  # since the last success

    def record_success(self) -> None:
        self.failures = 0

    def record_failure(self, error: ProtocolError) -> None:
        """Count a failure, and raise its error if the time is up."""
        self.failures += 1
        if self.failures == 1:
            self._deadline = time.monotonic() + self._limit_s
        elif time.monotonic() >= self._deadline:
            raise error


def retry_broker_request[T](act: Callable[[], T], for_s: float = _PATIENCE_S) -> T:
    """Call *act* until it raises no ProtocolError, and return its result.

    :raises ProtocolError: if it still fails *for_s* seconds after the first failure, which may
        itself take minutes if the connection was lost.
    """
    patience = _Patience(for_s)
    with track_wait_status("the brokers to answer") as wait:
        while True:
            try:
                return act()
            except ProtocolError as error:
                wait.condition = f"the brokers to answer: {error}"
                patience.record_failure(error)
            if patience.failures > 1:  # the first failure is retried at once
                gevent.sleep(_PAUSE_S)


def execute_reassignment(
    relay: BrokerRelay, found: MoveAssessment, host: Any = None
) -> Iterator[str]:
    """Throttle and reassign the partitions, then lift the throttle, yielding progress messages.

    :param host: the relay's host. With it, urgent runs are admitted while data is copied.
    :raises ProtocolError: if brokers refuse, or there is no progress for minutes.
    """
    desired = found.wanted

    def prepare_brokers() -> None:
        admin_client.set_brokers_cordoned(relay, found.seen, desired.draining)
        if desired.old:  # a run in the opposite direction may have been killed
            admin_client.set_brokers_cordoned(
                relay, found.seen, {*found.left.closed} - {*desired.draining}, closed=False
            )
        admin_client.alter_topic_configs(relay.transport_to(found.seen.controller), found.settings)
        admin_client.set_replication_throttle(relay, found.seen, found.goal, desired.rate)
        admin_client.alter_replica_log_dirs(relay, found.seen, found.target_log_dirs)

    def clean_up() -> None:
        observed = fetch_assignment(relay)
        admin_client.clear_replication_throttle(
            relay, observed, admin_client.find_leftover_throttles(relay, observed)
        )
        # Uncordon drained brokers, so that they are ordinary ones if they ever rejoin.
        admin_client.set_brokers_cordoned(relay, observed, desired.draining, closed=False)

    while found.has_pending_moves:
        retry_broker_request(prepare_brokers)
        with admit_urgent_runs(host) if host else nullcontext():
            yield from _run_reassignments(relay, found, host)
            yield from _wait_for_log_dir_moves(relay, found)
        found = retry_broker_request(partial(_plan_moves_for_new_partitions, relay, desired))
        if not found.goal:
            break
    retry_broker_request(clean_up)


def _plan_moves_for_new_partitions(relay: BrokerRelay, desired: DesiredPlacement) -> MoveAssessment:
    """Plan moves for partitions that still have a replica on a broker being drained, or have
    replicas only on brokers that hold extra replicas, which do not count towards the replication
    factor.

    Topics created during the run can land there if Kafka cannot cordon brokers.
    """
    observed, draining, extra_replica_brokers = (
        fetch_assignment(relay),
        {*desired.draining},
        {*desired.extra_replica_brokers},
    )
    late = {
        name
        for name, item in observed.partitions.items()
        if not draining.isdisjoint(item.replicas) or {*item.replicas} <= extra_replica_brokers
    }
    goal = desired.compute_target_replicas(observed) if late else {}
    goal = {name: goal[name] for name in late & goal.keys()}
    return MoveAssessment(desired, observed, goal, LeftoverThrottles((), (), ()))


def _run_reassignments(relay: BrokerRelay, assessment: MoveAssessment, host: Any) -> Iterator[str]:
    """Reassign the partitions a few at a time, yielding progress, then elect preferred leaders."""
    desired, observed, pending = assessment.wanted, assessment.seen, dict(assessment.goal)
    partitions, controller = observed.partitions, observed.controller
    moving: Mapping[TopicPartition, Sequence[int]] = observed.moving
    total = sum(assessment.incoming_bytes_by_broker.values()) or 1
    progress = Progress(time.monotonic())
    patience = _Patience()
    while pending or moving:
        wait_note = ""
        try:
            ask = relay.transport_to(controller)
            moving, _ = list_reassignments(ask)
            batch = select_next_reassignments(
                pending, partitions, moving, desired.rate, assessment.written, observed.leaders
            )
            # An unlock waits until its broker is in sync, which new replicas would keep preventing.
            if batch and may_urgent_run_be_active(host):
                batch, wait_note = [], "; waiting for another run to end"
            admin_client.alter_reassignments(ask, {name: pending[name] for name in batch})
            for name in batch:
                del pending[name]
            moving = moving or dict.fromkeys(batch, ())
            _check_moves_can_finish(ask, desired, moving)
            patience.record_success()
        except ProtocolError as error:
            patience.record_failure(error)
            wait_note = f"; waiting: {error}"
            controller = _find_controller_address(relay) or controller
        now = time.monotonic()
        if progress.is_report_due(now):
            rest = sum_bytes_by_broker(
                observed, [*find_added_replicas(pending, partitions).items(), *moving.items()]
            )
            copied = progress.report(now, 1 - sum(rest.values()) / total, "copied")
            yield (
                f"{copied}; {len(pending) + len(moving)} "
                f"partitions to go, {len(moving)} of them in progress{wait_note}"
            )
        gevent.sleep(_PAUSE_S)
    retry_broker_request(
        lambda: admin_client.elect_preferred_leaders(
            relay.transport_to(_find_controller_address(relay) or controller), assessment.goal
        )
    )


def _check_moves_can_finish(
    ask: Transport, desired: DesiredPlacement, moving: Mapping[TopicPartition, Sequence[int]]
) -> None:
    """Raise ProtocolError if a receiving broker has stopped, or a moving partition has no
    leader.
    """
    cluster_metadata = parse_metadata(
        ask(metadata_request(sorted({name.topic for name in moving})))
    )
    receivers = {id_ for broker_ids in moving.values() for id_ in broker_ids}
    if stopped := receivers - cluster_metadata.brokers.keys() - {*desired.draining}:
        if_lost = ". If the broker is lost, --data move_off=HOST decommissions it"
        raise ProtocolError(
            f"{desired.format_broker_names(stopped)} stopped while it was receiving partitions: "
            f"start it and run again{'' if desired.old else if_lost}"
        )
    offline = {
        TopicPartition(item.topic, item.number)
        for item in cluster_metadata.partitions
        if item.leader < 0
    }
    if leaderless := sorted(offline & moving.keys()):
        raise ProtocolError(f"{abbreviate(leaderless)}: {NO_LEADER}")


def _wait_for_log_dir_moves(relay: BrokerRelay, assessment: MoveAssessment) -> Iterator[str]:
    """Wait for the replicas that move between a broker's disks, yielding progress messages."""
    last_progress = last_report = time.monotonic()
    for id_ in assessment.target_log_dirs:
        left = find_moves_between_log_dirs(assessment, id_)
        while left:
            ask = relay.transport_to(assessment.seen.addresses[id_])
            dirs = retry_broker_request(
                lambda ask=ask: parse_log_dirs(ask(describe_log_dirs_request()))  # type: ignore[misc]
            )
            current_dirs = {
                TopicPartition(*key): item.path for item in dirs for key in item.partitions
            }
            left = {
                name: path for name, path in left.items() if current_dirs.get(name, path) != path
            }
            if any(item.incoming_bytes for item in dirs):
                last_progress = time.monotonic()
            elif left and time.monotonic() > last_progress + _PATIENCE_S:
                raise ProtocolError(
                    f"{assessment.wanted.format_broker_names([id_])} stopped copying "
                    f"{abbreviate(sorted(left))} to {', '.join(sorted({*left.values()}))}: check "
                    "that broker's server.log, check the target disk for errors and free space, "
                    "then run again"
                )
            if left and time.monotonic() > last_report + _PROGRESS_INTERVAL_S:
                last_report = time.monotonic()
                yield f"{format_partition_count(len(left))} still moving to another disk"
            gevent.sleep(_PAUSE_S)


def _find_controller_address(relay: BrokerRelay) -> str:
    try:
        return fetch_assignment(relay).controller
    except ProtocolError:
        return ""


def finish_broker_decommission(relay: BrokerRelay, wanted: DesiredPlacement) -> Iterator[str]:
    """Wait until the drained brokers are down, move any new partitions off them, and unregister
    them.
    """
    with track_wait_status("the stopped brokers to leave the cluster"):
        for _ in poll(_STOP_DETECTION_S, _PAUSE_S, gevent.sleep):
            observed = retry_broker_request(partial(fetch_assignment, relay))
            running = {*observed.addresses} & {*wanted.draining}
            if not running:
                break
        else:
            raise ProtocolError(
                f"{wanted.format_broker_names(running)}: Kafka is still running, and this run "
                "could not stop it: stop and disable it there (sudo systemctl disable --now "
                "kafka), and run again"
            )
    late_moves = retry_broker_request(partial(_plan_moves_for_new_partitions, relay, wanted))
    if late_moves.goal:
        yield from execute_reassignment(relay, late_moves)
    if wanted.registers:
        to_controller = relay.transport_to(observed.controller)
        for id_ in wanted.draining:
            retry_broker_request(partial(admin_client.unregister_broker, to_controller, id_))
    hint = "" if wanted.old else ": remove it from the inventory"
    yield f"{wanted.format_broker_names(wanted.draining)} has left the cluster{hint}"


def cancel_moves_and_clear_throttles(relay: BrokerRelay) -> Iterator[str]:
    """Cancel the reassignments in progress, and lift throttles and cordons. Finished moves stay."""
    initial = retry_broker_request(partial(fetch_assignment, relay))

    def try_cancel() -> None:
        current = fetch_assignment(relay)
        ask = relay.transport_to(current.controller)
        moving, _ = list_reassignments(ask)
        if moving:
            admin_client.alter_reassignments(ask, dict.fromkeys(moving))
            raise ProtocolError(
                "Kafka has not cancelled the reassignments after several minutes: check the active "
                "controller's log, then run again"
            )
        # A move between disks is cancelled by assigning the replica to its current directory.
        current_dirs = {
            id_: {TopicPartition(*key): item.path for item in log_dirs for key in item.partitions}
            for id_, log_dirs in current.folders.items()
            if any(item.incoming_bytes for item in log_dirs)
        }
        admin_client.alter_replica_log_dirs(relay, current, current_dirs)
        leftovers = admin_client.find_leftover_throttles(relay, initial)
        admin_client.clear_replication_throttle(relay, initial, leftovers)
        admin_client.set_brokers_cordoned(relay, initial, leftovers.closed, closed=False)

    retry_broker_request(try_cancel)
    yield f"reassignment cancelled: {format_partition_count(len(initial.moving))}"
