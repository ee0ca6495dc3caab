"""Converts the access settings to the desired topics, ACLs and quotas. Pure."""

from __future__ import annotations

from collections.abc import Collection

from strongbox.roles.access import acl_format
from strongbox.roles.access.plan import DesiredAccess, Topic
from strongbox.roles.access.settings import AccessSettings


def build_desired_access(
    settings: AccessSettings, super_users: Collection[str], has_old_brokers: bool = False
) -> DesiredAccess:
    """Convert the access settings to the desired topics, ACLs and quotas.

    :param super_users: the principals that bypass ACLs, including the brokers.
    :param has_old_brokers: those of a cluster that is being taken over. They may enforce ACLs that
        are not declared yet, so these are kept.
    """
    complete = frozenset(settings.complete)
    return DesiredAccess(
        topics={
            name: Topic(item.partitions or 0, item.replicas or 0, item.settings)
            for name, item in settings.topics.items()
        },
        acls=frozenset(
            acl for name, item in settings.acls.items() for acl in item.to_kafka_acls(name)
        ),
        quotas={
            acl_format.parse_quota_entity(name): values for name, values in settings.quotas.items()
        },
        complete=complete if has_old_brokers else complete | {"acls"},
        delete=frozenset(settings.delete_topics),
        untouched=frozenset(super_users),
    )
