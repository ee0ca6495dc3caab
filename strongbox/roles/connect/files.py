"""Renders a Connect worker's directories, configuration and systemd unit. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.plan import ManagedDirectory, ManagedFile
from strongbox.roles.connect.rest_access import LIST, Operators
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.services.java_service import (
    Folders,
    JavaHost,
    Rendered,
    Store,
    store_type,
    templates,
)
from strongbox.services.kafka_node import PROVIDER, TLS13
from strongbox.system.archive import SOFTWARE

USER = ConnectSettings.unit
#: The Kafka principal that all workers share.
PRINCIPAL = "connect"
REST, KAFKA = "rest", "kafka"  # the names of the worker's keystores
#: Holds the plugins, each in a directory named after its content.
PLUGINS = f"{SOFTWARE}/plugins"
CONFIG = "worker.properties"

_TEMPLATES = templates(Path(__file__).parent / "templates")


class Layout(Folders):
    """The directories of the Connect service."""

    service = USER


def group(cluster: str) -> str:
    """Return the workers' group.id, which differs from that of a connector named as the cluster."""
    return f"workers-{cluster}"


def rights(cluster: str) -> list[str]:
    """Return the ACLs that the workers need, in the syntax of `access_acls`."""
    name = group(cluster)
    return [
        f"Read group {name}",
        f"Read, Write, Create, DescribeConfigs topic {name}-*",
        f"Write, Describe transactional-id connect-cluster-{name}",
    ]


@dataclass(frozen=True)
class Worker:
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
    def layout(self) -> Layout:
        return Layout(self.base_dir)

    @property
    def secrets(self) -> str:
        """The root-owned directory that holds the connectors' secrets.

        The worker's group can read its files, and connectors refer to them as
        ``${dir:FOLDER:FILE}``.
        """
        return f"{self.layout.root}/secrets"

    def store(self, name: str) -> str:
        """Return a keystore's path without extension, which `HostCertificates.paths` completes.

        :param name: ``rest`` for the REST API and other workers, ``kafka`` for brokers, or
            ``connector-NAME`` for the certificate that this connector presents to brokers.
        """
        return f"{self.layout.tls}/{name}"

    @property
    def group(self) -> str:
        """The group.id of the cluster's workers."""
        return group(self.cluster)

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
class ConnectHost(JavaHost):
    """Everything that is needed to configure one Connect worker.

    :param brokers: ``host:port`` of the broker listeners that workers connect to.
    :param copies: the replication factor of Connect's internal topics.
    :param rest: the store of the REST API; always PKCS#12, as Jetty opens it.
    :param kafka: the store with the certificate that the worker presents to brokers.
    :param others: ``host:port`` of each other worker's REST API.
    :param operators: the principals that may call the REST API.
    """

    folders = Layout
    settings: ConnectSettings
    worker: Worker
    brokers: Sequence[str]
    copies: int
    rest: Store
    kafka: Store
    others: Sequence[str] = ()
    operators: Operators = field(default_factory=Operators)

    @property
    def properties(self) -> str:
        """The path of worker.properties."""
        return f"{self.layout.config}/{CONFIG}"

    @property
    def server(self) -> str:
        """The ``host:port`` of the worker's REST API."""
        return self.worker.server

    @property
    def identity(self) -> Sequence[str]:
        """The keystore, truststore and password file with which this host calls REST APIs."""
        return self.rest.keystore, self.rest.truststore, self.rest.password

    @property
    def store_files(self) -> Sequence[str]:
        stores = (self.rest, self.kafka)
        return sorted(path for store in stores for path in (store.keystore, store.truststore))


def wanted(host: ConnectHost) -> list[ManagedDirectory | ManagedFile]:
    """Return a worker's directories and files, in the order in which they must be written."""
    folders = host.layout.directories(host.layout.records)
    return [*folders, *host.operators.files(), *_service(host)[0]]


def started_with(host: ConnectHost) -> dict[str, str]:
    """Return the digests that an up-to-date worker recorded at its start; see
    `Rendered.service`.
    """
    return _service(host)[1]


def _service(host: ConnectHost) -> tuple[list[ManagedFile], dict[str, str]]:
    """Return the files whose change needs a restart, and the digests to be recorded at a start."""
    template_vars = {
        "title": "worker",
        "store_type": store_type(host.kafka),
        "writable": [host.layout.root],
        "tls13": TLS13,
        "provider": PROVIDER,
        "credentials": f"/run/strongbox-{USER}/credentials",
        "operators_file": LIST,
    }
    rendered = Rendered(host, _TEMPLATES, template_vars)
    return rendered.service(*rendered.of_config("log4j.properties", CONFIG))
