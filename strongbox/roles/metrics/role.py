"""Adds node_exporter to a host: its files, keystore, port, probes and certificate check."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property, partial
from typing import Any

from pyinfra import logger

from strongbox.compliance.checks import Check, CouldNotLook, RoleClaim
from strongbox.engine.fact_cache import Question
from strongbox.engine.host_role import Part
from strongbox.engine.listener import Listener
from strongbox.engine.operations import base_question, once, refuse_unknown_packages
from strongbox.engine.plan import ManagedDirectory, ManagedFile
from strongbox.roles.metrics import deploy, files
from strongbox.roles.metrics.files import MetricsHost
from strongbox.roles.metrics.operations import question, refuse_taken_port
from strongbox.roles.tls.certificates import Store
from strongbox.roles.tls.pki import profiles
from strongbox.roles.tls.store_state import found, spread

IDENTITY = Check(
    "metrics.identity",
    "node_exporter's certificate cannot be used to impersonate the host's service",
    ("IA-3", "IA-9", "SC-17"),
)
_DROP_HOST_SANS = (
    "after deploys/site.py has run, give Prometheus the scrape job that `strongbox metrics -i "
    "INVENTORY` writes, then run deploys/site.py with --data metrics_drop_host_sans=true"
)


class Metrics(Part):
    checks = (IDENTITY,)
    _has_exporter = False

    @cached_property
    def host(self) -> MetricsHost | None:
        """The host's node_exporter configuration, or None if metrics are disabled and must be
        removed.
        """
        node = self.here.node
        if node.metrics.port is None:
            return None
        guard = self.here.guard(self.here.root)
        return MetricsHost(
            port=node.metrics.port,
            service=node.unit,
            root=self.here.root,
            mounts=guard.mounts if guard else (),
            renew_fraction=spread(node.tls.renew_fraction, node.common.hostname),
            settings=node.metrics,
        )

    def install_exporter(self) -> None:
        """Install node_exporter ahead of `install`, so that the self-test of a new host
        can use it.
        """
        if self.host:
            deploy.install_exporter(self.host)
            self._has_exporter = True

    def install(self) -> None:
        (deploy.configure if self._has_exporter else deploy.install)(self.host, self.here.root)

    def start(self) -> None:
        if self.here.name not in self.here.idle:
            deploy.show(self.host)
        if self.host and not self.host.settings.drop_host_sans and self._host_sans():
            warning = (
                "node_exporter's certificates keep their host's name, so that Prometheus can still "
                f"scrape, but can be used to impersonate the host's service: {_DROP_HOST_SANS}"
            )
            once("node_exporter has host SANs", partial(logger.warning, warning))

    def _host_sans(self) -> list[str]:
        """Return the host's names and addresses that are SANs of node_exporter's current
        certificate.
        """
        assert self.host is not None
        current = found(self.here.certificates).stores[self.host.store].leaf
        common = self.here.node.common
        return profiles.sans_among(current, (common.hostname, *common.addresses)) if current else []

    @property
    def accounts(self) -> Iterable[str]:
        return (files.UNIT,) if self.host else ()

    @property
    def folders(self) -> Iterable[ManagedDirectory]:
        return files.directories(self.host) if self.host else ()

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return [*self.folders, *files.wanted(self.host)] if self.host else ()

    @property
    def looked_at(self) -> Iterable[str]:
        program = self.host.program if self.host else files.PROGRAM
        return *files.PATHS, program, *files.folders(self.here.root)

    @property
    def questions(self) -> Iterable[Question[Any]]:
        if self.host is None:
            return ()
        return question(self.host), base_question(self.host.packages, ())

    @property
    def obstacles(self) -> Iterable[Callable[[], object]]:
        if self.host is None:
            return ()
        # These packages are installed separately from the others, after a unit is masked.
        return (
            partial(refuse_unknown_packages, self.host.packages),
            partial(refuse_taken_port, self.host),
        )

    @property
    def stores(self) -> Mapping[str, Store]:
        if self.host is None:
            return {}
        common = self.here.node.common
        keep_host_sans = not self.host.settings.drop_host_sans
        spec = profiles.exporter(common.cluster, common.hostname, common.addresses, keep_host_sans)
        return {self.host.store: Store(spec, pem=True)}

    @property
    def listeners(self) -> Iterable[Listener]:
        if self.host is None:
            return ()
        return (Listener(self.host.port, "https", "cluster", server_name=profiles.EXPORTER_NAME),)

    @property
    def claims(self) -> Iterable[RoleClaim]:
        if self.host is None:
            return ()
        return (RoleClaim(IDENTITY, self._impersonates, "no SAN names the host"),)

    def _impersonates(self) -> list[str]:
        """Return a finding if node_exporter's certificate could be used to impersonate the host's
        service.
        """
        assert self.host is not None
        if found(self.here.certificates).stores[self.host.store].leaf is None:
            raise CouldNotLook(
                "node_exporter has no readable certificate: run deploys/site.py to issue one"
            )
        if names := self._host_sans():
            return [
                f"node_exporter's certificate is valid for {', '.join(names)}: {_DROP_HOST_SANS}"
            ]
        return []
