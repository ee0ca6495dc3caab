"""What a role adds to a host, said once, in ``part.py`` of the role.

A run installs, writes and asks what all roles together say, a verification compares it, and no
other code has to know the role.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from strongbox.roles.common.assets import Asset
from strongbox.roles.common.claims import Check, RoleClaim
from strongbox.roles.common.listener import Listener
from strongbox.roles.common.plan import ManagedDirectory, ManagedFile
from strongbox.roles.common.readings import Question

if TYPE_CHECKING:  # the one type from above that roles name
    from strongbox.site.hosts import HostSite


class Part:
    """A role names here what it has; each property is read when it is needed.

    :cvar checks: what its claims are about, for the list of all.
    :param here: what is declared of a host, in the words of each role.
    """

    checks: ClassVar[Sequence[Check]] = ()

    def __init__(self, here: HostSite) -> None:
        self.here = here

    def install(self) -> None:
        """Its work on the host before that has certificates, once its volumes are open."""

    def start(self) -> None:
        """Its work once the host has certificates, and before services start."""

    @property
    def packages(self) -> Iterable[str]:
        """By what they are for, or by name."""
        return ()

    @property
    def software(self) -> Iterable[str]:
        """Folders that it installs: a run writes down what is in them, a verification compares."""
        return ()

    @property
    def accounts(self) -> Iterable[str]:
        """Of services, each with a group of its name."""
        return ()

    @property
    def folders(self) -> Iterable[ManagedDirectory]:
        """Those of `files` that lie on volumes, and are made once these are mounted."""
        return ()

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        """With their folders, in the order in which they are written."""
        return ()

    @property
    def looked_at(self) -> Iterable[str]:
        """Further paths by which a run decides."""
        return ()

    @property
    def questions(self) -> Iterable[Question[Any]]:
        """By whose answers it decides too."""
        return ()

    @property
    def obstacles(self) -> Iterable[Callable[[], object]]:
        """Each raises an OperationError when a run could not do its work on the host."""
        return ()

    @property
    def stores(self) -> Mapping[str, Any]:
        """Each `tls.certificates.Store` by its path without the ending."""
        return {}

    @property
    def listeners(self) -> Iterable[Listener]:
        """Ports that its stores do not name."""
        return ()

    @property
    def claims(self) -> Iterable[RoleClaim]:
        """What a verification asks beside all that."""
        return ()

    @property
    def assets(self) -> Iterable[Asset]:
        """Its keys, certificates and protocols, for the inventory of a verification."""
        return ()
