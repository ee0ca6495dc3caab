"""Installs or removes the service that unlocks a host's LUKS volumes at boot."""

from __future__ import annotations

from strongbox.engine.operations import managed_paths
from strongbox.roles.volumes.boot import files
from strongbox.roles.volumes.boot.operations import known_to_custody, listening, removed


def install(service: files.KeyService) -> None:
    """Install and enable the boot unlock service. Call this before crypttab refers to its
    socket.
    """
    if service.custody.by_identity:  # before the unit that loads the credential
        known_to_custody(
            name="Volumes: install the host credential for unlocking at boot", service=service
        )
    used = service.sealed if service.custody.by_identity else ""
    managed_paths(
        name="Volumes: install the boot unlock service",
        wanted=files.wanted(service),
        # Restarting the socket does not interrupt a request that is being served.
        after=[
            "systemctl daemon-reload",
            "systemctl try-restart strongbox-key.socket",
            f"rm -f {' '.join(path for path in files.IDENTITIES.values() if path != used)}",
        ],
    )
    listening(name="Volumes: enable the boot unlock socket")


def remove() -> None:
    """Remove the boot unlock service. Call this once crypttab no longer refers to its socket."""
    removed(name="Volumes: remove the boot unlock service")
