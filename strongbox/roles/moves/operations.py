"""The pyinfra operations that reassign partitions and remove drained brokers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import is_host_lock_lost
from strongbox.engine.host_calls import host_call
from strongbox.engine.long_run import reconnect_if_lost
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.run_options import SessionError
from strongbox.operator_io.change import Change
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.codec import ProtocolError
from strongbox.roles.moves import admin_client, executor, reassignment_assessment
from strongbox.roles.moves.admin_client import BrokerRelay, RelayHost
from strongbox.roles.moves.host.kafka_request_relay import relay_requests
from strongbox.roles.moves.host.unit_state import is_stopped_and_disabled
from strongbox.roles.moves.plan import LITTLE, TOLERATED
from strongbox.roles.moves.reassignment_assessment import DesiredPlacement
from strongbox.roles.moves.replication_precheck import replicate_test_topic

_LIMIT_S = 300
_BALANCED = (
    f"nothing to move: every broker and disk is within {TOLERATED:.0%} or {LITTLE >> 20} MiB of "
    "its share of the data, or no partition's move would bring it closer"
)


def make_kafka_request_relay(name: str, connection: ServerConnection) -> BrokerRelay:
    """Return a relay that sends Kafka requests through the named host.

    :param connection: how that host connects to the brokers.
    """

    def run(frames: dict[str, list[bytes]]) -> list[list[bytes] | str]:
        call = host_call(relay_requests, connection, frames).within(_LIMIT_S)
        reconnect_if_lost(relay_host := inventory.get_host(name))
        try:
            return call.run_on(relay_host)
        except HostCallError as error:
            raise ProtocolError(
                f"{name} could not query the brokers: {error.reason}. Check that host and the SSH "
                "connection to it, then run again"
            ) from None

    return BrokerRelay(RelayHost(run), connection.servers, old=not connection.uses_tls)


def _run_and_log_progress(state: Any, host: Any, lines: Callable[[], Iterator[str]]) -> bool:
    """Log each progress message of a generator; return False if it fails or the run loses its lock
    on the cluster.

    For FunctionCommand: pyinfra passes ``state`` and ``host`` by these names, and takes False as a
    failure.
    """
    try:
        for line in lines():
            host.log(line)
            reconnect_if_lost(host)
            if is_host_lock_lost(host):
                raise ProtocolError(
                    "this run's lock is gone, so another run may be active: make sure that none "
                    "is, then run again"
                )
    except (ProtocolError, SessionError) as error:
        host.log(str(error), logger.error)
        return False
    return True


@operation()
def reassign_partitions(ask: BrokerRelay, wanted: DesiredPlacement) -> Commands:
    """Reassign partitions, so that the brokers' load is even and decommissioned ones are empty."""
    try:
        assessment = executor.retry_broker_request(
            partial(reassignment_assessment.assess_reassignment, ask, wanted),
            executor.FAILURE_DETECTION_S,
        )
    except ProtocolError as error:
        raise OperationError(
            f"the brokers could not report the partition assignment: {error}"
        ) from None
    if refused := reassignment_assessment.find_reassignment_problems(assessment):
        raise OperationError("\n    ".join([*refused, "Nothing was changed."]))
    if not (assessment.has_pending_moves or assessment.left.brokers or assessment.left.topics):
        if should_print_changes() and not wanted.draining:
            logger.info(f"{host.print_prefix}{_BALANCED}")
        host.noop("no partition needs to be reassigned")
        return
    if should_print_changes():
        for line in reassignment_assessment.format_reassignment_plan(assessment):
            logger.info(f"{host.print_prefix}{line}")
    for line in reassignment_assessment.list_lower_replication_factors(assessment):
        report_change(Change(line, is_notable=True, is_cluster_wide=True))
    report_change("move partitions")
    move = partial(executor.execute_reassignment, ask, assessment, inventory.get_host(host.name))
    yield FunctionCommand(_run_and_log_progress, (move,), {})


@operation()
def run_broker_replication_test(ask: BrokerRelay, wanted: DesiredPlacement) -> Commands:
    """Test that every broker can replicate from every other one."""
    report_change("replicate an empty test partition from each broker to all others")
    yield FunctionCommand(_run_and_log_progress, (partial(replicate_test_topic, ask, wanted),), {})


@operation()
def cancel_all_reassignments(ask: BrokerRelay) -> Commands:
    """Cancel all partition reassignments in progress."""
    report_change("cancel the reassignments in progress")
    yield FunctionCommand(
        _run_and_log_progress, (partial(executor.cancel_moves_and_clear_throttles, ask),), {}
    )


@operation()
def stop_and_disable_service(unit: str) -> Commands:
    """Stop and disable the systemd service of a decommissioned host."""
    with suppress(HostCallError):  # stopping it again does no harm
        if host_call(is_stopped_and_disabled, unit).run_on(host):
            host.noop("the service is stopped")
            return
    report_change("stop and disable the service")
    yield StringCommand(f"systemctl disable --quiet --now {unit}.service")


@operation()
def unregister_drained_brokers(ask: BrokerRelay, wanted: DesiredPlacement) -> Commands:
    """Remove the drained and stopped brokers from the cluster."""
    if wanted.registers:
        with suppress(ProtocolError):  # Kafka 3.9 cannot list registered brokers
            if admin_client.fetch_registered_brokers(ask).isdisjoint(wanted.draining):
                host.noop("the brokers are already unregistered")
                return
    report_change(
        Change(
            f"remove {wanted.format_broker_names(wanted.draining)} from the cluster",
            is_destructive=True,
            is_cluster_wide=True,
            approved_by=("adopt_replace" if wanted.old else "move_off",),
        )
    )
    yield FunctionCommand(
        _run_and_log_progress, (partial(executor.finish_broker_decommission, ask, wanted),), {}
    )
    if state.is_executing and not wanted.old:
        add_next_step("save the audit log and erase the disks: strongbox help scaling")
        add_next_step(f"remove {wanted.format_broker_names(wanted.draining)} from the inventory")
        add_next_step("then revoke its certificates: strongbox run site")
