"""The list that a consumer's ``consume`` returns."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(eq=False, slots=True)
class _Loop:
    records: list[Any]  # as the loop found them; the application may change its list
    reached: int = 0


class Batch(list[Any]):
    """A list of records that knows how far a loop over it has come.

    This can only hold an offset back. Without a loop, or after a complete one, the application has
    reached all records.
    """

    running_loops: tuple[_Loop, ...] = ()  #: the outermost one first
    is_exhausted = False  #: the latest loop has run to its end
    _last_loop: _Loop | None = None
    _was_completed = False

    def __iter__(self) -> Iterator[Any]:
        loop = _Loop(self[:])
        self.running_loops, self.is_exhausted = (*self.running_loops, loop), False
        try:
            for loop.reached, record in enumerate(super().__iter__(), 1):
                yield record
            if self.running_loops == (loop,):
                self._was_completed = self.is_exhausted = True
        finally:  # also when a loop is left, as by `break` or an exception
            self._last_loop = loop
            self.running_loops = tuple(it for it in self.running_loops if it is not loop)

    def list_unreached(self) -> Sequence[Any]:
        """Return the records after the current one of a loop that is running, or was left."""
        if running := self.running_loops:
            return running[0].records[running[0].reached :]
        if self._was_completed or self._last_loop is None:
            return ()
        return self._last_loop.records[self._last_loop.reached :]
