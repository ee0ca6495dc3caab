"""The fact and untyped queries with which earlier releases read ACLs and client usage."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from strongbox.compat.retired.inline_calls import InlineCallFact
from strongbox.compat.retired.roles_access_host_reconcile import to_former_listing
from strongbox.engine.host_calls import HostCall, HostCallError, host_call
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access.host.reconcile import compare_access
from strongbox.roles.access.host.usage_log import UsageLog, parse_usage_log, read_usage_log
from strongbox.roles.access.operations import make_access_change_call, query_access_listing
from strongbox.roles.access.plan import parse_desired_access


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
