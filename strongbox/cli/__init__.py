"""The ``strongbox`` command line: registers all subcommands, and defines the smaller ones."""

from __future__ import annotations

import datetime
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence

import click
from rich.console import Console

from strongbox import version
from strongbox.cli import drift_check, manual_search
from strongbox.cli.access_listing import access
from strongbox.cli.adopt_inspection import adopt
from strongbox.cli.audit_search_and_verify import audit
from strongbox.cli.ca_policy import ca_policy
from strongbox.cli.ca_sign_manifest import ca_sign
from strongbox.cli.certs_list_and_revoke import certs as certs_command
from strongbox.cli.certs_list_and_revoke import revoke
from strongbox.cli.client import client
from strongbox.cli.common import (
    EXIT_FINDINGS,
    EXIT_OK,
    EXIT_UNKNOWN,
    CliError,
    CliGroup,
    InventoryFirstCommand,
    build_table,
    inventory_option,
    load_cluster_for_cli,
)
from strongbox.cli.connectors import connectors
from strongbox.cli.custody import custody as custody_commands
from strongbox.cli.evidence_period_summary import evidence as evidence_command
from strongbox.cli.manual import show_manual
from strongbox.cli.messages import messages as messages_commands
from strongbox.cli.metrics import metrics
from strongbox.cli.mirror_setup import mirror
from strongbox.cli.new_project import new
from strongbox.cli.status import status
from strongbox.operator_io.text import count_with_noun
from strongbox.protocol.operator_attribution import set_operator_deploy_tag
from strongbox.roles.tls.pki import ca_lifecycle, ca_passphrase, cluster_cas, keystores
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.settings import TlsSettings
from strongbox.runtime.core_dump_and_env_protection import disable_core_dumps
from strongbox.runtime.run_output_lines import format_step


def _print_version(context: click.Context, _: click.Parameter, asked: bool) -> None:
    if asked:
        click.echo(f"strongbox, version {version.get_running_version()}")
        context.exit()


@click.group(
    cls=CliGroup, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100}
)
@click.option(
    "--version", is_flag=True, is_eager=True, expose_value=False, callback=_print_version,
    help="Show the version and exit.",
)  # fmt: skip
def main() -> None:
    """Manage the CAs, client certificates, disk keys and compliance checks of a Kafka cluster.

    Deploys change the hosts and are run with pyinfra; this command does everything else. Run both
    in the cluster's folder. `strongbox help` lists the pages of the manual, and `strongbox
    commands` lists the deploys too.

    \b
    Example, a new cluster from start to finish:
      strongbox new payments                            # create the cluster's folder
      strongbox custody init --identity ~/payments.age  # create a key for the volumes
      strongbox ca init -i INVENTORY                    # create the CAs
      pyinfra INVENTORY deploys/site.py                 # install the cluster
      strongbox client -i INVENTORY admin --operator    # issue an operator's bundle
      strongbox client -i INVENTORY billing             # issue an application's bundle
      pyinfra INVENTORY deploys/access.py               # apply topics, ACLs and quotas
      pyinfra INVENTORY deploys/verify.py               # write a compliance report
    """
    disable_core_dumps()
    context = click.get_current_context()
    context.with_resource(set_operator_deploy_tag(context.invoked_subcommand or ""))


for _command in (new, show_manual, access, adopt, audit, certs_command, client, connectors,
                 revoke, custody_commands, evidence_command, messages_commands, metrics,
                 mirror, status):  # fmt: skip
    main.add_command(_command)


@main.command(cls=InventoryFirstCommand)
@click.argument("inventory")
@click.argument("deploy")
@click.option("-q", "--quiet", is_flag=True, help="Print nothing if there is no drift.")
def drift(inventory: str, deploy: str, quiet: bool) -> None:
    """Show what a deploy would change on the hosts.

    Runs DEPLOY as a dry run and changes nothing. INVENTORY can also be given with -i.

    \b
    Exit codes:
      0  no drift: every host is as declared
      1  unknown: a host is unreachable, or the inventory or the command was refused
      2  drift: each step that would change something is listed with its hosts

    \b
    Example, as a cron job that sends mail only if something is wrong:
      0 6 * * *  cd /etc/kafka && .venv/bin/strongbox drift inventories/prod.py deploys/site.py -q
    """
    try:
        drifts, dry_run_output = drift_check.dry_run_deploy(inventory, deploy)
    except drift_check.DriftUnknownError as error:
        click.echo(f"strongbox: could not check for drift: {error}", err=True)
        sys.exit(EXIT_UNKNOWN)
    if not drifts:
        if not quiet:
            click.echo(dry_run_output, err=True, nl=False)
            click.echo("in sync: every host is as declared")
        sys.exit(EXIT_OK)
    click.echo(dry_run_output, nl=False)
    for change in drifts:
        if change.operation not in dry_run_output:  # pyinfra's own output format omits the step
            click.echo(format_step(change.operation, change.hosts, {}))
    click.echo(f"drift: {count_with_noun(len(drifts), 'step')} would change something")
    sys.exit(EXIT_FINDINGS)


