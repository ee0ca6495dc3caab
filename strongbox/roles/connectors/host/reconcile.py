"""Compares a Connect cluster's connectors with the declaration, and applies the differences.

Runs on a worker. Every attempt reads the state from Connect again, so a killed run needs no
cleanup. Results and errors have the connectors' secrets masked.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar
from urllib.parse import quote

from strongbox.engine.host.probe_helpers import CallError
from strongbox.operator_io.change import Change, describe_unapproved, list_unmarked_lines
from strongbox.operator_io.secret_definition import (
    MASK,
    embeds_secret,
    is_plaintext_secret,
    mask_embedded_secrets,
    mask_salts,
)
from strongbox.roles.connectors.host.retrying_rest_client import (
    ConnectRestError,
    RetryingRestClient,
    WorkerConnection,
    connector_rest_path,
    mask_secret_values,
    mask_secrets_in,
    read_stored_secrets,
)
from strongbox.roles.connectors.plan import (
    PAUSED_OR_STOPPED,
    STOPPED,
    ConnectorStep,
    DesiredConnectors,
    ObservedConnector,
    _list_connector_changes,
    describe_differing_properties,
    find_former_topics,
    format_connector_steps,
    is_secret_reference,
    mask_property_value,
    parse_connectors,
    plan_connector_steps,
    strip_secret_versions,
    summarize_stack_trace,
)

_STARTS_S, _POLL_S = 180.0, 0.5
# Connect's status lags: a reconfigured connector briefly shows its old state, and a restarted one
# still shows as failed.
_STEADY_S, _FAILS_S = 4.0, 10.0
_ALL = "/connectors?expand=info&expand=status"
_MIRROR_CLASS = ".MirrorSourceConnector"


Result = TypeVar("Result")


@dataclass(frozen=True)
class ConnectorDiff:
    """The differences between the declared connectors and those in Connect.

    :param changes: a line for each pending change.
    :param refused: a line for each validation error.
    :param undeclared: the configuration of each connector that is deleted, with secrets masked.
    :param paused: the declared connectors that stay paused or stopped.
    :param unchanged: the number of connectors whose configuration is as declared.
    :param pending: the *changes* as values.
    :param former_topics: see `find_former_topics`.
    :param stored_topics: for each mirror with former topics, the topics that it has offsets for.
    """

    changes: list[str]
    refused: list[str]
    undeclared: dict[str, dict[str, str]]
    paused: list[str]
    unchanged: int
    pending: Sequence[Change] = field(default=(), compare=False)
    former_topics: Mapping[str, str] = field(default_factory=dict, compare=False)
    stored_topics: Mapping[str, Sequence[str]] = field(default_factory=dict, compare=False)


@dataclass(frozen=True)
class ConnectorFindings:
    """The results of `find_connector_drift` and `find_plaintext_secrets`, with the numbers of
    connectors and properties that were checked.
    """

    connectors: int
    properties: int
    drift: list[str]
    plaintext_secrets: list[str]


@dataclass(frozen=True)
class ConnectorSummary:
    """A connector's status, for display.

    :param failures: a line for each of its tasks, or the connector itself, that has failed.
    """

    name: str
    class_name: str
    state: str
    is_healthy: bool
    tasks: int
    workers: list[str]
    failures: list[str]

    def to_json_object(self) -> dict[str, object]:
        """Return the status with the keys of ``strongbox connectors --json``."""
        return {
            "name": self.name,
            "class": self.class_name,
            "state": self.state,
            "runs": self.is_healthy,
            "tasks": self.tasks,
            "workers": self.workers,
            "why": self.failures,
        }


def validate_connector_config(
    rest: RetryingRestClient, name: str, config: Mapping[str, str], secrets: Mapping[str, str]
) -> list[str]:
    """Have the connector's plugin validate a configuration; return a line for each error.

    :param secrets: by property. Their files may not exist yet, so the values are sent, to the
        worker only.
    """
    class_name = config["connector.class"]
    body = {**config, **secrets, "name": name}
    try:
        response = rest("PUT", f"/connector-plugins/{class_name}/config/validate", body)
    except ConnectRestError as refused:
        if refused.status == 404 or "Failed to find any class" in str(refused):
            offered = sorted(item["class"] for item in rest("GET", "/connector-plugins"))
            return [
                f"{name}: no worker has the class {class_name} (available: "
                f"{', '.join(offered) or 'none'}): declare its plugin in connect_plugins, and run "
                "`strongbox run site`"
            ]
        return [f"{name}: {mask_embedded_secrets(str(refused))}"]
    lines = []
    for item in response["configs"]:
        # Either is null for a property that the plugin only defines, or only validates.
        value, definition = item.get("value") or {}, item.get("definition") or {}
        key = value.get("name") or definition.get("name", "")
        errors = filter(None, value.get("errors") or ())
        lines += [f"{name}: {mask_embedded_secrets(error)}" for error in errors]
        is_password = definition.get("type") == "PASSWORD" and key not in secrets
        if is_password and config.get(key) and not is_secret_reference(config[key]):
            lines.append(f"{name}: {key} is a secret: name its file or command in 'secrets'")
    return list(dict.fromkeys(lines))


def diff_connectors(
    rest: RetryingRestClient,
    wanted: DesiredConnectors,
    secrets: Mapping[str, Mapping[str, str]],
    unjudged: Collection[str] = (),
) -> ConnectorDiff:
    """Return the pending changes, the validation errors, and the undeclared, paused and unchanged
    connectors.

    :param unjudged: connectors whose configuration is not validated.
    """
    observed = parse_connectors(rest("GET", _ALL))
    steps = plan_connector_steps(observed, wanted)
    changed = [name for does, name in steps if does in ("set", "create")]
    not_running = connectors_still_starting(rest, steps, observed, wanted)
    pending = _list_connector_changes(steps, observed, wanted)
    for name in not_running:
        text = f"wait for {name}: the connector or a task is not running"
        pending.append(Change(text, depends_on_run=True))
    former_topics = find_former_topics(observed, wanted)
    return ConnectorDiff(
        changes=list_unmarked_lines(pending),
        pending=pending,
        refused=[
            line
            for name in changed
            if name not in unjudged
            for line in validate_connector_config(
                rest, name, wanted.connectors[name], secrets.get(name, {})
            )
        ],
        undeclared={
            name: _mask_config(rest, observed[name].config)
            for does, name in steps
            if does == "delete"
        },
        former_topics=former_topics,
        stored_topics={
            name: _fetch_stored_topics(rest, name)
            for name, topics in former_topics.items()
            if topics and observed[name].config["connector.class"].endswith(_MIRROR_CLASS)
        },
        paused=sorted(
            name
            for name in wanted.connectors
            if _is_paused_or_stopped(observed.get(name))
            and ConnectorStep("place", name) not in steps
        ),
        unchanged=len(wanted.connectors) - len(changed),
    )


def _fetch_stored_topics(rest: RetryingRestClient, mirror: str) -> list[str]:
    offsets = rest("GET", f"{connector_rest_path(mirror)}/offsets")["offsets"]
    return sorted({item["partition"]["topic"] for item in offsets})


def _mask_config(rest: RetryingRestClient, config: Mapping[str, str]) -> dict[str, str]:
    """Return a configuration for display. A secret's path on the workers is no secret."""
    try:
        passwords = _fetch_password_properties(rest, config.get("connector.class", ""))
    except ConnectRestError:  # its plugin is gone, so any property could be one
        passwords = {*config} - {"connector.class", "tasks.max", "topics"}
    masked = {}
    for key, value in config.items():
        if is_secret_reference(value or ""):
            masked[key] = value
        elif value is not None:
            masked[key] = MASK if key in passwords else mask_property_value(key, value)
    return masked


