"""Registers the check for overdue security updates."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from strongbox.compliance.check_types import Check, RoleCheck, disabled_check
from strongbox.engine.host_role import HostRole
from strongbox.roles.patches.evidence import OverdueUpdatesCheck

UPDATES = Check(
    "host.updates",
    "No security update from the host's repositories was reported as pending for longer than "
    "patch_within_days",
    ("PCI 6.3.3", "SI-2"),
)


class PatchCheckRole(HostRole):
    """Adds the check for overdue security updates to each host, if patch_within_days is set."""

    checks = (UPDATES,)

    @property
    def role_checks(self) -> Iterator[RoleCheck]:
        days = self.here.node.patch.within_days
        if days:
            before = partial(self.here.find_previous_check_evidence, UPDATES.id)
            check = OverdueUpdatesCheck(
                self.here.name, self.here.java, self.here.node.unit, days, before
            )
            yield RoleCheck(UPDATES, check.find_overdue_updates, check.describe_pending_updates)
        else:
            yield disabled_check(UPDATES, "patch_within_days is not set")
