"""Generated metrics files for hosts and Prometheus, checked without running either."""

import datetime
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from unittest.mock import MagicMock

import pytest
import yaml

from strongbox.engine.settings import SettingsError
from strongbox.pki import certificate_profiles, issued_client_certs, keystores
from strongbox.pki.keystores import StoreType
from strongbox.roles.metrics import files, monitoring_config, operations
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.tls import keystore_planning
from strongbox.wiring import get_host_context
from strongbox.wiring.scrape_targets import metrics_scrape_targets
from strongbox.wiring.shared_role_inputs import archive_problems
from tests.support.cli.client import site as site
from tests.support.pki.company_ca import ROOT, CompanyCa
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster
from tests.support.roles.access.settings import cluster
from tests.support.roles.messages.bundles import INVENTORY


def shown(**more):
    return cluster(metrics_port=9100, **more)


def test_scrape_targets_are_all_hosts_if_metrics_are_enabled_and_otherwise_none():
    assert metrics_scrape_targets(cluster()) == {}
    assert metrics_scrape_targets(shown()) == {
        "kafka1:9100": "kafka",
        "kafka2:9100": "kafka",
        "kafka3:9100": "kafka",
        "zk:9100": "zookeeper",
    }


@pytest.mark.parametrize(
    ("declared", "reason"),
    [
        ({"metrics_port": 9093}, "metrics_port is 9093, the same as kafka_internal_port"),
        (
            {"metrics_port": 9100, "kafka_listeners": {"EDGE": {"port": 9100}}},
            "metrics_port is 9100, the same as kafka_listeners: EDGE",
        ),
        (
            {"metrics_port": 9100, "kafka_config": {"metric.reporters": "a.B"}},
            "metric.reporters is managed by strongbox when metrics_port is set",
        ),
    ],
)
def test_metrics_port_that_is_already_used_is_refused(declared, reason):
    with pytest.raises(SettingsError, match=reason):
        cluster(**declared)


def test_metrics_command_writes_prometheus_config_targets_and_client_certificate(site):
    result = site.run("metrics", *INVENTORY)
    assert result.exit_code == 1 and "set metrics_port in group_data/all.py" in result.output
    site.settings["metrics_port"] = 9100
    site.write()
    result = site.run("metrics", *INVENTORY, "--location", "/etc/our prometheus")
    assert result.exit_code == 0, result.output
    assert "--config.file='/etc/our prometheus/prometheus.yml'" in result.output
    folder = site.folder / "metrics/payments"
    key = folder / "identity.pem"
    assert key.stat().st_mode & 0o777 == 0o600
    (certificate,) = keystores.parse_pem_certificates(key.read_bytes())
    assert "OU=metrics" in certificate.subject.rfc4514_string()
    assert "/etc/our prometheus/identity.pem" in (folder / "prometheus.yml").read_text()
    hosts = [item["targets"][0] for item in json.loads((folder / "targets.json").read_text())]
    assert hosts == [*metrics_scrape_targets(site.cluster("cluster.py"))]
    # A rerun updates the targets, and replaces the key only on request.
    before = key.read_bytes()
    assert site.run("metrics", *INVENTORY).exit_code == 0 and key.read_bytes() == before
    assert site.run("metrics", *INVENTORY, "--renew").exit_code == 0 and key.read_bytes() != before
    issued = issued_client_certs.load_issued_cert_records(site.folder / "ca/payments")
    assert [(item.principal, item.command) for item in issued] == [
        ("prometheus@metrics", "strongbox metrics -i INVENTORY --renew")
    ]
    # An operator of that name is a different client.
    site.client("prometheus", "--operator")
    assert site.run("clients", "forget", *INVENTORY, "prometheus", "--operator").exit_code == 0
    assert len(issued_client_certs.load_issued_cert_records(site.folder / "ca/payments")) == 1
    # A certificate that is no longer in the issued list is not reused.
    before = key.read_bytes()
    assert site.run("metrics", *INVENTORY, "--forget").exit_code == 0
    assert not issued_client_certs.load_issued_cert_records(site.folder / "ca/payments")
    assert site.run("metrics", *INVENTORY).exit_code == 0 and key.read_bytes() != before


