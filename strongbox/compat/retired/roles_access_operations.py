"""The fact and untyped queries with which earlier releases read ACLs and client usage."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from pyinfra import host, inventory, logger
from pyinfra.api.command import FunctionCommand

from strongbox.compat.retired.inline_calls import InlineCallFact
from strongbox.compat.retired.roles_access_host_reconcile import to_former_listing
from strongbox.engine.host_calls import HostCall, HostCallError, host_call
from strongbox.engine.operations import Commands
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access.host.reconcile import compare_access
from strongbox.roles.access.host.usage_log import UsageLog, parse_usage_log, read_usage_log
from strongbox.roles.access.operations import (
    change_access,
    find_unconfirmed_brokers,
    make_access_change_call,
    query_access_listing,
)
from strongbox.roles.access.plan import DesiredAccess, parse_desired_access


class ClientUsageFact(InlineCallFact):
    """The client usage that a broker or controller has recorded."""

    def make_call(self, file: str) -> HostCall[UsageLog | None]:
        return host_call(read_usage_log, file)

    def read(self, lines: list[str]) -> UsageLog:
        return parse_usage_log(lines)


def query_acls_quotas_scram_users(of: Any, question: str) -> dict[str, Any]:
    return to_former_listing(query_access_listing(of, ServerConnection.of(question)))


def run_reconcile_step(of: Any, question: str, step: str, declared: str = "") -> dict[str, Any]:
    try:
        if step == "look":
            return query_acls_quotas_scram_users(of, question)
        connection, wanted = ServerConnection.of(question), parse_desired_access(declared)
        if step == "compare":
            return asdict(host_call(compare_access, connection, wanted).within(3600).run_on(of))
        make_access_change_call(connection, wanted).run_on(of)
    except HostCallError as error:
        return {"problem": error.reason}
    return {}


def change_and_confirm_access(
    connection: ServerConnection | str, wanted: DesiredAccess, lasts_s: float = 0
) -> Commands:
    def warn(of: Any) -> None:
        found = find_unconfirmed_brokers(of, ServerConnection.of(connection), wanted)
        for server in (*found.outdated, *found.silent):
            logger.warning(f"{of.print_prefix}the ACLs were not confirmed by {server}")

    yield from change_access(connection, wanted, lasts_s)
    yield FunctionCommand(warn, (inventory.get_host(host.name),), {})
