"""The base class by which a role declares, in its ``role.py``, everything that it adds to a host.

Deploys install, write and probe what all roles declare together, and checks compare the host with
it, so no other code has to know the role.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from strongbox.compat.former_name_importer import forward_former_overrides
from strongbox.compliance.check_types import Check, RoleCheck
from strongbox.compliance.crypto_assets import Asset
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.tls_port_spec import Listener

if TYPE_CHECKING:  # the only type of a higher layer that roles refer to
    from strongbox.wiring.host_context import HostContext


class HostRole:
    """One role's additions to one host: packages, files, keystores, ports, probes and checks.

    A subclass overrides what it needs. Each property is read only when it is needed.

    :cvar checks: the checks that its `role_checks` can evaluate, for the list of all checks.
    :param here: the host's declaration, translated for each role.
    """

    checks: ClassVar[Sequence[Check]] = ()

    def __init_subclass__(cls) -> None:
        # A role written for an earlier release would otherwise lose its checks silently.
        forward_former_overrides(HostRole, cls)

    def __init__(self, here: HostContext) -> None:
        self.here = here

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
        """The role's keystores: each `tls.certificates.StoreSpec` by its path without the
        suffix.
        """
        return {}

    @property
    def listeners(self) -> Iterable[Listener]:
        """The ports that the role opens, except those that its keystore specifications already
        list.
        """
        return ()

    @property
    def role_checks(self) -> Iterable[RoleCheck]:
        """The role's own compliance checks, which run in addition to the generic checks of its
        files, keystores and ports.
        """
        return ()

    @property
    def crypto_assets(self) -> Iterable[Asset]:
        """The role's keys, certificates and protocols, for the cryptographic inventory."""
        return ()
