"""No module, setting, command, flag, check ID or alert of a release may disappear."""

import ast
import json
import os
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from strongbox.cli import drift_check, main, reference_pages
from strongbox.compat import former_members, former_names
from strongbox.compat.former_names import MODULES
from strongbox.engine import operations
from strongbox.engine.host_role import HostRole
from strongbox.roles.redaction.rules import RedactionRule
from strongbox.wiring.verification_inputs import list_all_checks
from tests.support.execution.preloaded import run_preloaded

PROJECT = Path(__file__).parents[3]
RELEASED = PROJECT / "tests/data/released"
NAMES = {
    path: former_names.NAMES.get(path, {}) | former_members.MEMBERS.get(path, {})
    for path in (*former_names.NAMES, *former_members.MEMBERS)
}
# Runs in a subprocess, because pyinfra monkey-patches the standard library.
IMPORT = """
import sys
import pyinfra_cli
from importlib import import_module
from inspect import ismodule

def has(module, path):
    name, _, member = path.partition(".")
    if not hasattr(module, name):
        return False
    if (owner := getattr(module, name)) is None:
        return False
    # An import binds a submodule in its package, where it could hide that a name is gone.
    if ismodule(owner) and owner.__name__ == f"{module.__name__}.{name}":
        return False
    # A property may have become a field.
    return not member or hasattr(owner, member) or member in owner.__annotations__

for line in sys.stdin:
    module, *names = line.split()
    try:
        found = import_module(module)
    except ImportError as error:
        print(module, error)
        continue
    missing = [name for name in names if not has(found, name)]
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
    return run_preloaded(IMPORT, stdin="\n".join(lines))


def test_each_module_can_be_imported():
    """In a new process, so that former paths also lead to modules that are not loaded yet."""
    # Importing a __main__ would run it.
    modules = sorted(name for name in released("module") if not name.endswith("__main__"))
    result = subprocess.run(
        [sys.executable, "-W", "error", "-c", IMPORT],
        cwd=PROJECT, input="\n".join(modules), capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.stdout + result.stderr == ""


@pytest.mark.parametrize("file", ["names.txt", "names-8726355.txt"])
def test_released_modules_still_have_their_released_names(file):
    assert not_importable((RELEASED / file).read_text().splitlines()) == ""


def test_import_check_detects_a_missing_module_or_class_member():
    lines = ["strongbox.site HostSite.nothing nothing", "strongbox.site.nothing"]
    assert not_importable(["strongbox.wiring access", *lines]).splitlines() == [
        "strongbox.wiring strongbox.wiring access",
        "strongbox.site strongbox.wiring HostSite.nothing nothing",
        "strongbox.site.nothing No module named 'strongbox.site.nothing'",
    ]


def test_each_entry_of_the_former_names_table_resolves():
    lines = [f"strongbox.{path}" for path in MODULES]
    lines += [" ".join((f"strongbox.{path}", *names)) for path, names in NAMES.items()]
    assert not_importable(lines) == ""


def test_no_former_name_is_in_use_again():
    """Code that imports the former name would silently get a different object."""
    sources = {
        ".".join(path.relative_to(PROJECT / "strongbox").with_suffix("").parts).removesuffix(
            ".__init__"
        ): path
        for path in (PROJECT / "strongbox").rglob("*.py")
    }
    assert sources.keys() & MODULES.keys() == set()
    for module, former in NAMES.items():
        assert {*bound_names(ast.parse(sources[module].read_text()))} & former.keys() == set()


def bound_names(scope):
    for node in scope.body:
        if isinstance(node, ast.ImportFrom):
            yield from (alias.asname or alias.name for alias in node.names)
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            if not node.value and ast.unparse(node.annotation).startswith("ClassVar"):
                continue  # only the type of a member that the table sets
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                yield from (it.id for it in ast.walk(target) if isinstance(it, ast.Name))
        elif isinstance(node, ast.FunctionDef | ast.ClassDef):
            yield node.name
            if isinstance(node, ast.ClassDef):
                yield from (f"{node.name}.{name}" for name in bound_names(node))


def test_a_former_name_is_the_current_object():
    from strongbox.roles.common.operations import once
    from strongbox.running import drift

    from strongbox.roles.common import operations as former_module
    from strongbox.roles.tls.operations import once as imported_there

    assert former_module is operations
    assert once is imported_there is operations.once_per_run
    assert drift is drift_check


def test_a_wildcard_import_has_former_and_current_names():
    imported = {}
    exec("from strongbox.roles.common.operations import *", imported)
    assert imported["once"] is imported["once_per_run"] is operations.once_per_run


def test_custom_role_with_former_attribute_names_still_provides_its_checks():
    class Own(HostRole):
        claims = ("a check",)

        @property
        def obstacles(self):
            return ("a precheck",)

    role = Own(None)
    assert (role.role_checks, role.prechecks) == (("a check",), ("a precheck",))


def test_former_method_name_calls_a_subclass_override_of_the_current_name():
    class Own(RedactionRule):
        def validate_against_examples(self):
            return "overridden"

    assert Own(name="a", pattern="b", hides=(), spares=()).problem() == "overridden"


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
        key for row in reference_pages.list_setting_rows() for key in (row.key, *row.former)
    ),
    "command": lambda: (path for path, _ in commands()),
    "flag": flags,
    "check": lambda: (check.id for check in list_all_checks()),
    "alert": alerts,
}


@pytest.mark.parametrize("kind", PRESENT)
def test_released_settings_commands_flags_checks_and_alerts_still_exist(kind):
    assert released(kind) - {*PRESENT[kind]()} == set()


def run_module(name, *arguments, stdin=""):
    return subprocess.run(
        [sys.executable, "-m", name, *arguments],
        cwd=PROJECT, input=stdin, capture_output=True, text=True, check=False,
    )  # fmt: skip


@pytest.mark.parametrize("former", ["strongbox.roles.tls.check_client", "roles.tls.check_client"])
def test_a_program_runs_by_its_former_path(former):
    done = run_module(former, "/absent.properties")
    current = run_module(
        "strongbox.roles.clients.standalone.check_connection", "/absent.properties"
    )
    assert "/absent.properties" in current.stdout + current.stderr
    assert (done.returncode, done.stdout, done.stderr) == (
        current.returncode, current.stdout, current.stderr
    )  # fmt: skip


@pytest.mark.skipif(os.geteuid() != 0, reason="the self-test writes to a folder of root")
def test_a_module_that_is_no_longer_a_program_still_runs():
    done = run_module("strongbox.roles.volumes.host.keys", "keys-look", "/dev/absent")
    assert json.loads(done.stdout)["/dev/absent"]["there"] is False
    done = run_module("strongbox.roles.evidence.host.cipher_suites", stdin='{"ports": []}')
    assert json.loads(done.stdout) == {"ports": []}
    trials = '[{"what": "a trial", "fix": "fix it", "script": "false"}]'
    done = run_module("strongbox.roles.common.host.os_feature_trials", stdin=trials)
    assert done.returncode == 1 and "a trial" in done.stderr


def test_module_imported_through_a_former_package_name_keeps_its_current_name():
    assert import_module("strongbox.site.host_context").__name__ == "strongbox.wiring.host_context"
