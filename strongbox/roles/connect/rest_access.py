"""Writes the files that list which operators (administrators) may call a Connect worker's REST API.

RestGate, strongbox's authorization extension in the worker, reads them for each request, so changes
need no restart. Each revocation is a file of its own, which only `strongbox revoke --lift` removes:
like a DENY ACL, it survives a deploy from an older copy of the revocation list.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from strongbox.engine.file_plan import ManagedFile
from strongbox.roles.connect.settings import ConnectSettings

SUFFIX = "@operators"
_USER = ConnectSettings.unit
_CONFIG, _RUN = f"/etc/strongbox/{_USER}", f"/run/strongbox-{_USER}"
LIST = f"{_CONFIG}/operators"
#: Written by a running worker that enforces the list and the revocations.
ENFORCED = f"{_RUN}/checks-operators"
#: What `revoke_operator_command` prints on a worker that does not honour revocations yet.
OUTDATED = "outdated"
_REVOKED = "# Lifted only by: strongbox revoke --lift"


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
            "# Who may call the REST API. Written by strongbox: a change made here is undone.",
            *self.access_list_lines,
        ]
        return [
            *(
                ManagedFile(_revocation_path(name), f"{_REVOKED}\n".encode(), "root", _USER)
                for name in _filter_operator_principals(self.revoked)
            ),
            ManagedFile(LIST, "".join(f"{line}\n" for line in lines).encode(), "root", _USER),
        ]


def _filter_operator_principals(principals: Iterable[str]) -> list[str]:
    return sorted({name for name in principals if name.endswith(SUFFIX)})


def _revocation_path(principal: str) -> str:
    return f"{_CONFIG}/revoked-{principal}"


def revoke_operator_command(principal: str, dry: bool = False) -> str:
    """Return the root shell command that blocks an operator from a Connect worker's REST API.

    A host on which no worker is installed yet gets the revocation with its first deploy.
    """
    path = shlex.quote(_revocation_path(principal))
    write = (
        f"echo '{_REVOKED}' | install -m 640 -g {_USER} /dev/stdin {path} && sync {path} {_CONFIG}"
    )
    honours = (
        f"grep -q '^strongbox[.]operators=' {_CONFIG}/worker.properties && "
        f"{{ test ! -d {_RUN} || test -e {ENFORCED}; }}"
    )
    block = "" if dry else f"test -e {path} || {{ {write}; }} || exit 1; "
    return f"test -e {_CONFIG}/worker.properties || exit 0; {block}{honours} || echo {OUTDATED}"


def lift_revocation_command(principal: str, dry: bool = False) -> str:
    """Return the shell command that unblocks a revoked operator on a worker's REST API.

    The command prints something only if the operator was blocked.
    """
    path = shlex.quote(_revocation_path(principal))
    return f"test ! -e {path} || {'echo' if dry else 'rm -v'} {path}"
