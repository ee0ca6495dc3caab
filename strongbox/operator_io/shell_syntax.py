"""Finds the parts of a command line that can only have been meant for a shell.

Whatever a program may take literally or expand itself is accepted, such as ``R&D``, ``~`` or ``*``.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Sequence
from itertools import pairwise
from pathlib import PurePath

_QUOTED = r"""'[^']*'|"(?:\\.|[^"\\])*"|\\."""
_WORD = re.compile(rf"""([ \t\r\n]*)((?:{_QUOTED}|[^ \t\r\n'"\\])+)""", re.DOTALL)
# These three are for text whose quoted parts are hidden.
_BASH_ONLY = re.compile(r"[<>]\(|<<<|&>|\|&|\$%|\{[^\s{}]*,[^\s{}]*\}|(?<!\S)(?:\[\[|source)\s")
_NO_PROGRAM = (
    (r"[A-Za-z_]\w*=.*", "an assignment"),
    (r"[(!].*", "an operator"),
    (r"\.|cd|eval|exec|export|set|source", "a built-in command"),
)
# Neither <name@example.com> nor >=1, and none that only discards output.
_REDIRECTION = re.compile(r"[\d&]?(?:<+|>+)(?![=&]|/dev/null$)[^<>]*")
_OPERATOR = re.compile(r"&&|\|[|&]?|[&;]")
_SUBSTITUTION = re.compile(r"\$\([^)]*(?:\s|$)|`[\w./-]+(?:\s.*`)?$")
_OWN_VARIABLE = re.compile(r"\$\{?STRONGBOX_")
_HOME = re.compile(r"(?:[\w.-]+=)?(?:(~)[\w.-]*|\$HOME|\$\{HOME\})(?:/|$)")
_INTERPRETER = re.compile(r"(?:ba|da|k|z|a|fi|pw)?sh|su|runuser|python[\d.]*|[gm]?awk|perl|jq|yq")
_SCRIPT_OPTION = re.compile(r"-[a-z]*c|--?[Cc]ommand")
# These join their arguments, and give them to a shell.
_HAS_OWN_SHELL = re.compile(r"(?:(?:auto)?ssh|plink|pwsh|powershell|wsl)(?:\.exe)?|cmd\.exe")
_TAKES_SEPARATOR = re.compile(
    r"(?:\b(?:cut|paste|sort|[gm]?awk)\b.* -[dtF]| --\S*(?:delim|sep)\w*)$"
)
_QUOTING = "with single quotes in COMMAND around each word whose special characters are literal"


def find_shell_syntax(text: str) -> str:
    """Return why a command line needs a shell, with the form that has one; empty if it needs none.

    The result quotes nothing of the line, which may contain a secret. Quotes must be balanced.
    """
    if not (found := _name_shell_syntax(text)):
        return ""
    shell = "bash" if _BASH_ONLY.search(_hide_quoted(text)) else "sh"
    return (
        f"has {found}, but runs without a shell: for `{shell} -c`, write it as "
        f'["{shell}", "-ec", COMMAND], {_QUOTING}. If all are literal, only add the quotes'
    )


def find_shell_syntax_in_words(words: Sequence[str]) -> str:
    """Like `find_shell_syntax` for a list, whose words are literal unless that makes no sense."""
    for index, word in enumerate(words):
        if _names_program(_INTERPRETER, [word]) or _names_program(_HAS_OWN_SHELL, [word]):
            break
        if (word in ("&&", "||") and _separates_commands(words, index)) or (
            _OWN_VARIABLE.search(word) and not _may_be_script(words, index)
        ):
            return (
                "has an operator or a variable among its words, but runs without a shell: write "
                f'the whole line as ["sh", "-ec", COMMAND], {_QUOTING}'
            )
    return ""


def suggest_shell(command: Sequence[str]) -> str:
    """Return a hint, in parentheses, if a shell would have read a failed command differently."""
    if any(map(_SCRIPT_OPTION.fullmatch, command)) and _names_program(_INTERPRETER, command):
        return ""
    if not any(re.search(r"^[~#]|[$`*&;|<>\n]", word) for word in command):
        return ""
    return ' (it runs without a shell: if it needs one, write it as ["sh", "-ec", COMMAND])'


