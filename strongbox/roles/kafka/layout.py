"""A broker's paths and directories, and the inputs from which its files are rendered. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from cryptography import x509

from strongbox.engine.file_plan import ManagedDirectory
from strongbox.roles.kafka.cli_tool_list import KRAFT_TOOLS, CliTool
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.kafka.supported_releases import KAFKA_3, KafkaRelease
from strongbox.services import record_size_limit
from strongbox.services.broker_controller_common import QuorumAccess, ZookeeperAccess
from strongbox.services.java_service import JavaServiceHost, ServiceFolders, StoreFilePaths

USER = "kafka"
UNIT = "/etc/systemd/system/kafka.service"
CLI = "/usr/local/bin/kafka-cli"
CHROOT = "/kafka"


@dataclass(frozen=True)
class ListenerStores:
    """The keystores and truststores of a broker's INTERNAL, CLIENT and additional listeners."""

    internal: StoreFilePaths
    client: StoreFilePaths
    added: Mapping[str, StoreFilePaths] = field(default_factory=dict)

    @property
    def stores_by_listener_name(self) -> Mapping[str, StoreFilePaths]:
        """The stores of all listeners, by listener name."""
        return {"INTERNAL": self.internal, "CLIENT": self.client, **self.added}


class BrokerLayout(ServiceFolders):
    """The directories of the broker service."""

    service = USER


@dataclass(frozen=True, kw_only=True)
class BrokerHost(JavaServiceHost):
    """Everything that is needed to configure one broker.

    :param brokers: ``host:port`` of every broker's inter-broker listener.
    :param data_volumes: mount points of the volumes that hold only partitions.
    :param quorum: the KRaft controllers that the broker uses.
    :param ensemble: the ZooKeeper ensemble; set together with ``quorum`` only during a migration.
    :param has_controllers: whether the inventory declares any controllers.
    :param cluster_warnings: warnings that concern the whole cluster, such as of open CVEs.
    :param default_record_limit: the cluster's default for `record_limit`; by default, it suits this
        broker alone.
    :param read_ca_file: reads the certificates from a listener's file of external CAs.
    :param skipped: the brokers and controllers that this run skips, by ID.
    :param read_scram_salt: returns the cluster's part of the passwords' salts, if it has one.
    """

    folders = BrokerLayout
    settings: KafkaSettings
    brokers: Sequence[str]
    stores: ListenerStores
    release: KafkaRelease = KAFKA_3
    data_volumes: Sequence[str] = ()
    quorum: QuorumAccess | None = None
    ensemble: ZookeeperAccess | None = None
    has_controllers: bool = False
    cluster_warnings: Sequence[str] = ()
    default_record_limit: int | None = None
    read_ca_file: Callable[[str], Sequence[x509.Certificate]]
    skipped: Mapping[int, str] = field(default_factory=dict)
    read_scram_salt: Callable[[], str] = field(default=str, compare=False, repr=False)

    @property
    def is_kraft_mode(self) -> bool:
        """Whether the broker runs in KRaft mode, without ZooKeeper."""
        return self.quorum is not None and self.ensemble is None

    @property
    def may_restart_unchecked(self) -> bool:
        """Whether a restart may take partitions offline, as every restart of a sole broker does."""
        return self.settings.allow_unsafe_restart or len(self.brokers) == 1

    @property
    def record_limit(self) -> int:
        """The largest decompressed record that the broker accepts, in bytes."""
        config = self.settings.config
        default = self.default_record_limit or record_size_limit.choose_default_limit(
            [(self.settings.heap, config)]
        )
        return int(config.get(record_size_limit.PROPERTY, default))

    @property
    def cli_tools(self) -> Sequence[CliTool]:
        """The tools that this broker's `kafka-cli` offers."""
        if not self.is_kraft_mode:
            return self.release.tools
        return [
            *(tool for tool in self.release.tools if "zookeeper" not in tool.name),
            *KRAFT_TOOLS,
        ]

    @property
    def properties(self) -> str:
        """The path of server.properties."""
        return f"{self.layout.config}/server.properties"

    @property
    def keystore_and_truststore_files(self) -> Sequence[str]:
        # The ZooKeeper store is left out: it is reread for each new connection.
        stores = self.stores.stores_by_listener_name.values()
        return sorted(path for store in stores for path in (store.keystore, store.truststore))

    @property
    def principal_mapping_path(self) -> str:
        """The path of the file that maps external certificates and OIDC tokens to principals."""
        return f"{self.layout.config}/applications"

    @property
    def log_dirs(self) -> list[str]:
        """Kafka's log directories.

        Each is a subdirectory of its volume, as Kafka would take ext4's lost+found for a partition.
        """
        return [f"{mount}/kafka" for mount in self.data_volumes] or [self.layout.data]

    @property
    def writable_folders(self) -> Sequence[str]:
        return list(dict.fromkeys([*super().writable_folders, *self.log_dirs]))

    @property
    def bootstrap_servers(self) -> list[str]:
        """The bootstrap servers: this broker first, then the others, for when this one is down."""
        own = f"{self.common.hostname}:{self.settings.inter_broker_port}"
        return [own, *sorted(set(self.brokers) - {own})]


def broker_directories(
    base_dir: str, data_volumes: Sequence[str] = (), is_base_shared: bool = False
) -> list[ManagedDirectory]:
    """Return the directories that must exist before a broker's keystores are written."""
    layout = BrokerLayout(base_dir, is_base_shared)
    return layout.directories(
        layout.audit_directory,
        *(ManagedDirectory(mount, "root", USER, "750") for mount in data_volumes),
        *(ManagedDirectory(f"{mount}/kafka", USER, USER, mode="700") for mount in data_volumes),
    )
