"""``strongbox custody``: manages the keys of the encrypted volumes and their local backups."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import click
from rich.console import Console

from strongbox.cli.command_group import CliError, echo_advice
from strongbox.cli.common import (
    build_table,
    end_with_next_steps,
    inventory_option,
    load_cluster_for_cli,
)
from strongbox.compliance.cryptoperiods import DATES_SETTING, today_utc
from strongbox.custody import age, age_identity, kms_policy, recovery_key_format
from strongbox.custody.key_backup_file import KeyBackupError
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.kms_policy import KmsKeyPrincipals
from strongbox.custody.new_holders import describe_new_holders
from strongbox.custody.protocol import Custody, CustodyAway, CustodyError, KeyContext
from strongbox.custody.recovery_key_format import RecoveryKeyError
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io import git
from strongbox.operator_io.suggested_commands import (
    format_inventory_option,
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
    volumes: list[dict[str, Any]] = []
    for context in _list_volume_key_contexts(cluster, records):
        recoveries = records.list_recovery_keys(context)
        headers = records.list_header_backups(context)
        volumes.append(
            {
                "host": context.host,
                "volume": context.volume,
                "recovery_key_epoch": recoveries[0].epoch if recoveries else None,
                "header_backup_epoch": headers[0].epoch if headers else None,
                "wrapped_as_declared": records.is_current(context)
                if recoveries or headers
                else None,
            }
        )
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
    settings = cluster.any_host.custody
    if not (sys.stdout.isatty() or yes_print):
        raise CliError(
            "the output is not a terminal, and anyone who reads the recovery key can open the "
            "volume: add --yes-print to print it anyway"
        )
    backend = settings.create_key_wrapper()
    context = KeyContext(cluster.name, _resolve_hostname(cluster, host), volume, "recovery")
    backups = KeyBackupStore(settings.records_dir, backend).list_recovery_keys(context)
    matches = [item for item in backups if epoch in (None, item.epoch)]
    if not matches:
        raise CliError(
            f"there is no {context} in {settings.records_dir}"
            + (f" with epoch {epoch}" if backups else "")
            + ": `strongbox custody show -i INVENTORY` lists the key backups"
        )
    try:
        key = recovery_key_format.parse_recovery_key(
            backend.unwrap(matches[0].wrapped, context).decode("ascii", "replace")
        )
    except RecoveryKeyError:
        raise CliError(
            f"the key backup of the {context} does not contain a valid recovery key: "
            f"restore {matches[0].path} from version control"
        ) from None
    click.echo(f"{context}, epoch {matches[0].epoch}; it opens the volume:", err=True)
    click.echo(key.reveal())


@custody.command()
@inventory_option
def rewrap(inventory: str) -> None:
    """Rewrap all key backups for the current recipients or key.

    Run it after changing the recipients, the wrapping key or custody_kind. It can be interrupted
    and repeated at any time. The wrapped keys on the hosts are renewed separately, by
    deploys/rotate_volume_keys.py. A removed recipient may have kept keys: in that case, run that
    deploy with `--volumes-rotate all`.

    \b
    Example:
      strongbox custody rewrap
    """
    cluster = load_cluster_for_cli(inventory)
    settings = cluster.any_host.custody
    wrapper = settings.create_key_wrapper()
    records = KeyBackupStore(settings.records_dir, wrapper)
    contexts = records.list_backed_up_volumes(cluster.name)
    wrapped = []
    for context in contexts:
        with suppress(KeyBackupError):  # reported below
            backups = (*records.list_recovery_keys(context), *records.list_header_backups(context))
            wrapped += [item.wrapped for item in backups]
    for line in describe_new_holders(wrapper, wrapped):
        echo_advice(line, err=True)
    with end_with_next_steps([Path(settings.records_dir)]):
        changed = _rewrap_volumes(records, contexts, settings.records_dir)
        labelled = sum(key.scheme == age.SCHEME and wrapper.is_current(key) for key in wrapped)
        if labelled and not _has_recipients_identity(wrapper):
            click.echo(
                f"strongbox: {labelled} key backups are labelled as current but were not checked, "
                "and anyone can change a label: run this again with the identity of a listed "
                "recipient",
                err=True,
            )
        elif not changed:
            click.echo("nothing to do: every key backup is wrapped as declared")


def _rewrap_volumes(records: KeyBackupStore, contexts: Sequence[KeyContext], folder: str) -> int:
    """Return how many key backups were rewrapped. Raise at the end if some could not be."""
    changed, failed, is_unreachable = 0, [], False
    for context in contexts:
        try:
            count = records.rewrap(context)
        except (KeyBackupError, CustodyError) as error:
            failed.append(str(error))
            if is_unreachable := isinstance(error, CustodyAway):
                break  # each further request would wait for a timeout too
            continue
        if count:
            click.echo(f"{context.host} {context.volume}: {count} key backups rewrapped")
        changed += count
    if failed:
        removal_hint = f", or delete the folders of permanently removed volumes from {folder}"
        failed.append(
            f"{changed} key backups were rewrapped; run the command again to "
            f"finish{'' if is_unreachable else removal_hint}"
        )
        raise CliError("\n".join(dict.fromkeys(failed)))
    if changed:
        click.echo(
            "strongbox: disk snapshots from before a volume's re-encryption or replacement become "
            "unreadable without the former age identity or wrapping key: keep it as long as such "
            "snapshots (see `strongbox help backup`)",
            err=True,
        )
    return changed


def _has_recipients_identity(wrapper: Custody) -> bool:
    try:
        return bool(wrapper.opened_as())
    except CustodyError:
        return False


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
    settings = cluster.any_host.custody
    boot_unlock_hosts = [
        node.volumes_host
        for node in cluster.nodes.values()
        if node.volumes.unlock == "boot" and not node.volumes.unencrypted
    ]
    if settings.kind != "aws-kms":
        text = settings.render_key_service_setup(cluster.name, boot_unlock_hosts)
        if not text:
            raise CliError(
                f"custody_kind is {settings.kind!r}: it uses no key service, so there is no policy "
                "to print"
            )
        click.echo(text)
        return
    arn = settings.kms_key
    role = partial(kms_policy.fill_account_in_role_arn, arn)
    hosts = {name: role(host_role).replace("{host}", name) for name in boot_unlock_hosts}
    principals = KmsKeyPrincipals(role(admin_role), role(controller_role), hosts)
    host_policies = {
        host: kms_policy.build_host_kms_policy(arn, cluster.name, host) for host in hosts
    }
    key = kms_policy.build_wrapping_key_policy(arn, cluster.name, principals)
    controller = kms_policy.build_operator_kms_policy(arn, cluster.name)
    document: object = {"key": key, "controller": controller, "hosts": host_policies}
    if only:
        name = _resolve_hostname(cluster, only)
        if name not in host_policies:
            raise CliError(
                f"{only} needs no IAM role, so it has no policy: only hosts with encrypted volumes "
                "and volumes_unlock = 'boot' call KMS"
            )
        document = host_policies[name]
    elif part:
        document = {"key": key, "controller": controller}[part]
    if part != "key":
        click.echo(json.dumps(document, indent=2))
        return
    click.echo(kms_policy.format_policy_json(key, "set volumes_unlock = 'boot' on fewer hosts"))


def _resolve_hostname(cluster: Cluster, host: str) -> str:
    """Return the host name of the volumes for an inventory name. Any other name, such as a removed
    host's, is unchanged.
    """
    node = cluster.nodes.get(host)
    return node.volumes_host if node else host


def _list_volume_key_contexts(cluster: Cluster, records: KeyBackupStore) -> list[KeyContext]:
    """Return the cluster, host and volume name of each LUKS volume that is declared or has key
    backups.
    """
    declared_volumes = {
        KeyContext(cluster.name, node.volumes_host, volume, "")
        for node in cluster.nodes.values()
        for volume, item in node.volumes.layout.items()
        if item.encryption == "luks"
    }
    all_volumes = declared_volumes | set(records.list_backed_up_volumes(cluster.name))
    return sorted(all_volumes, key=lambda item: (item.host, item.volume))
