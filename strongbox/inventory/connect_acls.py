"""Adds DENY ACLs that keep wildcard ACLs away from Connect workers' internal topics and group.

Anyone who writes to the workers' configuration topic can declare connectors, and anyone who joins
their group or uses their transactional ID can stop them all.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.acl_format import ResourcePattern, parse_resource_pattern
from strongbox.roles.access.settings import PrincipalAcls
from strongbox.roles.connect.worker_access import PRINCIPAL
from strongbox.roles.connectors.connector_config import offsets_topic_name

_HARMLESS = ("DESCRIBE", "DESCRIBE_CONFIGS")


def add_connect_deny_acls(
    principal_acls: Mapping[str, PrincipalAcls],
    group: str,
    sources: Collection[str],
    super_users: Collection[str],
) -> dict[str, PrincipalAcls]:
    """Add a DENY ACL wherever an ALLOW ACL of another principal covers a resource of the workers.

    :param group: the workers' group.
    :param sources: the source connectors, each of which owns one offsets topic.
    """
    result = dict(principal_acls)
    for name, application in principal_acls.items():
        if name == PRINCIPAL or name in super_users:
            continue
        try:
            acls = [
                acl
                for acl in application.to_kafka_acls(name)
                if _is_acl_risky_for_connect_workers(acl, group)
            ]
        except ValueError:  # reported with the connector that has it
            continue
        denied = [
            f"All {kind} {resource}"
            for kind, resource in _protected_worker_resources(group, name, sources)
            if any(
                _acl_overlaps_resource(
                    acl, parse_resource_pattern(kind.upper().replace("-", "_"), resource)
                )
                for acl in acls
            )
        ]
        if denied:
            result[name] = application.model_copy(
                update={"may_not": (*application.may_not, *denied)}
            )
    return result


def _is_acl_risky_for_connect_workers(acl: Acl, group: str) -> bool:
    """Return whether an ACL could give access to the Connect workers' internal resources.

    DENY ACLs, describe operations, and READ ACLs that name a workers' topic explicitly are not
    risky.
    """
    reads_named = acl.kind == "TOPIC" and acl.operation == "READ" and acl.name.startswith(group)
    return acl.allows and acl.operation not in _HARMLESS and not reads_named


def _protected_worker_resources(
    group: str, name: str, sources: Collection[str]
) -> list[tuple[str, str]]:
    """Return the type and name of each resource of the workers that the principal must not use."""
    # A DENY ACL for the prefix would cover a source connector's own topic.
    others = [offsets_topic_name(group, it) for it in sources if it != name]
    of_sources = others if name in sources else [offsets_topic_name(group, "*")]
    topics = [*(f"{group}-{what}" for what in ("configs", "offsets", "status")), *of_sources]
    return [
        *(("topic", topic) for topic in topics),
        ("group", group),
        ("transactional-id", f"connect-cluster-{group}"),
    ]


def _acl_overlaps_resource(acl: Acl, resource: ResourcePattern) -> bool:
    kind, name, pattern = resource
    return acl.kind == kind and (
        acl.name in ("*", name)
        or (acl.pattern == "PREFIXED" and name.startswith(acl.name))
        or (pattern == "PREFIXED" and acl.name.startswith(name))
    )
