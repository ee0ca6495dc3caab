"""Renders a Connect worker's directories, configuration and systemd unit. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.roles.connect.rest_access import LIST, RestAccessList
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.roles.connect.worker_access import worker_group_id
from strongbox.services.broker_controller_common import PROVIDER, TLS13
from strongbox.services.java_service import (
    JavaServiceHost,
    ServiceFileRenderer,
    ServiceFolders,
    StoreFilePaths,
    load_role_templates,
    store_type,
)
from strongbox.system.archive_spec import SOFTWARE

USER = ConnectSettings.unit
REST, KAFKA = "rest", "kafka"  # the names of the worker's keystores
#: Holds the plugins, each in a directory named after its content.
PLUGINS = f"{SOFTWARE}/plugins"
CONFIG = "worker.properties"

_TEMPLATES = load_role_templates(Path(__file__).parent / "templates")


class WorkerLayout(ServiceFolders):
    """The directories of the Connect service."""

    service = USER


@dataclass(frozen=True)
class ConnectWorker:
    """A Connect worker's address, paths and internal topics, for the code that manages connectors.

    :param name: the host's name in the inventory.
    :param hostname: the host's name in certificates.
    :param plugins: the directories below `PLUGINS` that the worker loads, each with one
        subdirectory per plugin.
    """

    name: str
    hostname: str
    port: int
    cluster: str
    base_dir: str
    plugins: Sequence[str] = ()

    @property
    def server(self) -> str:
        """The ``host:port`` of the worker's REST API."""
        return f"{self.hostname}:{self.port}"

    @property
    def layout(self) -> WorkerLayout:
        return WorkerLayout(self.base_dir)

    @property
    def secrets(self) -> str:
        """The root-owned directory that holds the connectors' secrets.

        The worker's Unix group can read its files, and connectors refer to them as
        ``${dir:FOLDER:FILE}``.
        """
        return f"{self.layout.root}/secrets"

    def keystore_base_path(self, name: str) -> str:
        """Return a keystore's path without extension, which `HostCertificates.get_store_paths`
        completes.

        :param name: ``rest`` for the REST API and other workers, ``kafka`` for brokers, or
            ``connector-NAME`` for the certificate that this connector presents to brokers.
        """
        return f"{self.layout.tls}/{name}"

    @property
    def group(self) -> str:
        """The group.id of the cluster's workers."""
        return worker_group_id(self.cluster)

    @property
    def configs(self) -> str:
        """The topic of connector configurations. Write access to it allows creating connectors."""
        return f"{self.group}-configs"

    @property
    def offsets(self) -> str:
        """The topic of the source connectors' offsets."""
        return f"{self.group}-offsets"

    @property
    def status(self) -> str:
        """The topic of connector and task states."""
        return f"{self.group}-status"


@dataclass(frozen=True, kw_only=True)
class ConnectHost(JavaServiceHost):
    """Everything that is needed to configure one Connect worker.

    :param brokers: ``host:port`` of the broker listeners that workers connect to.
    :param replication_factor: the replication factor of Connect's internal topics.
    :param rest: the store of the REST API; always PKCS#12, as Jetty opens it.
    :param kafka: the store with the certificate that the worker presents to brokers.
    :param others: ``host:port`` of each other worker's REST API.
    :param operators: the principals that may call the REST API.
    :param skipped: the workers that this run skips; they are not among ``others``.
    """

    folders = WorkerLayout
    settings: ConnectSettings
    worker: ConnectWorker
    brokers: Sequence[str]
    replication_factor: int
    rest: StoreFilePaths
    kafka: StoreFilePaths
    others: Sequence[str] = ()
    operators: RestAccessList = field(default_factory=RestAccessList)
    skipped: Sequence[str] = ()

    @property
    def properties(self) -> str:
        """The path of worker.properties."""
        return f"{self.layout.config}/{CONFIG}"

    @property
    def server(self) -> str:
        """The ``host:port`` of the worker's REST API."""
        return self.worker.server

    @property
    def rest_credential_paths(self) -> Sequence[str]:
        """The keystore, truststore and password file with which this host calls REST APIs."""
        return self.rest.keystore, self.rest.truststore, self.rest.password

    @property
    def keystore_and_truststore_files(self) -> Sequence[str]:
        stores = (self.rest, self.kafka)
        return sorted(path for store in stores for path in (store.keystore, store.truststore))


def render_worker_files(host: ConnectHost) -> list[ManagedDirectory | ManagedFile]:
    """Return a worker's directories and files, in the order in which they must be written."""
    folders = host.layout.directories(host.layout.audit_directory)
    return [*folders, *host.operators.render_access_files(), *_render_service_files(host)[0]]


def expected_start_digests(host: ConnectHost) -> dict[str, str]:
    """Return the digests of the worker's current configuration, to compare with those recorded when
    its process started.

    A difference means that it needs a restart. See
    `ServiceFileRenderer.render_unit_and_startup_digests`.
    """
    return _render_service_files(host)[1]


def _render_service_files(host: ConnectHost) -> tuple[list[ManagedFile], dict[str, str]]:
    """Return the worker's files whose change needs a restart, and the digests by which a process
    with outdated files is detected.
    """
    template_vars = {
        "title": "worker",
        "store_type": store_type(host.kafka),
        "writable": [host.layout.root],
        "tls13": TLS13,
        "provider": PROVIDER,
        "credentials": f"/run/strongbox-{USER}/credentials",
        "operators_file": LIST,
    }
    rendered = ServiceFileRenderer(host, _TEMPLATES, template_vars)
    return rendered.render_unit_and_startup_digests(
        *rendered.render_config_files("log4j.properties", CONFIG)
    )
