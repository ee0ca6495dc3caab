"""The access role on a host: the desired topics, ACLs and quotas, and their checks."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial

from strongbox.compliance.check_types import Check, RoleCheck
from strongbox.engine.host_role import HostRole
from strongbox.operator_io.text import abbreviate
from strongbox.roles.access import acl_format, revocation_sync
from strongbox.roles.access.operations import fetch_access_diff
from strongbox.roles.access.plan import DesiredAccess, Topic
from strongbox.roles.access.revocation_sync import RevocationContext
from strongbox.roles.access.settings import AccessSettings

DECLARED = Check(
    "access.declared",
    "Declared topics, ACLs and quotas are in force, and no others where access_complete says so",
    ("PCI 7.3.3", "164.312(a)(1)", "AC-3", "AC-6", "CM-6"),
)
REVOKED = Check(
    "access.revoked",
    "Every revoked principal is on the revocation list and is denied everything in Kafka",
    ("PCI 7.3.3", "164.312(a)(1)", "AC-3"),
)


def build_desired_access(settings: AccessSettings, super_users: Collection[str]) -> DesiredAccess:
    """Convert the access settings to the desired topics, ACLs and quotas.

    :param super_users: the principals that bypass ACLs, including the brokers.
    """
    return DesiredAccess(
        topics={
            name: Topic(item.partitions or 0, item.replicas or 0, item.settings)
            for name, item in settings.topics.items()
        },
        acls=frozenset(
            acl for name, item in settings.rights.items() for acl in item.to_kafka_acls(name)
        ),
        quotas={
            acl_format.parse_quota_entity(name): values for name, values in settings.quotas.items()
        },
        complete=frozenset(settings.complete),
        delete=frozenset(settings.delete_topics),
        untouched=frozenset(super_users),
    )


class AccessRole(HostRole):
    """Provides the desired topics, ACLs and quotas, and checks them and the revocations against
    Kafka.
    """

    checks = (DECLARED, REVOKED)

    @property
    def revocation_context(self) -> RevocationContext:
        cluster, declared = self.here.cluster, self._declared_state
        assert cluster.kafka is not None
        return RevocationContext(
            cluster.ca_folder,
            declared.acls,
            declared.untouched,
            bool(cluster.kafka.plaintext_listener_ports),
        )

    @property
    def desired_state(self) -> DesiredAccess:
        """The declared topics, ACLs and quotas, plus the DENY ACLs of the revocation list."""
        declared = self._declared_state
        return replace(declared, acls=declared.acls | self.revocation_context.required_deny_acls)

    @property
    def _declared_state(self) -> DesiredAccess:
        kafka = self.here.cluster.kafka
        assert kafka is not None
        return build_desired_access(self.here.cluster.access_settings, kafka.super_user_names)

    @property
    def role_checks(self) -> Iterator[RoleCheck]:
        # ACLs are cluster-wide, so one broker checks them.
        if not self.here.is_first_broker:
            return
        settings = self.here.node.access
        if settings != AccessSettings() or self.here.cluster.all_connectors:
            complete = ", ".join(settings.complete) or "nothing"
            summary = f"topics, ACLs and quotas in Kafka; declared as complete: {complete}"
            yield RoleCheck(DECLARED, self._find_drift, summary)
        context = self.revocation_context
        yield RoleCheck(
            REVOKED,
            partial(
                revocation_sync.find_revocation_drift,
                self.here.name,
                self.here.broker_admin_connection,
                context,
            ),
            lambda: (
                "revoked: "
                f"{abbreviate(sorted(context.load_revocation_list().principals)) or 'nobody'}"
            ),
        )

    def _find_drift(self) -> list[str]:
        declared = self.desired_state
        diff = fetch_access_diff(self.here.name, self.here.broker_admin_connection, declared)
        others = diff.others["topics"] if "topics" in declared.complete else ()
        worker_topics = self.here.cluster.connect_topic_prefixes
        undeclared = [f"- topic {topic}" for topic in others if not topic.startswith(worker_topics)]
        return [*diff.changes, *diff.refused, *diff.replicas, *undeclared]
