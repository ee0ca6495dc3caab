"""``strongbox ca sign``: signs manual changes to the CA directory."""

from __future__ import annotations

import click

from strongbox.cli.common import OneLine, declared, inventory_option
from strongbox.roles.clients.client_bundle import Issuer
from strongbox.roles.tls.pki import manifest
from strongbox.roles.tls.pki.manifest import Manifest, ManifestError
from strongbox.roles.tls.pki.profiles import AuthorityName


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
    listed = [
        (ca_manifest, ca_manifest.contents | ca_manifest.outputs()) for ca_manifest in manifests
    ]
    outdated = [
        (ca_manifest, new)
        for ca_manifest, new in listed
        if not ca_manifest.signed or ca_manifest.signed.entries != {*new}
    ]
    if not outdated:
        click.echo(f"nothing to do: {issuer.authorities.folder} is signed")
        return
    for ca_manifest, entries in outdated:
        added = [
            it
            for it in ca_manifest.trusted
            if ca_manifest.unsigned(manifest.generation_entries(it))
        ]
        for generation in (*ca_manifest.signers, *added):
            ca_manifest.prove_key(generation, issuer.keyring)
        click.echo(f"{ca_manifest.path}:")
        for text in ca_manifest.unsigned(entries):
            click.echo(f"  + {text}")
        for entry in sorted(
            ca_manifest.signed.entries - entries.keys() if ca_manifest.signed else ()
        ):
            click.echo(f"  - {entry}")
    if not (yes or click.confirm("Sign these changes?")):
        raise OneLine(
            "nothing was signed, as the changes were not confirmed: run again and answer y"
        )
    for ca_manifest, entries in outdated:
        ca_manifest.write(entries, map(issuer.keyring.key, ca_manifest.signers))
    click.echo(f"signed: commit {issuer.authorities.folder}")


def _read(issuer: Issuer, name: AuthorityName) -> Manifest:
    """Return a CA's manifest. An invalid one is treated as unsigned, so that all entries are
    listed.
    """
    manifest.refuse_reversed_rotation(issuer.authorities, name)
    try:
        return manifest.read(issuer.authorities, name, issuer.now)
    except ManifestError:
        return Manifest(issuer.authorities, name, issuer.now, None)
