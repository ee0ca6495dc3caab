"""The check of node_exporter's certificate."""

from __future__ import annotations

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    define_check,
)
from strongbox.roles.metrics.role import MetricsHostRole


@define_check(
    "metrics.identity",
    "node_exporter's certificate cannot be used to impersonate the host's service",
    "IA-3", "IA-9", "SC-17", where=lambda role: role.host,
)  # fmt: skip
def check_exporter_identity(role: MetricsHostRole) -> CheckResult:
    names = role.read_host_sans()
    if names is None:
        raise InspectionError(
            "node_exporter has no readable certificate: run `strongbox run site` to issue one"
        )
    finding = (
        f"node_exporter's certificate is valid for {', '.join(names)}: run `strongbox run site`, "
        "then give Prometheus the scrape jobs that `strongbox metrics -i INVENTORY` writes"
    )
    return CheckResult([finding] if names else [], "no SAN names the host")
