"""Plans the steps that bring connectors to the declared state. Pure, and runs on hosts too.

Undeclared connectors are deleted. Connectors that were paused or stopped are not resumed.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from strongbox.operator_io.change import Change, list_unmarked_lines
from strongbox.operator_io.secret_definition import (
    MASK,
    embeds_secret,
    has_credential_header,
    is_plaintext_secret,
    mask_embedded_secrets,
    mask_salts,
    may_name_secret,
)

RUNS, FAILED, STOPPED = "RUNNING", "FAILED", "STOPPED"
#: States that an operator has put a connector into on purpose.
PAUSED_OR_STOPPED = ("PAUSED", STOPPED)
Config = Mapping[str, str]
_NUMBER = re.compile(r"(/secrets/[^/:]+)/\d+(?=[/:])")


class TaskStatus(NamedTuple):
    """The status of one task, or of the connector instance itself if ``number`` is None.

    :param why: the full stack trace, if it has failed.
    """

    number: int | None
    state: str
    worker: str
    why: str = ""

    def __str__(self) -> str:
        return "the connector" if self.number is None else f"task {self.number}"


@dataclass(frozen=True)
class ObservedConnector:
    """A connector as Connect reports it: its configuration, and the status of itself and
    its tasks.
    """

    config: Config
    parts: Sequence[TaskStatus] = ()

    @property
    def state(self) -> str:
        return self.parts[0].state if self.parts else "UNASSIGNED"

    @property
    def failed_statuses(self) -> list[TaskStatus]:
        return [part for part in self.parts if part.state == FAILED]

    def is_healthy(self, workers: Collection[str]) -> bool:
        """Return whether the connector is paused or stopped, or runs with all its tasks on live
        *workers*.

        The workers matter because Connect may still report RUNNING for one that has died.
        """
        if self.state in PAUSED_OR_STOPPED:
            return True
        return bool(self.parts) and all(
            part.state == RUNS and part.worker in workers for part in self.parts
        )


@dataclass(frozen=True)
class DesiredConnectors:
    """The connector configurations that Connect should have.

    :param places: offsets to import, by connector, as another Connect cluster exported them.
    """

    connectors: Mapping[str, Config] = field(default_factory=dict)
    places: Mapping[str, Any] = field(default_factory=dict)


def check_secret_version(number: object) -> None:
    """Raise ValueError unless *number* can be the version of a connector's secrets.

    Workers report these numbers, and they become part of paths on all workers.
    """
    if type(number) is not int or not 0 < number < 10**9:
        raise ValueError("a secret's version must be a positive integer of at most 9 digits")


@dataclass(frozen=True)
class SecretVersions:
    """The versions of a connector's secrets that one worker stores.

    :param same: those that have the desired content.
    """

    all: list[int]
    same: list[int]

    def __post_init__(self) -> None:
        for number in (*self.all, *self.same):
            check_secret_version(number)


class ConnectorStep(NamedTuple):
    """One action on the connector ``name``.

    :param does: ``set``, ``restart`` or ``delete``. A connector with imported offsets gets
        ``create``, which leaves it stopped, and then ``place``, which sets the offsets and resumes
        it.
    """

    does: str
    name: str


def parse_connectors(answer: Mapping[str, Any]) -> dict[str, ObservedConnector]:
    """Parse Connect's response to ``/connectors?expand=info&expand=status``."""
    return {
        name: ObservedConnector(
            item["info"]["config"], _parse_task_statuses(item.get("status") or {})
        )
        for name, item in answer.items()
        if "info" in item
    }


def _parse_task_statuses(status: Mapping[str, Any]) -> list[TaskStatus]:
    return [
        TaskStatus(item.get("id"), item["state"], item["worker_id"], item.get("trace") or "")
        for item in (status.get("connector"), *status.get("tasks", ()))
        if item
    ]


def plan_connector_steps(
    found: Mapping[str, ObservedConnector], wanted: DesiredConnectors
) -> list[ConnectorStep]:
    """Return the next action, such as set, restart or delete, for each connector that differs from
    its declared configuration or has failed.
    """
    steps = []
    for name, config in sorted(wanted.connectors.items()):
        if name in wanted.places and name not in found:
            steps.append(ConnectorStep("create", name))
        elif name not in found or found[name].config != config:
            steps.append(ConnectorStep("set", name))
        elif name in wanted.places and found[name].state == STOPPED:
            steps.append(ConnectorStep("place", name))
        elif found[name].failed_statuses:
            steps.append(ConnectorStep("restart", name))
    undeclared = sorted(found.keys() - wanted.connectors.keys())
    return steps + [ConnectorStep("delete", name) for name in undeclared]


