"""Adds node_exporter to a host: its files, keystore, port and probes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.engine.package_operations import make_prerequisites_query, require_available_packages
from strongbox.engine.settings import CommonSettings
from strongbox.engine.tls_port_spec import Listener
from strongbox.pki import certificate_profiles
from strongbox.roles.metrics import deploy, files
from strongbox.roles.metrics.files import MetricsHost
from strongbox.roles.metrics.operations import check_metrics_port_free, make_exporter_probe
from strongbox.roles.tls.keystore_planning import get_keystores_at_run_start
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec


@dataclass
class MetricsHostRole(HostRole):
    """:param host: None if metrics are disabled and must be removed.
    :param root: the root folder of the host's service.
    :param is_idle: the service does not run yet.
    :param get_certificates: returns the keystores of all roles of the host.
    """

    host: MetricsHost | None
    common: CommonSettings
    root: str
    is_idle: bool
    get_certificates: Callable[[], HostCertificates]
    _has_exporter = False

    def install_exporter(self) -> None:
        """Install node_exporter ahead of `install`, so that the self-test of a new host
        can use it.
        """
        if self.host:
            deploy.install_exporter(self.host)
            self._has_exporter = True

    def install(self) -> None:
        (deploy.configure_exporter if self._has_exporter else deploy.set_up_metrics)(
            self.host, self.root
        )

    def start(self) -> None:
        if not self.is_idle:
            deploy.start_exporter(self.host)

    def read_host_sans(self) -> list[str] | None:
        """Return the host's names and addresses that are SANs of node_exporter's current
        certificate; None if it has no readable one.
        """
        assert self.host is not None
        stores = get_keystores_at_run_start(self.get_certificates()).stores
        current = stores[self.host.store].leaf_certificate
        names = (self.common.hostname, *self.common.addresses)
        return certificate_profiles.find_matching_sans(current, names) if current else None

    @property
    def accounts(self) -> Iterable[str]:
        return (files.UNIT,) if self.host else ()

    @property
    def folders_on_volumes(self) -> Iterable[ManagedDirectory]:
        return files.exporter_directories(self.host) if self.host else ()

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return (
            [*self.folders_on_volumes, *files.render_exporter_files(self.host)] if self.host else ()
        )

    @property
    def inspected_paths(self) -> Iterable[str]:
        archive = self.host.exporter_archive if self.host else None
        installed = [archive.installed_marker_path] if archive else []
        folders = files.exporter_directory_paths(self.root)
        return *files.PATHS, *files.SHARED_HOST_PATHS, *installed, *folders

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        if self.host is None:
            return ()
        return make_exporter_probe(self.host), make_prerequisites_query(self.host.packages, ())

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        if self.host is None:
            return ()
        # These packages are installed separately from the others, after a unit is masked.
        return (
            partial(require_available_packages, self.host.packages),
            partial(check_metrics_port_free, self.host),
        )

    @property
    def stores(self) -> Mapping[str, StoreSpec]:
        if self.host is None:
            return {}
        spec = certificate_profiles.node_exporter_cert_spec(
            self.common.cluster, self.common.hostname
        )
        return {self.host.store: StoreSpec(spec, pem=True)}

    @property
    def listeners(self) -> Iterable[Listener]:
        if self.host is None:
            return ()
        name = certificate_profiles.get_exporter_name(self.common.hostname)
        return (Listener(self.host.port, "https", "cluster", server_name=name),)
