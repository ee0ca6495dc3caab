"""Refuses a run after which a running service could not start again.

The trial is a precheck. If the run installs Java, Kafka, strongbox's classes or a plugin, it
follows that, and still comes before any configuration is written.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.file_plan import PathKind
from strongbox.engine.path_queries import get_path_states
from strongbox.roles.connectors.role import ConnectorsHostRole
from strongbox.roles.kafka.restart_safety import NO_REDUNDANCY
from strongbox.services.start_trial import make_start_trial_probe
from strongbox.wiring.host_inputs import HostInputs
from strongbox.wiring.prechecks.java_change_precheck import is_java_missing


@dataclass(frozen=True)
class RestartPrecheck:
    """:param here: one of a host's `HostInputs.services`."""

    here: HostInputs

    def try_after_installation(self) -> None:
        """Add the trial as a step, if it needs software that the run installs."""
        if self._is_trial_due() and not (self._is_software_installed() and self._has_own_folders()):
            title = self.here.service.lifecycle.title
            try_new_configuration(name=f"{title}: try the new configuration", trial=self._try_start)

    def _is_trial_due(self) -> bool:
        """Whether a restart is due, or a start with a property that Kafka might ignore."""
        if self.here.service_role_input.new_properties and not self.here.observe_service().running:
            return not self.here.is_idle
        return self._is_restart_due()

    def _is_restart_due(self) -> bool:
        if self.here.is_idle:  # if it runs, a rollback is about to stop it
            return False
        node = self.here.service_role_input
        return self.here.service.lifecycle.needs_restart(self.here.observe_service(), node)

    def _is_software_installed(self) -> bool:
        """Whether the host already has the declared Java, Kafka and plugins."""
        plugins = self.here.get_role(ConnectorsHostRole).software_folders
        folders = [self.here.archive.libs_directory, *plugins]
        states = get_path_states(folders)
        return not is_java_missing(self.here.node.unit, self.here.java) and all(
            states[folder].kind is not PathKind.ABSENT for folder in folders
        )

    def _has_own_folders(self) -> bool:
        """Whether the precheck has strongbox's classes to try, and a folder to work in."""
        node = self.here.service_role_input
        folders = [node.log.directory, node.layout.tmp]
        states = get_path_states(folders)
        return all(states[folder].kind is not PathKind.ABSENT for folder in folders)

    def try_if_installed(self) -> None:
        if self._is_trial_due() and self._is_software_installed():
            self._try_start()

    def _try_start(self) -> None:
        """Raise OperationError if the service would not start with its declared files."""
        node = self.here.service_role_input
        probe = make_start_trial_probe(node, self.here.service_role.files)
        if reason := require_fact(get_cached_or_query(probe), "the result of the trial start"):
            settings = [node.settings.full_key("jvm_options")]
            if not self.here.zookeeper:
                settings.insert(0, "connect_config" if self.here.worker else "kafka_config")
            raise OperationError(
                f"{self.here.name}: {self.here.service.lifecycle.title} would not start with the "
                f"declared {' and '.join(settings)}: {node.log.redact(reason).rstrip('.')}. "
                "Correct that setting, then run again"
            )

    def warn_of_sole_broker(self) -> None:
        """Warn if the run installs or restarts the only broker."""
        if (node := self.here.broker) is None or len(node.brokers) > 1:
            return
        if self._is_restart_due() or self.here.observe_service().internal_port is None:
            host.log(NO_REDUNDANCY, logger.warning)


@operation()
def try_new_configuration(trial: Callable[[], None]) -> Commands:
    """Stop the run if the service would not start, now that its new software is installed.

    + trial: raises OperationError in that case
    """
    report_change("try it with the new software, before the service is stopped")
    if state.is_executing:
        trial()
    yield StringCommand(":")
