"""Combines the declared cluster and all roles' contributions into the input for each host."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, lru_cache, partial
from pathlib import Path
from typing import Any, Protocol, TypeVar

from pyinfra import logger
from pyinfra.api.exceptions import OperationError
from typing_extensions import override

from strongbox.compliance.check_types import CheckResult, RoleCheck
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.engine.operations import (
    is_host_in_limit,
    make_paths_probe,
    make_prerequisites_query,
    once_per_run,
    require_available_packages,
)
from strongbox.engine.tls_port_spec import Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.operator_io.text import escape_unprintable
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.common.deploy import HostPrerequisites
from strongbox.roles.connect.files import ConnectHost
from strongbox.roles.connectors.role import ConnectorsHost
from strongbox.roles.controller.files import ControllerHost
from strongbox.roles.ebs.aws_resource_types import VolumeRef
from strongbox.roles.ebs.host_config import EbsHost, VolumeMount
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.role import HardeningHostRole
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.shell_commands import build_broker_connection
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.tls.facts import find_served_cert_mismatch
from strongbox.roles.tls.keystore_planning import (
    has_usable_service_keystores,
    will_update_service_keystores,
)
from strongbox.roles.tls.rotation.participants import RotationHosts
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from strongbox.roles.volumes.boot.files import BootUnlockConfig
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.names import luks_uuid
from strongbox.roles.volumes.operations import had_locked_volume_at_planning
from strongbox.roles.volumes.role import VolumesHostRole
from strongbox.roles.volumes.scripts import build_zero_new_disk_command
from strongbox.roles.zookeeper.files import ZookeeperHost
from strongbox.services.broker_controller_common import ZookeeperAccess
from strongbox.services.host.service_state import ServiceState
from strongbox.services.java_service import UnitGuard
from strongbox.services.lifecycle import ServiceLifecycle
from strongbox.services.restart_order import TurnCandidate, predict_restart_sequence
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
from strongbox.wiring.host_roles import build_host_roles, list_units_using_volumes

Managed = Sequence[ManagedDirectory | ManagedFile]
T = TypeVar("T")
P = TypeVar("P", bound=HostRole)


class ServiceWiring(Protocol):
    """The interface of the modules that describe a service: zookeeper, controller, kafka, connect.

    A new service needs a role with a `ServiceLifecycle`, such a module, an entry in `SERVICES`, and
    one in `strongbox.inventory.service_catalog`.
    """

    unit: str  # the name of the systemd unit and of the service's account

    @property
    def lifecycle(self) -> ServiceLifecycle[Any, Any]:
        """Configures, starts and restarts the service."""

    def build_role_input(self, cluster: Cluster, node: DeclaredHost) -> Any:
        """Return the input of the service's role for one host."""

    def stores(self, cluster: Cluster, node: DeclaredHost) -> Mapping[str, StoreSpec]:
        """Return a host's keystores by path without extension, each with the ports that
        present it.
        """


SERVICES: tuple[ServiceWiring, ...] = (
    zookeeper_inputs,
    controller_inputs,
    broker_inputs,
    connect_worker_inputs,
)
ZOOKEEPER_WIRING, CONTROLLER_WIRING, KAFKA_WIRING, CONNECT_WIRING = SERVICES


def find_service_wiring(node: DeclaredHost) -> ServiceWiring:
    """Return the module that describes the service that a node runs."""
    return next(item for item in SERVICES if item.unit == node.unit)


