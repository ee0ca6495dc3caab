"""Plans the sysctl, swap and systemd changes that keep memory off the disks, or refuses the host.
Pure.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from strongbox.roles.hardening.host.kernel_probe import KernelState, SwapArea
from strongbox.roles.hardening.settings import HardeningSettings

PTRACE_SCOPE = "kernel.yama.ptrace_scope"
_MAP_COUNT = "vm.max_map_count"
_OF_CORES = _CORE_PATTERN, _SUID_DUMPABLE = "kernel.core_pattern", "fs.suid_dumpable"
#: Sysctls for which a higher value is acceptable. The kernel cannot lower ptrace_scope 3 before a
#: reboot.
AT_LEAST = (PTRACE_SCOPE, _MAP_COUNT)
SWAP_TARGET = "swap.target"
#: Each of them writes memory to a disk, or leads to one that does. A server needs none.
SLEEP_TARGETS = tuple(
    f"{name}.target"
    for name in ("sleep", "suspend", "hibernate", "hybrid-sleep", "suspend-then-hibernate")
)
#: The systemd units whose mask state is probed.
UNITS = (*SLEEP_TARGETS, SWAP_TARGET)
#: The prefix with which a swap entry in fstab is commented out.
COMMENT = "# strongbox, as swap is off: "
#: The value of a sysctl on a new host, which cannot be probed until it has Python.
UNKNOWN = "?"
_MAPPING_PROBLEMS = {
    "no cipher": "is open without encryption",
    "other key": "was opened with a key that is not random",
    "other opener": "was not opened by its systemd-cryptsetup unit, so its key may not be random",
}
_REOPEN = "reboot the host, which opens it as /etc/crypttab declares"


@dataclass(frozen=True)
class KernelHardeningSteps:
    """The changes that harden a host's kernel. A field is empty if it needs no change."""

    stop: Sequence[str] = ()
    sysctl: Mapping[str, str] = field(default_factory=dict)
    swap_off: Sequence[str] = ()
    fstab: Sequence[str] = ()
    mask: Sequence[str] = ()
    unmask: Sequence[str] = ()

    def __bool__(self) -> bool:
        return any((self.stop, self.sysctl, self.swap_off, self.fstab, self.mask, self.unmask))


def get_desired_sysctls(settings: HardeningSettings) -> dict[str, str]:
    return {
        # A pipe, because the kernel could write a core file even for a process that may not dump
        # core.
        _CORE_PATTERN: "|/bin/false",
        _SUID_DUMPABLE: "0",
        PTRACE_SCOPE: str(settings.ptrace_scope),
        _MAP_COUNT: str(settings.max_map_count),
    }


def find_unfixable_kernel_problems(
    settings: HardeningSettings, seen: KernelState, crash_kernel: str = "kdump-tools"
) -> list[str]:
    """Return a message, with its remedy, for each kernel or swap problem that a deploy cannot fix.

    :param crash_kernel: the systemd unit that loads the crash kernel.
    """
    problems = [
        _describe_missing_sysctl(key)
        for key in get_desired_sysctls(settings)
        if key not in seen.sysctl
    ]
    if seen.crash_kernel and not settings.kdump_allowed:
        problems.append(
            "a crash kernel is loaded (kdump), which writes all memory, including keys, to disk "
            f"after a panic: run systemctl disable --now {crash_kernel}, or set "
            "hardening_kdump_allowed = True when that disk is encrypted"
        )
    if settings.swap == "encrypted":
        return problems + _describe_unencrypted_swap(seen)
    used = sum(swap.used_kib for swap in seen.swaps)
    if used > seen.available_kib:
        problems.append(
            f"{used >> 10} MiB of swap are in use and only {seen.available_kib >> 10} MiB of "
            "memory are free, so swap cannot be turned off: free some memory, or reboot"
        )
    return problems


def _describe_missing_sysctl(key: str) -> str:
    why = (
        ": it lacks the Yama security module, which stops processes from reading each other's "
        "memory"
    )
    return (
        f"this kernel has no {key}{why if key == PTRACE_SCOPE else ''}: boot a kernel that has it "
        "(distribution kernels do; see lsm= in /proc/cmdline)"
    )


