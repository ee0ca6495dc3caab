"""Retired from `strongbox.roles.access.admin_requests`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from strongbox.compat.retired.protocol_kafka_api import configs_refused
from strongbox.protocol import kafka_api
from strongbox.protocol.kafka_api import DELAY, ERROR, Acl, KafkaApi
from strongbox.roles.access.admin_requests import ChangeRequest, RefusedChange

Refusal = RefusedChange
# The versions whose responses these functions parsed.
_CREATE_TOPICS = KafkaApi(19, 4, "", f"{DELAY} items:[name:string {ERROR}]")
_DELETE_TOPICS = KafkaApi(20, 3, "", f"{DELAY} items:[name:string error:int16]")


def _list_refusals(api: KafkaApi, answer: bytes, acls: Sequence[Acl] = ()) -> list[Refusal]:
    refused, _ = ChangeRequest(api, b"", acls).send(lambda _: answer)
    return [it._replace(item=f"right{it.item[3:]}") for it in refused] if acls else refused


def refused_topics(answer: bytes) -> list[Refusal]:
    return _list_refusals(_CREATE_TOPICS, answer)


def kept_topics(answer: bytes) -> list[Refusal]:
    items = _DELETE_TOPICS.parse_response(answer)["items"]
    return [Refusal(f"topic {it['name']}", it["error"], "") for it in items if it["error"]]


def refused_settings(answer: bytes) -> list[Refusal]:
    return [
        Refusal(f"topic {name}", code, message) for name, code, message in configs_refused(answer)
    ]


def refused_acls(acls: Sequence[Acl], answer: bytes) -> list[Refusal]:
    return _list_refusals(kafka_api.CREATE_ACLS, answer, acls)


def kept_acls(acls: Sequence[Acl], answer: bytes) -> list[Refusal]:
    return _list_refusals(kafka_api.DELETE_ACLS, answer, acls)


def describe_quotas() -> bytes:
    return kafka_api.DESCRIBE_QUOTAS.encode_request([], False)


def refused_quotas(answer: bytes) -> list[Refusal]:
    def name(item: Any) -> str:
        parts = sorted(item["entity"], key=lambda part: part["kind"])
        return "quota of " + " ".join(str(part["name"]) for part in parts)

    items = kafka_api.ALTER_QUOTAS.parse_response(answer)["items"]
    return [Refusal(name(it), it["error"], it["said"] or "") for it in items if it["error"]]
