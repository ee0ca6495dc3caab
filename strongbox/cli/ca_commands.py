"""``strongbox ca``: creates and lists the cluster's CAs."""

from __future__ import annotations

import datetime
from pathlib import Path

import click
from rich.console import Console

from strongbox.cli.ca_chain_commands import ca_import, ca_request
from strongbox.cli.ca_policy import ca_policy
from strongbox.cli.ca_sign import ca_sign
from strongbox.cli.command_group import echo_advice
from strongbox.cli.common import (
    build_table,
    inventory_option,
    json_option,
    load_cluster_for_cli,
    print_json,
)
from strongbox.inventory.cluster import Cluster
from strongbox.pki import (
    cluster_cas,
    keystores,
    trust_anchor,
    trusted_csrs,
)
from strongbox.pki.ca_directory import CaDirectory, UnconvertedDirectoryError
from strongbox.pki.settings import TlsSettings
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.tls import trusted_issuers
from strongbox.roles.tls.keystore_diff import summarize_chain
from strongbox.workflows.ca.listener_issuers import list_issuers_files


@click.group()
def ca() -> None:
    """Create and list the cluster's certificate authorities (CAs).

    \b
    cluster    signs brokers, controllers and operators; trusted inside the cluster
    zookeeper  signs ZooKeeper servers, and brokers as their clients; not used with KRaft
    clients    signs applications and the brokers' client listeners

    Each port trusts only the CA that it needs, so an application's certificate is accepted on
    client listeners only. The CA keys are in the HSM, Vault or AWS KMS of tls_ca_key_service, or
    else in tls_ca_dir, encrypted under one passphrase. That folder can be committed. To replace a
    CA, see `strongbox help certificate-rotation`.

    \b
    Example:
      strongbox ca show
    """


ca.add_command(ca_import)
ca.add_command(ca_policy)
ca.add_command(ca_request)
ca.add_command(ca_sign)


@ca.command(name="init")
@inventory_option
@click.option(
    "--replace-lost",
    is_flag=True,
    help="Also create CAs in place of those whose certificates are lost. Existing hosts and "
    "clients do not trust them.",
)
def ca_init(inventory: str, replace_lost: bool = False) -> None:
    """Create the CAs that are missing; never overwrite one.

    The passphrase comes from tls_passphrase_file, tls_passphrase_command or the environment
    variable that tls_passphrase_env names (by default STRONGBOX_CA_PASSPHRASE). Back it up: without
    it, no certificate can be issued or renewed. With tls_ca_key_service there is no passphrase: the
    keys are created in that HSM, Vault or AWS KMS. Commit ca/ and ca-trust/ afterwards.

    \b
    Example:
      strongbox ca init
    """
    from strongbox.workflows.ca.create_cas import create_missing_cas

    cluster = load_cluster_for_cli(inventory)
    anchor = trust_anchor.locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    before = _read_ca_entries(anchor)
    try:
        cas = create_missing_cas(cluster, replace_lost)
    except cluster_cas.CaExistsError as error:
        click.echo(f"nothing to do: {error}")
        return
    _print_ca_table(cas, cluster.any_host.tls)
    if replaced := sorted(entry.split()[1] for entry in before - _read_ca_entries(anchor)):
        click.echo(
            f"note: {anchor} listed other CAs ({', '.join(replaced)}), which are now replaced. "
            "Existing hosts and clients do not trust the new ones. To undo this, delete "
            f"{cas.folder} and {anchor}, and restore both from the same commit",
            err=True,
        )


def _read_ca_entries(path: Path) -> set[str]:
    anchor = trust_anchor.read_anchor(path, skip_damage=True)
    return {entry for entry in anchor.entries if entry.startswith("ca ")} if anchor else set()


