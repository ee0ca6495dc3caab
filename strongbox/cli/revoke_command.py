"""``strongbox revoke``: blocks a principal."""

from __future__ import annotations

from collections.abc import Sequence

import click

from strongbox.cli.common import (
    CliError,
    inventory_option,
    replace_inventory_placeholder,
)
from strongbox.roles.access.revocation_list import FILE


@click.command()
@inventory_option
@click.argument("name")
@click.option("--operator", is_flag=True, help="NAME was issued with --operator.")
@click.option("--dry", is_flag=True, help="Only show what would be done.")
@click.option("--lift", is_flag=True,
              help="Lift the revocation: every valid credential of NAME works again.")  # fmt: skip
@click.option("--skip-hosts", multiple=True, metavar="HOST,...",
              help="Hosts that are down, and need not confirm.")  # fmt: skip
def revoke(
    inventory: str, name: str, operator: bool, dry: bool, lift: bool, skip_hosts: Sequence[str] = ()
) -> None:
    """Block a principal in Kafka at once with DENY ACLs.

    Use it when the key of an application or operator is compromised. Kafka checks no CRL or OCSP,
    so the certificate stays valid; instead, NAME is denied every operation, on open connections
    too. Its owner needs a new bundle with another name.

    NAME is also added to ca/CLUSTER/revoked.txt, from which deploys restore deleted DENY ACLs.
    Commit that file.

    The change needs one reachable broker. The exit code is 1 unless every broker confirms it, is
    stopped or is skipped; for an operator, controllers and Connect workers must answer too. A
    rerun changes nothing. ACLs do not stop super users and hosts: see `strongbox help revocation`.

    \b
    Example:
      strongbox revoke -i inventories/prod.py billing
    """
    from strongbox.cli import principal_revocation

    skipped = ",".join(skip_hosts).replace(",", " ").split()
    if lift:
        principal, was_revoked = principal_revocation.lift_revocation(
            inventory, name, operator, dry, skipped
        )
        if not was_revoked:
            click.echo(f"{principal} is not revoked; nothing was changed")
            return
        verb = "would no longer be" if dry else "is no longer"
        click.echo(f"{principal} {verb} revoked: all its valid credentials work again")
        if not dry:
            click.echo(f"commit {FILE}: a deploy from an older copy revokes it again")
        return
    try:
        done = principal_revocation.revoke_principal(inventory, name, operator, dry, skipped)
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
        click.echo(f"commit the revocation list, {FILE} in the cluster's CA folder")
    click.echo("next, to give its owner new credentials:")
    for line in principal_revocation.list_credential_reissue_steps(done):
        click.echo(f"  {replace_inventory_placeholder(line)}")
