"""What a verification says of a host's kernel, swap and dumps: from what a run asks too."""

from __future__ import annotations

from collections.abc import Collection

from strongbox.roles.common.claims import CouldNotLook, Observed
from strongbox.roles.common.operations import known, system
from strongbox.roles.common.readings import question, recall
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
    """What these settings of the kernel are, on the host of that name."""
    return ", ".join(f"{key} = {_seen(name, settings).sysctl.get(key)}" for key in keys)


def other_values(name: str, settings: HardeningSettings, keys: Collection[str]) -> list[str]:
    """Those that are not as declared, one line each."""
    seen = _seen(name, settings)
    return [
        f"{key} is {seen.sysctl.get(key, 'unknown to this kernel')}, not {value}"
        for key, value in plan.other_values(settings, seen, keys).items()
    ]


def swapped(name: str, settings: HardeningSettings) -> list[str]:
    """Where memory is written to a disk in the clear."""
    seen = _seen(name, settings)
    return [
        f"swap on {item.path} is not encrypted with a random key"
        for item in seen.swaps
        if not plan.is_encrypted(item, seen)
    ]


def swaps(name: str, settings: HardeningSettings) -> Observed:
    """Describe the active swap. A kernel that reports no memory was not read."""
    seen = _seen(name, settings)
    active = ", ".join(item.path for item in seen.swaps) or "none"
    return Observed(int(seen.available_kib > 0), f"active swap: {active}")


def dumped(name: str, settings: HardeningSettings) -> list[str]:
    """What else could write memory to a disk: sleep, a crash kernel, systemd-coredump."""
    seen = _seen(name, settings)
    asked = question(in_force, _CONFIGURATION, blank=dict[str, str]())
    stores = known(recall(asked, name), f"the core dump configuration of {name}")
    units = (*plan.SLEEP_TARGETS, *system(name).takes_cores)
    found = [f"{unit} is not masked" for unit in units if unit not in seen.masked]
    if seen.crash_kernel and not settings.kdump_allowed:
        found.append("a crash kernel is loaded, which writes all memory to a disk after a panic")
    return found + [
        f"systemd-coredump uses {key}={stores.get(key, '')}, not {value}: see systemd-analyze "
        f"cat-config {_CONFIGURATION}"
        for key, value in NO_DUMPS.items()
        if stores.get(key) != value
    ]


def _time(name: str) -> TimeSource:
    """:raises CouldNotLook: when no service that is known here sets its clock."""
    asked = question(time_source, blank=TimeSource("", []))
    found = known(recall(asked, name), f"the time source of {name}")
    if not found.keeper:
        raise CouldNotLook(
            f"neither chronyd nor systemd-timesyncd synchronizes the clock of {name}: enable one "
            "of them, and configure it with the NTP servers that hardening_time_servers lists"
        )
    return found


def by_whom(name: str) -> str:
    found = _time(name)
    return f"{found.keeper} is synchronized with {' = '.join(found.names) or 'no server'}"


def other_time(name: str, servers: Collection[str]) -> list[str]:
    """Whether a clock goes by the time of none of these servers."""
    return [] if {*_time(name).names} & {*servers} else [by_whom(name)]