def find_former_topics(
    found: Mapping[str, ObservedConnector], wanted: DesiredConnectors
) -> dict[str, str]:
    """Return the present property ``topics`` of each connector that gets another one. It is empty
    for a connector that is new, or starts anew from imported offsets.
    """
    former = {}
    for name, config in wanted.connectors.items():
        connector = found.get(name)
        if name in wanted.places and connector and connector.state == STOPPED:
            connector = None
        topics = connector.config.get("topics", "") if connector else ""
        if topics != config.get("topics", ""):
            former[name] = topics
    return former


def format_connector_steps(
    steps: Iterable[ConnectorStep],
    found: Mapping[str, ObservedConnector],
    wanted: DesiredConnectors,
) -> list[str]:
    """Return diff-style lines for the planned connector changes: ``+`` for an addition, ``-`` for a
    removal.
    """
    return list_unmarked_lines(_list_connector_changes(steps, found, wanted))


def _list_connector_changes(
    steps: Iterable[ConnectorStep],
    found: Mapping[str, ObservedConnector],
    wanted: DesiredConnectors,
) -> list[Change]:
    changes = []
    for does, name in steps:
        if does == "delete":
            changes.append(Change(f"- connector {name}", is_destructive=True, is_cluster_wide=True))
        elif does == "restart":
            changes += [
                Change(f"restart {name}: {part} failed: {summarize_stack_trace(part.why)}")
                for part in found[name].failed_statuses
            ]
        elif does == "place":
            changes.append(Change(f"{name}: resumes from the imported offsets"))
        elif name not in found:
            suffix = ", which resumes from the imported offsets" if does == "create" else ""
            class_name = wanted.connectors[name]["connector.class"]
            changes.append(Change(f"+ connector {name}: {class_name}{suffix}"))
        else:
            changes += _list_config_changes(name, found[name].config, wanted.connectors[name])
    return changes


def _list_config_changes(name: str, current: Config, new: Config) -> list[Change]:
    changes = []
    for key in sorted(current.keys() | new.keys()):
        if current.get(key) == new.get(key):
            continue
        former, label = "", f"{name}: {mask_salts(key)}"
        if key in current:
            # A value that moves to 'secrets' was a secret all along, so mask the old one.
            moves = new.get(key, "").startswith("${dir:") and "${dir:" not in current[key]
            former = f"- {label}={MASK if moves else mask_property_value(key, current[key])}"
        if key in new:
            changes.append(Change(f"+ {label}={mask_property_value(key, new[key])}", former))
        else:
            changes.append(Change(former))
    return changes


def mask_property_value(key: str, value: str) -> str:
    """Return a property's value for display, with anything that may be a secret masked.

    A connector that was created by other means may have secrets in plain text.
    """
    if re.fullmatch(r"\$\{[^}]*\}", value):
        return value
    if has_credential_header(key, value):
        return MASK
    rest = mask_embedded_secrets(value) if embeds_secret(key, value) else value
    rest = re.sub(r"(?<=://)[^/@\s]+@", f"{MASK}@", rest)
    is_whole = may_name_secret(key) or (rest == value and is_plaintext_secret(key, value))
    return MASK if is_whole else rest


def describe_differing_properties(name: str, there: Config, new: Config) -> list[str]:
    """Return a line for each property that differs. For reports: no value is quoted, as any may be
    secret.
    """
    return [
        f"{name}: {mask_salts(key)} is not as declared: run `strongbox run connectors`"
        for key in sorted(there.keys() | new.keys())
        if there.get(key) != new.get(key)
    ]


def is_secret_reference(value: str) -> bool:
    """Return whether a property's value is a config provider reference to a stored secret, or its
    path.
    """
    return value.startswith(("${", "/")) and bool(_NUMBER.search(value))


def strip_secret_versions(config: Config) -> dict[str, str]:
    """Replace the version number in each secret's path with ``N``.

    This allows comparing configurations without reading the secrets, which determine the number.
    """
    return {key: _NUMBER.sub(r"\1/N", value) for key, value in config.items()}


def summarize_stack_trace(trace: str) -> str:
    """Return a Java stack trace's first message and, if it has further ones, the last as the root
    cause.
    """
    lines = [line.strip() for line in trace.splitlines() if line and not line.startswith("\t")]
    messages = [re.sub(r"^(Caused by: )?([\w$]+\.)+(?=[\w$]+)", "", line) for line in lines]
    if not messages:
        return "no reason given"
    first, last = mask_embedded_secrets(messages[0]), mask_embedded_secrets(messages[-1])
    return first if len(messages) == 1 else f"{first} ({last})"


def plan_secret_version(stored: Collection[SecretVersions]) -> int:
    """Return the version number for a connector's secret files: the latest that any worker stores
    if they are unchanged, else the next.
    """
    latest = max((version for item in stored for version in item.all), default=0)
    same = all(latest in item.same for item in stored if latest in item.all)
    return latest if latest and same else latest + 1
