"""``strongbox ca sign``: records manual edits of the CA directory in its trust anchor."""

from __future__ import annotations

import datetime
from collections.abc import Mapping, Sequence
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
      strongbox ca sign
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
        _require_new_anchor_allowed(directory, is_loss_confirmed=anchor_lost)

    # Compare the anchor with the CA directory, the client records and the listeners' issuers.
    entries = directory.list_entries(stored or _prove_cas_by_keys(directory))
    changes = _describe_entry_changes(stored or TrustAnchor(path, frozenset()), entries)
    records = TrustedRecords(cas.folder, path)
    accepted = _select_unlisted_records(directory, records)
    missing = records.list_missing()
    changes += [f"  + {_describe_record(record)}" for record in accepted]
    changes += [f"  - the record of {name}" for name in missing]
    issuers = _read_issuers(cluster, now)
    changes += _describe_issuer_changes(path, issuers)
    is_changed = bool(changes) or not records.is_complete
    if changes:
        _confirm_changes(path, changes, yes=yes)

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
    if is_changed:
        click.echo(f"signed: commit {path} and {cas.folder}")
    else:
        click.echo(f"nothing to do: {path} lists what {cas.folder} holds")


def _require_new_anchor_allowed(directory: CaDirectory, *, is_loss_confirmed: bool) -> None:
    """Refuse to create an anchor in place of one that could be restored."""
    directory.require_anchor_lost()
    if directory.has_had_anchor() and not is_loss_confirmed:
        raise CliError(
            f"the trust anchor {directory.anchor_path} is missing, and a new one could trust a "
            "retired CA again: find out who removed it, and restore it from a backup. Only if it "
            f"is lost and {directory.cas.folder} is the newest copy, run "
            f"`{trust_anchor.SIGN} --anchor-lost`"
        )


def _describe_entry_changes(anchor: TrustAnchor, entries: Mapping[str, str]) -> list[str]:
    """Return a line for each difference between the anchor and the entries that it will get."""
    added = [f"  + {text}" for text in anchor.describe_unlisted(entries)]
    conflicting = dict.fromkeys(entries[entry] for entry in entries if entry in anchor.conflicting)
    kept = [f"  + {text} (kept from a merge conflict)" for text in conflicting]
    removed = [f"  - {entry}" for entry in sorted(anchor.entries - entries.keys())]
    return [*added, *kept, *removed]


def _read_issuers(cluster: Cluster, now: datetime.datetime) -> dict[str, dict[str, str]]:
    """Return a description of each CA in the listeners' ``issuers``, by file and digest."""
    issuers = {}
    for file in list_issuers_files(cluster):
        certificates = trusted_issuers.read_issuers_in_use(file, now)
        issuers[file] = trusted_issuers.describe_issuers(file, certificates)
    return issuers


def _describe_issuer_changes(anchor_path: Path, issuers: Mapping[str, dict[str, str]]) -> list[str]:
    changes = []
    for file, described in issuers.items():
        listed = trusted_issuers.read_listed(anchor_path, file)
        changes += [f"  + {text}" for digest, text in described.items() if digest not in listed]
        changes += [
            f"  - the CA {digest} in {file}" for digest in sorted(listed - described.keys())
        ]
    return changes


def _confirm_changes(anchor_path: Path, changes: Sequence[str], *, yes: bool) -> None:
    click.echo("\n".join([f"{anchor_path}:", *changes]))
    if not (yes or ask_to_confirm("Accept these changes?")):
        raise CliError(
            "nothing was signed, as the changes were not confirmed: run again and answer y"
        )


def list_issuers_files(cluster: Cluster) -> list[str]:
    """Return the files that listeners name in ``issuers``. A deploy reports a missing one."""
    listeners = cluster.kafka.client_listeners if cluster.kafka else ()
    files = {listener.issuers for listener in listeners if listener.issuers}
    return sorted(file for file in files if Path(file).expanduser().exists())


def _select_unlisted_records(
    directory: CaDirectory, records: TrustedRecords
) -> list[ClientIdentity]:
    """Return the records that the anchor does not list, without the forged ones."""
    selected = []
    for record in issued_client_certs.load_issued_cert_records(records.folder):
        if records.is_listed(record):
            continue
        names_a_ca = record.certificate in directory.cas.all_certificates()
        problem = "" if names_a_ca else find_record_problem(record, directory.cas)
        if problem:
            click.echo(
                f"warning: the record of {record.bundle_name} {problem}, so it stays unlisted: "
                "restore it from Git, or renew or forget that client",
                err=True,
            )
        else:
            selected.append(record)
    return selected


def _describe_record(record: ClientIdentity) -> str:
    options, expiry = record.options, record.certificate.not_valid_after_utc
    facts = (
        f"certificate {record.serial} until {expiry:%Y-%m-%d}"
        if record.has_certificate
        else "no certificate",
        f"renewed for {options.days} days" if options.days else "",
        f"for use in {options.location!r}" if options.location else "",
        "undelivered" if options.undelivered else "",
    )
    return f"the record of {record.bundle_name} ({', '.join(filter(None, facts))})"


def _list_revoked_bundles(folder: Path, records: list[ClientIdentity]) -> list[str]:
    """Return the bundles that are revoked, which an earlier release has not suspended."""
    principals = revocation_list.load(folder).principals
    entries = revoked_certificates.list_known_revocations(folder)
    return [
        record.bundle_name
        for record in records
        if record.principal in principals
        or revoked_certificates.is_certificate_revoked(record.certificate, entries)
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