class HostContext:
    """All input that `deploys/site.py` passes to the roles for one host, computed on demand.

    `node`, `service`, `service_role_input`, `root`, `archive`, `redactor` and
    `hosts_of_same_service` describe the host's main service, which on a shared host is the broker.
    `services` has them for each service.
    """

    def __init__(self, cluster_context: _ClusterContext, name: str) -> None:
        self.cluster_context, self.cluster = cluster_context, cluster_context.cluster
        self.name: str = name
        self.node: DeclaredHost = self.cluster.nodes[name]
        self.service, self.java = find_service_wiring(self.node), self.node.common.java

    @cached_property
    def services(self) -> Sequence[HostContext]:
        """A context for each service on the host, each service before those that depend on it."""
        if not self.node.other_services:
            return (self,)
        return [_ServiceContext(self, node) for node in self.node.per_service]

    @property
    def other_services(self) -> list[HostContext]:
        """Those of `services` that share the host with its main service."""
        return [item for item in self.services if item.node.unit != self.node.unit]

    @property
    def active_services(self) -> list[HostContext]:
        """`services`, without an idle controller beside a broker."""
        return [item for item in self.services if item is self or not item.is_idle]

    @property
    def whole_host(self) -> HostContext:
        """The context of the host, also if this is that of one of its `services`."""
        return self

    @cached_property
    def roles(self) -> list[HostRole]:
        """The host's roles, in the order in which their files are written."""
        return build_host_roles(self) if self.whole_host is self else self.whole_host.roles

    @property
    def is_first_broker(self) -> bool:
        """Whether this is the one broker that queries and checks what is cluster-wide."""
        return self.name == self.choose_available_host(self.brokers)

    def choose_available_host(self, names: Collection[str]) -> str:
        """Return the first of the hosts that a verification can inspect, or else the first."""
        available = (name for name in names if name not in self.cluster_context.unavailable)
        return next(available, next(iter(names), ""))

    def get_role(self, kind: type[P]) -> P:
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
    def boot_unlock_config(self) -> BootUnlockConfig | None:
        return self.get_role(VolumesHostRole).boot_unlock

    @property
    def volumes(self) -> VolumesHost:
        return self.cluster_context.volumes[self.name]

    @property
    def volumes_of_all_hosts(self) -> Mapping[str, VolumesHost]:
        """The volumes of all hosts, except those that the run leaves out as down."""
        return self.cluster_context.volumes_of_present_hosts

    @property
    def hardening(self) -> HardenedHost:
        return self.get_role(HardeningHostRole).host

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
    def host_queries(self) -> list[HostQuery[Any]]:
        """The probes that `deploys/site.py` runs on the host before it changes anything."""
        return [
            make_prerequisites_query(
                self.host_prerequisites.packages, self.host_prerequisites.accounts
            ),
            make_paths_probe(self.host_prerequisites.paths),
            *(query for role in self.roles for query in role.host_queries),
        ]

    @property
    def prechecks(self) -> list[Callable[[], object]]:
        """The host's prechecks. Each raises OperationError if the run could not do its
        work there.
        """
        own = partial(
            require_available_packages,
            self.host_prerequisites.packages,
            self.host_prerequisites.accounts,
        )
        return [own, *(check for role in self.roles for check in role.prechecks)]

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
    def role_checks(self) -> list[RoleCheck]:
        """The checks that the host's roles contribute to a verification."""
        from strongbox.workflows.verify.role_checks import list_role_checks  # other runs need none

        return list_role_checks(self)

    @cached_property
    def crypto_assets(self) -> AssetListing:
        """The entries of the host's roles in the cryptographic inventory."""
        from strongbox.workflows.verify.role_assets import list_role_assets

        return list_role_assets(self)

    @cached_property
    def lists_cluster_assets(self) -> bool:
        """Whether this is the one host that also lists the cluster-wide cryptographic assets.

        That is the first broker. `workflows.verify.verification_inputs` chooses another host if a
        verification cannot inspect it.
        """
        return self.name == next(iter(self.cluster.brokers or self.cluster.nodes))

    @property
    def connector_secret_dirs(self) -> dict[str, str]:
        """The directory of each connector's secrets on the workers."""
        first = next(iter(connectors.build_connect_workers(self.cluster).values()), None)
        names = self.cluster.all_connectors
        return {name: f"{first.secrets}/{name}" for name in names} if first else {}

    @property
    def cryptoperiods(self) -> Cryptoperiods:
        return self.cluster.any_host.evidence.cryptoperiods

    @property
    def key_file_protection_text(self) -> str:
        """A description of what protects the service's key files, for the cryptographic
        inventory.
        """
        volume = "" if self.node.volumes.unencrypted else " and the encrypted volume"
        return f"file permissions{volume}"

    def find_previous_check_evidence(self, claim: str) -> Sequence[str]:
        """Return a check's baseline for this host from earlier reports.

        A host that was renamed in the inventory is recognized by the names of its audit logs.
        """
        from strongbox.roles.audit.checkpoints import parse_checkpoints
        from strongbox.workflows.verify.deploy import get_inheritance

        folder = Path(self.cluster.evidence_dir) / self.cluster.name
        baselines = get_inheritance(folder, self.cluster.any_host.evidence.signing).state.baselines
        hostnames = (self.node.common.hostname, self.node.volumes_host)
        former = [
            name
            for name, lines in baselines.get("audit.chain", {}).items()
            if name not in self.cluster.nodes
            and any(
                checkpoint.log.split()[0] in hostnames
                for checkpoint in parse_checkpoints("\n".join(lines))
            )
        ]
        by_host = baselines.get(claim, {})
        return by_host.get(self.name, [line for name in former for line in by_host.get(name, ())])

    @property
    def connectors(self) -> ConnectorsHost | None:
        node = next((item.node for item in self.services if item.node.connect), self.node)
        checker = self.choose_available_host(self.workers) if node.connect else ""
        return connectors.build_connectors_host(self.cluster, node, checker)

    def _find_role_input(self, kind: type[T]) -> T | None:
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


