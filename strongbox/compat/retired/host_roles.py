"""The role classes that took a whole `HostContext`, as views of today's roles and checks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, ClassVar

from strongbox.compliance.check_types import Check, RoleCheck
from strongbox.compliance.crypto_assets import Asset
from strongbox.engine.host_role import HostRole
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.revocation_sync import RevocationContext
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.common.role import CommonHostRole
from strongbox.roles.connectors.role import ConnectorsHostRole
from strongbox.roles.hardening.role import HardeningHostRole
from strongbox.roles.kafka.role import KafkaCliHostRole
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.tls.role import TlsHostRole
from strongbox.roles.volumes.boot import files as boot
from strongbox.roles.volumes.files import list_volume_packages, render_mount_check_files
from strongbox.roles.volumes.role import VolumesHostRole
from strongbox.services.role import ServiceHostRole
from strongbox.wiring import access
from strongbox.wiring.host_context import HostContext
from strongbox.wiring.host_roles import SuitabilityHostRole
from strongbox.wiring.prechecks import hybrid_key_exchange_precheck, java_change_precheck
from strongbox.wiring.role_assets import ASSET_SOURCES
from strongbox.wiring.verification_inputs import list_all_checks


def find_check(check_id: str) -> Check:
    return next(check for check in list_all_checks() if check.id == check_id)


def _forward(kind: type[HostRole], member: str) -> property:
    return property(lambda self: getattr(self.here.get_role(kind), member))


def _forward_method(kind: type[HostRole], member: str) -> Callable[[Any], None]:
    return lambda self: getattr(self.here.get_role(kind), member)()


class _FormerRole(HostRole):
    """A subclass names today's role, the IDs of its checks, and its source of assets."""

    checks: ClassVar[Sequence[Check]] = ()
    _assets = ""

    def __init_subclass__(
        cls, role: type[HostRole] | None = None, checks: str = "", assets: str = ""
    ) -> None:
        super().__init_subclass__()
        if checks:
            cls.checks = tuple(map(find_check, checks.split()))
        cls._assets = assets or cls._assets
        if role is None:
            return
        for name in {*vars(role), *getattr(role, "__dataclass_fields__", ())} - {*vars(cls)}:
            if not name.startswith("_"):
                is_method = callable(vars(role).get(name))
                setattr(cls, name, (_forward_method if is_method else _forward)(role, name))

    def __init__(self, here: HostContext) -> None:
        self.here = here

    @property
    def role_checks(self) -> list[RoleCheck]:
        ids = {check.id for check in self.checks}
        return [item for item in self.here.role_checks if item.check.id in ids] if ids else []

    @property
    def crypto_assets(self) -> Iterable[Asset]:
        return ASSET_SOURCES[self._assets](self.here) if self._assets else ()


class BaseSoftwareRole(_FormerRole, role=CommonHostRole): ...


class HardeningRole(
    _FormerRole, role=HardeningHostRole,
    checks="host.swap host.system host.core-pattern host.suid-dumpable host.ptrace host.sysctls "
    "host.time",
): ...  # fmt: skip


class ServiceRole(_FormerRole, role=ServiceHostRole, checks="volumes.space"): ...


class MetadataLagRole(_FormerRole, checks="kafka.metadata"): ...


class RestApiCheckRole(_FormerRole, checks="connect.rest"): ...


class BootUnlockRole(_FormerRole, assets="boot"):
    host = _forward(VolumesHostRole, "boot_unlock")
    inspected_paths = _forward(VolumesHostRole, "inspected_paths")

    @property
    def packages(self) -> Iterable[str]:
        return boot.list_boot_unlock_packages(self.host) if self.host else ()

    @property
    def files(self) -> Iterable[Any]:
        return boot.render_boot_unlock_files(self.host) if self.host else ()


