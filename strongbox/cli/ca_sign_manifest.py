"""``strongbox ca sign``: approves manual edits of the CA directory by signing its list of
contents.
"""

from __future__ import annotations

import click

from strongbox.cli.common import CliError, inventory_option, load_cluster_for_cli
from strongbox.roles.clients.client_bundle import ClientCertIssuer
from strongbox.roles.tls.pki import signed_directory_manifest
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.signed_directory_manifest import CaManifest, ManifestError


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
    cluster = load_cluster_for_cli(inventory)
    issuer = ClientCertIssuer.from_settings(cluster.any_host.tls, cluster.name)
    manifests = [_read_manifest(issuer, name) for name in issuer.authorities.generations]
    listed = [
        (ca_manifest, ca_manifest.required_entries | ca_manifest.load_bundle_folder_entries())
        for ca_manifest in manifests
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
            for it in ca_manifest.trusted_generations
            if ca_manifest.describe_unsigned_entries(
                signed_directory_manifest.make_ca_generation_entries(it)
            )
        ]
        for generation in (*ca_manifest.generations_that_must_sign, *added):
            ca_manifest.authenticate_generation(generation, issuer.keyring)
        click.echo(f"{ca_manifest.path}:")
        for text in ca_manifest.describe_unsigned_entries(entries):
            click.echo(f"  + {text}")
        for entry in sorted(
            ca_manifest.signed.entries - entries.keys() if ca_manifest.signed else ()
        ):
            click.echo(f"  - {entry}")
    if not (yes or click.confirm("Sign these changes?")):
        raise CliError(
            "nothing was signed, as the changes were not confirmed: run again and answer y"
        )
    for ca_manifest, entries in outdated:
        ca_manifest.sign_and_write(
            entries, map(issuer.keyring.get_private_key, ca_manifest.generations_that_must_sign)
        )
    click.echo(f"signed: commit {issuer.authorities.folder}")


def _read_manifest(issuer: ClientCertIssuer, name: CaName) -> CaManifest:
    """Return a CA's manifest, the signed list of the CA directory's contents.

    An invalid manifest is treated as unsigned, so that the operator is shown every entry for
    approval.
    """
    signed_directory_manifest.reject_inconsistent_ca_stages(issuer.authorities, name)
    try:
        return signed_directory_manifest.read_ca_manifest(issuer.authorities, name, issuer.now)
    except ManifestError:
        return CaManifest(issuer.authorities, name, issuer.now, None)
