"""The declared cluster: every host's settings, typed and checked together.

Pure: works on plain mappings, so the whole declaration is checked before any host is contacted.
"""

from __future__ import annotations

import difflib
import itertools
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any, get_type_hints

from strongbox.custody.settings import CustodySettings
from strongbox.engine.removed_settings import advise_on_removed_setting
from strongbox.engine.settings import (
    CommonSettings,
    RoleSettings,
    SettingsError,
    find_differing_settings,
    find_duplicate_values,
    find_unknown_keys,
)
from strongbox.inventory.connect_acls import add_connect_deny_acls
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.inventory.service_catalog import (
    BROKERS,
    CONNECT,
    CONTROLLERS,
    GROUPS,
    SERVICES,
    UNITS,
    ZOOKEEPERS,
)
from strongbox.inventory.shared_hosts import find_port_clashes, select_services
from strongbox.inventory.shared_settings import SharedSettings
from strongbox.inventory.skip_settings import SkipSettings
from strongbox.pki import cluster_cas
from strongbox.pki import settings as tls_settings
from strongbox.pki.settings import TlsSettings
from strongbox.roles.access import settings as access_settings
from strongbox.roles.access.settings import AccessSettings, PrincipalAcls
from strongbox.roles.adoption import plan as adoption
from strongbox.roles.adoption.settings import AdoptSettings
from strongbox.roles.audit.settings import AuditSettings
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.roles.connect.worker_access import PRINCIPAL, worker_acls, worker_group_id
from strongbox.roles.connectors import acls, mirrors
from strongbox.roles.connectors.settings import Connector, ConnectorsSettings
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.roles.ebs import settings as ebs_settings
from strongbox.roles.ebs.settings import EbsSettings
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.roles.kafka.cluster_to_join_settings import AdoptedCluster
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.metrics.settings import MetricsSettings
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.migration.settings import MigrateSettings
from strongbox.roles.moves.settings import MoveSettings
from strongbox.roles.patches.settings import PatchSettings
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.roles.tls.rotation.settings import RotateSettings
from strongbox.roles.volumes.settings import VolumesSettings, describe_volumes_by_uuid
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from strongbox.services.cve_advisories import ADVISORIES
from strongbox.services.java_service import ServiceSettings


@dataclass(frozen=True)
class DeclaredHost:
    """One host of the inventory, with its name and the validated settings of each role.

    ``service`` has the settings of one service that it runs, and ``other_services`` those of the
    rest. A host has one such object for each of its services: see `per_service`.
    """

    name: str
    common: CommonSettings
    custody: CustodySettings
    volumes: VolumesSettings
    ebs: EbsSettings
    hardening: HardeningSettings
    tls: TlsSettings
    rotate: RotateSettings
    redaction: RedactionSettings
    metrics: MetricsSettings
    audit: AuditSettings
    service: ServiceSettings
    access: AccessSettings
    connectors: ConnectorsSettings
    messages: MessagesSettings
    evidence: EvidenceSettings
    migrate: MigrateSettings
    adopt: AdoptSettings
    move: MoveSettings
    patch: PatchSettings
    skip: SkipSettings = field(default_factory=SkipSettings)
    other_services: tuple[ServiceSettings, ...] = ()

    @property
    def unit(self) -> str:
        """The name of the service, which is also its systemd unit."""
        return self.service.unit

    @cached_property
    def per_service(self) -> tuple[DeclaredHost, ...]:
        """This host once for each of its services, each service before those that depend on it."""
        if not self.other_services:
            return (self,)
        by_unit = {item.unit: item for item in (self.service, *self.other_services)}
        ordered = [by_unit[unit] for unit in UNITS if unit in by_unit]
        return tuple(
            replace(self, service=own, other_services=tuple(it for it in ordered if it is not own))
            for own in ordered
        )

    @property
    def units(self) -> tuple[str, ...]:
        """The names of all services on the host, in the order of `per_service`."""
        return tuple(node.unit for node in self.per_service)

    def replace_service(self, settings: ServiceSettings) -> DeclaredHost:
        """Return a copy of the host with new settings for one of its services."""
        own, *others = (
            settings if item.unit == settings.unit else item
            for item in (self.service, *self.other_services)
        )
        return replace(self, service=own, other_services=tuple(others))

    @property
    def volumes_host(self) -> str:
        """The host name that identifies the host's volumes and their keys."""
        return self.volumes.host or self.common.hostname

    @property
    def zookeeper(self) -> ZookeeperSettings | None:
        """The host's ZooKeeper settings, or None if `service` is another."""
        return self.service if isinstance(self.service, ZookeeperSettings) else None

    @property
    def kafka(self) -> KafkaSettings | None:
        """The host's broker settings, or None if `service` is another."""
        return self.service if isinstance(self.service, KafkaSettings) else None

    @property
    def controller(self) -> ControllerSettings | None:
        """The host's KRaft controller settings, or None if `service` is another."""
        return self.service if isinstance(self.service, ControllerSettings) else None

    @property
    def connect(self) -> ConnectSettings | None:
        """The host's Kafka Connect settings, or None if `service` is another."""
        return self.service if isinstance(self.service, ConnectSettings) else None


