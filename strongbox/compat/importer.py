"""Names that released inventories and deploys import, and that are elsewhere now.

Former arguments are told to `strongbox.roles.common.former`. Both names of a module mean the same
one, so each of its classes is there once. `tests/unit/compat/test_released_calls.py` and
`test_released_names.py` have all that is promised.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

from strongbox.former_tables import GONE, HOMES, MOVED, RENAMED

# What services had of their own, and `Lifecycle` has for each.
_OPERATIONS = {"restart", "restart_at_once", "start", "take_over_stores"}
# Steps of services that others have taken over.
_DONE = {"install", "installed_principals", "refuse_left_out", "refuse_restarts"}


class Finder(MetaPathFinder, Loader):
    """Goes before what looks into folders, which would load the modules a second time."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in MOVED or _is_role(name, path):
            return ModuleSpec(name, self)
        if not re.fullmatch(r"strongbox\.roles\..*\.(deploy|operations)", name):
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Callable(name, spec.loader.path)
        return spec

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        found = import_module(MOVED.get(name, f"strongbox.{name}"))
        if not hasattr(found, "__path__"):  # a package's modules are imported as they are asked for
            vars(found)["__getattr__"] = partial(_moved_or_gone, found.__name__)
        # The import system hands out what is here afterwards.
        sys.modules[name] = found


class _Callable(SourceFileLoader):
    """Of modules whose functions deploys call, by former names too."""

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__getattr__"] = partial(_moved, module.__name__)
        super().exec_module(module)


def _moved(module: str, name: str) -> Any:
    if name.startswith("_"):  # Python itself asks for these
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    if new := RENAMED.get(f"{module}.{name}"):
        return resolve_name(new if ":" in new else f"{module}:{new}")
    lifecycle = import_module("strongbox.roles.common.lifecycle")
    for item in vars(import_module(module)).values():
        if isinstance(item, lifecycle.Lifecycle):
            if hasattr(item, name):
                return getattr(item, name)
            if name in _OPERATIONS:
                return partial(getattr(lifecycle, name), item)
            if name in _DONE:
                return lambda *_, **__: None
    for home in HOMES.get(module, ()):
        found = import_module(f"strongbox.roles.{home}")
        if hasattr(found, name):
            return getattr(found, name)
    raise AttributeError(f"module {module!r} has no attribute {name!r}")


def _moved_or_gone(module: str, name: str) -> Any:
    try:
        return _moved(module, name)
    except AttributeError:
        if name in GONE:
            return None
        raise


def _is_role(name: str, path: Sequence[str] | None) -> bool:
    parent = name.rpartition(".")[0]
    if parent == "roles":
        # An operator's own module of that name goes first.
        return not PathFinder.find_spec(name, path) and find_spec(f"strongbox.{name}") is not None
    return parent.startswith("roles.") and sys.modules[parent].__name__ != parent