@ca.command(name="show")
@inventory_option
@json_option
@click.option(
    "--check",
    is_flag=True,
    help="Fail if the trust anchor is missing, or does not list what the CA directory and the "
    "listeners' issuers hold. A cluster that has no CAs yet passes.",
)
def ca_show(inventory: str, as_json: bool, check: bool = False) -> None:
    """List the CAs with rotation stage, days left and fingerprint.

    Needs no passphrase and contacts no host.

    \b
    Example:
      strongbox ca show
    """
    cluster = load_cluster_for_cli(inventory)
    settings = cluster.any_host.tls
    if check:
        cas = _load_checked_cas(cluster)
    else:
        cas = cluster_cas.load_cluster_cas(settings.ca_dir, cluster.name)
    if as_json:
        print_json(_describe_cas(cas, settings))
    else:
        _print_ca_table(cas, settings)


def _load_checked_cas(cluster: Cluster) -> cluster_cas.ClusterCas:
    """Return the CAs, if any, after comparing them with the trust anchor. Opens no key."""
    settings, folder = cluster.any_host.tls, cluster.ca_folder
    cas = cluster_cas.load_cluster_cas(settings.ca_dir, cluster.name, partial=True)
    # A pipeline's checkout lacks a CA directory that is kept outside the cluster's folder.
    if not folder.exists() and not folder.resolve().is_relative_to(Path.cwd()):
        click.echo(f"note: {folder} is not on this machine: nothing to compare", err=True)
        return cas
    keyring, now = (
        cluster_cas.CaKeyring.from_settings(settings),
        datetime.datetime.now(datetime.UTC),
    )
    try:
        anchor = CaDirectory(cas, keyring, now).authenticate()
    except UnconvertedDirectoryError:
        if cas.generations:
            raise
        click.echo(f"note: {folder} has no CAs yet: nothing to compare", err=True)
        return cas
    _require_listed_files(cluster, anchor.path, now)
    trusted_csrs.require_own_ca_requests(Path("ca-requests", cluster.name), cas)
    return cluster_cas.load_cluster_cas(settings.ca_dir, cluster.name)  # none may be missing


def _require_listed_files(cluster: Cluster, anchor: Path, now: datetime.datetime) -> None:
    """Compare the client records, the listeners' issuers and the CSRs with the anchor."""
    if changes := TrustedRecords(cluster.ca_folder, anchor).describe_changes():
        raise trust_anchor.TrustError("\n".join(changes))
    for file in list_issuers_files(cluster):
        cas = trusted_issuers.read_issuers_in_use(file, now)
        listed = trusted_issuers.read_listed(anchor, file)
        trusted_issuers.reject_unlisted(anchor, file, cas, listed)
    for path in trusted_csrs.require_listed_csrs(cluster.ca_folder, anchor):
        echo_advice(
            f"warning: {anchor} does not list {path}, so do not submit it: delete it, and run "
            "`strongbox run site` for a new one",
            err=True,
        )


def _describe_cas(
    cas: cluster_cas.ClusterCas, settings: TlsSettings
) -> list[dict[str, str | int | None]]:
    now = datetime.datetime.now(datetime.UTC)
    return [
        {
            "id": entry.id,
            "subject": entry.certificate.subject.rfc4514_string(),
            "stage": entry.stage.name.lower(),
            "not_after": entry.certificate.not_valid_after_utc.isoformat(),
            "days_left": (entry.certificate.not_valid_after_utc - now).days,
            "sha256": keystores.certificate_fingerprint(entry.certificate),
            "key": f"{ref.name} in {ref.describe_location(settings.ca_key_services)}"
            if (ref := entry.reference)
            else None,
            **({"chain": summarize_chain(entry.chain)} if entry.chain else {}),
        }
        for entry in cas.all_generations()
    ]


def _print_ca_table(cas: cluster_cas.ClusterCas, settings: TlsSettings) -> None:
    described = _describe_cas(cas, settings)
    rows = [
        [str(ca[key]) for key in ("subject", "stage", "days_left", "sha256")] for ca in described
    ]
    ca_table = build_table(("subject", "stage", "days left", "sha256"), rows)
    Console(highlight=False, width=140).print(ca_table)
    for item in described:
        if item["key"]:
            click.echo(f"{item['id']}: key {item['key']}")
        if "chain" in item:
            click.echo(f"{item['id']}: {item['chain']}")
