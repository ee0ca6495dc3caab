"""Formats settings as Python that an operator can paste into group_data."""

from __future__ import annotations

from collections.abc import Mapping


def format_declaration(setting: str, entries: Mapping[str, object]) -> str:
    """Return the assignment of a dictionary to *setting*, with one entry on each line.

    The entries may come from the cluster. `ascii` keeps any text in them a string literal.
    """
    lines = [f"    {name!a}: {value!a}," for name, value in entries.items()]
    return "\n".join([f"{setting} = {{", *lines, "}"])
