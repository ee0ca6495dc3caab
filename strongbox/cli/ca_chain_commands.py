"""``strongbox ca request`` and ``ca import``: chain the cluster's CAs to a company's root."""

from __future__ import annotations

import ipaddress
import re
import warnings
from collections.abc import Sequence
from pathlib import Path

import click
from cryptography import x509

from strongbox.cli.command_group import CliError
from strongbox.cli.common import inventory_option, load_cluster_for_cli
from strongbox.workflows.ca.server_certificates import REQUESTS_FOLDER


@click.command(name="request")
@inventory_option
@click.argument("names", metavar="[CA]...", nargs=-1)
@click.option(
    "--out",
    default=REQUESTS_FOLDER,
    show_default=True,
    type=click.Path(path_type=Path),
    help="Write the files to a subfolder of this folder, named after the cluster.",
)
@click.option(
    "--permit",
    multiple=True,
    metavar="NAME",
    help="A further domain or network for the name constraints, such as 10.8.0.0/16. Repeatable.",
)
def ca_request(inventory: str, names: Sequence[str], out: Path, permit: Sequence[str]) -> None:
    """Write CSRs with which your company signs the cluster's CAs.

    Each CSR comes with a text for the PKI team: path length, usages, and name constraints that fit
    the inventory. By default there is one for the newest generation of each CA that signs servers;
    CA selects one, such as clients or clients-g1. Needs the CA passphrase or key service. Contacts
    no host. See `strongbox help company-root`.

    \b
    Example:
      strongbox ca request --permit 10.8.0.0/16
    """
    from strongbox.workflows.ca.request_chains import write_ca_requests

    permitted = [*map(_parse_permitted_name, permit)]
    cluster = load_cluster_for_cli(inventory)
    write_ca_requests(cluster, names, out, permitted)


def _parse_permitted_name(text: str) -> x509.GeneralName:
    if re.fullmatch(r"([a-z0-9-]{1,63}\.)*[a-z][a-z0-9-]{0,62}", text.lower()):
        return x509.DNSName(text.lower())
    try:
        return x509.IPAddress(ipaddress.ip_network(text))
    except ValueError:
        raise CliError(
            f"--permit {text!r}: give one domain such as kafka.example.com, which includes its "
            "subdomains, or one network such as 10.8.0.0/16"
        ) from None


@click.command(name="import")
@inventory_option
@click.argument(
    "files", metavar="FILE...", nargs=-1, required=True, type=click.Path(path_type=Path)
)
@click.option("-y", "--yes", is_flag=True, help="Accept a new root, or new warnings, unasked.")
def ca_import(inventory: str, files: Sequence[Path], yes: bool) -> None:
    """Store the chains from the cluster's CAs to your company's root.

    The files hold the certificates signed for `strongbox ca request`, the intermediate CAs and the
    root: PEM, DER or PKCS#7, in any order. If anything is wrong, nothing is stored. Shows what each
    chain permits, and warns of anything beyond the request. The next deploy has the servers present
    the chains, without a restart. Contacts no host.

    \b
    Example:
      strongbox ca import cluster-g1.p7b clients-g1.p7b
    """
    from strongbox.workflows.ca.import_chains import import_chains, read_certificates

    with warnings.catch_warnings():
        # cryptography warns of what clients accept, such as a root with the serial number 0.
        warnings.filterwarnings("ignore", "Parsed a (negative )?serial|Attribute's length")
        delivered = {item: file for file in files for item in read_certificates(file)}
        import_chains(load_cluster_for_cli(inventory), delivered, yes=yes)
