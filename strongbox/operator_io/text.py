"""Decodes and trims text however an editor saved it, and shortens lists for messages."""

from __future__ import annotations

import re
from collections.abc import Sequence

_MARK = "\ufeff"
# Invisible characters that `str.strip` does not remove.
_UNSEEN = f"{_MARK}\u200b\u200c\u200d\u2060"
# C0 and C1 controls, the characters that reorder text, and surrogates, which cannot be encoded.
_CONTROLS = re.compile("[\0-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]+")


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode a file in UTF-8, or in UTF-16 with a byte-order mark, and `normalize_text` it.

    :param errors: as for `bytes.decode`, for formats in which only ASCII matters.
    :raises ValueError: with the fix, worded to follow the file's name.
    """
    import webencodings  # hosts lack it, and import this module at boot

    try:
        text, _ = webencodings.decode(data, "utf-8", errors)
    except UnicodeDecodeError:
        raise ValueError("is not UTF-8 text: save it again with that encoding") from None
    if "\0" in text:
        raise ValueError(
            "is not text, or is UTF-32, or UTF-16 without a byte-order mark: save it again as UTF-8"
        )
    return normalize_text(text)


def normalize_text(text: str) -> str:
    """Return the text with Unix line ends, and without the byte-order marks of joined files."""
    return text.replace(_MARK, "").replace("\r\n", "\n").replace("\r", "\n")


def abbreviate(items: Sequence[object], most: int = 10) -> str:
    """Join the first *most* items with commas, and add how many more there are."""
    more = f" and {len(items) - most} more" if len(items) > most else ""
    return f"{', '.join(map(str, items[:most]))}{more}"


def strip_invisible(text: str) -> str:
    """Strip whitespace and invisible characters from both ends of a text."""
    before = ""
    while text != before:
        before, text = text, text.strip().strip(_UNSEEN)
    return text


def count_with_noun(count: int, noun: str, plural: str = "") -> str:
    """Return a number with its noun: ``1 host``, ``2 hosts``."""
    return f"{count} {noun if count == 1 else plural or f'{noun}s'}"


def format_rough_duration(seconds: float) -> str:
    if seconds < 90:
        return f"{max(1, round(seconds))} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"


def escape_unprintable(text: str) -> str:
    """Return the text with all unprintable characters escaped.

    A service chooses its log lines and the file names in its folders. Such a text could hide a
    finding, control a terminal or be impossible to encode.
    """
    return "".join(
        letter if letter.isprintable() else letter.encode("unicode_escape").decode()
        for letter in text
    )


def escape_controls(text: str) -> str:
    """Return the text with all that could control a terminal escaped, except line ends and tabs."""
    return _CONTROLS.sub(lambda found: escape_unprintable(found[0]), text)


def format_error_lines(message: str) -> str:
    """Return an error as a command prints it, with ``strongbox:`` before each line."""
    return "\n".join(f"strongbox: {escape_controls(line)}" for line in message.splitlines())
