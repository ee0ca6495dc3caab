"""Checks of a host's kernel parameters, swap, core dumps and time source, for deploys/verify.py."""

from __future__ import annotations

from collections.abc import Collection

from strongbox.compliance.checks import CouldNotLook, Observed
from strongbox.engine.fact_cache import question, recall
from strongbox.engine.operations import known, system
from strongbox.roles.hardening import plan
from strongbox.roles.hardening.facts import kernel_question
from strongbox.roles.hardening.files import NO_DUMPS
from strongbox.roles.hardening.host.clock import TimeSource, time_source
from strongbox.roles.hardening.host.kernel import Kernel, in_force
from strongbox.roles.hardening.settings import HardeningSettings

_CONFIGURATION = "systemd/coredump.conf"


def _seen(name: str, settings: HardeningSettings) -> Kernel:
    return known(recall(kernel_question(settings, name), name), f"the kernel's settings on {name}")


def values(name: str, settings: HardeningSettings, keys: Collection[str]) -> str:
    """Return the current values of the given sysctls on the named host, as one line."""
    return ", ".join(f"{key} = {_seen(name, settings).sysctl.get(key)}" for key in keys)


def other_values(name: str, settings: HardeningSettings, keys: Collection[str]) -> list[str]:
    """Return one line for each of the given sysctls that differs from its declared value."""
    observed = _seen(name, settings)
    return [
        f"{key} is {observed.sysctl.get(key, 'unknown to this kernel')}, not {value}"
        for key, value in plan.other_values(settings, observed, keys).items()
    ]


def swapped(name: str, settings: HardeningSettings) -> list[str]:
    """Return one line for each active swap area that writes memory to a disk without a random
    encryption key.
    """
    observed = _seen(name, settings)
    return [
        f"swap on {item.path} is not encrypted with a random key"
        for item in observed.swaps
        if not plan.is_encrypted(item, observed)
    ]


def swaps(name: str, settings: HardeningSettings) -> Observed:
    """Describe the host's active swap areas. If the kernel reports no available memory, it counts
    as not inspected.
    """
    observed = _seen(name, settings)
    active = ", ".join(item.path for item in observed.swaps) or "none"
    return Observed(int(observed.available_kib > 0), f"active swap: {active}")


def dumped(name: str, settings: HardeningSettings) -> list[str]:
    """Return one line for each way besides swap that memory could reach a disk: sleep, kdump or
    systemd-coredump.
    """
    observed = _seen(name, settings)
    probe = question(in_force, _CONFIGURATION, blank=dict[str, str]())
    config = known(recall(probe, name), f"the core dump configuration of {name}")
    units = (*plan.SLEEP_TARGETS, *system(name).takes_cores)
    findings = [f"{unit} is not masked" for unit in units if unit not in observed.masked]
    if observed.crash_kernel and not settings.kdump_allowed:
        findings.append("a crash kernel is loaded, which writes all memory to a disk after a panic")
    return findings + [
        f"systemd-coredump uses {key}={config.get(key, '')}, not {value}: see systemd-analyze "
        f"cat-config {_CONFIGURATION}"
        for key, value in NO_DUMPS.items()
        if config.get(key) != value
    ]


def _time(name: str) -> TimeSource:
    """Return the named host's time synchronization service and its NTP server.

    :raises CouldNotLook: if neither chronyd nor systemd-timesyncd runs.
    """
    probe = question(time_source, blank=TimeSource("", []))
    source = known(recall(probe, name), f"the time source of {name}")
    if not source.keeper:
        raise CouldNotLook(
            f"neither chronyd nor systemd-timesyncd synchronizes the clock of {name}: enable one "
            "of them, and configure it with the NTP servers that hardening_time_servers lists"
        )
    return source


def by_whom(name: str) -> str:
    source = _time(name)
    return f"{source.keeper} is synchronized with {' = '.join(source.names) or 'no server'}"


def other_time(name: str, servers: Collection[str]) -> list[str]:
    """Return a finding if the host's clock is not synchronized with any of the given NTP
    servers.
    """
    return [] if {*_time(name).names} & {*servers} else [by_whom(name)]
