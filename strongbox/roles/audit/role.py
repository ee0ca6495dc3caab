"""The audit role on a host: its account, files, keystore and probes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from pyinfra import logger

from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.engine.settings import CommonSettings
from strongbox.operator_io.text import abbreviate
from strongbox.pki import certificate_profiles
from strongbox.roles.audit import deploy, files, forwarder_cert_valid_as_server_check
from strongbox.roles.audit.files import AuditHost
from strongbox.roles.audit.operations import make_forwarder_probe
from strongbox.roles.audit.settings import AuditSettings
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.system.distros import PackageNeed


@dataclass
class AuditHostRole(HostRole):
    """Installs and starts a host's audit log and forwarder.

    :param root: the root folder of the host's service.
    :param is_idle: the service does not run yet.
    :param list_broker_sans: returns the SANs by which applications know the brokers; None unless
        those certificates come from an external CA.
    """

    name: str
    settings: AuditSettings
    common: CommonSettings
    root: str
    is_idle: bool
    build_host: Callable[[], AuditHost]
    list_broker_sans: Callable[[], Iterable[str]] | None

    @cached_property
    def host(self) -> AuditHost:
        return self.build_host()

    def install(self) -> None:
        deploy.install(self.host)

    def start(self) -> None:
        if not self.is_idle:
            deploy.start_forwarder(self.host)
        if self.may_share_ca_with_brokers:
            for line in self.find_impersonation_risk():
                logger.warning(f"{self.name}: {line}")

    @property
    def may_share_ca_with_brokers(self) -> bool:
        """Whether both the forwarder's and the brokers' certificates come from external CAs."""
        return bool(self.settings.siem and self.settings.identity and self.list_broker_sans)

    def find_impersonation_risk(self) -> list[str]:
        """Return a finding if the forwarder's certificate is a valid server certificate for a
        broker's SAN.
        """
        sans = self.list_broker_sans() if self.list_broker_sans else ()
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
        settings = self.settings
        return (PackageNeed.CERTIFICATES,) if settings.siem and not settings.siem_ca_file else ()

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
        return files.unused_paths(self.host)

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return (make_forwarder_probe(self.host),)

    @property
    def stores(self) -> Mapping[str, StoreSpec]:
        if not self.settings.uses_cluster_certificate:
            return {}
        spec = certificate_profiles.audit_forwarder_cert_spec(
            self.common.cluster, self.common.hostname
        )
        return {files.forwarder_keystore_path(self.root): StoreSpec(spec, pem=True)}
