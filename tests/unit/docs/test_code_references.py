"""The developer pages name only paths and Python names that exist."""

import ast
import re
from pathlib import Path

import pytest

from strongbox.wiring import get_host_context
from tests.support.engine.settings import cluster

PROJECT = Path(__file__).resolve().parents[3]
API_PAGE = PROJECT / "docs/python-api.md"
# The folders that a path in a page can be relative to. "roles/*" is any role.
BASES = (
    "",
    "strongbox/",
    "strongbox/roles/*/",
    "strongbox/custody/",
    "strongbox/workflows/verify/",
    "tests/machine/",
)
CLUSTER_FILES = [
    PROJECT / "config.py",
    *sorted(PROJECT.glob("deploys/*.py")),
    *sorted(PROJECT.glob("inventories/*.py")),
]


def path_exists(path):
    pattern = re.sub(r"ROLE|NAME", "*", path)
    return any(any(PROJECT.glob(base + pattern)) for base in BASES)


def read_public_api():
    """Return the names in the page's tables, by module."""
    rows = re.findall(r"^\| `(strongbox[\w.]*)` \|([^|]*)\|", API_PAGE.read_text(), re.MULTILINE)
    assert rows
    assert len(rows) == len(dict(rows)), "a module has two rows"
    return {module: re.findall(r"`([^`]+)`", names) for module, names in rows}


def parse_module(module):
    """Return a module's top-level statements; none if no file has that path."""
    path = PROJECT.joinpath(*module.split("."))
    for file in (path.with_suffix(".py"), path / "__init__.py"):
        if file.is_file():
            return ast.parse(file.read_text()).body
    return []


def is_defined(module, name):
    """Return whether a module defines a name, or re-exports it as ``import NAME as NAME``."""
    if module == "strongbox.deploys":  # loads each function from the module of the same name
        module = f"{module}.{name}"
    if module == "strongbox.wiring":  # loads its names on use
        module = f"{module}.host_context"
    for node in parse_module(module):
        if isinstance(node, ast.FunctionDef | ast.ClassDef) and node.name == name:
            return True
        if isinstance(node, ast.Assign | ast.AnnAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                if name in (getattr(item, "id", "") for item in getattr(target, "elts", [target])):
                    return True
        if isinstance(node, ast.ImportFrom) and any(
            alias.name == alias.asname == name for alias in node.names
        ):
            return is_defined(node.module, name)
    return False


def find_unlisted_imports(source):
    """Return the module-level strongbox imports of a source that the page does not list.

    Of an imported module, the names that the source uses must be listed too.
    """
    api = read_public_api()
    listed = {*api, *(f"{module}.{name}" for module, names in api.items() for name in names)}
    tree = ast.parse(source)
    imported = {}
    for node in tree.body:
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            imported |= {alias.asname or alias.name: prefix + alias.name for alias in node.names}
    used = {path for path in imported.values() if path.split(".")[0] == "strongbox"}
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and imported.get(ast.unparse(node.value)) in api:
            used.add(f"{imported[ast.unparse(node.value)]}.{node.attr}")
    return used - listed


@pytest.mark.parametrize("page", ["ARCHITECTURE.md", "EXTENDING.md", "docs/python-api.md"])
def test_source_paths_exist(page):
    paths = re.findall(r"`([\w./]+(?:\.py|/))`", (PROJECT / page).read_text())
    assert paths
    assert [path for path in paths if not path_exists(path)] == []


def test_public_names_are_defined_under_their_current_names():
    api = read_public_api()
    assert all(api.values())
    listed = [(module, name) for module, names in api.items() for name in names]
    assert [item for item in listed if not is_defined(*item)] == []


@pytest.mark.parametrize("path", CLUSTER_FILES, ids=lambda path: str(path.relative_to(PROJECT)))
def test_a_cluster_folder_imports_only_public_names(path):
    assert find_unlisted_imports(path.read_text()) == set()


def test_the_example_imports_only_public_names():
    (example,) = re.findall(r"```python\n(.*?)```", API_PAGE.read_text(), re.DOTALL)
    assert find_unlisted_imports(example) == set()


def test_stale_references_are_noticed():
    assert not path_exists("roles/ROLE/part.py")
    assert not path_exists("declared/")
    assert not is_defined("strongbox.wiring", "HostSite")
    assert not is_defined("strongbox.site", "get_host_context")
    source = "from strongbox.runtime import run_reporter, preflight\npreflight.other()"
    assert find_unlisted_imports(source) == {
        "strongbox.runtime.run_reporter",
        "strongbox.runtime.preflight.other",
    }


def test_listed_attributes_exist():
    declared = cluster()
    objects = {"Cluster": declared, "HostContext": get_host_context(declared, "kafka1")}
    listed = re.findall(r"`(Cluster|HostContext)\.(\w+)`", API_PAGE.read_text())
    assert len(listed) == 10
    assert [item for item in listed if item[1] not in dir(objects[item[0]])] == []
