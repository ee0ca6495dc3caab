"""The settings of a Kafka Connect worker, and their validation across all workers."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Annotated, Any, ClassVar, override

from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo, field_validator

from strongbox.engine.settings import WEAKER, Names, Port, find_differing_settings, raise_problems
from strongbox.operator_io.secret_definition import is_plaintext_secret
from strongbox.services import jvm_option_validation, kafka_config_validation
from strongbox.services.java_service import ServiceSettings

BESIDE_BROKER = "connect_beside_broker"
_LEAST_HEAP_MIB = 256
_ARCHIVE = ("archive", "archive_sha512")
# What strongbox sets. connect_config may repeat it.
_ENFORCED = {"exactly.once.source.support": "enabled"} | {
    client + name: value
    for client in ("", "producer.", "consumer.", "admin.")
    for name, value in (
        ("security.protocol", "SSL"),
        ("ssl.protocol", "TLSv1.3"),
        ("ssl.enabled.protocols", "TLSv1.3"),
        ("ssl.endpoint.identification.algorithm", "https"),
    )
}
_FACTORS = tuple(f"{name}.storage.replication.factor" for name in ("config", "offset", "status"))
# Of a worker's own clients, and of its connectors' producers.
_INTERCEPTORS = ("interceptor.classes", "producer.interceptor.classes")
# Properties that strongbox manages, or that would weaken its protections.
_REFUSED = (
    (r"(listeners|rest\.|admin\.listeners|access\.control|response\.http).*",
     "strongbox manages access to the REST API; set its port with connect_port"),
    # A converter may name the CAs of its schema registry.
    (r"(?!\w+\.converter\..*ssl\.truststore\.)(.*\.)?(ssl|sasl|security)\..*",
     "strongbox manages the workers' TLS and authentication"),
    (r"config\.providers.*", "strongbox manages which files connectors can read"),
    (r"plugin\.path", "strongbox installs plugins: use connect_plugins"),
    (r"(config|offset|status)\.storage\.topic|group\.id|bootstrap\.servers",
     "strongbox sets it, and the workers' ACLs depend on it"),
    (r"strongbox\..*", "strongbox manages the properties of its own classes"),
    (r"inter\.worker\..*", "strongbox manages authentication between workers"),
    (r"connector\.client\.config\.override\.policy",
        "a connector could authenticate as another connector"),
    (r"metric\.reporters|metrics\.context\..*", "set metrics_port"),
    (r"scheduled\.rebalance\.max\.delay\.ms", "set connect_rebalance_delay_s, in seconds"),
    (r"exactly\.once\.source\.support", "strongbox always enables it"),
)  # fmt: skip


def _find_property_problem(name: str, value: str) -> str:
    if not re.fullmatch(r"[a-z][A-Za-z0-9._-]*", name):
        return (
            f"{name[:60]!r} is not a valid worker property name: write it as Kafka documents it, "
            "such as offset.flush.interval.ms"
        )
    if problem := kafka_config_validation.find_reserved_problem(name, _REFUSED):
        return problem
    if is_plaintext_secret(name, value, strict=True):
        return (
            f"{name} is refused: secrets are not allowed in worker properties, which are not on "
            "the encrypted volume: move it to the 'secrets' of the connectors that need it"
        )
    # Plugins and Kafka's clients have properties of their own.
    is_known = name in kafka_config_validation.load_config_definitions("worker")
    return kafka_config_validation.find_text_problem(name, value) or (
        kafka_config_validation.find_config_problem("worker", name, value) if is_known else ""
    )


def _validate_operator_names(names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if not re.fullmatch(r"[A-Za-z0-9._-]+@operators", name):
            raise ValueError(
                f"{name[:60]!r} is not NAME@operators: only operator certificates can call the "
                "REST API"
            )
    return names


def is_allowed_beside_broker(data: Mapping[str, Any]) -> bool:
    """Return whether a host's raw data asks for a worker beside other services.

    An invalid value counts as yes, so that it is reported with the worker's settings.
    """
    return str(data.get(BESIDE_BROKER, False)).lower() not in ("false", "no", "off")


class ConnectSettings(ServiceSettings):
    prefix: ClassVar[str] = "connect"
    unit: ClassVar[str] = "kafka-connect"
    others: ClassVar[Collection[str]] = ("connect_plugins", "connect_mirrors")

    beside_broker: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Run a worker on a host that is also in the group brokers. Connector plugins "
        "then run on the same kernel as the broker's super-user keys, and the worker's certificate "
        "has the broker's host name. Without this setting, such a host runs no worker.",
    )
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
        "task's error, which they can read, can quote a message, unless the connector is "
        "encrypted.",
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
        dict[str, str], BeforeValidator(kafka_config_validation.stringify_config_values)
    ] = Field(
        default={},
        description="Additional worker properties by their Kafka names, such as "
        '`{"offset.flush.interval.ms": 10000}`. Secrets, invalid values, and other values than '
        "strongbox enforces are refused.",
    )

    @field_validator("config")
    @classmethod
    def _validate_config(cls, values: dict[str, str], info: ValidationInfo) -> dict[str, str]:
        """Return connect_config without the properties that only repeat what strongbox sets."""
        enforced = _ENFORCED | {
            "scheduled.rebalance.max.delay.ms": info.data.get("rebalance_delay_s", 0) * 1000,
            "rest.advertised.port": info.data.get("port"),
        }
        values = kafka_config_validation.drop_enforced(values, enforced)
        raise_problems(_find_property_problem(name, value) for name, value in values.items())
        return values

    @property
    def extra_properties(self) -> dict[str, str]:
        """The properties of connect_config that strongbox does not write itself."""
        own = (*_FACTORS, *_INTERCEPTORS)
        return {name: value for name, value in self.config.items() if name not in own}

    @property
    def interceptors(self) -> dict[str, str]:
        """The properties that list interceptors: those of connect_config, then strongbox's."""
        return {
            name: ",".join(filter(None, (self.config.get(name), "strongbox.ErrorFilter")))
            for name in _INTERCEPTORS
        }

    def find_replication_conflicts(self, factor: int) -> list[str]:
        """Return a message for each internal topic for which connect_config has another
        replication factor than the brokers' default, *factor*.
        """
        return [
            f"connect_config: {name} is refused: it follows kafka_default_replication_factor, "
            f"which is {factor}"
            for name in _FACTORS
            if self.config.get(name, str(factor)) != str(factor)
        ]

    @classmethod
    @override
    def _advise_on_property(cls, key: str) -> str:
        if not key.startswith("connect_"):
            return ""
        name = key.removeprefix("connect_")
        return kafka_config_validation._advise_on_property_as_setting(
            "worker", name, "connect_config"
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
        f"connect_{field} differs between {host_names}: set it once for the group connect"
        for field, host_names in find_differing_settings(hosts, shared).items()
    ]
