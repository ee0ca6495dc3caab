"""The strings in a Python module's source."""

import ast
from dataclasses import dataclass
from functools import cache


@dataclass(frozen=True)
class StringLiteral:
    """A string or f-string. *parts* has None for each value that an f-string computes."""

    parts: tuple[str | None, ...]
    is_docstring: bool = False

    def render(self, value):
        """Return the text, with *value* in place of each computed one."""
        return "".join(value if it is None else it for it in self.parts)


@cache
def list_string_literals(source):
    found, pending = [], [ast.parse(source)]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Constant):
            if isinstance(node.value, str):
                found.append(StringLiteral((node.value,)))
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            found.append(StringLiteral((str(node.value.value),), is_docstring=True))
        elif isinstance(node, ast.JoinedStr):
            parts = (it.value if isinstance(it, ast.Constant) else None for it in node.values)
            found.append(StringLiteral(tuple(parts)))
            pending += (it for it in node.values if not isinstance(it, ast.Constant))
        elif not isinstance(node, ast.Name):
            pending += ast.iter_child_nodes(node)
    return tuple(found)
