"""pyinfra operations that apply the declared topics, ACLs and quotas, and report differences."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation
from typing_extensions import override

from strongbox.engine.facts import END, SentinelFact
from strongbox.engine.operations import (
    Commands,
    NoResponseError,
    fail_operation,
    lock_holder_pid,
    report_change,
    run_and_parse_json,
    should_print_changes,
)
from strongbox.operator_io.text import abbreviate
from strongbox.roles.access import client_usage_log
from strongbox.roles.access.client_usage_log import UsageLog
from strongbox.roles.access.plan import PARTS, DesiredAccess
from strongbox.roles.access.shell_commands import reconcile_command

_MAX_CHANGES_SHOWN = 50
_LABELS = {"rights": "ACLs"}
_LONG_S = 60


@dataclass(frozen=True)
class AccessDiff:
    """The differences between the declared topics, ACLs and quotas and those in Kafka.

    :param changes: a line for each pending change, from
        `roles.access.acl_format.format_access_changes`.
    :param refused: a line for each change that Kafka cannot make or would reject.
    :param kept: the number of items that are already as declared, for each of `PARTS`.
    :param others: the undeclared items that are left in place, for each of `PARTS`.
    :param replicas: a line for each topic whose replication factor needs a partition reassignment.
    :param absent: topics that are to be deleted but do not exist.
    :param lasts_s: the minimum time that Kafka needs to create and delete the partitions.
    """

    changes: Sequence[str]
    refused: Sequence[str]
    kept: Mapping[str, int]
    others: Mapping[str, Sequence[str]]
    replicas: Sequence[str]
    absent: Sequence[str]
    lasts_s: float = 0


class ClientUsageFact(SentinelFact[UsageLog]):
    """Reads the file in which a broker or controller records which clients have used it."""

    @override
    def command(self, file: str) -> StringCommand:
        return StringCommand(f"cat {file} && echo {END}")

    def read(self, lines: list[str]) -> UsageLog:
        return client_usage_log.parse_usage_log(lines)


def fetch_access_diff(name: str, question: str, wanted: DesiredAccess) -> AccessDiff:
    """Have broker *name* compare Kafka's topics, ACLs and quotas with the desired state."""
    try:
        found = run_and_parse_json(
            inventory.get_host(name), reconcile_command(question, "compare"), wanted.to_json()
        )
    except NoResponseError as error:
        raise OperationError(
            f"{name}: no broker listed the topics, ACLs and quotas, so nothing was changed: "
            f"{error}; check that the brokers are running (systemctl status kafka), then run again"
        ) from None
    return AccessDiff(**found)


def run_reconcile_step(of: Any, question: str, step: str, declared: str = "") -> dict[str, Any]:
    """Run a step of the reconcile program on host *of*; return its output, or ``problem`` on
    failure.
    """
    try:
        return run_and_parse_json(of, reconcile_command(question, step), declared)
    except NoResponseError as error:
        return {"problem": str(error)}


def query_acls_quotas_scram_users(of: Any, question: str) -> dict[str, Any]:
    """Return all ACLs, quotas and SCRAM users, queried from host *of*. See `run_and_parse_json` for
    errors.
    """
    return run_and_parse_json(of, reconcile_command(question, "look"))


@operation()
def sync_topics_acls_quotas(question: str, wanted: DesiredAccess) -> Commands:
    """Create, change and delete topics, ACLs and quotas until they are as declared."""
    diff = fetch_access_diff(host.name, question, wanted)
    if diff.refused:
        raise OperationError("\n".join([*diff.refused, "    Nothing was changed."]))
    if should_print_changes():
        _log_diff(diff)
    if diff.changes:
        report_change(f"{len(diff.changes)} change{'s' if len(diff.changes) > 1 else ''}")
        change = reconcile_command(question, "change", lock_holder_pid(host), diff.lasts_s)
        yield StringCommand(change, _stdin=wanted.to_json())
    if diff.replicas:
        yield FunctionCommand(
            fail_operation, ("everything is as declared except replication factors: see above",), {}
        )
    if not diff.changes and not diff.replicas:
        host.noop("topics, ACLs and quotas are as declared")


@operation()
def add_missing_acls(question: str, wanted: DesiredAccess) -> Commands:
    """Add the ACLs that a service needs before it starts. Removes none."""
    try:
        changes = fetch_access_diff(host.name, question, wanted).changes
    except OperationError:
        # During planning, brokers that the run starts earlier may still be down.
        if state.is_executing:
            raise
        changes = [f"{len(wanted.acls)} ACLs"]
    if not changes:
        host.noop("the ACLs already exist")
        return
    report_change("; ".join(changes))
    yield StringCommand(
        reconcile_command(question, "change", lock_holder_pid(host)), _stdin=wanted.to_json()
    )


def _log_diff(found: AccessDiff) -> None:
    verbose = host.state.print_noop_info
    changes = found.changes if verbose else found.changes[:_MAX_CHANGES_SHOWN]
    omitted = len(found.changes) - len(changes)
    rest = [f"and {omitted} more, which -v prints"] if omitted else []
    for line in (*changes, *rest, *found.replicas):
        logger.info(f"{host.print_prefix}{line}")
    if found.lasts_s > _LONG_S:
        logger.info(
            f"{host.print_prefix}controller_mutation_rate applies to brokers too, so new "
            f"partitions take about {found.lasts_s / 60:.0f} minutes"
        )
    if found.absent:
        absent = ", ".join(found.absent)
        logger.info(f"{host.print_prefix}access_delete_topics: there is no topic {absent}")
    kept = ", ".join(f"{_LABELS.get(part, part)} {found.kept[part]}" for part in PARTS)
    logger.info(f"{host.print_prefix}already as declared: {kept}")
    for part, names in found.others.items():
        if names:
            label = _LABELS.get(part, part)
            logger.info(f"{host.print_prefix}undeclared {label} are kept: {abbreviate(names)}")
