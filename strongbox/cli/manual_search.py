"""Case-insensitive word search for the manual and the references."""

from __future__ import annotations

import functools
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from typing import TYPE_CHECKING

from strongbox.cli.command_group import CliError
from strongbox.cli.search_synonyms import SYNONYMS

if TYPE_CHECKING:
    import sqlite3


_ABBREVIATION = 3  # letters at most
_FIELD_WEIGHTS = {"keywords": 1.0, "headings": 0.5, "texts": 1.0}
_SYNONYM_WEIGHT = 0.6
_NO_FTS5 = (
    "the search needs SQLite with FTS5, which this Python lacks: install strongbox with your "
    "distribution's Python, or choose a page from `strongbox help`"
)
_WORD = re.compile(r"\w+(?:\.\w+|'t)*")
_FILLER_WORDS = re.compile(
    "a|about|an|and|any|are|at|be|been|by|can|could|did|do|does|for|from|get|has|have|how|i|if|in"
    "|into|is|it|its|me|much|must|my|need|of|on|or|our|s|should|so|that|the|their|there|this|to"
    "|us|use|want|was|we|were|what|when|where|which|why|will|with|would|you|your|.*'t"
)


def compile_search_pattern(word: str) -> re.Pattern[str]:
    """Return a case-insensitive regular expression that finds `word`.

    An abbreviation matches only as a whole word, or "CA" would find "can".
    """
    if word.isalpha() and len(word) <= _ABBREVIATION:
        return re.compile(rf"(?<![a-z]){word}s?(?![a-z])", re.IGNORECASE)
    return re.compile(re.escape(word), re.IGNORECASE)


def filter_by_words[T](
    items: Sequence[T], words: Sequence[str], text: Callable[[T], str]
) -> list[T]:
    """Return the items whose `text` contains all `words`.

    If nothing matches, abbreviations may match inside longer words too.
    """
    patterns = [*map(compile_search_pattern, words)]
    return [item for item in items if all(pattern.search(text(item)) for pattern in patterns)] or [
        item for item in items if all(word.lower() in text(item).lower() for word in words)
    ]


@functools.cache
def _stem(word: str) -> str:
    """Return what `word` shares with its other forms: "rotat" for "rotated" and "rotations"."""
    word = re.sub(r"(?<=\w[^s])s$", "", word)
    word = re.sub(r"(?<=\w{3})(ing|ion|ment|ance|ant|ied|ie|ed|al|e|y)$", "", word)
    return re.sub(r"(?<=\w\w)(\w)\1$", r"\1", word.removesuffix("e"))


def list_stems(text: str) -> list[str]:
    """Return the stem of each word of `text`, except for filler words such as "how" and "the"."""
    return [
        _stem(word) for word in _WORD.findall(text.lower()) if not _FILLER_WORDS.fullmatch(word)
    ]


def _index_sections(sections: Sequence[tuple[str, str, str]]) -> sqlite3.Connection:
    """Return a database with a table for each field of the sections."""
    try:
        import sqlite3  # only a search needs it
    except ImportError:
        raise CliError(_NO_FTS5) from None
    database = sqlite3.connect(":memory:")
    try:
        for number, table in enumerate(_FIELD_WEIGHTS):
            _index_texts(database, table, (section[number] for section in sections))
    except sqlite3.OperationalError:
        database.close()
        raise CliError(_NO_FTS5) from None
    return database


def _index_texts(database: sqlite3.Connection, table: str, texts: Iterable[str]) -> None:
    database.execute(f"CREATE VIRTUAL TABLE {table} USING fts5(text, tokenize='porter unicode61')")
    database.executemany(f"INSERT INTO {table}(rowid, text) VALUES (?, ?)", enumerate(texts))


def _score_phrase(database: sqlite3.Connection, phrase: str) -> dict[int, float]:
    """Return the relevance of each section that has `phrase`, by the section's position."""
    scores: dict[int, float] = defaultdict(float)
    for table, weight in _FIELD_WEIGHTS.items():
        statement = f"SELECT rowid, -rank FROM {table}(?)"
        for position, score in database.execute(statement, [f'"{phrase}"']):
            scores[position] += weight * score
    return scores


@functools.cache
def _join_stems(text: str) -> str:
    """Return all stems of `text` between spaces, so that a substring is a run of whole words."""
    return f" {' '.join(map(_stem, _WORD.findall(text.lower())))} "


def _list_synonyms(word: str, query: str) -> set[str]:
    """Return the synonyms of `word`, and of each phrase of `query` that contains it."""
    stems, query_stems = _join_stems(word), _join_stems(query)
    synonyms: set[str] = set()
    for line in SYNONYMS.strip().splitlines():
        group = line.split(", ")
        if any(stems in phrase and phrase in query_stems for phrase in map(_join_stems, group)):
            synonyms.update(group)
    return synonyms


def score_sections(
    sections: Sequence[tuple[str, str, str]], query: str
) -> list[tuple[float, float]]:
    """Return each section's share of the words of `query`, and its relevance.

    A section is given as its keywords, its heading and its text. SQLite's FTS5 ranks each of these
    apart (BM25), so that a long text does not weaken a heading. The relevance is 0 unless a section
    has two of the words, or the only one. A synonym counts less than the word, and the whole query
    as a phrase counts as a further word.
    """
    words = sorted(
        {word for word in _WORD.findall(query.lower()) if not _FILLER_WORDS.fullmatch(word)}
    )
    found: list[list[float]] = [[] for _ in sections]
    with closing(_index_sections(sections)) as database:
        for word in words:
            best = _score_phrase(database, word)
            for synonym in _list_synonyms(word, query):
                for position, score in _score_phrase(database, synonym).items():
                    best[position] = max(best.get(position, 0), _SYNONYM_WEIGHT * score)
            for position, score in best.items():
                found[position].append(score)
        verbatim = _score_phrase(database, " ".join(_WORD.findall(query)))
    results = []
    for position, scores in enumerate(found):
        is_match = words and len(scores) >= min(2, len(words))
        relevance = sum(scores) + verbatim.get(position, 0) if is_match else 0
        results.append((len(scores) / max(1, len(words)), relevance))
    return results
