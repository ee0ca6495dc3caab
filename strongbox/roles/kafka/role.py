"""Makes `kafka-cli` available on sudo's PATH on brokers.

This is not the broker itself. `deploy.py` has the broker's steps, and `operations.KAFKA` is its
`ServiceLifecycle`. Its files and keystores belong to a `services.role.ServiceHostRole`.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from strongbox.engine.current_host import host_distro
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.host_role import HostRole
from strongbox.roles.kafka.files import render_sudo_cli_wrapper


@dataclass
class KafkaCliHostRole(HostRole):
    """Installs the wrapper that puts `kafka-cli` on sudo's PATH, where the distribution
    needs one.
    """

    name: str
    is_broker: bool

    def install(self) -> None:
        files = [*self.files]
        if files:
            ensure_files_and_folders(name="Kafka: kafka-cli in sudo's PATH", wanted=files)

    @property
    def files(self) -> Iterable[ManagedFile]:
        return render_sudo_cli_wrapper(host_distro(self.name)) if self.is_broker else ()
