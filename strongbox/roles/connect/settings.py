"""The settings of a Kafka Connect worker, and their validation across all workers."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Annotated, ClassVar

from pydantic import AfterValidator, BeforeValidator, Field
from typing_extensions import override

from strongbox.engine.settings import Names, Port, find_differing_settings
from strongbox.services import jvm_option_validation, kafka_config_validation
from strongbox.services.java_service import ServiceSettings

_LEAST_HEAP_MIB = 256
_ARCHIVE = ("archive", "archive_sha512")
# Properties that strongbox manages, or that would weaken its protections.
_REFUSED = (
    (r"(listeners|rest\.|admin\.listeners|access\.control|response\.http).*",
     "strongbox manages access to the REST API; set its port with connect_port"),
    (r"(.*\.)?(ssl|sasl|security)\..*", "strongbox manages the workers' TLS and authentication"),
    (r"config\.providers.*", "strongbox manages which files connectors can read"),
    (r"plugin\.path", "strongbox installs plugins: use connect_plugins"),
    (r"(config|offset|status)\.storage\.(topic|replication\.factor)|group\.id|bootstrap\.servers",
     "strongbox sets it, and the workers' ACLs depend on it"),
    (r"strongbox\..*", "strongbox manages the properties of its own classes"),
    (r"inter\.worker\..*", "strongbox manages authentication between workers"),
    (r"connector\.client\.config\.override\.policy",
        "a connector could authenticate as another connector"),
    (r"metric\.reporters|metrics\.context\..*", "set metrics_port"),
    (r"scheduled\.rebalance\.max\.delay\.ms", "set connect_rebalance_delay_s"),
    (r"exactly\.once\.source\.support", "strongbox always enables it"),
    (r".*(password|secret|credential|jaas).*", "secrets are not allowed in worker properties"),
)  # fmt: skip


def _validate_worker_config(values: dict[str, str]) -> dict[str, str]:
    for key, value in values.items():
        if not re.fullmatch(r"[a-z][A-Za-z0-9._-]*", key):
            raise ValueError(
                f"{key[:60]!r} is not a valid worker property name: write it as Kafka documents "
                "it, such as offset.flush.interval.ms"
            )
        kafka_config_validation.reject_reserved_config(key, _REFUSED)
        kafka_config_validation.validate_property_value(key, value)
    return values


def _validate_operator_names(names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if not re.fullmatch(r"[A-Za-z0-9._-]+@operators", name):
            raise ValueError(
                f"{name[:60]!r} is not NAME@operators: only operator certificates can call the "
                "REST API"
            )
    return names


class ConnectSettings(ServiceSettings):
    prefix: ClassVar[str] = "connect"
    unit: ClassVar[str] = "kafka-connect"
    others: ClassVar[Collection[str]] = ("connect_plugins", "connect_mirrors")

    port: Port = Field(
        default=8083,
        description="Port of the REST API, for operators and the other workers; mTLS 1.3.",
    )
    operators: Annotated[Names, AfterValidator(_validate_operator_names)] = Field(
        default=(),
        description="Operators, as NAME@operators, who have full access to the REST API in "
        "addition to Kafka's super users.",
    )
    viewers: Annotated[Names, AfterValidator(_validate_operator_names)] = Field(
        default=(),
        description="Operators, as NAME@operators, who may only read from the REST API. A failed "
        "task's error, which they can read, can quote a message.",
    )
    heap: Annotated[
        str, AfterValidator(jvm_option_validation.make_heap_validator(_LEAST_HEAP_MIB))
    ] = Field(
        default="1g",
        description="JVM heap size, such as 512m or 2g. All connectors on a worker share it.",
    )
    start_timeout_s: Annotated[int, Field(ge=10, le=3600)] = Field(
        default=180,
        description="Timeout in seconds for a worker to become ready after a start. It is six "
        "times as long while the process is still busy.",
    )
    rebalance_delay_s: Annotated[int, Field(ge=0, le=3600)] = Field(
        default=0,
        description="Seconds to wait for a lost worker before its tasks are reassigned "
        "(scheduled.rebalance.max.delay.ms). With 0, the other workers take them over immediately.",
    )
    config: Annotated[
        dict[str, str],
        BeforeValidator(kafka_config_validation.stringify_config_values),
        AfterValidator(_validate_worker_config),
    ] = Field(
        default={},
        description="Additional worker properties by their Kafka names, such as "
        '`{"offset.flush.interval.ms": 10000}`. Properties that strongbox manages are refused.',
    )

    @classmethod
    @override
    def full_key(cls, field: str) -> str:
        """Return a setting's name in pyinfra's host data. The settings for the Kafka download keep
        the brokers' names.
        """
        return f"kafka_{field}" if field in _ARCHIVE else super().full_key(field)


def problems(hosts: Mapping[str, ConnectSettings]) -> list[str]:
    """Return one message per setting that must be equal on all workers, but differs."""
    shared = ["port", "operators", "viewers", "rebalance_delay_s", "config"]
    return [
        f"connect_{field} differs between {who}: set it once for the group connect"
        for field, who in find_differing_settings(hosts, shared).items()
    ]
