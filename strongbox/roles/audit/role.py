"""The audit role on a host: its account, files, keystore, probes and checks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property, partial
from typing import Any

from pyinfra import logger

from strongbox.compliance.check_types import Check, RoleCheck, disabled_check
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.operator_io.text import abbreviate
from strongbox.roles.audit import deploy, evidence, files, forwarder_cert_valid_as_server_check
from strongbox.roles.audit.checkpoints import Checkpoint, parse_checkpoints
from strongbox.roles.audit.files import AuditHost
from strongbox.roles.audit.host.log_status import AuditLogStatus
from strongbox.roles.audit.operations import make_forwarder_probe
from strongbox.roles.tls.pki import certificate_profiles
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.system.distros import PackageNeed

WRITTEN = Check(
    "audit.written",
    "The host and its service write an audit log, and have lost no event in the last day",
    ("PCI 10.2.1", "164.312(b)", "AU-2", "AU-12"),
)
CHAIN = Check(
    "audit.chain",
    "The audit log's hash chains are unbroken for the last 7 days",
    ("PCI 10.3.2", "AU-9"),
)
SENT = Check(
    "audit.sent",
    "All audit events, except those of the last few minutes, have left the host",
    ("PCI 10.3.3", "AU-4(1)", "AU-9"),
)
ARRIVES = Check(
    "audit.arrives",
    "A test audit event from the host reaches the declared SIEM",
    ("PCI 10.3.3", "AU-4(1)"),
)
KEPT = Check(
    "audit.kept",
    "Audit events are retained on the host for the declared period",
    ("PCI 10.5.1", "AU-11"),
)
IDENTITY = Check(
    "audit.identity",
    "The audit forwarder's certificate from a corporate CA cannot be used to impersonate a broker",
    ("IA-3", "IA-9", "SC-17"),
)


class AuditRole(HostRole):
    """Installs and starts a host's audit log and forwarder, and declares their checks."""

    checks = (WRITTEN, CHAIN, SENT, ARRIVES, KEPT, IDENTITY)

    @cached_property
    def host(self) -> AuditHost:
        node, layout = self.here.node, self.here.service_role_input.layout
        guard = self.here.build_start_guard(layout.root)
        return AuditHost(
            settings=node.audit,
            hostname=node.common.hostname,
            service=node.unit,
            root=layout.root,
            mounts=guard.mounts if guard else (),
            records=layout.audit if not node.zookeeper else "",
            told=f"{layout.root}/metrics" if node.metrics.port else "",
            rules=[rule.pattern for rule in self.here.redactor.rules],
            redact=self.here.redactor.redact,
            replaces=node.volumes_host if node.volumes_host != node.common.hostname else "",
        )

    def install(self) -> None:
        deploy.install(self.host)

    def start(self) -> None:
        if self.here.name not in self.here.idle_controllers:
            deploy.start_forwarder(self.host)
        for line in self._find_impersonation_risk() if self._may_share_ca_with_brokers else ():
            logger.warning(f"{self.here.name}: {line}")

    @property
    def _may_share_ca_with_brokers(self) -> bool:
        """Whether both the forwarder's and the brokers' certificates come from external CAs."""
        node = self.here.node
        return (
            bool(node.audit.siem and node.audit.identity) and node.tls.client_issuer == "external"
        )

    def _find_impersonation_risk(self) -> list[str]:
        """Return a finding if the forwarder's certificate is a valid server certificate for a
        broker's SAN.
        """
        specs = [
            store.spec
            for name in self.here.brokers
            for store in self.here.of.hosts[name].certificates.stores.values()
            if store.spec.authority is certificate_profiles.CaName.CLIENTS
        ]
        sans = (name for spec in specs for name in (*spec.dns_names, *spec.addresses))
        if names := forwarder_cert_valid_as_server_check.server_names_cert_is_valid_for(
            files.load_siem_client_certificate(self.host), sans
        ):
            return [
                f"audit_identity is a valid server certificate for {abbreviate(names)}, so "
                "applications that trust its CA accept the audit forwarder as a broker: replace it "
                "with one whose extended key usage is clientAuth alone"
            ]
        return []

    @property
    def packages(self) -> Iterable[str]:
        """The system's CA certificates, if a SIEM is declared without ``audit_siem_ca_file``."""
        settings = self.here.node.audit
        return (PackageNeed.CERTIFICATES,) if settings.siem and not settings.siem_authority else ()

    @property
    def accounts(self) -> Iterable[str]:
        return (files.UNIT,)

    @property
    def folders_on_volumes(self) -> Iterable[ManagedDirectory]:
        return files.audit_directories(self.host)

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return [*self.folders_on_volumes, *files.render_audit_files(self.host)]

    @property
    def inspected_paths(self) -> Iterable[str]:
        return files.unused_tls_paths(self.host)

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return (make_forwarder_probe(self.host),)

    @property
    def stores(self) -> Mapping[str, StoreSpec]:
        node = self.here.node
        if not node.audit.uses_cluster_certificate:
            return {}
        spec = certificate_profiles.audit_forwarder_cert_spec(
            node.common.cluster, node.common.hostname
        )
        return {files.forwarder_keystore_path(self.here.root): StoreSpec(spec, pem=True)}

    @cached_property
    def _previous_chain_checkpoints(self) -> list[Checkpoint]:
        return parse_checkpoints("\n".join(self.here.find_previous_check_evidence(CHAIN.id)))

    def _fetch_audit_log_status(self) -> AuditLogStatus:
        return evidence.inspect_logs(self.here.name, self._previous_chain_checkpoints)

    @cached_property
    def _chains(self) -> evidence.Chains:
        return evidence.verify_recent_chains(
            self.here.name, self.host, self._previous_chain_checkpoints
        )

    @property
    def role_checks(self) -> Iterator[RoleCheck]:
        name, host = self.here.name, self.host
        yield RoleCheck(
            WRITTEN, lambda: evidence.check_log_written(self._fetch_audit_log_status(), name, host)
        )
        yield RoleCheck(
            CHAIN,
            lambda: evidence.check_hash_chains(
                self._chains, self._previous_chain_checkpoints, host
            ),
        )
        yield RoleCheck(
            KEPT,
            lambda: evidence.check_retention(self._fetch_audit_log_status(), host, self._chains),
        )
        if host.settings.siem:
            yield RoleCheck(
                SENT, lambda: evidence.check_delivery_lag(self._fetch_audit_log_status(), host)
            )
            yield RoleCheck(ARRIVES, partial(evidence.check_test_event_arrives, name, host))
        else:
            yield from (disabled_check(check, "audit_siem is not set") for check in (SENT, ARRIVES))
        if self._may_share_ca_with_brokers:
            yield RoleCheck(
                IDENTITY, self._find_impersonation_risk, "not a server certificate for any broker"
            )