@main.command(cls=InventoryFirstCommand)
@click.argument("inventory")
@click.option("--confirm", default="",
              help="Name of the cluster, to confirm that its brokers may crash.")  # fmt: skip
def prove(inventory: str, confirm: str) -> None:
    """Crash brokers to test that no data leaks (staging only).

    Sends canary messages while every host captures network traffic. Then makes the brokers run out
    of memory and crash, one at a time and only when that is safe for the cluster, and tries to
    attach to them. Finally searches the disks, logs, journal, temporary files and crash files of
    every host for the canaries.

    Requires evidence_allow_crashes on all hosts. The result is part of a compliance report, and the
    exit codes are those of deploys/verify.py. INVENTORY can also be given with -i.

    \b
    Example:
      strongbox prove inventories/staging.py --confirm staging
    """
    argv = [inventory, "deploys/prove.py", "--data", f"evidence_prove={confirm}"]
    sys.exit(subprocess.run([sys.executable, "-m", "pyinfra", "-y", *argv], check=False).returncode)


_search_words_argument = click.argument("words", nargs=-1, metavar="[WORD]...")


@main.command()
@click.option("--markdown", is_flag=True, help="Print the page docs/settings.md.")
@_search_words_argument
def settings(markdown: bool, words: Sequence[str]) -> None:
    """List or search the settings of inventories and group_data.

    With the name of a setting, shows that setting and its nested keys. With other words, shows the
    settings whose name, former name, values or description contain every WORD, ignoring case.

    \b
    Examples:
      strongbox settings acl
      strongbox settings kafka_listeners
    """
    from strongbox.cli import reference_pages

    if markdown:
        _print_markdown_page(reference_pages.render_settings_page, words)
        return
    rows = [item for row in reference_pages.list_setting_rows() for item in row.flatten()]
    exact_matches = [
        item for row in rows if row.has_name(" ".join(words)) for item in row.flatten()
    ]
    matches = exact_matches or sorted(
        manual_search.filter_by_words(rows, words, lambda row: row.search_text),
        key=lambda row: (
            not any(manual_search.compile_search_pattern(word).search(row.key) for word in words)
        ),
    )
    if not matches:
        raise _no_match_error("setting", words)
    width = min(shutil.get_terminal_size().columns, 100)
    click.echo(
        "\n\n".join(
            [
                count_with_noun(len(matches), "setting"),
                *(row.format_for_terminal(width) for row in matches),
            ]
        )
    )


@main.command()
@click.option("--markdown", is_flag=True, help="Print the page docs/commands.md.")
@_search_words_argument
def commands(markdown: bool, words: Sequence[str]) -> None:
    """List or search all commands and deploys.

    With words, shows those whose help contains every WORD, ignoring case. `strongbox help commands`
    shows the full reference.

    \b
    Example:
      strongbox commands rollback
    """
    from strongbox.cli import command_reference

    if markdown:
        _print_markdown_page(lambda: command_reference.render_commands_page(main), words)
        return
    entries = [
        *command_reference.list_deploy_help(),
        *command_reference.list_command_help(main)[1:],
    ]
    matches = manual_search.filter_by_words(entries, words, lambda entry: entry.search_text)
    if not matches:
        raise _no_match_error("command", words)
    Console().print(
        build_table(
            ("command", "purpose"), ((command.name, command.summary) for command in matches)
        )
    )


def _print_markdown_page(page: Callable[[], str], words: Sequence[str]) -> None:
    if words:
        raise CliError("--markdown prints the whole page: leave out the search words")
    click.echo(page(), nl=False)


def _no_match_error(kind: str, words: Sequence[str]) -> CliError:
    return CliError(
        f"no {kind} matches {' and '.join(words)}: run the command without words to list all"
    )


def _print_matching_rows(
    markdown: bool,
    page: Callable[[], str],
    heads: Sequence[str],
    rows: Sequence[Sequence[str]],
    words: Sequence[str],
) -> None:
    """Print a table of the `rows` that match the search `words`, or the whole page if `markdown` is
    set.
    """
    if markdown:
        _print_markdown_page(page, words)
        return
    matches = [row for row in rows if words == (row[0],)] or manual_search.filter_by_words(
        rows, words, " ".join
    )
    if not matches:
        raise _no_match_error(heads[0], words)
    Console().print(build_table(heads, matches))


