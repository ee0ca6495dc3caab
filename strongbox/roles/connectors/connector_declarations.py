"""Turns connectors that exist in Connect into entries of ``connectors``. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from strongbox.operator_io.declarations import format_declaration
from strongbox.operator_io.secret_definition import MASK, mask_salts
from strongbox.roles.connectors.mirrors import parse_mirror_topics
from strongbox.roles.connectors.plan import Config, is_secret_reference
from strongbox.roles.connectors.settings import (
    find_property_name_problem,
    find_property_value_problem,
    mirror_connector_names,
)


def describe_how_to_keep_connectors(configs: Mapping[str, Config]) -> str:
    """Return the declarations that keep these undeclared connectors.

    :param configs: by connector, with the secrets masked.
    """
    connectors, mirrors = {}, {}
    for name, config in configs.items():
        source = config.get("source.cluster.alias", "")
        if name in mirror_connector_names(source):
            topics = parse_mirror_topics(config.get("topics", ""))
            mirrors[source] = {"bundle": "BUNDLE", "topics": topics}
        else:
            connectors[name] = _build_entry(name, config)
    lines = [
        "the plan deletes connectors that are not declared. To keep them, add these entries, with "
        "the words in capitals filled in, and each secret in its file:"
    ]
    if connectors:
        lines.append(format_declaration("connectors", connectors))
    if mirrors:
        lines.append(format_declaration("connect_mirrors", mirrors))
    return "\n".join(lines)


def _build_entry(name: str, config: Config) -> dict[str, Any]:
    entry: dict[str, Any] = {"class": config.get("connector.class", "CLASS")}
    if (tasks := config.get("tasks.max", "")).isdecimal():
        entry["tasks"] = int(tasks)
    # Connect knows neither the topics of a source, nor those that a regular expression stands for.
    if "topics" in config:
        entry["consumes"] = [topic.strip() for topic in config["topics"].split(",")]
    else:
        entry["consumes" if "topics.regex" in config else "produces"] = ["TOPIC"]
    for number, (real_key, value) in enumerate(sorted(config.items())):
        key = mask_salts(real_key, f"SALT{number}")  # numbered, as names may differ only there
        if find_property_name_problem(key):  # strongbox sets it, or forbids it
            continue
        if MASK in value or is_secret_reference(value) or find_property_value_problem(key, value):
            source: dict[str, object] = {"file": f"secrets/{name}.{key}"}
            if value.startswith("/") and is_secret_reference(value):
                source["as_file"] = True
            entry.setdefault("secrets", {})[key] = source
        else:
            entry.setdefault("settings", {})[key] = value
    return entry
