"""pyinfra operations that bring connectors and their secrets to the declared state."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pyinfra import host, inventory, logger
from pyinfra.api.command import FunctionCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.approval import list_texts_approved_for_host
from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change, report_changes, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import lock_holder_pid
from strongbox.engine.host_calls import CallCommand, HostCall, host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.connectors.connector_declarations import describe_how_to_keep_connectors
from strongbox.roles.connectors.host.reconcile import (
    ConnectorDiff,
    ConnectorFindings,
    apply_connectors,
    compare_connectors,
    verify_connectors,
)
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.host.secret_files import (
    delete_unused_secrets,
    probe_newest_secret,
    probe_secret_versions,
    probe_unused_secrets,
    store_secrets,
)
from strongbox.roles.connectors.host.topic_offsets import list_written_topics
from strongbox.roles.connectors.mirror_starts import MirrorSource
from strongbox.roles.connectors.plan import Config, DesiredConnectors, SecretVersions

_SECRETS_LIMIT_S = 60
#: The time limit of a call that uses the REST API.
REST_LIMIT_S = 1800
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
    :param unused: for each connector whose signing key is new or from an interrupted run, a
        function to call before the connector is configured with it.
    :param mirrors: the connectors that copy another cluster's records.
    :param record_recipients: records the age recipients that the connectors get, if they are new.
    """

    connectors: Mapping[str, Config]
    numbers: Mapping[str, int]
    files: Files = field(repr=False)
    secrets: Files = field(repr=False)
    unjudged: Sequence[str] = ()
    places: Mapping[str, Any] = field(default_factory=dict)
    unrecorded: Mapping[str, Callable[[], None]] = field(default_factory=dict, repr=False)
    unused: Mapping[str, Callable[[], None]] = field(default_factory=dict, repr=False)
    mirrors: Mapping[str, MirrorSource] = field(default_factory=dict)
    record_recipients: Callable[[], object] | None = field(default=None, repr=False)

    @property
    def desired(self) -> DesiredConnectors:
        return DesiredConnectors(self.connectors, self.places)


def _query_secret_files[T](name: str, call: HostCall[T]) -> T:
    try:
        return call.within(_SECRETS_LIMIT_S).run_on(inventory.get_host(name))
    except HostCallError as error:
        raise _unreadable_secrets_error(name, error.reason) from None


def _unreadable_secrets_error(name: str, reason: str) -> OperationError:
    return OperationError(
        f"{name}: the connectors' secrets could not be read: {reason}. Fix that on the worker, "
        "and run again"
    )


def query_secret_versions(name: str, folder: str, files: Files) -> dict[str, SecretVersions]:
    """Return which versions of each connector's secrets worker *name* has, and which
    equal *files*.
    """
    versions = _query_secret_files(name, host_call(probe_secret_versions, folder, files))
    if versions.keys() != files.keys():
        raise _unreadable_secrets_error(name, "the reply does not list the declared connectors")
    return versions


def fetch_newest_secret(
    name: str, folder: str, group: str, of: Sequence[str], file: str
) -> dict[str, str]:
    """Return the newest content of the secret *file* on worker *name*, for each connector
    in *of* that has it.
    """
    found = _query_secret_files(name, host_call(probe_newest_secret, folder, of, file))
    if not found.keys() <= {*of}:
        raise _unreadable_secrets_error(name, "the reply has secrets that were not requested")
    return {key: content.decode(errors="surrogateescape") for key, content in found.items()}


@operation()
def write_connector_secrets(folder: str, group: str, declared: DeclaredConnectors) -> Commands:
    """Write the connectors' secrets that the worker lacks. Changed secrets get a new version
    number.
    """
    versions = query_secret_versions(host.name, folder, declared.files)
    outdated = [
        name for name in declared.files if declared.numbers[name] not in versions[name].same
    ]
    if not outdated:
        host.noop("connectors' secrets are up to date")
        return
    report_change(f"write the secrets of {abbreviate(outdated)}")
    call = host_call(store_secrets, folder, group, declared.numbers, declared.files)
    yield CallCommand(call.within(_SECRETS_LIMIT_S))


@operation()
def record_signing_keys(declared: DeclaredConnectors) -> Commands:
    """Record the connectors' new message signing keys on the operator's machine, so that consumers
    of encrypted messages accept them.
    """
    if not declared.unrecorded:
        host.noop("connectors' signing keys are recorded")
        return
    report_change(f"record the signing key of {abbreviate([*declared.unrecorded])}")
    yield FunctionCommand(_save_new_signing_keys, (declared.unrecorded,), {})