def _fetch_password_properties(rest: RetryingRestClient, class_name: str) -> set[str]:
    definitions = rest("GET", f"/connector-plugins/{quote(class_name, safe='')}/config")
    return {definition["name"] for definition in definitions if definition["type"] == "PASSWORD"}


def _is_paused_or_stopped(item: ObservedConnector | None) -> bool:
    return item is not None and item.state in PAUSED_OR_STOPPED


def apply_connector_step(
    rest: RetryingRestClient, step: ConnectorStep, wanted: DesiredConnectors
) -> None:
    """Carry out one planned action on a connector, such as a restart, through the REST API.

    :raises CallError: if Connect rejects it.
    """
    path = connector_rest_path(step.name)
    try:
        if step.does == "set":
            rest("PUT", f"{path}/config", wanted.connectors[step.name])
        elif step.does == "create":
            new = {"name": step.name, "config": wanted.connectors[step.name]}
            rest("POST", "/connectors", {**new, "initial_state": STOPPED})
        elif step.does == "place":
            rest("PATCH", f"{path}/offsets", {"offsets": wanted.places[step.name]["offsets"]})
            rest("PUT", f"{path}/resume")
        elif step.does == "restart":
            rest("POST", f"{path}/restart?includeTasks=true&onlyFailed=true")
        else:
            rest("DELETE", path)
    except ConnectRestError as refused:
        # A connector that is gone was deleted by someone else. A new one is listed only once it has
        # a status, so it may be created twice.
        is_gone = step.does in ("restart", "delete") and refused.status == 404
        if not (is_gone or refused.exists):
            raise CallError(f"{step.name}: {mask_embedded_secrets(str(refused))}") from None