#: The settings classes of all roles, including that of every service.
ROLES: tuple[type[RoleSettings], ...] = tuple(
    role
    for kind in list(get_type_hints(DeclaredHost).values())[1:-1]
    for role in ([item.settings for item in SERVICES] if kind is ServiceSettings else [kind])
)


# hashed by identity, so that values derived from it can be cached
@dataclass(frozen=True, eq=False)
class Cluster:
    """The declared cluster: all its hosts with their settings, and the values derived from them.

    :param nodes: each host with its main service, which on a shared host is the broker.
    :param migration: the phase that its hosts have reached in a migration from ZooKeeper to KRaft.
    :param lost: unreachable hosts that this run removes, or leaves out by itself.
    :param left: the takeover is complete, and nothing remains of the old cluster.
    :param skips_hosts: False to ignore ``skip_hosts``, for work that tries every host and reports
        those that are down.
    :param omits_settings: defaults stand in for invalid settings on which this run does not depend.
    """

    nodes: Mapping[str, DeclaredHost]
    migration: MigrationPhase = MigrationPhase.ZOOKEEPER
    lost: frozenset[str] = frozenset()
    left: bool = False
    skips_hosts: bool = True
    omits_settings: bool = False

    @cached_property
    def service_nodes(self) -> list[DeclaredHost]:
        """Every host once for each of its services."""
        return [item for node in self.nodes.values() for item in node.per_service]

    @property
    def is_migrating_to_kraft(self) -> bool:
        return self.has_zookeeper and bool(self.controllers)

    @property
    def has_zookeeper(self) -> bool:
        """Whether the cluster uses ZooKeeper: its own, or that of a cluster that it takes over."""
        return bool(self.zookeepers or (self.joins and self.joins.zookeeper))

    @property
    def migration_phase(self) -> MigrationPhase:
        return self.migration if self.has_zookeeper else MigrationPhase.FINAL

    @property
    def are_controllers_idle(self) -> bool:
        """Whether the declared controllers are not in use yet, as ZooKeeper or old controllers hold
        the metadata.
        """
        if self.joins and self.joins.controllers:
            return self.joins.takeover_phase < adoption.Phase.SHARED
        return self.migration_phase is MigrationPhase.ZOOKEEPER

    @property
    def any_host(self) -> DeclaredHost:
        """An arbitrary host, for reading settings that are the same on all."""
        return next(iter(self.nodes.values()))

    @property
    def kafka(self) -> KafkaSettings | None:
        """The settings of an arbitrary broker, for those that are the same on all; None without
        brokers.
        """
        return next((node.kafka for node in self.brokers.values()), None)

    @property
    def joins(self) -> AdoptedCluster | None:
        """The existing cluster that the brokers join in a takeover, or None."""
        return self.kafka.joins if self.kafka else None

    @property
    def broker_hosts_by_id(self) -> dict[int, str]:
        """The host name of each broker, by broker ID."""
        return {node.kafka.broker_id: name for name, node in self.brokers.items() if node.kafka}

    @property
    def excluded_hosts_by_setting(self) -> dict[str, Sequence[str]]:
        """The hosts that this run must leave out, by the setting that names them."""
        nodes = self.nodes.values()
        return {
            "skip_hosts": sorted({name for node in nodes for name in node.skip.hosts}),
            "rotate_without": sorted({name for node in nodes for name in node.rotate.without}),
        }

    @property
    def hosts_named_by_run_settings(self) -> dict[str, Sequence[str]]:
        """The host names given in ``move_off`` and ``skip_hosts``, by setting."""
        return {**self.excluded_hosts_by_setting, "move_off": self.any_host.move.off}

    @cached_property
    def excluded_down_hosts(self) -> frozenset[str]:
        """The hosts that this run leaves out because they are down."""
        named = self.excluded_hosts_by_setting.values() if self.skips_hosts else ()
        return self.lost.union(*named)

    @cached_property
    def excluded_node_ids(self) -> dict[int, str]:
        """The brokers and controllers among `excluded_down_hosts`, by their ID in Kafka."""
        names = self.broker_hosts_by_id | {
            node.controller.id: name for name, node in self.controllers.items() if node.controller
        }
        return {key: name for key, name in names.items() if name in self.excluded_down_hosts}

    @property
    def name(self) -> str:
        return self.any_host.common.cluster

    @property
    def ca_folder(self) -> Path:
        """The folder of the cluster's CAs, and of the list of certificates that they issued."""
        return cluster_cas.cluster_ca_folder(self.any_host.tls.ca_dir, self.name)

    @property
    def message_encryption_settings(self) -> MessagesSettings:
        """The settings of end-to-end message encryption, with ``domain`` defaulting to the
        cluster's name.
        """
        settings = self.any_host.messages
        return settings.model_copy(update={"domain": settings.domain or self.name})

    @property
    def connector_settings(self) -> ConnectorsSettings:
        """The connector settings, which are the same on all Connect workers."""
        return next(iter(self.connect_workers.values()), self.any_host).connectors

    @property
    def all_connectors(self) -> dict[str, Connector]:
        """All connectors that the workers run, by name, including those that mirror other
        clusters.
        """
        return mirrors.declared_and_mirror_connectors(self.connector_settings)

    @property
    def connect_principals(self) -> frozenset[str]:
        """The principal names of the Connect workers and their connectors, which get no client
        bundle.
        """
        return frozenset([PRINCIPAL, *self.all_connectors] if self.connect_workers else ())

    @property
    def connect_topic_prefixes(self) -> tuple[str, ...]:
        """The name prefixes of the internal topics that Connect workers create."""
        return (f"{worker_group_id(self.name)}-",) if self.connect_workers else ()

    @property
    def access_settings(self) -> AccessSettings:
        """The access settings, with the ACLs that message encryption, workers and connectors need
        added.
        """
        node = self.any_host
        principal_acls = dict(node.access.acls)
        for topic, item in node.messages.topics.items():
            for name in item.writers:
                principal_acls[name] = principal_acls.get(name, PrincipalAcls()).with_more_acls(
                    produces=[topic]
                )
            for name in item.readers:
                principal_acls[name] = principal_acls.get(name, PrincipalAcls()).with_more_acls(
                    consumes=[topic, *item.mirrors]
                )
        for name, connector in self.all_connectors.items():
            more = acls.connector_acls(name, connector, worker_group_id(self.name))
            principal_acls[name] = principal_acls.get(
                name, PrincipalAcls(groups=())
            ).with_more_acls(connector.produces, connector.consumes, more)
        if self.connect_workers:
            principal_acls[PRINCIPAL] = principal_acls.get(
                PRINCIPAL, PrincipalAcls()
            ).with_more_acls(may=worker_acls(self.name))
            sources = [name for name, item in self.all_connectors.items() if not item.is_sink]
            super_users = self.kafka.super_user_names if self.kafka else ()
            principal_acls = add_connect_deny_acls(
                principal_acls, worker_group_id(self.name), sources, super_users
            )
        return node.access.model_copy(update={"acls": principal_acls})

    @property
    def evidence_dir(self) -> str:
        return self.any_host.evidence.dir

    @cached_property
    def zookeepers(self) -> dict[str, DeclaredHost]:
        return {node.name: node for node in self.service_nodes if node.zookeeper is not None}

    @cached_property
    def controllers(self) -> dict[str, DeclaredHost]:
        return {node.name: node for node in self.service_nodes if node.controller is not None}

    @cached_property
    def volume_descriptions_by_uuid(self) -> dict[str, str]:
        """A description of each volume of every host, by the volume's UUID. Cached, as every host
        needs them.
        """
        return describe_volumes_by_uuid(
            self.name, {node.volumes_host: node.volumes for node in self.nodes.values()}
        )

    @cached_property
    def brokers(self) -> dict[str, DeclaredHost]:
        return {name: node for name, node in self.nodes.items() if node.kafka is not None}

    @cached_property
    def connect_workers(self) -> dict[str, DeclaredHost]:
        """The Kafka Connect hosts, by name."""
        return {node.name: node for node in self.service_nodes if node.connect is not None}


