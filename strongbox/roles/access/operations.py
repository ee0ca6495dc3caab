"""pyinfra operations that apply the declared topics, ACLs and quotas, and report differences."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import filterfalse
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.approval import list_texts_approved_for_host
from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_changes, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import fail_operation, lock_holder_pid
from strongbox.engine.host_calls import CallCommand, HostCall, host_call
from strongbox.engine.next_steps import add_next_step, fail_at_end
from strongbox.engine.run_options import (
    get_run_options,
    is_on_command_line,
    is_planned_before_site_has_run,
)
from strongbox.operator_io.change import Change
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.acl_declarations import describe_how_to_keep_acls
from strongbox.roles.access.acl_format import _list_access_changes
from strongbox.roles.access.encryption_rules import is_encryption_rule
from strongbox.roles.access.host.acl_propagation import UnconfirmedBrokers, wait_for_acls
from strongbox.roles.access.host.reconcile import (
    AccessDiff,
    AccessListing,
    apply_access,
    compare_access,
    confirm_access,
    list_access,
)
from strongbox.roles.access.host.usage_log import UsageLog, read_usage_log
from strongbox.roles.access.plan import PARTS, DesiredAccess, ObservedAccess, plan_access_changes
from strongbox.roles.access.settings import PrincipalAcls
from strongbox.services.dynamic_settings import UNDECLARED, describe_topic_setting
from strongbox.services.host.own_broker import BrokerReport

_MAX_REPLICAS_SHOWN, _MAX_SETTINGS_SHOWN = 50, 10
_LABELS = {"acls": "ACLs"}
_KEPT = {
    "topics": "kept",
    "acls": "kept while the old cluster's brokers may enforce them",
    "quotas": "kept, and stay in force until access_complete has 'quotas'",
}
_LONG_S = 60
_LIMIT_S = 3600  # ten thousand ACLs take minutes
_MAX_THROTTLING_S = 365 * 86_400
_MAX_TIMESTAMP = 10**11  # the year 5138
# Not always the one with the other ACLs: the broker that was used for the change may be outdated.
OUTDATED_ACLS_REMEDY = "reconnect or stop the broker that has lost the controllers or ZooKeeper"


def fetch_usage_log(of: Any, file: str) -> UsageLog | None:
    """Return the client usage that the server on host *of* has recorded; None if it records none.

    :raises HostCallError: if it could not be read.
    """
    log = host_call(read_usage_log, file).run_on(of)
    if log and not all(
        0 <= at < _MAX_TIMESTAMP for at in (log.since, *(it.last for it in log.uses))
    ):
        raise HostCallError(f"{file} has an impossible time", host=of.name)
    return log


def fetch_access_diff(name: str, connection: ServerConnection, wanted: DesiredAccess) -> AccessDiff:
    """Have broker *name* compare Kafka's topics, ACLs and quotas with the desired state."""
    call = host_call(compare_access, connection, wanted)
    try:
        return call.within(_LIMIT_S).run_on(inventory.get_host(name))
    except HostCallError as error:
        raise OperationError(
            f"{name}: no broker listed the topics, ACLs and quotas, so nothing was changed: "
            f"{error.reason}; {format_broker_query_remedy(name)}"
        ) from None


def format_broker_query_remedy(name: str) -> str:
    """Return what to do if no broker answered a query from broker *name*."""
    return (
        "check that the brokers are running (strongbox status -i INVENTORY), then run again. If "
        f"{name} is locked, run `strongbox run unlock`, or use another broker: --data "
        f"skip_hosts={name}"
    )


def query_access_listing(of: Any, connection: ServerConnection) -> AccessListing:
    """Return all quotas, SCRAM users and ACLs but encryption rules, queried from host *of*.

    :raises HostCallError: if that host, or every broker, does not respond.
    """
    listing = host_call(list_access, connection).within(_LIMIT_S).run_on(of)
    return replace(listing, acls=frozenset(filterfalse(is_encryption_rule, listing.acls)))


def make_access_change_call(
    connection: ServerConnection,
    wanted: DesiredAccess,
    holder: str = "",
    lasts_s: float = 0,
    approved: Sequence[str] | None = None,
) -> HostCall[None]:
    """Return the call with which a broker applies topics, ACLs and quotas.

    :param holder: from `engine.current_host.lock_holder_pid`; the call stops when that process
        ends.
    :param lasts_s: how long Kafka's throttling is expected to take; extends the time limit.
    :param approved: the texts of the destructive changes that it may make. None allows all.
    """
    limit_s = _LIMIT_S + math.ceil(2 * min(max(lasts_s, 0), _MAX_THROTTLING_S))
    call = host_call(apply_access, connection, wanted, holder, approved)
    return call.within(limit_s)


def find_unconfirmed_brokers(
    of: Any, connection: ServerConnection, wanted: DesiredAccess
) -> UnconfirmedBrokers:
    """Have host *of* wait until the brokers enforce the ACLs, and return those that may not."""
    try:
        reply = host_call(wait_for_acls, connection, wanted).run_on(of)
    except HostCallError:
        return UnconfirmedBrokers(silent=connection.servers)
    return UnconfirmedBrokers(
        [server for server in connection.servers if server in reply.outdated],
        [server for server in connection.servers if server in reply.silent],
    )


def make_access_confirmation_call(
    connection: ServerConnection, wanted: DesiredAccess, wait_s: int
) -> HostCall[BrokerReport]:
    """Return the call with which a host waits until its own broker has *wanted*."""
    return host_call(confirm_access, connection, wanted, wait_s)


