"""Bundles a module and the project code that it uses into one script, to run on another machine.

Such a program may use the standard library, and the definitions of project modules that keep to the
same rule. All share one namespace, so no two of those modules may use a name for different things.
"""

from __future__ import annotations

import ast
import hashlib
from functools import cache
from pathlib import Path
from typing import NamedTuple

from strongbox.operator_io.disk_cache import load_or_compute

_PROJECT = Path(__file__).parents[2]
# Each import's module and names; and the fields of each other `_Statement`.
_ParsedModule = tuple[list[tuple[str, list[str]]], list[tuple[str, frozenset[str], frozenset[str]]]]


class _Statement(NamedTuple):
    """A top-level statement of a module, with the comment above it and the names it defines and
    uses.
    """

    text: str
    defines: frozenset[str]
    uses: frozenset[str]
    imports: bool = False


@cache
def bundle_program(path: Path, also: frozenset[str] = frozenset()) -> str:
    """Return a module's source as a self-contained script.

    :param also: names of `list_available_names` to include, even if only annotations use them.
    """
    docstring, *own = _split_statements(path)
    return _bundle(docstring, own, _imported_statements(path), also)


@cache
def bundle_definitions(path: Path, names: frozenset[str]) -> str:
    """Return a script with only these names of a module and what they use."""
    if not path.is_relative_to(_PROJECT / "strongbox"):  # it may rely on side effects of loading
        return bundle_program(path, names)
    docstring, *own = _split_statements(path)
    return _bundle(docstring, [], [*_imported_statements(path), *own], names)


def _bundle(
    docstring: _Statement, own: list[_Statement], others: list[_Statement], also: frozenset[str]
) -> str:
    """Return a script of all of *own*, and those of *others* that they or the names *also* need."""
    used_names = also.union(*(statement.uses for statement in own))
    while (
        more := used_names.union(
            *(statement.uses for statement in others if statement.defines & used_names)
        )
        - used_names
    ):
        used_names |= more
    included = [statement for statement in others if statement.defines & used_names]
    imports = sorted({statement.text for statement in included if statement.imports})
    rest = [statement.text for statement in (*included, *own) if not statement.imports]
    return "".join([docstring.text, "\nfrom __future__ import annotations\n\n", *imports, *rest])


@cache
def list_available_names(path: Path) -> frozenset[str]:
    """Return the names that a module or the project modules that it imports from define."""
    statements = (*_split_statements(path), *_imported_statements(path))
    return frozenset[str]().union(*(item.defines for item in statements if not item.imports))


@cache
def _imported_statements(path: Path) -> list[_Statement]:
    """Return a module's imports, and all statements of the project modules that it imports from."""
    statements: dict[_Statement, None] = {}
    for module, names in _parse(path)[0]:
        if module.startswith("strongbox."):
            source = _PROJECT / f"{module.replace('.', '/')}.py"
            statements |= dict.fromkeys(
                (*_imported_statements(source), *_split_statements(source)[1:])
            )
        elif module != "__future__":
            for name in names:
                text = f"from {module} import {name}\n" if module else f"import {name}\n"
                statements[_Statement(text, frozenset({name}), frozenset(), imports=True)] = None
    return [*statements]


def _walk_without_annotations(node: ast.AST) -> list[ast.AST]:
    """Return a node and its descendants, except annotations.

    No program needs names that only annotations use, and an older Python could not define them all.
    """
    nodes = [node]
    for parent in nodes:  # the list grows, which is much faster than nested generators
        for name in parent._fields:
            if name not in ("annotation", "returns", "ctx"):
                value = getattr(parent, name, None)
                if isinstance(value, list):
                    nodes += [item for item in value if isinstance(item, ast.AST)]
                elif isinstance(value, ast.AST):
                    nodes.append(value)
    return nodes


@cache
def _split_statements(path: Path) -> list[_Statement]:
    """Return a module's top-level statements without its imports. The first is its docstring."""
    return [_Statement(*fields) for fields in _parse(path)[1]]


@cache
def _parse(path: Path) -> _ParsedModule:
    text = path.read_text()
    inputs = (text, _hash_own_source())
    return load_or_compute(f"module {path.parts[-3:]}", inputs, lambda: _parse_source(text))


@cache
def _hash_own_source() -> str:
    return hashlib.sha256(Path(__file__).read_bytes()).hexdigest()


def _parse_source(text: str) -> _ParsedModule:
    lines, imports, statements, end = text.splitlines(keepends=True), [], [], 0
    for node in ast.parse(text).body:
        begin, end = end, node.end_lineno or 0
        if isinstance(node, ast.Import | ast.ImportFrom):
            imports.append((getattr(node, "module", None) or "", [it.name for it in node.names]))
            continue
        names = [item for item in _walk_without_annotations(node) if isinstance(item, ast.Name)]
        defined = {item.id for item in names if isinstance(item.ctx, ast.Store)}
        if isinstance(node, ast.ClassDef | ast.FunctionDef):
            defined = {node.name}
        statements.append(
            ("".join(lines[begin:end]), frozenset(defined), frozenset(item.id for item in names))
        )
    return imports, statements
