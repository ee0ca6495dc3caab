"""Carries out a rolling restart in the batches of hosts that `restart_order` has planned, one batch
per step (pyinfra operation).

pyinfra fixes a run's steps before it changes anything, but topics can be created and the leader can
move afterwards. So each batch is compared with the replica placement again when its step begins,
and a few spare steps follow the planned ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from gevent.lock import RLock
from pyinfra import inventory, state
from pyinfra.api.exceptions import OperationError

from strongbox.operator_io.text import abbreviate
from strongbox.services.restart_batches import ReplicaPlacement
from strongbox.services.restart_order import (
    TurnCandidate,
    plan_restart_batches,
    replan_batches_if_stale,
)

SPARE_STEPS = 2


class BatchSchedule:
    """The restart batches of one service in one run, shared by all hosts.

    :param most: the maximum number of hosts in a batch.
    :param placement: the replica placement when the run was planned.
    :param look: returns the placement now, or None if it is unknown.
    :param refuses: returns why these hosts cannot be stopped together now, or an empty string.
    """

    def __init__(
        self,
        servers: Iterable[TurnCandidate[str]],
        most: int,
        placement: ReplicaPlacement,
        look: Callable[[], ReplicaPlacement | None],
        refuses: Callable[[Sequence[str]], str],
    ) -> None:
        self._servers = [*servers]
        self._batch_size = most
        self._read_placement = look
        self._explain_unsafe_stop = refuses
        self.planned = plan_restart_batches(self._servers, placement, most)
        self._remaining = self.planned
        self._begun: list[list[str]] = []
        self._checks = 0
        self._refusal = ""
        self._planning, self._checking = RLock(), RLock()

    @property
    def steps(self) -> range:
        """The indexes of the restart operations: one per planned batch, spares in case batches are
        replanned, and a last one that fails if any host is left.
        """
        return range(len(self.planned) + SPARE_STEPS + 1)

    @property
    def parallelism(self) -> int:
        """The value of pyinfra's `_parallel` for a batch's restart operation: the number of all
        hosts.

        By default pyinfra cuts all hosts of the run, in no particular order, into groups as large
        as its pool, and finishes one group before the next. That would split the batches.
        """
        return len(inventory)

    def step_label(self, step: int) -> str:
        extra = step + 1 - len(self.planned)
        return f"extra batch {extra}" if extra > 0 else f"batch {step + 1} of {len(self.planned)}"

    def hosts_in_step(self, step: int) -> Sequence[str]:
        """Return the hosts that restart together in the batch with index *step*; every caller gets
        the same result.

        :raises OperationError: at the last index, if some hosts are still waiting to restart.
        """
        if not state.is_executing:
            return self.planned[step] if step < len(self.planned) else ()
        with self._planning:
            while len(self._begun) <= step:
                self._begun.append(self._take_next_batch())
        return self._begun[step]

    def _take_next_batch(self) -> list[str]:
        if not self._remaining:
            return []
        if len(self._begun) == self.steps[-1]:
            names = sorted(name for batch in self._remaining for name in batch)
            raise OperationError(
                f"{abbreviate(names)}: left out, as replicas or the leader moved during the run, "
                "which now needs more batches than it planned: run the same command again"
            )
        # If the placement is unknown, keep the plan: the health check then refuses the batch.
        if placement := self._read_placement():
            self._remaining = replan_batches_if_stale(
                self._remaining, self._servers, placement, self._batch_size
            )
        batch, *self._remaining = self._remaining
        return batch

    def require_safe_to_stop(self, step: int) -> None:
        """Run the health check for a whole batch. Each of its hosts calls this right before it
        stops.

        Hosts that call while a check is running share its result. Any later host checks again.

        :raises OperationError: if the cluster cannot do without the batch; from then on for all its
            hosts.
        """
        finished = self._checks
        with self._checking:
            if not self._refusal and self._checks == finished:
                self._refusal = self._explain_unsafe_stop(self.hosts_in_step(step))
                self._checks += 1
        if self._refusal:
            raise OperationError(self._refusal)
