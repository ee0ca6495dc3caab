"""Declares the redaction role's check of log retention."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from strongbox.compliance.check_types import Check, RoleCheck, disabled_check
from strongbox.engine.host_role import HostRole
from strongbox.roles.redaction import log_retention_evidence

LOGS_RETAINED = Check(
    "logs.kept",
    "Log rotation has removed no line that is younger than redaction_log_days",
    ("PCI 10.5.1", "AU-11"),
)


class LogRetentionRole(HostRole):
    """The redaction role on a host, which contributes the check of log retention."""

    checks = (LOGS_RETAINED,)

    @property
    def role_checks(self) -> Iterator[RoleCheck]:
        settings = self.here.node.redaction
        if settings.log_days:
            log_location = self.here.name, self.here.service_role_input.layout.logs
            yield RoleCheck(
                LOGS_RETAINED,
                partial(log_retention_evidence.find_short_log_retention, *log_location, settings),
                partial(log_retention_evidence.describe_log_start_dates, *log_location),
            )
        else:
            yield disabled_check(LOGS_RETAINED, "redaction_log_days is not set")
