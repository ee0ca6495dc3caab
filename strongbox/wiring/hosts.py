"""Combines the declared cluster and all roles' contributions into the input for each host."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, lru_cache, partial
from pathlib import Path
from typing import Any, Protocol, TypeVar

from strongbox.compliance.checks import RoleClaim
from strongbox.compliance.crypto_assets import Listing, collect
from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.engine.fact_cache import Question
from strongbox.engine.host_role import Part
from strongbox.engine.listener import Listener
from strongbox.engine.operations import (
    base_question,
    in_run,
    paths_question,
    refuse_unknown_packages,
)
from strongbox.engine.plan import ManagedDirectory, ManagedFile
from strongbox.inventory.cluster import Cluster, Node
from strongbox.roles.access.oidc_check import OidcApplications
from strongbox.roles.access.role import Access
from strongbox.roles.audit.crypto_assets import SiemAssets
from strongbox.roles.audit.role import Audit
from strongbox.roles.common.base_roles import RunningService, Software
from strongbox.roles.common.deploy import HostBase
from strongbox.roles.common.host_policy import OwnRules
from strongbox.roles.connect.files import ConnectHost
from strongbox.roles.connect.role import RestPort
from strongbox.roles.connectors.role import Connectors, ConnectorsHost
from strongbox.roles.controller.files import ControllerHost
from strongbox.roles.controller.role import Metadata
from strongbox.roles.ebs.host_config import EbsHost, Mount
from strongbox.roles.evidence import stored_reports
from strongbox.roles.evidence.role import KeyAges, Ssh
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.role import Hardening
from strongbox.roles.kafka.commands import question
from strongbox.roles.kafka.crypto_assets import LoginAssets
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.rack_check import Racks
from strongbox.roles.kafka.role import Command
from strongbox.roles.messages.role import Messages
from strongbox.roles.metrics.role import Metrics
from strongbox.roles.patches.role import Patches
from strongbox.roles.redaction.files import Redactor
from strongbox.roles.redaction.role import Logs
from strongbox.roles.tls.certificates import HostCertificates, Store
from strongbox.roles.tls.crypto_assets import CertificateAssets
from strongbox.roles.tls.facts import differs_from_disk
from strongbox.roles.tls.role import Certificates
from strongbox.roles.tls.rotation.participants import Fleet
from strongbox.roles.tls.store_state import stores_due, stores_usable
from strongbox.roles.volumes.boot.files import KeyService
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.operations import was_closed
from strongbox.roles.volumes.role import OpensAtBoot, Volumes
from strongbox.roles.zookeeper.files import ZookeeperHost
from strongbox.services.java_service import UnitGuard
from strongbox.services.kafka_node import Ensemble
from strongbox.services.lifecycle import Lifecycle
from strongbox.system.archive import Archive
from strongbox.wiring import connect, connectors, controller, kafka, role_inputs, zookeeper
from strongbox.wiring.java_change import NewJava
from strongbox.wiring.key_exchange import HybridKeyExchange

Managed = Sequence[ManagedDirectory | ManagedFile]
T = TypeVar("T")
P = TypeVar("P", bound=Part)


class Service(Protocol):
    """The interface of the modules that describe a service: zookeeper, controller, kafka, connect.

    A new service needs a role with a `Lifecycle`, such a module, an entry in `SERVICES`, and one in
    `strongbox.inventory.services`.
    """

    unit: str  # the name of the systemd unit and of the service's account
    life: Lifecycle[Any, Any]

    def host(self, cluster: Cluster, node: Node) -> Any:
        """Return the input of the service's role for one host."""

    def stores(self, cluster: Cluster, node: Node) -> Mapping[str, Store]:
        """Return a host's keystores by path without extension, each with the ports that
        present it.
        """


SERVICES: tuple[Service, ...] = (zookeeper, controller, kafka, connect)
ZOOKEEPER, CONTROLLER, KAFKA, CONNECT = SERVICES


def service_of(node: Node) -> Service:
    """Return the module that describes the service that a node runs."""
    return next(item for item in SERVICES if item.unit == node.unit)


#: The roles that contribute to a host, in the order in which their files are written. Add a new
#: role's ``part.py`` here.
PARTS: tuple[type[Part], ...] = (
    Software, Hardening, RunningService, Metadata, RestPort, Volumes, OpensAtBoot, Metrics, Audit,
    Certificates, Messages, Access, Connectors, Patches, Logs, Command, OwnRules, NewJava,
    OidcApplications, HybridKeyExchange, Racks, CertificateAssets, LoginAssets, SiemAssets, Ssh,
    KeyAges,
)  # fmt: skip


