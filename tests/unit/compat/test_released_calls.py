"""The names that released deploys, inventories and settings import still exist.

Each public function in a role's deploy.py, operations.py and settings.py also accepts the arguments
that it was released with. If you change a function's arguments, decorate it with
`strongbox.compat_support.former_argument_names.accepts_former_args`.
"""

import subprocess
import sys
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from strongbox.compat_support.former_argument_names import (
    accepts_former_args,
    accepts_former_fields,
)

PROJECT = Path(__file__).parents[3]
RELEASED = PROJECT / "tests/data/released"
# Runs in a subprocess, because pyinfra monkey-patches the standard library.
LOOK = """
import ast, sys
import pyinfra_cli
from importlib import import_module
from inspect import signature
from pathlib import Path

from strongbox.site import HostSite

def called(function, *given, **named):
    bound = getattr(function, "__self__", None)
    inner = getattr(function, "func", getattr(function, "__func__", function))
    given = (*getattr(function, "args", [bound] if inner is not function else []), *given)
    if today := getattr(inner, "today", None):
        given, named = today(*given, **named)
    signature(inner).bind(*given, **named)

for line in Path(sys.argv[1], "calls.txt").read_text().splitlines():
    path, *arguments = line.split()
    module, _, name = path.rpartition(".")
    needed = [item for item in arguments if not item.endswith("=")]
    every = [item.strip("=") for item in arguments]
    try:
        function = getattr(import_module(module), name)
        assert getattr(import_module(f"strongbox.{module}"), name), "by today's name too"
        called(function, **dict.fromkeys(needed))
        called(function, **dict.fromkeys(every))
        if not hasattr(function, "_inner"):  # operations are called with names
            called(function, *needed)
            called(function, *every)
    except (AttributeError, TypeError) as error:
        print(line, error, sep=": ")

for path in Path(sys.argv[1]).rglob("*.py"):
    modules = {}
    for item in ast.walk(ast.parse(path.read_text())):
        if isinstance(item, ast.ImportFrom) and item.module.startswith(("roles", "strongbox")):
            for alias in item.names:
                exec(f"from {item.module} import {alias.name} as found", modules)
                modules[alias.asname or alias.name] = modules["found"]
    modules["here"] = HostSite
    for item in ast.walk(ast.parse(path.read_text())):
        if isinstance(item, ast.Attribute) and isinstance(item.value, ast.Name):
            of = modules.get(item.value.id)
            if of is not None and not hasattr(of, item.attr) and item.attr != "java":
                print(path, of, item.attr)

import roles.common.plan
import strongbox.roles.common.plan
assert roles.common.plan is strongbox.roles.common.plan, "each class is there once"
try:
    import roles.nothing
except ModuleNotFoundError as error:
    print(error)
"""


def test_released_imports_exist_and_accept_their_released_arguments():
    result = subprocess.run(
        [sys.executable, "-W", "error", "-c", LOOK, RELEASED],
        cwd=PROJECT, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.stderr == ""
    assert result.stdout == "No module named 'roles.nothing'\n"


@accepts_former_args("name", "hosts", "told", nodes="hosts")
def now(hosts, *, patience=0):
    return hosts, patience


@pytest.mark.parametrize(
    ("given", "named"),
    [
        ((1,), {"patience": 2}),
        ((), {"hosts": 1, "patience": 2}),
        ((), {"nodes": 1, "patience": 2}),
        (("kafka1", 1), {"patience": 2}),
        (("kafka1",), {"hosts": 1, "patience": 2}),
        (("kafka1", 1, "why"), {"patience": 2}),
        (("kafka1",), {"nodes": 1, "told": "why", "patience": 2}),
    ],
)
def test_former_argument_names_are_mapped_to_the_current_ones(given, named):
    assert now(*given, **named) == (1, 2)


def test_argument_that_no_release_had_raises_type_error():
    with pytest.raises(TypeError, match="others"):
        now(1, others=2)


def test_dataclass_field_can_be_replaced_by_its_former_name():
    @accepts_former_fields(wanted="desired")
    @dataclass(frozen=True)
    class Decision:
        desired: int

    assert replace(Decision(wanted=1), wanted=2) == Decision(desired=2)
