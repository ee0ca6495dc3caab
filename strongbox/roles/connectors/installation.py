"""Checks plugin archives before a run changes anything, and installs the message encryption
converter.
"""

from __future__ import annotations

from pyinfra import host, logger
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.fact_cache import question
from strongbox.engine.operations import Commands, changing, known, observed, once, refuse
from strongbox.engine.plan import Kind
from strongbox.operator_io.text import few
from strongbox.roles.connect.files import USER
from strongbox.roles.connectors.host.libs import classes_in, configured_libs
from strongbox.roles.connectors.host.unpack import layout
from strongbox.roles.connectors.linkage import missing_classes
from strongbox.roles.connectors.plugins import Converter, PluginArchive
from strongbox.system.archive import Archive

_UNIT = f"/etc/systemd/system/{USER}.service"


def check_plugin(plugin: PluginArchive, kafka: Archive) -> None:
    """Refuse an archive that is not a plugin, and a Kafka upgrade that removes classes the plugin
    uses.

    Classes that the worker lacks already cause only a warning: the plugin may never load them.
    """
    current_libs = known(
        question(configured_libs, _UNIT, blank="").of(host), "the worker's Kafka release"
    )
    is_new, upgrades = not _exists(plugin.held), current_libs not in ("", kafka.libs)
    if not (is_new or upgrades):
        return
    name = f"connect_plugins: {plugin.plugin}"
    try:
        if not plugin.is_url:
            layout(plugin.source, plugin.is_jar)
        if plugin.is_url or kafka.is_url:
            _warn(
                f"{name}: it was not checked against {kafka.source}, as only archives on this "
                "machine can be: make sure that it supports that Kafka release"
            )
            return
        missing = missing_classes(plugin.source, plugin.is_jar, kafka.source)
    except ValueError as error:
        raise refuse(f"{name}: {plugin.source} {error}") from None
    if not missing:
        return
    lost: list[str] = []
    if upgrades and not plugin.allow_missing_classes:
        lost = known(
            question(classes_in, current_libs, missing, blank=lost).of(host), "the worker's jars"
        )
    problem = (
        f"{name} refers to {few([it.replace('/', '.') for it in lost or missing], 3)}, which "
        f"{kafka.source} does not have, so its tasks can fail with NoClassDefFoundError: use a "
        "release of the plugin that supports this Kafka release"
    )
    if lost:
        raise refuse(f"{problem}, or set its 'allow_missing_classes' if you have tested it")
    _warn(problem)


def _warn(text: str) -> None:
    """Log a warning once per run, not once per worker."""
    once(text, lambda: logger.warning(text))


def _exists(path: str) -> bool:
    return observed([path])[path].kind is not Kind.ABSENT


@operation()
def built_converter(converter: Converter) -> Commands:
    """Compile the message encryption converter on the worker, unless this version is installed."""
    if _exists(converter.directory):
        host.noop(f"{converter.directory} is installed")
        return
    changing(f"compile the converter for message encryption into {converter.directory}")
    yield StringCommand(converter.build_command, _stdin=converter.sources)
