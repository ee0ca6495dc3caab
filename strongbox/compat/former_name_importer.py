"""Resolves the module paths and names of earlier releases, by the table in `former_names`.

A former path and the current one are the same module object, so each class exists only once.
`former_argument_names` does the same for function arguments.
``tests/data/released`` lists what must resolve.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from pathlib import Path
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

from strongbox.compat.former_names import MODULES, NAMES, Target

_PREFIX = "strongbox."


class Finder(MetaPathFinder, Loader):
    """Imports modules by their former paths, and gives current modules their former names.

    It must precede the path finder, which would load ``roles.X`` as a second copy of
    ``strongbox.roles.X``.
    """

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not name.startswith(_PREFIX):
            return ModuleSpec(name, self) if _is_role_alias(name, path) else None
        if name.removeprefix(_PREFIX) in MODULES:
            return ModuleSpec(name, self)
        spec = PathFinder.find_spec(name, path, target)
        if spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _AliasingLoader(name, spec.loader.path)
        return spec

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        current = MODULES[name.removeprefix(_PREFIX)] if name.startswith(_PREFIX) else name
        # The import system returns whatever is in sys.modules after this call.
        sys.modules[name] = import_module(_PREFIX + current)


class _AliasingLoader(SourceFileLoader):
    """Loads a module, then adds the former names of its contents and of its classes' members."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        vars(module).setdefault("__getattr__", partial(_resolve_former_name, module))
        for former, current in _former_names_of(module).items():
            owner, _, member = former.rpartition(".")
            if owner in vars(module):  # a retired class has its former members itself
                setattr(vars(module)[owner], member, _MemberAlias(str(current)))


class _MemberAlias:
    """Forwards the former name of a method or property to the current one."""

    def __init__(self, current: str) -> None:
        self.current = current

    def __get__(self, instance: object, owner: type) -> Any:
        return getattr(owner if instance is None else instance, self.current)


def forward_former_overrides(base: type, subclass: type) -> None:
    """Make members that a subclass overrides under their former names take effect."""
    for former, alias in vars(base).items():
        is_overridden = isinstance(alias, _MemberAlias) and former in vars(subclass)
        if is_overridden and alias.current not in vars(subclass):
            setattr(subclass, alias.current, _MemberAlias(former))


def do_nothing(*_: object, **__: object) -> None:
    """Stand in for a former step of a deploy whose work another step now does."""


def _former_names_of(module: ModuleType) -> dict[str, Target]:
    return NAMES.get(module.__name__.removeprefix(_PREFIX), {})


def _resolve_former_name(module: ModuleType, name: str) -> Any:
    """Return what `name` meant in the module or package in an earlier release."""
    if name in (names := _former_names_of(module)):
        return _resolve_target(module, names[name])
    if name == "__all__" and names:  # for `from module import *`
        return [key for key in (*vars(module), *names) if key[0] != "_" and "." not in key]
    if not name.startswith("_"):  # Python and debuggers ask for many of those
        if (retired := _find_retired_module(module)) and name in vars(retired):
            return vars(retired)[name]
        if submodule := _find_former_submodule(module, name):
            return import_module(_PREFIX + submodule)
        # The module may import, by its current name, something that another module has renamed.
        for current, value in [*vars(module).items()]:
            origin = sys.modules.get(getattr(value, "__module__", None) or "")
            if origin and _former_names_of(origin).get(name) == current:
                return value
    raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")


def _find_retired_module(module: ModuleType) -> ModuleType | None:
    """Return the module of `retired` that has what was removed from *module*, if there is one."""
    name = module.__name__.removeprefix(_PREFIX).replace(".", "_")
    if not Path(__file__).with_name("retired").joinpath(f"{name}.py").exists():
        return None
    return import_module(f"{_PREFIX}compat.retired.{name}")


def _find_former_submodule(package: ModuleType, name: str) -> str | None:
    """Return the current path of a module that the package had under that name."""
    path = package.__name__.removeprefix(_PREFIX)
    paths = [path, *(former for former, current in MODULES.items() if current == path)]
    return next(filter(None, (MODULES.get(f"{parent}.{name}") for parent in paths)), None)


def _resolve_target(module: ModuleType, target: Target) -> Any:
    if target is None:
        return None
    if isinstance(target, tuple):
        function, argument = (_resolve_target(module, part) for part in target)
        return partial(function, argument)
    return resolve_name(_PREFIX + target if ":" in target else f"{module.__name__}:{target}")


def _is_role_alias(name: str, path: Sequence[str] | None) -> bool:
    """Return whether `name` is ``roles.X`` and stands for ``strongbox.roles.X``."""
    parent = name.rpartition(".")[0]
    if parent == "roles":
        # An operator's own module of that name takes precedence.
        return not PathFinder.find_spec(name, path) and find_spec(_PREFIX + name) is not None
    return parent.startswith("roles.") and sys.modules[parent].__name__ != parent
