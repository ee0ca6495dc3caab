"""Forwards the former names of methods and properties."""

from inspect import unwrap
from typing import Any


class MemberAlias:
    """Forwards the former name of a method or property to the current one."""

    def __init__(self, current: str) -> None:
        self.current = current

    def __get__(self, instance: object, owner: type) -> Any:
        if instance is None and self.current in _list_constructor_names(owner):
            return getattr(owner, self.current, self)  # only instances may have it
        return getattr(owner if instance is None else instance, self.current)


def _list_constructor_names(owner: Any) -> tuple[str, ...]:
    """Return the fields of a class, and the attribute names that its constructor uses."""
    code = getattr(unwrap(owner.__init__), "__code__", None)
    return (*getattr(owner, "__dataclass_fields__", ()), *(code.co_names if code else ()))


def forward_former_overrides(base: type, subclass: type) -> None:
    """Make members that a subclass overrides under their former names take effect."""
    for former, alias in vars(base).items():
        is_overridden = isinstance(alias, MemberAlias) and former in vars(subclass)
        if is_overridden and alias.current not in vars(subclass):
            setattr(subclass, alias.current, MemberAlias(former))
