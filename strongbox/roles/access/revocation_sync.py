"""Keeps the revocation list and Kafka's DENY ACLs in sync, and reports where they differ."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import fail_operation
from strongbox.engine.fact_cache import get_prefetched
from strongbox.engine.host_calls import host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.settings import OPERATOR_SUFFIX
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access import revocation_list
from strongbox.roles.access.host.reconcile import prefetch_access
from strongbox.roles.access.operations import (
    change_access,
    format_broker_query_remedy,
    query_access_listing,
)
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.revocation_list import RevocationList, RevocationListError


@dataclass(frozen=True)
class RevocationContext:
    """The location of a cluster's list of revoked principals, and the settings that affect its
    enforcement.

    :param folder: the cluster's CA directory.
    :param anchor: the trust anchor, which holds the list.
    :param declared: the ACLs declared in the inventory.
    :param super_users: the declared super users, without ``User:``.
    :param suspended: an existing cluster is being taken over and still has plaintext ports, so ACLs
        stop nobody. No DENY ACLs are added then: on old brokers that allow access to resources
        without ACLs, an ACL for all topics would deny everybody.
    :param block_on_workers: blocks operators at Connect's REST API, where ACLs do not apply; None
        if the cluster has no workers.
    :param confirm_on_workers: returns a line for each worker that may accept one of the operators.
    """

    folder: Path
    anchor: Path
    declared: frozenset[Acl]
    super_users: Collection[str]
    suspended: bool = False
    block_on_workers: Callable[[Sequence[str]], None] | None = None
    confirm_on_workers: Callable[[Sequence[str]], list[str]] | None = None

    def load_revocation_list(self) -> RevocationList:
        try:
            return revocation_list.load(self.folder, self.anchor)
        except RevocationListError as error:
            raise OperationError(str(error)) from None

    @property
    def required_deny_acls(self) -> frozenset[Acl]:
        """The DENY ACLs that Kafka must have."""
        return frozenset() if self.suspended else self.load_revocation_list().deny_acls

    def describe_unblockable_principals(self, listed: RevocationList) -> list[str]:
        """Return a line for each revoked principal that no ACL can stop."""
        if self.suspended:
            return [
                f"{name} is revoked, but ACLs stop nobody while the takeover has plaintext ports "
                "open (kafka_joins): finish the takeover"
                for name in sorted(listed.principals)
            ]
        return [
            f"{name} is revoked, but is a super user and bypasses ACLs: remove it from "
            f"kafka_super_users, or run `strongbox revoke -i INVENTORY {name} --lift`"
            for name in sorted(listed.principals.intersection(self.super_users))
        ]


def find_revocation_drift(
    name: str, connection: ServerConnection, of: RevocationContext
) -> list[str]:
    """Compare the revocation list with the ACLs that broker *name* reports; return a line per
    difference.
    """
    listed = of.load_revocation_list()
    differences = [
        f"{listed.path}: line {number} is not a principal that can be revoked: `strongbox run "
        "access` removes it"
        for number in listed.invalid
    ]
    missing, unlisted = compare_revocations(name, connection, of, listed)
    differences += [
        f"{principal} is revoked, but DENY ACLs are missing in Kafka: run `strongbox run access`"
        for principal in missing
    ]
    differences += [
        f"{principal} is revoked in Kafka, but missing from {listed.path}: run `strongbox run "
        "access` and commit the file"
        for principal in unlisted
    ]
    return differences + of.describe_unblockable_principals(listed)


def compare_revocations(
    name: str, connection: ServerConnection, of: RevocationContext, listed: RevocationList
) -> tuple[list[str], list[str]]:
    """Return the listed principals whose DENY ACLs broker *name* lacks, and those that it reports
    as revoked and the list lacks.
    """
    if of.suspended:
        return [], []

    def compare(acls: frozenset[Acl]) -> tuple[list[str], list[str]]:
        return (
            listed.find_principals_lacking_deny_acls(acls),
            listed.find_unlisted_revoked_principals(acls, of.declared),
        )

    earlier = get_prefetched(host_call(prefetch_access, connection), name)
    if earlier and not any(compare(earlier.acls)):
        return [], []
    return compare(_fetch_acls(name, connection))


def select_operators(principals: Sequence[str]) -> list[str]:
    return [name for name in principals if name.endswith(OPERATOR_SUFFIX)]


@operation()
def sync_revocations(
    connection: ServerConnection, of: RevocationContext, in_kafka: bool = True
) -> Commands:
    """Add principals that Kafka's DENY ACLs block to the local revocation list, and DENY ACLs for
    listed principals to Kafka. Removes no ACL.

    + in_kafka: False if another operation adds the missing ACLs
    """
    listed = of.load_revocation_list()
    if should_print_changes():
        for line in of.describe_unblockable_principals(listed):
            logger.warning(f"{host.print_prefix}{line}")
    missing, unlisted = _compare_or_predict_revocations(connection, of, listed)
    to_block = select_operators([*missing, *unlisted]) if of.block_on_workers else []
    to_deny = missing if in_kafka else []
    is_list_outdated = bool(unlisted or listed.invalid)
    if not (to_block or to_deny or is_list_outdated):
        host.noop("the revocation list is up to date")
        return

    _report_revocation_changes(listed, to_block=to_block, to_deny=to_deny, to_list=unlisted)
    # Workers come first: once list and ACLs agree, a rerun finds nobody to block.
    if of.block_on_workers and to_block:
        yield FunctionCommand(of.block_on_workers, (to_block,), {})
    if to_deny:
        yield from change_access(connection, DesiredAccess(acls=listed.deny_acls))
    if is_list_outdated:
        yield FunctionCommand(_add_to_revocation_list, (of, unlisted), {})


def _compare_or_predict_revocations(
    connection: ServerConnection, context: RevocationContext, listed: RevocationList
) -> tuple[list[str], list[str]]:
    """Return `compare_revocations` for the current host.

    During planning, brokers that the run will start may still be down. The plan then assumes that
    all DENY ACLs are missing.
    """
    try:
        return compare_revocations(host.name, connection, context, listed)
    except OperationError:
        if state.is_executing:
            raise
        return sorted(listed.principals), []


def _report_revocation_changes(
    listed: RevocationList, *, to_block: list[str], to_deny: list[str], to_list: list[str]
) -> None:
    if to_block:
        report_change(f"block {abbreviate(to_block)} on all Connect workers")
    if to_deny:
        report_change(f"restore the DENY ACLs of {abbreviate(to_deny)}")
    if to_list:
        report_change(
            f"add {abbreviate(to_list)} to {listed.path}, as revoked in Kafka: commit the file"
        )
    if listed.invalid:
        numbers = abbreviate([str(number) for number in listed.invalid])
        report_change(f"remove what cannot be revoked from {listed.path}: line {numbers}")


def _fetch_acls(name: str, connection: ServerConnection) -> frozenset[Acl]:
    try:
        return query_access_listing(inventory.get_host(name), connection).acls
    except HostCallError as error:
        raise OperationError(
            f"{name}: no broker listed its ACLs, so revocations could not be checked: "
            f"{error.reason}; {format_broker_query_remedy(name)}"
        ) from None


def _add_to_revocation_list(
    state: Any, host: Any, of: RevocationContext, principals: Sequence[str]
) -> bool:
    try:
        revocation_list.update(of.folder, of.anchor, add=principals)
    except RevocationListError as error:
        return fail_operation(state, host, str(error))
    add_next_step(f"commit {of.anchor}")
    return True
