"""Builds admin requests for topics, ACLs and quotas, and reads the errors in their responses."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from strongbox.protocol.kafka_api import (
    ALLOW,
    ALTER_CONFIGS,
    ALTER_QUOTAS,
    CREATE_ACLS,
    CREATE_PARTITIONS,
    CREATE_TOPICS,
    DELETE_ACLS,
    DELETE_TOPICS,
    DESCRIBE_QUOTAS,
    KINDS,
    OPERATIONS,
    PATTERNS,
    TOPIC,
    Acl,
    KafkaApi,
    Transport,
    alter_configs_request,
    describe_acls_request,
    format_kafka_error,
    parse_acls_response,
)
from strongbox.roles.access.plan import Entity, Settings, Topic

_TIMEOUT_MS = 20_000
_DENY = 2


_INVALID_REPLICATION_FACTOR = 38


class RefusedChange(NamedTuple):
    """A topic, ACL or quota change that Kafka rejected, with Kafka's error code and message."""

    item: str
    code: int
    error_message: str

    def __str__(self) -> str:
        advice = ""
        if self.code == _INVALID_REPLICATION_FACTOR:
            advice = (
                " (if a broker is down, leave this topic out of access_topics until it is back)"
            )
        return f"{self.item}: {self.error_message or format_kafka_error(self.code)}{advice}"


class ChangeRequest(NamedTuple):
    """One encoded admin request that changes topics, ACLs or quotas.

    :param acls: the ACLs in the request, because the response does not name them.
    """

    api: KafkaApi
    frame: bytes
    acls: Sequence[Acl] = ()

    def send(self, ask: Transport) -> tuple[list[RefusedChange], float]:
        """Send the request. Return the rejected changes and the throttle time in seconds."""
        response = self.api.parse_response(ask(self.frame))
        return [
            RefusedChange(self._describe_item(index, item), part["error"], part["said"] or "")
            for index, item in enumerate(response["items"])
            for part in (item, *item.get("matches", ()))
            if part["error"]
        ], response["delay_ms"] / 1000

    def _describe_item(self, at: int, item: Mapping[str, Any]) -> str:
        if self.acls:
            return f"ACL of {self.acls[at].principal}"
        if "entity" in item:
            return f"quota of {' '.join(str(part['name']) for part in item['entity'])}"
        return f"topic {item['name']}"


def create_topics_request(topics: Mapping[str, Topic], dry: bool) -> ChangeRequest:
    """Build a CreateTopics request. Undeclared values take the brokers' defaults."""
    entries: list[tuple[object, ...]] = [
        (name, topic.partitions or -1, topic.replicas or -1, [], topic.settings.items())
        for name, topic in topics.items()
    ]
    return ChangeRequest(CREATE_TOPICS, CREATE_TOPICS.encode_request(entries, _TIMEOUT_MS, dry))


def create_partitions_request(topics: Mapping[str, int], dry: bool) -> ChangeRequest:
    entries = [(name, count, None) for name, count in topics.items()]
    frame = CREATE_PARTITIONS.encode_request(entries, _TIMEOUT_MS, dry)
    return ChangeRequest(CREATE_PARTITIONS, frame)


def delete_topics_request(names: Sequence[str]) -> ChangeRequest:
    return ChangeRequest(DELETE_TOPICS, DELETE_TOPICS.encode_request(names, _TIMEOUT_MS))


def alter_topic_configs_request(topics: Mapping[str, Settings], dry: bool) -> ChangeRequest:
    """Build a request that sets topic properties. None resets a property to the brokers'
    default.
    """
    return ChangeRequest(ALTER_CONFIGS, alter_configs_request(TOPIC, topics, dry))


def _acls_request(api: KafkaApi, acls: Sequence[Acl]) -> ChangeRequest:
    entries = [
        (
            KINDS.index(acl.kind),
            acl.name,
            PATTERNS.index(acl.pattern),
            acl.principal,
            acl.host,
            OPERATIONS.index(acl.operation),
            ALLOW if acl.allows else _DENY,
        )
        for acl in acls
    ]
    return ChangeRequest(api, api.encode_request(entries), acls)


create_acls_request = partial(_acls_request, CREATE_ACLS)
delete_acls_request = partial(
    _acls_request, DELETE_ACLS
)  # Kafka takes filters here; each matches exactly one ACL


def alter_quotas_request(
    changes: Mapping[Entity, Mapping[str, float | None]], dry: bool
) -> ChangeRequest:
    """Build an AlterClientQuotas request. A quota with the value None is removed."""
    entries = [
        (entity, [(name, value or 0, value is None) for name, value in values.items()])
        for entity, values in changes.items()
    ]
    return ChangeRequest(ALTER_QUOTAS, ALTER_QUOTAS.encode_request(entries, dry))


def fetch_acls(ask: Transport) -> frozenset[Acl]:
    """Return all ACLs that a broker enforces."""
    return frozenset(parse_acls_response(ask(describe_acls_request())))


def fetch_quotas(ask: Transport) -> dict[Entity, dict[str, float]]:
    """Fetch all client quotas, by entity."""
    return {
        tuple(sorted((part["kind"], part["name"]) for part in entry["entity"])): {
            item["name"]: item["value"] for item in entry["values"]
        }
        for entry in DESCRIBE_QUOTAS(ask, [], False)["quotas"] or ()
        if entry["values"]
    }
