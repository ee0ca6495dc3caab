import datetime
import os
import re
import stat
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.roles.tls.expiry_report import (
    CertificateLocation,
    CertificateReport,
    CertificateStatus,
)
from strongbox.workflows.certs import expiry_formats
from tests.support.pki.tls import NOW, make_cluster

PROJECT = Path(__file__).resolve().parents[4]
CERTIFICATE = next(iter(make_cluster()[0].all_certificates()))
_LABEL = r'[a-z]+="(?:[^"\\\n]|\\["\\n])*"'
_SAMPLE = re.compile(rf"(strongbox_certificate_[a-z_]+)\{{{_LABEL}(?:,{_LABEL})*\}} \d+")


def overview(name="internal"):
    renew = NOW + datetime.timedelta(days=9)
    return CertificateReport(
        "payments",
        NOW,
        (
            CertificateStatus(
                CertificateLocation.STORE,
                "kafka1",
                name,
                CERTIFICATE,
                renew,
                "renewal is due",
                "do this",
            ),
            CertificateStatus(
                CertificateLocation.STORE,
                "kafka1",
                "client",
                None,
                None,
                "there is none",
                "do this",
            ),
            CertificateStatus(CertificateLocation.PORT, "kafka1", "9093 internal", CERTIFICATE),
            # An external CA and its successor, which has the same name.
            CertificateStatus(CertificateLocation.AUTHORITY, "", "Bank root", CERTIFICATE, NOW),
            CertificateStatus(CertificateLocation.AUTHORITY, "", "Bank root", CERTIFICATE, renew),
        ),
        {"kafka2": "down"},
    )


def test_metrics_are_valid_prometheus_text_with_escaped_labels():
    """Each metric has one TYPE line, before its samples. Label values may contain any character."""
    lines = expiry_formats.format_certificate_metrics(overview('odd "name"\\\n')).splitlines()
    assert len({line.rpartition(" ")[0] for line in lines}) == len(lines), "Prometheus takes none"
    described = ""
    for line in lines:
        if line.startswith("# TYPE "):
            _, _, described, kind = line.split()
            assert kind == "gauge"
        elif not line.startswith("# HELP "):
            match = _SAMPLE.fullmatch(line)
            assert match, line
            assert match[1] == described
    assert len({line for line in lines if line.startswith("# TYPE")}) == 5
    end = int(CERTIFICATE.not_valid_after_utc.timestamp())
    assert sum(line.endswith(f" {end}") for line in lines) == 3


def test_same_fix_is_listed_once():
    assert expiry_formats.list_certificate_fixes(overview()) == ["do this"]


def test_certificate_names_are_not_interpreted_as_console_markup(monkeypatch):
    # Importing the real module would monkey-patch threading for all later tests.
    looks = SimpleNamespace(collect_certificates=lambda *_: overview("Bank [/root] :key:"))
    monkeypatch.setitem(sys.modules, "strongbox.workflows.certs.certificate_listing", looks)
    assert "Bank [/root] :key:" in CliRunner().invoke(main, ["certs", "any.py"]).output


def test_metrics_file_is_replaced_atomically_and_is_world_readable(tmp_path):
    path = tmp_path / "strongbox.prom"
    path.write_text("before")
    mask = os.umask(0o077)
    try:
        expiry_formats.write_metrics_file(path, "after")
    finally:
        os.umask(mask)
    assert path.read_text() == "after"
    assert stat.S_IMODE(path.stat().st_mode) == 0o644
    with pytest.raises(UnicodeEncodeError):
        expiry_formats.write_metrics_file(path, "\ud800")
    assert path.read_text() == "after"
    assert list(tmp_path.iterdir()) == [path]
