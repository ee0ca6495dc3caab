"""Settings of the metrics that hosts serve to Prometheus."""

from __future__ import annotations

from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field

from strongbox.engine.recommendations import Recommended
from strongbox.engine.settings import Port, RoleSettings
from strongbox.roles.tls.pki.certificate_profiles import EXPORTER_NAME
from strongbox.system.archive_spec import validate_archive_source, validate_digest_setting

_MONITORING = Recommended(
    rank=38,
    title="Serve metrics to Prometheus",
    why="Otherwise, no alert reports a full disk, a lost replica or an expiring certificate.",
    value=9100,
    page="metrics",
    judge=lambda port: "",
    note="This makes a rolling restart. On RHEL or Amazon Linux, also set metrics_archive.",
    then=["strongbox run site", "strongbox metrics"],
)
_NAME_PER_HOST = Recommended(
    rank=76,
    title="Give each node_exporter its own name",
    why="Otherwise, one host can serve false metrics for another.",
    value=True,
    page="metrics",
    then=["strongbox run site"],
)


class MetricsSettings(RoleSettings):
    prefix: ClassVar[str] = "metrics"

    port: Annotated[Port | None, _MONITORING] = Field(
        default=None,
        description="Port, such as 9100, on which each host serves host and service metrics for "
        "monitoring with Prometheus. It uses mTLS 1.3 and requires a certificate from the "
        "`cluster` CA. If not set, no metrics are served. See `strongbox help metrics`.",
    )
    archive: Annotated[str, AfterValidator(validate_archive_source)] | None = Field(
        default=None,
        description="Official release archive of node_exporter, for distributions that do not "
        "package it: a path on the operator's machine, or an https URL that each host downloads. "
        "See `strongbox help metrics`.",
    )
    archive_sha512: Annotated[str, AfterValidator(validate_digest_setting)] | None = Field(
        default=None,
        description="SHA-512 checksum of metrics_archive: 128 hex digits, or a file in the format "
        "of sha512sum. Default: the checksum file next to the archive.",
    )
    name_per_host: Annotated[bool, _NAME_PER_HOST] = Field(
        default=False,
        description="Adds a name of its own to each node_exporter's certificate, and makes "
        "`strongbox metrics` write one scrape job per host that checks it. Otherwise one host's "
        "exporter can pass as another's. Existing scrape jobs keep working.",
    )
    drop_host_sans: bool = Field(
        default=False,
        description="Remove the host's name and addresses from the node_exporter certificates of "
        "an earlier release, once Prometheus has the `server_name` that `strongbox metrics` "
        "writes. They are never added again. For one run: --data metrics_drop_host_sans=true.",
    )

    def get_server_name(self, hostname: str) -> str:
        """Return the SAN by which a scraper verifies a host's node_exporter."""
        return f"{hostname}.{EXPORTER_NAME}" if self.name_per_host else EXPORTER_NAME