class VolumesRole(
    _FormerRole, checks="volumes.declared volumes.keys volumes.ebs volumes.tried", assets="volumes"
):
    host_queries = _forward(VolumesHostRole, "host_queries")

    @property
    def packages(self) -> Iterable[str]:
        return list_volume_packages(self.here.volumes.settings)

    @property
    def files(self) -> Iterable[Any]:
        host = self.here.volumes
        return () if host.settings.unencrypted else render_mount_check_files(host)


class MetricsRole(_FormerRole, role=MetricsHostRole, checks="metrics.identity"): ...


class AuditRole(
    _FormerRole, role=AuditHostRole,
    checks="audit.written audit.chain audit.sent audit.arrives audit.kept audit.identity",
): ...  # fmt: skip


class CertificatesRole(
    _FormerRole, role=TlsHostRole,
    checks="stores.certificates stores.ca-keys stores.files host.clock",
): ...  # fmt: skip


class MessageEncryptionRole(_FormerRole, checks="messages.encrypted", assets="messages"): ...


class AccessRole(_FormerRole, checks="access.declared access.revoked"):
    @property
    def revocation_context(self) -> RevocationContext:
        return access.load_cluster_revocations(self.here.cluster)

    @property
    def desired_state(self) -> DesiredAccess:
        return access.desired_access_state(self.here.cluster)


class ConnectorsRole(
    _FormerRole, role=ConnectorsHostRole, checks="connect.declared connect.secrets"
): ...


class PatchCheckRole(_FormerRole, checks="host.updates"): ...


class LogRetentionRole(_FormerRole, checks="logs.kept"): ...


class KafkaCliWrapperRole(_FormerRole, role=KafkaCliHostRole): ...


class HostPolicyRole(_FormerRole):
    @property
    def host_queries(self) -> Iterable[Any]:
        return (self.here.get_role(SuitabilityHostRole).restrictions_probe,)

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        return (self.here.get_role(SuitabilityHostRole).refuse_if_os_blocks_service,)


class JavaChangeRole(_FormerRole):
    def install(self) -> None:
        java_change_precheck.try_new_java(self.here.node.unit, self.here.java)

    @property
    def host_queries(self) -> Iterable[Any]:
        return (java_change_precheck.make_missing_java_probe(self.here.node.unit, self.here.java),)

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        here, require = self.here, java_change_precheck.require_java_or_packages
        return (partial(require, here.name, here.node.unit, here.java, here.host_prerequisites),)


class OidcApplicationsRole(_FormerRole, checks="oidc.applications"): ...


class HybridKeyExchangeRole(_FormerRole):
    def install(self) -> None:
        hybrid_key_exchange_precheck.try_new_tls_clients(self.here)

    @property
    def host_queries(self) -> Iterable[Any]:
        here = self.here
        return hybrid_key_exchange_precheck.list_key_exchange_probes(here.cluster, here.node)


class RackCheckRole(_FormerRole, checks="kafka.racks"): ...


class CertificateAssetsRole(_FormerRole, assets="certificates"): ...


class LoginAssetsRole(_FormerRole, assets="logins"): ...


class SiemAssetsRole(_FormerRole, assets="siem"): ...


class SshAssetsRole(_FormerRole, assets="ssh"): ...


class KeyAgeCheckRole(_FormerRole, checks="keys.age"): ...


HOST_ROLES = (
    BaseSoftwareRole, HardeningRole, ServiceRole, MetadataLagRole, RestApiCheckRole, VolumesRole,
    BootUnlockRole, MetricsRole, AuditRole, CertificatesRole, MessageEncryptionRole, AccessRole,
    ConnectorsRole, PatchCheckRole, LogRetentionRole, KafkaCliWrapperRole, HostPolicyRole,
    JavaChangeRole, OidcApplicationsRole, HybridKeyExchangeRole, RackCheckRole,
    CertificateAssetsRole, LoginAssetsRole, SiemAssetsRole, SshAssetsRole, KeyAgeCheckRole,
)  # fmt: skip