def _find_unexpanded_home(command: Sequence[str]) -> str:
    """Return ``~`` or ``$HOME`` if an argument's path begins with it, and no shell expands it."""
    if _names_program(_HAS_OWN_SHELL, command):
        return ""
    for before, word in pairwise(command):
        is_script = _SCRIPT_OPTION.fullmatch(before) and _names_program(_INTERPRETER, command)
        if not is_script and (found := _HOME.match(word)):
            return found[1] or "$HOME"
    return ""


def _name_shell_syntax(text: str) -> str:
    parts, words = _WORD.findall(text), shlex.split(text)
    for index, (gap, written) in enumerate(parts):
        bare = _hide_quoted(written)
        if index == 0:
            found = next((name for pattern, name in _NO_PROGRAM if re.fullmatch(pattern, bare)), "")
            if found and not ("/" in bare and shutil.which(words[0])):
                return found
        elif bare == "#" and "\n" not in text.strip():
            break
        elif _names_program(_HAS_OWN_SHELL, words[:index]):
            # That folder does not exist for a remote shell.
            if "ssh" in words[0] and re.match(r'"?\$\{?STRONGBOX_BUNDLE', written):
                return "a variable"
        elif found := _name_operator(bare, words, index) or _name_expansion(written, words, index):
            return found
        # A line with more indentation than the first continues it.
        elif gap.endswith("\n" + parts[0][0].rpartition("\n")[2]) and shutil.which(words[index]):
            return "a line break"
    return ""


def _name_operator(bare: str, words: Sequence[str], index: int) -> str:
    """Name an operator that stands alone, or at a word's edge and before a program."""
    if _REDIRECTION.fullmatch(bare) and (bare[-1] not in "<>" or _separates_commands(words, index)):
        return "a redirection"
    for found in _OPERATOR.finditer(bare):
        before, after = bare[: found.start()], bare[found.end() :]
        if before and after:
            continue
        if before or after:
            is_operator = bool(shutil.which(after or "".join(words[index + 1 : index + 2])))
        else:
            is_operator = _separates_commands(words, index)
        if is_operator:
            return "a pipe" if found[0] == "|" else "an operator"
    return ""


def _separates_commands(words: Sequence[str], index: int) -> bool:
    """Whether an operator is no argument, as it is in ``cut -d ; -f 2`` or after find's -exec."""
    if index + 1 == len(words) or words[index + 1].startswith(("-", ")")):
        return False
    return not _TAKES_SEPARATOR.search(" ".join(words[:index]))


def _name_expansion(written: str, words: Sequence[str], index: int) -> str:
    """Name an expansion that the program will not perform either."""
    text = re.sub(
        _QUOTED, lambda it: re.sub(r"\\.", "%", it[0][1:-1]) if it[0][0] == '"' else "%", written
    )
    if _SUBSTITUTION.match(text) and not _SCRIPT_OPTION.fullmatch(words[index - 1]):
        return "a command substitution"
    if _OWN_VARIABLE.search(text) and not _may_be_script(words, index):
        return "a variable"
    # The variable's name would become the secret.
    if PurePath(words[0]).name in ("echo", "printf") and (
        re.fullmatch(r"(?:\$[A-Z][A-Z0-9_]+|\$[{(].+[})])+", text)
        or re.search(r"\$\{[A-Za-z_]\w*\}", text)
        or any(name in os.environ for name in re.findall(r"\$([A-Za-z]\w*)", text))
    ):
        return "a variable"
    return ""


def _may_be_script(words: Sequence[str], index: int) -> bool:
    return len(words[index].split()) > 1 or bool(_SCRIPT_OPTION.fullmatch(words[index - 1]))


def _names_program(programs: re.Pattern[str], words: Sequence[str]) -> bool:
    return any(programs.fullmatch(PurePath(word).name) for word in words)


def _hide_quoted(text: str) -> str:
    return re.sub(_QUOTED, "%", text, flags=re.DOTALL)
