"""Finds where a setting must be written so that it takes effect on given hosts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from strongbox.inventory.python_literal import format_literal
from strongbox.operator_io.suggested_commands import list_inventories
from strongbox.operator_io.text import abbreviate

_WIDTH = 90


@dataclass(frozen=True)
class Paste:
    """Lines to add at the end of a group_data file, or to the entries of hosts in the inventory."""

    file: str
    lines: Sequence[str]
    hosts: Sequence[str] = ()


def format_assignment(key: str, value: object) -> list[str]:
    """Return the lines of Python that set a setting in group_data."""
    line = f"{key} = {format_literal(value)}"
    if len(line) <= _WIDTH or not isinstance(value, dict):
        return [line]
    entries = (f"    {format_literal(name)}: {format_literal(it)}," for name, it in value.items())
    return [f"{key} = {{", *entries, "}"]


@dataclass(frozen=True)
class SettingPlaces:
    """A host's entry overrides its groups, and these override the group ``all``.

    :param inventory: pyinfra's, as loaded from *path*.
    """

    inventory: Any
    path: str

    def get_data(self, host: str) -> Mapping[str, Any]:
        data: Mapping[str, Any] = self.inventory.get_host(host).data.dict()
        return data

    def plan(
        self, key: str, value: object, hosts: Sequence[str], only_these: bool = False
    ) -> list[Paste]:
        """Return what gives the hosts that value, in each place that would override it.

        :param only_these: no other host may get it.
        """
        files, entries = ([], [*hosts]) if only_these else self._locate(key, hosts)
        pastes = [Paste(file, format_assignment(key, value)) for file in files]
        if entries:
            pastes.append(Paste(self.path, [f'"{key}": {format_literal(value)},'], entries))
        return pastes

    def describe(self, key: str, hosts: Sequence[str]) -> str:
        """Return, in words, where the hosts get a setting from."""
        files, entries = self._locate(key, hosts, is_shared=True)
        if entries:
            files.append(f"the entry of {abbreviate(entries)} in {self.path}")
        return " and ".join(files)

    def _locate(
        self, key: str, hosts: Sequence[str], is_shared: bool = False
    ) -> tuple[list[str], list[str]]:
        """Return the files of the groups, and the hosts with an entry, that decide a setting.

        :param is_shared: name all.py even if other clusters use it.
        """
        is_alone = is_shared or len(list_inventories()) < 2
        common = "all" if is_alone else Path(self.path).stem
        groups, entries = [], []
        for name in hosts:
            if key in self.inventory.get_host_data(name):
                entries.append(name)
                continue
            own = [
                group
                for group in self.inventory.get_host(name).groups
                if group != "all" and key in self.inventory.get_group_data(group)
            ]
            groups += own or [common]
        return [self._name_file(group) for group in dict.fromkeys(groups)], entries

    def _name_file(self, group: str) -> str:
        # pyinfra reads a folder beside the inventory last.
        beside = Path(self.path).parent / "group_data" / f"{group}.py"
        return str(beside) if beside.is_file() else f"group_data/{group}.py"
