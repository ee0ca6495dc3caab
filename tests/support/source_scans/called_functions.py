"""Prints each function that strongbox calls on hosts.

It runs in a process of its own, as importing all callers makes pyinfra patch the standard library.
"""

import ast
from importlib import import_module
from pathlib import Path

import pyinfra_cli  # noqa: F401

import strongbox

PACKAGE = Path(strongbox.__file__).parent
CALLERS = {"host_call", "make_probe_query", "HostCall", "Probe"}


def find_called_functions():
    """Return the host functions that the source passes to one of `CALLERS`.

    If a module passes a variable instead, every host function that the module uses as an argument
    of any call is included.
    """
    found = set()
    for path in PACKAGE.rglob("*.py"):
        source = path.read_text()
        if not any(f"{caller}(" in source for caller in CALLERS):
            continue
        name = ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts)
        namespace = vars(import_module(name.removesuffix(".__init__")))
        calls = [it for it in ast.walk(ast.parse(source)) if isinstance(it, ast.Call)]
        firsts = [it.args[0] for it in calls if it.args and getattr(it.func, "id", "") in CALLERS]
        if any(ast.unparse(it).partition(".")[0] not in namespace for it in firsts):
            firsts += [argument for call in calls for argument in call.args]
        for node in firsts:
            first, *rest = ast.unparse(node).split(".")
            value = namespace.get(first)
            for attribute in rest:
                value = getattr(value, attribute, None)
            if ".host." in getattr(value, "__module__", "") and hasattr(value, "__code__"):
                found.add(f"{value.__module__}:{value.__name__}")
    return sorted(found)


if __name__ == "__main__":
    print(*find_called_functions())