def with_takeover_phase(cluster: Cluster, phase: adoption.Phase) -> Cluster:
    """Return a copy of the cluster's settings for one stage of taking over an existing Kafka
    cluster.
    """

    def update_node(node: DeclaredHost) -> DeclaredHost:
        if node.kafka is None or node.kafka.joins is None:
            return node
        joins = None if phase is adoption.Phase.OWN else node.kafka.joins.copy_with_phase(phase)
        return replace(node, service=node.kafka.model_copy(update={"joins": joins}))

    nodes = {name: update_node(node) for name, node in cluster.nodes.items()}
    return replace(cluster, nodes=nodes, left=phase is adoption.Phase.OWN)


@dataclass(frozen=True)
class RawInventoryHost:
    """A host's groups and raw data, as the inventory has them."""

    groups: Collection[str]
    data: Mapping[str, Any]


def build_cluster(
    hosts: Mapping[str, RawInventoryHost], connector_keys: Collection[str] = ()
) -> Cluster:
    """Validate the settings of all hosts, alone and against each other, and return the cluster.

    :param connector_keys: keys that belong to pyinfra's connectors, such as ``ssh_user``.
    :raises SettingsError: with one line for each problem.
    """
    problems: list[str] = []
    loaded: dict[str, DeclaredHost] = {}
    shared = SharedSettings()
    # Groups that hold every host, such as the one named after the inventory file.
    groups_of_all_hosts = set.intersection(*({*declared.groups} for declared in hosts.values()))
    for name, declared in sorted(hosts.items()):
        if not {*GROUPS} & {*declared.groups}:
            own = ", ".join(sorted({*declared.groups} - groups_of_all_hosts))
            remedy = (
                f"rename {own}, or prefix it with _ if it is not a group"
                if own
                else "add it to one of them"
            )
            problems.append(f"{name}: is in none of the groups {', '.join(GROUPS)}: {remedy}")
            continue
        try:
            loaded[name] = _load_host(name, declared, connector_keys, shared)
        except SettingsError as error:
            problems += str(error).splitlines()
    if not problems:
        cluster = Cluster(loaded)
        problems = [
            *_cross_host_problems(cluster),
            *_evidence_accepted_problems(cluster.any_host.evidence),
        ]
    if problems:
        raise SettingsError("\n".join(_merge_host_problems(problems, hosts)))
    return cluster


