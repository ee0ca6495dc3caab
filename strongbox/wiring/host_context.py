"""Combines the declared cluster and all roles' contributions into the input for each host."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, lru_cache, partial
from typing import Any, override

from strongbox.compliance.check_types import CheckResult
from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.host_role import HostRole
from strongbox.engine.operations import once_per_run
from strongbox.engine.package_operations import make_prerequisites_query, require_available_packages
from strongbox.engine.path_queries import make_paths_probe
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.roles.ebs.aws_resource_types import VolumeRef
from strongbox.roles.ebs.host_config import EbsHost, VolumeMount
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.role import HardeningHostRole
from strongbox.roles.tls.rotation.participants import RotationHosts
from strongbox.roles.volumes.boot.files import BootUnlockConfig
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.names import luks_uuid
from strongbox.roles.volumes.role import VolumesHostRole
from strongbox.roles.volumes.scripts import build_zero_new_disk_command
from strongbox.services.host.service_state import ServiceState
from strongbox.services.restart_order import TurnCandidate, predict_restart_sequence
from strongbox.wiring import (
    connectors,
)
from strongbox.wiring.host_inputs import ClusterInputs, HostInputs
from strongbox.wiring.host_roles import build_host_roles, list_units_using_volumes
from strongbox.wiring.service_wiring import (
    SERVICES,
)


class HostContext(HostInputs):
    """All input that the deploys pass to the roles for one host, computed on demand."""

    @override
    def build_roles(self) -> list[HostRole]:
        return build_host_roles(self)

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

    @property
    def hardening(self) -> HardenedHost:
        return self.get_role(HardeningHostRole).host

    @property
    def boot_unlock_config(self) -> BootUnlockConfig | None:
        return self.get_role(VolumesHostRole).boot_unlock


@lru_cache(maxsize=1)
def _get_cluster_context(cluster: Cluster) -> ClusterInputs[HostContext]:
    return ClusterInputs(cluster, HostContext)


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