class HostSite:
    """All input that `deploys/site.py` passes to the roles for one host, computed on demand."""

    def __init__(self, of: _Site, name: str) -> None:
        self.of, self.cluster, self.name, self.node = of, of.cluster, name, of.cluster.nodes[name]
        self.service, self.java = service_of(self.node), self.node.common.java
        self.is_first_broker = name == next(iter(self.cluster.brokers), "")
        self.parts = [part(self) for part in PARTS]

    def part(self, kind: type[P]) -> P:
        """Return this host's instance of the given `Part` class."""
        return next(item for item in self.parts if isinstance(item, kind))

    def guard(self, *folders: str) -> UnitGuard | None:
        """Return the start guard for a unit that needs these folders on encrypted volumes.

        The result is None if the host's volumes are unencrypted.
        """
        return role_inputs.guard(self.cluster, self.node, folders)

    # Queries that the services' roles make about any host, by its name.

    def was_closed(self, name: str) -> bool:
        """Return whether a host had a locked or unreadable volume when the run was planned."""
        return was_closed(name, self.all_volumes)

    def stores_due(self, name: str) -> bool:
        """Return whether this run must write any of the keystores of a host's service."""
        return stores_due(self.of.hosts[name].certificates)

    def stores_usable(self, name: str) -> bool:
        """Return whether a host's keystores are usable as they were before this run."""
        return stores_usable(self.of.hosts[name].certificates)

    def differs(self, name: str, patience_s: float) -> str:
        """Return how the certificates that a host's ports use differ from those on disk, or "".

        :param patience_s: how long to wait for them to match.
        """
        return differs_from_disk(self.of.hosts[name].certificates, patience_s=patience_s)

    @property
    def running(self) -> Any:
        """The input of the role of this host's service, such as a `BrokerHost`."""
        return self.of.running[self.name]

    @property
    def root(self) -> str:
        """The root folder of the host's service. Reading this does not need the service's
        archive.
        """
        return f"{self.node.common.base_dir}/{self.node.unit}"

    @property
    def archive(self) -> Archive:
        return role_inputs.archive(self.node)

    @property
    def redactor(self) -> Redactor:
        return role_inputs.redactor(self.node)

    @property
    def key_service(self) -> KeyService | None:
        return self.part(OpensAtBoot).host

    @property
    def volumes(self) -> VolumesHost:
        return self.all_volumes[self.name]

    keys = volumes

    @property
    def all_volumes(self) -> Mapping[str, VolumesHost]:
        return self.of.volumes

    @property
    def hardening(self) -> HardenedHost:
        return self.part(Hardening).host

    @property
    def peers(self) -> Mapping[str, Any]:
        """All hosts that run this host's service, except those that the run leaves out as down."""
        return self.of.of(self.service)

    @property
    def ensemble(self) -> Mapping[str, ZookeeperHost]:
        return self.of.ensemble

    @property
    def controllers(self) -> Mapping[str, ControllerHost]:
        return self.of.controllers

    @property
    def idle(self) -> Mapping[str, ControllerHost]:
        """The declared controllers that wait for a migration to KRaft and do not run yet."""
        return self.of.idle

    @property
    def brokers(self) -> Mapping[str, BrokerHost]:
        return self.of.brokers

    @property
    def workers(self) -> Mapping[str, ConnectHost]:
        """The Kafka Connect workers, by host name."""
        return self.of.workers

    @property
    def asks_brokers(self) -> str:
        """The input that a program on this broker needs to query all brokers."""
        return question(self.running)

    @property
    def asks_zookeeper(self) -> Ensemble | None:
        """How the first broker reaches ZooKeeper to query a migration; None on all other hosts."""
        is_querying_host = self.is_first_broker and self.cluster.has_zookeeper
        return role_inputs.ensemble(self.cluster, self.node) if is_querying_host else None

    @cached_property
    def certificates(self) -> HostCertificates:
        common = self.node.common
        stores = {base: store for part in self.parts for base, store in part.stores.items()}
        return HostCertificates(
            self.name, self.cluster.name, common.hostname, common.java, self.node.tls,
            self.service.unit, stores,
        )  # fmt: skip

    def _all(self, what: str) -> Iterator[Any]:
        """Yield the items of the property named `what` from each of the host's roles."""
        return (item for part in self.parts for item in getattr(part, what))

    @cached_property
    def managed(self) -> Managed:
        """All files and directories that a run writes to the host, except keys and certificates.

        :raises OperationError: if the host's distribution is not known.
        """
        return list({item.path: item for item in self._all("files")}.values())

    @cached_property
    def base(self) -> HostBase:
        """The packages, accounts and directories that the host needs, and the paths to inspect.

        :raises OperationError: if the host's distribution is not known.
        """
        paths = [*(item.path for item in self.managed), *self._all("looked_at")]
        return HostBase(
            packages=list(dict.fromkeys(self._all("packages"))),
            accounts=tuple(self._all("accounts")),
            directories=list(self._all("folders")),
            paths=list(dict.fromkeys(paths)),
        )

    @property
    def questions(self) -> list[Question[Any]]:
        """The probes that `deploys/site.py` runs on the host before it changes anything."""
        return [
            base_question(self.base.packages, self.base.accounts),
            paths_question(self.base.paths),
            *self._all("questions"),
        ]

    @property
    def obstacles(self) -> list[Callable[[], object]]:
        """The host's prechecks. Each raises OperationError if the run could not do its
        work there.
        """
        own = partial(refuse_unknown_packages, self.base.packages, self.base.accounts)
        return [own, *self._all("obstacles")]

    @property
    def software(self) -> list[str]:
        """The folders of all software that the host's roles install."""
        return [*self._all("software")]

    @property
    def listeners(self) -> list[Listener]:
        """The ports that are declared to be open on the host."""
        return [*(item for _, item in self.certificates.listeners), *self._all("listeners")]

    @property
    def claims(self) -> list[RoleClaim]:
        """The checks that the host's roles contribute to a verification."""
        return [*self._all("claims")]

    @cached_property
    def assets(self) -> Listing:
        """The entries of the host's roles in the cryptographic inventory."""
        return sum((collect(partial(getattr, part, "assets")) for part in self.parts), Listing())

    @cached_property
    def lists_cluster_assets(self) -> bool:
        """Whether this is the one host that also lists the cluster-wide cryptographic assets.

        That is the first broker. `wiring.evidence` chooses another host if a verification cannot
        inspect it.
        """
        return self.name == next(iter(self.cluster.brokers or self.cluster.nodes))

    @property
    def connector_secrets(self) -> dict[str, str]:
        """The directory of each connector's secrets on the workers."""
        first = next(iter(connectors.workers(self.cluster).values()), None)
        names = self.cluster.run_by_workers
        return {name: f"{first.secrets}/{name}" for name in names} if first else {}

    @property
    def cryptoperiods(self) -> Cryptoperiods:
        return self.cluster.shared.evidence.cryptoperiods

    @property
    def file_protection(self) -> str:
        """A description of what protects the service's key files, for the cryptographic
        inventory.
        """
        volume = "" if self.node.volumes.unencrypted else " and the encrypted volume"
        return f"file permissions{volume}"

    def said_before(self, claim: str) -> Sequence[str]:
        """Return a check's evidence for this host from the last report in which it passed or
        failed.
        """
        folder = Path(self.cluster.evidence_dir) / self.cluster.name
        return stored_reports.latest(folder, self.name, claim)

    @property
    def connectors(self) -> ConnectorsHost | None:
        return connectors.host(self.cluster, self.node)

    @property
    def zookeeper(self) -> ZookeeperHost | None:
        return self.running if isinstance(self.running, ZookeeperHost) else None

    @property
    def controller(self) -> ControllerHost | None:
        is_needed = isinstance(self.running, ControllerHost) and not self.idle
        return self.running if is_needed else None

    @property
    def broker(self) -> BrokerHost | None:
        return self.running if isinstance(self.running, BrokerHost) else None

    @property
    def worker(self) -> ConnectHost | None:
        return self.running if isinstance(self.running, ConnectHost) else None


