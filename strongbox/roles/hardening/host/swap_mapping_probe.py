"""Probe of the cipher of an open swap mapping, and of where its key came from. Reads no key.

The kernel does not record a key's source, so that is taken from the process that opened the
mapping.
"""

from __future__ import annotations

import re
import subprocess
import time
from pathlib import Path
from typing import Literal

from strongbox.engine.host.probe_helpers import command_stdout

MappingVerdict = Literal["random", "no cipher", "other key", "other opener", "unknown key"]

_KEY_FILE = re.compile(r"systemd-cryptsetup attach \S+ \S+ (\S+)")
_RANDOM = {"/dev/urandom", "/dev/random"}
_STARTED, _FINISHED = "InactiveExitTimestampMonotonic", "ActiveEnterTimestampMonotonic"


def inspect_swap_mapping(name: str, crypttab: Path) -> MappingVerdict:
    """Return whether a mapping that *crypttab* declares with a random key was opened that way."""
    # Without --showkeys, dmsetup masks the key.
    table = [line.split() for line in command_stdout("dmsetup", "table", name).splitlines()]
    if not table or any(row[2:3] != ["crypt"] or "null" in row[3] for row in table):
        return "no cipher"
    unit_name = command_stdout("systemd-escape", "--template=systemd-cryptsetup@.service", name)
    property_names = f"ExecStart,InvocationID,{_STARTED},{_FINISHED}"
    unit = _read_properties("systemctl", "show", "-p", property_names, unit_name.strip())
    # The unit also succeeds if the mapping exists, and stays active when it is replaced.
    device = _read_properties("udevadm", "info", "--query=property", f"/dev/mapper/{name}")
    if not int(unit[_STARTED]) < int(device.get("USEC_INITIALIZED", 0)) <= int(unit[_FINISHED]):
        return "other opener"
    logged = _list_logged_key_files(unit["InvocationID"])
    if {*logged, *_KEY_FILE.findall(unit.get("ExecStart", ""))} - _RANDOM:
        return "other key"
    # A reload rewrites ExecStart from crypttab, so that alone proves nothing after an edit.
    booted = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
    return "random" if logged or crypttab.stat().st_ctime < booted else "unknown key"


def _read_properties(*command: str) -> dict[str, str]:
    return dict(line.partition("=")[::2] for line in command_stdout(*command).splitlines())


def _list_logged_key_files(invocation: str) -> list[str]:
    """Return the key files in the command lines that the journal still has of a unit's start."""
    match = f"_SYSTEMD_INVOCATION_ID={invocation}"
    try:
        lines = command_stdout("journalctl", "-b", "-o", "cat", "--output-fields=_CMDLINE", match)
    except subprocess.SubprocessError:
        return []
    return _KEY_FILE.findall(lines)
