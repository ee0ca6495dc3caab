"""The type of a record's value: bytes, or None for a tombstone. Kept for applications."""

from typing import TypeVar

# The result can be None only if the argument can.
Value = TypeVar("Value", bytes, None, bytes | None)
