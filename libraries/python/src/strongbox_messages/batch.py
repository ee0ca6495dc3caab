"""The list that a consumer's ``consume`` returns."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any


class Batch(list[Any]):
    """A list of records that knows how far the latest loop over it has come.

    This can only hold an offset back: without a loop, the application has reached all records.
    """

    _reached = 0
    is_exhausted = False  #: the loop has run to its end
    is_abandoned = False  #: the loop was left, as by ``break`` or an exception

    def __iter__(self) -> Iterator[Any]:
        self.is_exhausted = self.is_abandoned = False
        try:
            for self._reached, record in enumerate(super().__iter__(), 1):
                yield record
        except GeneratorExit:
            self.is_exhausted, self.is_abandoned = False, True
            raise
        self.is_exhausted, self.is_abandoned = True, False

    def list_unreached(self) -> list[Any]:
        """Return the records that come after the current one of a loop that has not ended."""
        return self[self._reached :] if self._reached and not self.is_exhausted else []
