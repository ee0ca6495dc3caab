"""``strongbox run``: turns options that are generated from the settings into a pyinfra command.

The process becomes pyinfra, so prompts, checks, signals and exit codes are exactly its own.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click

from strongbox.cli.command_group import CliError, CliGroup, _normalize_deploy_name
from strongbox.cli.common import inventory_option
from strongbox.cli.deploy_catalog import list_deploys, list_packaged_deploys, read_docstring
from strongbox.cli.setting_rows import SettingRow, list_setting_rows
from strongbox.operator_io.suggested_commands import (
    ARGUMENTS,
    INVENTORY_VARIABLE,
    PASSWORD_KEY,
    STARTED_BY_STRONGBOX,
    TYPED_COMMAND,
    encode_data_value,
    format_flag,
    has_flag,
)
from strongbox.operator_io.text import escape_controls
from strongbox.runtime.host_selection import split_patterns
from strongbox.runtime.run_diff import FULL_DIFF
lazy from strongbox.inventory.loader import WRONG_FOLDER_HINT

_PASSED_FLAGS = {
    "dry": (["--dry", "--dry-run"], "Show what would change, and change nothing."),
    "diff": (["--diff"], "Show the changes to files, with secrets masked."),
    "yes": (["-y", "--yes"], "Do not ask. Destructive changes need their own approval."),
    "json": (["--json"], "Print pyinfra's plan or results, or a verification's report, as JSON."),
}
_PASSED_LISTS = {
    "limit": ("HOST,...", "Only these hosts or groups. Can be repeated."),
    "exclude": ("HOST,...", "Leave out these hosts or groups. Can be repeated."),
    "data": ("KEY=VALUE", "Override a setting that has no option, for this run. Can be repeated."),
}
_ARGUMENTS_AS_TYPED = "strongbox.run.arguments"
# The headings of a deploy's help, each with its options. See `_DeployCommand` for all others.
_EVERYDAY, _SPECIAL = "Options", "Confirmations and special cases"
_HEADINGS = {
    _EVERYDAY: ("--dry", "--diff", "-y", "-i", "-h", "--help"),
    "Hosts": ("--limit", "--exclude", "--skip-hosts", "--rotate-without"),
    "Output": ("--json", "--full-diff", "-v", "--print-command"),
    _SPECIAL: (),
}
# The deploys that refuse or ignore an option, whose help therefore omits it. It is still passed on,
# so that they can say why. Their `NEEDS` say the same, but importing a deploy is slow.
_ON_ALL_HOSTS = ("adopt", "migrate-to-kraft", "rotate-certs")
_REFUSED_BY = {
    "--common-approve": ("prove", "verify"),
    "--dry": ("prove",),
    "--limit": _ON_ALL_HOSTS,
    "--exclude": _ON_ALL_HOSTS,
    "--skip-hosts": (
        "adopt", "ebs", "ebs-reencrypt", "erase-volumes", "migrate-to-kraft", "move-partitions",
        "prove", "reencrypt-volumes", "rotate-volume-keys", "verify",
    ),
}  # fmt: skip


class _DeployCommand(click.Command):
    """Lists its options under headings.

    A setting's option is an everyday one if the deploy's description or examples name it.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[_ARGUMENTS_AS_TYPED] = [*args]
        return super().parse_args(ctx, args)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        listed = {flag: heading for heading, flags in _HEADINGS.items() for flag in flags}
        named = re.findall(r"--[\w-]+", self.help or "")
        sections: dict[str, list[tuple[str, str]]] = {heading: [] for heading in _HEADINGS}
        for option in self.get_params(ctx):
            if isinstance(option, click.Option) and (record := option.get_help_record(ctx)):
                is_named = option.opts[0] in named or option.name in ARGUMENTS.values()
                heading = listed.get(option.opts[0], _EVERYDAY if is_named else _SPECIAL)
                sections[heading].append(record)
        for heading, records in sections.items():
            if records:
                with formatter.section(heading):
                    formatter.write_dl(records)


