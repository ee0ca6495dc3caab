"""Two setup roles that apply to every host: one for packages and software folders, one for the
account and files of its service.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property, partial
from typing import Any

from strongbox.compliance.check_types import Check, PassEvidence, RoleCheck
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.engine.operations import host_distro
from strongbox.system import archive_spec

SPACE = Check(
    "volumes.space",
    "Every volume with the service's data is less than 85% full",
    ("SC-5(2)",),
)


class BaseSoftwareRole(HostRole):
    """Adds the common packages, and the folders of Kafka's archive and the log redactor,
    to a host.
    """

    @property
    def packages(self) -> Iterable[str]:
        return *self.here.node.common.packages, *host_distro(self.here.name).programs

    @property
    def software_folders(self) -> Iterable[str]:
        return self.here.archive.directory, self.here.redactor.directory

    @property
    def inspected_paths(self) -> Iterable[str]:
        kafka = self.here.archive
        return (
            kafka.libs_directory,
            kafka.old_zookeeper_jar,
            *self.software_folders,
            *map(archive_spec.checksum_list_path, self.here.software_folders),
        )


class ServiceRole(HostRole):
    """Declares the account, files, keystores, status probe and disk space check of the host's
    service, such as a broker.
    """

    checks = (SPACE,)

    @property
    def accounts(self) -> Iterable[str]:
        return (self.here.service.unit,)

    @property
    def folders_on_volumes(self) -> Iterable[ManagedDirectory]:
        return [item for item in self.files if isinstance(item, ManagedDirectory)]

    @cached_property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return self.here.service.life.wanted(self.here.service_role_input)

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return (self.here.service.life.question(self.here.service_role_input),)

    @property
    def stores(self) -> Mapping[str, Any]:
        return self.here.service.stores(self.here.cluster, self.here.node)

    @property
    def role_checks(self) -> Iterable[RoleCheck]:
        space = partial(
            self.here.service.life.list_nearly_full_volumes,
            self.here.name,
            self.here.hosts_of_same_service,
        )
        return (RoleCheck(SPACE, space, self._disk_space_evidence),)

    def _disk_space_evidence(self) -> PassEvidence:
        """Return what the disk space check examined, for the verification report.

        If the service is stopped and has no data, as on a locked volume, nothing counts as
        examined: a missing folder is never reported as full, and must not make the check pass.
        """
        status = self.here.service.life.observe_host_state(
            self.here.name, self.here.hosts_of_same_service
        )
        if status.running or status.has_data:
            return PassEvidence(1, "the file systems of its data directories")
        return PassEvidence(0, "the service is stopped and its data directory is empty or missing")
