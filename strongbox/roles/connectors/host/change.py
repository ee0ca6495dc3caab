"""Compares connectors with what is declared, and makes them so.

Runs on a worker, as root: ``python3 -I -c THIS QUESTION look|verify|compare|change HOLDER``, see
`roles.common.programs`. What is declared comes on stdin.

``look`` and ``verify`` print what there is, and what is not as it should be. ``compare`` prints
what would change, and has each connector judge its settings; nothing of them is kept. ``change``
succeeds once all of them run. Each time Connect is asked what there is, so a run that was killed
leaves nothing to know.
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
# A connector that takes over other settings still looks as before for a moment, and one that is
# restarted as failed.
_STEADY_S, _FAILS_S = 4.0, 10.0
_ALL = "/connectors?expand=info&expand=status"


def judged(
    rest: Rest, name: str, config: Mapping[str, str], secrets: Mapping[str, str]
) -> list[str]:
    """What the connector itself says against its settings, a line each.

    :param secrets: by setting. They may lie nowhere yet, so the worker is told them, and only it.
    """
    kind = config["connector.class"]
    body = {**config, **secrets, "name": name}
    try:
        answer = rest("PUT", f"/connector-plugins/{kind}/config/validate", body)
    except Refused as refused:
        if refused.status == 404 or "Failed to find any class" in str(refused):
            offered = sorted(item["class"] for item in rest("GET", "/connector-plugins"))
            return [
                f"{name}: no worker has the class {kind} (available: "
                f"{', '.join(offered) or 'none'}): declare its plugin in connect_plugins, and run "
                "deploys/site.py"
            ]
        return [f"{name}: {without_embedded(str(refused))}"]
    lines = []
    for item in answer["configs"]:
        # Either is null for a property that the plugin only defines, or only validates.
        value, of = item.get("value") or {}, item.get("definition") or {}
        key = value.get("name") or of.get("name", "")
        errors = filter(None, value.get("errors") or ())
        lines += [f"{name}: {without_embedded(error)}" for error in errors]
        is_password = of.get("type") == "PASSWORD" and key not in secrets
        if is_password and config.get(key) and not names_secret_file(config[key]):
            lines.append(f"{name}: {key} is a secret: name its file or command in 'secrets'")
    return list(dict.fromkeys(lines))


def compare(
    rest: Rest,
    wanted: Wanted,
    secrets: Mapping[str, Mapping[str, str]],
    unjudged: Collection[str] = (),
) -> dict[str, Any]:
    found = seen(rest("GET", _ALL))
    steps = plan(found, wanted)
    changed = [name for does, name in steps if does in ("set", "create")]
    late = unfinished(rest, steps, found, wanted)
    return {
        "changes": [
            *told(steps, found, wanted),
            *(f"wait for {name}: the connector or a task is not running" for name in late),
        ],
        "refused": [
            line
            for name in changed
            if name not in unjudged
            for line in judged(rest, name, wanted.connectors[name], secrets.get(name, {}))
        ],
        "others": [] if wanted.complete else undeclared(found, wanted),
        "rest": sorted(
            name
            for name in wanted.connectors
            if _rests(found.get(name)) and Step("place", name) not in steps
        ),
        "kept": len(wanted.connectors) - len(changed),
    }


def _rests(item: Seen | None) -> bool:
    return item is not None and item.state in AT_REST


def take(rest: Rest, step: Step, wanted: Wanted) -> None:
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
        # What is not there any more somebody else has deleted. What was just made is listed only
        # once it has a state, so it may be made twice.
        is_gone = step.does in ("restart", "delete") and refused.status == 404
        if not (is_gone or refused.exists):
            sys.exit(f"{step.name}: {without_embedded(str(refused))}")


def change(rest: Rest, wanted: Wanted, holder: str = "") -> None:
    """What has failed is restarted once; when it fails again, its reason ends this."""
    once: dict[Step, float] = {}  # when; what it changes shows a moment later
    ends, quiet = time.monotonic() + _STARTS_S, 0.0
    while True:
        found = seen(rest("GET", _ALL))
        steps = plan(found, wanted)
        now = time.monotonic()
        if failed := [step for step in steps if step.does == "restart"
                      and now - once.get(step, now) > _FAILS_S]:  # fmt: skip
            sys.exit("\n".join(told(failed, found, wanted)))
        due = [step for step in steps if step not in once]
        for step in due:
            if not Path("/proc", holder).exists():
                sys.exit("aborted: the run that started this change has ended")
            take(rest, step, wanted)
            if step.does in ("restart", "place"):
                once[step] = time.monotonic()
            ends = time.monotonic() + _STARTS_S
        late = waiting(found, wanted, rest.living())
        if steps or late:
            quiet = time.monotonic() + (_STEADY_S if due or quiet else 0)
        elif time.monotonic() >= quiet:
            return
        if time.monotonic() > ends:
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
    """Connectors that are as declared, and do not run yet: somebody ended the run that waited."""
    named = {step.name for step in steps}
    return [name for name in waiting(found, wanted, rest.living()) if name not in named]


def deviations(rest: Rest, wanted: Wanted) -> list[str]:
    """What is not as declared, a line each; the numbers of secrets do not count.

    It goes into reports, so it quotes no value and no error, which may hold a secret or a message.
    """
    found = {
        name: Seen(without_numbers(item.config), item.parts)
        for name, item in seen(rest("GET", _ALL)).items()
    }
    configs = {name: without_numbers(config) for name, config in wanted.connectors.items()}
    strict = Wanted(configs, complete=True)
    steps = plan(found, strict)
    late = unfinished(rest, steps, found, strict)
    failed = [step for step in steps if step.does == "restart"]
    differ = [step for step in steps if step.does == "set" and step.name in found]
    others = [step for step in steps if step not in (*failed, *differ)]
    return [
        *(f"{line}: not declared" if line.startswith("- connector") else line
          for line in told(others, found, strict)),
        *(line for _, name in differ
          for line in changed_keys(name, found[name].config, configs[name])),
        *(f"{name}: {part} failed: `strongbox connectors -i INVENTORY` says why"
          for _, name in failed for part in found[name].failed),
        *(f"{name}: the connector or a task is not running" for name in late),
        *(f"{name}: is paused or stopped" for name in configs if _rests(found.get(name))),
    ]  # fmt: skip


def in_clear(rest: Rest, kept: Collection[str]) -> list[str]:
    """Settings that hold a secret: whoever reads the workers' topic has it.

    :param kept: secrets of connectors.
    """
    lines = []
    for name, item in sorted(seen(rest("GET", _ALL)).items()):
        kind = quote(item.config["connector.class"], safe="")
        told = rest("GET", f"/connector-plugins/{kind}/config")
        passwords = {of["name"] for of in told if of["type"] == "PASSWORD"}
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
    """For people: each connector with its parts, and why one fails."""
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
    """Pauses, resumes or restarts connectors; or says why none."""
    found = seen(rest("GET", _ALL))
    if unknown := sorted({*names} - found.keys()):
        there = ", ".join(found) or "none"
        return {
            "refused": f"there is no connector {', '.join(unknown)} (existing connectors: {there})"
        }
    for name in names:
        path = path_of(name)
        if step == "restart":
            rest("POST", f"{path}/restart?includeTasks=true")
        else:
            rest("PUT", f"{path}/{step}")
    return {}


def main(question: Question, step: str, holder: str = "") -> None:
    said = json.loads(sys.stdin.read() or "{}")
    secrets = said.get("secrets", {})
    hidden = [
        *(text for item in secrets.values() for text in item.values()),
        *kept_secrets(question.secrets),
    ]
    wanted = Wanted(said.get("connectors", {}), said.get("complete", False), said.get("places", {}))
    try:
        rest = Rest(question)
        if step == "compare":
            answer: object = compare(rest, wanted, secrets, said.get("unjudged", ()))
        elif step == "look":
            found = seen(rest("GET", _ALL))
            answer = {"connectors": told_of(found, rest.living())}
        elif step == "verify":
            found = seen(rest("GET", _ALL))
            answer = {
                "connectors": len(found),
                "properties": sum(len(item.config) for item in found.values()),
                "deviations": deviations(rest, wanted),
                "clear": in_clear(rest, kept_secrets(question.secrets)),
            }
        elif step == "change":
            change(rest, wanted, holder)
            return
        else:
            answer = command(rest, step, said["names"])
    except (OSError, Refused) as error:
        if step == "change":
            sys.exit(masked(f"connectors are not as declared yet: {error}", hidden))
        answer = {"problem": f"Kafka Connect: {error}"}
    except SystemExit as problem:
        sys.exit(masked(str(problem), hidden))
    print(printable(answer, hidden))


if __name__ == "__main__":
    main(asked(sys.argv[1]), *sys.argv[2:])