class _Site:
    """The role inputs of all hosts, built once per cluster and shared between the hosts."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def each(self, make: Callable[[Cluster, Node], T]) -> dict[str, T]:
        """Return the result of `make` for every node, by name."""
        return {name: make(self.cluster, node) for name, node in self.cluster.nodes.items()}

    @cached_property
    def running(self) -> dict[str, Any]:
        """The input of each host's service role, by host name."""
        return self.each(lambda cluster, node: service_of(node).host(cluster, node))

    def of(self, service: Service, absent_too: bool = False) -> dict[str, Any]:
        """Return the role inputs of a service's hosts by name, by default without absent hosts."""
        return {
            name: self.running[name]
            for name, node in self.cluster.nodes.items()
            if node.unit == service.unit and (absent_too or name not in self.cluster.absent)
        }

    @cached_property
    def ensemble(self) -> dict[str, ZookeeperHost]:
        return self.of(ZOOKEEPER)

    @cached_property
    def controllers(self) -> dict[str, ControllerHost]:
        return {} if self.idle else self.of(CONTROLLER)

    @cached_property
    def idle(self) -> dict[str, ControllerHost]:
        return self.of(CONTROLLER) if self.cluster.controllers_wait else {}

    @cached_property
    def brokers(self) -> dict[str, BrokerHost]:
        return self.of(KAFKA)

    @cached_property
    def workers(self) -> dict[str, ConnectHost]:
        return self.of(CONNECT)

    @cached_property
    def volumes(self) -> dict[str, VolumesHost]:
        periods = self.cluster.shared.evidence.cryptoperiods
        if periods.dates:
            reports = Path(self.cluster.evidence_dir) / self.cluster.name
            periods = periods.without_refuted(stored_reports.first_listed(reports))
        hosts = self.each(role_inputs.volumes).items()
        return {name: replace(host, cryptoperiods=periods) for name, host in hosts}

    @cached_property
    def hosts(self) -> dict[str, HostSite]:
        return {name: HostSite(self, name) for name in self.cluster.nodes}


