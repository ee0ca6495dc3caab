"""Checks a host for overdue security updates, with the probe that patching also uses."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Sequence
from dataclasses import replace

from strongbox.compliance.check_types import InspectionError
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.engine.current_host import host_distro, require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.roles.patches import pending_update_age
from strongbox.roles.patches.facts import make_updates_probe
from strongbox.roles.patches.host.pending_updates import PendingUpdates

_RESTART, _BOOT = "the restart of ", "the boot into kernel "


class OverdueUpdatesCheck:
    """The check that no security update has been pending on a host for too long.

    :param java: the path of the ``java`` executable that the host's service uses.
    :param days: how long an update may be pending.
    :param before: returns the host's pending updates as the previous compliance report listed them,
        which tells since when each has been pending.
    :param other_units: the other services of a shared host.
    """

    def __init__(
        self,
        name: str,
        java: str,
        unit: str,
        days: int,
        before: Callable[[], Sequence[str]],
        other_units: Sequence[str] = (),
    ) -> None:
        self.name, self.days, self.before = name, days, before
        self.java, self.unit, self._other_units = java, unit, other_units

    def get_pending_updates(self) -> PendingUpdates:
        """Return the updates that are not in effect yet.

        While the former kernel or libraries still run, no update of an earlier report counts as
        done, as the host cannot tell which of them replaced these. The restart of any other unit is
        pending by itself, as deploys/patch_hosts.py restarts only the cluster's services.
        """
        manager = host_distro(self.name).manager.name
        probe = make_updates_probe(self.unit, manager, self.java, *self._other_units)
        found = require_fact(
            get_cached_or_query(probe, self.name), f"the pending updates of {self.name}"
        )
        steps = []
        if found.kernel or found.stale:
            steps.append(
                f"the {'reboot' if found.kernel else 'restart'} by `strongbox run patch-hosts`"
            )
        if found.newer_kernel and not found.kernel:
            steps.append(f"{_BOOT}{found.newer_kernel}")
        if steps:
            earlier = pending_update_age.parse_pending_updates(self.before())
            steps += (name for name in earlier if not name.startswith(_RESTART))
        steps += (f"{_RESTART}{unit}" for unit in found.stale_units)
        if not steps:
            return found
        return replace(found, security=sorted({*found.security_packages, *steps}))

    def group_updates_by_first_seen(self) -> dict[datetime.date, list[str]]:
        """Return the pending security updates, grouped by the date on which they were first
        reported.
        """
        return pending_update_age.group_updates_by_date(
            self.get_pending_updates().security_packages, self.before(), today_utc()
        )

    def find_overdue_updates(self) -> list[str]:
        """Return a finding if a security update has been pending for longer than allowed.

        :raises InspectionError: if no known update is overdue, but the list may be incomplete.
        """
        pending = self.group_updates_by_first_seen()
        if any((today_utc() - day).days > self.days for day in pending):
            updates = pending_update_age.format_pending_updates(pending)
            return [f"not installed within {self.days} days: {updates}{self._advise_reboot()}"]
        if problem := self.get_pending_updates().problem:
            raise InspectionError(
                f"the list of pending updates may be incomplete: {problem}; check that the host "
                "can reach its package repositories"
            )
        return []

    def _advise_reboot(self) -> str:
        """Return the fix for what deploys/patch_hosts.py does not do by itself, if anything."""
        found = self.get_pending_updates()
        reboot = "run `strongbox run patch-hosts --patch-reboot`"
        if found.newer_kernel and not found.kernel:
            return f"; make the newest kernel the boot loader's default, and {reboot}"
        return f"; to restart all units, {reboot}" if found.stale_units else ""

    def describe_pending_updates(self) -> str:
        return (
            pending_update_age.format_pending_updates(self.group_updates_by_first_seen())
            or "no security update is missing"
        )

    def format_baseline(self) -> list[str]:
        """Return the next verification's ``before``. Only a complete list shows that an update is
        no longer pending.
        """
        found, before = self.get_pending_updates(), self.before()
        names = {*found.security_packages}
        if found.problem:
            names.update(pending_update_age.parse_pending_updates(before))
        by_date = pending_update_age.group_updates_by_date(names, before, today_utc())
        return [pending_update_age.format_pending_updates(by_date)] if by_date else []
