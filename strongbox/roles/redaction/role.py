"""Declares the redaction role's check of log retention."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from strongbox.compliance.checks import Check, RoleClaim, switched_off
from strongbox.engine.host_role import Part
from strongbox.roles.redaction import evidence

KEPT = Check(
    "logs.kept",
    "Log rotation has removed no line that is younger than redaction_log_days",
    ("PCI 10.5.1", "AU-11"),
)


class Logs(Part):
    """The redaction role on a host, which contributes the check of log retention."""

    checks = (KEPT,)

    @property
    def claims(self) -> Iterator[RoleClaim]:
        settings = self.here.node.redaction
        if settings.log_days:
            log_location = self.here.name, self.here.running.layout.logs
            yield RoleClaim(
                KEPT,
                partial(evidence.too_short, *log_location, settings),
                partial(evidence.reach, *log_location),
            )
        else:
            yield switched_off(KEPT, "redaction_log_days is not set")
