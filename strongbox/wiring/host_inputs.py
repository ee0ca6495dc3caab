"""Derives the roles' inputs from the declared cluster: for each host, and once for all."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any, Self

from pyinfra import logger
from pyinfra.api.exceptions import OperationError

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.engine.tls_port_spec import Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.operator_io.text import escape_unprintable
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.common.deploy import HostPrerequisites
from strongbox.roles.connect.files import ConnectHost
from strongbox.roles.connectors.role import ConnectorsHost
from strongbox.roles.controller.files import ControllerHost
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.shell_commands import build_broker_connection
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.tls.facts import find_served_cert_mismatch
from strongbox.roles.tls.keystore_planning import (
    has_usable_service_keystores,
    will_update_service_keystores,
)
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.operations import had_locked_volume_at_planning
from strongbox.roles.zookeeper.files import ZookeeperHost
from strongbox.services.broker_controller_common import ZookeeperAccess
from strongbox.services.java_service import UnitGuard
from strongbox.services.role import ServiceHostRole
from strongbox.system.archive_spec import Archive, checksum_list_path
from strongbox.wiring import (
    broker_inputs,
    connect_worker_inputs,
    connectors,
    controller_inputs,
    shared_role_inputs,
    zookeeper_inputs,
)
from strongbox.wiring.service_wiring import (
    SERVICES,
    ServiceWiring,
    find_service_wiring,
)

Managed = Sequence[ManagedDirectory | ManagedFile]


class HostInputs(ABC):
    """What is declared for one host, and what its roles add up to, computed on demand.

    `node`, `service`, `service_role_input`, `root`, `archive`, `redactor` and
    `hosts_of_same_service` describe the host's main service, which on a shared host is the broker.
    `services` has them for each service. For one of those, `zookeeper`, `controller`, `broker`,
    `worker` and `connectors` are None unless they are its own. What the roles add up to, such as
    `certificates` and `listeners`, is still the whole host's.

    :param node: the declaration of the host, or of one service on it.
    :param whole_host: the inputs of that service's host.
    """

    def __init__(
        self,
        cluster_context: ClusterInputs[Any],
        node: DeclaredHost,
        whole_host: Self | None = None,
    ) -> None:
        self.cluster_context: ClusterInputs[Self] = cluster_context
        self.cluster: Cluster = cluster_context.cluster
        self.name: str = node.name
        self.node = node
        self.whole_host: Self = whole_host or self
        self.service, self.java = (
            find_service_wiring(node),
            self.cluster.nodes[node.name].common.java,
        )

    @abstractmethod
    def build_roles(self) -> list[HostRole]:
        """Create the host's roles, which read these inputs in turn."""

    @cached_property
    def services(self) -> Sequence[Self]:
        """The inputs of each service on the host, each service before those that depend on it."""
        if self.whole_host is not self or not self.node.other_services:
            return (self,)
        return [type(self)(self.cluster_context, node, self) for node in self.node.per_service]

    @property
    def other_services(self) -> list[Self]:
        """Those of `services` that share the host with its main service."""
        return [item for item in self.services if item.node.unit != self.node.unit]

    @property
    def active_services(self) -> list[Self]:
        """`services`, without an idle controller beside a broker."""
        return [item for item in self.services if item is self or not item.is_idle]

    @cached_property
    def roles(self) -> list[HostRole]:
        """The host's roles, in the order in which their files are written."""
        return self.build_roles() if self.whole_host is self else self.whole_host.roles

    @property
    def is_first_broker(self) -> bool:
        """Whether this is the one broker that queries and checks what is cluster-wide."""
        return self.name == self.choose_available_host(self.brokers)

    def choose_available_host(self, names: Collection[str]) -> str:
        """Return the first of the hosts that a verification can inspect, or else the first."""
        available = (name for name in names if name not in self.cluster_context.unavailable)
        return next(available, next(iter(names), ""))

    def get_role[P: HostRole](self, kind: type[P]) -> P:
        """Return this host's instance of the given `HostRole` class."""
        return next(item for item in self.roles if isinstance(item, kind))

    @property
    def service_role(self) -> ServiceHostRole:
        """The role of the service, with its own files and keystores."""
        roles = (item for item in self.roles if isinstance(item, ServiceHostRole))
        return next(item for item in roles if item.unit == self.node.unit)

    def build_start_guard(self, *folders: str) -> UnitGuard | None:
        """Return the conditions that keep a systemd unit from starting unless these folders are on
        encrypted volumes.

        The result is None if the host's volumes are unencrypted.
        """
        return shared_role_inputs.build_start_guard(self.cluster, self.node, folders)

    # Queries that the services' roles make about any host, by its name.

    def had_locked_volume(self, name: str) -> bool:
        """Return whether a host had a locked or unreadable volume when the run was planned."""
        return had_locked_volume_at_planning(name, self.volumes_of_all_hosts)

    def needs_new_keystores(self, name: str, unit: str = "") -> bool:
        """Return whether this run must write a keystore of one service, or of any, on a host."""
        certificates = self.cluster_context.hosts[name].certificates
        return will_update_service_keystores(certificates, unit=unit)

    def list_certificates_of_all_hosts(self) -> list[HostCertificates]:
        """Return the certificates of all hosts, except those that the run leaves out as down."""
        down = {*self.cluster.excluded_down_hosts, *self.cluster_context.unavailable}
        return [
            item.certificates
            for name, item in self.cluster_context.hosts.items()
            if name not in down
        ]

    def has_usable_keystores(self, name: str) -> bool:
        """Return whether a host's main service had usable keystores before this run."""
        return has_usable_service_keystores(self.cluster_context.hosts[name].certificates)

    def find_served_cert_mismatch(self, name: str, patience_s: float) -> str:
        """Return how the certificates on the ports of a host's first service differ from those on
        disk, or "". Only ZooKeeper needs this, as the others report what they have loaded.

        :param patience_s: how long to wait for them to match.
        """
        first = self.cluster_context.hosts[name].services[0]
        stores = {
            base: first.certificates.stores[base]
            for base in first.certificates.list_service_stores(first.node.unit)
        }
        own = replace(first.certificates, stores=stores)
        return find_served_cert_mismatch(own, patience_s=patience_s)

    @property
    def service_role_input(self) -> Any:
        """The input of the role of this host's service, such as a `BrokerHost`."""
        return self.cluster_context.role_inputs[self.node.unit][self.name]

    def observe_service(self, now: bool = False) -> Any:
        """Return the service's state on this host, from the cache unless *now* is set."""
        hosts = {self.name: self.service_role_input}
        return self.service.lifecycle.observe_host_state(self.name, hosts, now)

    @property
    def root(self) -> str:
        """The root folder of the host's service. Reading this does not need the service's
        archive.
        """
        return f"{self.node.common.base_dir}/{self.node.unit}"

    @property
    def archive(self) -> Archive:
        return shared_role_inputs.resolve_node_archive(self.node)

    @property
    def redactor(self) -> Redactor:
        return shared_role_inputs.build_log_redactor(self.node)

    @property
    def volumes(self) -> VolumesHost:
        return self.cluster_context.volumes[self.name]

    @property
    def volumes_of_all_hosts(self) -> Mapping[str, VolumesHost]:
        """The volumes of all hosts, except those that the run leaves out as down."""
        return self.cluster_context.volumes_of_present_hosts

    @property
    def hosts_of_same_service(self) -> Mapping[str, Any]:
        """All hosts that run this host's service, except those that the run leaves out as down."""
        return self.cluster_context.hosts_of_service(self.service)

    @property
    def ensemble(self) -> Mapping[str, ZookeeperHost]:
        return self.cluster_context.ensemble

    @property
    def controllers(self) -> Mapping[str, ControllerHost]:
        return self.cluster_context.controllers

    @property
    def idle_controllers(self) -> Mapping[str, ControllerHost]:
        """The declared controllers that wait for a migration to KRaft and do not run yet."""
        return self.cluster_context.idle_controllers

    @property
    def brokers(self) -> Mapping[str, BrokerHost]:
        return self.cluster_context.brokers

    @property
    def workers(self) -> Mapping[str, ConnectHost]:
        """The Kafka Connect workers, by host name."""
        return self.cluster_context.workers

    @property
    def broker_admin_connection(self) -> ServerConnection:
        """The input that a program on this broker needs to query all brokers."""
        return build_broker_connection(self.service_role_input)

    @property
    def migration_zookeeper_access(self) -> ZookeeperAccess | None:
        """How the first broker reaches ZooKeeper to query a migration; None on all other hosts."""
        is_querying_host = self.is_first_broker and self.cluster.has_zookeeper
        return (
            shared_role_inputs.build_ensemble_config(self.cluster, self.whole_host.node)
            if is_querying_host
            else None
        )

    @cached_property
    def certificates(self) -> HostCertificates:
        common = self.node.common
        stores = {base: store for role in self.roles for base, store in role.stores.items()}
        return HostCertificates(
            name=self.name,
            cluster=self.cluster.name,
            hostname=common.hostname,
            java=common.java,
            settings=self.node.tls,
            owner=self.whole_host.node.unit,
            stores=stores,
            all_hosts=self.list_certificates_of_all_hosts,
        )

    @cached_property
    def managed_files_and_dirs(self) -> Managed:
        """All files and directories that a run writes to the host, except keys and certificates.

        :raises OperationError: if the host's distribution is not known, or two roles declare one
            path differently.
        """
        by_path: dict[str, ManagedDirectory | ManagedFile] = {}
        declared = (item for role in self.roles for item in role.files)
        for item in declared:
            if by_path.setdefault(item.path, item) != item:
                raise OperationError(
                    f"{self.name}: two roles declare {item.path} differently, and every run would "
                    "rewrite it: give one of them another path. Nothing was changed"
                )
        return list(by_path.values())

    @cached_property
    def host_prerequisites(self) -> HostPrerequisites:
        """The packages, accounts and directories that the host needs, and the paths to inspect.

        :raises OperationError: if the host's distribution is not known.
        """
        paths = [
            *(item.path for item in self.managed_files_and_dirs),
            *(path for role in self.roles for path in role.inspected_paths),
            *shared_role_inputs.list_service_folders(self.node),
            *map(checksum_list_path, self.software_folders),
        ]
        # Other roles have folders inside those of the services.
        roles = sorted(self.roles, key=lambda role: not isinstance(role, ServiceHostRole))
        folders = (item for role in roles for item in role.folders_on_volumes)
        packages = (package for role in self.roles for package in role.packages)
        return HostPrerequisites(
            packages=list(dict.fromkeys(packages)),
            accounts=tuple(account for role in self.roles for account in role.accounts),
            directories=list(dict.fromkeys(folders)),
            paths=list(dict.fromkeys(paths)),
        )

    @property
    def software_folders(self) -> list[str]:
        """The folders of all software that the host's roles install."""
        folders = (folder for role in self.roles for folder in role.software_folders)
        return list(dict.fromkeys(folders))

    @property
    def listeners(self) -> list[Listener]:
        """The ports that are declared to be open on the host."""
        return [
            *(item for _, item in self.certificates.listeners),
            *(listener for role in self.roles for listener in role.listeners),
        ]

    @property
    def connectors(self) -> ConnectorsHost | None:
        node = next((item.node for item in self.services if item.node.connect), self.node)
        checker = self.choose_available_host(self.workers) if node.connect else ""
        return connectors.build_connectors_host(self.cluster, node, checker)

    def _find_role_input[T](self, kind: type[T]) -> T | None:
        inputs = (item.service_role_input for item in self.services)
        return next((item for item in inputs if isinstance(item, kind)), None)

    @property
    def zookeeper(self) -> ZookeeperHost | None:
        return self._find_role_input(ZookeeperHost)

    @property
    def controller(self) -> ControllerHost | None:
        return None if self.idle_controllers else self._find_role_input(ControllerHost)

    @property
    def broker(self) -> BrokerHost | None:
        return self._find_role_input(BrokerHost)

    @property
    def worker(self) -> ConnectHost | None:
        return self._find_role_input(ConnectHost)

    @property
    def is_idle(self) -> bool:
        """Whether the service is a controller that waits for a migration, and does not run yet."""
        return bool(self.node.controller and self.cluster.are_controllers_idle)


