"""Case-insensitive word search for the manual and the references."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import TypeVar

T = TypeVar("T")

_ABBREVIATION = 3  # letters at most


def compile_search_pattern(word: str) -> re.Pattern[str]:
    """Return a case-insensitive regular expression that finds `word`.

    An abbreviation matches only as a whole word, or "CA" would find "can".
    """
    if word.isalpha() and len(word) <= _ABBREVIATION:
        return re.compile(rf"(?<![a-z]){word}s?(?![a-z])", re.IGNORECASE)
    return re.compile(re.escape(word), re.IGNORECASE)


def filter_by_words(items: Sequence[T], words: Sequence[str], text: Callable[[T], str]) -> list[T]:
    """Return the items whose `text` contains all `words`.

    If nothing matches, abbreviations may match inside longer words too.
    """
    patterns = [*map(compile_search_pattern, words)]
    return [item for item in items if all(it.search(text(item)) for it in patterns)] or [
        item for item in items if all(word.lower() in text(item).lower() for word in words)
    ]
