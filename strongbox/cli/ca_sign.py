"""``strongbox ca sign``: records manual edits of the CA directory in its trust anchor."""

from __future__ import annotations

import click

from strongbox.cli.common import inventory_option, load_cluster_for_cli


@click.command(name="sign")
@inventory_option
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option(
    "--anchor-lost",
    is_flag=True,
    help="Trust the CA directory as it is, in place of a trust anchor of which no copy is left.",
)
def ca_sign(inventory: str, yes: bool, anchor_lost: bool = False) -> None:
    """Accept manual changes, or create the trust anchor.

    Run it when a message asks for it, after adding or removing an external root, after adding a
    CA to a listener's issuers, after removing a writer's key, and after a merge conflict in the
    trust anchor. It lists the changes to the anchor and asks for confirmation: whatever you confirm
    is trusted from then on. It never adds one of the cluster's own CAs to an anchor, and never
    lifts a revocation. To create a missing anchor, it needs the CA passphrase, or the right to sign
    in tls_ca_key_service. It refuses to while Git's history has the anchor. Contacts no host.

    \b
    Example:
      strongbox ca sign
    """
    from strongbox.workflows.ca.sign_trust_anchor import sign_ca_directory

    sign_ca_directory(load_cluster_for_cli(inventory), yes=yes, anchor_lost=anchor_lost)
