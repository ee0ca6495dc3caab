"""Selects the broker through which a cluster-wide change is made, and confirms it on all of them.

Each broker serves from its own copy of the ACLs, quotas, topics and SCRAM credentials, and keeps
that copy while it is cut off from the controllers or ZooKeeper. To the other brokers it then looks
like one that is down, so each is asked through its own host.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol

import gevent
from pyinfra import host, inventory, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.call_format import NEW_HOST, NoResponseError
from strongbox.engine.changes import report_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.fact_cache import get_prefetched
from strongbox.engine.host_calls import HostCall, advise_making_reachable, host_call
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.engine.wait_status import track_wait_status
from strongbox.operator_io.change import Change
from strongbox.operator_io.suggested_commands import format_option
from strongbox.operator_io.text import escape_unprintable
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.services.host.own_broker import (
    PROPAGATION_S,
    BrokerReport,
    BrokerState,
    count_lost_peers,
    select_current_reports,
)

#: Waits up to the given seconds for a change; returns a line for each host that may lack it.
Confirmation = Callable[[int], list[str]]
_RANKING_S = 75


class _QueryHosts(Protocol):
    """`query_hosts_of_run`, or its equivalent outside a deploy."""

    def __call__[T](
        self, names: Iterable[str], read: Callable[[Any], T], /
    ) -> dict[str, T | NoResponseError]: ...


def query_hosts_of_run[T](
    names: Iterable[str], ask_host: Callable[[Any], T]
) -> dict[str, T | NoResponseError]:
    """Query hosts concurrently, also those outside --limit; return each result or error by name."""

    def query(of: Any) -> T | NoResponseError:
        try:
            return ask_host(of)
        except NoResponseError as error:
            return error

    greenlets = {name: gevent.spawn(query, inventory.get_host(name)) for name in names}
    return {name: greenlet.get() for name, greenlet in greenlets.items()}


def make_ranking_call(connection: ServerConnection) -> HostCall[int]:
    """Return the call with which `rank_brokers` tests a broker. A deploy may prefetch it."""
    return host_call(count_lost_peers, connection).within(_RANKING_S)


def rank_brokers(query: _QueryHosts, connections: Mapping[str, ServerConnection]) -> list[str]:
    """Return the brokers' names, those that are cut off or down last.

    If the first one is fully connected, the order is kept and no other host is contacted.
    """

    def count_on(of: Any) -> int:
        call = make_ranking_call(connections[of.name])
        earlier = get_prefetched(call, of.name)
        return call.run_on(of) if earlier is None else earlier

    names = [*connections]
    if len(names) < 2 or (lost := query(names[:1], count_on))[names[0]] == 0:
        return names
    lost |= query(names[1:], count_on)
    counts = {name: count for name, count in lost.items() if isinstance(count, int)}
    return sorted(names, key=lambda name: counts.get(name, math.inf))


def select_broker_of_run(names: Iterable[str], connect: Callable[[str], ServerConnection]) -> str:
    """Return the broker through which this run makes changes; empty if --limit excludes all."""
    allowed = [*filter(is_host_in_limit, names)]
    ranked = once_per_run(
        f"ranking of {allowed}",
        lambda: rank_brokers(query_hosts_of_run, {name: connect(name) for name in allowed}),
    )
    return next(iter(ranked), "")


def query_unconfirmed_brokers(
    query: _QueryHosts, names: Iterable[str], make_call: Callable[[str], HostCall[BrokerReport]]
) -> dict[str, BrokerReport | NoResponseError]:
    """Ask each broker through its own host; return those that are neither current nor stopped.

    Current ones are returned too if all of them are cut off, and so is one that reports an
    unconfirmed broker outside the inventory.
    """

    def is_confirmed(name: str, reply: BrokerReport | NoResponseError) -> bool:
        if isinstance(reply, BrokerReport):
            return reply.state in (BrokerState.CURRENT, BrokerState.STOPPED)
        return is_new_host_error(make_call(name), reply)

    replies = query(names, lambda of: make_call(of.name).run_on(of))
    unconfirmed = {name: reply for name, reply in replies.items() if not is_confirmed(name, reply)}
    current = select_current_reports(replies)
    if all(reply.is_cut_off for reply in current.values()):
        return unconfirmed | current
    for name, reply in current.items():
        if reply.unlisted:
            return unconfirmed | {name: reply}
    return unconfirmed


def is_new_host_error(call: HostCall[Any], error: NoResponseError) -> bool:
    """Return whether a call failed because its host was never set up, and so has no service."""
    return _get_reason(error) == str(call.parse_result(NEW_HOST))


def _get_reason(reply: BrokerReport | NoResponseError) -> str:
    return " ".join(getattr(reply, "reason", str(reply)).split())


def _describe_current_broker(what: str, name: str, report: BrokerReport) -> str:
    if report.is_cut_off:
        return (
            f"{name} has {what}, but does not reach the controllers or ZooKeeper, which may have "
            f"another state ({_get_reason(report)}): check that they run and that it can connect "
            "to them, then run again"
        )
    return (
        f"{name} lists live brokers that are not in the inventory and have not confirmed {what} "
        f"({escape_unprintable(', '.join(report.unlisted))}): run `git pull` if this folder is out "
        "of date, or else add them to the inventory or stop them, then run again"
    )


def describe_unconfirmed_brokers(
    what: str, replies: Mapping[str, BrokerReport | NoResponseError], skip_option: str
) -> list[str]:
    """Return a line with the cause and the fix for each of `query_unconfirmed_brokers`."""
    # A controlled shutdown would wait five minutes for the controllers.
    stop = (
        "or, if all other brokers are in sync, stop it (sudo systemctl stop --no-block kafka; sudo "
        "systemctl kill -s KILL kafka)"
        if len(replies) == 1
        else "but stop several brokers only if you accept an outage"
    )
    lines = []
    for name, reply in replies.items():
        if isinstance(reply, BrokerReport) and reply.state is BrokerState.CURRENT:
            lines.append(_describe_current_broker(what, name, reply))
            continue
        if isinstance(reply, NoResponseError):
            cause = f"its host could not be asked ({_get_reason(reply)})"
            cause += advise_making_reachable(reply)
        elif reply.state is BrokerState.OUTDATED:
            cause = (
                "it still has the previous state: reconnect it to the controllers or ZooKeeper, "
                f"{stop}"
            )
        else:
            cause = (
                f"it runs but gave no answer ({_get_reason(reply)}): check its server.log and its "
                f"connection to the controllers or ZooKeeper, {stop}"
            )
        lines.append(
            f"{name} has not confirmed {what}, as {cause}, then run again. If no client can reach "
            f"it, add {skip_option}"
        )
    return lines


def confirm_on_brokers_of_run(
    what: str,
    names: Iterable[str],
    make_call: Callable[[str, int], HostCall[BrokerReport]],
    wait_s: int,
) -> list[str]:
    """Return a line for each broker that may lack a change. Call on `select_broker_of_run`.

    :param make_call: takes a broker's name and the seconds to wait.
    """
    skipped = get_run_options().absent
    asked = [name for name in names if name not in skipped]
    current: dict[str, BrokerReport] = {}
    if not state.is_executing:
        # This broker is the best connected one only within --limit.
        first = [name for name in asked if name == host.name or not is_host_in_limit(name)]
        reports = query_hosts_of_run(first, lambda of: make_call(of.name, 0).run_on(of))
        current = select_current_reports(reports)
        if not current:  # the run has yet to make the change
            return []

    def query(names: Iterable[str], read: Callable[[Any], Any]) -> dict[str, Any]:
        return current | query_hosts_of_run([name for name in names if name not in current], read)

    replies = query_unconfirmed_brokers(query, asked, lambda broker: make_call(broker, wait_s))
    lagging = replies.keys() - select_current_reports(replies).keys()
    option = format_option("skip_hosts", ",".join(sorted({*skipped, *lagging})))
    return describe_unconfirmed_brokers(what, replies, option)


def require_confirmations(
    confirmations: Sequence[Confirmation], deferred: list[Confirmation] | None = None
) -> None:
    """Have the run fail unless the changes are confirmed, also those that an earlier run made.

    :param deferred: if given, they are only added to it. The deploy passes it to this function
        later, so that one cut-off broker does not keep further changes from the others.
    """
    if deferred is not None:
        deferred.extend(confirmations)
    elif confirmations:
        _confirm_changes(name="Kafka: confirmation by every host", confirmations=confirmations)


@operation()
def _confirm_changes(confirmations: Sequence[Confirmation]) -> Commands:
    lines: list[str] = []
    with track_wait_status("every broker to confirm"):
        for confirm in confirmations:
            lines += confirm(PROPAGATION_S if state.is_executing and not lines else 0)
    if not lines:
        host.noop("no confirmation is missing")
        return
    if state.is_executing:
        raise OperationError("\n".join(lines))
    report_changes([Change(line, depends_on_run=True) for line in lines])
    yield StringCommand(":")  # counts as drift
