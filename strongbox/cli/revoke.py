"""``strongbox revoke``: revokes certificates, or blocks a client's principal."""

from __future__ import annotations

from collections.abc import Sequence

import click

from strongbox.cli.command_group import CliError
from strongbox.cli.common import inventory_option
from strongbox.engine.settings import OPERATOR_SUFFIX
from strongbox.operator_io.suggested_commands import (
    rewrite_commands,
)
from strongbox.pki.issued_client_certs import skipping_damaged_records


@click.command()
@inventory_option
@click.argument("name")
@click.option("--operator", is_flag=True, help="NAME was issued with --operator.")
@click.option("--host", is_flag=True, help="NAME is a host's common_hostname.")
@click.option("--connector", is_flag=True, help="NAME is a connector.")
@click.option("--superseded", is_flag=True, help="Revoke all certificates of NAME but the newest.")
@click.option(
    "--serial",
    multiple=True,
    metavar="HEX",
    help="Revoke this certificate of NAME. Decimal is recognised too.",
)
@click.option(
    "--unrecorded",
    is_flag=True,
    help="Accept a --serial that is neither recorded nor in use, or a --host or --connector "
    "of which there is no record.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Revoke a host or connector although the cluster has a server that the inventory lacks.",
)
@click.option("--dry", "--dry-run", "dry", is_flag=True, help="Only show what would be done.")
@click.option(
    "--lift", is_flag=True, help="Unblock the name: every valid credential of NAME works again."
)
@click.option(
    "--skip-hosts",
    multiple=True,
    metavar="HOST,...",
    help="Hosts that are down, and need not confirm.",
)
def revoke(
    inventory: str,
    name: str,
    operator: bool,
    dry: bool,
    lift: bool,
    skip_hosts: Sequence[str] = (),
    superseded: bool = False,
    serial: Sequence[str] = (),
    unrecorded: bool = False,
    host: bool = False,
    connector: bool = False,
    force: bool = False,
) -> None:
    """Revoke certificates, or block a client's name.

    With --superseded or --serial, brokers, controllers and Connect workers refuse those
    certificates for good, also a super user's. NAME keeps its ACLs and offsets. After a leak, run
    `strongbox clients renew NAME` first. Commit ca/ and ca-trust/.

    Without them, DENY ACLs block NAME with any credential, so its owner needs another name. ACLs do
    not stop super users. Commit ca/ and ca-trust/.

    With --host or --connector, they refuse the certificates of a removed host or a deleted
    connector. Add --superseded for one that was renewed or replaced, and is still declared. Commit
    ca-trust/. After a compromise, also see `strongbox help revocation`.

    All apply at once, on open connections too. The exit code is 1 unless every server concerned
    confirms the change, is stopped or is skipped. A rerun is safe.

    A bundle whose name or newest certificate is revoked is then renewed only by name, not by
    `strongbox clients renew --due`. Commit ca-trust/ too, which records that.

    \b
    Examples:
      strongbox revoke billing --superseded
      strongbox revoke billing
      strongbox revoke --host kafka4.example.com
    """
    skipped = ",".join(skip_hosts).replace(",", " ").split()
    click.get_current_context().with_resource(
        skipping_damaged_records(_warn, needed=name.removesuffix(OPERATOR_SUFFIX))
    )
    if host or connector:
        if lift:
            raise CliError(
                "a certificate's revocation cannot be lifted: declare the host or connector, and "
                "`strongbox run site` issues new ones"
            )
        if operator or serial or (host and connector):
            raise CliError(
                "--host and --connector exclude each other, --operator and --serial: leave one out"
            )
        from strongbox.workflows.revoke.hosts_and_connectors import revoke_host_certificates

        for line in revoke_host_certificates(
            inventory,
            name,
            is_connector=connector,
            superseded=superseded,
            unrecorded=unrecorded,
            force=force,
            dry=dry,
            skip_hosts=skipped,
        ):
            click.echo(rewrite_commands(line))
        return
    if force:
        raise CliError("--force applies to a host or connector: add --host or --connector")
    if unrecorded and not serial:
        raise CliError("--unrecorded applies to a serial number: add --serial HEX")
    if not (superseded or serial):
        _block_or_unblock_name(inventory, name, operator, dry, lift, skipped)
        return
    if lift:
        raise CliError(
            "a certificate's revocation cannot be lifted: issue another with `strongbox clients "
            "renew`, or get one from its external CA"
        )
    from strongbox.workflows.revoke.client_certificates import revoke_certificates

    principal = name.removesuffix(OPERATOR_SUFFIX) + OPERATOR_SUFFIX if operator else name
    for line in revoke_certificates(
        inventory,
        principal,
        serial,
        superseded=superseded,
        unrecorded=unrecorded,
        dry=dry,
        skip_hosts=skipped,
    ):
        click.echo(rewrite_commands(line))


def _warn(text: str) -> None:
    click.echo(f"warning: {text}", err=True)


def _block_or_unblock_name(
    inventory: str, name: str, operator: bool, dry: bool, lift: bool, skipped: Sequence[str]
) -> None:
    from strongbox.workflows.revoke import principals

    if lift:
        principal, was_revoked = principals.lift_revocation(inventory, name, operator, dry, skipped)
        if not was_revoked:
            click.echo(f"{principal} is not revoked; nothing was changed")
            return
        verb = "would no longer be" if dry else "is no longer"
        click.echo(f"{principal} {verb} revoked: all its valid credentials work again")
        if not dry:
            click.echo("commit ca/ and ca-trust/: a deploy from an older copy revokes it again")
        return
    try:
        done = principals.revoke_principal(inventory, name, operator, dry, skipped)
    except OSError as error:
        raise CliError(
            f"the revocation of {name} did not finish, so it may still have access: {error}; "
            "run the same command again, and if the error names a file, check its permissions first"
        ) from None
    verb = "would be denied" if dry else "is denied"
    scope = "everything"
    if done.unchecked:
        scope += (
            f", unless it is a super user on {', '.join(done.unchecked)}, which did not answer: "
            "run this again when all hosts are reachable"
        )
    click.echo(f"{done.principal} {verb if done.changed else 'was denied already'}: {scope}")
    if done.workers:
        click.echo(f"it {verb} at the Connect REST API of {', '.join(done.workers)}")
    if not dry:
        click.echo("commit ca/ and ca-trust/, which has the revocation list")
    for line in done.still_held:
        click.echo(rewrite_commands(line))
    click.echo("if its owner still needs access, give it new credentials:")
    for line in principals.list_credential_reissue_steps(done):
        click.echo(f"  {rewrite_commands(line)}")
