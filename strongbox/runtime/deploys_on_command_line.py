"""Determines which deploys a pyinfra command line runs.

A deploy can be given by module name (``strongbox.deploys.site``), as a file that calls it, as in a
cluster's folder, or as a copy of its code.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from pathlib import Path

PACKAGE = "strongbox.deploys"
#: A copy of a deploy's code uses both of these names, and no other deploy does. The second pair
#: is the same names in earlier releases.
_IDENTIFYING_NAMES = {
    "prove": (("build_crash_test_brokers", "crash_test_and_verify"), ("crashing", "prove")),
    "rotate_certs": (("build_rotation_hosts", "plan_cert_rotation"), ("fleet", "outlook")),
    "unlock": (("start_stopped", "unlock_volumes"), ("start_down", "unlock")),
    "verify": (("begin_read_only_run", "verify_cluster"), ("begin_looking", "verify")),
}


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
    """Return the names of the strongbox deploys that a Python file calls or is a copy of."""
    try:
        tree = ast.parse(Path(path).read_bytes())
    except (OSError, SyntaxError, ValueError):
        return []  # pyinfra reports the error
    imported = set(_list_imported_names(tree))
    if not any(name.partition(".")[0] in ("strongbox", "roles") for name in imported):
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
    # A copy may mix both spellings.
    copied = {
        deploy
        for deploy, (current, former) in _IDENTIFYING_NAMES.items()
        if all(identifiers & {*spellings} for spellings in zip(current, former, strict=True))
    }
    return sorted(called | copied)


def _list_imported_names(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{item.name}" for item in node.names)
        elif isinstance(node, ast.Import):
            yield from (item.name for item in node.names)
