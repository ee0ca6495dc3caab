"""Formats a cluster's certificate overview as a table, JSON or Prometheus metrics.

Pure, except for `write_metrics_file`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from cryptography import x509
from rich.table import Table

from strongbox.operator_io import atomic_write
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import count_with_noun
from strongbox.pki import keystores
from strongbox.roles.tls.expiry_report import (
    CertificateLocation,
    CertificateReport,
    CertificateStatus,
)

_METRIC = "strongbox_certificate"


def build_certificate_table(overview: CertificateReport) -> Table:
    result = Table(
        "host", "kind", "certificate", "issued by", "days left", "", box=None, pad_edge=False
    )
    for entry in overview.entries:
        result.add_row(
            entry.host or "-",
            str(entry.kind),
            entry.name,
            entry.issuer,
            str(_days_left(entry.certificate, overview)) if entry.certificate else "",
            entry.problem,
        )
    return result


def format_certificates_in_use(overview: CertificateReport) -> Iterator[str]:
    """Yield a line for each. A table would cut the serials short in a narrow terminal."""
    for item in overview.in_use:
        days = count_with_noun((item.not_after - overview.at).days, "day")
        line = f"in use: {item.name}, serial {item.serial}, {days} left, {item.activity}"
        yield f"{line}: {item.problem}" if item.problem else line


def list_certificate_fixes(overview: CertificateReport) -> list[str]:
    """Return the fixes for all certificate problems in `overview`, without duplicates."""
    fixes = [entry.remedy for entry in overview.entries_with_problems]
    return list(dict.fromkeys(fixes + [item.remedy for item in overview.in_use if item.problem]))


def _days_left(certificate: x509.Certificate, overview: CertificateReport) -> int:
    return (certificate.not_valid_after_utc - overview.at).days


def format_overview_json(overview: CertificateReport) -> str:
    return json.dumps(
        {
            "cluster": overview.cluster,
            "at": overview.at.isoformat(timespec="seconds"),
            "certificates": [
                _certificate_entry_to_dict(entry, overview) for entry in overview.entries
            ],
            "in_use": [
                asdict(item)
                | {
                    "not_after": item.not_after.isoformat(),
                    "remedy": rewrite_commands(item.remedy),
                    "last_used": item.last_used.isoformat(timespec="seconds"),
                }
                for item in overview.in_use
            ],
            "unknown": {
                host: rewrite_commands(reason) for host, reason in overview.unknown.items()
            },
        },
        indent=2,
    )


def _certificate_entry_to_dict(
    entry: CertificateStatus, overview: CertificateReport
) -> dict[str, Any]:
    details: dict[str, Any] = {}
    if certificate := entry.certificate:
        details = {
            "subject": certificate.subject.rfc4514_string(),
            "issuer": certificate.issuer.rfc4514_string(),
            "serial": f"{certificate.serial_number:x}",
            "sha256": keystores.certificate_fingerprint(certificate),
            "not_before": certificate.not_valid_before_utc.isoformat(),
            "not_after": certificate.not_valid_after_utc.isoformat(),
            "days_left": _days_left(certificate, overview),
        }
    return {
        "kind": str(entry.kind),
        "host": entry.host,
        "name": entry.name,
        **details,
        "renew_from": entry.renew_from and entry.renew_from.isoformat(timespec="seconds"),
        "problem": entry.problem,
        "remedy": rewrite_commands(entry.remedy),
    }


def format_certificate_metrics(overview: CertificateReport) -> str:
    """Return the certificate overview as metrics in Prometheus' text format.

    The labels stay the same when a certificate is renewed.
    """
    cluster_label = {"cluster": overview.cluster}
    hosts = {entry.host for entry in overview.entries if entry.host} | overview.unknown.keys()
    labelled = [
        ({**cluster_label, "kind": str(entry.kind), "host": entry.host, "name": entry.name}, entry)
        for entry in overview.entries
    ]
    certificates = [(labels, item.certificate) for labels, item in labelled if item.certificate]
    renewals = [(labels, item.renew_from) for labels, item in labelled if item.renew_from]
    lines = [
        *_format_gauge(
            "not_after_timestamp_seconds",
            "When the certificate expires.",
            ((labels, item.not_valid_after_utc.timestamp()) for labels, item in certificates),
        ),
        *_format_gauge(
            "renewal_timestamp_seconds",
            "When the certificate becomes due for renewal.",
            ((labels, moment.timestamp()) for labels, moment in renewals),
        ),
        *_format_gauge(
            "port_differs",
            "1 when a port presents or trusts certificates other than those on disk.",
            (
                (labels, bool(entry.problem))
                for labels, entry in labelled
                if entry.kind is CertificateLocation.PORT
            ),
        ),
        *_format_gauge(
            "host_readable",
            "0 when a host, or one of its ports, did not answer.",
            (
                ({**cluster_label, "host": host}, host not in overview.unknown)
                for host in sorted(hosts)
            ),
        ),
        *_format_gauge(
            "check_timestamp_seconds",
            "When the certificates were checked.",
            [(cluster_label, overview.at.timestamp())],
        ),
    ]
    return "".join(f"{line}\n" for line in lines)


def _format_gauge(
    name: str, meaning: str, values: Iterable[tuple[Mapping[str, str], float]]
) -> Iterator[str]:
    yield f"# HELP {_METRIC}_{name} {meaning}"
    yield f"# TYPE {_METRIC}_{name} gauge"
    samples: dict[str, int] = {}
    for labels, value in values:
        label_text = ",".join(
            f'{key}="{_escape_label_value(text)}"' for key, text in labels.items()
        )
        # An external CA and its successor can have the same name: report the later time.
        samples[label_text] = max(int(value), samples.get(label_text, 0))
    yield from (
        f"{_METRIC}_{name}{{{label_text}}} {value}" for label_text, value in samples.items()
    )


def _escape_label_value(text: str) -> str:
    return text.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")


def write_metrics_file(path: Path, text: str) -> None:
    """Write `text` to `path` atomically, as a world-readable file."""
    atomic_write.write_atomically(path, text.encode(), 0o644)