@operation()
def record_signing_key_use(declared: DeclaredConnectors) -> Commands:
    """Record that the connectors' new signing keys have reached the workers."""
    yield FunctionCommand(_save_new_signing_keys, (declared.unused,), {})


@operation()
def record_age_recipients(record: Callable[[], object]) -> Commands:
    """Record the connectors' age recipients on the operator's machine, for later reports."""
    report_change("record the age recipients of the encrypted topics")
    yield FunctionCommand(_save_recipients, (record,), {})


def _save_recipients(state: Any, host: Any, record: Callable[[], object]) -> bool:
    if record():
        add_next_step("commit the trust anchor, which has the new age recipients")
    return True


def _save_new_signing_keys(state: Any, host: Any, steps: Mapping[str, Callable[[], None]]) -> bool:
    """Record each connector's new message signing key on the operator's machine.

    Return False on an error, which makes pyinfra fail the operation.
    """
    for name, record in steps.items():
        try:
            record()
        except (OSError, OperatorError) as error:
            message = (
                f"the signing key of {name} could not be recorded: {error}. Fix that, and run again"
            )
            host.log(message, logger.error)
            return False
        add_next_step(f"commit the CA directory, which has the new signing key of {name}")
    return True


@operation()
def remove_unused_secrets(folder: str, group: str, numbers: Mapping[str, int]) -> Commands:
    """Remove the secrets that no connector refers to any more from the worker."""
    unused = _query_secret_files(host.name, host_call(probe_unused_secrets, folder, numbers))
    if not unused:
        host.noop("there are no old connector secrets")
        return
    report_change(f"remove {abbreviate(unused)}")
    call = host_call(delete_unused_secrets, folder, numbers)
    yield CallCommand(call.within(_SECRETS_LIMIT_S))


def query_connector_diff(
    name: str, connection: WorkerConnection, declared: DeclaredConnectors
) -> ConnectorDiff:
    """Have worker *name* compare the connectors with the declaration."""
    call = host_call(
        compare_connectors, connection, declared.desired, declared.secrets, declared.unjudged
    )
    try:
        return call.within(REST_LIMIT_S).run_on(inventory.get_host(name))
    except HostCallError as error:
        raise OperationError(
            f"{name}: the connectors could not be compared, so nothing was changed: "
            f"{error.reason}. If a worker is down, `strongbox run unlock` starts it, and --data "
            "skip_hosts=HOST does without it"
        ) from None


def query_written_topics(
    brokers: Mapping[str, ServerConnection], patterns: Sequence[str]
) -> dict[str, int]:
    """Have the first broker that answers run `list_written_topics`."""
    reason = "there is no broker"
    for name, connection in brokers.items():
        try:
            call = host_call(list_written_topics, connection, patterns)
            return call.run_on(inventory.get_host(name))
        except HostCallError as error:
            reason = f"{name}: {error.reason}"
    raise OperationError(
        f"the mirrored topics could not be read, so nothing was changed: {reason}. Check that the "
        "brokers are running, and run again"
    )


def query_connector_findings(
    name: str, connection: WorkerConnection, connectors: Mapping[str, Config]
) -> ConnectorFindings:
    """Have worker *name* report the connectors' drift and plaintext secrets."""
    call = host_call(verify_connectors, connection, DesiredConnectors(connectors))
    return call.within(REST_LIMIT_S).run_on(inventory.get_host(name))


@operation()
def apply_connector_diff(
    connection: WorkerConnection, declared: DeclaredConnectors, diff: ConnectorDiff
) -> Commands:
    """Create, change, restart and delete connectors until they are as declared."""
    if diff.undeclared and should_print_changes():
        logger.info(describe_how_to_keep_connectors(diff.undeclared))
    if diff.changes:
        report_changes(diff.pending)
    if should_print_changes():
        _log_kept_connectors(diff)
    if not diff.changes:
        host.noop("connectors are as declared")
        return
    holder, approved = lock_holder_pid(host), list_texts_approved_for_host(diff.pending)
    call = host_call(
        apply_connectors, connection, declared.desired, declared.secrets, holder, approved
    )
    yield CallCommand(call.within(REST_LIMIT_S))


def _log_kept_connectors(diff: ConnectorDiff) -> None:
    lines = [f"unchanged: {diff.unchanged}"]
    if diff.paused:
        lines.append(f"paused or stopped, and not resumed: {abbreviate(diff.paused)}")
    for line in lines:
        logger.info(f"{host.print_prefix}{line}")