class _ServiceContext(HostContext):
    """The context of one service on a shared host.

    `zookeeper`, `controller`, `broker`, `worker` and `connectors` are None for the other services.
    What the roles add up to, such as `certificates` and `listeners`, is still the whole host's.
    """

    def __init__(self, host: HostContext, node: DeclaredHost) -> None:
        super().__init__(host.cluster_context, host.name)
        self._host, self.node, self.service = host, node, find_service_wiring(node)
        self.services = (self,)

    @property
    @override
    def whole_host(self) -> HostContext:
        return self._host


class _ClusterContext:
    """The role inputs of all hosts, built once per cluster and shared between the hosts.

    ``unavailable`` are the hosts that a verification has found to be unreachable or locked.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.unavailable: Collection[str] = ()

    def map_nodes(self, make: Callable[[Cluster, DeclaredHost], T]) -> dict[str, T]:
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
            from strongbox.workflows.verify import stored_report_reader

            reports = Path(self.cluster.evidence_dir) / self.cluster.name
            signing, invalid = self.cluster.any_host.evidence.signing, dict[str, str]()
            periods = periods.drop_dates_after_first_report(
                stored_report_reader.load_key_first_seen_dates(reports, signing, invalid)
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
    def hosts(self) -> dict[str, HostContext]:
        return {name: HostContext(self, name) for name in self.cluster.nodes}


_get_cluster_context = lru_cache(maxsize=1)(_ClusterContext)


def get_host_context(cluster: Cluster, name: str) -> HostContext:
    """Return the `HostContext` of the named host.

    :raises SettingsError: if an archive's digest or a listener's CA certificates cannot be used.
    """
    return _get_cluster_context(cluster).hosts[name]


def build_rotation_hosts(cluster: Cluster) -> RotationHosts:
    """Return all hosts with their keystores, in rotation order, for `deploys/rotate_certs.py`."""
    contexts = _get_cluster_context(cluster).hosts
    certificates = {name: context.certificates for name, context in contexts.items()}
    # In the order of `SERVICES`, so that a service is renewed before those that depend on it.
    services = {name: context.services for name, context in contexts.items()}
    order = sorted(cluster.nodes, key=lambda name: SERVICES.index(services[name][0].service))

    def needs_restart_to_load_keystores(name: str) -> bool:
        return any(
            service.service.lifecycle.needs_restart_to_load_keystores(
                service.observe_service(), service.service_role_input
            )
            for service in services[name]
        )

    def observe_most_outdated(name: str) -> ServiceState:
        states: list[ServiceState] = [
            service.observe_service(now=True) for service in services[name]
        ]
        return min(states, key=lambda state: state.has_current_keystores)

    return RotationHosts(
        hosts={
            name: certificates[name] for name in order if name not in cluster.excluded_down_hosts
        },
        absent={name: certificates[name] for name in order if name in cluster.excluded_down_hosts},
        settings=cluster.any_host.rotate,
        service=observe_most_outdated,
        needs_restart_to_load_keystores=needs_restart_to_load_keystores,
        may_skip_in_ca_rotation=cluster.excluded_down_hosts <= {*cluster.any_host.rotate.without},
    )


def listener_addresses(cluster: Cluster, listener: str) -> list[str]:
    """Return the ``host:port`` at which clients reach the named listener on each host
    that has it.
    """
    return [
        port.reached or f"{context.certificates.hostname}:{port.port}"
        for context in _get_cluster_context(cluster).hosts.values()
        for _, port in context.certificates.listeners
        if port.name == listener
    ]


def metrics_scrape_targets(cluster: Cluster) -> dict[str, str]:
    """Return the service name of each host that exports metrics, by the exporter's ``host:port``.

    Controllers are omitted while the cluster has ZooKeeper, as they may not run yet.
    """
    return {
        f"{node.common.hostname}:{node.metrics.port}": node.unit
        for node in cluster.nodes.values()
        if node.metrics.port and not (node.controller and cluster.has_zookeeper)
    }


def volumes_by_host(cluster: Cluster) -> dict[str, VolumesHost]:
    """Return the volumes role's input for every host, by host name."""
    return _get_cluster_context(cluster).volumes


