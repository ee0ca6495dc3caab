"""Records manual edits of the CA directory in its trust anchor, and converts the folder of an
earlier release, for ``strongbox ca sign``.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping, Sequence
from pathlib import Path

from strongbox.inventory.cluster import Cluster
from strongbox.migrations import client_records, revocations
from strongbox.migrations.ca_directory import (
    ProvenDirectory,
    prove_unconverted_directory,
    remove_manifests,
)
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_line
from strongbox.operator_io.prompts import ask_to_confirm
from strongbox.pki import anchor_conversions, ca_key_proof, issued_client_certs, trust_anchor
from strongbox.pki.ca_directory import CaDirectory, reject_inconsistent_ca_stages
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.trust_anchor import TrustAnchor
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.tls import trusted_issuers
from strongbox.roles.tls.crypto_assets import find_record_problem
from strongbox.workflows.ca.listener_issuers import list_issuers_files


def sign_ca_directory(cluster: Cluster, *, yes: bool, anchor_lost: bool) -> None:
    """List how the CA directory differs from its trust anchor, and record that once confirmed."""
    now = datetime.datetime.now(datetime.UTC)
    directory = CaDirectory.load(cluster.any_host.tls, cluster.name, now)
    cas, path = directory.cas, directory.anchor_path
    stored, converted = _authenticate_cas(directory, anchor_lost=anchor_lost)

    # Compare the anchor with the CA directory, the client records and the listeners' issuers.
    before = stored or TrustAnchor(path, frozenset())
    entries = directory.list_entries(converted.anchor if converted else before)
    changes = _describe_entry_changes(before, entries)
    if anchor_lost and anchor_conversions.read_conversions(path).lines:
        changes.append("  - the refusal of hosts that have seen a later CA directory")
    changes += [f"  + {text}" for text in revocations.describe_moves(cas.folder, path)]
    records = TrustedRecords(cas.folder, path)
    accepted = _select_unlisted_records(directory, records)
    missing = records.list_missing()
    changes += [f"  + {_describe_record(record)}" for record in accepted]
    changes += [f"  - the record of {name}" for name in missing]
    issuers = _read_issuers(cluster, now)
    changes += _describe_issuer_changes(path, issuers)
    has_older_files = not records.is_complete or revocations.has_lists_in_ca_directory(cas.folder)
    if changes:
        _confirm_changes(path, changes, yes=yes)

    revoked = client_records.list_revoked_bundles(cas.folder, path, accepted)
    with directory.lock():
        if converted:  # before the anchor, which must not exist without this
            converted.record_conversion()
        elif anchor_lost:
            anchor_conversions.forget_conversions(path)
        if not records.is_complete:
            client_records.move_absolute_paths_out_of_records(cas.folder)
        directory.write_anchor(entries)  # also without changes, as it removes damaged lines
        remove_manifests(directory)
        revocations.move_revocations(cas.folder, path)
        records.suspend(revoked)
        for record in accepted:
            records.accept(record)
        records.drop(missing)
        records.mark_complete()
        for file, described in issuers.items():
            trusted_issuers.write_listed(path, file, described)
    if changes or has_older_files:
        print_line(f"signed: commit {path} and {cas.folder}")
    else:
        print_line(f"nothing to do: {path} lists what {cas.folder} holds")


def _authenticate_cas(
    directory: CaDirectory, *, anchor_lost: bool
) -> tuple[TrustAnchor | None, ProvenDirectory | None]:
    """Refuse CAs that nothing proves. Return the stored anchor, or an older directory's proof."""
    cas = directory.cas
    for name in cas.generations:
        reject_inconsistent_ca_stages(cas, name)
    if stored := trust_anchor.read_anchor(directory.anchor_path, skip_damage=True):
        for ca in cas.all_generations():
            stored.require_listed(trust_anchor.make_ca_entries(ca))
        return stored, None
    _require_new_anchor_allowed(directory, is_loss_confirmed=anchor_lost)
    if not anchor_lost:
        return None, prove_unconverted_directory(directory)
    for name in cas.generations:
        ca_key_proof.prove_ca_by_keys(cas, name, directory.keyring, directory.now)
    return None, None


def _require_new_anchor_allowed(directory: CaDirectory, *, is_loss_confirmed: bool) -> None:
    """Refuse to create an anchor in place of one that could be restored."""
    directory.require_anchor_lost()
    if directory.has_had_anchor() and not is_loss_confirmed:
        raise OperatorError(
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
    print_line("\n".join([f"{anchor_path}:", *changes]))
    if not (yes or ask_to_confirm("Accept these changes?")):
        raise OperatorError(
            "nothing was signed, as the changes were not confirmed: run again and answer y"
        )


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
            print_line(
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
