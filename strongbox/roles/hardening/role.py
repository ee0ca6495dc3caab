"""Declares the hardening role's files, probes and checks for a host."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, partial
from typing import Any

from strongbox.compliance.checks import Check, RoleClaim, switched_off
from strongbox.engine.fact_cache import Question
from strongbox.engine.host_role import Part
from strongbox.engine.operations import system
from strongbox.engine.plan import ManagedDirectory, ManagedFile
from strongbox.roles.hardening import evidence
from strongbox.roles.hardening.facts import files_question, kernel_question
from strongbox.roles.hardening.files import HardenedHost, not_restarted, wanted
from strongbox.roles.hardening.operations import refuse_kernel
from strongbox.roles.hardening.plan import sysctl

SWAP = Check(
    "host.swap",
    "Memory is not swapped to disk unencrypted by any active swap device or file",
    ("164.312(a)(2)(iv)", "SC-4", "SC-28"),
)
DUMPS = Check(
    "host.system",
    "Sleep states, crash kernels and core dump storage are as declared",
    ("PCI 2.2.6", "CM-6", "SC-4"),
)
TIME = Check(
    "host.time",
    "The clock is synchronized with a declared time server",
    ("PCI 10.6.2", "SC-45(1)"),
)
# Each check with the sysctls that it covers. The last one covers all the others.
_SYSCTLS: dict[Check, tuple[str, ...]] = {
    Check(
        "host.core-pattern",
        "The kernel passes no core dump to a file or program",
        ("SC-4", "SI-11"),
    ): ("kernel.core_pattern",),
    Check(
        "host.suid-dumpable",
        "Programs that changed their user ID (setuid) write no core dump",
        ("SC-4", "SI-11"),
    ): ("fs.suid_dumpable",),
    Check(
        "host.ptrace",
        "No unprivileged user, including the service's, can trace a process (ptrace)",
        ("PCI 2.2.6", "AC-6", "SC-39"),
    ): ("kernel.yama.ptrace_scope",),
    Check(
        "host.sysctls",
        "Other kernel parameters are as declared",
        ("PCI 2.2.6", "CM-6"),
    ): (),
}


class Hardening(Part):
    """The hardening role on a host: its configuration files, probes, prechecks and checks."""

    checks = (SWAP, DUMPS, *_SYSCTLS, TIME)

    @cached_property
    def host(self) -> HardenedHost:
        node, running = self.here.node, self.here.running
        root = running.layout.root
        guard = self.here.guard(root)
        return HardenedHost(
            settings=node.hardening,
            hostname=node.common.hostname,
            unit=node.unit,
            folders=running.written,
            root=root,
            java=node.common.java,
            guard=guard.command if guard else "",
            software=self.here.software,
        )

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return [
            *not_restarted(self.here.node.unit, system(self.here.name)),
            *wanted(self.here.node.hardening),
        ]

    @property
    def questions(self) -> Iterable[Question[Any]]:
        return kernel_question(self.here.node.hardening), files_question(self.host)

    @property
    def obstacles(self) -> Iterable[Callable[[], object]]:
        return (partial(refuse_kernel, self.here.node.hardening),)

    @property
    def claims(self) -> Iterator[RoleClaim]:
        settings = self.here.node.hardening
        host_args = self.here.name, settings
        yield RoleClaim(
            SWAP, partial(evidence.swapped, *host_args), partial(evidence.swaps, *host_args)
        )
        if servers := settings.time_servers:
            check_time = partial(evidence.other_time, self.here.name, servers)
            yield RoleClaim(TIME, check_time, partial(evidence.by_whom, self.here.name))
        else:
            yield switched_off(TIME, "hardening_time_servers is not set")
        if settings.kernel_unprotected:  # see `roles.evidence.switched_off_checks`
            return
        coverage = "units, kexec and systemd-coredump"
        yield RoleClaim(DUMPS, partial(evidence.dumped, *host_args), coverage)
        covered_keys = {key for keys in _SYSCTLS.values() for key in keys}
        others = sorted(sysctl(settings).keys() - covered_keys)
        for check, keys in _SYSCTLS.items():
            sysctl_args = *host_args, keys or others
            yield RoleClaim(
                check,
                partial(evidence.other_values, *sysctl_args),
                partial(evidence.values, *sysctl_args),
            )