@main.command()
@click.option("--markdown", is_flag=True, help="Print the table of checks in docs/verify.md.")
@_search_words_argument
def claims(markdown: bool, words: Sequence[str]) -> None:
    """List or search the checks of deploys/verify.py.

    Shows each check with its claim and the compliance requirements that it is evidence of. With
    words, shows the checks that contain every WORD, ignoring case.

    \b
    Example:
      strongbox claims swap
    """
    from strongbox.cli import reference_pages
    from strongbox.wiring import verification_inputs

    rows = [
        (check.id, check.claim, ", ".join(check.serves))
        for check in verification_inputs.list_all_checks()
    ]
    _print_matching_rows(
        markdown,
        reference_pages.render_checks_table,
        ("check", "claim", "evidence of"),
        rows,
        words,
    )


@main.command()
@click.option("--markdown", is_flag=True, help="Print the page docs/refusals.md.")
@_search_words_argument
def refusals(markdown: bool, words: Sequence[str]) -> None:
    """List or search the reasons why a disk is refused.

    Shows each message with its fix. With words, shows the messages that contain every WORD,
    ignoring case.

    \b
    Example:
      strongbox refusals mounted
    """
    from strongbox.cli import reference_pages

    rows = [
        (problem, remedy or "declare another disk, or confirm that it may be wiped")
        for _, problem, remedy in reference_pages.list_disk_refusal_reasons()
    ]
    _print_matching_rows(
        markdown, reference_pages.render_disk_refusals_page, ("problem", "remedy"), rows, words
    )


@main.group()
def ca() -> None:
    """Create and list the cluster's certificate authorities (CAs).

    \b
    cluster    signs brokers, controllers and operators; trusted inside the cluster
    zookeeper  signs ZooKeeper servers, and brokers as their clients; not used with KRaft
    clients    signs applications and the brokers' client listeners

    Each port trusts only the CA that it needs, so an application's certificate is accepted on
    client listeners only. The CA keys are stored in tls_ca_dir on this machine, encrypted with age
    under one passphrase (scrypt), so the files can be committed and backed up. To replace a CA, see
    `strongbox help rotation`.

    \b
    Example:
      strongbox ca show -i inventories/prod.py
    """


ca.add_command(ca_policy)
ca.add_command(ca_sign)


@ca.command(name="init")
@inventory_option
def ca_init(inventory: str) -> None:
    """Create the CAs that are missing; never overwrite one.

    The passphrase comes from tls_passphrase_file, tls_passphrase_command or the environment
    variable that tls_passphrase_env names (by default STRONGBOX_CA_PASSPHRASE). Back it up: without
    it, no certificate can be issued or renewed. With tls_ca_key_service there is no passphrase: the
    keys are created in that HSM, Vault or AWS KMS. Commit the CA directory afterwards.

    \b
    Example:
      strongbox ca init -i inventories/prod.py
    """
    cluster = load_cluster_for_cli(inventory)
    settings = cluster.any_host.tls
    keyring = cluster_cas.CaKeyring.from_settings(settings)
    if not keyring.service:
        ca_passphrase.require_strong_passphrase(keyring.get_passphrase())
    try:
        authorities = ca_lifecycle.create_initial_cas(
            settings.authority_dir,
            cluster.name,
            keyring,
            datetime.datetime.now(datetime.UTC),
            days=settings.authority_days,
            key_type=settings.key_type,
            names=[name for name in CaName if name is not CaName.ZOOKEEPER or cluster.zookeepers],
        )
    except cluster_cas.CaExistsError as error:
        click.echo(f"nothing to do: {error}")
        return
    _print_ca_table(authorities, settings)


@ca.command(name="show")
@inventory_option
def ca_show(inventory: str) -> None:
    """List the CAs with rotation stage, days left and fingerprint.

    Needs no passphrase and contacts no host.

    \b
    Example:
      strongbox ca show -i inventories/prod.py
    """
    cluster = load_cluster_for_cli(inventory)
    settings = cluster.any_host.tls
    _print_ca_table(cluster_cas.load_cluster_cas(settings.authority_dir, cluster.name), settings)


def _print_ca_table(authorities: cluster_cas.ClusterCas, settings: TlsSettings) -> None:
    now = datetime.datetime.now(datetime.UTC)
    rows = [
        (
            entry.certificate.subject.rfc4514_string(),
            entry.stage.name.lower(),
            str((entry.certificate.not_valid_after_utc - now).days),
            keystores.certificate_fingerprint(entry.certificate),
        )
        for entry in authorities.all_generations()
    ]
    ca_table = build_table(("subject", "stage", "days left", "sha256"), rows)
    Console(highlight=False, width=140).print(ca_table)
    for entry in authorities.all_generations():
        if ref := entry.reference:
            click.echo(
                f"{entry.id}: key {ref.name} in {ref.describe_location(settings.ca_key_services)}"
            )
