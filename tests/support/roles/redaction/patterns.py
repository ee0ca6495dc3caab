"""Random patterns, as users might write them for their rules, with texts that may match."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

# A pattern, and a function that returns a text which it is likely to match.
Sampled = tuple[str, Callable[[], str]]

# Patterns for one character, with characters that they match at least if case is ignored.
_CHARACTERS = {
    "a": "aA", "K": "Kk", "s": "sS", "7": "7", "=": "=", " ": " ", "-": "-", "&": "&", "#": "#",
    "é": "éÉ", "\u212a": "\u212aKk", "😀": "😀", ".": "a7😀\n", r"\.": ".", r"\\": "\\",
    r"\(": "(", r"\|": "|", r"\n": "\n", r"\d": "07", r"\D": "aé", r"\w": "aK_", r"\W": "-😀",
    r"\s": " \n\x0b", r"\S": "a😀", "[a-k]": "akK", "[^a]": "Ak😀", r"[^\sA-Z]": "a7é",
    r"[\w.-]": "a.-", r"[\]|)]": "]|)", "[(^]": "(^", "[sé]": "sé", "[a&]": "a&",
}  # fmt: skip
# Syntax that the prefilter does not know. Some of it means something else in Python.
_UNKNOWN_SYNTAX = {
    r"\x41": "A", r"\u0061": "a", r"\0101": "A", r"\p{Lu}": "K", r"\v": "\n\x0b", r"\h": " ",
    "[]a]": "]a", "[^]a]": "k", "[a[k]]": "ak", "[a-k&&[^c]]": "ak", r"[\x41-K]": "AK", "]": "]",
    "(?iu:\u212a)": "k", "(?x: a )": "a", "(?s:.)": "\n", "(?:(?i)a)": "A", r"(?:\Q|(\E)": "|",
    "(?:a{1}{2})": "a",
}  # fmt: skip
_ASSERTIONS = (r"\b", r"\B", "^", "$", r"\A", r"\Z", "(?!7)", "(?=.|$)", "(?<!a7)", "(?<=[^#])")
_GROUPS = ("(", "(?:", "(?>", "(?i:", "(?-i:")
# Each quantifier with the numbers of repetitions to try.
_QUANTIFIERS = {
    "?": (0, 1), "*": (0, 1, 2), "+": (1, 2), "{0}": (0,), "{2}": (2,), "{9}": (9,),
    "{0,2}": (0, 1, 2), "{1,3}": (1, 3), "{2,}": (2, 3),
}  # fmt: skip
# Unicode folds the case of these to ASCII letters.
_LOOK_ALIKES = str.maketrans("kKsSiI", "\u212a\u212a\u017f\u017f\u0131\u0130")


def make_pattern(random: Random) -> Sampled:
    flags = random.choice(["", "", "", "(?i)", "(?i)", "(?s)", "(?im)", "(?iu)"])
    pattern, sample = _make_alternatives(random, depth=2)
    return flags + pattern, sample


def vary(random: Random, text: str) -> str:
    """Return the text as it is, in another case, with look-alikes, or with one edit."""
    at = random.randint(0, len(text))
    inserted = random.choice("aK7 =-\n\x00\x7f\x80é😀")
    return random.choice([
        text, text, text.swapcase(), text.upper(), text.lower(), text.translate(_LOOK_ALIKES),
        text[:at] + text[at + 1 :], text[:at] + inserted + text[at:], inserted + text + inserted,
    ])  # fmt: skip


def _make_alternatives(random: Random, depth: int) -> Sampled:
    branches = [_make_sequence(random, depth) for _ in range(random.choice([1, 1, 2, 3]))]
    return "|".join(pattern for pattern, _ in branches), lambda: random.choice(branches)[1]()


def _make_sequence(random: Random, depth: int) -> Sampled:
    parts = [_make_repeated(random, depth) for _ in range(random.choice([0, 1, 2, 2, 3, 3, 4, 6]))]
    return "".join(pattern for pattern, _ in parts), lambda: "".join(make() for _, make in parts)


def _make_repeated(random: Random, depth: int) -> Sampled:
    pattern, sample = _make_part(random, depth)
    if random.random() < 0.75:
        return pattern, sample
    quantifier = random.choice([*_QUANTIFIERS])
    kind = random.choice(["", "?", "+"])
    counts = _QUANTIFIERS[quantifier]
    return (
        pattern + quantifier + kind,
        lambda: "".join(sample() for _ in range(random.choice(counts))),
    )


def _make_part(random: Random, depth: int) -> Sampled:
    chance = random.random()
    if depth and chance < 0.25:
        pattern, sample = _make_alternatives(random, depth - 1)
        return f"{random.choice(_GROUPS)}{pattern})", sample
    if chance > 0.95:
        return random.choice(_ASSERTIONS), lambda: ""
    tokens = _UNKNOWN_SYNTAX if chance > 0.93 else _CHARACTERS
    token = random.choice([*tokens])
    return token, lambda: random.choice(tokens[token])
