"""Validates settings once for all hosts that get them from the same place, such as group_data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from strongbox.engine.settings import RoleSettings, SettingsError
from strongbox.services.java_service import ServiceSettings


class SharedSettings:
    """The validated settings of one inventory's hosts.

    Values are recognised by their identity, as comparing thousands of topics for each host would
    take too long. So the hosts' data must outlive this object.
    """

    def __init__(self) -> None:
        self._results: dict[object, RoleSettings | SettingsError] = {}

    def load(self, role: type[RoleSettings], data: Mapping[str, Any], host: str) -> RoleSettings:
        """Do what `RoleSettings.load` does."""
        if issubclass(role, ServiceSettings):  # they may depend on the host's other settings
            return role.load(data, host)
        own = role.field_names_by_key()  # not all have the prefix, such as connect_plugins
        values = [(key, id(data[key])) for key in data if key in own or key.startswith(role.prefix)]
        source = role, *values
        if source not in self._results:
            try:
                self._results[source] = role.load(data)
            except SettingsError as error:
                self._results[source] = error
        result = self._results[source]
        if isinstance(result, SettingsError):
            raise SettingsError("\n".join(f"{host}: {line}" for line in str(result).splitlines()))
        return result
