"""``strongbox new``: creates the folder that holds a cluster's inventory, settings and deploys."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from strongbox.cli.command_group import CliError
from strongbox.engine.settings import validate_principal_name
from strongbox.inventory.secret_files import list_secret_paths, list_shared_paths
from strongbox.operator_io import git
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.kafka.restart_safety import NO_REDUNDANCY
from strongbox.workflows.new import declaration, folder_template
from strongbox.workflows.new.create_cluster import create_cluster
from strongbox.workflows.new.dialog import Dialog, parse_by_host, parse_targets
from strongbox.workflows.new.git_attributes import protect_line_endings
from strongbox.workflows.new.pipelines import PIPELINES, describe_pipeline_problems, write_pipeline

_FILE = click.Path(dir_okay=False, path_type=Path)
_READINESS = "afterwards, `strongbox readiness` lists what the cluster lacks for production"
_WEAKER = ("volumes_unencrypted", "hardening_kernel_unprotected",
           "kafka_allow_acks_from_one_replica")  # fmt: skip


def validate_application(_: click.Context, __: click.Parameter, name: str | None) -> str | None:
    try:
        return name if name is None else validate_principal_name(name)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


@click.command()
@click.argument("name")
@click.argument("hosts", nargs=-1, metavar="[[USER@]HOST[:PORT]]...")
@click.option(
    "--hosts",
    "host_count",
    type=click.Choice(declaration.HOST_COUNTS),
    help="1 or 3 hosts with a controller and a broker each, or 3 controllers and 3 brokers. One "
    "host has no redundancy. Default: as many as are named, or else 6.",
)
@click.option(
    "--application",
    metavar="NAME",
    callback=validate_application,
    help="Declare a topic NAME, which the application NAME may write and read.",
)
@click.option(
    "--zookeeper",
    is_flag=True,
    help="Use Kafka 3.9 with ZooKeeper instead of Kafka 4.4 with KRaft.",
)
@click.option(
    "--controllers",
    metavar="HOST,...",
    help="The KRaft controllers or ZooKeeper servers. The other hosts are brokers; if you name "
    "all, each runs both. "
    "Default: the hosts that are named so; or else the first 3 of 3, 6 or more; or the first.",
)
@click.option(
    "--disks",
    multiple=True,
    metavar="HOST=DISK,...",
    help="The disks that the first run formats, such as kafka1=sdb,sdc. The first is the "
    "volume main. Repeat it for each host.",
)
@click.option(
    "--known-hosts",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Trust the host keys in this file, and copy it into the folder. Default: the "
    "known_hosts of your SSH configuration.",
)
@click.option(
    "--fingerprint",
    "fingerprints",
    multiple=True,
    metavar="HOST=SHA256:...",
    help="Add the host's key to known_hosts if it has this fingerprint. Can be repeated.",
)
@click.option(
    "--dns-name",
    "dns_names",
    multiple=True,
    metavar="HOST=NAME",
    help="The host's name for clients and other hosts. Default: its full SSH name, or "
    "else its `hostname -f`, unless the hosts resolve only a shorter one. Can be repeated.",
)
@click.option(
    "--address",
    "addresses",
    multiple=True,
    metavar="HOST=ADDRESS",
    help="The host's IP address for its certificates and `strongbox ports`. Default: the one that "
    "the other hosts resolve its name to. Can be repeated.",
)
@click.option(
    "--rack",
    "racks",
    multiple=True,
    metavar="HOST=RACK",
    help="A broker's rack or zone. Repeat it for each broker. Default: none.",
)
@click.option(
    "--archive",
    metavar="FILE|URL",
    help="Kafka's archive, as a file or an https URL. Default: download it from Apache.",
)
@click.option(
    "--sha512",
    metavar="DIGEST|FILE",
    help="The archive's digest. Default: the .sha512 file beside a local archive, or the "
    "digest that strongbox has for that release.",
)
@click.option(
    "--identity",
    type=_FILE,
    help="The age identity that unlocks the volumes; created if it is missing. Default: "
    "~/.config/strongbox/NAME.age.",
)
@click.option(
    "--passphrase-file",
    type=_FILE,
    help="The passphrase of the CA keys; created if it is missing. Default: "
    "$STRONGBOX_CA_PASSPHRASE if set, or else ~/.config/strongbox/NAME.passphrase.",
)
@click.option(
    "--weaker",
    multiple=True,
    type=click.Choice(_WEAKER),
    metavar="SETTING",
    help=f"For tests: accept a setting if the hosts need it: {', '.join(_WEAKER)}. Can "
    "be repeated.",
)
@click.option(
    "--ci",
    type=click.Choice([*PIPELINES]),
    help="Add a pipeline that validates, deploys, renews and verifies; also to an existing folder. "
    "See `strongbox help ci`.",
)
@click.option("--no-input", is_flag=True, help="Ask nothing, even on a terminal.")
@click.option(
    "--on",
    "place",
    type=click.Choice([*folder_template.EXAMPLES]),
    default="premises",
    show_default=True,
    help="Without hosts: selects the example inventory.",
)
@click.pass_context
def new(
    context: click.Context,
    /,
    name: str,
    hosts: Sequence[str],
    host_count: str | None,
    place: str,
    ci: str | None,
    **options: Any,
) -> None:
    """Create the folder for a new cluster.

    The folder NAME, which may be `.`, gives the cluster its name. Keep it in version control.

    With hosts, the command reads their names, addresses and disks over SSH, writes the inventory,
    gets Kafka's archive, and creates the age identity and the CAs. It changes no host. You confirm
    unknown host keys and choose the disks: on a terminal it asks, and otherwise it needs options.

    Without hosts, the folder gets an example inventory to fill in. In an existing cluster's folder,
    `strongbox new .` adds missing files, and the rules for secrets that .gitignore lacks.

    \b
    Examples:
      strongbox new payments controller1 kafka1 kafka2 kafka3 --application orders
      strongbox new payments a b --archive kafka_2.13-4.4.0.tgz --disks a=sdb --disks b=sdb,sdc
      strongbox new payments zk1 zk2 zk3 kafka1 kafka2 kafka3 --zookeeper
      strongbox new trial my-vm
      strongbox new payments --hosts 3
      strongbox new payments --on aws
      strongbox new . --ci github
    """
    folder = Path(name).resolve()
    count = int(host_count) if host_count else None
    if not hosts:
        _reject_options_that_need_hosts(context, name, count, options)
    _reject_conflicting_layout(hosts, count, platform=place, controllers=options["controllers"])
    try:
        missing_rules = _check_git(folder)
        is_update = not hosts and not count and folder_template.has_cluster(folder)
        has_new_attributes = is_update and protect_line_endings(folder)
        if has_new_attributes:
            click.echo("added to .gitattributes: rules that keep line endings")
        if hosts:
            _create_with_hosts(folder, hosts, count, options)
        else:
            has_other_changes = bool(ci or missing_rules or has_new_attributes)
            _create_with_examples(folder, name, place, count, has_other_changes=has_other_changes)
        if not is_update:
            protect_line_endings(folder)
        if missing_rules:
            _add_ignore_rules(folder, missing_rules)
        if ci:
            click.echo("\n".join(write_pipeline(folder, ci)))
            click.echo("to set up its runner and secrets, see `strongbox help ci`")
        _warn_of_folder_problems(folder)
    except OSError as error:
        raise CliError(
            f"{error.filename or folder}: {error.strerror}: choose another name, or another folder "
            "to run this in"
        ) from None


def _reject_options_that_need_hosts(
    context: click.Context, name: str, count: int | None, options: Mapping[str, Any]
) -> None:
    for option in context.command.params:
        if option.name not in options or option.name == "no_input":
            continue
        if context.get_parameter_source(option.name) is ParameterSource.COMMANDLINE:
            flag = option.opts[0]
            example = _format_example(name, count, flag, options[option.name])
            raise click.UsageError(
                f"{flag} needs hosts that SSH can reach: name them, as in "
                f"`strongbox new {example}`, or leave it out for an example inventory"
            )


def _format_example(name: str, count: int | None, flag: str, value: object) -> str:
    """Return the arguments of `strongbox new` with one option, and placeholders for the hosts."""
    numbered = [f"HOST{number}" for number in range(1, (count or 3) + 1)]
    hosts = ["HOST"] if count == 1 else numbered
    words = [name, *hosts, flag]
    if isinstance(value, tuple):  # the option can be repeated
        words.append(str(value[0]))
    elif value is not True:
        words.append(str(value))
    return shlex.join(words)


def _reject_conflicting_layout(
    hosts: Sequence[str], count: int | None, *, platform: str, controllers: str | None
) -> None:
    if (hosts or count) and platform != "premises":
        raise click.UsageError(f"--on {platform} finds the hosts by itself: leave one of them out")
    if hosts and count and count != len(hosts):
        raise click.UsageError(f"--hosts {count} with {len(hosts)} named: leave --hosts out")
    if count in (1, 3) and controllers is not None:
        raise click.UsageError(
            f"--hosts {count} makes every host a controller: leave out --controllers"
        )


def _add_ignore_rules(folder: Path, rules: list[str]) -> None:
    git.append_rules(folder / git.IGNORE_FILE, rules)
    added = " ".join(rule for rule in rules if not rule.startswith("#"))
    click.echo(f"added to {git.IGNORE_FILE}: {added}")


def _warn_of_folder_problems(folder: Path) -> None:
    """Report what would keep colleagues or a pipeline from using the folder."""
    for problem in describe_pipeline_problems(folder):
        click.echo(f"warning: {problem}", err=True)
    git.warn_of_ignored_files(folder, list_shared_paths(folder), is_new=True)
    if not folder_template.names_a_package(folder):
        click.echo(
            "note: requirements.txt names no package, so colleagues and pipelines cannot "
            "install strongbox from it: add its wheel or git+URL@COMMIT (see "
            "`strongbox help upgrade-strongbox`)",
            err=True,
        )


def _check_git(folder: Path) -> list[str]:
    """Return the rules that .gitignore lacks. If they cannot help, refuse only a new cluster."""
    is_existing, file = folder_template.has_cluster(folder), folder / git.IGNORE_FILE
    git.refuse_tracked_secrets(folder, list_secret_paths(folder), only_warn=is_existing)
    try:
        rules = folder_template.list_missing_ignore_rules(folder)
        if rules and not os.access(file, os.W_OK):
            raise OperatorError(f"{file} lacks rules for secrets: make it writable")
    except OperatorError as error:
        if not is_existing:
            raise
        click.echo(f"warning: {error}", err=True)
        git.ignore_secrets(folder, list_secret_paths(folder))
        return []
    return rules


def _create_with_hosts(
    folder: Path, hosts: Sequence[str], count: int | None, options: dict[str, Any]
) -> None:
    targets = parse_targets(hosts)
    dialog = Dialog(
        can_ask=not options.pop("no_input") and sys.stdin.isatty() and sys.stdout.isatty(),
        host_count=count,
        controllers=options.pop("controllers"),
        fingerprints=parse_by_host(targets, options.pop("fingerprints"), "--fingerprint"),
        dns_names=parse_by_host(targets, options.pop("dns_names"), "--dns-name"),
        disks=parse_by_host(targets, options.pop("disks"), "--disks"),
        weaker=options.pop("weaker"),
        addresses=parse_by_host(targets, options.pop("addresses"), "--address"),
        racks=parse_by_host(targets, options.pop("racks"), "--rack"),
        uses_zookeeper=options.pop("zookeeper"),
    )
    create_cluster(folder, targets, dialog, **options)


def _create_with_examples(
    folder: Path, name: str, platform: str, count: int | None, *, has_other_changes: bool
) -> None:
    existed = folder.exists()
    if count and any(folder.glob("inventories/*.py")):
        raise CliError(
            f"{folder} already has an inventory: leave --hosts out, and see "
            "`strongbox help scaling` to add hosts"
        )
    shared = declaration.make_example_hosts(count) if count in (1, 3) else []
    replaced = declaration.render_host_files(folder.name, shared) if shared else {}
    added = folder_template.write(folder, platform, replaced)
    if count == 1:
        click.echo(f"note: {NO_REDUNDANCY}")
    if not folder_template.has_current_lock(folder):
        click.echo(
            f"{folder_template.LOCK} is not this version's, and is kept: see "
            "`strongbox help upgrade-strongbox`",
            err=True,
        )
    if not added and has_other_changes:
        return
    each = len(shared) or 3
    layout = declaration.describe_layout(each, each, count or 6)
    layout = "EC2 instances that it finds by their tags" if platform == "aws" else layout
    if not added:
        click.echo(f"nothing to do: {folder.name} has every file")
    elif existed:
        click.echo("\n".join(["added:", *(f"  {path.relative_to(folder)}" for path in added)]))
        if folder / f"inventories/{folder.name}.py" in added:
            click.echo(f"the example inventory has {layout}\n{_READINESS}")
    else:
        files = len(added) + 1  # .gitattributes is written next
        click.echo(
            f"{name}: {files} files; the example inventory has {layout}; what to do next is "
            f"in {name}/README.md\n{_READINESS}"
        )
