"""``strongbox drift`` and ``strongbox prove``, which each run a deploy in a fixed way."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from strongbox.cli.command_group import EXIT_FINDINGS, EXIT_OK, EXIT_UNKNOWN, echo_advice
from strongbox.cli.common import InventoryFirstCommand, inventory_argument, json_option, print_json
from strongbox.cli.deploy_catalog import list_deploys
from strongbox.operator_io.suggested_commands import STARTED_BY_STRONGBOX
from strongbox.operator_io.text import count_with_noun
from strongbox.runtime.run_output_lines import format_step
from strongbox.services.dynamic_settings import UNDECLARED, UNREAD
from strongbox.workflows.drift import DriftUnknownError, dry_run_cluster, dry_run_deploy


class _DriftCommand(InventoryFirstCommand):
    """Tells whether a single argument is the inventory or the deploy."""

    def assign_arguments(self, values: dict[str, Any], named: str | None) -> None:
        first = values["inventory"]
        if first is None or values["deploy"] is not None:
            return
        is_deploy = (
            Path(first).parent.name == "deploys" or first.replace("_", "-") in list_deploys()
        )
        if is_deploy or named is not None:
            values.update(inventory=None, deploy=first)


@click.command(cls=_DriftCommand)
@inventory_argument
@click.argument("deploy", required=False)
@click.option(
    "--skip-hosts",
    multiple=True,
    metavar="HOST,...",
    help="Hosts that are down. Without drift on the others, exit with 1.",
)
@json_option
@click.option(
    "-q",
    "--quiet",
    is_flag=True,
    help="Print nothing if there is no drift and no undeclared setting.",
)
def drift(
    inventory: str, deploy: str | None, skip_hosts: Sequence[str], as_json: bool, quiet: bool
) -> None:
    """Show what a deploy would change on the hosts.

    Runs DEPLOY as a dry run and changes nothing. DEPLOY is a file or a name as for `strongbox run`.
    The default is site, access and, with Connect workers, connectors. A broker property that was
    set at run time, and is not declared, is drift.

    \b
    Exit codes:
      0  no drift: every host is as declared
      1  unknown: a host is unreachable, or the inventory or the command was refused
      2  drift: each step that would change something is listed with its hosts

    \b
    Example, as a cron job that sends mail only if something is wrong:
      0 6 * * *  cd /etc/kafka && .venv/bin/strongbox drift -q
    """
    deploys, skipped = list_deploys(), ",".join(skip_hosts)
    try:
        if deploy is None:
            drifts, dry_run_output = dry_run_cluster(inventory, deploys, skipped)
        else:
            deploy = deploys.get(deploy.replace("_", "-"), deploy)
            drifts, dry_run_output = dry_run_deploy(inventory, deploy, skipped)
    except DriftUnknownError as error:
        echo_advice(f"strongbox: could not check for drift: {error}", err=True)
        sys.exit(EXIT_UNKNOWN)
    lines = dry_run_output.splitlines(True)
    warnings = [line for line in lines if UNDECLARED in line or UNREAD in line]
    messages = "".join(warnings) if quiet else dry_run_output
    if as_json:
        click.echo(messages, err=True, nl=False)
        print_json([{"step": change.operation, "hosts": change.hosts} for change in drifts])
        sys.exit(EXIT_FINDINGS if drifts else EXIT_OK)
    if not drifts:
        click.echo(messages, err=True, nl=False)
        if not quiet:
            caveat = ", but see the dynamic settings above" if warnings else ""
            click.echo(f"in sync: every host is as declared{caveat}")
        sys.exit(EXIT_OK)
    click.echo(dry_run_output, nl=False)
    for change in drifts:
        if change.operation not in dry_run_output:  # pyinfra's own output format omits the step
            click.echo(format_step(change.operation, change.hosts, {}))
    click.echo(f"drift: {count_with_noun(len(drifts), 'step')} would change something")
    sys.exit(EXIT_FINDINGS)


@click.command(cls=InventoryFirstCommand)
@inventory_argument
@click.option(
    "--confirm", default="", help="Name of the cluster, to confirm that its brokers may crash."
)
def prove(inventory: str, confirm: str) -> None:
    """Crash brokers to test that no data leaks (staging only).

    Sends canary messages while every host captures network traffic. Then makes the brokers run out
    of memory and crash, one at a time and only when that is safe for the cluster, and tries to
    attach to them. Finally searches the disks, logs, journal, temporary files and crash files of
    every host for the canaries.

    Requires evidence_allow_crashes on all hosts. The result is part of a compliance report, and the
    exit codes are those of `strongbox run verify`.

    \b
    Example:
      strongbox prove -i inventories/staging.py --confirm staging
    """
    argv = [inventory, "deploys/prove.py", "--data", f"evidence_prove={confirm}"]
    # As `strongbox run` does: a child would go on crashing brokers after a SIGTERM.
    os.environ[STARTED_BY_STRONGBOX] = "1"
    os.execv(sys.executable, [sys.executable, "-m", "pyinfra", "-y", *argv])
