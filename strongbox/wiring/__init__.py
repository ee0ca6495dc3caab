"""Builds each role's input from the declared cluster.

This is the only package in which one role's facts become another role's arguments. Two subpackages
use those inputs: `prechecks` refuses a run before any change, and `phases` reads how far a
migration or takeover is.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from strongbox.wiring.host_context import HostContext, get_host_context

__all__ = ["HostContext", "get_host_context"]


def __getattr__(name: str) -> object:
    """Load the public names on use: they need every role, unlike many modules of this package."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from strongbox.wiring import host_context

    return getattr(host_context, name)
