"""Decides from a principal's ACLs whether brokers give it the ID of an idempotent producer."""

from __future__ import annotations

from collections.abc import Collection

from strongbox.protocol.kafka_api import Acl


def may_get_producer_id(acls: Collection[Acl]) -> bool:
    """Return whether ACLs allow IdempotentWrite, or Write on any topic, from any address.

    :param acls: the principal's own, and those of every principal (``*``).
    """
    return _is_allowed_on_any(acls, "CLUSTER", "IDEMPOTENT_WRITE") or _is_allowed_on_any(
        acls, "TOPIC", "WRITE"
    )


def _is_allowed_on_any(acls: Collection[Acl], kind: str, operation: str) -> bool:
    matching = [acl for acl in acls if acl.kind == kind and acl.operation in (operation, "ALL")]
    denials = [acl for acl in matching if not acl.allows]
    return any(
        not any(_covers(denial, acl) for denial in denials) for acl in matching if acl.allows
    )


def _covers(denial: Acl, grant: Acl) -> bool:
    """Return whether a DENY ACL leaves nothing of an ALLOW ACL."""
    if denial.host not in ("*", grant.host):
        return False
    if denial.pattern == "PREFIXED":
        return grant.name.startswith(denial.name)
    return denial.name == "*" or (denial.name, denial.pattern) == (grant.name, grant.pattern)