def _load_host(
    name: str, declared: RawInventoryHost, connector_keys: Collection[str], shared: SharedSettings
) -> DeclaredHost:
    """Validate one host's settings, and return the host with its main service.

    :raises SettingsError: with one line for each problem.
    """
    main, *others = (it.settings for it in select_services(name, declared.groups, declared.data))
    roles = [role for role in ROLES if role is main or not issubclass(role, ServiceSettings)]
    problems = find_unknown_keys(declared.data, ROLES, connector_keys, name)
    # A role would report its unknown keys again, without knowing the other roles' settings.
    known = {
        key: value
        for key, value in declared.data.items()
        if not (problems and find_unknown_keys({key: value}, ROLES, connector_keys, name))
    }
    loaded: list[Any] = []
    for role in (*roles, *others):
        try:
            loaded.append(shared.load(role, known, name))
        except SettingsError as error:
            problems += str(error).splitlines()
    if problems:
        raise SettingsError("\n".join(problems))
    return replace(
        DeclaredHost(name, *loaded[: len(roles)]), other_services=tuple(loaded[len(roles) :])
    )


def _merge_host_problems(problems: Sequence[str], names: Collection[str]) -> list[str]:
    """Merge identical problems of several hosts into one line that names them all."""
    hosts_by_text: dict[str, list[str]] = {}
    for problem in dict.fromkeys(problems):
        name, _, rest = problem.partition(": ")
        text, hosts = (rest, [name]) if name in names else (problem, [])
        hosts_by_text.setdefault(text, []).extend(hosts)
    return [
        f"{', '.join(hosts)}: {text}" if hosts else text for text, hosts in hosts_by_text.items()
    ]


