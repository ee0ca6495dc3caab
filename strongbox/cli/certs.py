"""``strongbox certs``: lists when certificates expire."""

from __future__ import annotations

import datetime
import sys
from pathlib import Path

import click
from rich.console import Console

from strongbox.cli.command_group import (
    EXIT_FINDINGS,
    EXIT_OK,
    EXIT_UNKNOWN,
    CliError,
)
from strongbox.cli.common import InventoryFirstCommand, inventory_argument, json_option
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.suggested_commands import (
    rewrite_commands,
)


@click.command(cls=InventoryFirstCommand)
@inventory_argument
@json_option
@click.option(
    "--prometheus",
    metavar="FILE",
    default=None,
    type=click.Path(path_type=Path, dir_okay=False),
    help="Also write metrics to FILE, for node_exporter's textfile collector.",
)
@click.option("-q", "--quiet", is_flag=True, help="Print nothing if nothing needs attention.")
def certs(inventory: str, as_json: bool, prometheus: Path | None, quiet: bool) -> None:
    """List all certificates and the days until they expire.

    Changes nothing and needs no passphrase. INVENTORY can also be given with -i. The kinds are:

    \b
    store      a certificate in a keystore on a host
    port       the certificate that a port presents
    authority  a CA on this machine that is still trusted
    identity   a client certificate issued with `strongbox clients`
    in use     a certificate with which a client has connected in the last day

    \b
    Exit codes:
      0  nothing needs attention
      1  unknown: a host is locked, a host or port did not answer, or the inventory was refused
      2  a certificate must be renewed, a client uses a superseded or expiring one, or a port
         presents another one than its keystore has; takes precedence over 1

    \b
    Example, as a cron job that sends mail only if something needs attention:
      0 7 * * *  cd /etc/kafka-strongbox && .venv/bin/strongbox certs -q
    """
    from strongbox.workflows.certs import certificate_listing, expiry_formats

    try:
        overview = certificate_listing.collect_certificates(
            inventory, datetime.datetime.now(datetime.UTC)
        )
    except OperatorError as error:
        raise CliError(f"could not check certificates: {error}") from None
    if prometheus:
        try:
            expiry_formats.write_metrics_file(
                prometheus, expiry_formats.format_certificate_metrics(overview)
            )
        except OSError as error:
            raise CliError(
                f"{prometheus}: {error.strerror}: give --prometheus a file in a writable directory"
            ) from None
    code = (
        EXIT_FINDINGS
        if overview.entries_with_problems or any(item.problem for item in overview.in_use)
        else EXIT_UNKNOWN
        if overview.unknown
        else EXIT_OK
    )
    if as_json:
        click.echo(expiry_formats.format_overview_json(overview))
    elif code != EXIT_OK or not quiet:
        # No markup: the name of an external CA can contain any character.
        console = Console(
            highlight=False,
            markup=False,
            emoji=False,
            soft_wrap=True,
            width=None if sys.stdout.isatty() else 160,  # for example in cron mail
        )
        console.print(expiry_formats.build_certificate_table(overview))
        for line in expiry_formats.format_certificates_in_use(overview):
            console.print(rewrite_commands(line))
        for remedy in expiry_formats.list_certificate_fixes(overview):
            console.print(f"to do: {rewrite_commands(remedy)}")
    for host, reason in overview.unknown.items():
        line = f"strongbox: could not check certificates: {host}: {reason}"
        click.echo(rewrite_commands(line), err=True)
    sys.exit(code)
