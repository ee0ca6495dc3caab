"""What a verification says of a host's updates: from what `deploys/patch_hosts.py` asks too."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Sequence

from strongbox.roles.common.claims import CouldNotLook
from strongbox.roles.common.operations import known, system
from strongbox.roles.common.readings import Question, recall
from strongbox.roles.patches import plan
from strongbox.roles.patches.facts import Updates, UpdatesState


class Missing:
    """
    :param java: the launcher of the host's service.
    :param days: for which an update may be missing.
    :param before: what the report before said of it.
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
        today = datetime.datetime.now(datetime.UTC).date()
        return plan.missing(self.updates().for_security, self.before(), today)

    def wrong(self) -> list[str]:
        """:raises CouldNotLook: when not all updates are known, and no known one is late."""
        found, today = self.since(), datetime.datetime.now(datetime.UTC).date()
        if any((today - day).days > self.days for day in found):
            return [f"not installed within {self.days} days: {plan.told(found)}"]
        if problem := self.updates().problem:
            raise CouldNotLook(
                f"the list of pending updates may be incomplete: {problem}; check that the host "
                "can reach its package repositories"
            )
        return []

    def seen(self) -> str:
        return plan.told(self.since()) or "no security update is missing"