class _DeployGroup(CliGroup):
    """Has a subcommand for each deploy of strongbox and of the current folder."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(list_deploys())

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = _normalize_deploy_name(cmd_name)
        return _build_command(name) if name in list_deploys() else None

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if not ctx.resilient_parsing and _normalize_deploy_name(args[0]) not in list_deploys():
            ctx.fail(f"there is no deploy {args[0]!r}: choose one of {', '.join(list_deploys())}")
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        names = self.list_commands(ctx)
        with formatter.section("Deploys"):
            formatter.write_dl([(name, _read_help(name).partition("\n")[0]) for name in names])


@click.group(cls=_DeployGroup, options_metavar="", subcommand_metavar="DEPLOY [OPTIONS]")
def run() -> None:
    """Run a deploy, which changes or checks the hosts.

    `strongbox run DEPLOY` is `pyinfra INVENTORY deploys/DEPLOY.py`, with an option for each setting
    that is meant for one run: --rotate leaf is --data rotate=leaf. `strongbox run DEPLOY --help`
    lists them. Your own files in deploys/ can be run too.

    \b
    Examples:
      strongbox run site --dry --diff
      strongbox run rotate-certs --rotate leaf --dry
    """


def list_deploy_settings(name: str) -> list[SettingRow]:
    """Return the settings that are options of a deploy. An operator's own deploy has all."""
    return [row for row in list_setting_rows() if has_flag(name, row.key)]


def _read_help(name: str) -> str:
    path = list_packaged_deploys().get(name) or Path(list_deploys()[name])
    return escape_controls(read_docstring(path))


def _build_command(name: str) -> click.Command:
    settings = list_deploy_settings(name)
    parameters: list[click.Parameter] = [
        *(_build_setting_option(row, name) for row in settings),
        *(
            click.Option([*flags, key], is_flag=True, help=text)
            for key, (flags, text) in _PASSED_FLAGS.items()
        ),
        *(
            click.Option([f"--{key}"], multiple=True, metavar=metavar, help=text)
            for key, (metavar, text) in _PASSED_LISTS.items()
        ),
        click.Option(
            ["--full-diff"],
            is_flag=True,
            help="As --diff, for each host apart, with comments, programs and whole digests.",
        ),
        click.Option(["-v", "verbosity"], count=True, help="Show pyinfra's output; up to -vvv."),
        click.Option(
            ["--print-command"], is_flag=True, help="Print the pyinfra command, and run nothing."
        ),
    ]
    for option in parameters:
        if isinstance(option, click.Option):
            option.hidden = name in _REFUSED_BY.get(option.opts[0], ())
    if name in ARGUMENTS:
        parameters.append(click.Argument(["target"], required=False, metavar="[HOST[/UNIT]]"))
    text = re.sub(r"(?m)^(?=Examples?:$)", "\b\n", _read_help(name))
    callback = partial(_run_pyinfra, name, settings)
    return inventory_option(_DeployCommand(name, callback=callback, params=parameters, help=text))


def _build_setting_option(row: SettingRow, deploy: str) -> click.Option:
    """Return a setting's option. Its value is None or empty unless it is given."""
    flag = format_flag(row.key)
    text = re.sub(r" ?For one run[^:]*: --data \S+", "", row.meaning)
    text = text.replace(f"`strongbox run {deploy}`", "the deploy")
    text = re.sub(
        r"\b([a-z]+(?:_[a-z]+)+\b|[a-z]+(?==))(=?)", partial(_name_as_option, deploy), text
    )
    if row.kind == "boolean":
        return click.Option([f"{flag}/--no-{flag[2:]}"], default=None, help=text)
    choices = re.findall(r'`"(.*?)"`', row.kind)
    metavar = "NAME,..." if row.kind == "list" else None
    example = re.search(rf"--data {row.key}=(\S+?)\.?(?: |$)", row.meaning)
    if example and re.fullmatch("[A-Z:/]+", example[1]):
        metavar = example[1]
    elif example and not choices:
        text += f" Example: {example[1]}"
    kind = {"integer": click.INT, "number": click.FLOAT}.get(row.kind, click.STRING)
    return click.Option(
        [flag],
        type=click.Choice(choices) if choices else kind,
        metavar=metavar,
        multiple=True,  # to notice a second value, which would silently replace the first
        help=text,
    )


