"""Resolves the module paths, names and calls of earlier releases.

A former path and the current one are the same module object, so each class exists only once. The
table `former_names` and the package `retired` are imported on the first use of a former name.
``tests/data/released`` lists what must resolve.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import partial, wraps
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from pathlib import Path
from pkgutil import resolve_name
from types import CodeType, ModuleType
from typing import Any

from strongbox.compat.former_members import CALLS, MEMBERS, RETIRED
from strongbox.compat_support.member_aliases import MemberAlias
from strongbox.compat_support.member_aliases import (
    forward_former_overrides as forward_former_overrides,
)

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
            is_alias = _is_role_alias(name, path)
            return self._make_alias_spec(name, _PREFIX + name) if is_alias else None
        parent, _, child = name.rpartition(".")
        package = getattr(sys.modules.get(parent), "__name__", parent)
        spec = PathFinder.find_spec(name, path, target)
        if package == parent and spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _AliasingLoader(name, spec.loader.path)
            return spec
        if current := _load_table().MODULES.get(name.removeprefix(_PREFIX)):
            return self._make_alias_spec(name, _PREFIX + current)
        if spec and package != parent:  # a current module, below a package's former path
            return self._make_alias_spec(name, f"{package}.{child}")
        return spec

    def _make_alias_spec(self, name: str, current: str) -> ModuleSpec | None:
        spec = find_spec(current)
        return spec and ModuleSpec(name, self, origin=spec.origin, loader_state=spec)

    def exec_module(self, module: Any) -> None:
        # The import system returns whatever is in sys.modules after this call.
        sys.modules[module.__name__] = import_module(module.__spec__.loader_state.name)

    def get_code(self, name: str) -> Any:
        """Return the code that ``python -m`` runs for a former path."""
        alias: Any = find_spec(name)
        return alias.loader_state.loader.get_code(alias.loader_state.name)


class _AliasingLoader(SourceFileLoader):
    """Loads a module, then adds its former names, members and calls."""

    def exec_module(self, module: ModuleType) -> None:
        exec(super().get_code(self.name) or "", vars(module))  # noqa: S102
        path = self.name.removeprefix(_PREFIX)
        vars(module).setdefault("__getattr__", partial(_resolve_former_name, module))
        for former, current in MEMBERS.get(path, {}).items():
            owner, _, member = former.partition(".")
            if owner in vars(module):  # a retired class has its former members itself
                is_retired = current == RETIRED
                alias = _RetiredMember(path, former) if is_retired else MemberAlias(current)
                setattr(vars(module)[owner], member, alias)
        for former, is_released_call in CALLS.get(path, {}).items():
            owner, _, member = former.rpartition(".")
            scope = vars(module)[owner] if owner else module
            load = partial(_load_retired, path, former)
            setattr(scope, member, _divert_calls(getattr(scope, member), is_released_call, load))

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the code that ``python -m`` runs: the retired program, if the module was one."""
        retired = _find_retired_file(self.name.removeprefix(_PREFIX))
        source = retired.read_text() if retired else ""
        if "\ndef _run_as_program(" in source:  # it cannot be sent to a host
            source += '\nif __name__ == "__main__": _run_as_program()'
        if '\nif __name__ == "__main__":' in source:
            return compile(source, str(retired), "exec")
        return super().get_code(fullname)


class _RetiredMember:
    """Stands for a member that is implemented in `retired`, and imports it on first use."""

    def __init__(self, path: str, name: str) -> None:
        self.path, self.name = path, name

    def __get__(self, instance: object, owner: type) -> Any:
        member = _load_retired(self.path, self.name)
        return member.__get__(instance, owner) if hasattr(member, "__get__") else member


def _divert_calls(
    function: Callable[..., Any], is_released_call: Callable[..., object], load: Callable[[], Any]
) -> Callable[..., Any]:
    """Wrap a function, so that a call in its released form reaches the retired implementation."""

    @wraps(function)
    def call(*given: Any, **named: Any) -> Any:
        try:
            is_released = is_released_call(*given, **named)
        except TypeError:  # these are not the released parameters
            is_released = False
        return (load() if is_released else function)(*given, **named)

    vars(call)["released"] = is_released_call, load
    return call


def do_nothing(*_: object, **__: object) -> None:
    """Stand in for a former step of a deploy whose work another step now does."""


def _load_table() -> Any:
    return import_module("strongbox.compat.former_names")


def _former_names_of(module: ModuleType) -> Any:
    return _load_table().NAMES.get(module.__name__.removeprefix(_PREFIX), {})


def _resolve_former_name(module: ModuleType, name: str) -> Any:
    """Return what `name` meant in the module or package in an earlier release."""
    path = module.__name__.removeprefix(_PREFIX)
    if name == "__all__":  # for `from module import *`
        retired = _import_retired_module(path)
        names = (*vars(module), *_former_names_of(module), *(vars(retired) if retired else ()))
        return [key for key in dict.fromkeys(names) if key[0] != "_"]
    # Python and debuggers ask for many private names, and `from package import x` for each module.
    if not name.startswith("_") and not _is_submodule(module, name):
        if name in (former := _former_names_of(module)):
            return _resolve_target(module, former[name])
        if (retired := _import_retired_module(path)) and name in vars(retired):
            return vars(retired)[name]
        if submodule := _find_former_submodule(path, name):
            return import_module(_PREFIX + submodule)
        # The module may import, by its current name, something that another module has renamed.
        for current, value in [*vars(module).items()]:
            origin = sys.modules.get(getattr(value, "__module__", None) or "")
            if origin and _former_names_of(origin).get(name) == current:
                return value
    raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")


def _is_submodule(package: ModuleType, name: str) -> bool:
    spec = PathFinder.find_spec(name, vars(package).get("__path__", ()))
    return bool(spec and spec.origin)


def _find_retired_file(path: str) -> Path | None:
    file = Path(__file__).with_name("retired") / f"{path.replace('.', '_')}.py"
    return file if file.exists() else None


def _import_retired_module(path: str) -> ModuleType | None:
    """Return the module of `retired` that has what was removed from a module, if there is one."""
    file = _find_retired_file(path)
    return import_module(f"{_PREFIX}compat.retired.{file.stem}") if file else None


def _load_retired(path: str, name: str) -> Any:
    """Return ``retired_NAME``, or for ``CLASS.MEMBER`` that member of ``RetiredCLASS``."""
    owner, _, member = name.rpartition(".")
    scope = vars(_import_retired_module(path))
    return vars(scope[f"Retired{owner}"])[member] if owner else scope[f"retired_{member}"]


def _find_former_submodule(path: str, name: str) -> str | None:
    """Return the current path of a module that the package had under that name."""
    modules = _load_table().MODULES
    paths = [path, *(former for former, current in modules.items() if current == path)]
    return next(filter(None, (modules.get(f"{parent}.{name}") for parent in paths)), None)


def _resolve_target(module: ModuleType, target: str | tuple[str, str]) -> Any:
    if isinstance(target, tuple):
        function, argument = (_resolve_target(module, part) for part in target)
        return partial(function, argument)
    return resolve_name(_PREFIX + target if ":" in target else f"{module.__name__}:{target}")


def _is_role_alias(name: str, path: Sequence[str] | None) -> bool:
    """Return whether `name` is ``roles.X`` and may stand for ``strongbox.roles.X``."""
    parent = name.rpartition(".")[0]
    if parent == "roles":
        # An operator's own module of that name takes precedence.
        return not PathFinder.find_spec(name, path)
    return parent.startswith("roles.") and sys.modules[parent].__name__ != parent
