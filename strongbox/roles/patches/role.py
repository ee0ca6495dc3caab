"""Registers the check for overdue security updates."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from strongbox.compliance.checks import Check, RoleClaim, switched_off
from strongbox.engine.host_role import Part
from strongbox.roles.patches.evidence import Missing

UPDATES = Check(
    "host.updates",
    "No security update from the host's repositories was reported as pending for longer than "
    "patch_within_days",
    ("PCI 6.3.3", "SI-2"),
)


class Patches(Part):
    """Adds the check for overdue security updates to each host, if patch_within_days is set."""

    checks = (UPDATES,)

    @property
    def claims(self) -> Iterator[RoleClaim]:
        days = self.here.node.patch.within_days
        if days:
            before = partial(self.here.said_before, UPDATES.id)
            check = Missing(self.here.name, self.here.java, self.here.node.unit, days, before)
            yield RoleClaim(UPDATES, check.wrong, check.seen)
        else:
            yield switched_off(UPDATES, "patch_within_days is not set")
