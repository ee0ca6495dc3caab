"""Derives the ACLs that clients need from the usage that servers record. Pure."""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from strongbox.protocol.kafka_api import CLIENT_ID, Acl
from strongbox.roles.access import acl_format
from strongbox.roles.access.acl_networks import is_in_network
from strongbox.roles.access.host.usage_log import (
    UUID_PATTERN,
    UsageLog,
    UsageRecord,
)
from strongbox.roles.access.settings import PrincipalAcls

LONGEST = 250  # servers truncate longer names
#: The address of a record that stands for several clients, as the server had too many.
MERGED_ADDRESS = "*"
# Kafka implies each key's operation for a principal that is allowed any of its values.
_IMPLIED = {
    "DESCRIBE": {"READ", "WRITE", "DELETE", "ALTER"},
    "DESCRIBE_CONFIGS": {"ALTER_CONFIGS"},
}


def format_utc_minute(seconds: int) -> str:
    return f"{datetime.datetime.fromtimestamp(seconds, datetime.UTC):%Y-%m-%d %H:%M} UTC"


def merge_usage_logs(notes: Iterable[UsageLog]) -> UsageLog:
    """Merge the usage logs of several servers. ``since`` is when the last one began to record."""
    logs = [*notes]
    return UsageLog(max(note.since for note in logs), [use for note in logs for use in note.uses])


def filter_application_usage(
    uses: Iterable[UsageRecord], others: Collection[str]
) -> list[UsageRecord]:
    """Return the usage records without those of brokers and of strongbox itself.

    :param others: further principals to leave out.
    """
    found = [
        use for use in uses if use.who not in others and use.client.partition(":")[0] != CLIENT_ID
    ]
    brokers = {
        use.principal_address_client_id for use in found if use.operation == "CLUSTER_ACTION"
    }
    return [use for use in found if use.principal_address_client_id not in brokers]


def suggest_acl_entry(name: str, uses: Iterable[UsageRecord]) -> dict[str, Any]:
    """Return the `access_acls` entry that allows an application exactly its recorded operations."""
    operations = {
        (use.kind, _resource_name_or_prefix(use.name), use.operation)
        for use in uses
        if _is_declarable_resource_name(use.kind, use.name)
    }

    def resources_for(kind: str, operation: str) -> list[str]:
        return sorted(
            resource for kind_, resource, what in operations if (kind_, what) == (kind, operation)
        )

    shorthands = {
        "produces": resources_for("TOPIC", "WRITE"),
        "consumes": resources_for("TOPIC", "READ"),
        "groups": resources_for("GROUP", "READ"),
        "transactions": resources_for("TRANSACTIONAL_ID", "WRITE"),
    }
    own_group = [name] if shorthands["consumes"] else []
    declared: dict[str, Any] = {
        key: value
        for key, value in shorthands.items()
        if (value != own_group if key == "groups" else value)
    }
    granted = PrincipalAcls(**declared).to_kafka_acls(name)
    required = {
        acl
        for acl in _minimal_acls(name, operations)
        if not (acl.operation == "IDEMPOTENT_WRITE" and shorthands["produces"])
    }
    if remaining := acl_format.format_acls(required - granted).get(name):
        declared["may"] = remaining
    return declared


def _minimal_acls(name: str, done: Collection[tuple[str, str, str]]) -> set[Acl]:
    """Return ALLOW ACLs for the operations in *done*, except for those that another one implies."""
    return {
        Acl(
            *acl_format.parse_resource_pattern(kind, resource), f"User:{name}", "*", operation, True
        )
        for kind, resource, operation in done
        if not any((kind, resource, more) in done for more in _IMPLIED.get(operation, ()))
    }


def _resource_name_or_prefix(name: str) -> str:
    """Return the resource name, or a prefix with ``*`` if the full name cannot be relied on.

    Clients generate names with a new UUID at each start, and servers truncate long names.
    """
    beginning = re.split(UUID_PATTERN, name)[0][: LONGEST - 1]
    return name if beginning in ("", name) else f"{beginning}*"


def _is_declarable_resource_name(kind: str, name: str) -> bool:
    """Return whether `access_acls` can express this resource name as a literal."""
    try:
        return acl_format.parse_resource_pattern(kind, name)[1:] == (name, "LITERAL")
    except ValueError:
        return False


def find_missing_acls(uses: Iterable[UsageRecord], acls: Collection[Acl]) -> dict[str, list[str]]:
    """Return the ACLs that the recorded operations need and *acls* do not grant, as text by
    principal.
    """
    missing: dict[str, set[tuple[str, str, str]]] = {}
    index = _AclIndex(acls)
    for use in uses:
        if _is_declarable_resource_name(use.kind, use.name) and not _is_authorized(use, index):
            missing.setdefault(use.who, set()).add(
                (use.kind, _resource_name_or_prefix(use.name), use.operation)
            )
    return acl_format.format_acls(
        acl for name, done in missing.items() for acl in _minimal_acls(name, done)
    )


class _AclIndex:
    """Finds the ACLs of a principal and resource without reading the others."""

    def __init__(self, acls: Iterable[Acl]) -> None:
        self._acls: dict[tuple[str, str, bool, str], list[Acl]] = {}
        self._prefix_lengths: dict[str, set[int]] = {}
        for acl in acls:
            is_prefix = acl.pattern == "PREFIXED"
            self._acls.setdefault((acl.principal, acl.kind, is_prefix, acl.name), []).append(acl)
            if is_prefix:
                self._prefix_lengths.setdefault(acl.principal, set()).add(len(acl.name))

    def find(self, use: UsageRecord) -> Iterator[Acl]:
        for principal in (f"User:{use.who}", "User:*"):
            for name in ("*", use.name):
                yield from self._acls.get((principal, use.kind, False, name), ())
            for length in self._prefix_lengths.get(principal, ()):
                yield from self._acls.get((principal, use.kind, True, use.name[:length]), ())


def _is_authorized(use: UsageRecord, acls: _AclIndex) -> bool:
    """Return whether *acls* allow a use; for a merged record, from every address."""
    matching = [
        acl
        for acl in acls.find(use)
        if acl.host in ("*", use.address)
        or is_in_network(use.address, acl.host)
        or (use.address == MERGED_ADDRESS and not acl.allows)
    ]
    if any(not acl.allows and acl.operation in (use.operation, "ALL") for acl in matching):
        return False
    enough = {use.operation, "ALL", *_IMPLIED.get(use.operation, ())}
    return any(acl.allows and acl.operation in enough for acl in matching)
