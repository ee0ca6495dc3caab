"""The host's end of `engine.host_calls`: loads the code it is sent, and calls the functions.

Runs on hosts, as root. It reads two lines of JSON: the source of each module, then the calls. Each
module gets its own namespace, and each result is one line. Over SSH, `tls_tunnel` runs it.
"""

from __future__ import annotations

import base64
import gc
import json
import os
import sys
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import partial
from types import ModuleType
from typing import Any

END = "--end--"


def to_json_value(value: Any) -> Any:
    """Convert a dataclass, enum, bytes or iterable into a type that JSON has, one level deep."""
    if is_dataclass(value):
        return {item.name: getattr(value, item.name) for item in fields(value)}
    if isinstance(value, bytes):
        return {"$bytes": base64.b64encode(value).decode()}
    return value.value if isinstance(value, Enum) else list(value)


def decode_argument(namespace: dict[str, Any], tagged: dict[str, Any]) -> Any:
    """Rebuild a value from a JSON object of `engine.call_codec.encode_argument`."""
    ((kind, content),) = tagged.items()
    if kind == "bytes":
        return base64.b64decode(content)
    if kind == "object":
        return namespace[content[0]](**content[1])
    if kind == "enum":
        return namespace[content[0]](content[1])
    return {"dict": dict, "tuple": tuple, "set": set, "frozenset": frozenset}[kind](content)


def call_probe(function: str, arguments: list[Any]) -> str:
    """Call a function of a loaded module, and return its result or its error as a line of JSON."""
    module, _, name = function.rpartition(".")
    try:
        return json.dumps(
            {"answer": getattr(sys.modules[module], name)(*arguments)}, default=to_json_value
        )
    except (Exception, SystemExit) as error:
        # One failed call must not hide the results of the others.
        kind = type(error).__name__
        is_explained = any(base.__name__ == "CallError" for base in type(error).__mro__)
        return json.dumps(
            {"problem": str(error) if is_explained else f"{kind}: {error}", "kind": kind}
        )


def answer_calls(sources: bytes, calls: bytes) -> bytes:
    """Load the modules, make the calls, and return the reply.

    The standard streams become /dev/null before the first call, so that a function or its child
    processes cannot print into a session recording.
    """
    os.environ["LC_ALL"] = "C"
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    for name, text in json.loads(sources).items():
        module = sys.modules[name] = ModuleType(name)
        exec(compile(text, name, "exec"), vars(module))  # noqa: S102
    gc.freeze()  # or Python would search all loaded code for garbage as it exits
    for number in (0, 1, 2):
        os.dup2(os.open(os.devnull, os.O_RDWR), number)
    lines = []
    for function, arguments in json.loads(calls):
        decode = partial(decode_argument, vars(sys.modules[function.rpartition(".")[0]]))
        lines.append(call_probe(function, json.loads(arguments, object_hook=decode)))
    return "".join(f"{line}\n" for line in (*lines, END)).encode()


if __name__ == "__main__":
    with os.fdopen(os.dup(1), "wb") as reply:
        reply.write(answer_calls(sys.stdin.buffer.readline(), sys.stdin.buffer.readline()))
