"""What a host tells a verification: one remote command for itself, one for the others' ports."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError
from pyinfra.api.command import QuoteString, StringCommand
from typing_extensions import TypedDict, override

from strongbox.roles.common import programs
from strongbox.roles.common.archive import SOFTWARE, record
from strongbox.roles.common.facts import END, Fact
from strongbox.roles.common.plan import ManagedDirectory
from strongbox.roles.evidence import broker_checks
from strongbox.roles.evidence.judge import Target
from strongbox.roles.evidence.model import CouldNotLook, Expected

_PROBES = Path(__file__).parent / "probes"
_AS_DECLARED = (
    "unit", "user", "java", "software", "roots", "folders", "guard", "command", "stores",
)  # fmt: skip


class _Seen(TypedDict):
    """What a report needs of `probes/look.py`; the checks say themselves what they lack."""

    versions: dict[str, str]


class _Asked(TypedDict):
    """The same of `probes/ask.py`."""

    answers: list[dict[str, Any]]


_SAID: dict[str, TypeAdapter[Any]] = {"look": TypeAdapter(_Seen), "ask": TypeAdapter(_Asked)}


def understood(program: str, said: Mapping[str, Any], answers: int = 0) -> Mapping[str, Any]:
    """What a program of ``probes/`` said, if it can be that: a host can say anything.

    :param answers: how many ports ``ask`` was to ask.
    :raises CouldNotLook: when it cannot.
    """
    try:
        _SAID[program].validate_python(said, strict=True)
    except ValidationError as error:
        problem = error.errors()[0]
        where = ".".join(map(str, problem["loc"]))
        raise CouldNotLook(
            f"the host's response is invalid: {where}: {problem['msg']}; run again, and if it "
            "persists, report it as a bug in strongbox"
        ) from None
    if program == "ask" and len(said["answers"]) != answers:
        raise CouldNotLook(
            f"the host reported on {len(said['answers'])} ports instead of {answers}; run again, "
            "and if it persists, report it as a bug in strongbox"
        )
    return said


def question(declared: Expected) -> dict[str, Any]:
    """What `probes/look.py` is asked."""
    user = declared.user
    service = {"users": [user], "groups": [user], "closed": 0o077}
    return {
        **{name: getattr(declared, name) for name in _AS_DECLARED},
        "paths": [item.path for item in declared.managed],
        "kafka": broker_checks.talks(declared),
        "zookeeper": broker_checks.zookeeper(declared),
        # What the service writes to is its own, as `roles.hardening` has it.
        "trees": {
            **{
                root: {"users": ["root", user], "groups": ["root", user], "closed": 0o007}
                for root in declared.roots
            },
            **{
                item.path: {**service, "closed": 0o777 & ~int(item.mode, 8)}
                for item in declared.managed
                if isinstance(item, ManagedDirectory) and item.owner == user
            },
            # What the process prints goes through a pipe there.
            f"/run/strongbox-{declared.unit}": {**service, "pipes": True},
            "/etc/strongbox": {"users": ["root"], "groups": ["root", user], "closed": 0o022},
            SOFTWARE: {"users": ["root"], "groups": ["root"], "closed": 0o022},
        },
        "installed": {folder: record(folder) for folder in declared.installed},
    }


def ports(declared: Expected, targets: Sequence[Target]) -> dict[str, Any]:
    """What `probes/ask.py` is asked."""
    return {
        "identities": {name: asdict(item) for name, item in declared.identities.items()},
        "targets": [asdict(item) for item in targets],
    }


class Probe(Fact[Mapping[str, Any]]):
    """What a program of ``probes/`` prints; it changes nothing on the host.

    Its question is the fact's `_stdin`: of many hosts it is too long for a command.
    """

    @override
    def command(self, program: str) -> StringCommand:
        text = programs.program(_PROBES / f"{program}.py")
        # Whatever goes wrong there is an answer too.
        return StringCommand("python3 -I -c", QuoteString(text), "2>&1; echo", END)

    def read(self, lines: list[str]) -> Mapping[str, Any] | None:
        if not lines:
            return None
        try:
            said = json.loads(lines[-1])
        except ValueError:
            said = None
        return said if isinstance(said, dict) else {"error": lines[-1][:300]}
