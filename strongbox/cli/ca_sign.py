"""``strongbox ca sign``: records manual edits of the CA directory in its trust anchor."""

from __future__ import annotations

import datetime
from contextlib import suppress

import click

from strongbox.cli.common import CliError, inventory_option, load_cluster_for_cli
from strongbox.roles.tls.pki import signed_directory_manifest, trust_anchor
from strongbox.roles.tls.pki.ca_directory import CaDirectory
from strongbox.roles.tls.pki.signed_directory_manifest import CaManifest
from strongbox.roles.tls.pki.trust_anchor import TrustAnchor, TrustError


@click.command(name="sign")
@inventory_option
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
def ca_sign(inventory: str, yes: bool) -> None:
    """Accept changes that you made by hand in the CA directory.

    Run it after adding or removing an external root, after removing a writer's key, and after a
    merge conflict in the trust anchor. It lists the changes to the anchor and asks for
    confirmation: whatever you confirm is trusted from then on. It never adds a CA to an anchor. To
    create a missing anchor, it needs the CA passphrase, or the right to sign in tls_ca_key_service.
    It refuses to while Git's history has the anchor. Contacts no host.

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
    entries = directory.list_entries(stored or _prove_cas_by_keys(directory))
    before = stored or TrustAnchor(path, frozenset())
    changes = [f"  + {text}" for text in before.describe_unlisted(entries)]
    kept = dict.fromkeys(entries[entry] for entry in entries if entry in before.conflicting)
    changes += [f"  + {text} (kept from a merge conflict)" for text in kept]
    changes += [f"  - {entry}" for entry in sorted(before.entries - entries.keys())]
    if changes:
        click.echo("\n".join([f"{path}:", *changes]))
        if not (yes or click.confirm("Accept these changes?")):
            raise CliError(
                "nothing was signed, as the changes were not confirmed: run again and answer y"
            )
    with directory.lock():
        directory.write_anchor(entries)  # also without changes, as it removes damaged lines
    click.echo(
        f"signed: commit {path} and {cas.folder}"
        if changes
        else f"nothing to do: {path} lists what {cas.folder} holds"
    )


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
