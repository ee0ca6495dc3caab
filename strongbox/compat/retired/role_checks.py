"""Presents a role's check as the `HostCheck` that it was."""

from __future__ import annotations

from strongbox.compliance.check_types import CheckResult, HostCheck, RoleCheck
from strongbox.roles.evidence.model import ExpectedHost
from strongbox.wiring.verification_inputs import list_all_checks


def as_host_check(check_id: str) -> HostCheck:
    """Return a `HostCheck` that ignores the state that it is given, as the role probes the host."""
    check = next(item for item in list_all_checks() if item.id == check_id)

    def find(declared: ExpectedHost) -> list[RoleCheck]:
        return [item for item in declared.role_checks if item.check == check]

    def judge(declared: ExpectedHost, _seen: object) -> CheckResult:
        (role_check,) = find(declared)
        return role_check.evaluate()

    return HostCheck(check, judge, find)