def change_access(
    connection: ServerConnection, wanted: DesiredAccess, lasts_s: float = 0
) -> Commands:
    """Yield the command that applies *wanted*. The deploy steps have every broker confirm it."""
    yield CallCommand(make_access_change_call(connection, wanted, lock_holder_pid(host), lasts_s))


@operation()
def sync_topics_acls_quotas(
    connection: ServerConnection,
    wanted: DesiredAccess,
    declared: Mapping[str, PrincipalAcls],
    advise_on_removal: Callable[[Sequence[Acl]], list[str]],
) -> Commands:
    """Create, change and delete topics, ACLs and quotas until they are as declared.

    + declared: access_acls, for the advice on how to keep an ACL
    + advise_on_removal: returns what the operator must do once these ACLs are removed
    """
    try:
        diff = fetch_access_diff(host.name, connection, wanted)
    except OperationError:
        if not is_planned_before_site_has_run():
            raise
        report_changes([Change("the declared topics, ACLs and quotas", depends_on_run=True)])
        yield StringCommand(":")
        return
    if diff.refused:
        raise OperationError("\n".join([*diff.refused, "    Nothing was changed."]))
    removed_acls = [*filterfalse(is_encryption_rule, diff.removed_acls)]
    if removed_acls and should_print_changes():
        logger.info(describe_how_to_keep_acls(removed_acls, declared))
    if diff.changes:
        report_changes(diff.pending)  # raises for a destructive one that was not approved
    if should_print_changes():
        _log_diff(diff)
        _warn_of_undeclared_topic_settings(diff, wanted)
    if diff.absent and (state.is_executing or get_run_options().dry):
        _report_absent_topics(diff.absent)
    if diff.changes:
        holder, approved = lock_holder_pid(host), list_texts_approved_for_host(diff.pending)
        yield CallCommand(
            make_access_change_call(connection, wanted, holder, diff.lasts_s, approved)
        )
        for step in advise_on_removal(diff.removed_acls):
            add_next_step(step)
    if diff.replicas:
        yield FunctionCommand(
            fail_operation, ("everything is as declared except replication factors: see above",), {}
        )
    if not diff.changes and not diff.replicas:
        host.noop("topics, ACLs and quotas are as declared")


@operation()
def _plan_access_of_new_cluster(wanted: DesiredAccess) -> Commands:
    """List all that is declared. For a dry run before the brokers are installed."""
    nothing = ObservedAccess()
    changes = _list_access_changes(plan_access_changes(nothing, wanted), nothing, {})
    logger.warning("no broker is installed yet: this plan is for the cluster that site creates")
    if not changes:
        host.noop("no topic, ACL or quota is declared")
        return
    report_changes(changes)
    yield StringCommand(":")


@operation()
def add_missing_acls(connection: ServerConnection, wanted: DesiredAccess) -> Commands:
    """Add the ACLs that a service needs before it starts. Removes none."""
    try:
        changes = fetch_access_diff(host.name, connection, wanted).pending
    except OperationError:
        # During planning, brokers that the run starts earlier may still be down.
        if state.is_executing:
            raise
        changes = [Change(f"{len(wanted.acls)} ACLs", depends_on_run=True)]
    if not changes:
        host.noop("the ACLs already exist")
        return
    report_changes(changes)
    yield from change_access(connection, wanted)


def _warn_of_undeclared_topic_settings(found: AccessDiff, wanted: DesiredAccess) -> None:
    lines = [
        describe_topic_setting(topic, name, value)
        for topic in sorted(wanted.topics)
        for name, value in sorted(found.topic_settings.get(topic, {}).items())
    ]
    shown = lines if host.state.print_noop_info else lines[:_MAX_SETTINGS_SHOWN]
    if omitted := len(lines) - len(shown):
        shown.append(
            f"and {omitted} more, each of which was set at run time {UNDECLARED}: `strongbox run "
            "access --dry -v` prints them"
        )
    for line in shown:
        if get_run_options().dry:
            logger.warning(line)
        else:
            add_next_step(line)


def _report_absent_topics(names: Sequence[str]) -> None:
    """Fail the run at its end, as the topic that was meant may still exist."""
    problem = f"access_delete_topics: there is no topic {', '.join(names)}"
    if is_on_command_line("access_delete_topics"):
        fail_at_end(f"{problem}: correct the name, or leave it out if an earlier run deleted it")
    else:
        logger.info(f"{host.print_prefix}{problem}")


def _log_diff(found: AccessDiff) -> None:
    for line in found.losses:
        logger.warning(f"{host.print_prefix}{line}. This cannot be undone")
    shown = found.replicas if host.state.print_noop_info else found.replicas[:_MAX_REPLICAS_SHOWN]
    for line in shown:
        logger.info(f"{host.print_prefix}{line}")
    if omitted := len(found.replicas) - len(shown):
        logger.info(f"{host.print_prefix}and {omitted} more, which -v prints")
    if found.lasts_s > _LONG_S:
        logger.info(
            f"{host.print_prefix}controller_mutation_rate applies to brokers too, so new "
            f"partitions take about {found.lasts_s / 60:.0f} minutes"
        )
    kept = ", ".join(f"{_LABELS.get(part, part)} {found.kept[part]}" for part in PARTS)
    logger.info(f"{host.print_prefix}already as declared: {kept}")
    for part, names in found.others.items():
        if names:
            label, kept = _LABELS.get(part, part), _KEPT[part]
            logger.info(f"{host.print_prefix}undeclared {label} are {kept}: {abbreviate(names)}")
