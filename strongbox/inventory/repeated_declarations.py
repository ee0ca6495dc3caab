"""Finds what Python or pyinfra silently discards from one inventory or group_data file. Pure.

It reads the source, as the discarded values no longer exist once the file has run. Messages show
names and lines, but no values: one may be a secret that was pasted by mistake.
"""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress

from strongbox.operator_io.text import abbreviate

#: The settings that declare things by name. Replacing an entry drops all that it had.
CATALOGUES = (
    "access_acls", "access_quotas", "access_acls", "access_topics", "connectors",
    "kafka_listeners", "kafka_users", "messages_topics",
)  # fmt: skip
# The line and the value of each entry of a dictionary, by key.
_Entries = dict[object, tuple[int, ast.expr]]


def find_repeated_declarations(tree: ast.Module, overridden: Collection[str] = ()) -> list[str]:
    """Return a warning for each key or variable whose value a later one in the file discards.

    :param overridden: the settings that no host takes from this file.
    """
    return [
        *_find_repeated_keys(tree),
        *_find_reassignments(tree, {"_", *overridden}),
        *_find_replaced_entries(tree),
    ]


def find_imported_settings(tree: ast.Module, settings: Collection[str]) -> list[str]:
    """Return a warning for each setting that a group_data file imports, as pyinfra ignores it."""
    names = [it for it in ast.walk(tree) if isinstance(it, ast.Name)]
    if any(it.id == "__all__" for it in names):  # it lists what pyinfra takes
        return []
    helpers = {it.id for it in names} - {it.id for it in names if isinstance(it.ctx, ast.Store)}
    return [
        f"line {statement.lineno}: {name} is ignored, as it is an imported name: import it "
        f"`as _{name}`, and write {name} = _{name}"
        for statement in tree.body
        if isinstance(statement, ast.ImportFrom)
        for name in (it.asname or it.name for it in statement.names)
        if name in settings and name not in helpers
    ]


def list_dropped(former: object, latter: object) -> list[str]:
    """Return the paths of the keys that *latter* lacks, and of the lists from which it drops items.

    A value that only changes is not listed.
    """
    if not (isinstance(former, Mapping) and isinstance(latter, Mapping)):
        return []
    paths = []
    for key, value in former.items():
        name = repr(key)[:60]
        if key not in latter:
            paths.append(name)
        elif isinstance(value, list | tuple) and isinstance(latter[key], list | tuple):
            if any(item not in latter[key] for item in value):
                paths.append(f"part of {name}")
        else:
            paths += [f"{path} of {name}" for path in list_dropped(value, latter[key])]
    return paths


def _find_repeated_keys(tree: ast.Module) -> Iterator[str]:
    for statement in tree.body:
        names = _list_assigned_names(statement)
        owner = f" in {names[0]}" if names else ""
        for node in ast.walk(statement):
            if not isinstance(node, ast.Dict):
                continue
            seen: _Entries = {}
            for key, value in zip(node.keys, node.values, strict=True):
                # A call may return another key each time.
                if key is None or any(isinstance(it, ast.Call) for it in ast.walk(key)):
                    continue
                identity = _identify_key(key)
                line, former = seen.get(identity, (0, value))
                if not _is_same(former, value):
                    yield (
                        f"{_format_lines(line, key.lineno)}: the key {ast.unparse(key)[:80]} is "
                        f"repeated{owner}, so its earlier value is ignored: merge the two entries"
                    )
                seen[identity] = key.lineno, value


def _find_reassignments(tree: ast.Module, ignored: Collection[str]) -> Iterator[str]:
    """Yield a warning for each variable that is assigned again before anything has used it.

    An assignment under a condition is a deliberate override, and so is one after ``del``.
    """
    unused: dict[str, tuple[int, ast.expr]] = {}
    for statement in tree.body:
        extended, _ = _split_extension(statement)
        names, value = _list_assigned_names(statement), _get_assigned_value(statement)
        for node in ast.walk(value if names and value else statement):
            if not isinstance(node, ast.Name) or node.id == extended:
                continue
            unused.pop(node.id, None)
            if node.id in ("globals", "locals", "vars"):
                unused.clear()
        if value is None:
            continue
        for name in names:
            line, former = unused.get(name, (0, value))
            if name not in ignored and not _is_kept(former, value):
                yield (
                    f"{_format_lines(line, statement.lineno)}: {name} is assigned twice, so its "
                    "earlier value is ignored: keep one assignment, with all that you need"
                )
            unused[name] = statement.lineno, value


