"""``strongbox ca sign``: records manual edits of the CA directory in its trust anchor."""

from __future__ import annotations

import datetime
from contextlib import suppress
from pathlib import Path

import click

from strongbox.cli.common import CliError, ask_to_confirm, inventory_option, load_cluster_for_cli
from strongbox.inventory.cluster import Cluster
from strongbox.roles.access import revocation_list
from strongbox.roles.tls import trusted_issuers
from strongbox.roles.tls.crypto_assets import find_record_problem
from strongbox.roles.tls.pki import (
    issued_client_certs,
    revoked_certificates,
    signed_directory_manifest,
    trust_anchor,
)
from strongbox.roles.tls.pki.ca_directory import CaDirectory
from strongbox.roles.tls.pki.issued_client_certs import ClientIdentity
from strongbox.roles.tls.pki.signed_directory_manifest import CaManifest
from strongbox.roles.tls.pki.trust_anchor import TrustAnchor, TrustError
from strongbox.roles.tls.pki.trusted_records import TrustedRecords


@click.command(name="sign")
@inventory_option
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option(
    "--anchor-lost",
    is_flag=True,
    help="Create a new trust anchor in place of one of which no copy is left.",
)
def ca_sign(inventory: str, yes: bool, anchor_lost: bool = False) -> None:
    """Accept changes that you made by hand in the CA directory.

    Run it after adding or removing an external root, after adding a CA to a listener's issuers,
    after removing a writer's key, after a merge conflict in the trust anchor, and once for the
    client records of an earlier release. It lists the changes to the anchor and asks for
    confirmation: whatever you confirm is trusted from then on. It never adds one of the cluster's
    own CAs to an anchor, and never lifts a revocation. To create a missing anchor, it needs the CA
    passphrase, or the right to sign in tls_ca_key_service. It refuses to while Git's history has
    the anchor. Contacts no host.

    \b
    Example:
      strongbox ca sign -i inventories/prod.py
    """
    cluster = load_cluster_for_cli(inventory)
    now = datetime.datetime.now(datetime.UTC)
    directory = CaDirectory.load(cluster.any_host.tls, cluster.name, now)
    cas, path = directory.cas, directory.anchor_path
    for name in cas.generations:
        signed_directory_manifest.reject_inconsistent_ca_stages(cas, name)
    stored = trust_anchor.read_anchor(path, skip_damage=True)
    if stored:
        for ca in cas.all_generations():
            stored.require_listed(trust_anchor.make_ca_entries(ca))
    else:
        directory.require_anchor_lost()
        if directory.has_had_anchor() and not anchor_lost:
            raise CliError(
                f"the trust anchor {path} is missing, and a new one could trust a retired CA "
                "again: find out who removed it, and restore it from a backup. Only if it is "
                f"lost and {cas.folder} is the newest copy, run `{trust_anchor.SIGN} --anchor-lost`"
            )
    entries = directory.list_entries(stored or _prove_cas_by_keys(directory))
    before = stored or TrustAnchor(path, frozenset())
    changes = [f"  + {text}" for text in before.describe_unlisted(entries)]
    kept = dict.fromkeys(entries[entry] for entry in entries if entry in before.conflicting)
    changes += [f"  + {text} (kept from a merge conflict)" for text in kept]
    changes += [f"  - {entry}" for entry in sorted(before.entries - entries.keys())]
    records = TrustedRecords(cas.folder, path)
    accepted, missing = _select_unlisted_records(directory, records), records.list_missing()
    changes += [f"  + {_describe_record(it)}" for it in accepted]
    changes += [f"  - the record of {name}" for name in missing]
    issuers = {
        file: trusted_issuers.describe_issuers(file, trusted_issuers.read_issuers_in_use(file, now))
        for file in list_issuers_files(cluster)
    }
    for file, described in issuers.items():
        listed = trusted_issuers.read_listed(path, file)
        changes += [f"  + {text}" for digest, text in described.items() if digest not in listed]
        changes += [f"  - the CA {it} in {file}" for it in sorted(listed - described.keys())]
    is_changed = bool(changes) or not records.is_complete
    if changes:
        click.echo("\n".join([f"{path}:", *changes]))
        if not (yes or ask_to_confirm("Accept these changes?")):
            raise CliError(
                "nothing was signed, as the changes were not confirmed: run again and answer y"
            )
    revoked = _list_revoked_bundles(cas.folder, accepted)
    with directory.lock():
        directory.write_anchor(entries)  # also without changes, as it removes damaged lines
        records.suspend(revoked)
        for record in accepted:
            records.accept(record)
        records.drop(missing)
        records.mark_complete()
        for file, described in issuers.items():
            trusted_issuers.write_listed(path, file, described)
    click.echo(
        f"signed: commit {path} and {cas.folder}"
        if is_changed
        else f"nothing to do: {path} lists what {cas.folder} holds"
    )


def list_issuers_files(cluster: Cluster) -> list[str]:
    """Return the files that listeners name in ``issuers``. A deploy reports a missing one."""
    listeners = cluster.kafka.client_listeners if cluster.kafka else ()
    files = {it.issuers for it in listeners if it.issuers}
    return sorted(file for file in files if Path(file).expanduser().exists())


def _select_unlisted_records(
    directory: CaDirectory, records: TrustedRecords
) -> list[ClientIdentity]:
    """Return the records that the anchor does not list, without the forged ones."""
    selected = []
    for record in issued_client_certs.load_issued_cert_records(records.folder):
        if records.is_listed(record):
            continue
        if record.certificate not in directory.cas.all_certificates() and (
            problem := find_record_problem(record, directory.cas)
        ):
            click.echo(
                f"warning: the record of {record.bundle_name} {problem}, so it stays unlisted: "
                "restore it from Git, or renew or forget that client",
                err=True,
            )
        else:
            selected.append(record)
    return selected


def _describe_record(record: ClientIdentity) -> str:
    told, end = record.told, record.certificate.not_valid_after_utc
    facts = (
        f"certificate {record.serial} until {end:%Y-%m-%d}"
        if record.has_certificate
        else "no certificate",
        f"renewed for {told.days} days" if told.days else "",
        f"for use in {told.location!r}" if told.location else "",
        "undelivered" if told.undelivered else "",
    )
    return f"the record of {record.bundle_name} ({', '.join(filter(None, facts))})"


def _list_revoked_bundles(folder: Path, records: list[ClientIdentity]) -> list[str]:
    """Return the bundles that are revoked, which an earlier release has not suspended."""
    principals = revocation_list.load(folder).principals
    entries = revoked_certificates.list_known_revocations(folder)
    return [
        it.bundle_name
        for it in records
        if it.principal in principals
        or revoked_certificates.is_certificate_revoked(it.certificate, entries)
    ]


def _prove_cas_by_keys(directory: CaDirectory) -> TrustAnchor:
    """Open the key of each CA that no valid manifest vouches for. Return the lost keys' entries."""
    cas, lost = directory.cas, set()
    for name in cas.generations:
        manifest = CaManifest(cas, name, directory.now, None)
        with suppress(TrustError):
            manifest = signed_directory_manifest.read_ca_manifest(cas, name, directory.now)
        lost |= {f"lost {ca.id}" for ca in manifest.lost_key_generations}
        unsigned = [
            ca
            for ca in manifest.trusted_generations
            if manifest.describe_unsigned_entries(
                signed_directory_manifest.make_ca_generation_entries(ca)
            )
        ]
        for ca in (*manifest.generations_that_must_sign, *unsigned):
            manifest.authenticate_generation(ca, directory.keyring)
    return TrustAnchor(directory.anchor_path, frozenset(lost))
