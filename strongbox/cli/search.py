"""Searching for words without regard to case, in the manual and in the references."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import TypeVar

T = TypeVar("T")

_ABBREVIATION = 3  # letters at most


def pattern(word: str) -> re.Pattern[str]:
    """Return what finds a word. An abbreviation must stand alone, or "CA" would find "can"."""
    if word.isalpha() and len(word) <= _ABBREVIATION:
        return re.compile(rf"(?<![a-z]){word}s?(?![a-z])", re.IGNORECASE)
    return re.compile(re.escape(word), re.IGNORECASE)


def matching(items: Sequence[T], words: Sequence[str], text: Callable[[T], str]) -> list[T]:
    """Return the items whose text has all *words*; as parts of words, if none has them whole."""
    patterns = [*map(pattern, words)]
    return [item for item in items if all(it.search(text(item)) for it in patterns)] or [
        item for item in items if all(word.lower() in text(item).lower() for word in words)
    ]
