"""Checks a host for overdue security updates, with the probe that patching also uses."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Sequence

from strongbox.compliance.checks import CouldNotLook
from strongbox.engine.fact_cache import Question, recall
from strongbox.engine.operations import known, system
from strongbox.roles.patches import plan
from strongbox.roles.patches.facts import Updates, UpdatesState


class Missing:
    """The check that no security update has been pending on a host for too long.

    :param java: the Java launcher of the host's service.
    :param days: how long an update may be pending.
    :param before: returns this check's text for the host from the previous report.
    """

    def __init__(
        self, name: str, java: str, unit: str, days: int, before: Callable[[], Sequence[str]]
    ) -> None:
        self.name, self.days, self.before = name, days, before
        self.arguments = {"java": java, "unit": unit}

    def updates(self) -> Updates:
        arguments = {**self.arguments, "manager": system(self.name).manager.name}
        question = Question(UpdatesState, arguments)
        return known(recall(question, self.name), f"the pending updates of {self.name}")

    def since(self) -> dict[datetime.date, list[str]]:
        """Return the pending security updates, grouped by the date on which they were first
        reported.
        """
        today = datetime.datetime.now(datetime.UTC).date()
        return plan.missing(self.updates().for_security, self.before(), today)

    def wrong(self) -> list[str]:
        """Return a finding if a security update has been pending for longer than allowed.

        :raises CouldNotLook: if no known update is overdue, but the list may be incomplete.
        """
        pending, today = self.since(), datetime.datetime.now(datetime.UTC).date()
        if any((today - day).days > self.days for day in pending):
            return [f"not installed within {self.days} days: {plan.told(pending)}"]
        if problem := self.updates().problem:
            raise CouldNotLook(
                f"the list of pending updates may be incomplete: {problem}; check that the host "
                "can reach its package repositories"
            )
        return []

    def seen(self) -> str:
        return plan.told(self.since()) or "no security update is missing"
