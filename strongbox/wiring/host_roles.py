"""Creates the roles of a host, each with its own input."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import PurePosixPath
from typing import Any

from pyinfra import host, logger

from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.host_role import HostRole
from strongbox.engine.package_operations import make_accounts_query
from strongbox.inventory.service_catalog import UNITS
from strongbox.pki.certificate_profiles import CaName
from strongbox.roles.audit.files import UNIT as AUDIT_UNIT
from strongbox.roles.audit.files import AuditedService, AuditHost, forwarder_keystore_path
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.common import os_restriction_precheck
from strongbox.roles.common.host.os_restrictions import HostRestrictions
from strongbox.roles.common.role import CommonHostRole
from strongbox.roles.common.service_accounts import refuse_unfit_accounts
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.roles.connectors.role import ConnectorsHostRole
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.role import HardeningHostRole
from strongbox.roles.kafka.role import KafkaCliHostRole
from strongbox.roles.metrics.files import UNIT as METRICS_UNIT
from strongbox.roles.metrics.files import MetricsHost, exporter_directory_paths
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.tls.keystore_planning import jitter_renew_fraction
from strongbox.roles.tls.role import TlsHostRole
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.roles.volumes.role import VolumesHostRole
from strongbox.services.role import ServiceHostRole
from strongbox.wiring.host_inputs import HostInputs
from strongbox.wiring.prechecks import hybrid_key_exchange_precheck, java_change_precheck
from strongbox.wiring.prechecks.replaced_class_precheck import refuse_changed_classes
from strongbox.wiring.prechecks.restart_precheck import RestartPrecheck
from strongbox.wiring.prechecks.retention_precheck import announce_lower_limits


def build_host_roles(context: HostInputs) -> list[HostRole]:
    """Return a host's roles, in the order in which their files are written. Add a new role here.

    Every host has every role, so that pyinfra runs the same step on all hosts at once.
    """
    name, node, is_idle = context.name, context.node, context.is_idle
    others = context.other_services
    has_external_ca = node.tls.client_issuer == "external"
    return [
        _build_common_role(context),
        HardeningHostRole(
            name=name,
            settings=node.hardening,
            unit=node.unit,
            build_host=partial(_build_hardened_host, context),
            other_units=[service.node.unit for service in others],
        ),
        _build_service_role(context),  # the broker, controller, ZooKeeper server or Connect worker
        VolumesHostRole(build_host=lambda: context.volumes, custody=node.custody),
        MetricsHostRole(
            host=_build_metrics_host(context),
            common=node.common,
            root=context.root,
            is_idle=is_idle,
            get_certificates=lambda: context.certificates,
        ),
        AuditHostRole(
            name=name,
            settings=node.audit,
            common=node.common,
            root=context.root,
            is_idle=is_idle,
            build_host=partial(_build_audit_host, context),
            list_broker_sans=partial(_list_broker_sans, context) if has_external_ca else None,
        ),
        TlsHostRole(get_certificates=lambda: context.certificates),
        ConnectorsHostRole(
            host=context.connectors, get_archive=lambda: context.services[-1].archive
        ),
        KafkaCliHostRole(name, is_broker=bool(node.kafka)),
        SuitabilityHostRole(context),
        # Last, so that the other roles have the same position on every host.
        *map(_build_common_role, others),
        *map(_build_service_role, others),
    ]


def _build_common_role(context: HostInputs) -> CommonHostRole:
    return CommonHostRole(
        context.name,
        context.node.common,
        lambda: context.archive,
        lambda: context.redactor.directory,
    )


def _build_service_role(context: HostInputs) -> ServiceHostRole:
    unit = context.node.unit

    def list_stores() -> Mapping[str, StoreSpec]:
        stores = context.service.stores(context.cluster, context.node)
        if unit == context.whole_host.node.unit:
            return stores
        return {base: replace(store, owner=unit) for base, store in stores.items()}

    return ServiceHostRole(
        unit, context.service.lifecycle, lambda: context.service_role_input, list_stores
    )


def _build_hardened_host(context: HostInputs) -> HardenedHost:
    node, running = context.node, context.service_role_input
    root = running.layout.root
    guard = context.build_start_guard(root)

    def list_other_directories() -> list[ManagedDirectory]:
        writable = {
            path
            for service in context.services
            for path in service.service_role_input.writable_folders
        }
        # The keys in these folders have the service's group, although the folders do not.
        of_keys = (
            exporter_directory_paths(root)[0],
            forwarder_keystore_path(root).rpartition("/")[0],
        )
        return [
            replace(item, group=node.unit) if item.path in of_keys else item
            for item in context.whole_host.managed_files_and_dirs
            if isinstance(item, ManagedDirectory)
            and PurePosixPath(root).parent in PurePosixPath(item.path).parents
            and item.path not in writable
        ]

    return HardenedHost(
        settings=node.hardening,
        hostname=node.common.hostname,
        unit=node.unit,
        folders=running.writable_folders,
        root=root,
        java=node.common.java,
        guard=guard.command if guard else "",
        software=context.software_folders,
        other_directories=list_other_directories,
        other_services=[*map(_build_hardened_host, context.other_services)],
    )


def _build_metrics_host(context: HostInputs) -> MetricsHost | None:
    node = context.node
    if node.metrics.port is None:
        return None
    guard = context.build_start_guard(context.root)
    return MetricsHost(
        port=node.metrics.port,
        service=node.unit,
        root=context.root,
        mounts=guard.mounts if guard else (),
        renew_fraction=jitter_renew_fraction(node.tls.renew_fraction, node.common.hostname),
        settings=node.metrics,
        # The redactor needs Kafka's archive, which commands that only list certificates lack.
        redact=lambda text: context.redactor.redact(text),
        other_services=[item.node.unit for item in context.other_services],
        idle=[item.node.unit for item in context.other_services if item.is_idle],
        guard=guard.command if guard else "",
    )


def _describe_audited_service(context: HostInputs) -> AuditedService:
    node, layout = context.node, context.service_role_input.layout
    audit_log_dir = "" if node.zookeeper else layout.audit
    metrics_dir = f"{layout.root}/metrics" if node.metrics.port else ""
    return AuditedService(node.unit, layout.root, audit_log_dir, metrics_dir, context.is_idle)


def _build_audit_host(context: HostInputs) -> AuditHost:
    node, own = context.node, _describe_audited_service(context)
    guard = context.build_start_guard(own.root)
    absent = {ControllerSettings.unit, ConnectSettings.unit} - {*node.units} if node.kafka else ()
    return AuditHost(
        settings=node.audit,
        hostname=node.common.hostname,
        service=node.unit,
        root=own.root,
        mounts=guard.mounts if guard else (),
        records=own.records,
        metrics_dir=own.metrics_dir,
        rules=[rule.pattern for rule in context.redactor.rules],
        redact=context.redactor.redact,
        replaces=node.volumes_host if node.volumes_host != node.common.hostname else "",
        other_services=[*map(_describe_audited_service, context.other_services)],
        former_records={unit: f"{node.common.base_dir}/{unit}/audit" for unit in sorted(absent)},
        guard=guard.command if guard else "",
    )


def list_units_using_volumes(context: HostInputs) -> list[str]:
    """Return the units that keep a shared host's volumes in use, in the order to stop them.

    The result is empty on any other host, where the forwarder and exporter stop with the service.
    """
    if not context.other_services:
        return []
    helpers = [AUDIT_UNIT, *([METRICS_UNIT] if context.node.metrics.port else ())]
    return [*(item.node.unit for item in reversed(context.active_services)), *helpers]


def _list_broker_sans(context: HostInputs) -> Iterator[str]:
    """Yield the SANs of the certificates that brokers present to applications."""
    for name in context.brokers:
        for store in context.cluster_context.hosts[name].certificates.stores.values():
            if store.spec.ca_name is CaName.CLIENTS:
                yield from (*store.spec.dns_names, *store.spec.addresses)


@dataclass
class SuitabilityHostRole(HostRole):
    """Tests whether the operating system, Java and existing accounts suit all the other roles."""

    context: HostInputs

    def install(self) -> None:
        java_change_precheck.try_new_java(self.context.node.unit, self.context.java)
        services = {item.node.unit: item for item in self.context.services}
        # pyinfra joins the hosts' steps by their position in a loop, so each service keeps its own.
        for unit in host.loop(UNITS):  # type: ignore[no-untyped-call]
            if unit in services:
                RestartPrecheck(services[unit]).try_after_installation()
        hybrid_key_exchange_precheck.try_new_tls_clients(self.context)

    @property
    def restrictions_probe(self) -> HostQuery[HostRestrictions]:
        node, ports = self.context.node, (item.port for item in self.context.listeners)
        return os_restriction_precheck.make_restrictions_probe(
            ports, node.common.base_dir, node.unit
        )

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        context = self.context
        return (
            self.restrictions_probe,
            java_change_precheck.make_missing_java_probe(context.node.unit, context.java),
            java_change_precheck.make_java_state_probe(context),
            *hybrid_key_exchange_precheck.list_key_exchange_probes(context.cluster, context.node),
            make_accounts_query(context.host_prerequisites.accounts),
        )

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        context = self.context
        name, unit, needs = context.name, context.node.unit, context.host_prerequisites
        return (
            self.refuse_if_os_blocks_service,
            partial(java_change_precheck.require_java_or_packages, name, unit, context.java, needs),
            partial(java_change_precheck.refuse_unsuitable_java, context),
            partial(refuse_changed_classes, context),
            *(RestartPrecheck(item).try_if_installed for item in context.services),
            *(partial(announce_lower_limits, item) for item in context.services),
            *(RestartPrecheck(item).warn_of_sole_broker for item in context.services),
            partial(refuse_unfit_accounts, name, needs.accounts),
            self.warn_of_shared_main_volume,
        )

    def warn_of_shared_main_volume(self) -> None:
        """Warn if the broker's partitions can fill the volume that a quorum member needs."""
        context, volumes = self.context, self.context.node.volumes
        voters = [
            service.node.unit for service in context.other_services if not service.node.connect
        ]
        is_shared = not (volumes.unencrypted or volumes.log_dir_volume_names)
        if voters and is_shared and len(context.cluster.nodes) > 1:
            logger.warning(
                f"{context.name}: the broker's partitions are on the volume main, so filling it "
                f"would stop {' and '.join(voters)} too: add a data volume to volumes_layout"
            )

    def refuse_if_os_blocks_service(self) -> None:
        context = self.context
        os_restriction_precheck.refuse_if_os_blocks_service(
            context.name,
            context.node.unit,
            self.restrictions_probe,
            with_pkcs12=context.node.tls.store_type == "pkcs12",
            is_worker=any(store.pkcs12 for store in context.certificates.stores.values()),
        )