def _cross_host_problems(cluster: Cluster) -> list[str]:
    """Return the errors of settings that are valid alone, but not together."""
    common = _settings_by_host(cluster, "common")
    hostnames = {name: settings.hostname for name, settings in common.items()}
    problems = _differing_setting_problems(cluster)
    problems += _connector_problems(cluster)
    problems += _topic_and_acl_problems(cluster)
    problems += _key_exchange_problems(cluster)
    problems += find_key_custody_problems(cluster)
    for node in cluster.nodes.values():
        problems += _port_problems(node)
    problems += ebs_settings.problems(
        _settings_by_host(cluster, "ebs"), cluster.any_host.custody.kms_key
    )
    problems += find_duplicate_values(common, "hostname")
    problems += find_shared_volumes_hosts(cluster)
    problems += _duplicate_address_problems(common)
    problems += tls_settings.problems(_settings_by_host(cluster, "tls"), hostnames)
    problems += _unknown_host_problems(cluster)
    problems += _password_listener_problems(cluster)
    problems += _service_problems(cluster)
    problems += _metadata_store_problems(cluster)
    problems += _duplicate_node_id_problems(cluster)
    problems += _connect_worker_problems(cluster)
    return problems


def _settings_by_host(cluster: Cluster, role: str) -> dict[str, Any]:
    return {name: getattr(node, role) for name, node in cluster.nodes.items()}


def _differing_setting_problems(cluster: Cluster) -> list[str]:
    """Return errors for the settings that must be the same on all hosts, and are not."""
    problems = []
    names = {node.common.cluster for node in cluster.nodes.values()}
    if len(names) > 1:
        problems.append(f"common_cluster differs between hosts ({', '.join(sorted(names))})")
    for role, fields in (
        ("tls", ("store_type", "key_type")),
        ("evidence", ("dir", "requirements", "accepted", "cryptoperiod_days", "key_dates")),
    ):
        for name in find_differing_settings(_settings_by_host(cluster, role), fields):
            problems.append(f"{role}_{name} differs between hosts: set it for all of them")
    for role in ("access", "messages"):
        expected = getattr(cluster.any_host, role)
        if any(settings != expected for settings in _settings_by_host(cluster, role).values()):
            problems.append(
                f"{role}_… settings differ between hosts: set them for all of them, in "
                "group_data/all.py"
            )
    return problems


def _unknown_host_problems(cluster: Cluster) -> list[str]:
    """Return errors for the settings of one run that name a host which the inventory lacks."""
    problems = []
    for setting, named in cluster.hosts_named_by_run_settings.items():
        names_brokers = setting == "move_off"
        candidates = cluster.brokers if names_brokers else cluster.nodes
        kind = "broker" if names_brokers else "host"
        for name in sorted({*named} - candidates.keys()):
            hint = _suggest_host(name, candidates)
            problems.append(f"{setting}: there is no {kind} {name!r}{hint}")
    return problems


def _password_listener_problems(cluster: Cluster) -> list[str]:
    """Return errors for the listeners on which a broker could not test passwords."""
    problems = []
    for name, node in cluster.brokers.items():
        if not node.kafka or node.tls.client_issuer != "external":
            continue
        problems += [
            f"{name}: kafka_listeners: {listener.name} cannot require both a certificate and a "
            "password while tls_client_issuer is 'external': the broker tests passwords by logging "
            "in to itself, and has no certificate that this listener accepts; use 'scram'"
            for listener in node.kafka.scram_listeners
            if listener.certificate
        ]
    return problems


def _service_problems(cluster: Cluster) -> list[str]:
    """Return the errors that each service finds among its own hosts."""
    problems: list[str] = []
    for service in SERVICES:
        nodes = [node for node in cluster.service_nodes if node.unit == service.settings.unit]
        if nodes:
            problems += service.problems(
                {node.name: node.service for node in nodes},
                {node.name: node.common.addresses for node in nodes},
            )
    return problems


