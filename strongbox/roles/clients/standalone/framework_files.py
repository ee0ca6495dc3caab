"""Finds the Kafka client's properties behind a framework's configuration file.

Runs on applications' machines too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.clients.standalone.client_properties import (
    is_java_config,
    parse_client_properties,
)

_BUNDLE_FILE = re.compile(r"client(?:-messages)?-spring\.properties")
_PLACEHOLDER = re.compile(r"\$\{([\w.-]+)(?::([^{}]*))?\}")
_YAML_LOCATION = re.compile(r"""(?m)^[^#\n]*?(?:\bimport:|^\s*-)\s([^#\n]*)""")
_SPRING_LINE = re.compile(r"(?m)^(?:\xef\xbb\xbf)?\s*spring[.:]")
# Kafka's names with a prefix, as in Quarkus, Flink and MirrorMaker, or nested in YAML.
_OTHER_LINE = re.compile(
    r"""(?m)^\s*["']?(?:[\w%.-]+\.security\.protocol|kafka:|mp\.messaging\.|strongbox\.domain)"""
)
# A key, quoted or not; in a flow collection also a bracket or a value.
_YAML_KEY = r"""(?P<key>"[^"]*"|'[^']*'|[^\s#{},"'][^\s{},]*?) *:(?=\s|$)"""
_YAML_LINE = re.compile(rf"(?P<indent> *)(?:-\s|{_YAML_KEY})(?P<value>.*?)(?:\s#.*)?")
_YAML_FLOW = re.compile(rf"""{_YAML_KEY} *(?P<value>\{{|"[^"]*"|'[^']*'|\[.*?\]|[^,}}]*)|\}}""")
_CONNECTION_SETTING = re.compile(r"spring\.kafka\..*\b(?:bootstrap|security|ssl|sasl|jaas)")


def find_spring_import(path: Path, data: bytes) -> Path | None:
    """Return the file with Kafka's connection settings that ``spring.config.import`` names.

    That of a bundle is returned even if it is missing.
    """
    # Spring lets a later import override an earlier one, and each the importing file.
    for location in reversed(_list_imports(path, data)):
        expanded = _PLACEHOLDER.sub(_expand_placeholder, location).strip(" \t\r\"'[]")
        found = re.fullmatch(r"(?:optional:)?(file:(?://)?)?((?![a-z]{2,}:).+)", expanded)
        if not found:
            continue
        # With `file:`, a relative path starts at the working directory.
        name = re.sub(r"^/(?=[A-Za-z]:)", "", found[2])
        file = Path(name) if found[1] or name[:1] in "~$" else path.parent / name
        if _BUNDLE_FILE.fullmatch(file.name):
            return file
        with suppress(OSError, ValueError):
            if b"spring.kafka.properties.security.protocol" in file.read_bytes():
                return file
    return None


def is_yaml(path: Path) -> bool:
    return path.suffix in (".yml", ".yaml")


def parse_spring_documents(path: Path, data: bytes) -> list[dict[str, str]]:
    """Return the settings in each document of a Spring Boot file. Commas join a list's items."""
    if is_yaml(path):
        parts = re.split(r"(?m)^---.*", data.decode("utf-8-sig", "replace"))
        return [_flatten_yaml(part) for part in parts]
    documents = []
    for content in re.split(rb"(?m)^[#!]---[ \t\r]*$", data):
        document: dict[str, str] = {}
        for name, value in _parse_or_empty(content).items():
            _append_item(document, re.sub(r"\[\d+\]$", "", name), value)
        documents.append(document)
    return documents


def _append_item(document: dict[str, str], name: str, item: str) -> None:
    document[name] = f"{document[name]},{item}" if document.get(name) else item


def _flatten_yaml(text: str) -> dict[str, str]:
    """Return a YAML document's values by their dotted paths. Aliases are not followed."""
    document: dict[str, str] = {}
    parents: dict[int, str] = {}  # keys by their indentation
    for line in filter(None, map(_YAML_LINE.fullmatch, text.splitlines())):
        if line["key"]:
            indent = len(line["indent"])
            parents = {at: key for at, key in parents.items() if at < indent}
            parents[indent] = line["key"]
        _add_yaml_value(document, [*parents.values()], line["value"].strip())
    return document


def _add_yaml_value(document: dict[str, str], keys: list[str], value: str) -> None:
    if not value.startswith("{"):
        name = ".".join(key.strip("\"'") for key in keys).replace(".[", "[")
        _append_item(document, name, re.sub("[\"']", "", value).strip("[] "))
        return
    for token in _YAML_FLOW.finditer(value[1:]):
        if not token["key"]:
            keys = keys[:-1]
        elif token["value"] == "{":
            keys = [*keys, token["key"]]
        else:
            _add_yaml_value(document, [*keys, token["key"]], token["value"])


def _list_imports(path: Path, data: bytes) -> list[str]:
    if is_yaml(path):
        values = _YAML_LOCATION.findall(data.decode("utf-8", "replace"))
    else:
        properties = _parse_or_empty(data)
        values = [
            value for name, value in properties.items() if name.startswith("spring.config.import")
        ]
    return [location for value in values for location in value.split(",")]


def _parse_or_empty(data: bytes) -> dict[str, str]:
    with suppress(ValueError):
        return parse_java_properties(data.decode("latin-1"))
    return {}


def _expand_placeholder(found: re.Match[str]) -> str:
    default = found[0] if found[2] is None else found[2]
    return os.environ.get(re.sub(r"[.-]", "_", found[1]).upper(), default)


def list_own_connection_settings(path: Path, data: bytes) -> list[str]:
    """Return the names in a Spring Boot file that may change how its clients connect."""
    return [
        name
        for document in parse_spring_documents(path, data)
        for name, value in document.items()
        if value and _CONNECTION_SETTING.match(name)
    ]


def suggest_bundle_file(data: bytes) -> str:
    """Return the bundle's file to check in place of a framework's; otherwise empty."""
    text = data.decode("latin-1")
    with suppress(ValueError):
        settings = parse_client_properties(data)
        # Java's settings without any protocol are read correctly: that client uses PLAINTEXT.
        if "security.protocol" in settings or (
            is_java_config(settings) and "security.protocol" not in text
        ):
            return ""
    if _SPRING_LINE.search(text):
        return "" if "spring.kafka.properties.security." in text else "client-spring.properties"
    return "client.properties" if _OTHER_LINE.search(text) else ""
