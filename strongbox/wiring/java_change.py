"""Lets one run install a new Java and switch to it, but never restart a service without Java."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.fact_cache import Question, ask, question, recall
from strongbox.engine.host_role import Part
from strongbox.engine.operations import Commands, base_question, changing, known, refuse
from strongbox.services.host import java_probe

_WHAT = "whether common_java exists"


class NewJava(Part):
    """Refuses a run if a running service's common_java is missing and no new package has it."""

    @property
    def questions(self) -> Iterable[Question[Any]]:
        return (self._question,)

    @property
    def obstacles(self) -> Iterable[Callable[[], object]]:
        return (self._refuse_unless_installed,)

    def install(self) -> None:
        if known(recall(self._question), _WHAT):
            installed_java(
                name="Host: test the new Java", java=self.here.java, asked=self._question
            )

    @property
    def _question(self) -> Question[bool]:
        """The probe for whether the service is running while common_java does not exist."""
        node = self.here.node
        return question(java_probe.is_missing_for_restart, node.unit, node.common.java, blank=False)

    def _refuse_unless_installed(self) -> None:
        """Raise OperationError if Java is missing and this run installs no package that may have
        it.
        """
        if known(recall(self._question), _WHAT):
            base = base_question(self.here.base.packages, self.here.base.accounts)
            missing, _ = known(recall(base), "installed packages")
            if not missing:
                raise OperationError(f"{self.here.name}: {_problem(self.here.java)}")


@operation()
def installed_java(java: str, asked: Question[bool]) -> Commands:
    """Stop the run if the Java launcher is still missing after the packages were installed.

    + java: path of the launcher
    """
    changing(f"test that {java} was installed")
    if state.is_executing and known(ask(asked, host.name), _WHAT):
        raise refuse(_problem(java))
    yield StringCommand(":")


def _problem(java: str) -> str:
    return (
        f"{java} (common_java) does not exist, so the service could not restart: correct the "
        "path, or add its package to common_packages"
    )
