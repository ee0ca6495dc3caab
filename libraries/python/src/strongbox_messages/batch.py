"""The list that a consumer's ``consume`` returns."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any


class Batch(list[Any]):
    """A list of records that knows how far a loop over it has come.

    This can only hold an offset back. Without a loop, or after a complete one, the application has
    reached all records.
    """

    _order: Sequence[Any] = ()  # as the latest loop found it; the application may change its list
    _reached = 0
    _was_completed = False
    running_loops = 0
    is_exhausted = False  #: the latest loop has run to its end

    def __iter__(self) -> Iterator[Any]:
        outer_loop = self._order, self._reached
        self._order, self.is_exhausted = self[:], False
        self.running_loops += 1
        try:
            for self._reached, record in enumerate(super().__iter__(), 1):
                yield record
            if self.running_loops == 1:
                self._was_completed = self.is_exhausted = True
        finally:  # also when a loop is left, as by `break` or an exception
            self.running_loops -= 1
            if self.running_loops:
                self._order, self._reached = outer_loop

    def list_unreached(self) -> Sequence[Any]:
        """Return the records after the current one of a loop that is running, or was left."""
        if self._was_completed and not self.running_loops:
            return ()
        return self._order[self._reached :]