def test_rerun_of_the_metrics_command_keeps_the_previous_location(site):
    site.settings["metrics_port"] = 9100
    site.write()

    def place(*options, out="metrics", in_doubt=False):
        result = site.run("metrics", *INVENTORY, *options)
        assert result.exit_code == 0
        here = site.folder / out / "payments"
        assert (f"run this again with --location {here}\n" in result.output) == in_doubt
        written = yaml.safe_load((site.folder / out / "payments/prometheus.yml").read_text())
        return written["rule_files"][0].removesuffix("/rules.yml")

    assert place() == str(site.folder / "metrics/payments")
    assert place("--location", "/etc/prometheus/a") == place() == place("--renew")
    assert place("--out", "mine", out="mine") == place(out="mine") == "/etc/prometheus/a"
    # Earlier releases recorded neither the location nor the output folder.
    site.run("metrics", *INVENTORY, "--location", "/srv/b", "--out", "metrics")
    (record,) = (site.folder / "ca/payments/issued").glob("*METRICS.pem")
    record.write_text(re.sub(r"^\w+: .*\n", "", record.read_text(), flags=re.MULTILINE))
    assert place(in_doubt=True) == place() == "/srv/b"


def test_scrape_config_uses_only_tls_keys_that_old_prometheus_knows():
    """Prometheus before 2.35 does not start with `min_version`. Hosts accept only TLS 1.3."""
    rendered = monitoring_config.render_monitoring_files("payments", {"a:9100": "kafka"}, "/etc")
    written = yaml.safe_load(rendered["prometheus.yml"])
    keys = {"ca_file", "cert_file", "key_file", "server_name"}
    assert written["scrape_configs"][0]["tls_config"].keys() == keys


def test_replacing_an_older_scrape_config_prints_a_notice(site):
    site.settings["metrics_port"] = 9100
    site.write()
    notice = "run `strongbox run site -i cluster.py` before Prometheus loads them"
    assert notice not in site.run("metrics", *INVENTORY).output
    config = site.folder / "metrics/payments/prometheus.yml"
    config.write_text(re.sub(r" +server_name: .*\n", "", config.read_text()))
    assert notice in site.run("metrics", *INVENTORY).output
    assert notice not in site.run("metrics", *INVENTORY).output


@pytest.mark.parametrize(
    ("there", "installed"),
    [
        ([], "prometheus-node-exporter dbus"),
        (["prometheus-node-exporter"], "dbus"),  # which Debian only recommends
        (["prometheus-node-exporter", "dbus"], ""),  # masked or not
    ],
)
def test_exporter_and_dbus_packages_are_installed_when_missing(
    monkeypatch, tmp_path, there, installed
):
    (tmp_path / "dpkg-query").write_text(f"#!/bin/sh\nprintf '<ii %s=1=\\n' {' '.join(there)}\n")
    (tmp_path / "dpkg-query").chmod(0o755)

    def answer(question, *_):
        fact = question.fact()
        command = fact.command(**question.arguments).get_raw_value()
        path = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        result = subprocess.run(["sh", "-c", command], env=path, capture_output=True, text=True)
        return fact.process(result.stdout.splitlines())

    monkeypatch.setattr(operations, "read_cached_or_recheck", answer)
    monkeypatch.setattr(operations, "host", MagicMock())
    monkeypatch.setattr(operations, "report_change", lambda _: None)
    commands = [str(item.get_raw_value()) for item in operations.ensure_exporter_installed._inner()]
    assert (f" -- {installed} " in " ".join(commands)) if installed else not commands


def test_exporter_can_be_installed_from_an_archive_with_a_digest(tmp_path):
    """For systems that have no package of it."""
    archive = tmp_path / "node_exporter-1.9.1.linux-amd64.tar.gz"
    archive.touch()
    found = archive_problems(shown(metrics_archive=str(archive)))
    assert f"metrics_archive: {archive} has no digest: give its SHA-512" in "\n".join(found)
    declared = shown(metrics_archive=str(archive), metrics_archive_sha512="ab" * 64)
    assert "metrics_archive" not in "\n".join(archive_problems(declared))
    host = get_host_context(declared, "kafka1").get_role(MetricsHostRole).host
    assert host.packages == ("dbus",)
    asked = [*get_host_context(declared, "kafka1").get_role(MetricsHostRole).host_queries]
    assert operations.make_prerequisites_query(host.packages, ()) in asked, (
        "with all others, in one command"
    )
    (unit,) = (
        item
        for item in files.render_exporter_files(host)
        if item.path.endswith("/host-metrics.service")
    )
    program = f"/opt/strongbox/dist/{'ab' * 8}/node_exporter"
    assert f"; exec {program} " in unit.content.decode()


