"""Determines which deploys a pyinfra command line runs.

A deploy can be given by module name (``strongbox.deploys.site``), or as a file that imports it, as
in a cluster's folder.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from importlib.util import find_spec, module_from_spec
from pathlib import Path

lazy from strongbox.engine.deploy_needs import SITE_NEEDS, DeployNeeds
lazy from strongbox.operator_io.limited_read import read_file

PACKAGE = "strongbox.deploys"


def load_deploy_needs(operations: Sequence[str]) -> list[DeployNeeds]:
    """Return the needs of each deploy that pyinfra's `operations` arguments run."""
    names = identify_deploys(operations)
    has_steps = any(names) and any(_has_own_steps(it) for it in operations if it.endswith(".py"))
    return [replace(_load_needs(name), name=name, has_own_steps=has_steps) for name in names]


def _has_own_steps(path: str) -> bool:
    """Return whether a file imports more than whole deploys and the standard library."""
    return not all(
        name.startswith(PACKAGE) or name.partition(".")[0] in sys.stdlib_module_names
        for name in _list_imported_names(_parse_file(path))
    )


def _parse_file(path: str) -> ast.AST:
    try:
        return ast.parse(read_file(Path(path)))
    except OSError, SyntaxError, ValueError:
        return ast.parse("")  # pyinfra reports the error


def _load_needs(name: str) -> DeployNeeds:
    spec = find_spec(f"{PACKAGE}.{name}") if name else None
    if spec is None or spec.loader is None:
        return SITE_NEEDS
    # Not an import, which would put the module in place of the package's function of that name.
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    needs: DeployNeeds = module.NEEDS
    return needs


def identify_deploys(operations: Sequence[str]) -> list[str]:
    """Return the names of the deploys in `strongbox.deploys` that pyinfra's `operations` arguments
    run.

    An empty string stands for an argument that is not recognised as one of them.
    """
    if not is_deploy_invocation(operations):
        return [""]
    if name := parse_deploy_name(operations):
        return [name]
    return [name for item in operations for name in _find_deploys_in_file(item) or [""]]


def is_deploy_invocation(operations: Sequence[str]) -> bool:
    """Return whether pyinfra's `operations` arguments are deploys, not a single command or fact."""
    files = bool(operations) and all(item.endswith(".py") for item in operations)
    return files or bool(parse_deploy_name(operations))


def parse_deploy_name(operations: Sequence[str]) -> str:
    """Return the name of the deploy that `operations` gives by module name, or an empty string.

    pyinfra also accepts a colon before the function's name.
    """
    name = operations[0].replace(":", ".") if operations else ""
    return name.removeprefix(f"{PACKAGE}.").partition(".")[0] if name.startswith(PACKAGE) else ""


def _find_deploys_in_file(path: str) -> list[str]:
    """Return the names of the strongbox deploys that a Python file calls."""
    tree = _parse_file(path)
    imported = set(_list_imported_names(tree))
    if not any(name.partition(".")[0] == "strongbox" for name in imported):
        return []
    identifiers = {name.rpartition(".")[2] for name in imported}
    identifiers |= {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute)}
    if PACKAGE in imported:  # the package itself is imported
        called = identifiers & {
            item.stem for item in (Path(__file__).parents[1] / "deploys").iterdir()
        }
    else:
        named = (name.removeprefix(f"{PACKAGE}.") for name in imported if name.startswith(PACKAGE))
        called = {name.partition(".")[0] for name in named}
    return sorted(called)


def _list_imported_names(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{item.name}" for item in node.names)
        elif isinstance(node, ast.Import):
            yield from (item.name for item in node.names)
