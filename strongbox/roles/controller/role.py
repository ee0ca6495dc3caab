"""The check that every KRaft broker and controller has caught up with the metadata log."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from strongbox.compliance.checks import Check, RoleClaim
from strongbox.engine.host_role import Part
from strongbox.roles.controller.operations import deviations

METADATA = Check(
    "kafka.metadata",
    "Every broker and controller has the latest metadata, including ACLs",
    ("AC-3", "CM-6"),
)


class Metadata(Part):
    """Adds the metadata lag check to each broker and controller that uses KRaft."""

    checks = (METADATA,)

    @property
    def claims(self) -> Iterable[RoleClaim]:
        kafka = self.here.controller or self.here.broker
        if kafka is None or kafka.quorum is None:
            return ()
        run_check = partial(deviations, self.here.name, self.here.service.unit, kafka.quorum)
        return (
            RoleClaim(
                METADATA,
                run_check,
                f"node {kafka.quorum.node}, as reported by the active controller",
            ),
        )
