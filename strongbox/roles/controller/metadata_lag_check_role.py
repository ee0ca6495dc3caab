"""The check that every KRaft broker and controller has caught up with the metadata log."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from strongbox.compliance.check_types import Check, RoleCheck
from strongbox.engine.host_role import HostRole
from strongbox.roles.controller.operations import check_metadata_lag

METADATA = Check(
    "kafka.metadata",
    "Every broker and controller has the latest metadata, including ACLs",
    ("AC-3", "CM-6"),
)


class MetadataLagRole(HostRole):
    """Adds the metadata lag check to each broker and controller that uses KRaft."""

    checks = (METADATA,)

    @property
    def role_checks(self) -> Iterable[RoleCheck]:
        kafka = self.here.controller or self.here.broker
        if kafka is None or kafka.quorum is None:
            return ()
        run_check = partial(
            check_metadata_lag, self.here.name, self.here.service.unit, kafka.quorum
        )
        return (
            RoleCheck(
                METADATA,
                run_check,
                f"node {kafka.quorum.node}, as reported by the active controller",
            ),
        )