_site = lru_cache(maxsize=1)(_Site)


def site(cluster: Cluster, name: str) -> HostSite:
    """Return the `HostSite` of the named host.

    :raises SettingsError: if an archive, its digest or a listener's CA certificates cannot be
        found.
    """
    return _site(cluster).hosts[name]


def fleet(cluster: Cluster) -> Fleet:
    """Return all hosts with their keystores, in rotation order, for `deploys/rotate_certs.py`."""
    context = _site(cluster)
    certificates = {name: host_site.certificates for name, host_site in context.hosts.items()}
    # In the order of `SERVICES`, so that a service is renewed before those that depend on it.
    order = sorted(cluster.nodes, key=lambda name: SERVICES.index(service_of(cluster.nodes[name])))

    def is_former(name: str) -> bool:
        lifecycle = service_of(cluster.nodes[name]).life
        return lifecycle.is_former(lifecycle.observe(name, context.running), context.running[name])

    return Fleet(
        hosts={name: certificates[name] for name in order if name not in cluster.absent},
        absent={name: certificates[name] for name in order if name in cluster.absent},
        settings=cluster.shared.rotate,
        service=lambda name: service_of(cluster.nodes[name]).life.observe(
            name, context.running, now=True
        ),
        former=is_former,
    )


def servers(cluster: Cluster, listener: str) -> list[str]:
    """Return the ``host:port`` at which clients reach the named listener on each host
    that has it.
    """
    return [
        port.reached or f"{host_site.certificates.hostname}:{port.port}"
        for host_site in _site(cluster).hosts.values()
        for _, port in host_site.certificates.listeners
        if port.name == listener
    ]


def exporters(cluster: Cluster) -> dict[str, str]:
    """Return the service name of each host that exports metrics, by the exporter's ``host:port``.

    Controllers are omitted while the cluster has ZooKeeper, as they may not run yet.
    """
    return {
        f"{node.common.hostname}:{node.metrics.port}": node.unit
        for node in cluster.nodes.values()
        if node.metrics.port and not (node.controller and cluster.has_zookeeper)
    }


def volume_keys(cluster: Cluster) -> dict[str, VolumesHost]:
    """Return the volumes role's input for every host, by host name."""
    return _site(cluster).volumes


def hardened(cluster: Cluster) -> dict[str, HardenedHost]:
    """Return the hardening role's input for every host, by host name."""
    return {name: here.hardening for name, here in _site(cluster).hosts.items()}


def in_turn(cluster: Cluster) -> list[str]:
    """Return this run's hosts in rolling restart order, each service before those that depend on
    it.
    """
    services = [(service.life, _site(cluster).of(service)) for service in SERVICES]
    return [
        name
        for lifecycle, hosts in services
        for name in lifecycle.order(hosts, [*filter(in_run, hosts)])
    ]


def spared(cluster: Cluster, name: str) -> Callable[[], None]:
    """Return a health check that raises an error if the host's service cannot be stopped safely."""
    service = service_of(cluster.nodes[name])
    return partial(service.life.gate, name, _site(cluster).of(service, absent_too=True))


def ebs_hosts(cluster: Cluster) -> dict[str, EbsHost]:
    """Return the EBS role's input for each host with EBS volumes, by inventory name."""
    return {
        name: EbsHost(
            cluster=cluster.name,
            hostname=node.common.hostname,
            settings=node.ebs,
            mounts={
                volume: Mount(
                    device=item.device,
                    target=node.volumes.mount_point(volume, node.common.base_dir),
                    filesystem=item.filesystem,
                    luks=item.encryption == "luks",
                )
                for volume, item in node.volumes.layout.items()
            },
            unit=node.unit,
        )
        for name, node in cluster.nodes.items()
        if node.ebs.instance
    }
