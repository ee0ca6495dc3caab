"""Declares the hardening role's files, probes and prechecks for a host."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any

from strongbox.engine.current_host import host_distro
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.roles.hardening.facts import make_kernel_probe, make_permissions_probe
from strongbox.roles.hardening.files import (
    HardenedHost,
    render_hardening_files,
    render_needrestart_override,
)
from strongbox.roles.hardening.operations import check_kernel_can_be_hardened
from strongbox.roles.hardening.settings import HardeningSettings


@dataclass
class HardeningHostRole(HostRole):
    """:param unit: the service that must not be restarted by package upgrades.
    :param other_units: the other services of a shared host.
    """

    name: str
    settings: HardeningSettings
    unit: str
    build_host: Callable[[], HardenedHost]
    other_units: Sequence[str] = ()

    @cached_property
    def host(self) -> HardenedHost:
        return self.build_host()

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return [
            *render_needrestart_override(self.unit, host_distro(self.name), *self.other_units),
            *render_hardening_files(self.settings),
        ]

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return make_kernel_probe(self.settings), make_permissions_probe(self.host)

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        return (partial(check_kernel_can_be_hardened, self.settings),)
