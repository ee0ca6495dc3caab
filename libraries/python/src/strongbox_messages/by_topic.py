"""Values of settings for topics, some of them for all topics that begin alike."""

from __future__ import annotations

from typing import TypeVar

ALL = "*"

_Value = TypeVar("_Value")


class ByTopic(dict[str, _Value]):
    """By the topics as they stand in the settings.

    A name that ends in ``*`` is for all topics that begin so. The longest such name wins, and the
    topic's own over all.
    """

    def of(self, topic: str) -> _Value | None:
        name = self.closest(topic)
        return None if name is None else self[name]

    def closest(self, topic: str) -> str | None:
        """The name that wins for a topic, or for all topics of a pattern."""
        names = (topic[:end] + ALL for end in range(len(topic), 0, -1))
        return next((name for name in (topic, *names) if name in self), None)