def test_client_of_a_listener_named_metrics_is_recorded_as_an_application(site):
    site.settings["kafka_listeners"] = {"METRICS": {"port": 9099, "auth": "certificate+scram"}}
    site.write()
    site.client("billing", "--listener", "METRICS")
    (issued,) = issued_client_certs.load_issued_cert_records(site.folder / "ca/payments")
    assert issued.principal == "billing" and "--listener METRICS" in issued.command


def test_exporter_keystore_does_not_affect_the_service_keystore_state(monkeypatch):
    """It is missing before the first run, and brokers must still be queried."""
    certificates = MagicMock(pem=("exporter",))
    there, missing = (
        MagicMock(writes_truststore=False, is_current_store_usable=True),
        MagicMock(writes_truststore=True, is_current_store_usable=False),
    )
    found = MagicMock(decisions={"internal": there, "exporter": missing})
    monkeypatch.setattr(keystore_planning, "get_cached_keystore_plan", lambda *_: found)
    assert keystore_planning.has_usable_service_keystores(certificates)
    assert not keystore_planning.will_update_service_keystores(certificates)


@pytest.mark.parametrize("kind", StoreType)
def test_certificate_validity_is_exported_as_metrics(tmp_path, kind):
    now = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
    authorities, keyring = make_cluster(now)
    spec = certificate_profiles.node_exporter_cert_spec(CLUSTER, "kafka1")
    issuer = authorities.get_host_cert_issuer(spec.ca_name, now)
    made = keyring.issue_certificate(spec, issuer, YEAR, now)
    tls, metrics_file = tmp_path / "tls", tmp_path / "certificates.prom"
    tls.mkdir()
    paths = keystores.build_store_paths(str(tls / "internal"), kind)
    if kind is StoreType.PEM:
        Path(paths.keystore).write_bytes(keystores.encode_pem_keystore(made))
    else:
        Path(paths.password).write_text("a password")
        Path(paths.keystore).write_bytes(keystores.encode_pkcs12_keystore(made, "a password"))
    Path(paths.truststore).write_bytes(b"is not looked at")
    program = Path(files.__file__).parent / "host/cert_expiry_metrics.py"
    subprocess.run([sys.executable, "-I", program, "0.5", metrics_file, tls], check=True)
    begin, end = made.certificate.not_valid_before_utc, made.certificate.not_valid_after_utc
    times = {"not_after": end, "renewal": begin + (end - begin) / 2}
    assert metrics_file.read_text().splitlines() == [
        f'strongbox_certificate_{name}_timestamp_seconds{{name="internal"}} {time.timestamp():.0f}'
        for name, time in times.items()
    ]
    chain = CompanyCa("CN=Expires first", ROOT, days=400).sign(issuer.certificate)[:-1]
    source = Path(paths.keystore) if kind is StoreType.PEM else tmp_path / "chained"
    source.write_bytes(
        keystores.encode_pem_keystore(made) + keystores.encode_pem_certificates(chain)
    )
    if kind is StoreType.PKCS12:
        subprocess.check_call(
            keystores.pem_to_pkcs12_command(paths.password, source, paths.keystore)
        )
    before, end = (
        {*metrics_file.read_text().splitlines()},
        int(chain[1].not_valid_after_utc.timestamp()),
    )
    subprocess.run([sys.executable, "-I", program, "0.5", metrics_file, tls], check=True)
    assert {*metrics_file.read_text().splitlines()} == before | {
        f'strongbox_certificate_{name}_timestamp_seconds{{name="internal chain"}} {time}'
        for name, time in (("not_after", end), ("renewal", end - 90 * 86400))
    }
