"""The base class by which a role declares, in its ``role.py``, everything that it adds to a host.

Deploys install, write and probe what all roles declare together, and checks compare the host with
it, so no other code has to know the role.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.tls_port_spec import Listener


class HostRole:
    """One role's additions to one host: packages, files, keystores, ports and probes.

    A subclass is a dataclass whose fields are its input, and overrides what it needs. An input is a
    function if it needs Kafka's archive or other roles, so that only runs that use it compute it.
    """

    def install(self) -> None:
        """Add the role's operations that run after volumes are unlocked and before certificates are
        written.
        """

    def start(self) -> None:
        """Add the role's operations that run after certificates are written and before services
        start.
        """

    @property
    def packages(self) -> Iterable[str]:
        """The packages that the role needs, each a `PackageNeed` or a package name."""
        return ()

    @property
    def software_folders(self) -> Iterable[str]:
        """The folders of software that the role installs. Deploys record their content, so that a
        check can detect later changes.
        """
        return ()

    @property
    def accounts(self) -> Iterable[str]:
        """The service accounts that the role needs, each with a group of the same name."""
        return ()

    @property
    def folders_on_volumes(self) -> Iterable[ManagedDirectory]:
        """The folders among `files` that are on volumes, and are created once those are mounted."""
        return ()

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        """The role's files and their folders, in the order in which they are written."""
        return ()

    @property
    def inspected_paths(self) -> Iterable[str]:
        """The paths, besides the role's own files, whose type, owner and mode its operations need
        to know.
        """
        return ()

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        """The queries that the role's operations will send to the host, so that they can be
        batched.
        """
        return ()

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        """The role's prechecks: functions that raise OperationError if a run could not work on the
        host.
        """
        return ()

    @property
    def stores(self) -> Mapping[str, Any]:
        """The role's keystores: each ``StoreSpec`` by its path without the suffix."""
        return {}

    @property
    def listeners(self) -> Iterable[Listener]:
        """The ports that the role opens, except those that its keystore specifications already
        list.
        """
        return ()
