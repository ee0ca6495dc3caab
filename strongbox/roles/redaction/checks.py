"""The check of log retention."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from strongbox.compliance.check_types import (
    CheckResult,
    define_check,
)
from strongbox.roles.redaction import log_retention_evidence
from strongbox.roles.redaction.settings import RedactionSettings


@dataclass(frozen=True)
class CheckInput:
    """:param folder: the folder of the service's logs.
    :param find_previous_evidence: returns a check's baseline from earlier reports, by its ID.
    """

    name: str
    folder: str
    settings: RedactionSettings
    find_previous_evidence: Callable[[str], Sequence[str]] = lambda _: ()


@define_check(
    "logs.kept", "Log rotation has removed no line that is younger than redaction_log_days",
    "PCI 10.5.1", "AU-11",
    disabled_by=lambda target: "" if target.settings.log_days else "redaction_log_days is not set",
)  # fmt: skip
def check_log_retention(it: CheckInput) -> CheckResult:
    baseline = it.find_previous_evidence(check_log_retention.check.id)
    return log_retention_evidence.check_retention_against_baseline(
        it.name, it.folder, it.settings, baseline
    )
