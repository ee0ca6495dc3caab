"""The access role on a host: the desired topics, ACLs and quotas, and their checks."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial

from strongbox.compliance.checks import Check, RoleClaim
from strongbox.engine.host_role import Part
from strongbox.operator_io.text import few
from strongbox.roles.access import acl_format, revocation_sync
from strongbox.roles.access.operations import compared
from strongbox.roles.access.plan import Topic, Wanted
from strongbox.roles.access.revocation_sync import Revocations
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


def wanted(settings: AccessSettings, super_users: Collection[str]) -> Wanted:
    """Convert the access settings to the desired topics, ACLs and quotas.

    :param super_users: the principals that bypass ACLs, including the brokers.
    """
    return Wanted(
        topics={
            name: Topic(item.partitions or 0, item.replicas or 0, item.settings)
            for name, item in settings.topics.items()
        },
        acls=frozenset(acl for name, item in settings.rights.items() for acl in item.rights(name)),
        quotas={acl_format.entity(name): values for name, values in settings.quotas.items()},
        complete=frozenset(settings.complete),
        delete=frozenset(settings.delete_topics),
        untouched=frozenset(super_users),
    )


class Access(Part):
    """Provides the desired topics, ACLs and quotas, and checks them and the revocations against
    Kafka.
    """

    checks = (DECLARED, REVOKED)

    @property
    def revocations(self) -> Revocations:
        cluster, declared = self.here.cluster, self._declared
        assert cluster.kafka is not None
        return Revocations(
            cluster.authority_folder, declared.acls, declared.untouched, bool(cluster.kafka.plain)
        )

    @property
    def in_force(self) -> Wanted:
        """The declared topics, ACLs and quotas, plus the DENY ACLs of the revocation list."""
        declared = self._declared
        return replace(declared, acls=declared.acls | self.revocations.acls)

    @property
    def _declared(self) -> Wanted:
        kafka = self.here.cluster.kafka
        assert kafka is not None
        return wanted(self.here.cluster.access, kafka.super_user_names)

    @property
    def claims(self) -> Iterator[RoleClaim]:
        # ACLs are cluster-wide, so one broker checks them.
        if not self.here.is_first_broker:
            return
        settings = self.here.node.access
        if settings != AccessSettings() or self.here.cluster.run_by_workers:
            complete = ", ".join(settings.complete) or "nothing"
            summary = f"topics, ACLs and quotas in Kafka; declared as complete: {complete}"
            yield RoleClaim(DECLARED, self._deviations, summary)
        context = self.revocations
        yield RoleClaim(
            REVOKED,
            partial(revocation_sync.deviations, self.here.name, self.here.asks_brokers, context),
            lambda: f"revoked: {few(sorted(context.load().principals)) or 'nobody'}",
        )

    def _deviations(self) -> list[str]:
        declared = self.in_force
        diff = compared(self.here.name, self.here.asks_brokers, declared)
        others = diff.others["topics"] if "topics" in declared.complete else ()
        worker_topics = self.here.cluster.topics_of_workers
        undeclared = [f"- topic {topic}" for topic in others if not topic.startswith(worker_topics)]
        return [*diff.changes, *diff.refused, *diff.replicas, *undeclared]
