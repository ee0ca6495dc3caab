"""Writes a host's name, address and keys into its copy of the image, for either driver."""

from __future__ import annotations

import os
from pathlib import Path

from lab import corporate
from lab.state import PUBLIC_GATEWAY, USER, Host, Lab
from strongbox.operator_io import atomic_write


def configure(lab: Lab, host: Host, root: Path, interface: str) -> None:
    """Writes the host's own files into its root.

    :param interface: its network device as the host sees it.
    """
    _put(root / "etc/hostname", f"{host.name}\n")
    names(lab, root)
    public_network = f"[Address]\nAddress={host.public_address}/32\nPeer={PUBLIC_GATEWAY}/32\n"
    # Sorts before the distribution's own file for containers, which would ask for DHCP. No gateway:
    # what tries to leave the lab fails at once instead of after a timeout.
    _put(
        root / "etc/systemd/network/10-lab.network",
        f"[Match]\nName={interface}\n[Network]\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n"
        f"Address={host.address}/{lab.gateway.network.prefixlen}\n"
        f"{public_network if lab.has_two_networks else ''}",
    )
    key = lab.host_key(host.name)
    _put(root / "etc/ssh" / key.name, key.read_text(), 0o600)
    public = key.with_suffix(".pub")
    _put(root / "etc/ssh" / public.name, public.read_text())
    home = root / f"home/{USER}"
    allowed, owner = home / ".ssh/authorized_keys", home.stat()
    _put(allowed, lab.key.with_suffix(".pub").read_text(), 0o600)
    os.chown(allowed, owner.st_uid, owner.st_gid, follow_symlinks=False)
    if lab.is_corporate:
        for name, text in corporate.files(allowed.read_text()).items():
            for folder in reversed(Path(name).parents):
                if not (root / folder).exists():
                    (root / folder).mkdir()
                    (root / folder).chmod(0o755)
            _put(root / name, text)


def names(lab: Lab, root: Path) -> None:
    _put(root / "etc/hosts", lab.etc_hosts.read_text())


def _put(path: Path, text: str, mode: int = 0o644) -> None:
    """Write a file. A symbolic link that the host has put there is replaced, not followed."""
    atomic_write.write_atomically(path, text.encode(), mode)