def is_swap_encrypted(swap: SwapArea, seen: KernelState) -> bool:
    """Return whether a swap area is encrypted with a random key, or is only in memory (zram).

    With a persistent key, its content could be read after a reboot.
    """
    return swap.memory or (
        swap.uuid.startswith("CRYPT-PLAIN-")
        and swap.mapping in seen.random
        and not describe_mapping_problem(swap, seen)
    )


def describe_mapping_problem(swap: SwapArea, seen: KernelState) -> str:
    """Return how a swap area's open mapping differs from its crypttab line; empty if it does
    not.
    """
    problem = _MAPPING_PROBLEMS.get(seen.mappings.get(swap.mapping, ""))
    return f"swap on {swap.path} {problem}: {_REOPEN}" if problem else ""


def list_unknown_swap_keys(seen: KernelState) -> list[str]:
    """Return a line for each encrypted swap area whose key's source can no longer be shown."""
    return [
        f"the source of the key of swap on {swap.path} is unknown, as /etc/crypttab has changed "
        f"since the boot: {_REOPEN}"
        for swap in seen.swaps
        if seen.mappings.get(swap.mapping) == "unknown key"
    ]


def _describe_unencrypted_swap(observed: KernelState) -> list[str]:
    plain = [swap.path for swap in observed.swaps if not is_swap_encrypted(swap, observed)]
    plain += [
        source
        for source, *_ in map(str.split, observed.fstab)
        if source.removeprefix("/dev/mapper/") not in observed.random and source not in plain
    ]
    problems = {swap.path: describe_mapping_problem(swap, observed) for swap in observed.swaps}
    return [
        problems.get(path)
        or f"swap on {path} is not encrypted with a random key: `strongbox help hardening` shows "
        "how to encrypt it, or set hardening_swap = 'off'"
        for path in plain
    ]


def _is_sysctl_above_minimum(actual: str, minimum: str) -> bool:
    return actual != UNKNOWN and int(actual) > int(minimum)


def find_sysctls_to_change(
    settings: HardeningSettings, seen: KernelState, keys: Collection[str]
) -> dict[str, str]:
    """Return the desired value of each of the given sysctls that has to change."""
    return {
        key: value
        for key, value in get_desired_sysctls(settings).items()
        if key in keys
        and seen.sysctl.get(key) != value
        and not (key in AT_LEAST and _is_sysctl_above_minimum(seen.sysctl.get(key, UNKNOWN), value))
    }


def list_sysctls_lowered_at_boot(settings: HardeningSettings, seen: KernelState) -> list[str]:
    """Return a warning for each sysctl that is above its declared minimum, which a boot sets."""
    desired, names = get_desired_sysctls(settings), ("ptrace_scope", "max_map_count")
    return [
        f"{key} is {value}, and the next boot lowers it to {desired[key]}: to keep it, set "
        f"{settings.full_key(name)} = {value}"
        for key, name in zip(AT_LEAST, names, strict=True)
        if (value := seen.sysctl.get(key, UNKNOWN)) != desired[key]
        and _is_sysctl_above_minimum(value, desired[key])
    ]


def plan_kernel_hardening(
    settings: HardeningSettings, seen: KernelState, takes_cores: Collection[str] = ()
) -> KernelHardeningSteps:
    """Return the changes that harden the kernel. Call this only if `find_unfixable_kernel_problems`
    found no problem.

    :param takes_cores: the systemd units that collect core dumps.
    """
    keep_swap = settings.swap == "encrypted"
    stop = tuple(unit for unit in takes_cores if unit not in seen.masked)
    masked = SLEEP_TARGETS if keep_swap else UNITS
    reset_sysctls = {}
    if stop:  # stopping such a unit resets these sysctls, so they are written again
        reset_sysctls = {key: get_desired_sysctls(settings)[key] for key in _OF_CORES}
    return KernelHardeningSteps(
        stop=stop,
        sysctl=reset_sysctls | find_sysctls_to_change(settings, seen, seen.sysctl),
        swap_off=() if keep_swap else [swap.path for swap in seen.swaps],
        fstab=() if keep_swap else seen.fstab,
        mask=[unit for unit in masked if unit not in seen.masked],
        unmask=[SWAP_TARGET] if keep_swap and SWAP_TARGET in seen.masked else (),
    )
