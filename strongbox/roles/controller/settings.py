"""The settings of a KRaft controller, and their validation across the quorum."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Annotated, ClassVar, Self, override

from pydantic import AfterValidator, Field, PrivateAttr

from strongbox.engine.settings import Port, find_differing_settings, find_duplicate_values
from strongbox.services import jvm_option_validation
from strongbox.services.hybrid_key_exchange_lockouts import KeyExchange
from strongbox.services.java_service import KafkaNodeSettings
from strongbox.services.node_names import CONTROLLER

_LEAST_HEAP_MIB = 128
_ARCHIVE = ("archive", "archive_sha512", "apache_classes", "reviewed_classes")
# The broker properties that controllers apply to the whole cluster, as read by Kafka 4.4's
# ControllerServer, ControllerApis and ControllerConfigurationValidator. Threads, buffers and
# connections are configured per process.
_CONTROLLER_PROPERTIES = re.compile(
    r"(alter\.config|create\.topic)\.policy\.class\.name|delete\.topic\.enable|num\.partitions"
    r"|auto\.leader\.rebalance\.enable|leader\.imbalance\..*|unclean\.leader\.election\..*"
    r"|broker\.(heartbeat\.interval|session\.timeout)\.ms|metadata\..*|unstable\..*"
    r"|client\.quota\.callback\.class|controller\.(performance|quorum|quota)\..*"
    # Topic and group configurations are validated against these defaults.
    r"|group\.(consumer|share|streams)\..*|message\.max\.bytes|compression\..*"
    r"|log\.(cleaner\.(delete|m)|cleanup|flush\.interval|index|local|message|preallocate|remote|roll"
    r"|segment|retention\.(bytes|hours|minutes|ms)).*"
    # ZooKeeper's timeouts, during a migration.
    r"|zookeeper\..*"
)


def properties_to_copy_to_controllers(config: Mapping[str, str]) -> dict[str, str]:
    """Return the broker properties that the controllers need too."""
    return {
        key: value for key, value in sorted(config.items()) if _CONTROLLER_PROPERTIES.fullmatch(key)
    }


class ControllerSettings(KafkaNodeSettings):
    prefix: ClassVar[str] = "controller"
    unit: ClassVar[str] = "kafka-controller"

    id: Annotated[int, Field(ge=0, le=2**31 - 1)] = Field(
        description="Node ID of this KRaft controller, unique among controllers and brokers. It "
        "is stored with the data and cannot be changed later. Reuse an ID only on a host that "
        "replaces a lost controller."
    )
    port: Port = Field(
        default=9096, description="Port for brokers, operators and the other controllers; mTLS 1.3."
    )
    listener: Annotated[str, Field(pattern=r"^[A-Z][A-Z0-9]{0,30}$")] = Field(
        default=CONTROLLER,
        description="Name of the controller listener. Set another name only if `strongbox adopt` "
        "says so, when these controllers take over from existing ones. It cannot be changed later.",
    )
    key_exchange: KeyExchange = Field(
        default="any",
        description="Key exchange of the controller listener: `hybrid` accepts only hybrid ML-KEM "
        "groups. See `strongbox help key-exchange`.",
    )
    heap: Annotated[
        str, AfterValidator(jvm_option_validation.make_heap_validator(_LEAST_HEAP_MIB))
    ] = Field(default="512m", description="JVM heap size, such as 512m or 2g.")
    start_timeout_s: Annotated[int, Field(ge=10, le=3600)] = Field(
        default=120,
        description="Timeout in seconds for a controller to become ready after a start. It is six "
        "times as long while the process is still busy.",
    )
    _old: Collection[int] = PrivateAttr(())

    @property
    def is_hybrid(self) -> bool:
        return self.key_exchange == "hybrid"

    @property
    def old_controller_ids(self) -> Collection[int]:
        """The IDs of the original controllers of a cluster that strongbox took over, which the
        inventory's controllers have replaced.
        """
        return self._old

    def with_old_controller_ids(self, old: Collection[int]) -> Self:
        copy = self.model_copy()
        copy._old = old
        return copy

    @classmethod
    @override
    def full_key(cls, field: str) -> str:
        """Return a setting's name in pyinfra's host data. The settings for Kafka's archive keep
        the brokers' names.
        """
        return f"kafka_{field}" if field in _ARCHIVE else super().full_key(field)


def problems(hosts: Mapping[str, ControllerSettings]) -> list[str]:
    """Return one message per conflict between the controllers' settings.

    A single controller is accepted, but suits only a test: losing its host loses all metadata.
    """
    messages = find_duplicate_values(hosts, "id")
    if len(hosts) % 2 == 0:
        messages.append(
            f"there is an even number of controllers ({len(hosts)}): they tolerate no more "
            f"failures than {len(hosts) - 1} would, so use an odd number"
            + (". An existing quorum cannot shrink below three" if len(hosts) == 2 else "")
        )
    messages += [
        f"controller_{field} differs between {host_names}: set it once for the group controllers"
        for field, host_names in find_differing_settings(
            hosts, ["port", "listener", "key_exchange"]
        ).items()
    ]
    return messages
