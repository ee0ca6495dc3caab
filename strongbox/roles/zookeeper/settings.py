"""The settings of a ZooKeeper server, and their validation across the ensemble."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar, Self

from pydantic import AfterValidator, Field, model_validator

from strongbox.engine.settings import WEAKER, Port, find_differing_settings, find_duplicate_values
from strongbox.services import jvm_option_validation
from strongbox.services.java_service import ServiceSettings

_LEAST_HEAP_MIB = 128
# The fewest snapshots that ZooKeeper itself keeps; it corrects smaller numbers with a warning.
_LEAST_SNAPSHOTS = 3


def _validate_purge_interval(value: int) -> int:
    if value < 1:
        raise ValueError(
            "must be at least 1: with 0 old snapshots are never removed, and secrets that were "
            "deleted from ZooKeeper stay readable in them"
        )
    return value


def _validate_snapshot_count(value: int) -> int:
    if value < _LEAST_SNAPSHOTS:
        raise ValueError(f"must be at least {_LEAST_SNAPSHOTS}, which is ZooKeeper's minimum")
    return value


class ZookeeperSettings(ServiceSettings):
    prefix: ClassVar[str] = "zookeeper"
    unit: ClassVar[str] = "zookeeper"

    id: Annotated[int, Field(ge=1, le=255)] = Field(
        description="ID of this server in the ensemble (myid), 1 to 255 and unique. The ensemble "
        "remembers it, so do not change it. Reuse an ID only on a host that replaces a lost "
        "server."
    )
    client_port: Port = Field(default=2182, description="Port for brokers; mTLS 1.3 only.")
    quorum_port: Port = Field(
        default=2888, description="Port on which followers connect to the leader; mTLS 1.3."
    )
    election_port: Port = Field(default=3888, description="Port for leader election; mTLS 1.3.")
    heap: Annotated[
        str, AfterValidator(jvm_option_validation.make_heap_validator(_LEAST_HEAP_MIB))
    ] = Field(default="512m", description="JVM heap size, such as 512m or 2g.")
    tick_time_ms: Annotated[int, Field(ge=500, le=10_000)] = Field(
        default=2000,
        description="ZooKeeper's tickTime, in milliseconds. It must be the same on all servers.",
    )
    init_limit: Annotated[int, Field(ge=2, le=600)] = Field(
        default=10,
        description="ZooKeeper's initLimit: the ticks that a starting follower has to load the "
        "leader's state.",
    )
    sync_limit: Annotated[int, Field(ge=2, le=600)] = Field(
        default=5,
        description="ZooKeeper's syncLimit: the ticks that a follower may lag before the leader "
        "drops it.",
    )
    snap_retain_count: Annotated[int, AfterValidator(_validate_snapshot_count)] = Field(
        default=3, description="Number of snapshots to keep, at least 3."
    )
    purge_interval_hours: Annotated[int, AfterValidator(_validate_purge_interval)] = Field(
        default=1,
        description="Hours between purges of old snapshots, at least 1. Data that was deleted "
        "from ZooKeeper remains readable in the snapshots until they are purged.",
    )
    max_client_connections: Annotated[int, Field(ge=1)] = Field(
        default=60, description="Maximum number of connections from one client address."
    )
    audit: bool = Field(
        default=False,
        description="Write ZooKeeper's audit log: who changed which znode or was denied, without "
        "the data.",
    )
    quorum_reverse_dns: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: a connecting ensemble member may be verified by the reverse DNS name "
        "of its address, instead of by the IP addresses (common_addresses) in its certificate.",
    )
    start_timeout_s: Annotated[int, Field(ge=10, le=3600)] = Field(
        default=120,
        description="Timeout in seconds for a server to become ready after a start. It is six "
        "times as long while the process is still busy.",
    )

    @model_validator(mode="after")
    def _check_ports_differ(self) -> Self:
        ports = (self.client_port, self.quorum_port, self.election_port)
        if len(set(ports)) < len(ports):
            raise ValueError(
                "zookeeper_client_port, zookeeper_quorum_port and zookeeper_election_port must "
                "differ: give each its own port"
            )
        return self


# A server that differs in one of these cannot join, or uses other timeouts than its peers.
_ENSEMBLE_WIDE = (
    "client_port",
    "quorum_port",
    "election_port",
    "tick_time_ms",
    "init_limit",
    "sync_limit",
    "quorum_reverse_dns",
)


def problems(
    hosts: Mapping[str, ZookeeperSettings], addresses: Mapping[str, Sequence[str]] | None = None
) -> list[str]:
    """Return one message per conflict between the ZooKeeper servers' settings.

    An ensemble of one is accepted, but suits only a test: losing its host loses all metadata.

    :param addresses: ``common_addresses`` of each host; if omitted, addresses are not checked.
    """
    messages = find_duplicate_values(hosts, "id")
    if len(hosts) % 2 == 0:
        messages.append(
            f"the ensemble has an even number of servers ({len(hosts)}): it tolerates no more "
            f"failures than {len(hosts) - 1} would, so use an odd number"
        )
    messages += [
        f"zookeeper_{field} differs between {host_names}: set it once for the group zookeepers"
        for field, host_names in find_differing_settings(hosts, _ENSEMBLE_WIDE).items()
    ]
    messages += [
        f"{host}: common_addresses is empty: the other ZooKeeper servers verify a connection's "
        "source IP address against the certificate's SANs, so list the addresses that this host "
        "connects from"
        for host, settings in hosts.items()
        if addresses and len(hosts) > 1 and not addresses[host] and not settings.quorum_reverse_dns
    ]
    return messages
