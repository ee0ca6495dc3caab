"""Renders a cluster's Prometheus configuration and Grafana dashboard, without credentials. Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from strongbox.pki.certificate_profiles import get_exporter_name
from strongbox.services.java_service import load_role_templates

_TEMPLATE_DIR = Path(__file__).parent / "templates"
_WIDTH, _HEIGHT = 8, 7  # of a panel, on Grafana's 24 columns


def render_monitoring_files(cluster: str, hosts: Mapping[str, str], place: str) -> dict[str, bytes]:
    """Return the Prometheus configuration, targets, alert rules and Grafana dashboard, by file
    name.

    :param hosts: ``host:port`` -> the host's service.
    :param place: the directory for these files on the Prometheus server.
    """
    targets = [
        {"targets": [target], "labels": {"cluster": cluster, "service": service}}
        for target, service in hosts.items()
    ]
    template = load_role_templates(_TEMPLATE_DIR).get_template("prometheus.yml.j2")
    # Prometheus verifies one name for each scrape job, so each host gets a job.
    jobs = {target: get_exporter_name(target.rpartition(":")[0]) for target in hosts}
    config = template.render(place=place, jobs=jobs)
    return {
        "prometheus.yml": config.encode(),
        "targets.json": _encode_json(targets),
        "rules.yml": (_TEMPLATE_DIR / "rules.yml").read_bytes(),
        "dashboard.json": _encode_json(build_grafana_dashboard()),
    }


def _encode_json(data: object) -> bytes:
    return (json.dumps(data, indent=1) + "\n").encode()


def build_grafana_dashboard() -> dict[str, Any]:
    """Return a Grafana dashboard that works for any cluster, which the viewer selects."""
    panels = yaml.safe_load((_TEMPLATE_DIR / "dashboard.yaml").read_text())
    source = {"type": "prometheus", "uid": "${source}"}
    return {
        "title": "Kafka, by strongbox",
        "uid": "kafka-strongbox",
        "schemaVersion": 36,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "templating": {
            "list": [
                {
                    "name": "source",
                    "label": "Prometheus",
                    "type": "datasource",
                    "query": "prometheus",
                },
                {
                    "name": "cluster",
                    "type": "query",
                    "datasource": source,
                    "refresh": 1,
                    "query": 'label_values(up{job="kafka-strongbox"}, cluster)',
                },
            ]
        },
        "panels": [_build_panel(number, source, panel) for number, panel in enumerate(panels)],
    }


def _build_panel(number: int, source: Mapping[str, str], panel: Sequence[str]) -> dict[str, Any]:
    title, unit, legend, query = panel
    row, column = divmod(number, 24 // _WIDTH)
    return {
        "id": number + 1,
        "type": "timeseries",
        "title": title,
        "datasource": source,
        "gridPos": {"x": column * _WIDTH, "y": row * _HEIGHT, "w": _WIDTH, "h": _HEIGHT},
        "fieldConfig": {"defaults": {"unit": unit, "min": 0}, "overrides": []},
        "targets": [{"refId": "A", "expr": query, "legendFormat": legend}],
    }
