"""Works on a cluster in its own folder, for a command that involves two clusters."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from dataclasses import dataclass
from pathlib import Path

from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.suggested_commands import (
    CommandForm,
    format_inventory_option,
    format_run_command,
    rewrite_commands,
    use_command_form,
)
from strongbox.runtime.process_secrets import remove_passphrase_from_env


@dataclass(frozen=True)
class ClusterFolder:
    """An inventory, and the folder that its group_data and relative paths belong to.

    :param other: that folder; None if it is the current one.
    """

    inventory: str
    other: Path | None = None

    @classmethod
    def of(cls, inventory: str) -> ClusterFolder:
        """Find the folder by the config.py beside the inventory or one level above it."""
        path = Path(os.path.abspath(inventory))  # noqa: PTH100  # a link belongs to where it is
        current = Path.cwd()
        folders = (
            parent
            for parent in path.parents[:2]
            if parent == current or (parent / "config.py").is_file()
        )
        folder = next(folders, current)
        if folder.samefile(current):
            return cls(inventory)
        # pyinfra caches files by path, and both folders may use the same relative one.
        return cls(str(path), folder)

    @property
    def pyinfra_command(self) -> list[str]:
        """The words that precede a deploy's name on the command line."""
        return ["pyinfra", *(["--chdir", str(self.other)] if self.other else []), self.inventory]

    def format_run(self, deploy: str) -> str:
        """Return the command that runs a deploy on this cluster, from the current folder."""
        if self.other:  # `strongbox run` works only in its own folder
            return shlex.join([*self.pyinfra_command, f"deploys/{deploy}.py"])
        return format_run_command(deploy) + format_inventory_option(self.inventory)

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Make it the current folder, and name it in errors, as their paths are relative.

        The commands that errors suggest are for its inventory.
        """
        with use_command_form(CommandForm(self.inventory, is_strongbox=True)):
            try:
                with chdir(self.other or "."):
                    yield
            except OperatorError as error:
                prefix = f"in {self.other}: " if self.other else ""
                lines = (f"{prefix}{line}" for line in str(error).splitlines())
                raise OperatorError(rewrite_commands("\n".join(lines))) from None

    def load(self) -> Cluster:
        """Return the declared cluster. Modules that it imports from the folder are forgotten
        afterwards, as the other folder may have some with the same names.
        """
        with self.entered():
            folder, before = Path.cwd(), {name.partition(".")[0] for name in sys.modules}
            sys.path.insert(0, str(folder))
            try:
                cluster = read_cluster(self.inventory)
                remove_passphrase_from_env(cluster)
                return cluster
            finally:
                sys.path.remove(str(folder))
                for name in [*sys.modules]:
                    top = name.partition(".")[0]
                    if top in before:
                        continue
                    if (folder / f"{top}.py").is_file() or (folder / top).is_dir():
                        del sys.modules[name]
