"""The check for overdue security updates."""

from __future__ import annotations

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    define_check,
)
from strongbox.roles.patches.evidence import OverdueUpdatesCheck

UPDATES_ID = "host.updates"


@define_check(
    UPDATES_ID,
    "No security update from the host's repositories was reported as pending for longer than "
    "patch_within_days",
    "PCI 6.3.3",
    "SI-2",
    disabled_by=lambda it: "" if it.days else "patch_within_days is not set",
)
def check_updates(it: OverdueUpdatesCheck) -> CheckResult:
    baseline = it.format_baseline()
    try:
        findings = it.find_overdue_updates()
    except InspectionError as error:  # the updates that it does list are pending from now on
        return CheckResult((), "", [str(error)], baseline=baseline)
    return CheckResult(findings, it.describe_pending_updates(), baseline=baseline)
