"""Every `strongbox` command in the manual, the templates and the messages parses."""

import re
import shlex
from collections import defaultdict
from functools import cache
from pathlib import Path

import click
import pytest

from strongbox.cli import main
from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.cli.setting_rows import list_setting_rows
from tests.support.cli.help import run
from tests.support.source_scans.string_literals import list_string_literals

PROJECT = Path(__file__).resolve().parents[3]
#: Stands for a value that a message computes.
_VALUE = "…"
# Texts that the specifications define, and that begin with the product's name.
_NO_COMMANDS = {"message 1", "signed statement 1"}
_BINARY = {".pyc", ".png"}
# In backquotes; at the start of a line of code; or in a message, after a word that introduces it.
_QUOTED = re.compile(r"(\b(?:[Rr]un|with|repeat)\s+)?`(?:[A-Z_]+=\S+ )*strongbox ([^`]+)`")
_CODE = re.compile(r"(?m)^[ \t]*(?:[-$#] +|run: +|ExecStart=\S*/|\S+/bin/)?strongbox ([^`\n]+)$")
_IN_PROSE = re.compile(r"(?:: |[Rr]un |&& |\| )strongbox ((?:[^\s`]| (?! ))+)")
_END_OF_COMMAND = re.compile(r" +(?:#|\||&&|2?>|<|\()| {2,}|(?:[;,:)]|(?<! )\.)(?: |$)| for ")
_PLACEHOLDER = re.compile(rf"{_VALUE}|\.\.\.|[${{]|^\[?[A-Z]{{2,}}")


def _list_texts():
    """Yield each page, template and string of the source, with its file."""
    folders = ("docs", "strongbox", "lab", "inventories", "group_data", "deploys", "roles")
    paths = [*PROJECT.glob("*.md"), *(it for name in folders for it in (PROJECT / name).rglob("*"))]
    for path in paths:
        if not path.is_file() or path.suffix in _BINARY or "__pycache__" in path.parts:
            continue
        text, name = path.read_text(errors="replace"), str(path.relative_to(PROJECT))
        if path.suffix != ".py":
            yield name, text
        elif re.search(r"strongbox |deploys/|--data ", text):
            yield from ((name, it.render(_VALUE)) for it in list_string_literals(text))
            yield from ((name, it) for it in re.findall(r"(?m)^ *# (.*)", text))


def _find_commands(text):
    """Yield what follows ``strongbox`` in each command of a text, and whether it is to be run.

    That is so in code, after a word such as "run", and with an inventory.
    """
    text = re.sub(r" *\\\n *", " ", text).replace("\\`", "`")
    for verb, quoted in _QUOTED.findall(text):
        line = _END_OF_COMMAND.split(" ".join(quoted.replace("\\|", "|").split()))[0]
        yield line, bool(verb) or " -i " in line
    for line in (*_CODE.findall(text), *_IN_PROSE.findall(text)):
        first = line.split()[0]
        # Sentences begin with the product's name too.
        if first in main.commands or first in list_packaged_deploys() or "--" in line:
            yield _END_OF_COMMAND.split(line)[0], True


def _describe_problem(line, is_whole):
    """Return what is wrong with a command's subcommands, options or arguments.

    :param is_whole: false if a text only names it. Without any argument, it then needs none.
    """
    try:
        words = shlex.split(line)
    except ValueError:  # it was cut within quotes
        words = re.sub(r"""['"][^'"]*$""", _VALUE, line).split()
    command = main
    while words and isinstance(command, click.Group) and not words[0].startswith("-"):
        if _PLACEHOLDER.search(words[0]):
            return ""
        if (command := _get_subcommand(command, words[0])) is None:
            return f"there is no command {words[0]}"
        del words[0]
    options = {name: it for it in command.params for name in (*it.opts, *it.secondary_opts)}
    arguments = [*words]
    while words:
        name, equals, value = words.pop(0).strip("[]").partition("=")
        if not re.fullmatch(r"--?[a-z][a-z-]*", name) or name in ("-h", "--help"):
            continue
        if (option := options.get(re.sub("^-v+$", "-v", name))) is None:
            return f"there is no option {name}"
        if not (option.is_flag or option.count or equals) and words:
            value = words.pop(0)
        choices = getattr(option.type, "choices", None)
        if choices and value and not _PLACEHOLDER.search(value) and value not in choices:
            return f"{value} is no value of {name}"
    return _describe_wrong_arguments(command, arguments, is_whole)


