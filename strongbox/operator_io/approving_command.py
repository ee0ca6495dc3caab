"""Builds the command that repeats this run with an approval, as the operator typed it."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence

from strongbox.operator_io.suggested_commands import PASSWORD_KEY, format_flag, get_command_form

TOKEN_SETTING = "common_approve"  # noqa: S105
_TOKEN_FLAG = format_flag(TOKEN_SETTING)
_PASSWORD_FLAG = re.compile(r"--(ssh-)?(key-)?password")
_PLACEHOLDER = "PASSWORD"


def format_approving_command(tokens: Sequence[str]) -> str:
    """Return this run's command, with ``-y`` and these tokens in place of its own."""
    form, value = get_command_form(), ",".join(tokens)
    if not (form and form.words):
        return f"the same deploy, with the override data {TOKEN_SETTING}={value}"
    words = [*_drop_tokens_and_passwords(form.words)]
    if not form.has_yes:
        words.append("-y")
    words += [_TOKEN_FLAG, value] if form.is_strongbox else ["--data", f"{TOKEN_SETTING}={value}"]
    return shlex.join(words)


def _drop_tokens_and_passwords(typed: Sequence[str]) -> Iterator[str]:
    words = iter(typed)
    for word in words:
        option, equals, value = word.partition("=")
        is_password = _PASSWORD_FLAG.fullmatch(option)
        if not (is_password or option in ("--data", _TOKEN_FLAG)):
            yield word
            continue
        value = value if equals else next(words, "")
        key = value.partition("=")[0]
        if is_password:
            yield from (option, _PLACEHOLDER)
        elif PASSWORD_KEY.fullmatch(key):
            yield from (option, f"{key}={_PLACEHOLDER}")
        elif option != _TOKEN_FLAG and key != TOKEN_SETTING:
            yield from (option, value)
