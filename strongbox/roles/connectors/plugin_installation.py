"""Checks plugin archives, and installs plugins and the message encryption converter on workers.

The checks run before anything is changed.
"""

from __future__ import annotations

from pyinfra import host, logger
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.archive_operations import (
    check_archive_before_upload,
    install_archive_commands,
)
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.fact_cache import make_probe_query
from strongbox.engine.file_plan import PathKind
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import get_path_states
from strongbox.operator_io.text import abbreviate
from strongbox.roles.connect.files import USER
from strongbox.roles.connectors.host.kafka_release_probes import (
    find_classes_in_jars,
    probe_kafka_libs_folder,
)
from strongbox.roles.connectors.host.unpack_plugin import (
    detect_archive_layout,
    install_staged_plugin,
)
from strongbox.roles.connectors.missing_kafka_classes import find_missing_kafka_classes
from strongbox.roles.connectors.plugins import EncryptionConverter, PluginArchive
from strongbox.system.archive_spec import Archive

_UNIT = f"/etc/systemd/system/{USER}.service"
_UNPACK_LIMIT_S = 600


def check_plugin_compatibility(plugin: PluginArchive, kafka: Archive) -> None:
    """Refuse an archive that is not a plugin, and a Kafka upgrade that removes classes the plugin
    uses.

    Classes that the worker lacks already cause only a warning: the plugin may never load them.
    """
    current_libs = require_fact(
        make_probe_query(probe_kafka_libs_folder, _UNIT, on_new_host="").run_on(host),
        "the worker's Kafka release",
    )
    is_new, upgrades = (
        not _exists_on_host(plugin.installed_marker_path),
        current_libs not in ("", kafka.libs_directory),
    )
    if not (is_new or upgrades):
        return
    name = f"connect_plugins: {plugin.plugin}"
    try:
        if not (plugin.is_url or plugin.is_absent):
            detect_archive_layout(plugin.source, plugin.is_jar)
        if any(item.is_url or item.is_absent for item in (plugin, kafka)):
            _warn_once(
                f"{name}: it was not checked against {kafka.source}, as only archives on this "
                "machine can be: make sure that it supports that Kafka release"
            )
            return
        missing = find_missing_kafka_classes(plugin.source, plugin.is_jar, kafka.source)
    except ValueError as error:
        raise host_error(f"{name}: {plugin.source} {error}") from None
    if not missing:
        return
    lost: list[str] = []
    if upgrades and not plugin.allow_missing_classes:
        lost = require_fact(
            make_probe_query(find_classes_in_jars, current_libs, missing, on_new_host=lost).run_on(
                host
            ),
            "the worker's jars",
        )
    problem = (
        f"{name} refers to {abbreviate([it.replace('/', '.') for it in lost or missing], 3)}, "
        f"which {kafka.source} does not have, so its tasks can fail with NoClassDefFoundError: use "
        "a release of the plugin that supports this Kafka release"
    )
    if lost:
        raise host_error(f"{problem}, or set its 'allow_missing_classes' if you have tested it")
    _warn_once(problem)


def _warn_once(text: str) -> None:
    """Log a warning once per run, not once per worker."""
    once_per_run(text, lambda: logger.warning(text))


def _exists_on_host(path: str, now: bool = False) -> bool:
    return get_path_states([path], now)[path].kind is not PathKind.ABSENT


@operation()
def install_plugin(plugin: PluginArchive) -> Commands:
    """Unpack a plugin into a folder named by its digest. A wrong digest installs nothing."""
    marker = plugin.installed_marker_path
    if _exists_on_host(marker) or _exists_on_host(marker, now=True):
        host.noop(f"{plugin.directory} is installed")
        return
    check_archive_before_upload(plugin)
    report_change(f"install {plugin.source} into {plugin.directory}")
    yield from install_archive_commands(plugin.staged)
    call = host_call(
        install_staged_plugin, plugin.staged.directory, plugin.directory, plugin.is_jar
    )
    yield CallCommand(call.within(_UNPACK_LIMIT_S).labelled(plugin.directory))


@operation()
def compile_encryption_converter(converter: EncryptionConverter) -> Commands:
    """Compile the message encryption converter on the worker, unless this version is installed."""
    if _exists_on_host(converter.directory):
        host.noop(f"{converter.directory} is installed")
        return
    report_change(f"compile the converter for message encryption into {converter.directory}")
    yield StringCommand(converter.build_command, _stdin=converter.base64_source_tarball)
