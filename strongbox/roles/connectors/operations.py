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
    NoResponseError,
    lock_holder_pid,
    report_change,
    run_and_parse_json,
    should_print_changes,
)
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.plan import Config

_HERE = Path(__file__).parent / "host"
_KEEPS_S, _LIMIT_S = 60, 1800
Files = Mapping[str, Mapping[str, str]]


@dataclass(frozen=True)
class DeclaredConnectors:
    """The declared connectors, with their secrets read and their configurations rendered.

    :param connectors: each connector's configuration for the REST API.
    :param numbers: the version number of each connector's secrets on the workers.
    :param files: the contents of the secret files, by connector and file name.
    :param secrets: the secrets that are property values, which are needed to validate a
        configuration.
    :param unjudged: connectors that cannot be validated, as they name files that are not written
        yet.
    :param places: offsets to import, see `plan.DesiredConnectors`.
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

    def to_json(self) -> str:
        names = ("connectors", "complete", "secrets", "unjudged", "places")
        return json.dumps({name: getattr(self, name) for name in names})


def secret_files_script_command(step: str, folder: str, group: str) -> str:
    return bundler.bundled_program_command(_HERE / "secret_files.py", _KEEPS_S, step, folder, group)


def reconcile_script_command(question: WorkerConnection, step: str, holder: str = "") -> str:
    """Return the root shell command that runs the connector reconciliation script
    (`host.reconcile`) on a worker, in one of its modes.
    """
    return bundler.bundled_program_command(
        _HERE / "reconcile.py", _LIMIT_S, json.dumps(question._asdict()), step, holder
    )


def _query_secret_files(name: str, command: str, **sent: object) -> dict[str, Any]:
    try:
        return run_and_parse_json(inventory.get_host(name), command, json.dumps(sent))
    except NoResponseError as error:
        raise OperationError(
            f"{name}: the connectors' secrets could not be read: {error}. Fix that on the worker, "
            "and run again"
        ) from None


def fetch_secret_versions(name: str, folder: str, group: str, files: Files) -> dict[str, Any]:
    """Return which versions of each connector's secrets worker *name* has, and which
    equal *files*.
    """
    return _query_secret_files(
        name, secret_files_script_command("look", folder, group), files=files
    )


def fetch_newest_secret(
    name: str, folder: str, group: str, of: Sequence[str], file: str
) -> dict[str, str]:
    """Return the newest content of the secret *file* on worker *name*, for each connector
    in *of*.
    """
    return _query_secret_files(
        name, secret_files_script_command("held", folder, group), names=of, file=file
    )


@operation()
def write_connector_secrets(folder: str, group: str, declared: DeclaredConnectors) -> Commands:
    """Write the connectors' secrets that the worker lacks. Changed secrets get a new version
    number.
    """
    versions = fetch_secret_versions(host.name, folder, group, declared.files)
    outdated = [
        name for name in declared.files if declared.numbers[name] not in versions[name]["same"]
    ]
    if not outdated:
        host.noop("connectors' secrets are up to date")
        return
    report_change(f"write the secrets of {abbreviate(outdated)}")
    payload = {"numbers": declared.numbers, "files": declared.files}
    yield StringCommand(
        secret_files_script_command("write", folder, group), _stdin=json.dumps(payload)
    )


@operation()
def record_signing_keys(declared: DeclaredConnectors) -> Commands:
    """Record the connectors' new message signing keys on the operator's machine, so that consumers
    of encrypted messages accept them.
    """
    if not declared.unrecorded:
        host.noop("connectors' signing keys are recorded")
        return
    report_change(f"record the signing key of {abbreviate([*declared.unrecorded])}")
    yield FunctionCommand(_save_new_signing_keys, (declared,), {})


def _save_new_signing_keys(state: Any, host: Any, declared: DeclaredConnectors) -> bool:
    """Record each connector's new message signing key on the operator's machine.

    Return False on an error, which makes pyinfra fail the operation.
    """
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
def remove_unused_secrets(
    folder: str, group: str, numbers: Mapping[str, int], stay: Sequence[str]
) -> Commands:
    """Remove the secrets that no connector refers to any more from the worker."""
    request = {"numbers": numbers, "stay": stay}
    unused = _query_secret_files(
        host.name, secret_files_script_command("old", folder, group), **request
    )["old"]
    if not unused:
        host.noop("there are no old connector secrets")
        return
    report_change(f"remove {abbreviate(unused)}")
    yield StringCommand(
        secret_files_script_command("clean", folder, group), _stdin=json.dumps(request)
    )


def fetch_connector_diff(
    name: str, question: WorkerConnection, declared: DeclaredConnectors
) -> dict[str, Any]:
    """Have worker *name* compare the connectors with the declaration.

    See `host.reconcile.compare_connectors`.
    """
    try:
        return run_and_parse_json(
            inventory.get_host(name),
            reconcile_script_command(question, "compare"),
            declared.to_json(),
        )
    except NoResponseError as error:
        raise OperationError(
            f"{name}: the connectors could not be compared, so nothing was changed: {error}. "
            "If a worker is down, deploys/site.py starts it"
        ) from None


def fetch_drift_and_secret_findings(
    name: str, question: WorkerConnection, connectors: Mapping[str, Config]
) -> dict[str, Any]:
    """Have worker *name* report the connectors' drift and plaintext secrets.

    See `host.reconcile.find_connector_drift` and `host.reconcile.find_plaintext_secrets`.
    """
    sent = json.dumps({"connectors": connectors})
    return run_and_parse_json(
        inventory.get_host(name), reconcile_script_command(question, "verify"), sent
    )


@operation()
def sync_connectors(
    question: WorkerConnection, declared: DeclaredConnectors, found: Mapping[str, Any]
) -> Commands:
    """Create, change, restart and delete connectors until they are as declared."""
    if should_print_changes():
        _log_diff(found)
    if not found["changes"]:
        host.noop("connectors are as declared")
        return
    count = len(found["changes"])
    report_change(f"{count} change{'s' if count > 1 else ''}")
    yield StringCommand(
        reconcile_script_command(question, "change", lock_holder_pid(host)),
        _stdin=declared.to_json(),
    )


def _log_diff(found: Mapping[str, Any]) -> None:
    lines = [*found["changes"], f"unchanged: {found['kept']}"]
    if found["others"]:
        lines.append(f"undeclared connectors, which are kept: {abbreviate(found['others'])}")
    if found["rest"]:
        lines.append(f"paused or stopped, and not resumed: {abbreviate(found['rest'])}")
    for line in lines:
        logger.info(f"{host.print_prefix}{line}")
