"""No module, setting, command, flag, check ID or alert of a release may disappear."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from strongbox.cli import main, reference
from strongbox.wiring.evidence import list_all_checks

PROJECT = Path(__file__).parents[3]
RELEASED = PROJECT / "tests/data/released"
# In a process of its own, as pyinfra replaces parts of Python.
IMPORT = """
import sys
import pyinfra_cli
from importlib import import_module

for line in sys.stdin:
    module, *names = line.split()
    try:
        found = import_module(module)
    except ImportError as error:
        print(module, error)
        continue
    missing = [name for name in names if not hasattr(found, name)]
    again = found if module == "roles" else import_module(found.__name__)
    if missing or again is not found:
        print(module, found.__name__, *missing)
"""


def released(kind):
    lines = (line.partition(" ") for line in (RELEASED / "interface.txt").read_text().splitlines())
    found = {name for of, _, name in lines if of == kind}
    assert found
    return found


def not_importable(lines):
    said = subprocess.run(
        [sys.executable, "-W", "error", "-c", IMPORT],
        cwd=PROJECT, input="\n".join(lines), capture_output=True, text=True, check=False,
    )  # fmt: skip
    return said.stdout + said.stderr


def test_each_module_can_be_imported():
    # Importing a __main__ would run it.
    modules = sorted(name for name in released("module") if not name.endswith("__main__"))
    assert not_importable(modules) == ""


def test_the_modules_of_the_first_release_have_their_names():
    assert not_importable((RELEASED / "names.txt").read_text().splitlines()) == ""


def commands(command=main, path="strongbox"):
    yield path, command
    for name, item in getattr(command, "commands", {}).items():
        yield from commands(item, f"{path} {name}")


def flags():
    for path, command in commands():
        for item in command.params:
            yield from (f"{path} {flag}" for flag in (*item.opts, *item.secondary_opts))


def alerts():
    rules = (PROJECT / "strongbox/roles/metrics/templates/rules.yml").read_text()
    return re.findall(r"- alert: (\w+)", rules)


PRESENT = {
    "setting": lambda: (
        key for row in reference.list_setting_rows() for key in (row.key, *row.former)
    ),
    "command": lambda: (path for path, _ in commands()),
    "flag": flags,
    "check": lambda: (check.id for check in list_all_checks()),
    "alert": alerts,
}


@pytest.mark.parametrize("kind", PRESENT)
def test_each_name_is_still_there(kind):
    assert released(kind) - {*PRESENT[kind]()} == set()