def reconcile_connectors(
    rest: RetryingRestClient,
    wanted: DesiredConnectors,
    holder: str = "",
    approved: Sequence[str] | None = None,
) -> None:
    """Create, update, restart and delete connectors until all are as declared and running.

    A failed connector is restarted once. If it fails again, raise CallError with its error.

    :param approved: see `describe_unapproved`.
    """
    # steps that are not repeated, as their effect shows with a delay
    applied_at: dict[ConnectorStep, float] = {}
    deadline, steady_at = time.monotonic() + _STARTS_S, 0.0
    while True:
        observed = parse_connectors(rest("GET", _ALL))
        steps = plan_connector_steps(observed, wanted)
        now = time.monotonic()
        restarts = [step for step in steps if step.does == "restart"]
        failed = [step for step in restarts if now - applied_at.get(step, now) > _FAILS_S]
        if failed:
            raise CallError("\n".join(format_connector_steps(failed, observed, wanted)))
        due = [step for step in steps if step not in applied_at]
        if refusal := describe_unapproved(_list_connector_changes(due, observed, wanted), approved):
            raise CallError(refusal)
        for step in due:
            if not Path("/proc", holder).exists():
                raise CallError("aborted: the run that started this change has ended")
            apply_connector_step(rest, step, wanted)
            if step.does in ("restart", "place"):
                applied_at[step] = time.monotonic()
            deadline = time.monotonic() + _STARTS_S
        late = connectors_not_running(observed, wanted, rest.reachable_workers())
        if steps or late:
            steady_at = time.monotonic() + (_STEADY_S if due or steady_at else 0)
        elif time.monotonic() >= steady_at:
            return
        if time.monotonic() > deadline:
            raise CallError(
                f"{', '.join(late)}: the connector or a task is not running after {_STARTS_S:.0f} "
                "seconds: `strongbox connectors -i INVENTORY` shows its state"
            )
        time.sleep(_POLL_S)


def connectors_not_running(
    found: Mapping[str, ObservedConnector], wanted: DesiredConnectors, workers: Collection[str]
) -> list[str]:
    return [
        name
        for name in wanted.connectors
        if name not in found or not found[name].is_healthy(workers)
    ]


