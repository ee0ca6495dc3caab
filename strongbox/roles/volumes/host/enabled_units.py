"""Probes which of a host's services start without an operator. Runs on the host."""

from __future__ import annotations

from pathlib import Path


def list_enabled_services(names: list[str]) -> list[str]:
    """Return those of the services to which ``systemctl enable`` has made a link."""
    links = {path.name for path in Path("/etc/systemd/system").glob("*.wants/*.service")}
    return [name for name in names if f"{name}.service" in links]
