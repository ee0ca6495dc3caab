"""``strongbox custody``: manages the keys of the encrypted volumes and their local backups."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import click
from rich.console import Console

from strongbox.cli.command_group import CliError
from strongbox.cli.common import (
    build_table,
    end_with_next_steps,
    inventory_option,
    load_cluster_for_cli,
)
from strongbox.compliance.cryptoperiods import DATES_SETTING, today_utc
from strongbox.custody import age, age_identity
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.engine.settings import SettingsError
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io import git
from strongbox.operator_io.suggested_commands import (
    format_inventory_option,
)
from strongbox.workflows.custody.key_backups import (
    describe_key_backups,
    unwrap_recovery_key,
)
from strongbox.workflows.custody.key_service_policy import render_policy
from strongbox.workflows.custody.rewrap import (
    rewrap_key_backups,
)

_ACCOUNT = "arn:aws:iam::ACCOUNT:role/"


@click.group()
def custody() -> None:
    """Manage the keys of the encrypted volumes and their backups.

    Custody is key management for volumes. custody_kind selects who can unwrap their keys:

    \b
    local    holders of the age identity for one of custody_recipients
    aws-kms  principals that the key policy of custody_kms_key allows
    kmip     users that the key manager allows to use custody_kmip_key
    vault    clients that a Vault or OpenBao policy allows to use custody_vault_key

    The key backups in custody_records_dir (wrapped recovery keys and encrypted LUKS headers) open
    no volume by themselves and can be committed. See `strongbox help custody`.

    \b
    Example:
      strongbox custody show
    """


@custody.command()
@click.option(
    "-i",
    "--inventory",
    envvar="STRONGBOX_INVENTORY",
    default="",
    help="Include this inventory's existing recipients and key dates in the printed settings.",
)
@click.option(
    "--identity",
    "path",
    required=True,
    type=click.Path(path_type=Path),
    help="File to create, with mode 0600. Keep it out of version control.",
)
def init(inventory: str, path: Path) -> None:
    """Create an age identity; never overwrite one.

    Each operator who must be able to unlock volumes alone creates an identity (a private key) and
    shares only its recipient (the public key). Keep a copy off site: recovery keys are wrapped to
    the same recipients, so they do not help if every identity is lost.

    \b
    Example:
      strongbox custody init --identity ~/payments.age
    """
    path = path.expanduser()  # shells do not expand --identity=~/…
    git.refuse_tracked_secrets(Path(), [path])
    recipient = age_identity.create_age_identity(path)
    git.ignore_secrets(Path(), [path])
    existing_recipients: tuple[str, ...] = ()
    dates: dict[str, str] = {}
    if inventory:
        try:
            host = read_cluster(inventory).any_host
            existing_recipients, dates = host.custody.recipients, host.evidence.key_dates
        except SettingsError:
            click.echo(
                (
                    f"note: {inventory} has missing or invalid settings, so its recipients and "
                    "key dates are not included"
                ),
                err=True,
            )
    click.echo(f"{path}: {recipient}")
    if path.is_relative_to(Path.home()):  # each operator has a different home directory
        path = "~" / path.relative_to(Path.home())
    click.echo("in your group_data:")
    click.echo(f"  custody_recipients = {_format_recipients(existing_recipients, recipient)}")
    click.echo(f"  custody_identity_file = {json.dumps(str(path))}")
    click.echo(f"  {DATES_SETTING} = {json.dumps(dates | {recipient: str(today_utc())})}")
    if existing_recipients:
        option = format_inventory_option(inventory)
        click.echo(
            "the new identity cannot unwrap existing keys until an existing operator runs "
            f"`strongbox custody rewrap{option}` and `strongbox run rotate-volume-keys{option}`"
        )


def _format_recipients(existing: age.Recipients, added: str) -> str:
    """Return the value of custody_recipients with one more recipient, keeping any names."""
    named = age.get_named_recipients(existing)
    if not named:
        return json.dumps([*existing, added])
    holder = f"holder {len(named) + 1}"
    while holder in named:
        holder += "+"
    return json.dumps({**named, holder: added}, ensure_ascii=False)


@custody.command()
@inventory_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def show(inventory: str, as_json: bool = False) -> None:
    """List who can unwrap keys, and each volume's newest backups.

    Reads only the settings and the key backups on this machine, and unwraps no key.

    \b
    Example:
      strongbox custody show
    """
    cluster = load_cluster_for_cli(inventory)
    settings = cluster.any_host.custody
    backend = settings.create_key_wrapper()
    records = KeyBackupStore(settings.records_dir, backend)
    volumes = describe_key_backups(cluster, records)
    holders = dict(age.get_named_recipients(settings.recipients))
    if as_json:
        document = {"custody": backend.describe(), "directory": settings.records_dir}
        click.echo(json.dumps({**document, "holders": holders, "volumes": volumes}, indent=2))
        return
    states = {True: "as declared", False: "outdated: rewrap", None: ""}
    rows = [
        (
            host,
            volume,
            *("none" if epoch is None else f"epoch {epoch}" for epoch in epochs),
            states[wrapped],
        )
        for host, volume, *epochs, wrapped in map(dict.values, volumes)
    ]
    click.echo(backend.describe())
    for holder, recipient in holders.items():
        click.echo(f"  {holder}: {recipient}")
    click.echo(f"key backups in {settings.records_dir}")
    heads = ("host", "volume", "recovery key", "header backup", "wrapped")
    Console(highlight=False, width=140).print(build_table(heads, rows))


@custody.command()
@inventory_option
@click.argument("host")
@click.argument("volume")
@click.option(
    "--epoch",
    type=click.IntRange(min=1),
    default=None,
    help="Generation of the recovery key. Default: the newest.",
)
@click.option(
    "--yes-print", is_flag=True, help="Print the key even if the output is not a terminal."
)
def recover(inventory: str, host: str, volume: str, epoch: int | None, yes_print: bool) -> None:
    """Print the recovery key of a volume.

    Use it when nothing else unlocks the volume. On the host or in a rescue system, run the
    following and type the key, including its dashes:

    \b
      cryptsetup open /dev/disk/by-label/strongbox-VOLUME strongbox-VOLUME

    Anyone who sees the key can open the disk, so rotate it afterwards with
    `strongbox run rotate-volume-keys --volumes-rotate recovery`.

    \b
    Example:
      strongbox custody recover kafka1 main
    """
    cluster = load_cluster_for_cli(inventory)
    if not (sys.stdout.isatty() or yes_print):
        raise CliError(
            "the output is not a terminal, and anyone who reads the recovery key can open the "
            "volume: add --yes-print to print it anyway"
        )
    context, epoch, key = unwrap_recovery_key(cluster, host, volume, epoch)
    click.echo(f"{context}, epoch {epoch}; it opens the volume:", err=True)
    click.echo(key.reveal())


@custody.command()
@inventory_option
def rewrap(inventory: str) -> None:
    """Rewrap all key backups for the current recipients or key.

    Run it after changing the recipients, the wrapping key or custody_kind. It can be interrupted
    and repeated at any time. The wrapped keys on the hosts are renewed separately, by
    `strongbox run rotate-volume-keys`. A removed recipient may have kept keys: in that case, run
    that deploy with `--volumes-rotate all`.

    \b
    Example:
      strongbox custody rewrap
    """
    cluster = load_cluster_for_cli(inventory)
    with end_with_next_steps([Path(cluster.any_host.custody.records_dir)]):
        rewrap_key_backups(cluster)


@custody.command()
@inventory_option
@click.option(
    "--admin-role",
    default=f"{_ACCOUNT}strongbox-admin",
    show_default=True,
    help="IAM role that administers the key but cannot use it.",
)
@click.option(
    "--operator-role",
    "controller_role",
    default=f"{_ACCOUNT}strongbox-controller",
    show_default=True,
    help="IAM role of the operators who run the deploys.",
)
@click.option(
    "--host-role",
    default=f"{_ACCOUNT}strongbox-{{host}}",
    show_default=True,
    help="IAM role of each host's instance profile; {host} is replaced by the host's name.",
)
@click.option("--key", "part", flag_value="key", help="Print only the key policy.")
@click.option(
    "--operator",
    "part",
    flag_value="controller",
    help="Print only the policy of the operators' role.",
)
@click.option("--host", "only", default="", help="Print only the policy of this host's role.")
def policy(
    inventory: str, admin_role: str, controller_role: str, host_role: str, part: str, only: str
) -> None:
    """Print the minimal permissions for AWS KMS, Vault or KMIP.

    Only hosts with volumes_unlock = 'boot' get permissions. The options apply to aws-kms; ACCOUNT
    in a role is replaced by the account of the key.

    \b
    Example:
      strongbox custody policy --key >key.json
      aws kms put-key-policy --key-id ARN --policy-name default --policy file://key.json
    """
    cluster = load_cluster_for_cli(inventory)
    click.echo(
        render_policy(
            cluster,
            admin_role=admin_role,
            controller_role=controller_role,
            host_role=host_role,
            part=part,
            only=only,
        )
    )