def hardening_by_host(cluster: Cluster) -> dict[str, HardenedHost]:
    """Return the hardening role's input for every host, by host name."""
    return {
        name: context.hardening for name, context in _get_cluster_context(cluster).hosts.items()
    }


def hosts_in_restart_order(cluster: Cluster) -> list[str]:
    """Return this run's hosts in rolling restart order, each service before those that depend on
    it.

    A shared host is listed once, before the hosts that run only a broker.
    """
    cluster_context = _get_cluster_context(cluster)
    order = []
    for service in SERVICES:
        hosts = cluster_context.hosts_of_service(service)
        names = [
            name
            for name in hosts
            if is_host_in_limit(name) and cluster.nodes[name].unit == service.unit
        ]
        shared = [name for name in names if cluster.nodes[name].other_services]
        dedicated = [name for name in names if name not in shared]
        order += _order_shared_hosts([cluster_context.hosts[name] for name in shared])
        order += service.lifecycle.restart_order(hosts, dedicated)
    return order


def _order_shared_hosts(hosts: Sequence[HostContext]) -> list[str]:
    """Return shared hosts in restart order: one serves if all its services do, and leads if any
    does.
    """

    def predict() -> list[str]:
        services = {
            service.node.unit: service for context in hosts for service in context.active_services
        }.values()
        leaders = {
            service.service.lifecycle.leader(service.hosts_of_same_service) for service in services
        }
        candidates = []
        for context in hosts:
            states = [item.observe_service() for item in context.active_services]
            serves = all(state.running and not state.silent for state in states)
            candidates.append(
                TurnCandidate(context.name, serves=serves, leads=context.name in leaders)
            )
        return [name for (name,) in predict_restart_sequence(candidates)]

    return once_per_run("order of shared hosts", predict) if hosts else []


def make_safe_to_stop_check(cluster: Cluster, name: str, unit: str = "") -> Callable[[], None]:
    """Return a health check that raises an error if a host's services cannot be stopped safely.

    :param unit: check only this service.
    """

    def require_safe_to_stop() -> None:
        for item in get_host_context(cluster, name).active_services:
            if unit in ("", item.node.unit):
                item.service.lifecycle.require_safe_to_stop(name, item.hosts_of_same_service)

    return require_safe_to_stop


def build_ebs_hosts(cluster: Cluster) -> dict[str, EbsHost]:
    """Return the EBS role's input for each host with EBS volumes, by inventory name."""
    return {
        name: EbsHost(
            cluster=cluster.name,
            hostname=node.volumes_host,
            settings=node.ebs,
            mounts={
                volume: VolumeMount(
                    device=item.device,
                    target=node.volumes.mount_point(volume, node.common.base_dir),
                    filesystem=item.filesystem,
                    luks=item.encryption == "luks",
                    uuid=luks_uuid(cluster.name, node.volumes_host, volume),
                )
                for volume, item in node.volumes.layout.items()
            },
            unit=node.unit,
            zero_new_disk=build_zero_new_disk_command,
            node=_format_service_and_id(node),
            # A host of the role's entry point has no service, and so no context.
            stop_order=list_units_using_volumes(_get_cluster_context(cluster).hosts[name])
            if node.other_services
            else [],
        )
        for name, node in cluster.nodes.items()
        if node.ebs.instance
    }


def check_ebs_volumes_in_aws(
    cluster: Cluster, node: DeclaredHost, recorded: Mapping[str, str]
) -> CheckResult:
    """Check a host's EBS volumes, given with their recorded KMS keys by ID, against AWS.

    The first host with such volumes also reports what former hosts have left behind.
    """
    # Imported late, as boto3 would slow down the start of every run outside AWS.
    from strongbox.roles.ebs.evidence import check_volumes_in_aws

    declared = {
        VolumeRef(cluster.name, other.volumes_host, name): volume.encryption
        for other in cluster.nodes.values()
        for name, volume in other.volumes.layout.items()
    }
    checked = [place.host for place, encryption in declared.items() if encryption == "ebs"]

    def is_reported_here(place: VolumeRef) -> bool:
        return node.volumes_host == (place.host if place.host in checked else checked[0])

    return check_volumes_in_aws(cluster.name, node.ebs, recorded, is_reported_here, declared)


def _format_service_and_id(node: DeclaredHost) -> str:
    if node.kafka:
        return f"{node.unit}-{node.kafka.broker_id}"
    voter = node.controller or node.zookeeper
    return f"{node.unit}-{voter.id}" if voter else node.unit
