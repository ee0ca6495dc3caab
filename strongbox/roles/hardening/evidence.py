"""Checks of a host's kernel parameters, swap, core dumps and time source, for deploys/verify.py."""

from __future__ import annotations

from collections.abc import Collection

from strongbox.compliance.check_types import InspectionError, PassEvidence
from strongbox.engine.current_host import host_distro, require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.roles.hardening import plan
from strongbox.roles.hardening.facts import make_kernel_probe
from strongbox.roles.hardening.files import NO_DUMPS
from strongbox.roles.hardening.host.kernel_probe import KernelState, probe_systemd_config
from strongbox.roles.hardening.host.ntp_source_probe import TimeSource, probe_time_source
from strongbox.roles.hardening.settings import HardeningSettings

_CONFIGURATION = "systemd/coredump.conf"


def _get_kernel_state(name: str, settings: HardeningSettings) -> KernelState:
    return require_fact(
        get_cached_or_query(make_kernel_probe(settings, name), name),
        f"the kernel's settings on {name}",
    )


def describe_sysctl_values(name: str, settings: HardeningSettings, keys: Collection[str]) -> str:
    """Return the current values of the given sysctls on the named host, as one line."""
    return ", ".join(f"{key} = {_get_kernel_state(name, settings).sysctl.get(key)}" for key in keys)


def find_sysctl_deviations(
    name: str, settings: HardeningSettings, keys: Collection[str]
) -> list[str]:
    """Return one line for each of the given sysctls that differs from its declared value."""
    observed = _get_kernel_state(name, settings)
    return [
        f"{key} is {observed.sysctl.get(key, 'unknown to this kernel')}, not {value}"
        for key, value in plan.find_sysctls_to_change(settings, observed, keys).items()
    ]


def find_unencrypted_swap(name: str, settings: HardeningSettings) -> list[str]:
    """Return one line for each active swap area that writes memory to a disk without a random
    encryption key.
    """
    observed = _get_kernel_state(name, settings)
    return [
        plan.describe_mapping_problem(item, observed)
        or f"swap on {item.path} is not encrypted with a random key"
        for item in observed.swaps
        if not plan.is_swap_encrypted(item, observed)
    ]


def find_unknown_swap_keys(name: str, settings: HardeningSettings) -> list[str]:
    return plan.list_unknown_swap_keys(_get_kernel_state(name, settings))


def describe_active_swap(name: str, settings: HardeningSettings) -> PassEvidence:
    """Describe the host's active swap areas. If the kernel reports no available memory, it counts
    as not inspected.
    """
    observed = _get_kernel_state(name, settings)
    active = ", ".join(item.path for item in observed.swaps) or "none"
    return PassEvidence(int(observed.available_kib > 0), f"active swap: {active}")


def find_memory_dump_risks(name: str, settings: HardeningSettings) -> list[str]:
    """Return one line for each way besides swap that memory could reach a disk: sleep, kdump or
    systemd-coredump.
    """
    observed = _get_kernel_state(name, settings)
    probe = make_probe_query(probe_systemd_config, _CONFIGURATION, on_new_host=dict[str, str]())
    config = require_fact(
        get_cached_or_query(probe, name), f"the core dump configuration of {name}"
    )
    units = (*plan.SLEEP_TARGETS, *host_distro(name).takes_cores)
    findings = [f"{unit} is not masked" for unit in units if unit not in observed.masked]
    if observed.crash_kernel and not settings.kdump_allowed:
        findings.append("a crash kernel is loaded, which writes all memory to a disk after a panic")
    return findings + [
        f"systemd-coredump uses {key}={config.get(key, '')}, not {value}: see systemd-analyze "
        f"cat-config {_CONFIGURATION}"
        for key, value in NO_DUMPS.items()
        if config.get(key) != value
    ]


def _get_time_source(name: str) -> TimeSource:
    """Return the named host's time synchronization service and its NTP server.

    :raises InspectionError: if neither chronyd nor systemd-timesyncd runs.
    """
    probe = make_probe_query(probe_time_source, on_new_host=TimeSource("", []))
    source = require_fact(get_cached_or_query(probe, name), f"the time source of {name}")
    if not source.keeper:
        raise InspectionError(
            f"neither chronyd nor systemd-timesyncd synchronizes the clock of {name}: enable one "
            "of them, and configure it with the NTP servers that hardening_time_servers lists"
        )
    return source


def describe_time_source(name: str) -> str:
    source = _get_time_source(name)
    return f"{source.keeper} is synchronized with {' = '.join(source.names) or 'no server'}"


def find_undeclared_time_source(name: str, servers: Collection[str]) -> list[str]:
    """Return a finding if the host's clock is not synchronized with any of the given NTP
    servers.
    """
    return [] if {*_get_time_source(name).names} & {*servers} else [describe_time_source(name)]
