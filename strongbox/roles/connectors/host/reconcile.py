"""Compares a Connect cluster's connectors with the declaration, and applies the differences.

Runs on a worker, as root: ``python3 -I -c THIS QUESTION look|verify|compare|change HOLDER``, see
`engine.bundler`. The desired state comes on stdin.

``look`` prints the connectors' status, and ``verify`` their drift and plaintext secrets.
``compare`` prints the pending changes and has each plugin validate its configuration, which Connect
does not store. ``change`` succeeds once all connectors run. Every attempt reads the state from
Connect again, so a killed run needs no cleanup.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

from strongbox.roles.connectors.host.rest import (
    Question,
    Refused,
    Rest,
    asked,
    kept_secrets,
    masked,
    path_of,
    printable,
)
from strongbox.roles.connectors.plaintext import embeds_secret, is_secret, without_embedded
from strongbox.roles.connectors.plan import (
    AT_REST,
    STOPPED,
    Seen,
    Step,
    Wanted,
    changed_keys,
    names_secret_file,
    plan,
    reason,
    seen,
    told,
    undeclared,
    without_numbers,
)

_STARTS_S, _PAUSE_S = 180.0, 0.5
# Connect's status lags: a reconfigured connector briefly shows its old state, and a restarted one
# still shows as failed.
_STEADY_S, _FAILS_S = 4.0, 10.0
_ALL = "/connectors?expand=info&expand=status"


def judged(
    rest: Rest, name: str, config: Mapping[str, str], secrets: Mapping[str, str]
) -> list[str]:
    """Have the connector's plugin validate a configuration; return a line for each error.

    :param secrets: by property. Their files may not exist yet, so the values are sent, to the
        worker only.
    """
    class_name = config["connector.class"]
    body = {**config, **secrets, "name": name}
    try:
        response = rest("PUT", f"/connector-plugins/{class_name}/config/validate", body)
    except Refused as refused:
        if refused.status == 404 or "Failed to find any class" in str(refused):
            offered = sorted(item["class"] for item in rest("GET", "/connector-plugins"))
            return [
                f"{name}: no worker has the class {class_name} (available: "
                f"{', '.join(offered) or 'none'}): declare its plugin in connect_plugins, and run "
                "deploys/site.py"
            ]
        return [f"{name}: {without_embedded(str(refused))}"]
    lines = []
    for item in response["configs"]:
        # Either is null for a property that the plugin only defines, or only validates.
        value, definition = item.get("value") or {}, item.get("definition") or {}
        key = value.get("name") or definition.get("name", "")
        errors = filter(None, value.get("errors") or ())
        lines += [f"{name}: {without_embedded(error)}" for error in errors]
        is_password = definition.get("type") == "PASSWORD" and key not in secrets
        if is_password and config.get(key) and not names_secret_file(config[key]):
            lines.append(f"{name}: {key} is a secret: name its file or command in 'secrets'")
    return list(dict.fromkeys(lines))


def compare(
    rest: Rest,
    wanted: Wanted,
    secrets: Mapping[str, Mapping[str, str]],
    unjudged: Collection[str] = (),
) -> dict[str, Any]:
    """Return the pending changes, the validation errors, and the undeclared, paused and unchanged
    connectors.

    :param unjudged: connectors whose configuration is not validated.
    """
    observed = seen(rest("GET", _ALL))
    steps = plan(observed, wanted)
    changed = [name for does, name in steps if does in ("set", "create")]
    not_running = unfinished(rest, steps, observed, wanted)
    return {
        "changes": [
            *told(steps, observed, wanted),
            *(f"wait for {name}: the connector or a task is not running" for name in not_running),
        ],
        "refused": [
            line
            for name in changed
            if name not in unjudged
            for line in judged(rest, name, wanted.connectors[name], secrets.get(name, {}))
        ],
        "others": [] if wanted.complete else undeclared(observed, wanted),
        "rest": sorted(
            name
            for name in wanted.connectors
            if _rests(observed.get(name)) and Step("place", name) not in steps
        ),
        "kept": len(wanted.connectors) - len(changed),
    }


def _rests(item: Seen | None) -> bool:
    return item is not None and item.state in AT_REST


def take(rest: Rest, step: Step, wanted: Wanted) -> None:
    """Carry out one planned step through the REST API. Exit if Connect rejects it."""
    path = path_of(step.name)
    try:
        if step.does == "set":
            rest("PUT", f"{path}/config", wanted.connectors[step.name])
        elif step.does == "create":
            new = {"name": step.name, "config": wanted.connectors[step.name]}
            rest("POST", "/connectors", {**new, "initial_state": STOPPED})
        elif step.does == "place":
            rest("PATCH", f"{path}/offsets", wanted.places[step.name])
            rest("PUT", f"{path}/resume")
        elif step.does == "restart":
            rest("POST", f"{path}/restart?includeTasks=true&onlyFailed=true")
        else:
            rest("DELETE", path)
    except Refused as refused:
        # A connector that is gone was deleted by someone else. A new one is listed only once it has
        # a status, so it may be created twice.
        is_gone = step.does in ("restart", "delete") and refused.status == 404
        if not (is_gone or refused.exists):
            sys.exit(f"{step.name}: {without_embedded(str(refused))}")


def change(rest: Rest, wanted: Wanted, holder: str = "") -> None:
    """Apply steps until all connectors are as declared and running.

    A failed connector is restarted once. If it fails again, exit with its error.
    """
    # steps that are not repeated, as their effect shows with a delay
    applied_at: dict[Step, float] = {}
    deadline, steady_at = time.monotonic() + _STARTS_S, 0.0
    while True:
        observed = seen(rest("GET", _ALL))
        steps = plan(observed, wanted)
        now = time.monotonic()
        if failed := [step for step in steps if step.does == "restart"
                      and now - applied_at.get(step, now) > _FAILS_S]:  # fmt: skip
            sys.exit("\n".join(told(failed, observed, wanted)))
        due = [step for step in steps if step not in applied_at]
        for step in due:
            if not Path("/proc", holder).exists():
                sys.exit("aborted: the run that started this change has ended")
            take(rest, step, wanted)
            if step.does in ("restart", "place"):
                applied_at[step] = time.monotonic()
            deadline = time.monotonic() + _STARTS_S
        late = waiting(observed, wanted, rest.living())
        if steps or late:
            steady_at = time.monotonic() + (_STEADY_S if due or steady_at else 0)
        elif time.monotonic() >= steady_at:
            return
        if time.monotonic() > deadline:
            sys.exit(
                f"{', '.join(late)}: the connector or a task is not running after {_STARTS_S:.0f} "
                "seconds: `strongbox connectors -i INVENTORY` shows its state"
            )
        time.sleep(_PAUSE_S)


def waiting(found: Mapping[str, Seen], wanted: Wanted, workers: Collection[str]) -> list[str]:
    return [
        name for name in wanted.connectors if name not in found or not found[name].runs(workers)
    ]


def unfinished(
    rest: Rest, steps: Collection[Step], found: Mapping[str, Seen], wanted: Wanted
) -> list[str]:
    """Return the connectors that need no change but are not running, as after an
    interrupted run.
    """
    named = {step.name for step in steps}
    return [name for name in waiting(found, wanted, rest.living()) if name not in named]


def deviations(rest: Rest, wanted: Wanted) -> list[str]:
    """Return a line for each difference from the declaration, ignoring the version numbers of
    secrets.

    The lines go into reports, so they quote no value or error, which could hold a secret or a
    record.
    """
    observed = {
        name: Seen(without_numbers(item.config), item.parts)
        for name, item in seen(rest("GET", _ALL)).items()
    }
    configs = {name: without_numbers(config) for name, config in wanted.connectors.items()}
    strict = Wanted(configs, complete=True)
    steps = plan(observed, strict)
    not_running = unfinished(rest, steps, observed, strict)
    failed = [step for step in steps if step.does == "restart"]
    differ = [step for step in steps if step.does == "set" and step.name in observed]
    others = [step for step in steps if step not in (*failed, *differ)]
    return [
        *(f"{line}: not declared" if line.startswith("- connector") else line
          for line in told(others, observed, strict)),
        *(line for _, name in differ
          for line in changed_keys(name, observed[name].config, configs[name])),
        *(f"{name}: {part} failed: `strongbox connectors -i INVENTORY` says why"
          for _, name in failed for part in observed[name].failed),
        *(f"{name}: the connector or a task is not running" for name in not_running),
        *(f"{name}: is paused or stopped" for name in configs if _rests(observed.get(name))),
    ]  # fmt: skip


def in_clear(rest: Rest, kept: Collection[str]) -> list[str]:
    """Return a line for each connector or task property that holds a secret in plain text.

    Anyone who can read the workers' config topic can read such a secret.

    :param kept: the values of the connectors' secrets on this worker.
    """
    lines = []
    for name, item in sorted(seen(rest("GET", _ALL)).items()):
        kind = quote(item.config["connector.class"], safe="")
        definitions = rest("GET", f"/connector-plugins/{kind}/config")
        passwords = {
            definition["name"] for definition in definitions if definition["type"] == "PASSWORD"
        }
        lines += [
            f"{name}: {key} contains a plaintext secret: name its file or command in 'secrets'"
            for key, value in sorted(item.config.items())
            if (
                key in passwords
                and value
                and not value.startswith("${")
                and not names_secret_file(value)
            )
            or (is_secret(key, value) and not names_secret_file(value))
            or embeds_secret(value)
            or _has_any(value, kept)
        ]
        copies = {
            key
            for task in rest("GET", f"{path_of(name)}/tasks")
            for key, value in task["config"].items()
            if key != "task.class" and value != item.config.get(key) and _has_any(value or "", kept)
        }
        lines += [
            f"{name}: its plugin copies a secret into the task property {key}, which Connect "
            "stores in plain text: upgrade the plugin or pass the secret as a file, then change it"
            for key in sorted(copies)
        ]
    return lines


def _has_any(value: str, secrets: Collection[str]) -> bool:
    return any(len(secret) > 3 and secret in value for secret in secrets)


def told_of(found: Mapping[str, Seen], living: Collection[str]) -> list[dict[str, Any]]:
    """Return each connector's class, state, task count, workers and failure reasons, for
    display.
    """
    return [
        {
            "name": name,
            "class": item.config["connector.class"],
            "state": item.state,
            "runs": item.runs(living),
            "tasks": len(item.parts) - 1 if item.parts else 0,
            "workers": sorted({part.worker for part in item.parts}),
            "why": [f"{part} failed: {reason(part.why)}" for part in item.failed],
        }
        for name, item in sorted(found.items())
    ]


def command(rest: Rest, step: str, names: Collection[str]) -> dict[str, str]:
    """Pause, resume or restart the named connectors. If any is unknown, change none and return
    ``refused``.
    """
    observed = seen(rest("GET", _ALL))
    if unknown := sorted({*names} - observed.keys()):
        listed = ", ".join(observed) or "none"
        return {
            "refused": f"there is no connector {', '.join(unknown)} (existing connectors: {listed})"
        }
    for name in names:
        path = path_of(name)
        if step == "restart":
            rest("POST", f"{path}/restart?includeTasks=true")
        else:
            rest("PUT", f"{path}/{step}")
    return {}


def main(question: Question, step: str, holder: str = "") -> None:
    request = json.loads(sys.stdin.read() or "{}")
    secrets = request.get("secrets", {})
    secret_values = [
        *(text for item in secrets.values() for text in item.values()),
        *kept_secrets(question.secrets),
    ]
    wanted = Wanted(
        request.get("connectors", {}), request.get("complete", False), request.get("places", {})
    )
    try:
        rest = Rest(question)
        if step == "compare":
            answer: object = compare(rest, wanted, secrets, request.get("unjudged", ()))
        elif step == "look":
            observed = seen(rest("GET", _ALL))
            answer = {"connectors": told_of(observed, rest.living())}
        elif step == "verify":
            observed = seen(rest("GET", _ALL))
            answer = {
                "connectors": len(observed),
                "properties": sum(len(item.config) for item in observed.values()),
                "deviations": deviations(rest, wanted),
                "clear": in_clear(rest, kept_secrets(question.secrets)),
            }
        elif step == "change":
            change(rest, wanted, holder)
            return
        else:
            answer = command(rest, step, request["names"])
    except (OSError, Refused) as error:
        if step == "change":
            sys.exit(masked(f"connectors are not as declared yet: {error}", secret_values))
        answer = {"problem": f"Kafka Connect: {error}"}
    except SystemExit as problem:
        sys.exit(masked(str(problem), secret_values))
    print(printable(answer, secret_values))


if __name__ == "__main__":
    main(asked(sys.argv[1]), *sys.argv[2:])
