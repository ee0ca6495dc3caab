"""Parses Java properties files. Pure; also runs on hosts and in client bundles."""

from __future__ import annotations

import re

BLANKS = r"[ \t\f]*"
# A '\' at the end of a line.
_CONTINUATION = rf"\\\n{BLANKS}"
_LOGICAL_LINE = re.compile(
    rf"{BLANKS}(?:{_CONTINUATION})*(?:[#!].*|((?:{_CONTINUATION}|\\.|[^\\\n])*)\\?)(?:\n|\Z)"
)
_KEY_AND_VALUE = re.compile(rf"((?:\\.|[^\\=: \t\f])*){BLANKS}[=:]?{BLANKS}(.*)")
_PROPERTY_ESCAPE = re.compile(r"\\(?:u([0-9A-Fa-f]{4})|(.))")
_WHITESPACE_ESCAPES = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def parse_java_properties(text: str) -> dict[str, str]:
    """Parse a properties file as `java.util.Properties` does.

    :param text: decoded as Latin-1.
    :raises ValueError: if Java would reject the whole file.
    """
    lines = _LOGICAL_LINE.findall(re.sub(r"\r\n?", "\n", text))
    pairs = (_KEY_AND_VALUE.fullmatch(re.sub(_CONTINUATION, "", line)) for line in lines if line)
    return {_unescape_property(pair[1]): _unescape_property(pair[2]) for pair in pairs if pair}


def _unescape_property(text: str) -> str:
    def character(at: re.Match[str]) -> str:
        if at[2] == "u":
            raise ValueError(r"has '\u' without four digits after it: write '/' in paths")
        return chr(int(at[1], 16)) if at[1] else _WHITESPACE_ESCAPES.get(at[2], at[2])

    # Java escapes a character beyond 0xffff as a surrogate pair.
    units = _PROPERTY_ESCAPE.sub(character, text).encode("utf-16", "surrogatepass")
    return units.decode("utf-16", "replace")