def _find_replaced_entries(tree: ast.Module) -> Iterator[str]:
    """Yield a warning for each topic, principal or the like that loses something in a merge."""
    known: dict[str, _Entries] = {}
    for statement in tree.body:
        extended, addition = _split_extension(statement)
        names, value = _list_assigned_names(statement), _get_assigned_value(statement)
        if addition is not None:
            names, value = [extended], ast.BinOp(ast.Name(extended), ast.BitOr(), addition)
        if not names or value is None:
            for node in ast.walk(statement):  # it may have changed them
                if isinstance(node, ast.Name):
                    known.pop(node.id, None)
            continue
        entries: _Entries = {}
        for part in _list_merged_parts(value, known):
            for key, (line, latter) in part.items():
                if key not in entries or names[0] not in CATALOGUES:
                    continue
                first, former = entries[key]
                if dropped := list_dropped(_evaluate(former), _evaluate(latter)):
                    yield (
                        f"{_format_lines(first, line)}: {repr(key)[:80]} is declared twice in "
                        f"{names[0]}, and loses {abbreviate(dropped)}: merge the two entries"
                    )
            entries |= part
        known |= dict.fromkeys(names, entries)


def _list_merged_parts(value: ast.expr, known: Mapping[str, _Entries]) -> list[_Entries]:
    """Return the dictionaries that ``a | b`` or ``{**a, **b}`` merges, as far as they are known."""
    match value:
        case ast.Name(id=name):
            return [known.get(name, {})]
        case ast.BinOp(left=left, op=ast.BitOr(), right=right):
            return _list_merged_parts(left, known) + _list_merged_parts(right, known)
        case ast.Dict(keys=keys, values=values):
            parts: list[_Entries] = [{}]
            for key, item in zip(keys, values, strict=True):
                if key is None:
                    parts += [*_list_merged_parts(item, known), {}]
                elif isinstance(key, ast.Constant):
                    parts[-1][key.value] = key.lineno, item
            return parts
    return []


def _split_extension(statement: ast.stmt) -> tuple[str, ast.expr | None]:
    """Return the variable to which a statement adds, and the addition; else ``("", None)``."""
    match statement:
        case ast.AugAssign(target=ast.Name(id=name), op=ast.BitOr() | ast.Add(), value=value):
            return name, value
        case ast.Expr(ast.Call(ast.Attribute(ast.Name(id=name), "update"), [value])):
            return name, value
        case ast.Assign([ast.Subscript(ast.Name(id=name), key)], value):
            return name, ast.Dict([key], [value])
    return "", None


def _list_assigned_names(statement: ast.stmt) -> list[str]:
    match statement:
        case ast.Assign(targets=targets):
            return [it.id for it in targets if isinstance(it, ast.Name)]
        case ast.AnnAssign(target=ast.Name(id=name), value=ast.expr()):
            return [name]
    return []


def _get_assigned_value(statement: ast.stmt) -> ast.expr | None:
    return statement.value if isinstance(statement, ast.Assign | ast.AnnAssign) else None


def _identify_key(key: ast.expr) -> object:
    return key.value if isinstance(key, ast.Constant) else (ast.dump(key),)


def _is_same(former: ast.expr, latter: ast.expr) -> bool:
    return former is latter or ast.dump(former) == ast.dump(latter)


def _is_kept(former: ast.expr, latter: ast.expr) -> bool:
    """Return whether a later value has all that an earlier one had."""
    if _is_same(former, latter):
        return True
    match _evaluate(former), _evaluate(latter):
        case dict(old), dict(new):
            return old.items() <= new.items()
        case list(old), list(new):
            return all(item in new for item in old)
    return False


def _evaluate(node: ast.expr) -> object:
    """Return the value of a literal. The source code stands for a value that is computed."""
    with suppress(ValueError, TypeError):
        return ast.literal_eval(node)
    if isinstance(node, ast.Dict):
        pairs = zip(node.keys, node.values, strict=True)
        known = {key.value: _evaluate(it) for key, it in pairs if isinstance(key, ast.Constant)}
        if len(known) == len(node.keys):
            return known
    return ast.unparse(node)


def _format_lines(first: int, second: int) -> str:
    return f"line {first}" if first == second else f"lines {first} and {second}"
