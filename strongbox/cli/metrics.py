"""`strongbox metrics`: what Prometheus and Grafana need to show the cluster."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from pathlib import Path

import click

from strongbox.cli.command import OneLine, declared, inventory_option
from strongbox.roles.common import files
from strongbox.roles.metrics import scrape
from strongbox.roles.tls import client_bundle, identities, manifest
from strongbox.roles.tls.client_bundle import Issuer
from strongbox.roles.tls.identities import Told
from strongbox.roles.tls.leaf import EXPORTER_NAME
from strongbox.site import exporters

_PLACE = re.compile(r'^rule_files: \["(.+)/rules\.yml"\]$', re.MULTILINE)


@click.command()
@inventory_option
@click.option("--out", show_default="metrics", type=click.Path(path_type=Path),
              help="Directory in which a folder with the cluster's name is created.")  # fmt: skip
@click.option("--location", default="",
              help="Path of that folder on the Prometheus server, for the paths in "
              "its files.")  # fmt: skip
@click.option("--renew", is_flag=True, help="Issue a new key and certificate for Prometheus.")
@click.option("--forget", is_flag=True,
              help="Remove Prometheus from the list of issued certificates, so that CA rotations "
              "no longer wait for it.")  # fmt: skip
def metrics(inventory: str, out: Path | None, location: str, renew: bool, forget: bool) -> None:
    """Write the Prometheus configuration and a Grafana dashboard.

    Writes a client certificate, the scrape targets, alert rules and a dashboard. Hosts serve
    metrics once metrics_port is set in group_data/all.py and deploys/site.py has run.

    Run it again after adding or removing hosts; --out and --location keep their previous values
    unless they are given. The CA passphrase is needed only when a certificate is issued.

    \b
    Example:
      strongbox metrics -i inventories/prod.py --location /etc/prometheus/payments
    """
    if forget and renew:
        raise click.UsageError(
            "--forget and --renew cannot be used together: use --renew to issue a new certificate "
            "for Prometheus, or --forget to remove it from the list of issued certificates"
        )
    cluster = declared(inventory)
    issuer = Issuer.of(cluster.shared.tls, cluster.name)
    record = (issuer.authorities.folder, "prometheus", True, identities.METRICS)
    if forget:
        identities.forget(*record)
        click.echo("CA rotations no longer wait for Prometheus")
        return
    if not (hosts := exporters(cluster)):
        raise OneLine(
            "no host serves metrics: set metrics_port in group_data/all.py, such as 9100, and run "
            "deploys/site.py"
        )
    before = identities.last(*record)
    told = before.told if before else Told()
    confirmed, out = bool(out), out or Path(told.out or "metrics")
    folder = out / cluster.name
    issues = renew or not (before and (folder / client_bundle.IDENTITY).exists())
    if issues and before and not confirmed:
        issuer.require_signed_output(before)
    location, in_doubt = client_bundle.place_before(
        location, told, folder / "prometheus.yml", _PLACE
    )
    place = client_bundle.place_of(folder, location)
    config = folder / "prometheus.yml"
    try:
        had_server_name = config.exists() and EXPORTER_NAME.encode() in config.read_bytes()
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if issues:
            client_bundle.for_prometheus(folder, issuer)
        for name, content in scrape.files(cluster.name, hosts, place).items():
            files.write(folder / name, content, 0o644)
        now = Told(str(out), location and place)
        known = identities.last(*record)
        if known and issues:
            issuer.sign(known.authority, manifest.output_entry(known, now.out))
        if known and known.told != now:
            identities.record(record[0], replace(known, told=now))
    except OSError as error:
        raise OneLine(
            f"{error.filename or folder}: {error.strerror}: check that this path is writable, then "
            "run again"
        ) from None
    click.echo(f"{folder}: {len(hosts)} hosts; copy it to {place} on the Prometheus server")
    if in_doubt:
        click.echo(f"  {client_bundle.doubt(folder)}")
    if before and not had_server_name:
        click.echo(
            f"  The scrape job checks server_name {EXPORTER_NAME}. After an upgrade of strongbox, "
            "run deploys/site.py before Prometheus loads it: see `strongbox help metrics`"
        )
    click.echo(f"  prometheus --config.file={shlex.quote(f'{place}/prometheus.yml')}")
    click.echo("  Grafana: Dashboards, New, Import, dashboard.json")