def _evidence_accepted_problems(evidence: EvidenceSettings) -> list[str]:
    """Return errors for names in ``evidence_accepted`` (the accepted security exceptions) that are
    no setting or known CVE, and for CVEs without an expiry date.

    With a misspelt name, the operator would wrongly believe that the exception's expiry date is
    watched.
    """
    valid_keys = {key for role in ROLES for key in role.field_names_by_key()}
    cves = {name for advisory in ADVISORIES for name in advisory.ids}
    if evidence.scanner:  # it reports other IDs too, such as GHSA-…; no setting has this form
        cves |= {name for name in evidence.accepted if re.fullmatch(r"[A-Z]+-\S+", name)}
    errors = [
        f"evidence_accepted: {name} can be accepted only for a time: set 'until' to the last day"
        for name, risk in evidence.accepted.items()
        if name in cves and not risk.until
    ]
    for name in sorted(evidence.accepted.keys() - valid_keys - cves):
        # The ID of a known gap or of a question, which `strongbox readiness` validates.
        is_id = re.fullmatch(r"(?!cve-)[a-z][a-z0-9]*(-[a-z0-9]+)+", name)
        if is_id and name.replace("-", "_") not in valid_keys:
            continue
        if name.upper().startswith("CVE-"):
            errors.append(
                f"evidence_accepted: {name!r} is not on strongbox's list of CVEs: use one ID as "
                "`strongbox run verify` prints it"
            )
            continue
        close = difflib.get_close_matches(name, valid_keys, n=1)
        hint = f"did you mean {close[0]!r}?" if close else "`strongbox settings weaker` lists them"
        hint = advise_on_removed_setting(name) or hint
        errors.append(f"evidence_accepted: there is no setting {name!r}: {hint}")
    return errors


def _port_problems(node: DeclaredHost) -> list[str]:
    clashes = find_port_clashes([item.service for item in node.per_service], node.metrics.port)
    errors = [f"{node.name}: {line}" for line in clashes]
    if node.metrics.port and node.kafka and "metric.reporters" in node.kafka.config:
        errors.append(
            f"{node.name}: kafka_config: metric.reporters is managed by strongbox when "
            "metrics_port is set: remove one of the two"
        )
    return errors


def _metadata_store_problems(cluster: Cluster) -> list[str]:
    """Return errors if the brokers have neither ZooKeeper nor controllers, or these clash with a
    takeover.
    """
    if cluster.joins:
        return _takeover_problems(cluster, cluster.joins)
    if cluster.zookeepers or cluster.controllers:
        return []
    return [
        f"neither group {ZOOKEEPERS!r} nor {CONTROLLERS!r} has a host: brokers need one of them, "
        "so add KRaft controllers or ZooKeeper servers to the inventory"
    ]


def _takeover_problems(cluster: Cluster, adopted: AdoptedCluster) -> list[str]:
    problems = []
    if cluster.zookeepers:
        problems.append(
            "kafka_joins: the brokers join a cluster that has its own ZooKeeper or controllers: "
            "remove the group 'zookeepers' from the inventory"
        )
    for name, node in cluster.controllers.items():
        controller = node.controller
        if not (controller and adopted.controllers):
            continue
        has_old_listener = controller.listener == adopted.controllers_listener
        has_old_port = adopted.controllers.endswith(f":{controller.port}")
        if has_old_listener or has_old_port:
            problems.append(
                f"{name}: controller_listener ({controller.listener}) and controller_port "
                f"({controller.port}) must both differ from those of the old controllers: choose "
                "others"
            )
    return problems


def _key_exchange_problems(cluster: Cluster) -> list[str]:
    """Return errors if internal ports require hybrid post-quantum key exchange while the cluster
    uses ZooKeeper or is taking over another cluster.
    """
    if not (cluster.zookeepers or cluster.joins):
        return []
    declared = {
        "kafka_internal_key_exchange": cluster.kafka
        and cluster.kafka.is_internal_listener_hybrid_kex,
        "controller_key_exchange": any(
            node.controller and node.controller.is_hybrid for node in cluster.service_nodes
        ),
    }
    why = (
        "during a takeover, as the old nodes cannot be checked: finish it and remove kafka_joins"
        if cluster.joins
        else "with ZooKeeper, whose ports cannot require it: migrate to KRaft"
    )
    return [
        f"{setting} = 'hybrid' is refused {why} first, or set 'any'"
        for setting, is_hybrid in declared.items()
        if is_hybrid
    ]


