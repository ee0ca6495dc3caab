"""``strongbox ports``: exports the connections that a cluster needs."""

from __future__ import annotations

import csv
import sys
from dataclasses import fields

import click

from strongbox.cli.common import inventory_option, json_option, print_json
from strongbox.inventory.loader import read_cluster_and_inventory
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.wiring.required_connections import PLAINTEXT, Connection, list_required_connections


@click.command()
@inventory_option
@json_option
def ports(inventory: str, as_json: bool) -> None:
    """Export the required connections for a firewall, as CSV.

    Each row has a source, a destination, a TCP port, its encryption and authentication, and its
    purpose. It reads only the declaration, which lacks the addresses of applications, operators and
    Prometheus, and the systems that connectors and mirrors use. The SSH port is ssh_port, or 22.
    See `strongbox help ports`.

    \b
    Example:
      strongbox ports >connections.csv
    """
    cluster, hosts = read_cluster_and_inventory(inventory)
    remove_passphrase_from_env(cluster)
    ssh_ports = {host.name: int(host.data.get("ssh_port") or 22) for host in hosts}
    connections = list_required_connections(cluster, ssh_ports)
    if as_json:
        print_json([*map(vars, connections)])
    else:
        writer = csv.writer(sys.stdout, lineterminator="\n")
        writer.writerow(field.name for field in fields(Connection))
        writer.writerows(
            [" ".join(cell) if isinstance(cell, tuple) else cell for cell in vars(item).values()]
            for item in connections
        )
    if plaintext := sorted({item.port for item in connections if item.encryption == PLAINTEXT}):
        click.echo(
            f"strongbox: these ports have no TLS: {', '.join(map(str, plaintext))}. Anyone who "
            "reaches one has full access, so allow only the listed sources",
            err=True,
        )
