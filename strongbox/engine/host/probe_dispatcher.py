"""Runs probes on a host: loads the modules it is sent, calls each function, prints each result.

Runs on hosts, as root: ``python3 -I -c THIS FUNCTION…``, see `engine.probes`. The functions'
arguments and the modules' source come on stdin, in JSON. Each module gets its own namespace, and
each result is one line.
"""

from __future__ import annotations

import json
import os
import sys
from dataclasses import is_dataclass
from enum import Enum
from types import ModuleType
from typing import Any


def to_json_value(value: Any) -> Any:
    """Convert a dataclass, enum or iterable into a type that JSON can encode, one level deep."""
    if is_dataclass(value):
        return vars(value)
    return value.value if isinstance(value, Enum) else list(value)


def call_probe(function: str, arguments: list[Any]) -> str:
    """Call a probe's function, and return its result or its error as a line of JSON."""
    module, _, name = function.rpartition(".")
    try:
        return json.dumps(
            {"answer": getattr(sys.modules[module], name)(*arguments)}, default=to_json_value
        )
    except Exception as error:
        # One failed probe must not hide the results of the others.
        return json.dumps({"problem": f"{type(error).__name__}: {error}"})


if __name__ == "__main__":
    os.environ["LC_ALL"] = "C"
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    sent = json.load(sys.stdin)
    for name, text in sent["modules"].items():
        module = sys.modules[name] = ModuleType(name)
        exec(compile(text, name, "exec"), vars(module))  # noqa: S102
    for line in map(call_probe, sys.argv[1:], sent["arguments"]):
        print(line)
