"""The audit role on a host: its account, files, keystore, probes and checks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property, partial
from typing import Any

from pyinfra import logger

from strongbox.compliance.checks import Check, RoleClaim, switched_off
from strongbox.engine.fact_cache import Question
from strongbox.engine.host_role import Part
from strongbox.engine.plan import ManagedDirectory, ManagedFile
from strongbox.operator_io.text import few
from strongbox.roles.audit import deploy, evidence, files, identity
from strongbox.roles.audit.checkpoints import Checkpoint, parse_checkpoints
from strongbox.roles.audit.files import AuditHost
from strongbox.roles.audit.host.log_status import Trail
from strongbox.roles.audit.operations import question
from strongbox.roles.tls.certificates import Store
from strongbox.roles.tls.pki import profiles
from strongbox.system.distros import Need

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


class Audit(Part):
    """Installs and starts a host's audit log and forwarder, and declares their checks."""

    checks = (WRITTEN, CHAIN, SENT, ARRIVES, KEPT, IDENTITY)

    @cached_property
    def host(self) -> AuditHost:
        node, layout = self.here.node, self.here.running.layout
        guard = self.here.guard(layout.root)
        return AuditHost(
            settings=node.audit,
            hostname=node.common.hostname,
            service=node.unit,
            root=layout.root,
            mounts=guard.mounts if guard else (),
            records=layout.audit if not node.zookeeper else "",
            told=f"{layout.root}/metrics" if node.metrics.port else "",
            rules=[rule.pattern for rule in self.here.redactor.rules],
        )

    def install(self) -> None:
        deploy.install(self.host)

    def start(self) -> None:
        if self.here.name not in self.here.idle:
            deploy.send(self.host)
        for line in self._impersonates() if self._may_share_ca else ():
            logger.warning(f"{self.here.name}: {line}")

    @property
    def _may_share_ca(self) -> bool:
        """Whether both the forwarder's and the brokers' certificates come from external CAs."""
        node = self.here.node
        return (
            bool(node.audit.siem and node.audit.identity) and node.tls.client_issuer == "external"
        )

    def _impersonates(self) -> list[str]:
        """Return a finding if the forwarder's certificate is a valid server certificate for a
        broker's SAN.
        """
        specs = [
            store.spec
            for name in self.here.brokers
            for store in self.here.of.hosts[name].certificates.stores.values()
            if store.spec.authority is profiles.AuthorityName.CLIENTS
        ]
        sans = (name for spec in specs for name in (*spec.dns_names, *spec.addresses))
        if names := identity.server_names(files.company_certificate(self.host), sans):
            return [
                f"audit_identity is a valid server certificate for {few(names)}, so applications "
                "that trust its CA accept the audit forwarder as a broker: replace it with one "
                "whose extended key usage is clientAuth alone"
            ]
        return []

    @property
    def packages(self) -> Iterable[str]:
        """The system's CA certificates, if a SIEM is declared without ``audit_siem_ca_file``."""
        settings = self.here.node.audit
        return (Need.CERTIFICATES,) if settings.siem and not settings.siem_authority else ()

    @property
    def accounts(self) -> Iterable[str]:
        return (files.UNIT,)

    @property
    def folders(self) -> Iterable[ManagedDirectory]:
        return files.directories(self.host)

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return [*self.folders, *files.wanted(self.host)]

    @property
    def looked_at(self) -> Iterable[str]:
        return files.unused(self.host)

    @property
    def questions(self) -> Iterable[Question[Any]]:
        return (question(self.host),)

    @property
    def stores(self) -> Mapping[str, Store]:
        node = self.here.node
        if not node.audit.signed_here:
            return {}
        spec = profiles.sender(node.common.cluster, node.common.hostname)
        return {files.store(self.here.root): Store(spec, pem=True)}

    @cached_property
    def _checkpoints(self) -> list[Checkpoint]:
        return parse_checkpoints("\n".join(self.here.said_before(CHAIN.id)))

    def _logs(self) -> Trail:
        return evidence.inspect_logs(self.here.name, self._checkpoints)

    @property
    def claims(self) -> Iterator[RoleClaim]:
        name, host = self.here.name, self.host
        yield RoleClaim(WRITTEN, lambda: evidence.check_written(self._logs(), name, host))
        yield RoleClaim(CHAIN, lambda: evidence.check_chains(self._logs(), self._checkpoints, host))
        yield RoleClaim(KEPT, lambda: evidence.check_kept(self._logs(), host))
        if host.settings.siem:
            yield RoleClaim(SENT, lambda: evidence.check_sent(self._logs(), host))
            yield RoleClaim(ARRIVES, partial(evidence.check_arrival, name, host))
        else:
            yield from (switched_off(check, "audit_siem is not set") for check in (SENT, ARRIVES))
        if self._may_share_ca:
            yield RoleClaim(IDENTITY, self._impersonates, "not a server certificate for any broker")
