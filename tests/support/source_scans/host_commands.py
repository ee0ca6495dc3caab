"""Finds the programs, options and systemd directives that strongbox uses on hosts.

It scans shell scripts, units, Python strings, and Python sequences that are command lines. Prose
cannot be told from shell code reliably, so an unknown word counts as a program only if shell
syntax, an option or its name (*ctl, *adm) suggests one.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Container, Iterator
from pathlib import Path

#: A program and one of its options. The option is empty for the program itself. The program is
#: empty for an option that appears in Python code outside a command line.
Use = tuple[str, str]
UNITS = re.compile(r".*\.(service|socket|timer)(\.j2)?|.*sandbox\.j2")

_WORD = re.compile(r"(?:/usr)?(?:/s?bin/)?([a-z][a-z0-9._-]*[a-z0-9])")
_OPTION = re.compile(r"--[a-z][a-z0-9._-]*[a-z0-9]|-[a-zA-Z]+(?![\w.:+-])")
_SEPARATOR = re.compile(r"(\$\(|&&|\|\|| \| |[;\n(){}`])")
_SURELY_SHELL = ("$(", "&&", "||", " | ")
_BEFORE = {"if", "then", "else", "elif", "do", "while", "until", "!", "exec", "sudo"}
_SHELL = {
    "break", "case", "cd", "command", "continue", "done", "echo", "esac", "eval", "exit", "export",
    "false", "fi", "for", "kill", "printf", "read", "return", "set", "shift", "test", "trap",
    "true", "ulimit", "umask", "unset", "wait",
}  # fmt: skip
#: Programs that run another command, which follows their options.
_WRAPPERS = {"stdbuf", "timeout", "setpriv", "systemd-run", "xargs", "unshare", "env", "nice"}
_RUNNERS = {
    "run", "Popen", "check_output", "command_stdout", "run_command_for_error",
    "run_package_tool", "run_command", "_run_inspection_command", "run_host_script",
    "run_script_checked", "run_until_exit",
}  # fmt: skip
_OPERATOR_ONLY = (
    "cli/", "inventory/", "operator_io/git.py", "version.py", "workflows/messages/",
    "workflows/mirror/", "workflows/new/", "workflows/readiness/report_signers.py",
    "workflows/renewal_timer.py", "workflows/revoke/serial_numbers.py",
)  # fmt: skip
_DIRECTIVE = r"(?m)^([A-Z]+[a-z][A-Za-z]*)="
_UNKNOWN = "\0"


def _options(program: str, word: str) -> Iterator[Use]:
    word = word.strip("'\"")
    if program == "stat":
        yield from ((program, item) for item in re.findall("%[HL]?[a-zA-Z]", word))
    if found := _OPTION.match(word):
        is_cluster = not word.startswith("--") and program not in ("find", "openssl", "keytool")
        letters = found[0][1:2] if program in ("apt-get", "stdbuf") else found[0][1:]
        names = [f"-{letter}" for letter in letters] if is_cluster else [found[0]]
        yield from ((program, name) for name in names)


def _command(words: list[str], known: Container[str], is_sure: bool) -> Iterator[Use]:
    while words and (words[0] in _BEFORE or re.match(r"\w+=", words[0])):
        words = words[1:]
    found = _WORD.fullmatch(words[0]) if words else None
    if not found or found[1] in _SHELL:
        return
    program, rest = found[1], words[1:]
    has_option = bool(rest and _OPTION.match(rest[0]))
    if not (is_sure or has_option or program in known or re.search("ctl$|adm$", program)):
        return
    yield program, ""
    for at, word in enumerate(rest):
        is_command = word in known or (word in (_UNKNOWN, "Q") and not rest[at - 1].startswith("-"))
        if program in _WRAPPERS and is_command:
            yield from _command(rest[at:], known, True)
            return
        yield from _options(program, word)


def in_shell(text: str, known: Container[str], is_script: bool = False) -> Iterator[Use]:
    """Yield the uses in shell code.

    :param is_script: the text is known to be shell code, and cannot be prose.
    """
    text = re.sub(r"(?m)(^|\s)#\s.*", "", text).replace("\\\n", " ")
    own = set(re.findall(r"(\w+)\(\) *[{(]", text))
    if is_script:  # drop quoted text (awk programs, messages), but keep the $(commands) in it
        inner = "".join(f"\n$({item})" for item in re.findall(r"\$\(([^()]*)\)", text))
        text = re.sub(r"'[^']*'|\"(?:\$\([^()]*\)|\\.|[^\"])*\"", "Q", text + inner)
    pieces = ["", *_SEPARATOR.split(text), ""]
    for before, piece, after in zip(pieces[:-1:2], pieces[1::2], pieces[2::2], strict=True):
        is_pattern = after == ")" and before != "$("  # a pattern in a case statement
        is_sure = before in _SURELY_SHELL or (is_script and before not in ("{", "(", "}"))
        words = ["echo" if word in own else word for word in piece.split()]
        if not (is_pattern and is_script):
            yield from _command(words, known, is_sure and not is_pattern)


def _text(node: ast.AST) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(map(_text, node.values))
    is_text = isinstance(node, ast.Constant) and isinstance(node.value, str)
    return node.value if is_text else _UNKNOWN


def _parse(source: str) -> list[ast.AST]:
    """Return the nodes that can be a docstring, a text or a command line."""
    kinds = (ast.Expr, ast.Constant, ast.JoinedStr, ast.Call, ast.List, ast.Tuple, ast.Set)
    return [node for node in ast.walk(ast.parse(source)) if isinstance(node, kinds)]


def _called_name(node: ast.AST) -> str:
    """Return the name of the function or method that a node calls; empty if it calls none."""
    function = node.func if isinstance(node, ast.Call) else None
    return getattr(function, "id", "") or getattr(function, "attr", "")


def in_python(nodes: list[ast.AST], known: Container[str], runs_on_hosts: bool) -> Iterator[Use]:
    skipped = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}  # docstrings
    skipped |= {
        id(part) for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values
    }
    run = {
        id(item)
        for node in nodes
        if _called_name(node) in _RUNNERS
        for item in (node, *node.args[:1])
    }
    for node in nodes:
        if isinstance(node, ast.Constant | ast.JoinedStr) and id(node) not in skipped:
            text = _text(node)
            if " " in text:
                yield from in_shell(text, known)
            elif runs_on_hosts and re.match("--[a-z]", text):
                yield from _options("", text)
        items = getattr(node, "elts", None) or _arguments(node)
        if _called_name(node) == "StringCommand":
            yield from in_shell(" ".join(map(_text, items)), known)
        elif runs_on_hosts and items:
            words = [*map(_text, items)]
            first = next((at for at, word in enumerate(words) if word in known), 0)
            yield from _command(words[first:], known, id(node) in run)


def _arguments(node: ast.AST) -> list[ast.expr]:
    return node.args if isinstance(node, ast.Call) else []


def in_unit(text: str, known: Container[str]) -> Iterator[Use]:
    for line in re.findall(r"(?m)^Exec(?:Start|Stop)\w*=[-+]*(.*)", text.replace("\\\n", " ")):
        line = re.sub(r"\{\{.*?\}\}|\{%.*?%\}", _UNKNOWN, line)
        yield from in_shell(line.replace("-c '", "-c ; "), known)


def directives(text: str) -> set[str]:
    return set(re.findall(_DIRECTIVE, text))


def directives_in_python(nodes: list[ast.AST]) -> set[str]:
    return {name for text in map(_text, nodes) if "\n" in text for name in directives(text)}


def sources(package: Path) -> Iterator[Path]:
    """Yield the files that can contain commands for hosts."""
    for file in sorted(package.rglob("*")):
        name = file.relative_to(package).as_posix()
        if name.startswith(_OPERATOR_ONLY):
            continue
        if file.suffix in (".py", ".sh") or UNITS.fullmatch(file.name):
            yield file


def scan(file: Path, known: Container[str]) -> tuple[set[Use], set[str]]:
    """Return the programs with their options, and the directives, that a file uses."""
    text = file.read_text()
    if file.suffix == ".sh":
        shell = re.sub(_DIRECTIVE + ".*", "", text)
        return {*in_shell(shell, known, is_script=True), *in_unit(text, known)}, directives(text)
    if file.suffix == ".py":
        on_hosts = "subprocess" in text or "command_stdout(" in text or file.parent.name == "host"
        nodes = _parse(text)
        return set(in_python(nodes, known, on_hosts)), directives_in_python(nodes)
    return set(in_unit(text, known)), directives(text)
