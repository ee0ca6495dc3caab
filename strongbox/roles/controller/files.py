"""Renders a KRaft controller's directories, configuration and systemd unit. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.protocol.any_server_query import BROKER_PRINCIPAL
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.services.broker_controller_common import (
    PROVIDER,
    TLS13,
    QuorumAccess,
    ZookeeperAccess,
    principal_mapping_rule,
)
from strongbox.services.java_service import (
    JavaServiceHost,
    ServiceFileRenderer,
    ServiceFolders,
    load_role_templates,
    store_type,
)
from strongbox.services.node_names import CONTROLLER_PRINCIPAL

USER = ControllerSettings.unit
# The name of the host's only store; its files are `<tls>/controller.pem` and so on.
STORE = "controller"
CONFIG = "controller.properties"

_TEMPLATES = load_role_templates(Path(__file__).parent / "templates")


class ControllerLayout(ServiceFolders):
    """The directories of the controller service."""

    service = USER


@dataclass(frozen=True, kw_only=True)
class ControllerHost(JavaServiceHost):
    """Everything that is needed to configure one KRaft controller.

    :param quorum: all controllers, this one included.
    :param declared: the IDs of all controllers, including those outside this run.
    :param super_users: the principals of all other super users.
    :param of_cluster: the broker properties that controllers apply to the whole cluster.
    :param ensemble: the ZooKeeper ensemble, during a migration to KRaft.
    :param skipped: the brokers and controllers that this run skips, by ID.
    """

    folders = ControllerLayout
    settings: ControllerSettings
    quorum: QuorumAccess
    declared: Sequence[int]
    super_users: Sequence[str]
    of_cluster: Mapping[str, str]
    ensemble: ZookeeperAccess | None = None
    skipped: Mapping[int, str] = field(default_factory=dict)

    @property
    def properties(self) -> str:
        """The path of controller.properties."""
        return f"{self.layout.config}/{CONFIG}"

    @property
    def keystore_and_truststore_files(self) -> Sequence[str]:
        return sorted([self.quorum.store.keystore, self.quorum.store.truststore])


def render_controller_files(host: ControllerHost) -> list[ManagedDirectory | ManagedFile]:
    """Return a controller's directories and files, in the order in which they must be written."""
    return [*host.layout.directories(host.layout.audit_directory), *_render_service_files(host)[0]]


def expected_start_digests(host: ControllerHost) -> dict[str, str]:
    """Return the digests of the controller's current configuration, to compare with those recorded
    when its process started.

    A difference means that it needs a restart. See
    `ServiceFileRenderer.render_unit_and_startup_digests`.
    """
    return _render_service_files(host)[1]


def _render_service_files(host: ControllerHost) -> tuple[list[ManagedFile], dict[str, str]]:
    """Return the controller's files whose change needs a restart, and the digests by which a
    process with outdated files is detected.
    """
    cluster = host.common.cluster
    template_vars = {
        "title": "controller",
        "store_type": store_type(host.quorum.store),
        "writable": [host.layout.root],
        "tls13": TLS13,
        "controller_principal": CONTROLLER_PRINCIPAL,
        "rules": (
            principal_mapping_rule("controllers", cluster, CONTROLLER_PRINCIPAL),
            principal_mapping_rule("brokers", cluster, BROKER_PRINCIPAL),
            principal_mapping_rule("operators", cluster, "$1@operators"),
        ),
        "providers": PROVIDER,
        "everybody_may": bool(host.quorum.plain),
    }
    rendered = ServiceFileRenderer(host, _TEMPLATES, template_vars)
    return rendered.render_unit_and_startup_digests(
        *rendered.render_config_files("log4j.properties", CONFIG)
    )
