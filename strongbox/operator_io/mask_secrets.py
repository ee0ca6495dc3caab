"""Masks secrets in configuration text before it is shown.

An old file is masked on its host, so that its secrets never travel to the operator's machine, where
``-vvv`` would print them. The new file is masked on the operator's machine. Whatever follows a
secret's name is masked to the end of the line, with any separator and through continuation lines:
masking too much only costs a line of a diff.
"""

from __future__ import annotations

import re

from strongbox.operator_io.secret_definition import (
    BEFORE_HTTP_CREDENTIAL,
    BEFORE_SALT,
    BEFORE_SQL_PASSWORD,
    MASK,
    SALT,
    SECRET_WORD,
    mask_between_kafka_errors,
)

_NAME = "[A-Za-z0-9_./-]"
# A file has no prose, so "pass" counts anywhere. `user_NAME` is how Kafka's PLAIN login module
# spells the password of NAME.
_HIDDEN = f"(?:pass|user_|{SECRET_WORD})"
_ASSIGNED = r"[ \t]*[=:][ \t]*"
# A secret's location is worth showing in a diff: a config provider reference, or a path under a
# name that marks it as one. Any other value that starts with '/' may well be base64.
_REFERENCE = rf"({_HIDDEN}{_NAME}*)({_ASSIGNED}[$]\{{(dir|env|file):{_NAME}*)(:{_NAME}*)?\}}\Z"
_QUOTES = "\"'"
_PATH = rf"(path|location|file|dir|folder)({_ASSIGNED}/{_NAME}*)([\s{_QUOTES}]|\Z)"
# Inserted after the names in both patterns, so that `_VALUE` finds no separator there.
_KEPT = r"\x01"
_VALUE = rf"({_HIDDEN}{_NAME}*)([{_QUOTES}]?{_ASSIGNED}|[ \t]+|[^A-Za-z0-9_./{_KEPT}-]).+"
_CONTINUED = r"\\\Z"
_KEY_BEGINS = "-----BEGIN [A-Z0-9 ]*PRIVATE KEY"
_KEY_ENDS = r"-----END [A-Z0-9 ]*PRIVATE KEY[^\n]*\Z"
# Secrets that are recognisable without a name: credentials in URLs, and tokens.
_FORMS = (
    (r"(://|jdbc:)\S*@", rf"\1{MASK}@"),
    (r"(://[^\s?]*[?])\S+", rf"\1{MASK}"),
    (r"(^|[^a-z])(bearer[ \t]+)\S+", rf"\1\2{MASK}"),
    (r"(eyJ|AKIA|ASIA|AGE-SECRET-KEY-|hv[bs][.])[A-Za-z0-9._-]{12,}", MASK),
)
# Patterns and their replacements.
_RULES = (
    (_KEPT, ""),
    (_REFERENCE, rf"\1{_KEPT}\2{_KEPT}\4{_KEPT}}}"),
    (_PATH, rf"\1{_KEPT}\2{_KEPT}\3"),
    (rf"({_KEY_BEGINS}).*", rf"\1{MASK}"),
    (f"({BEFORE_SALT}){SALT}", rf"\1{MASK}"),
    (f"({BEFORE_SQL_PASSWORD}|{BEFORE_HTTP_CREDENTIAL}).+", rf"\1{MASK}"),
    (_VALUE, rf"\1\2{MASK}"),
    *_FORMS,
    (_KEPT, ""),
)


def _compile_bytes_pattern(expression: str) -> re.Pattern[bytes]:
    return re.compile(expression.encode(), re.IGNORECASE | re.DOTALL)


_continued, _key_begins, _key_ends = map(
    _compile_bytes_pattern, (_CONTINUED, _KEY_BEGINS, _KEY_ENDS)
)
_rules = [
    (_compile_bytes_pattern(pattern), replacement.replace(_KEPT, "\x01").encode())
    for pattern, replacement in _RULES
]


def _is_value_continued(lines: bytes) -> bool:
    """Whether a configuration value goes on in the next line, through a line continuation or an
    unfinished private key block.
    """
    if _continued.search(lines):
        return True
    return bool(_key_begins.search(lines)) and not _key_ends.search(lines)


def mask_config_secrets(text: bytes) -> bytes:
    """Return configuration text with the value of each secret replaced by ``********``."""
    if not text:
        return text
    masked = []
    lines = iter(text.removesuffix(b"\n").split(b"\n"))
    for line in lines:
        while _is_value_continued(line) and (following := next(lines, None)) is not None:
            line += b"\n" + following
        for pattern, replacement in _rules:
            line = pattern.sub(replacement, line)
        masked.append(line)
    return b"\n".join(masked) + (b"\n" if text.endswith(b"\n") else b"")


def mask_text_secrets(text: str) -> str:
    """Mask a text like a configuration file. For log lines to which no redaction rules apply."""
    return mask_between_kafka_errors(
        text,
        lambda part: mask_config_secrets(part.encode(errors="replace")).decode(errors="replace"),
    )


def mask_tokens_and_urls(text: str) -> str:
    """Mask the secrets in prose that are recognisable by their form: tokens, and credentials in
    URLs.
    """
    data = text.encode(errors="surrogateescape")
    for pattern, replacement in _rules[-len(_FORMS) - 1 : -1]:
        data = pattern.sub(replacement, data)
    return data.decode(errors="surrogateescape")
