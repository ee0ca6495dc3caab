"""Records on the brokers which step of a migration or takeover has begun and is not complete.

The phase is read from the hosts, but they look the same after a run that failed at its very end as
after one that succeeded. Without this record, repeating that command would take the next step.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.commands import Commands
from strongbox.engine.current_host import require_fact
from strongbox.engine.file_plan import ProcedurePhase
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import barrier
from strongbox.engine.path_queries import make_properties_probe
from strongbox.engine.run_state import get_run_state

FILE = "/etc/strongbox/unfinished-step"


def has_begun_step(name: str, procedure: str, phase: ProcedurePhase) -> bool:
    """Return whether a broker has recorded a step that leaves only some hosts in a phase."""
    forward, rollback = f"{procedure}.forward", f"{procedure}.rollback"
    record = _read_record(name, [forward, rollback])
    return rollback in record or record.get(forward) == phase.name


def _read_record(name: str, keys: list[str]) -> dict[str, str]:
    found = make_properties_probe(FILE, keys).run_on(inventory.get_host(name))
    return require_fact(found, f"{FILE} on {name}")


@dataclass
class ProcedureStep:
    """One run of a migration or takeover. Share one instance between all hosts.

    :param procedure: ``migration`` or ``takeover``.
    :param brokers: the hosts that keep the record.
    :param before: the phase in which `choose_goal` found the cluster.
    """

    procedure: str
    is_rollback: bool
    brokers: Collection[str]
    before: ProcedurePhase | None = None

    @property
    def _key(self) -> str:
        return f"{self.procedure}.{'rollback' if self.is_rollback else 'forward'}"

    def choose_goal[Phase: ProcedurePhase](
        self, current: Phase, following: Phase | str
    ) -> Phase | str:
        """Return *current* if an earlier run in this direction did not finish its step to that
        phase, and *following* would go beyond it; else *following*.

        So a host can make a run repeat the current phase, but cannot name another.

        :param following: the next phase by the cluster's state, or the reason why there is none.
        """
        self.before = current
        would_advance = isinstance(following, str) or (
            following < current if self.is_rollback else following > current
        )
        if not (would_advance and any(self._read(name) == current.name for name in self.brokers)):
            return following
        logger.info("the last run failed or was interrupted: this run only finishes its step")
        return current

    def _read(self, name: str) -> str:
        return _read_record(name, [self._key]).get(self._key, "")

    def _format_next_step(self, goal: ProcedurePhase) -> str:
        page = "migration" if self.procedure == "migration" else "adopt"
        return f"{goal.meaning}; for what follows, see `strongbox help {page}`"

    @contextmanager
    def recorded(self, goal: ProcedurePhase) -> Iterator[None]:
        """Keep the record while the operations in the block run. Call on every host."""
        note = [f"before this run: {self.before.meaning}"] if self.before is not None else []
        note += [
            f"begun, but not complete: {goal.meaning}",
            "The same command finishes this step, and takes no further one",
        ]
        is_kept_here = host.name in self.brokers and goal < max(type(goal))  # else nothing follows
        write = f"echo {self._key}={goal.name} >{FILE}.new && sync -d {FILE}.new"
        _update_record(
            name="Record that the step has begun",
            command=f"umask 022 && mkdir -p /etc/strongbox && {write} && mv -fT {FILE}.new {FILE}"
            if is_kept_here
            else "",
            note=note,
        )
        barrier(name="wait for all hosts: the step has begun", label="the step has begun")
        yield
        barrier(name="wait for all hosts: the step is complete", label="the step is complete")
        _update_record(
            name="Record that the step is complete",
            command=f"rm -f {FILE}" if is_kept_here else "",
            note=note,
            next_step=self._format_next_step(goal),
        )


@operation()
def _update_record(command: str, note: list[str], next_step: str = "") -> Commands:
    """Run the command, if any.

    + note: the lines that are printed if the run fails from now on
    + next_step: what the run ends with, once the command has succeeded
    """
    if state.is_executing:
        get_run_state().failure_note = note
    if command:
        yield StringCommand(command)
    if state.is_executing and next_step:
        add_next_step(next_step)
