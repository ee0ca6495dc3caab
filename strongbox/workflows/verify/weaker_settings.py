"""Finds the settings of a host that give up a protection which their default provides."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from strongbox.engine.settings import RoleSettings, Settings
from strongbox.inventory.cluster import Cluster, DeclaredHost


@dataclass(frozen=True)
class WeakerSetting:
    """A security-weakening setting that is not at its default.

    :param path: the key in the inventory, followed by the names that lead to a nested setting.
    :param value: as it is printed.
    :param meaning: what is given up.
    """

    path: tuple[str, ...]
    value: str
    meaning: str

    @property
    def key(self) -> str:
        return self.path[0]

    @property
    def name(self) -> str:
        return ": ".join(self.path)

    @property
    def is_nested(self) -> bool:
        return len(self.path) > 1

    def __str__(self) -> str:
        return f"{self.name} = {self.value}: {self.meaning}"


# By the identity of the settings, which hosts share. Each entry keeps its settings alive.
_FOUND: dict[int, tuple[RoleSettings, list[WeakerSetting]]] = {}


def find_weaker_settings(node: DeclaredHost) -> list[WeakerSetting]:
    weaker: list[WeakerSetting] = []
    for settings in (*vars(node).values(), *node.other_services):
        if isinstance(settings, RoleSettings):
            if id(settings) not in _FOUND:
                _FOUND[id(settings)] = settings, [*_find_in_fields(settings, parent=())]
            weaker += _FOUND[id(settings)][1]
    return [*dict.fromkeys(weaker)]  # a broker and a controller share some settings


def add_effect_of_racks(setting: WeakerSetting, cluster: Cluster) -> WeakerSetting:
    """Add to kafka_allow_acks_from_memory whether the cluster's racks lessen its risk."""
    if setting.key != "kafka_allow_acks_from_memory":
        return setting
    racks = {node.kafka.broker_rack for node in cluster.brokers.values() if node.kafka} - {""}
    effect = "The brokers are not in three racks, so racks do not lessen that risk."
    if len(racks) >= 3:
        effect = (
            f"The brokers are in {len(racks)} racks. If those lose power independently, that "
            "lessens the risk for partitions with replicas in three of them."
        )
    return replace(setting, meaning=f"{setting.meaning} {effect}")


def _find_in_fields(settings: Settings, parent: tuple[str, ...]) -> Iterator[WeakerSetting]:
    """Yield the weaker settings among the fields, then those that are nested in them."""
    for name, field in settings.security_weakening_fields().items():
        value = getattr(settings, name)
        if value == field.get_default(call_default_factory=True):
            continue
        if isinstance(settings, RoleSettings):
            path: tuple[str, ...] = (settings.full_key(name),)
        else:
            path = (*parent, name)
        value_text = ", ".join(map(str, value)) if isinstance(value, tuple) else repr(value)
        meaning = (field.description or "").removeprefix("Weaker: ")
        yield WeakerSetting(path, value_text, meaning)
    for name in type(settings).model_fields:
        inner = getattr(settings, name)
        if isinstance(settings, RoleSettings) and not parent:
            path = (f"{settings.prefix}_{name}",)
        else:
            path = (*parent, name)
        if isinstance(inner, Settings):
            yield from _find_in_fields(inner, path)
        elif isinstance(inner, dict):
            for key, item in inner.items():
                if isinstance(item, Settings):
                    yield from _find_in_fields(item, (*path, str(key)))
