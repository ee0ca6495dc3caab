"""Records what only the operator's SSH configuration knows about reaching the hosts.

The inventory keeps the aliases, as the operator's keys and bastions are configured for them.
"""

from __future__ import annotations

from collections.abc import Mapping
from getpass import getuser

from strongbox.engine.ssh.algorithms import is_weak
from strongbox.engine.ssh.config import ResolvedSshConfig
from strongbox.workflows.new.ssh_target import SshTarget

FILE = "ssh_config.example"


def render_ssh_entries(configs: Mapping[SshTarget, ResolvedSshConfig]) -> str:
    """Return the entries that another machine needs; empty if the inventory is enough."""
    entries = []
    for target, config in configs.items():
        implied = {
            "HostName": target.name,
            "Port": str(target.port or 22),
            "User": target.user or getuser(),
            "HostKeyAlias": "",
            "ProxyJump": "",
        }
        lines = [
            f"  {key} {config[key.lower()]}\n"
            for key, value in implied.items()
            if config[key.lower()].lower() != value.lower()
        ]
        for option, value in config.get_changed_algorithms().items():
            if weak := [name for name in value.split(",") if is_weak(name)]:
                lines.append(f"  {option} +{','.join(weak)}\n")
        if config["proxycommand"] not in ("", "none"):
            lines.append("  # It also needs a ProxyCommand, left out as it may hold a secret.\n")
        if lines:
            entries.append("".join([f"Host {target.name}\n", *lines]))
    header = "# Add these entries to ~/.ssh/config, with your own login key and any bastion.\n"
    return "\n".join([header, *entries]) if entries else ""
