"""Probe that reports a host's sysctls, swap, masked units and crash kernel."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.host.probe_helpers import command_stdout, read_file_lines
from strongbox.roles.hardening.host.swap_mapping_probe import MappingVerdict, inspect_swap_mapping

_SETTINGS, _UNITS = Path("/proc/sys"), Path("/etc/systemd/system")
_BLOCK = Path("/sys/class/block")
_FSTAB, _CRYPTTAB = Path("/etc/fstab"), Path("/etc/crypttab")
_NAMES_SWAP = re.compile(r"\s*[^#\s]\S*\s+\S+\s+swap(\s|$)")
_OPENS_AT_RANDOM = re.compile(r"\s*([^#\s]\S*)\s+\S+\s+/dev/u?random(?!.*cipher=[^,]*null)(\s|$)")


@dataclass(frozen=True)
class SwapArea:
    """An active swap device or file.

    :param mapping: its device-mapper name. Like ``uuid``, it is empty for other kinds of swap.
    :param memory: it is zram without a backing disk.
    """

    path: str
    used_kib: int
    mapping: str = ""
    uuid: str = ""
    memory: bool = False


@dataclass(frozen=True)
class KernelState:
    """The observed kernel settings that decide whether memory can reach a disk or another process.

    :param sysctl: the value of each requested sysctl that this kernel has.
    :param available_kib: the memory that is available without swapping.
    :param fstab: the swap entries of /etc/fstab, without comments.
    :param random: the mappings that crypttab opens with a random key and a real cipher.
    :param masked: those of the requested systemd units that are masked.
    :param crash_kernel: whether a crash kernel (kdump) is loaded, which saves all memory after a
        panic.
    :param mappings: for those of *random* that are active swap, how they were really opened.
    """

    sysctl: Mapping[str, str]
    available_kib: int = 0
    swaps: tuple[SwapArea, ...] = ()
    fstab: tuple[str, ...] = ()
    random: frozenset[str] = frozenset()
    masked: frozenset[str] = frozenset()
    crash_kernel: bool = False
    mappings: Mapping[str, MappingVerdict] = field(default_factory=dict)


def probe_kernel_state(keys: list[str], units: list[str]) -> KernelState:
    settings = {key: _SETTINGS / key.replace(".", "/") for key in keys}
    memory = dict(line.split(":") for line in read_file_lines("/proc/meminfo"))
    random_key_matches = map(_OPENS_AT_RANDOM.match, read_file_lines(_CRYPTTAB))
    random = frozenset(entry[1] for entry in random_key_matches if entry)
    swaps = tuple(map(parse_swap_line, read_file_lines("/proc/swaps")[1:]))
    return KernelState(
        sysctl={key: path.read_text().strip() for key, path in settings.items() if path.exists()},
        available_kib=int(memory["MemAvailable"].split()[0]),
        swaps=swaps,
        fstab=tuple(filter(_NAMES_SWAP.match, read_file_lines(_FSTAB))),
        random=random,
        masked=frozenset(filter(_is_masked_now_and_at_boot, units)),
        crash_kernel=read_file_lines("/sys/kernel/kexec_crash_loaded") == ["1"],
        mappings={
            swap.mapping: inspect_swap_mapping(swap.mapping, _CRYPTTAB)
            for swap in swaps
            if swap.mapping in random
        },
    )


def parse_swap_line(line: str) -> SwapArea:
    path, kind, _size, used, _priority = line.split()
    device = _BLOCK / Path(path).resolve().name
    if kind != "partition":
        return SwapArea(path, int(used))
    name, uuid = (
        "".join(read_file_lines(device / "dm" / attribute)) for attribute in ("name", "uuid")
    )
    is_memory = device.name.startswith("zram") and read_file_lines(device / "backing_dev") in (
        [],
        ["none"],
    )
    return SwapArea(path, int(used), name, uuid, is_memory)


def is_unit_masked(unit: Path) -> bool:
    return unit.is_symlink() and unit.resolve() == Path("/dev/null")


def _is_masked_now_and_at_boot(unit: str) -> bool:
    """systemd ignores the link until a reload, and below a unit file of higher precedence."""
    return (
        is_unit_masked(_UNITS / unit)
        and command_stdout("systemctl", "show", "-P", "LoadState", unit).strip() == "masked"
    )


def probe_systemd_config(configuration: str) -> dict[str, str]:
    """Return the effective settings of a systemd configuration file, merged with all its
    drop-ins.
    """
    output = command_stdout("systemd-analyze", "cat-config", configuration)
    return dict(re.findall(r"^(\w+)[ \t]*=[ \t]*(.*?)[ \t]*$", output, re.MULTILINE))