def _describe_wrong_arguments(command, words, is_whole):
    if isinstance(command, click.Group) or {"-h", "--help", "[OPTIONS]"} & {*words}:
        return ""
    # A computed or omitted part can be any number of words.
    is_open = bool({_VALUE, "..."} & {*words})
    words = [it.strip("[]") for it in words]
    try:
        values, extra, _ = command.make_parser(click.Context(command)).parse_args(words)
    except click.UsageError as error:
        return error.message if is_whole else ""
    if extra := [it for it in extra if it not in (_VALUE, "...")]:
        return "" if is_open else f"unexpected argument {extra[0]}"
    given = [it for it in command.params if isinstance(values.get(it.name), str | list | tuple)]
    given = [it for it in given if values[it.name]]
    is_whole |= any(isinstance(it, click.Argument) for it in given)
    missing = [it.human_readable_name for it in command.params if it.required and it not in given]
    return f"{missing[0]} is missing" if missing and is_whole and not is_open else ""


@cache
def _get_subcommand(group, name):
    return group.get_command(None, name)


@pytest.fixture(scope="module")
def texts():
    return [*_list_texts()]


def test_every_printed_command_parses(texts):
    places = defaultdict(set)
    for name, text in texts:
        for line, is_whole in _find_commands(text):
            if line not in _NO_COMMANDS:
                places[line, is_whole].add(name)
    assert len(places) > 300
    problems = {it: _describe_problem(*it) for it in places}
    wrong = [f"{sorted(places[it])}: {it[0]}: {why}" for it, why in problems.items() if why]
    assert not wrong, "\n".join(wrong)


def test_every_named_deploy_and_data_setting_exists(texts):
    deploys = {path.stem for path in list_packaged_deploys().values()}
    settings = {key for row in list_setting_rows() for key in (row.key, *row.former)}
    unknown = set()
    for name, text in texts:
        named = re.findall(r"(?<![\w/])deploys/([a-z][\w-]*)\.py", text)
        keys = re.findall(r"--data\s+['\"]?([a-z]\w*)=", text)
        unknown |= {(name, it) for it in ({*named} - deploys) | ({*keys} - settings)}
    assert unknown == set()


@pytest.mark.parametrize(
    "text",
    [
        "Run `strongbox verify`.",
        "Run `strongbox run\n    verfy`.",
        "```sh\nstrongbox clients issue a \\\n    --day 3\n```",
        "it is due: run strongbox ca rotate, then commit",
        "`strongbox run rotate-certs --rotate leafs`",
        "Run `strongbox clients issue`.",
        "Run `strongbox custody init`.",
        "Set it with `strongbox clients renew a --days`.",
        "`strongbox custody recover kafka1`",
        "`strongbox revoke -i INVENTORY --superseded`",
        "`strongbox run site kafka1`",
        "```sh\nstrongbox clients issue a b\n```",
    ],
)
def test_wrong_command_is_noticed(text):
    assert any(_describe_problem(*it) for it in _find_commands(text))


@pytest.mark.parametrize("deploy", sorted(list_packaged_deploys().keys() - main.commands.keys()))
def test_deploy_without_run_names_the_right_command(deploy):
    for guess in (deploy, deploy.replace("-", "_"), f"deploys/{deploy.replace('-', '_')}.py"):
        result = run(f"{guess} --limit 'a b'")
        assert result.exit_code == 1
        assert f"`strongbox run {deploy} --limit 'a b'`" in result.output
