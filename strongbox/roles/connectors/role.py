"""The connectors role on a worker: plugins, a client certificate for each connector, and checks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial

from strongbox.compliance.check_types import (
    Check,
    CheckResult,
    PassEvidence,
    RoleCheck,
)
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.host_role import HostRole
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.connect.files import USER, ConnectWorker
from strongbox.roles.connectors.host.reconcile import ConnectorFindings
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.operations import query_connector_findings
from strongbox.roles.connectors.plan import Config
from strongbox.roles.connectors.plugin_installation import (
    check_plugin_compatibility,
    compile_encryption_converter,
    install_plugin,
)
from strongbox.roles.connectors.plugins import EncryptionConverter, PluginArchive
from strongbox.roles.tls.pki import certificate_profiles
from strongbox.roles.tls.store_specs import StoreSpec

DECLARED = Check(
    "connect.declared",
    "Connectors run as declared, and there are no others",
    ("CM-6", "CM-7"),
)
SECRETS = Check(
    "connect.secrets",
    "No connector property has a declared secret, or a recognizable password or key, in plain text",
    ("PCI 8.3.2", "SC-28"),
)


@dataclass(frozen=True)
class ConnectorsHost:
    """The connectors and plugins to set up on one Connect worker.

    :param names: the names of all connectors.
    :param plugins: returns the plugins. It is a function, so that their archives need to exist only
        when it is called.
    :param question: how to reach the REST API; set only on the one worker through which the
        cluster's connectors are checked.
    :param configs: returns each connector's configuration for the REST API.
    :param converter: returns the message encryption converter, if strongbox has to provide it.
    """

    worker: ConnectWorker
    names: Sequence[str]
    plugins: Callable[[], Sequence[PluginArchive]]
    question: WorkerConnection | None
    configs: Callable[[], Mapping[str, Config]]
    converter: Callable[[], EncryptionConverter | None] = lambda: None


class ConnectorsRole(HostRole):
    """Installs a worker's plugins, and declares its connectors' keystores and checks."""

    checks = (DECLARED, SECRETS)

    @cached_property
    def host(self) -> ConnectorsHost | None:
        """The connectors and plugins to set up on this host; None if it is not a Connect worker."""
        return self.here.connectors

    @cached_property
    def _plugins(self) -> Sequence[PluginArchive]:
        return self.host.plugins() if self.host else ()

    @cached_property
    def _encryption_converters(self) -> Sequence[EncryptionConverter]:
        converter = self.host.converter() if self.host else None
        return [converter] if converter else []

    def install(self) -> None:
        for item in self._plugins:
            install_plugin(name=f"Connectors: {item.source}", plugin=item)
        for converter in self._encryption_converters:
            compile_encryption_converter(name="Connectors: message encryption", converter=converter)

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        return [
            partial(check_plugin_compatibility, item, self.here.archive) for item in self._plugins
        ]

    @property
    def folders_on_volumes(self) -> Iterable[ManagedDirectory]:
        if self.host is None:
            return ()
        return (ManagedDirectory(self.host.worker.secrets, "root", USER, "750"),)

    files = folders_on_volumes

    @property
    def software_folders(self) -> Iterable[str]:
        return [
            *(it.directory for it in self._plugins),
            *(it.directory for it in self._encryption_converters),
        ]

    @property
    def inspected_paths(self) -> Iterable[str]:
        return [
            *(it.installed_marker_path for it in self._plugins),
            *(it.directory for it in self._encryption_converters),
        ]

    @property
    def stores(self) -> Mapping[str, StoreSpec]:
        if self.host is None:
            return {}
        return {
            self.host.worker.keystore_base_path(f"connector-{name}"): StoreSpec(
                certificate_profiles.client(self.host.worker.cluster, name=name), kafka_client=True
            )
            for name in self.host.names
        }

    @property
    def role_checks(self) -> Iterable[RoleCheck]:
        if self.host is None or self.host.question is None:
            return ()
        return (
            RoleCheck(DECLARED, lambda: self._to_check_result(self._findings.drift, "the tasks")),
            RoleCheck(
                SECRETS,
                lambda: self._to_check_result(
                    self._findings.plaintext_secrets, f"{self._findings.properties} properties"
                ),
            ),
        )

    def _to_check_result(self, failures: list[str], checked: str) -> CheckResult:
        count = self._findings.connectors
        summary = f"{checked} of {count_with_noun(count, 'connector')}"
        text = summary if count else "the REST API lists no connector"
        return CheckResult(failures, PassEvidence(max(count, 1), text))

    @cached_property
    def _findings(self) -> ConnectorFindings:
        assert self.host is not None
        assert self.host.question is not None
        return query_connector_findings(self.here.name, self.host.question, self.host.configs())
