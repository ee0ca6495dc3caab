"""Stores revoked certificates in Kafka's metadata, where a broker that was off finds them.

Each line of the hosts' lists becomes the principal of a DENY ACL, which matches no client.
StoredRevocations.java enforces them. A CRL is large and soon outdated, so it is stored only while a
broker is skipped, as several lines that each have a part of its serials.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Any

from pyinfra import host, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import lock_holder_pid
from strongbox.engine.fact_cache import get_prefetched
from strongbox.engine.host_calls import host_call
from strongbox.engine.next_steps import fail_at_end
from strongbox.operator_io.change import Change
from strongbox.operator_io.text import count_with_noun
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.host.reconcile import prefetch_access
from strongbox.roles.access.operations import make_access_change_call, query_access_listing
from strongbox.roles.access.plan import REVOKED, DesiredAccess
from strongbox.roles.tls.host.revocation_file import index_crl_lines
from strongbox.roles.tls.revocation_plan import RevocationPlan

_SERIAL_CHARACTERS = 24_000  # Kafka's strings end at 32,767 bytes
_MAX_SHOWN = 300


def encode_revocations(lines: Iterable[object]) -> frozenset[Acl]:
    """Return the ACLs that store these entries, or parts of CRLs."""
    return frozenset(_encode(str(line)) for line in lines)


def _encode(line: str) -> Acl:
    # ZooKeeper has one node of at most 1 MB for all ACLs of a resource.
    resource = f"strongbox-revoked-{hashlib.sha256(line.encode()).hexdigest()[:3]}"
    return Acl("TRANSACTIONAL_ID", resource, "LITERAL", REVOKED + line, "*", "ALL", False)


def _decode(acl: Acl) -> str:
    return acl.principal.removeprefix(REVOKED)


def split_crl(line: str) -> list[str]:
    """Return ``crl`` lines that fit into an ACL, and together have the serials of *line*."""
    head, width, serials = line.rsplit(" ", 2)
    size = _SERIAL_CHARACTERS - _SERIAL_CHARACTERS % int(width)
    return [f"{head} {width} {serials[at : at + size]}" for at in range(0, len(serials), size)]


def list_required_acls(plan: RevocationPlan, has_absent_broker: bool) -> frozenset[Acl]:
    crls = [line for _, line in plan.crls.values()] if has_absent_broker else []
    return encode_revocations([*plan.entries, *(part for crl in crls for part in split_crl(crl))])


def find_outdated_crl_parts(plan: RevocationPlan, stored: Collection[Acl]) -> frozenset[Acl]:
    """Return the stored parts of CRLs that are older than the plan's."""

    def is_outdated(acl: Acl) -> bool:
        return any(
            key in plan.crls and part.is_older_than(plan.crls[key][0])
            for key, (part, _) in index_crl_lines([_decode(acl)]).items()
        )

    return frozenset(filter(is_outdated, stored))


def find_unlisted_entries(plan: RevocationPlan, stored: Collection[Acl]) -> frozenset[Acl]:
    """Return the stored entries that neither the folder nor any host has."""
    listed = plan.on_hosts.union(map(str, plan.entries))
    return frozenset(
        acl for acl in stored if _decode(acl) not in listed and not index_crl_lines([_decode(acl)])
    )


def store_revocations(
    connection: ServerConnection, plan: RevocationPlan, has_absent_broker: bool
) -> None:
    """Bring the metadata up to date with a plan, through the current host's broker."""
    required = list_required_acls(plan, has_absent_broker)
    # If the brokers are down now, the next run removes what is left over.
    listing = get_prefetched(host_call(prefetch_access, connection), host.name)
    stored = listing.stored_revocations if listing else frozenset()
    unlisted = find_unlisted_entries(plan, stored)
    if required - stored or unlisted:
        _store(
            name="Kafka: revoked certificates in the metadata",
            connection=connection,
            plan=plan,
            desired=DesiredAccess(acls=required, lifted=unlisted),
        )


@operation()
def _store(connection: ServerConnection, plan: RevocationPlan, desired: DesiredAccess) -> Commands:
    try:
        stored = query_access_listing(host, connection).stored_revocations
    except HostCallError as error:
        if state.is_executing:
            _report_failure(error)
            return
        stored = frozenset()  # the run may start the brokers
    changes = [
        Change(
            "lift a revocation that neither this folder nor a host has: "
            f"{_decode(acl)[:_MAX_SHOWN]}",
            is_destructive=True,
        )
        for acl in sorted(desired.lifted & stored)
    ]
    if missing := desired.acls - stored:
        changes.append(Change(f"store {count_with_noun(len(missing), 'revocation')}"))
    if not changes:
        host.noop("Kafka has all revoked certificates")
        return
    report_changes(changes)
    desired = replace(desired, lifted=desired.lifted | find_outdated_crl_parts(plan, stored))
    yield FunctionCommand(_apply, (connection, desired), {})


def _apply(state: Any, host: Any, connection: ServerConnection, desired: DesiredAccess) -> bool:
    try:
        make_access_change_call(connection, desired, lock_holder_pid(host)).run_on(host)
    except HostCallError as error:
        _report_failure(error)
    return True


def _report_failure(error: HostCallError) -> None:
    """Fail the run only at its end, as its renewals and restarts do not depend on this."""
    cause = error.reason.partition("; run `strongbox run access`")[0]
    fail_at_end(
        f"the revoked certificates in Kafka's metadata are not up to date ({cause}), so a broker "
        "that starts by itself may accept them: run `strongbox run site` when the cluster is "
        "healthy"
    )