class ClusterInputs[H: HostInputs]:
    """The role inputs of all hosts, built once per cluster and shared between the hosts.

    ``unavailable`` are the hosts that a verification has found to be unreachable or locked.
    """

    def __init__(self, cluster: Cluster, host_type: type[H]) -> None:
        self.cluster, self._host_type = cluster, host_type
        self.unavailable: Collection[str] = ()

    def map_nodes[T](self, make: Callable[[Cluster, DeclaredHost], T]) -> dict[str, T]:
        """Return the result of `make` for every node, by name."""
        return {name: make(self.cluster, node) for name, node in self.cluster.nodes.items()}

    @cached_property
    def role_inputs(self) -> dict[str, dict[str, Any]]:
        """The input of each service's role, by unit and host name."""
        return {
            service.unit: {
                node.name: service.build_role_input(self.cluster, node)
                for node in self.cluster.service_nodes
                if node.unit == service.unit
            }
            for service in SERVICES
        }

    def hosts_of_service(self, service: ServiceWiring) -> dict[str, Any]:
        """Return the role inputs of a service's hosts by name, without the skipped hosts."""
        skipped, hosts = self.cluster.excluded_down_hosts, self.role_inputs[service.unit]
        return {name: item for name, item in hosts.items() if name not in skipped}

    @cached_property
    def ensemble(self) -> dict[str, ZookeeperHost]:
        return self.hosts_of_service(zookeeper_inputs)

    @cached_property
    def controllers(self) -> dict[str, ControllerHost]:
        return {} if self.idle_controllers else self.hosts_of_service(controller_inputs)

    @cached_property
    def idle_controllers(self) -> dict[str, ControllerHost]:
        return self.hosts_of_service(controller_inputs) if self.cluster.are_controllers_idle else {}

    @cached_property
    def brokers(self) -> dict[str, BrokerHost]:
        return self.hosts_of_service(broker_inputs)

    @cached_property
    def workers(self) -> dict[str, ConnectHost]:
        return self.hosts_of_service(connect_worker_inputs)

    @cached_property
    def volumes(self) -> dict[str, VolumesHost]:
        periods = self.cluster.any_host.evidence.cryptoperiods
        if periods.dates:
            from strongbox.compliance.stored_reports import load_key_first_seen_dates  # slow

            reports = Path(self.cluster.evidence_dir) / self.cluster.name
            signing, invalid = self.cluster.any_host.evidence.signing, dict[str, str]()
            periods = periods.drop_dates_after_first_report(
                load_key_first_seen_dates(reports, signing, invalid)
            )
            for name, reason in invalid.items():
                logger.warning(escape_unprintable(f"{reports / name} was not used: {reason}"))
        hosts = self.map_nodes(shared_role_inputs.build_volumes_host).items()
        return {name: replace(host, cryptoperiods=periods) for name, host in hosts}

    @cached_property
    def volumes_of_present_hosts(self) -> dict[str, VolumesHost]:
        skipped = self.cluster.excluded_down_hosts
        return {name: item for name, item in self.volumes.items() if name not in skipped}

    @cached_property
    def hosts(self) -> dict[str, H]:
        return {name: self._host_type(self, node) for name, node in self.cluster.nodes.items()}
