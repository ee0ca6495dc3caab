"""The checks of a host's swap, dumps, kernel parameters, time source and sudo recordings."""

from __future__ import annotations

from dataclasses import dataclass

from strongbox.compliance.check_types import (
    CheckResult,
    define_check,
)
from strongbox.roles.hardening import evidence
from strongbox.roles.hardening.plan import get_desired_sysctls
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.roles.hardening.sudo_recordings import evaluate_recordings, search_recordings

_CORE_PATTERN, _SUID_DUMPABLE = "kernel.core_pattern", "fs.suid_dumpable"
_PTRACE_SCOPE = "kernel.yama.ptrace_scope"


@dataclass(frozen=True)
class CheckInput:
    name: str
    settings: HardeningSettings


def _protects_kernel(check_input: CheckInput) -> bool:
    return not check_input.settings.kernel_unprotected


def _check_sysctls(check_input: CheckInput, *keys: str) -> CheckResult:
    return CheckResult(
        evidence.find_sysctl_deviations(check_input.name, check_input.settings, keys),
        evidence.describe_sysctl_values(check_input.name, check_input.settings, keys),
    )


@define_check(
    "host.swap",
    "Memory is not swapped to disk unencrypted by any active swap device or file",
    "164.312(a)(2)(iv)",
    "SC-4",
    "SC-28",
)
def check_swap(it: CheckInput) -> CheckResult:
    return CheckResult(
        evidence.find_unencrypted_swap(it.name, it.settings),
        evidence.describe_active_swap(it.name, it.settings),
        evidence.find_unknown_swap_keys(it.name, it.settings),
    )


@define_check(
    "host.time",
    "The clock is synchronized with a declared time server",
    "PCI 10.6.2",
    "SC-45(1)",
    disabled_by=lambda it: "" if it.settings.time_servers else "hardening_time_servers is not set",
)
def check_time_source(it: CheckInput) -> CheckResult:
    return CheckResult(
        evidence.find_undeclared_time_source(it.name, it.settings.time_servers),
        evidence.describe_time_source(it.name),
    )


@define_check(
    "host.system",
    "Sleep states, crash kernels and core dump storage are as declared",
    "PCI 2.2.6",
    "CM-6",
    "SC-4",
    where=_protects_kernel,
)
def check_memory_dumps(it: CheckInput) -> CheckResult:
    risks = evidence.find_memory_dump_risks(it.name, it.settings)
    return CheckResult(risks, "units, kexec and systemd-coredump")


@define_check(
    "host.core-pattern",
    "The kernel passes no core dump to a file or program",
    "SC-4",
    "SI-11",
    where=_protects_kernel,
)
def check_core_pattern(it: CheckInput) -> CheckResult:
    return _check_sysctls(it, _CORE_PATTERN)


@define_check(
    "host.suid-dumpable",
    "Programs that changed their user ID (setuid) write no core dump",
    "SC-4",
    "SI-11",
    where=_protects_kernel,
)
def check_suid_dumps(it: CheckInput) -> CheckResult:
    return _check_sysctls(it, _SUID_DUMPABLE)


@define_check(
    "host.ptrace",
    "No unprivileged user, including the service's, can trace a process (ptrace)",
    "PCI 2.2.6",
    "AC-6",
    "SC-39",
    where=_protects_kernel,
)
def check_ptrace(it: CheckInput) -> CheckResult:
    return _check_sysctls(it, _PTRACE_SCOPE)


@define_check(
    "host.sysctls",
    "Other kernel parameters are as declared",
    "PCI 2.2.6",
    "CM-6",
    where=_protects_kernel,
)
def check_other_sysctls(it: CheckInput) -> CheckResult:
    covered = {_CORE_PATTERN, _SUID_DUMPABLE, _PTRACE_SCOPE}
    return _check_sysctls(it, *sorted(get_desired_sysctls(it.settings).keys() - covered))


@define_check(
    "host.recordings",
    "sudo's I/O recordings have no session in which a deploy sent secrets unencrypted",
    "SC-12",
    "SC-28",
)
def check_sudo_recordings(it: CheckInput) -> CheckResult:
    return evaluate_recordings(search_recordings(it.name), it.settings.sudo_recordings_reviewed)
