"""pyinfra operations that bring connectors and their secrets to the declared state."""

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

from strongbox.engine import bundler
from strongbox.engine.operations import (
    Commands,
    Unanswered,
    ask_program,
    changing,
    lock_holder,
    showing_changes,
)
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import few
from strongbox.roles.connectors.host.rest import Question
from strongbox.roles.connectors.plan import Config

_HERE = Path(__file__).parent / "host"
_KEEPS_S, _LIMIT_S = 60, 1800
Files = Mapping[str, Mapping[str, str]]


@dataclass(frozen=True)
class Declared:
    """The declared connectors, with their secrets read and their configurations rendered.

    :param connectors: each connector's configuration for the REST API.
    :param numbers: the version number of each connector's secrets on the workers.
    :param files: the contents of the secret files, by connector and file name.
    :param secrets: the secrets that are property values, which are needed to validate a
        configuration.
    :param unjudged: connectors that cannot be validated, as they name files that are not written
        yet.
    :param places: offsets to import, see `plan.Wanted`.
    :param unrecorded: for each connector whose signing key readers do not accept yet, a function
        that records the key.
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
    return bundler.command(_HERE / "secret_files.py", _KEEPS_S, step, folder, group)


def command(question: Question, step: str, holder: str = "") -> str:
    """Return the shell command that runs one step of `host.change` on a worker, as root."""
    return bundler.command(
        _HERE / "reconcile.py", _LIMIT_S, json.dumps(question._asdict()), step, holder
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
    """Return which versions of each connector's secrets worker *name* has, and which
    equal *files*.
    """
    return _asked(name, keep_command("look", folder, group), files=files)


def held(name: str, folder: str, group: str, of: Sequence[str], file: str) -> dict[str, str]:
    """Return the newest content of the secret *file* on worker *name*, for each connector
    in *of*.
    """
    return _asked(name, keep_command("held", folder, group), names=of, file=file)


@operation()
def secrets(folder: str, group: str, declared: Declared) -> Commands:
    """Write the connectors' secrets that the worker lacks. Changed secrets get a new version
    number.
    """
    versions = kept(host.name, folder, group, declared.files)
    outdated = [
        name for name in declared.files if declared.numbers[name] not in versions[name]["same"]
    ]
    if not outdated:
        host.noop("connectors' secrets are up to date")
        return
    changing(f"write the secrets of {few(outdated)}")
    payload = {"numbers": declared.numbers, "files": declared.files}
    yield StringCommand(keep_command("write", folder, group), _stdin=json.dumps(payload))


@operation()
def recorded_keys(declared: Declared) -> Commands:
    """Record the connectors' new signing keys on the operator's machine, so that readers accept
    them.
    """
    if not declared.unrecorded:
        host.noop("connectors' signing keys are recorded")
        return
    changing(f"record the signing key of {few([*declared.unrecorded])}")
    yield FunctionCommand(_record, (declared,), {})


def _record(state: Any, host: Any, declared: Declared) -> bool:
    """Record each new signing key. Return False on an error, which fails the FunctionCommand."""
    for name, record in declared.unrecorded.items():
        try:
            record()
        except (OSError, OperatorError) as error:
            message = (
                f"the signing key of {name} could not be recorded: {error}. Fix that, and run again"
            )
            host.log(message, logger.error)
            return False
    return True


@operation()
def old_secrets(
    folder: str, group: str, numbers: Mapping[str, int], stay: Sequence[str]
) -> Commands:
    """Remove the secrets that no connector refers to any more from the worker."""
    request = {"numbers": numbers, "stay": stay}
    unused = _asked(host.name, keep_command("old", folder, group), **request)["old"]
    if not unused:
        host.noop("there are no old connector secrets")
        return
    changing(f"remove {few(unused)}")
    yield StringCommand(keep_command("clean", folder, group), _stdin=json.dumps(request))


def compared(name: str, question: Question, declared: Declared) -> dict[str, Any]:
    """Have worker *name* compare the connectors with the declaration. See `host.change.compare`."""
    try:
        return ask_program(inventory.get_host(name), command(question, "compare"), declared.sent())
    except Unanswered as error:
        raise OperationError(
            f"{name}: the connectors could not be compared, so nothing was changed: {error}. "
            "If a worker is down, deploys/site.py starts it"
        ) from None


def verified(name: str, question: Question, connectors: Mapping[str, Config]) -> dict[str, Any]:
    """Have worker *name* report the connectors' drift and plaintext secrets.

    See `host.change.deviations` and `host.change.in_clear`.
    """
    sent = json.dumps({"connectors": connectors})
    return ask_program(inventory.get_host(name), command(question, "verify"), sent)


@operation()
def connectors(question: Question, declared: Declared, found: Mapping[str, Any]) -> Commands:
    """Create, change, restart and delete connectors until they are as declared."""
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
