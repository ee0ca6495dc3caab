"""Settings of the metrics that hosts serve to Prometheus."""

from __future__ import annotations

from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field

from strongbox.engine.recommendations import Recommended
from strongbox.engine.settings import Port, RoleSettings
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
