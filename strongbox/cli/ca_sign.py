"""`strongbox ca sign`: signs what an operator has changed by hand in the CA directory."""

from __future__ import annotations

import click

from strongbox.cli.command import OneLine, declared, inventory_option
from strongbox.roles.tls import manifest
from strongbox.roles.tls.client_bundle import Issuer
from strongbox.roles.tls.leaf import AuthorityName
from strongbox.roles.tls.manifest import Manifest, ManifestError


@click.command(name="sign")
@inventory_option
@click.option("-y", "--yes", is_flag=True, help="Sign without asking for confirmation.")
def ca_sign(inventory: str, yes: bool) -> None:
    """Sign changes that you made by hand in the CA directory.

    Run it after adding an external root, removing a writer's key, or resolving a merge conflict in
    a manifest. It lists what is not signed yet and asks for confirmation: whatever you confirm is
    trusted from then on. Needs the CA passphrase, or the right to sign in tls_ca_key_service, and
    never signs a CA whose key it cannot use. Contacts no host.

    \b
    Example:
      strongbox ca sign -i inventories/prod.py
    """
    cluster = declared(inventory)
    issuer = Issuer.of(cluster.shared.tls, cluster.name)
    manifests = [_read(issuer, name) for name in issuer.authorities.generations]
    listed = [(item, item.contents | item.outputs()) for item in manifests]
    due = [(item, new) for item, new in listed if not item.signed or item.signed.entries != {*new}]
    if not due:
        click.echo(f"nothing to do: {issuer.authorities.folder} is signed")
        return
    for item, entries in due:
        added = [it for it in item.trusted if item.unsigned(manifest.generation_entries(it))]
        for generation in (*item.signers, *added):
            item.prove_key(generation, issuer.keyring)
        click.echo(f"{item.path}:")
        for text in item.unsigned(entries):
            click.echo(f"  + {text}")
        for entry in sorted(item.signed.entries - entries.keys() if item.signed else ()):
            click.echo(f"  - {entry}")
    if not (yes or click.confirm("Sign these changes?")):
        raise OneLine(
            "nothing was signed, as the changes were not confirmed: run again and answer y"
        )
    for item, entries in due:
        item.write(entries, map(issuer.keyring.key, item.signers))
    click.echo(f"signed: commit {issuer.authorities.folder}")


def _read(issuer: Issuer, name: AuthorityName) -> Manifest:
    """Return a CA's manifest. An invalid one counts as none, so that everything is listed."""
    manifest.refuse_reversed_rotation(issuer.authorities, name)
    try:
        return manifest.read(issuer.authorities, name, issuer.now)
    except ManifestError:
        return Manifest(issuer.authorities, name, issuer.now, None)