def _duplicate_node_id_problems(cluster: Cluster) -> list[str]:
    """Return an error for each controller that has a broker's ID, as both share Kafka's
    node IDs.
    """
    brokers = cluster.broker_hosts_by_id
    return [
        f"controller_id: {name} has {node.controller.id}, which is the kafka_broker_id of "
        f"{brokers[node.controller.id]}: give controllers other IDs, such as 1001"
        for name, node in cluster.controllers.items()
        if node.controller and node.controller.id in brokers
    ]


def _connect_worker_problems(cluster: Cluster) -> list[str]:
    """Return errors if Connect workers have no brokers, or cannot authenticate to them
    with mTLS.
    """
    if not cluster.connect_workers:
        return []
    if cluster.kafka is None:
        return [f"group {CONNECT!r}: workers need brokers: add the group {BROKERS!r}"]
    if cluster.kafka.client_auth == "none":
        return [
            f"group {CONNECT!r}: workers authenticate with mTLS, but the brokers request no "
            "client certificate: set kafka_client_auth = 'required'"
        ]
    return [
        f"{name}: {line}"
        for name, node in cluster.connect_workers.items()
        if node.connect
        for line in node.connect.find_replication_conflicts(
            cluster.kafka.default_replication_factor
        )
    ]


def _topic_and_acl_problems(cluster: Cluster) -> list[str]:
    kafka = cluster.kafka
    if kafka is None or kafka.allow_unsafe_restart:
        return []
    return access_settings.problems(
        cluster.access_settings,
        len(cluster.brokers),
        kafka.default_replication_factor,
        kafka.min_insync_replicas,
        kafka.super_user_names,
        kafka.all_oidc_email_domains,
    )


def _connector_problems(cluster: Cluster) -> list[str]:
    if any(
        node.connectors != cluster.connector_settings for node in cluster.connect_workers.values()
    ):
        return ["connectors… differ between workers: set them once, for the group connect"]
    problems, acls = [], cluster.access_settings.acls
    for name in cluster.all_connectors:
        try:
            acls[name].to_kafka_acls(name)
        except ValueError as error:
            problems.append(f"connectors: {name}: {error}")
    return problems


def find_key_custody_problems(cluster: Cluster) -> list[str]:
    """Return errors for key service settings (``custody_…``) that differ between hosts or cannot
    unlock the LUKS volumes, and for nested mount points.
    """
    problems = []
    if len({node.custody for node in cluster.nodes.values()}) > 1:
        problems.append("custody_… settings differ between hosts: set them for all of them")
    for name, node in cluster.nodes.items():
        luks = any(item.encryption == "luks" for item in node.volumes.layout.values())
        custody = node.custody
        mounts = node.volumes.find_nested_mount_points(node.common.base_dir)
        problems += [f"{name}: {problem}" for problem in mounts]
        if luks and (missing := custody.describe_missing_setting()):
            problems.append(f"{name}: {missing}")
        if luks and node.volumes.unlock == "boot" and custody.kind == "local":
            problems.append(
                f"{name}: volumes_unlock = 'boot' needs a key service that the host can reach: "
                "set custody_kind to a value other than 'local'"
            )
    return problems


def find_shared_volumes_hosts(cluster: Cluster) -> list[str]:
    return [
        f"volumes_host: {one.name} and {other.name} would both use the volumes of "
        f"{one.volumes_host}: give the one that does not own them a volumes_host of its own (on "
        "AWS, with the instance's tag strongbox:host)"
        for one, other in itertools.combinations(cluster.nodes.values(), 2)
        if one.volumes_host == other.volumes_host and one.common.hostname != other.common.hostname
    ]


def _duplicate_address_problems(hosts: Mapping[str, CommonSettings]) -> list[str]:
    owner: dict[str, str] = {}
    return [
        f"common_addresses: {owner[item]} and {name} both have {item}"
        for name, settings in hosts.items()
        for item in settings.addresses
        if owner.setdefault(item, name) != name
    ]


def _suggest_host(name: str, candidates: Iterable[str]) -> str:
    """Return a hint for a misspelt host. One that differs only in its number is another host."""
    close = difflib.get_close_matches(name, list(candidates), n=1)
    if not close:
        return ""
    if re.sub(r"\d+", "0", close[0]) == re.sub(r"\d+", "0", name):
        return ": correct its number, or put it back into the inventory"
    return f": did you mean {close[0]!r}?"
