"""Installs or removes the service that unlocks a host's LUKS volumes at boot."""

from __future__ import annotations

from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.roles.volumes.boot import files
from strongbox.roles.volumes.boot.operations import (
    enable_unlock_socket,
    install_key_service_credential,
    remove_unused_credentials,
    uninstall_unlock_service,
)


def install_boot_unlock(service: files.BootUnlockConfig) -> None:
    """Install and enable the boot unlock service. Call this before crypttab refers to its
    socket.
    """
    if service.custody.by_identity:  # before the unit that loads the credential
        install_key_service_credential(
            name="Volumes: install the host credential for unlocking at boot", service=service
        )
    ensure_files_and_folders(
        name="Volumes: install the boot unlock service",
        wanted=files.render_boot_unlock_files(service),
        # Restarting the socket does not interrupt a request that is being served.
        after=["systemctl daemon-reload", "systemctl try-restart strongbox-key.socket"],
    )
    remove_unused_credentials(
        name="Volumes: remove unused host credentials",
        used=service.sealed_credential_path if service.custody.by_identity else None,
    )
    enable_unlock_socket(name="Volumes: enable the boot unlock socket")


def remove_boot_unlock() -> None:
    """Remove the boot unlock service. Call this once crypttab no longer refers to its socket."""
    uninstall_unlock_service(name="Volumes: remove the boot unlock service")
