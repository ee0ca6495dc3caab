"""Reads the memory and cores that a host's services can use."""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass

from strongbox.engine.host.probe_helpers import command_stdout

#: In shell, as `strongbox new` runs it on hosts that may lack Python. In a container, the root
#: cgroup has the container's limits. The last two lines are for cgroup v1.
RESOURCES_SCRIPT = """\
systemd-detect-virt --container --quiet && echo container yes
cat /proc/meminfo
grep -qs '^[^ ]* /proc/meminfo fuse.lxcfs ' /proc/mounts && echo lxcfs yes
cat /sys/devices/system/node/node*/meminfo | grep MemTotal
echo "cores $(nproc)"
for cgroup in /sys/fs/cgroup /sys/fs/cgroup/system.slice; do
  read -r limit <"$cgroup/memory.max" && echo "memory-limit $limit"
  read -r limit <"$cgroup/memory.high" && echo "memory-limit $limit"
  read -r limit <"$cgroup/cpu.max" && echo "cpu-limit $limit"
done
echo "memory-limit $(cat /sys/fs/cgroup/memory/memory.limit_in_bytes)"
echo cpu-limit $(cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us /sys/fs/cgroup/cpu/cpu.cfs_period_us)
"""
_NUMBER = "([1-9][0-9]{0,15})"  # too short for cgroup v1's value for no limit
# The default heaps suit this much memory, so a container with less needs smaller ones.
_DEFAULT_HEAPS_MEMORY_MIB = 4096


@dataclass(frozen=True)
class Resources:
    memory_mib: int
    cores: int


def parse_resources(output: str) -> Resources | None:
    """Parse the output of `RESOURCES_SCRIPT`. Return None if the host's size is unknown.

    That includes a large container without a memory limit, whose memory others use too.
    """
    total = re.search(rf"(?m)^MemTotal: +{_NUMBER} kB$", output)
    cores = re.search(rf"(?m)^cores {_NUMBER}$", output)
    limits = [int(it) >> 20 for it in re.findall(rf"(?m)^memory-limit {_NUMBER}$", output)]
    quotas = re.findall(rf"(?m)^cpu-limit {_NUMBER} {_NUMBER}$", output)
    if not total or not cores:
        return None
    is_limited = bool(limits) or _has_lxcfs_limit(output, int(total[1]))
    is_small = int(total[1]) >> 10 <= _DEFAULT_HEAPS_MEMORY_MIB
    if "container yes" in output.splitlines() and not is_limited and not is_small:
        return None
    return Resources(
        min([int(total[1]) >> 10, *limits]),
        min([int(cores[1]), *(max(int(quota) // int(period), 1) for quota, period in quotas)]),
    )


def _has_lxcfs_limit(output: str, total_kib: int) -> bool:
    """Return whether MemTotal is a limit. Without one, lxcfs shows the sum of the NUMA nodes."""
    nodes = re.findall(rf"(?m)^Node [0-9]+ MemTotal: +{_NUMBER} kB$", output)
    return "lxcfs yes" in output.splitlines() and total_kib != sum(map(int, nodes))


def read_resources() -> Resources | None:
    try:
        return parse_resources(command_stdout("sh", "-c", RESOURCES_SCRIPT))
    except (OSError, subprocess.SubprocessError):  # only advice depends on it
        return None
