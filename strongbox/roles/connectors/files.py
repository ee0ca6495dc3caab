"""A declared connector in Connect's words, and what it needs to be allowed in Kafka. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from typing_extensions import override

from strongbox.roles.common.archive import Archive
from strongbox.roles.connect.files import PLUGINS
from strongbox.roles.connectors.settings import Connector

_CLIENTS = ("producer", "consumer", "admin")
_CONVERTER = "strongbox.messages.EncryptingConverter"
_JSON = "org.apache.kafka.connect.json.JsonConverter"


@dataclass(frozen=True)
class PluginArchive(Archive):
    """One folder of jars. Workers look for plugins in the folder above it, which has no other."""

    plugin: str = ""

    @property
    @override
    def base(self) -> str:
        return f"{PLUGINS}/{self.sha512[:16]}"

    @property
    @override
    def directory(self) -> str:
        return f"{self.base}/{self.plugin}"


@dataclass(frozen=True)
class Workers:
    """What connectors have to know of theirs.

    :param group: in Kafka.
    :param secrets: folder on each of them.
    :param stores: a connector's key store and truststore.
    """

    group: str
    secrets: str
    stores: Callable[[str], tuple[str, str]]

    def folder(self, name: str, number: int) -> str:
        """Of a connector's secrets, by their number."""
        return f"{self.secrets}/{name}/{number}"

    def config(
        self, name: str, item: Connector, number: int, messages: Mapping[str, str]
    ) -> dict[str, str]:
        """
        :param messages: settings of message encryption.
        """
        keys, trusted = self.stores(name)
        found = {
            "name": name,
            "connector.class": item.class_name,
            "tasks.max": str(item.tasks),
            **{f"{client}.override.ssl.keystore.location": keys for client in _CLIENTS},
            **{f"{client}.override.ssl.truststore.location": trusted for client in _CLIENTS},
        }
        if not item.is_sink:
            found |= {
                # Who may write there can change the place of each connector that has its own there.
                "offsets.storage.topic": offsets(self.group, name),
                # As many as brokers give to any topic.
                "topic.creation.default.partitions": "-1",
                "topic.creation.default.replication.factor": "-1",
            }
        elif not item.settings.keys() & {"topics", "topics.regex"}:
            found |= _topics(item.consumes)
        if item.encrypted:
            found["value.converter"] = _CONVERTER
            told = {"strongbox.converter": _JSON, **messages}
            found |= {f"value.converter.{key}": value for key, value in told.items()}
        folder = self.folder(name, number)
        secrets = {
            key: f"{folder}/{key}" if source.as_file else f"${{dir:{folder}:{key}}}"
            for key, source in item.secrets.items()
        }
        return found | item.settings | secrets


def offsets(group: str, name: str) -> str:
    """Topic with the place of a source; the workers' own rights cover it."""
    return f"{group}-offsets-{name}"


def _topics(names: Collection[str]) -> dict[str, str]:
    if not any(name.endswith("*") for name in names):
        return {"topics": ",".join(names)}
    each = (re.escape(name.removesuffix("*")) + ".*" * name.endswith("*") for name in names)
    return {"topics.regex": "|".join(each)}


def rights(name: str, item: Connector, group: str) -> list[str]:
    """Beside those on its topics, in the words of `access_acls`."""
    if item.is_sink:
        return [f"Read group connect-{name}", *item.may]
    return [
        *(f"Write, Describe transactional-id {group}-{name}-{task}" for task in range(item.tasks)),
        f"Read, Write, Create, Describe, DescribeConfigs topic {offsets(group, name)}",
        *item.may,
    ]
