"""Declares the packages and software folders that every host has."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from strongbox.engine.current_host import host_distro
from strongbox.engine.host_role import HostRole
from strongbox.engine.settings import CommonSettings
from strongbox.system.archive_spec import Archive


@dataclass
class CommonHostRole(HostRole):
    """The common packages, and the folders of Kafka's archive and the log redactor."""

    name: str
    settings: CommonSettings
    get_archive: Callable[[], Archive]
    get_redactor_folder: Callable[[], str]

    @property
    def packages(self) -> Iterable[str]:
        return *self.settings.packages, *host_distro(self.name).programs

    @property
    def software_folders(self) -> Iterable[str]:
        return self.get_archive().directory, self.get_redactor_folder()

    @property
    def inspected_paths(self) -> Iterable[str]:
        kafka = self.get_archive()
        return kafka.libs_directory, kafka.old_zookeeper_jar, *self.software_folders
