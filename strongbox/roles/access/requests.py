"""Builds the admin requests for topics, ACLs and quotas, and reads the errors in their
responses.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from strongbox.protocol.kafka_api import (
    ALLOW,
    ALTER_CONFIGS,
    CREATE_TOPICS,
    DELAY,
    ERROR,
    KINDS,
    OPERATIONS,
    PATTERNS,
    TOPIC,
    Acl,
    Api,
    Ask,
    alter_configs,
    error_text,
)
from strongbox.roles.access.plan import Entity, Settings, Topic

_TIMEOUT_MS = 20_000
_DENY = 2
_ACL = "kind:int8 name:string pattern:int8 principal:string host:string operation:int8 allows:int8"
_ENTITY = "entity:[kind:string name:string?]"
_CREATE_PARTITIONS = Api(
    37, 3, "topics:[name:string count:int32 placed:[brokers:[int32]]?] timeout_ms:int32 dry:bool",
    f"{DELAY} items:[name:string {ERROR}]", flexible=True,
)  # fmt: skip
_DELETE_TOPICS = Api(
    20, 5, "names:[string] timeout_ms:int32", f"{DELAY} items:[name:string {ERROR}]", flexible=True
)
_CREATE_ACLS = Api(30, 1, f"acls:[{_ACL}]", f"{DELAY} items:[{ERROR}]")
_DELETE_ACLS = Api(31, 1, f"acls:[{_ACL}]", f"{DELAY} items:[{ERROR} matches:[{ERROR} {_ACL}]]")
_DESCRIBE_QUOTAS = Api(
    48, 0, "of:[kind:string match:int8 name:string?] strict:bool",
    f"{DELAY} {ERROR} quotas:[{_ENTITY} values:[name:string value:float64]]?",
)  # fmt: skip
_ALTER_QUOTAS = Api(
    49, 0, f"quotas:[{_ENTITY} values:[name:string value:float64 gone:bool]] dry:bool",
    f"{DELAY} items:[{ERROR} {_ENTITY}]",
)  # fmt: skip


class RefusedChange(NamedTuple):
    """A topic, ACL or quota change that Kafka rejected, with Kafka's error code and message."""

    item: str
    code: int
    said: str

    def __str__(self) -> str:
        return f"{self.item}: {self.said or error_text(self.code)}"


class Step(NamedTuple):
    """One encoded admin request that changes topics, ACLs or quotas.

    :param rights: the ACLs in the request, because the response does not name them.
    """

    api: Api
    frame: bytes
    rights: Sequence[Acl] = ()

    def take(self, ask: Ask) -> tuple[list[RefusedChange], float]:
        """Send the request. Return the rejected changes and the throttle time in seconds."""
        response = self.api.read(ask(self.frame))
        return [
            RefusedChange(self._name(index, item), part["error"], part["said"] or "")
            for index, item in enumerate(response["items"])
            for part in (item, *item.get("matches", ()))
            if part["error"]
        ], response["delay_ms"] / 1000

    def _name(self, at: int, item: Mapping[str, Any]) -> str:
        if self.rights:
            return f"ACL of {self.rights[at].principal}"
        if "entity" in item:
            return f"quota of {' '.join(str(part['name']) for part in item['entity'])}"
        return f"topic {item['name']}"


def new_topics(topics: Mapping[str, Topic], dry: bool) -> Step:
    """Build a CreateTopics request. Undeclared values take the brokers' defaults."""
    return Step(CREATE_TOPICS, CREATE_TOPICS.frame(
        [(name, item.partitions or -1, item.replicas or -1, [], item.settings.items())
         for name, item in topics.items()], _TIMEOUT_MS, dry,
    ))  # fmt: skip


def more_partitions(topics: Mapping[str, int], dry: bool) -> Step:
    return Step(_CREATE_PARTITIONS, _CREATE_PARTITIONS.frame(
        [(name, count, None) for name, count in topics.items()], _TIMEOUT_MS, dry
    ))  # fmt: skip


def no_topics(names: Sequence[str]) -> Step:
    return Step(_DELETE_TOPICS, _DELETE_TOPICS.frame(names, _TIMEOUT_MS))


def topic_settings(topics: Mapping[str, Settings], dry: bool) -> Step:
    """Build a request that sets topic properties. None resets a property to the brokers'
    default.
    """
    return Step(ALTER_CONFIGS, alter_configs(TOPIC, topics, dry))


def _acls(api: Api, acls: Sequence[Acl]) -> Step:
    return Step(api, api.frame([
        (KINDS.index(item.kind), item.name, PATTERNS.index(item.pattern), item.principal, item.host,
         OPERATIONS.index(item.operation), ALLOW if item.allows else _DENY)
        for item in acls
    ]), acls)  # fmt: skip


new_acls = partial(_acls, _CREATE_ACLS)
no_acls = partial(_acls, _DELETE_ACLS)  # Kafka takes filters here; each matches exactly one ACL


def new_quotas(changes: Mapping[Entity, Mapping[str, float | None]], dry: bool) -> Step:
    """Build an AlterClientQuotas request. A quota with the value None is removed."""
    return Step(_ALTER_QUOTAS, _ALTER_QUOTAS.frame(
        [(entity, [(name, value or 0, value is None) for name, value in values.items()])
         for entity, values in changes.items()], dry,
    ))  # fmt: skip


def quotas(ask: Ask) -> dict[Entity, dict[str, float]]:
    """Fetch all client quotas, by entity."""
    return {
        tuple(sorted((part["kind"], part["name"]) for part in entry["entity"])): {
            item["name"]: item["value"] for item in entry["values"]
        }
        for entry in _DESCRIBE_QUOTAS(ask, [], False)["quotas"] or ()
        if entry["values"]
    }
