"""Reboots a host, and tells one boot from the next."""

from __future__ import annotations

from pathlib import Path

from strongbox.engine.host.probe_helpers import command_stdout


def read_boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def request_reboot() -> None:
    command_stdout("systemctl", "reboot")
