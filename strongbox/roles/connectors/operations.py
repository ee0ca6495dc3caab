"""Brings connectors and their secrets in step with what is declared."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pyinfra import host, inventory, logger
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.roles.common import programs
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.operations import (
    Commands,
    Unanswered,
    ask_program,
    changing,
    lock_holder,
    showing_changes,
)
from strongbox.roles.common.text import few
from strongbox.roles.connectors.host.rest import Question
from strongbox.roles.connectors.plan import Config

_HERE = Path(__file__).parent / "host"
_KEEPS_S, _LIMIT_S = 60, 1800
Files = Mapping[str, Mapping[str, str]]


@dataclass(frozen=True)
class Declared:
    """
    :param connectors: as Connect shall have them.
    :param numbers: of their secrets on each worker.
    :param files: what lies there, by connector and file.
    :param secrets: those of them that are settings, which the connector judges before.
    :param unjudged: connectors whose settings name files that are still to be written.
    :param places: see `plan.Wanted`.
    :param unrecorded: for each connector whose signing key readers do not accept yet, what puts it
        on record.
    """

    connectors: Mapping[str, Config]
    numbers: Mapping[str, int]
    files: Files = field(repr=False)
    secrets: Files = field(repr=False)
    complete: bool = False
    unjudged: Sequence[str] = ()
    places: Mapping[str, Any] = field(default_factory=dict)
    unrecorded: Mapping[str, Callable[[], None]] = field(default_factory=dict, repr=False)

    def sent(self) -> str:
        names = ("connectors", "complete", "secrets", "unjudged", "places")
        return json.dumps({name: getattr(self, name) for name in names})


def keep_command(step: str, folder: str, group: str) -> str:
    return programs.command(_HERE / "keep.py", _KEEPS_S, step, folder, group)


def command(question: Question, step: str, holder: str = "") -> str:
    """For root on a worker; see `host.change`."""
    return programs.command(
        _HERE / "change.py", _LIMIT_S, json.dumps(question._asdict()), step, holder
    )


def _asked(name: str, command: str, **sent: object) -> dict[str, Any]:
    try:
        return ask_program(inventory.get_host(name), command, json.dumps(sent))
    except Unanswered as error:
        raise OperationError(
            f"{name}: the connectors' secrets could not be read: {error}. Fix that on the worker, "
            "and run again"
        ) from None


def kept(name: str, folder: str, group: str, files: Files) -> dict[str, Any]:
    """What `host.keep.look` says on that worker."""
    return _asked(name, keep_command("look", folder, group), files=files)


def held(name: str, folder: str, group: str, of: Sequence[str], file: str) -> dict[str, str]:
    """What `host.keep.held` says on that worker."""
    return _asked(name, keep_command("held", folder, group), names=of, file=file)


@operation()
def secrets(folder: str, group: str, declared: Declared) -> Commands:
    """Gives a worker the secrets of connectors; each that is new has a new number."""
    found = kept(host.name, folder, group, declared.files)
    due = [name for name in declared.files if declared.numbers[name] not in found[name]["same"]]
    if not due:
        host.noop("connectors' secrets are up to date")
        return
    changing(f"write the secrets of {few(due)}")
    sent = {"numbers": declared.numbers, "files": declared.files}
    yield StringCommand(keep_command("write", folder, group), _stdin=json.dumps(sent))


@operation()
def recorded_keys(declared: Declared) -> Commands:
    """Has readers accept the signing keys that workers have; on the operator's machine."""
    if not declared.unrecorded:
        host.noop("connectors' signing keys are recorded")
        return
    changing(f"record the signing key of {few([*declared.unrecorded])}")
    yield FunctionCommand(_record, (declared,), {})


def _record(state: Any, host: Any, declared: Declared) -> bool:
    """For FunctionCommand, which takes False for a failure."""
    for name, record in declared.unrecorded.items():
        try:
            record()
        except (OSError, OperatorError) as error:
            said = (
                f"the signing key of {name} could not be recorded: {error}. Fix that, and run again"
            )
            host.log(said, logger.error)
            return False
    return True


@operation()
def old_secrets(
    folder: str, group: str, numbers: Mapping[str, int], stay: Sequence[str]
) -> Commands:
    """Removes secrets that no connector names any more."""
    asked = {"numbers": numbers, "stay": stay}
    found = _asked(host.name, keep_command("old", folder, group), **asked)["old"]
    if not found:
        host.noop("there are no old connector secrets")
        return
    changing(f"remove {few(found)}")
    yield StringCommand(keep_command("clean", folder, group), _stdin=json.dumps(asked))


def compared(name: str, question: Question, declared: Declared) -> dict[str, Any]:
    """See `host.change.compare`."""
    try:
        return ask_program(inventory.get_host(name), command(question, "compare"), declared.sent())
    except Unanswered as error:
        raise OperationError(
            f"{name}: the connectors could not be compared, so nothing was changed: {error}. "
            "If a worker is down, deploys/site.py starts it"
        ) from None


def verified(name: str, question: Question, connectors: Mapping[str, Config]) -> dict[str, Any]:
    """See `host.change.deviations` and `in_clear`."""
    sent = json.dumps({"connectors": connectors})
    return ask_program(inventory.get_host(name), command(question, "verify"), sent)


@operation()
def connectors(question: Question, declared: Declared, found: Mapping[str, Any]) -> Commands:
    """Makes connectors as they are declared."""
    if showing_changes():
        _tell(found)
    if not found["changes"]:
        host.noop("connectors are as declared")
        return
    count = len(found["changes"])
    changing(f"{count} change{'s' if count > 1 else ''}")
    yield StringCommand(command(question, "change", lock_holder(host)), _stdin=declared.sent())


def _tell(found: Mapping[str, Any]) -> None:
    lines = [*found["changes"], f"unchanged: {found['kept']}"]
    if found["others"]:
        lines.append(f"undeclared connectors, which are kept: {few(found['others'])}")
    if found["rest"]:
        lines.append(f"paused or stopped, and not resumed: {few(found['rest'])}")
    for line in lines:
        logger.info(f"{host.print_prefix}{line}")
