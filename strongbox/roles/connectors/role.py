"""The connectors role on a worker: plugins, and a client certificate for each connector."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial

from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.host_role import HostRole
from strongbox.pki import certificate_profiles
from strongbox.roles.connect.files import USER, ConnectWorker
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.plan import Config
from strongbox.roles.connectors.plugin_installation import (
    check_plugin_compatibility,
    compile_encryption_converter,
    install_plugin,
)
from strongbox.roles.connectors.plugins import EncryptionConverter, PluginArchive
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.system.archive_spec import Archive


@dataclass(frozen=True)
class ConnectorsHost:
    """The connectors and plugins to set up on one Connect worker.

    :param names: the names of all connectors.
    :param plugins: returns the plugins. It is a function, so that their archives need to exist only
        when it is called.
    :param connection: how to reach the REST API; set only on the one worker through which the
        cluster's connectors are checked.
    :param configs: returns each connector's configuration for the REST API.
    :param converter: returns the message encryption converter, if strongbox has to provide it.
    """

    worker: ConnectWorker
    names: Sequence[str]
    plugins: Callable[[], Sequence[PluginArchive]]
    connection: WorkerConnection | None
    configs: Callable[[], Mapping[str, Config]]
    converter: Callable[[], EncryptionConverter | None] = lambda: None


@dataclass
class ConnectorsHostRole(HostRole):
    """Installs a worker's plugins, and declares its connectors' keystores.

    :param host: None if the host is not a Connect worker.
    """

    host: ConnectorsHost | None
    get_archive: Callable[[], Archive]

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
            partial(check_plugin_compatibility, item, self.get_archive()) for item in self._plugins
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
                certificate_profiles.client(self.host.worker.cluster, name=name),
                kafka_client=True,
                owner=USER,
            )
            for name in self.host.names
        }
