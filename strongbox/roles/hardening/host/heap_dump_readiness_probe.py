"""Probe that reports whether a service's Java heap can be dumped to a file."""

from __future__ import annotations

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import command_stdout, read_file_lines


@dataclass(frozen=True)
class HeapDumpState:
    """The state of a service's process and volume that decides whether a heap dump is possible.

    :param pid: the service's process id, 0 if it is not running.
    :param ptrace_scope: kernel.yama.ptrace_scope; -1 if the kernel lacks it.
    :param dump: whether the heap dump directory already exists.
    :param process_kib: the size of the process's private mappings.
    :param exposed: why the directory counts as unencrypted; empty if it is encrypted.
    :param resident_kib: how much memory of its own the process uses; 0 if that is unknown.
    """

    pid: int
    ptrace_scope: int
    dump: bool
    free_kib: int
    process_kib: int
    exposed: str
    resident_kib: int = 0


def probe_heap_dump_state(unit: str, root: str, folder: str, guard: str) -> HeapDumpState:
    """Return the service's process id and size, the free space, and whether the dump would be
    encrypted.

    :param guard: shell command that fails, and prints the reason, if the directory is not
        encrypted.
    """
    pid = int(command_stdout("systemctl", "show", "-P", "MainPID", unit))
    scope = read_file_lines("/proc/sys/kernel/yama/ptrace_scope")
    mappings = "\n".join(read_file_lines(f"/proc/{pid}/maps"))
    private = re.findall(r"^([0-9a-f]+)-([0-9a-f]+) ...p ", mappings, re.MULTILINE)
    status = "\n".join(read_file_lines(f"/proc/{pid}/status"))
    resident = re.findall(r"^(?:RssAnon|RssShmem|VmSwap):\s+(\d+)", status, re.MULTILINE)
    filesystem = os.statvfs(root) if Path(root).exists() else None
    guard_result = subprocess.run(
        ["sh", "-c", guard],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
        timeout=60,
    )
    return HeapDumpState(
        pid=pid,
        ptrace_scope=int(scope[0]) if scope else -1,
        dump=Path(folder).exists(),
        free_kib=filesystem.f_bavail * filesystem.f_frsize // 1024 if filesystem else 0,
        process_kib=sum(int(end, 16) - int(start, 16) for start, end in private) // 1024,
        exposed=" ".join(guard_result.stdout.split()) or "the start guard failed"
        if guard_result.returncode
        else "",
        resident_kib=sum(map(int, resident)),
    )
