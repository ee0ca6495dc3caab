"""Writes the files that list which operators (administrators) may call a Connect worker's REST API.

RestGate, strongbox's authorization extension in the worker, reads them for each request, so changes
need no restart. Each revocation is a file of its own, which only `strongbox revoke --lift` removes:
like a DENY ACL, it survives a deploy from an older copy of the revocation list.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.settings import OPERATOR_SUFFIX
from strongbox.roles.connect.host.operator_revocations import REVOCATION_TEXT, RevocationFile
from strongbox.roles.connect.settings import ConnectSettings

SUFFIX = OPERATOR_SUFFIX
_USER = ConnectSettings.unit
_CONFIG, _RUN = f"/etc/strongbox/{_USER}", f"/run/strongbox-{_USER}"
LIST = f"{_CONFIG}/operators"
#: Written by a running worker that enforces the list and the revocations.
ENFORCED = f"{_RUN}/checks-operators"


@dataclass(frozen=True)
class RestAccessList:
    """The principals with full, read-only or revoked access to the REST API.

    Principals other than NAME@operators are ignored.
    """

    full: Collection[str] = ()
    viewers: Collection[str] = ()
    revoked: Collection[str] = ()

    @property
    def access_list_lines(self) -> list[str]:
        """The lines of the access list file: ``operator NAME`` or ``viewer NAME``."""
        return [
            *(f"operator {name}" for name in _filter_operator_principals(self.full)),
            *(f"viewer {name}" for name in _filter_operator_principals(self.viewers)),
        ]

    def render_access_files(self) -> list[ManagedFile]:
        """Return the files to write: one per revocation, then the access list."""
        lines = [
            "# REST API access list. Written by strongbox: a change made here is undone.",
            *self.access_list_lines,
        ]
        return [
            *(
                ManagedFile(describe_revocation_file(name).path, REVOCATION_TEXT, "root", _USER)
                for name in _filter_operator_principals(self.revoked)
            ),
            ManagedFile(LIST, "".join(f"{line}\n" for line in lines).encode(), "root", _USER),
        ]


def _filter_operator_principals(principals: Iterable[str]) -> list[str]:
    return sorted({name for name in principals if name.endswith(SUFFIX)})


def describe_revocation_file(principal: str) -> RevocationFile:
    return RevocationFile(f"{_CONFIG}/revoked-{principal}", _USER, ENFORCED)
