"""Asks sshd whether a password is enough to log in."""

from __future__ import annotations

from strongbox.engine.host.tpm_state import run_tool

_PASSWORD_METHODS = {
    "password": "PasswordAuthentication",
    "keyboard-interactive": "KbdInteractiveAuthentication",
}


def list_password_logins(user: str) -> list[str]:
    """Return the options of sshd's configuration that let a user in without a key."""
    # With an address for documentation, as a client that no Match block names.
    client = f"user={user},host=invalid,addr=192.0.2.1"
    lines = run_tool("/usr/sbin/sshd", "-T", "-C", client).decode(errors="replace").splitlines()
    config = {key.lower(): value for key, _, value in (line.partition(" ") for line in lines)}
    enabled = {
        name for name, option in _PASSWORD_METHODS.items() if config[option.lower()] == "yes"
    }
    sufficient: set[str] = set()
    for chain in config.get("authenticationmethods", "any").split():
        methods = (
            enabled if chain == "any" else {name.partition(":")[0] for name in chain.split(",")}
        )
        if methods <= enabled:
            sufficient |= methods
    return sorted(_PASSWORD_METHODS[method] for method in sufficient)
