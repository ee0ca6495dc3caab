"""The deploys that operators run, one function each: ``from strongbox.deploys import site``."""

from importlib import import_module
from importlib.util import find_spec
from typing import Any


def __getattr__(name: str) -> Any:
    """Import the deploy `name` on first use, and return its function."""
    if name.startswith("_") or find_spec(f"{__name__}.{name}") is None:
        raise AttributeError(name)
    # The import binds the submodule to this name; replace it with the function.
    globals()[name] = getattr(import_module(f"{__name__}.{name}"), name)
    return globals()[name]
