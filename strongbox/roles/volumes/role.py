"""Declares the packages, files and probes of a host's volumes and of unlocking them at boot."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from strongbox.custody.settings import CustodySettings
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.roles.volumes import files, locked_notice
from strongbox.roles.volumes.boot import files as boot
from strongbox.roles.volumes.boot.files import BootUnlockConfig
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.operations import make_volume_state_probe


@dataclass
class VolumesHostRole(HostRole):
    """The volumes' tools, the script that keeps services from starting without them, the notice of
    a locked host, and the boot unlock service.
    """

    build_host: Callable[[], VolumesHost]
    custody: CustodySettings

    @cached_property
    def host(self) -> VolumesHost:
        return self.build_host()

    @cached_property
    def boot_unlock(self) -> BootUnlockConfig | None:
        """None if the host does not unlock at boot; an installed service is then removed."""
        cluster, hostname, settings = self.host.cluster, self.host.hostname, self.host.settings
        luks = {
            name: volume.device
            for name, volume in settings.layout.items()
            if volume.encryption == "luks"
        }
        if settings.unlock != "boot" or not luks:
            return None
        custody = self.custody.boot_unwrap_config(cluster, hostname, settings.unlock_imds)
        assert custody is not None  # the settings were validated together
        return BootUnlockConfig(
            cluster=cluster,
            host=hostname,
            volumes=luks,
            custody=custody,
            identity=settings.unlock_identity.replace("{host}", hostname),
            sealed_by=settings.unlock_sealed_by,
            pcrs=settings.unlock_pcrs,
        )

    def install(self) -> None:
        locked_notice.install_locked_notice(self.host)

    @property
    def packages(self) -> Iterator[str]:
        yield from files.list_volume_packages(self.host.settings)
        if self.boot_unlock:
            yield from boot.list_boot_unlock_packages(self.boot_unlock)

    @property
    def files(self) -> Iterator[ManagedDirectory | ManagedFile]:
        if not self.host.settings.unencrypted:
            yield from files.render_mount_check_files(self.host)
            yield from locked_notice.render_locked_notice_files(self.host)
        if self.boot_unlock:
            yield from boot.render_boot_unlock_files(self.boot_unlock)

    @property
    def inspected_paths(self) -> Iterable[str]:
        return (*boot.STATE_PATHS, *locked_notice.map_locked_notice_links(self.host))

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return () if self.host.settings.unencrypted else (make_volume_state_probe(self.host),)
