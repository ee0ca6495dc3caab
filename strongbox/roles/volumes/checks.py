"""The checks of a host's volumes and their keys."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from strongbox.compliance.check_types import (
    CheckResult,
    define_check,
)
from strongbox.roles.volumes import evidence
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.keys.operations import observe_luks_headers
from strongbox.roles.volumes.keys.recovery_drill import (
    describe_last_drills,
    find_drills_of_former_keys,
    find_overdue_drills,
)
from strongbox.roles.volumes.operations import find_volume_deviations

_NO_KEY_TESTS = "custody_try_days is not set"


@dataclass(frozen=True)
class CheckInput:
    """:param hosts: the volumes of this host and of those that are checked with it, by name.
    :param ask_aws: checks EBS volumes, given with their recorded KMS keys by ID, against AWS.
    :param key_test_days: how often each key holder must test the keys; 0 for never.
    """

    name: str
    hosts: Mapping[str, VolumesHost]
    ebs_kms_key: str
    ask_aws: Callable[[Mapping[str, str]], CheckResult]
    key_test_days: int

    @property
    def host(self) -> VolumesHost:
        return self.hosts[self.name]


def _is_encrypted(check_input: CheckInput) -> bool:
    return not check_input.host.settings.unencrypted


def _lists_key_checks(check_input: CheckInput) -> bool:
    """Return whether the host has LUKS, or no host lists the checks of LUKS keys otherwise."""
    is_listed = any(
        other.luks_volumes or other.settings.unencrypted for other in check_input.hosts.values()
    )
    return _is_encrypted(check_input) and (bool(check_input.host.luks_volumes) or not is_listed)


def _explain_no_luks(check_input: CheckInput) -> str:
    return "" if check_input.host.luks_volumes else "volumes_layout has no LUKS volume"


@define_check(
    "volumes.declared",
    "Every volume is on the declared disk, unlocked, and mounted as declared",
    "164.312(a)(2)(iv)",
    "CM-6",
    "SC-28(1)",
    where=_is_encrypted,
)
def check_volumes(it: CheckInput) -> CheckResult:
    volumes = ", ".join(it.host.settings.layout)
    return CheckResult(find_volume_deviations(it.name, it.hosts), f"volumes {volumes}")


@define_check(
    "volumes.ebs",
    "AWS reports every volume without LUKS as encrypted with its KMS key, and no unencrypted "
    "volume or snapshot of the cluster is left in the regions of its account that were read",
    "164.312(a)(2)(iv)",
    "SC-12",
    "SC-28(1)",
    where=lambda it: _is_encrypted(it) and evidence.list_ebs_volume_ids(it.host),
)
def check_ebs_keys(it: CheckInput) -> CheckResult:
    return evidence.check_ebs_volumes(it.name, it.host, it.ebs_kms_key, it.ask_aws)


@define_check(
    "volumes.keys",
    "LUKS headers and key backups match the host's pin, have no undeclared keyslot, and are "
    "wrapped for the declared key holders",
    "PCI 3.5.1.3",
    "PCI 3.6.1.2",
    "SC-12",
    "SC-28(1)",
    where=_lists_key_checks,
    disabled_by=_explain_no_luks,
    serves_when_disabled=("PCI 3.6.1.2",),
)
def check_luks_keys(it: CheckInput) -> CheckResult:
    return evidence.check_luks_headers_and_backups(it.name, it.host)


@define_check(
    "volumes.tried",
    "Every key holder has recorded a test of every LUKS volume's current keys within "
    "custody_try_days",
    "SC-12(1)",
    where=_lists_key_checks,
    disabled_by=lambda it: _explain_no_luks(it) or ("" if it.key_test_days else _NO_KEY_TESTS),
)
def check_key_tests(it: CheckInput) -> CheckResult:
    findings = find_overdue_drills(it.host, it.key_test_days)
    if not findings:
        findings = find_drills_of_former_keys(it.host, observe_luks_headers(it.name, it.host))
    return CheckResult(findings, describe_last_drills(it.host))
