"""Tells a failure of the operator's own SSH access from a host that is down. Pure."""

from __future__ import annotations

import re

# pyinfra turns every exception into text, and a jump host's errors are OpenSSH's output. The first
# match counts.
_FIXES = {
    r"needs SSH algorithms": "update that SSH server, or add those lines to the SSH configuration",
    r"only post-quantum SSH": "allow a classical key exchange on that SSH server",
    r"Host key for .* (does not match|has changed)|IDENTIFICATION HAS CHANGED": (
        "if the host was rebuilt, verify its new SSH key, and replace the old one in known_hosts "
        "(ssh-keygen -R, then ssh-keyscan); otherwise someone may be intercepting the connection"
    ),
    r"No host key for|Host key verification failed": (
        "get the SSH host key with ssh-keyscan, verify it, and add it to known_hosts"
    ),
    r"KnownHostsCommand|RevokedHostKeys": "make `ssh` accept the host's key on this machine",
    r"known_hosts|@cert-authority": "correct known_hosts on this machine",
    r"Authentication (error|methods|failures)|Permission denied \(|private key|key file": (
        "check ssh_user, ssh_key and your ssh-agent, and that the host authorizes your key"
    ),
    r"Could not resolve hostname": "check the host's name, and this machine's DNS or VPN",
    r"Network is unreachable": "check this machine's network or VPN",
    r"jump host or proxy: .*(ssh: connect to host|administratively prohibited|not found)": (
        "check your access to the jump host or proxy with ssh"
    ),
    r"the SSH route to|Incompatible ssh": "check this machine's SSH configuration",
}


def advise_on_login_failure(reason: str) -> str:
    """Return the fix for a connection error that says nothing of the host's health, or else ""."""
    return next((fix for text, fix in _FIXES.items() if re.search(text, reason, re.I)), "")