def connectors_still_starting(
    rest: RetryingRestClient,
    steps: Collection[ConnectorStep],
    found: Mapping[str, ObservedConnector],
    wanted: DesiredConnectors,
) -> list[str]:
    """Return the connectors that need no change but are not running, as after an
    interrupted run.
    """
    named = {step.name for step in steps}
    return [
        name
        for name in connectors_not_running(found, wanted, rest.reachable_workers())
        if name not in named
    ]


def find_connector_drift(rest: RetryingRestClient, wanted: DesiredConnectors) -> list[str]:
    """Return a line for each difference between the deployed and the declared connectors.

    The version numbers in the paths of secret files are ignored. The lines go into reports, so they
    quote no value or error, which could hold a secret or a Kafka record.
    """
    observed = {
        name: ObservedConnector(strip_secret_versions(item.config), item.parts)
        for name, item in parse_connectors(rest("GET", _ALL)).items()
    }
    configs = {name: strip_secret_versions(config) for name, config in wanted.connectors.items()}
    declared = DesiredConnectors(configs)
    steps = plan_connector_steps(observed, declared)
    not_running = connectors_still_starting(rest, steps, observed, declared)
    failed = [step for step in steps if step.does == "restart"]
    differ = [step for step in steps if step.does == "set" and step.name in observed]
    others = [step for step in steps if step not in (*failed, *differ)]
    return [
        *(
            f"{line}: not declared" if step.does == "delete" else line
            for step in others
            for line in format_connector_steps([step], observed, declared)
        ),
        *(
            line
            for _, name in differ
            for line in describe_differing_properties(name, observed[name].config, configs[name])
        ),
        *(
            f"{name}: {part} failed: `strongbox connectors -i INVENTORY` says why"
            for _, name in failed
            for part in observed[name].failed_statuses
        ),
        *(f"{name}: the connector or a task is not running" for name in not_running),
        *(
            f"{name}: is paused or stopped"
            for name in configs
            if _is_paused_or_stopped(observed.get(name))
        ),
    ]


def find_plaintext_secrets(rest: RetryingRestClient, kept: Collection[str]) -> list[str]:
    """Return a line for each connector or task property that holds a secret in plain text.

    Anyone who can read the workers' config topic can read such a secret.

    :param kept: the values of the connectors' secrets on this worker.
    """
    lines = []
    for name, item in sorted(parse_connectors(rest("GET", _ALL)).items()):
        passwords = _fetch_password_properties(rest, item.config["connector.class"])
        lines += [
            f"{name}: {mask_salts(key)} contains a plaintext secret: name its file or command in "
            "'secrets'"
            for key, value in sorted(item.config.items())
            if (
                key in passwords
                and value
                and not value.startswith("${")
                and not is_secret_reference(value)
            )
            or (is_plaintext_secret(key, value) and not is_secret_reference(value))
            or embeds_secret(key, value)
            or _contains_secret(value, kept)
        ]
        copies = {
            key
            for task in rest("GET", f"{connector_rest_path(name)}/tasks")
            for key, value in task["config"].items()
            if key != "task.class"
            and value != item.config.get(key)
            and _contains_secret(value or "", kept)
        }
        lines += [
            f"{name}: its plugin copies a secret into the task property {key}, which Connect "
            "stores in plain text: upgrade the plugin or pass the secret as a file, then change it"
            for key in sorted(copies)
        ]
    return lines


def _contains_secret(value: str, secrets: Collection[str]) -> bool:
    return any(len(secret) > 3 and secret in value for secret in secrets)


def summarize_connector(
    name: str, connector: ObservedConnector, workers: Collection[str]
) -> ConnectorSummary:
    """Return a connector's status, given the workers that respond."""
    return ConnectorSummary(
        name,
        connector.config["connector.class"],
        connector.state,
        connector.is_healthy(workers),
        tasks=max(len(connector.parts) - 1, 0),
        workers=sorted({part.worker for part in connector.parts}),
        failures=[
            f"{part} failed: {summarize_stack_trace(part.why)}"
            for part in connector.failed_statuses
        ],
    )


