"""``strongbox ca policy``: prints the access policies for the service that stores the CA keys."""

from __future__ import annotations

import click

from strongbox.cli.command_group import CliError, echo_advice
from strongbox.cli.common import inventory_option, load_cluster_for_cli
from strongbox.pki.key_services.settings import get_key_service_client


@click.command(name="policy")
@inventory_option
def ca_policy(inventory: str) -> None:
    """Print least-privilege policies for the CA key service.

    One policy signs, which is all that the renewal timer needs; one reads the keys' properties,
    for `strongbox run verify`; one creates keys. Contacts no host and no key service.

    \b
    Example:
      strongbox ca policy
    """
    cluster = load_cluster_for_cli(inventory)
    if not (service := cluster.any_host.tls.ca_key_service):
        raise CliError(
            "the CA keys are files, which need no policy: to keep them in an HSM, Vault or AWS "
            "KMS, set tls_ca_key_service (strongbox help ca-keys)"
        )
    click.echo(get_key_service_client(service).policy(cluster.name))
    if service.aws_kms:  # JSON has no comments
        echo_advice(
            "Create each of these with `aws iam create-policy --policy-name NAME "
            "--policy-document JSON`. Attach -sign to the renewal timer's role, -read to the role "
            "that runs `strongbox run verify`, and both -sign and -create for `strongbox ca init` "
            "and rotate=ca.",
            err=True,
        )
