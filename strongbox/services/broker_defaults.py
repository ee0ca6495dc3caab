"""Kafka's defaults for broker properties, as read from each release line's jars. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from strongbox.services.release_lines import LINES

# Clients notice no change of these defaults. The assignors only got shorter names.
_INTERNAL = re.compile(
    r".*\.threads(\..*)?|metric\.reporters|group\.coordinator\.append\.linger\.ms"
    r"|group\.consumer\.assignors"
)
_EFFECTS = {
    "log.message.timestamp.after.max.ms": "brokers reject records that are dated further ahead",
    "group.coordinator.rebalance.protocols": "clients may use the newer group protocols",
    "group.consumer.migration.policy": "a running group may change its protocol",
    "group.share.partition.max.record.locks": "a share group may hold more records at once",
}
# The advice for properties that are deprecated.
_INSTEAD = {
    "group.coordinator.rebalance.protocols": "this property is deprecated, and the feature levels "
    "group.version, share.version and streams.version turn those protocols on or off",
}


def load_broker_defaults(line: str) -> Mapping[str, str]:
    """Return the default of each property that kafka_config accepts, if it has one."""
    file = LINES[line].property_lists / f"broker-defaults-{line}.txt"
    return dict(entry.split("=", 1) for entry in file.read_text().splitlines())


def describe_changed_defaults(old_line: str, new_line: str, declared: Collection[str]) -> list[str]:
    """Return a line for each undeclared property whose new default clients may notice."""
    old, new = load_broker_defaults(old_line), load_broker_defaults(new_line)
    return [
        f"Kafka {new_line} changes the default of {name} from {old[name]} to {new[name]}"
        + (f", so {_EFFECTS[name]}" if name in _EFFECTS else "")
        + f": {_INSTEAD.get(name, 'to keep the former value, set it in kafka_config')}"
        for name in sorted(old.keys() & new.keys())
        if old[name] != new[name] and name not in declared and not _INTERNAL.fullmatch(name)
    ]
