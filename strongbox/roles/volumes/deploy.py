"""Deploy steps that set up a host's encrypted volumes, and unlock them after a reboot."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host, inventory

from strongbox.engine import host_enrollment
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.roles.volumes import files
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.names import MAIN
from strongbox.roles.volumes.operations import (
    check_all_volumes_unlocked,
    check_disks_are_large_enough,
    ensure_volumes_fill_disks,
    ensure_volumes_mounted,
    is_new_host_of_known_volumes,
)


def provision_volumes(volumes: VolumesHost, hosts: Mapping[str, VolumesHost]) -> None:
    """Encrypt, open, mount and grow the host's volumes, pin the host, and install the script that
    keeps services from starting without them.

    Call this after packages are installed and before any directory is created on the volumes. It
    stops the run if an existing volume of any host is closed: other roles would treat its data as
    lost.
    """
    check_all_volumes_unlocked(hosts)
    if volumes.settings.unencrypted:
        return
    check_disks_are_large_enough(volumes)
    if host_enrollment.can_be_pinned(host) and is_new_host_of_known_volumes(hosts):
        host_enrollment.refuse_unpinned_replacement(inventory.get_host(host.name))
    ensure_volumes_mounted(name="Volumes: encrypt, open and mount", volumes=volumes)
    ensure_volumes_fill_disks(name="Volumes: grow", volumes=volumes)
    ensure_files_and_folders(
        name="Volumes: install the start guard", wanted=files.render_mount_check_files(volumes)
    )
    pin_host(volumes)


def unlock_volumes(volumes: VolumesHost) -> None:
    """Open and mount the host's existing volumes. Nothing is formatted."""
    if volumes.settings.unencrypted:
        return
    ensure_volumes_mounted(name="Volumes: open and mount", volumes=volumes, set_up=False)
    pin_host(volumes, is_unlock=True)


def pin_host(volumes: VolumesHost, is_unlock: bool = False) -> None:
    """Call this once the volumes are mounted, as ``main`` may have the key of the host's pin."""
    if host_enrollment.can_be_pinned(host) and not volumes.settings.unencrypted:
        mount = volumes.settings.mount_point(MAIN, volumes.base_dir)
        host_enrollment.ensure_host_pinned(name="Host identity", mount=mount, is_unlock=is_unlock)
