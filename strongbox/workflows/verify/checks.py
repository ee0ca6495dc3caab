"""The checks of the ages of keys, and of the earlier reports that a verification relies on."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from strongbox.compliance import cryptoperiods
from strongbox.compliance.check_types import (
    CheckResult,
    define_check,
)
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.compliance.stored_reports import Inheritance, load_inheritance
from strongbox.workflows.verify.key_age import check_key_ages


@dataclass(frozen=True)
class CheckInput:
    """:param reports: the folder of the cluster's earlier reports.
    :param inherit: returns what the verification takes from that folder.
    """

    periods: Cryptoperiods
    reports: Path
    list_assets: Callable[[], AssetListing]
    inherit: Callable[[Path], Inheritance] = load_inheritance


@define_check(
    "keys.age", "No key is older than the cryptoperiod of its kind", "PCI 3.7.4",
    disabled_by=lambda it: "" if it.periods.days else f"{cryptoperiods.SETTING} is not set",
)  # fmt: skip
def check_key_age(it: CheckInput) -> CheckResult:
    first_seen = it.inherit(it.reports).first_listed
    return check_key_ages(it.list_assets(), it.periods, first_seen, cryptoperiods.today_utc())


@define_check(
    "reports.valid",
    "The earlier reports that supply audit checkpoints and dates match their digests and, with "
    "signing, their signatures",
    "AU-9",
)  # fmt: skip
def check_earlier_reports(it: CheckInput) -> CheckResult:
    found = it.inherit(it.reports)
    findings = [
        f"{it.reports / name} was not used: {reason}"
        for name, reason in found.state.invalid.items()
    ]
    if not found.state.source:
        return CheckResult(findings, "there is no earlier report, so nothing was inherited")
    signed = f"signed by {found.signer}" if found.signer else "without a verified signature"
    return CheckResult(findings, f"inherited from the report {found.state.source}, {signed}")
