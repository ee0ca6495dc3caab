"""Makes `kafka-cli` available on sudo's PATH on brokers."""

from __future__ import annotations

from collections.abc import Iterable

from strongbox.engine.host_role import Part
from strongbox.engine.operations import managed_paths, system
from strongbox.engine.plan import ManagedFile
from strongbox.roles.kafka.files import command


class Command(Part):
    """Installs the wrapper that puts `kafka-cli` on sudo's PATH, where the distribution
    needs one.
    """

    def install(self) -> None:
        if found := [*self.files]:
            managed_paths(name="Kafka: kafka-cli in sudo's PATH", wanted=found)

    @property
    def files(self) -> Iterable[ManagedFile]:
        return command(system(self.here.name)) if self.here.broker else ()
