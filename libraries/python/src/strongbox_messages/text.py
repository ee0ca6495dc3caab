"""Decodes text files, which must be in UTF-8."""

from __future__ import annotations

_NOT_UTF_8 = "is not UTF-8 text: save it again with that encoding"


def decode(data: bytes, errors: str = "strict") -> str:
    """Return the lines, without surrounding whitespace and byte-order marks.

    :param errors: as for `bytes.decode`, for formats in which only ASCII matters.
    :raises ValueError: with the fix, to be printed after the file's name.
    """
    try:
        text = data.decode("utf-8", errors)
    except UnicodeDecodeError:
        raise ValueError(_NOT_UTF_8) from None
    if "\0" in text:
        raise ValueError(_NOT_UTF_8)
    return "\n".join(line.strip() for line in text.replace("\ufeff", "").splitlines())
