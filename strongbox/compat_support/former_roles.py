"""Lets roles and checks that were written for earlier releases take part in a verification."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import is_dataclass
from functools import wraps
from pkgutil import resolve_name
from typing import Any, TypeVar

T = TypeVar("T")


def select_former_roles(roles: Iterable[object]) -> list[Any]:
    """Return the roles that list their own ``role_checks`` and ``crypto_assets``."""
    return [role for role in roles if not is_dataclass(role)]


def accepts_former_state(judge: Callable[..., T]) -> Callable[..., T]:
    """Let a check of `roles.evidence` also take a host's observed state as a mapping."""

    @wraps(judge)
    def convert_and_judge(declared: object, observed: object) -> T:
        if isinstance(observed, Mapping):
            observed = resolve_name("strongbox.roles.evidence.model:HostInspection")(observed).host
        return judge(declared, observed)

    module = getattr(judge, "__module__", None) or ""
    is_ours = module.startswith("strongbox.") and module.endswith("_checks")
    return convert_and_judge if is_ours else judge