def _name_as_option(deploy: str, setting: re.Match[str]) -> str:
    key, equals = setting.groups()
    return format_flag(key) + equals.replace("=", " ") if has_flag(deploy, key) else setting[0]


def _list_overrides(settings: Sequence[SettingRow], values: Mapping[str, Any]) -> Iterator[str]:
    """Yield ``KEY=VALUE`` for each setting whose option was given."""
    keys = set()
    for item in values["data"]:
        key, equals, _ = item.partition("=")
        if not equals:
            raise click.UsageError("--data needs a value: write --data KEY=VALUE")
        if PASSWORD_KEY.fullmatch(key):
            raise CliError(
                f"--data {key}: other users can read a command's arguments: use an SSH agent, and "
                "common_sudo_password_file or common_sudo_password_command"
            )
        keys.add(key)
    for row in settings:
        value = values[row.key]
        if value is None or value == ():
            continue
        if row.kind == "list":
            value = [name.strip() for item in value for name in item.split(",")]
        if isinstance(value, list | tuple) and not all(str(item).strip() for item in value):
            raise click.UsageError(
                f"{format_flag(row.key)} has an empty value: give it one, or leave the option out"
            )
        if keys & {row.key, *row.former} or (isinstance(value, tuple) and len(value) > 1):
            raise click.UsageError(f"{format_flag(row.key)} is given twice: give it one value")
        yield f"{row.key}={encode_data_value(value[0] if isinstance(value, tuple) else value)}"


def _format_typed_command(name: str, inventory: str) -> str:
    """Return this command, such that it selects the same cluster in another shell."""
    arguments = click.get_current_context().meta[_ARGUMENTS_AS_TYPED]
    if os.environ.get(INVENTORY_VARIABLE) == inventory and inventory not in arguments:
        arguments = ["-i", inventory, *arguments]
    return shlex.join(["strongbox", "run", name, *arguments])


def _run_pyinfra(name: str, settings: Sequence[SettingRow], /, **values: Any) -> None:
    # Without config.py, pyinfra would run the deploy without strongbox's checks.
    if not Path("config.py").is_file():
        raise CliError(WRONG_FOLDER_HINT)
    inventory = values["inventory"]
    if not Path(inventory).is_file():  # pyinfra would take it for a host's name
        raise CliError(f"inventory {inventory} does not exist: name its file with -i")
    if values.get("target") is not None:
        values[ARGUMENTS[name]] += (values["target"],)
    words = [f"./{inventory}" if inventory.startswith("-") else inventory, list_deploys()[name]]
    variables = {FULL_DIFF: "1"} if values["full_diff"] else {}
    values["diff"] |= values["full_diff"]
    words += [f"--{key}" for key in _PASSED_FLAGS if values[key]]
    words += ["-v"] * values["verbosity"]
    lists = {key: [*values[key]] for key in _PASSED_LISTS}
    for key in ("limit", "exclude"):
        lists[key] = [pattern for item in lists[key] for pattern in split_patterns(item)]
    lists["data"] += _list_overrides(settings, values)
    words += [word for key, items in lists.items() for item in items for word in (f"--{key}", item)]
    if values["print_command"]:
        click.echo(shlex.join([*map("=".join, variables.items()), "pyinfra", *words]))
        return
    variables[STARTED_BY_STRONGBOX] = "1"
    variables[TYPED_COMMAND] = _format_typed_command(name, inventory)
    # -P: as with pyinfra's own script, files in the folder do not replace installed modules.
    os.execve(
        sys.executable, [sys.executable, "-P", "-m", "pyinfra", *words], os.environ | variables
    )
