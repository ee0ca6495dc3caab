"""Configuration and calls that brokers and controllers share. Pure.

This covers password references, principal mapping, and access to ZooKeeper and the KRaft quorum.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from strongbox.engine.host_calls import HostCall, host_call
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.services.host.quorum_admin import QuorumClient
from strongbox.services.host.storage_format import STORAGE_TOOL_LIMIT_S, NodeStorage, format_storage
from strongbox.services.host.zookeeper_migration_state import ZookeeperClient
from strongbox.services.java_service import (
    JavaServiceHost,
    StoreFilePaths,
)
from strongbox.services.node_names import CONTROLLER

PROVIDER = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
TLS13 = ("TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256")
# A common name as Java prints it (RFC 2253), matched as a whole. No special character is let
# through, so no name can hold a second RDN or the '@' of a super user.
_NAME = "[A-Za-z0-9._-]+"
#: The time limit of a call that uses ZooKeeper or the controllers.
ADMIN_LIMIT_S = 120


def password_reference(store: StoreFilePaths) -> str:
    """Return the config provider reference to a keystore's or truststore's password, for a
    properties file.
    """
    path = PurePosixPath(store.password)
    return f"${{dir:{path.parent}:{path.name}}}"


def keystore_credential_paths(store: StoreFilePaths | None) -> dict[str, str]:
    """Return the keystore, truststore and password paths with which a host's programs connect to
    servers.

    See `protocol.bootstrap`.
    """
    return {kind: getattr(store, kind, "") for kind in ("keystore", "truststore", "password")}


def principal_mapping_rule(unit: str, cluster: str, principal: str) -> str:
    """Return the Kafka rule that maps certificates with the OU *unit* to a principal.

    :param principal: may have ``$1`` for the certificate's common name.
    """
    name = f"({_NAME})" if "$1" in principal else _NAME
    return f"RULE:^CN={name},OU={unit},O={cluster}$/{principal}/"


@dataclass(frozen=True)
class ZookeeperAccess:
    """How a client with the brokers' permissions connects to the ZooKeeper ensemble.

    :param servers: ``host:port`` of each.
    :param chroot: the cluster's root znode.
    :param store: the client's keystore and truststore; None without TLS.
    """

    servers: Sequence[str]
    chroot: str
    store: StoreFilePaths | None

    @property
    def connect(self) -> str:
        """The value of ``zookeeper.connect``: the servers and the chroot."""
        return ",".join(sorted(self.servers)) + self.chroot

    @property
    def client(self) -> ZookeeperClient:
        """The argument of the functions in `host.zookeeper_migration_state`."""
        stores = keystore_credential_paths(self.store)
        return ZookeeperClient(ServerConnection(tuple(sorted(self.servers)), **stores), self.chroot)


@dataclass(frozen=True)
class QuorumAccess:
    """How one broker or controller connects to the cluster's KRaft controllers.

    :param servers: ``host:port`` of each controller.
    :param store: the node's keystore and truststore.
    :param node: its node ID.
    :param own: its entry in *servers*, if it is a controller itself.
    :param brokers: ``host:port`` of each broker, by ID; a controller's restart must allow for those
        that run.
    :param votes: a controller becomes a voter by itself; before Kafka 4.2 it must be added.
    :param voters: the value of ``controller.quorum.voters``, for a static quorum.
    :param listeners: the controllers' ports by listener name, the one that this node uses first.
    :param plain: the name of the plaintext listener of an adopted cluster.
    :param with_others: the adopted cluster's controllers are voters too.
    :param unregisters: the release line can unregister a controller.
    """

    servers: Sequence[str]
    store: StoreFilePaths
    node: int
    own: str = ""
    brokers: Mapping[int, str] = field(default_factory=dict)
    votes: bool = True
    voters: str = ""
    listeners: Mapping[str, int] = field(default_factory=lambda: {CONTROLLER: 9096})
    plain: str = ""
    with_others: bool = False
    unregisters: bool = True

    @property
    def can_remove_controllers(self) -> bool:
        """Whether a controller can leave the quorum without blocking a later upgrade."""
        return self.votes and self.unregisters

    @property
    def tls(self) -> bool:
        """Whether this node connects to the controllers over TLS."""
        return next(iter(self.listeners)) != self.plain

    @property
    def encrypted(self) -> list[str]:
        """The names of the controllers' listeners that use TLS."""
        return [name for name in self.listeners if name != self.plain]

    @property
    def protocols(self) -> str:
        """The controllers' entries of ``listener.security.protocol.map``."""
        return ",".join(
            f"{name}:{'PLAINTEXT' if name == self.plain else 'SSL'}" for name in self.listeners
        )

    @property
    def client(self) -> QuorumClient:
        """The argument of the functions in `host.quorum_admin`."""
        servers = sorted(self.servers, key=lambda server: (server != self.own, server))
        stores = keystore_credential_paths(self.store if self.tls else None)
        return QuorumClient(
            ServerConnection(tuple(servers), **stores),
            self.node,
            self.own,
            self.votes,
            [*self.listeners.items()],
            self.brokers,
        )

    def format_storage_call(
        self,
        host: JavaServiceHost,
        properties: str,
        alone: bool = False,
        ensemble: ZookeeperAccess | None = None,
    ) -> HostCall[None]:
        """Return the call that formats the node's storage, unless it is formatted.

        :param properties: the path of the node's configuration.
        :param alone: it is the first controller of a new cluster, and the only voter. Any other
            node gets the cluster ID from the running controllers.
        :param ensemble: the source of the cluster ID, when a ZooKeeper cluster gets its first
            controller.
        """
        folder = host.layout.tmp
        java = [
            host.common.java, "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            "-XX:-UsePerfData", "-XX:-CreateCoredumpOnCrash", "-XX:-UseBASE64Intrinsics",
            f"-Djava.io.tmpdir={folder}",
            f"-Dorg.apache.kafka.automatic.config.providers={PROVIDER}",
            "-cp", f"{host.software}/libs/*",
        ]  # fmt: skip
        id_source: QuorumClient | ZookeeperClient | None
        if alone:
            voters = ["--standalone"]
            id_source = ensemble.client if ensemble else None
        else:
            voters = [] if self.voters else ["--no-initial-controllers"]
            id_source = self.client
        mounts = host.guard.mounts if host.guard else ()
        storage = NodeStorage(
            java, host.layout.service, folder, mounts, ["-c", properties, *voters]
        )
        call = host_call(format_storage, storage, id_source).labelled(*storage.options)
        return call.within(STORAGE_TOOL_LIMIT_S + ADMIN_LIMIT_S)
