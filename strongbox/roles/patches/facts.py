"""Queries a host for its pending operating system updates."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pyinfra.api.command import StringCommand
from typing_extensions import override

from strongbox.engine import bundler
from strongbox.engine.facts import END, SentinelFact

_PROGRAM = Path(__file__).parent / "host/pending_updates.py"
_LIMIT_S = 1800


@dataclass(frozen=True)
class PendingUpdates:
    """A host's pending package updates, and whether it needs a reboot or a service restart.

    :param packages: the packages that an upgrade would update or newly install.
    :param java: the service's Java is among these packages.
    :param kernel: the newest installed kernel, if it is not the running one.
    :param stale: the service has libraries loaded that have since been replaced.
    :param problem: why the list of updates may be incomplete.
    :param security: the security updates; None if the repositories do not mark them.
    """

    packages: Sequence[str] = ()
    java: bool = False
    kernel: str = ""
    stale: bool = False
    problem: str = ""
    security: Sequence[str] | None = None

    @property
    def security_packages(self) -> Sequence[str]:
        """The security updates; all updates if the repositories do not mark them."""
        return self.packages if self.security is None else self.security


class PendingUpdatesFact(SentinelFact[PendingUpdates]):
    """The pyinfra fact that reports a host's pending updates.

    + java: the Java launcher
    + unit: the host's systemd service
    + manager: the package manager; empty to skip listing packages
    """

    @override
    def command(self, java: str, unit: str, manager: str) -> StringCommand:
        argv = (unit, manager, java) if manager else (unit,)
        return StringCommand(
            f"{bundler.bundled_program_command(_PROGRAM, _LIMIT_S, *argv)} && echo {END}"
        )

    def read(self, lines: list[str]) -> PendingUpdates:
        return PendingUpdates(**json.loads(lines[0]))
