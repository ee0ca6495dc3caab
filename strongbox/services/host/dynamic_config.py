"""Reads the dynamic settings of a broker or controller. Runs on the host."""

from __future__ import annotations

from typing import NamedTuple

from strongbox.protocol.kafka_api import BROKER, OF_BROKER, Transport, fetch_configs


class DynamicSetting(NamedTuple):
    """A property that was set at run time, for one node or as the default of all.

    ``value`` is None if Kafka withholds it.
    """

    name: str
    value: str | None
    is_per_broker: bool


def fetch_own_dynamic_settings(node: str, ask: Transport) -> tuple[DynamicSetting, ...]:
    """Return the properties that were set for the ID of the broker or controller that is asked."""
    entries = fetch_configs(ask, BROKER, node)
    return tuple(
        DynamicSetting(it.name, it.value, True) for it in entries if it.source == OF_BROKER
    )
