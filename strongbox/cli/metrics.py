"""``strongbox metrics``: writes a cluster's Prometheus configuration and Grafana dashboard."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from pathlib import Path

import click

from strongbox.cli.command_group import CliError, echo_advice
from strongbox.cli.common import inventory_option, load_cluster_for_cli
from strongbox.operator_io import atomic_write
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import count_with_noun
from strongbox.pki import issued_client_certs, trust_anchor
from strongbox.pki.certificate_profiles import EXPORTER_NAME
from strongbox.pki.issued_client_certs import ClientIdentity, RecordedBundleOptions
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.client_bundle import ClientCertIssuer
from strongbox.roles.metrics import monitoring_config
from strongbox.wiring.scrape_targets import metrics_scrape_targets

# The name, operator flag and listener under which Prometheus is in the list of issued certificates.
_PROMETHEUS = ("prometheus", True, issued_client_certs.METRICS)
_LOCATION_PATTERN = re.compile(r'^rule_files: \["(.+)/rules\.yml"\]$', re.MULTILINE)


@click.command()
@inventory_option
@click.option(
    "--out",
    show_default="metrics",
    type=click.Path(path_type=Path),
    help="Directory in which a folder with the cluster's name is created.",
)
@click.option(
    "--location",
    default="",
    help="Path of that folder on the Prometheus server, for the paths in its files.",
)
@click.option("--renew", is_flag=True, help="Issue a new key and certificate for Prometheus.")
@click.option(
    "--forget",
    is_flag=True,
    help="Remove Prometheus from the list of issued certificates, so that CA rotations "
    "no longer wait for it.",
)
def metrics(inventory: str, out: Path | None, location: str, renew: bool, forget: bool) -> None:
    """Write the Prometheus configuration and a Grafana dashboard.

    Writes a client certificate, the scrape targets, alert rules and a dashboard. Hosts serve
    metrics once metrics_port is set in group_data/all.py and `strongbox run site` has run.

    Run it again after adding or removing hosts; --out and --location keep their previous values
    unless they are given. The CA passphrase is needed only when a certificate is issued.

    \b
    Example:
      strongbox metrics --location /etc/prometheus/payments
    """
    if forget and renew:
        raise click.UsageError(
            "--forget and --renew cannot be used together: use --renew to issue a new certificate "
            "for Prometheus, or --forget to remove it from the list of issued certificates"
        )
    cluster = load_cluster_for_cli(inventory)
    issuer = ClientCertIssuer.from_settings(cluster.any_host.tls, cluster.name)
    if forget:
        issuer.records.delete(*_PROMETHEUS)
        click.echo("CA rotations no longer wait for Prometheus")
        return
    hosts = metrics_scrape_targets(cluster)
    if not hosts:
        raise CliError(
            "no host serves metrics: set metrics_port in group_data/all.py, such as 9100, and run "
            "`strongbox run site`"
        )

    previous = _find_record(issuer)
    saved_options = previous.options if previous else RecordedBundleOptions()
    is_out_given = bool(out)
    out = out or Path(saved_options.out or "metrics")
    folder = out / cluster.name
    config = folder / "prometheus.yml"
    needs_certificate = renew or not previous or not (folder / client_bundle.IDENTITY).exists()
    if previous:
        _require_trusted_options(
            issuer,
            previous,
            uses_recorded_out=needs_certificate and not is_out_given,
            is_location_given=bool(location),
        )
    location, is_location_guessed = client_bundle.previous_bundle_install_path(
        location, saved_options, config, _LOCATION_PATTERN
    )
    target_dir = client_bundle.resolve_bundle_install_path(folder, location)

    try:
        had_server_name = _checks_server_name(config)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if needs_certificate:
            client_bundle.write_prometheus_bundle(folder, issuer)
        files = monitoring_config.render_monitoring_files(cluster.name, hosts, target_dir)
        for name, content in files.items():
            atomic_write.write_atomically(folder / name, content, 0o644)
        options = RecordedBundleOptions(out=str(out), location=location and target_dir)
        _record_options(issuer, options, is_new_certificate=needs_certificate)
    except OSError as error:
        raise CliError(
            f"{error.filename or folder}: {error.strerror}: check that this path is writable, then "
            "run again"
        ) from None
    _print_next_steps(
        folder,
        target_dir,
        host_count=len(hosts),
        is_location_guessed=is_location_guessed,
        is_server_name_new=bool(previous) and not had_server_name,
    )


def _find_record(issuer: ClientCertIssuer) -> ClientIdentity | None:
    return issued_client_certs.find_issued_cert_record(issuer.cas.folder, *_PROMETHEUS)


def _require_trusted_options(
    issuer: ClientCertIssuer,
    record: ClientIdentity,
    *,
    uses_recorded_out: bool,
    is_location_given: bool,
) -> None:
    """Refuse to use options of the previous run that the trust anchor does not list.

    :param uses_recorded_out: a new private key would be written to the recorded folder.
    """
    if uses_recorded_out:
        issuer.require_signed_output_folder(record)
    issuer.require_listed_options(record, ["location"] if is_location_given else [])


def _checks_server_name(config: Path) -> bool:
    """Return whether a Prometheus configuration verifies each host by a name of its own."""
    return config.exists() and f".{EXPORTER_NAME}".encode() in read_file(config)


def _record_options(
    issuer: ClientCertIssuer, options: RecordedBundleOptions, *, is_new_certificate: bool
) -> None:
    """Keep --out and --location for the next run."""
    record = _find_record(issuer)
    if not record:
        return
    if is_new_certificate:
        issuer.add_to_anchor(trust_anchor.make_output_entry(record, options.out))
    if record.options == options:
        return
    updated = replace(record, options=options)
    if issuer.records.is_listed(record):
        issuer.records.save(updated)
    else:  # only a new certificate makes it trusted
        issued_client_certs.save_issued_cert_record(issuer.cas.folder, updated)


def _print_next_steps(
    folder: Path,
    target_dir: str,
    *,
    host_count: int,
    is_location_guessed: bool,
    is_server_name_new: bool,
) -> None:
    count = count_with_noun(host_count, "host")
    click.echo(f"{folder}: {count}; copy it to {target_dir} on the Prometheus server")
    if is_location_guessed:
        click.echo(f"  {client_bundle.guessed_install_path_warning(folder)}")
    if is_server_name_new:
        echo_advice(
            "  Each scrape job checks its host's server_name. After an upgrade of strongbox, run "
            "`strongbox run site` before Prometheus loads them: see `strongbox help metrics`"
        )
    click.echo(f"  prometheus --config.file={shlex.quote(f'{target_dir}/prometheus.yml')}")
    click.echo("  Grafana: Dashboards, New, Import, dashboard.json")