def pause_resume_restart_connectors(
    rest: RetryingRestClient, step: str, names: Collection[str]
) -> dict[str, str]:
    """Pause, resume or restart the named connectors. If any is unknown, change none and return
    ``refused``.
    """
    observed = parse_connectors(rest("GET", _ALL))
    if unknown := sorted({*names} - observed.keys()):
        listed = ", ".join(observed) or "none"
        return {
            "refused": f"there is no connector {', '.join(unknown)} (existing connectors: {listed})"
        }
    for name in names:
        path = connector_rest_path(name)
        if step == "restart":
            rest("POST", f"{path}/restart?includeTasks=true")
        else:
            rest("PUT", f"{path}/{step}")
    return {}


def _with_rest_client(
    connection: WorkerConnection,
    secrets: Mapping[str, Mapping[str, str]],
    act: Callable[[RetryingRestClient], Result],
    context: str = "Kafka Connect",
) -> Result:
    """Call *act*, and mask the stored secrets and *secrets* in its result or error."""
    values = [text for item in secrets.values() for text in item.values()]
    values += read_stored_secrets(connection.secrets)
    try:
        result: Result = mask_secrets_in(act(RetryingRestClient(connection)), values)
    except CallError as error:
        raise CallError(mask_secret_values(str(error), values)) from None
    except (OSError, ConnectRestError) as error:
        raise CallError(mask_secret_values(f"{context}: {error}", values)) from None
    return result


def compare_connectors(
    connection: WorkerConnection,
    wanted: DesiredConnectors,
    secrets: Mapping[str, Mapping[str, str]],
    unjudged: Collection[str],
) -> ConnectorDiff:
    """Return the pending changes, and have each plugin validate its configuration, which Connect
    does not store. See `diff_connectors`.
    """
    return _with_rest_client(
        connection, secrets, lambda rest: diff_connectors(rest, wanted, secrets, unjudged)
    )


def apply_connectors(
    connection: WorkerConnection,
    wanted: DesiredConnectors,
    secrets: Mapping[str, Mapping[str, str]],
    holder: str,
    approved: Sequence[str] | None = None,
) -> None:
    """Change the connectors until all run as declared, or the process *holder* has ended."""
    _with_rest_client(
        connection,
        secrets,
        lambda rest: reconcile_connectors(rest, wanted, holder, approved),
        "connectors are not as declared yet",
    )


def verify_connectors(connection: WorkerConnection, wanted: DesiredConnectors) -> ConnectorFindings:
    """Return the connectors' drift and plaintext secrets."""

    def verify(rest: RetryingRestClient) -> ConnectorFindings:
        observed = parse_connectors(rest("GET", _ALL))
        return ConnectorFindings(
            len(observed),
            sum(len(item.config) for item in observed.values()),
            find_connector_drift(rest, wanted),
            find_plaintext_secrets(rest, read_stored_secrets(connection.secrets)),
        )

    return _with_rest_client(connection, {}, verify)


def list_connectors(connection: WorkerConnection) -> list[ConnectorSummary]:
    """Return the status of all connectors, sorted by name."""

    def summarize(rest: RetryingRestClient) -> list[ConnectorSummary]:
        observed, workers = parse_connectors(rest("GET", _ALL)), rest.reachable_workers()
        return [summarize_connector(name, observed[name], workers) for name in sorted(observed)]

    return _with_rest_client(connection, {}, summarize)


def control_connectors(connection: WorkerConnection, action: str, names: Collection[str]) -> str:
    """Pause, resume or restart connectors. Return why that was refused; empty if it was done."""
    return _with_rest_client(
        connection, {}, lambda rest: pause_resume_restart_connectors(rest, action, names)
    ).get("refused", "")
