"""Settings of the verification and its report."""

from __future__ import annotations

import datetime
import re
from typing import Annotated, ClassVar

from pydantic import AfterValidator, BeforeValidator, Field

from strongbox.compliance.controls import FRAMEWORKS
from strongbox.compliance.crypto_assets import KeyKind
from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.compliance.report_signing import ReportSigning
from strongbox.engine.recommendations import Recommended, judge_command
from strongbox.engine.settings import WEAKER, Names, RoleSettings, Settings
from strongbox.operator_io.secret_source import parse_command_setting


def _validate_ports(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        found = re.fullmatch(r"(tcp|udp)/([0-9]{1,5})", value)
        if not found or not 1 <= int(found[2]) <= 65535:
            raise ValueError(f"{value[:20]!r} is not a port: write tcp/9100 or udp/123")
    return values


def _validate_frameworks(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        if value not in FRAMEWORKS:
            raise ValueError(
                f"{value[:40]!r} is not a known compliance framework: use {', '.join(FRAMEWORKS)}"
            )
    return values


def _validate_scanner(command: tuple[str, ...]) -> tuple[str, ...]:
    if command and not any("{sbom}" in word for word in command):
        raise ValueError("the command has no {sbom}: write that in place of the SBOM's path")
    return command


def _parse_iso_date(value: object) -> str:
    try:
        return datetime.date.fromisoformat(str(value)).isoformat()
    except ValueError:
        raise ValueError(f"{str(value)[:40]!r} is not a date: write it as 2027-03-31") from None


def _validate_cryptoperiods(days: dict[str, int]) -> dict[str, int]:
    for kind, limit in days.items():
        if kind not in [*KeyKind]:
            raise ValueError(f"{kind[:40]!r} is not a kind of key: use {', '.join(KeyKind)}")
        if not 1 <= limit <= 36_500:
            raise ValueError(f"{kind} must be 1 to 36500 days: leave it out for no maximum age")
    return days


def _validate_key_date(value: object) -> str:
    if (day := _parse_iso_date(value)) != str(value):  # ISO 8601 also has 20270331 and 2027-W13
        raise ValueError(f"{str(value)!r} is not a date: write it as '2027-03-31'")
    if not "1970" <= day < "3000":
        raise ValueError(f"{day} cannot be the date of a key: correct the year")
    return day


class AcceptedRisk(Settings):
    """The reason why a security-weakening setting or an open CVE is accepted, and until when."""

    reason: str = Field(min_length=1, description="Why the risk is accepted. Reports show it.")
    until: Annotated[str, BeforeValidator(_parse_iso_date)] = Field(
        default="",
        description="Last day of the exception, such as 2027-03-31. After it, `strongbox run "
        "verify` reports a finding while the setting is in force or the CVE is open. Required for "
        "a CVE.",
    )

    def has_expired(self, today: datetime.date) -> bool:
        return bool(self.until) and today > datetime.date.fromisoformat(self.until)


# The kinds whose dates strongbox records. Others need a key service or the operator to date them.
_DEFAULT_CRYPTOPERIODS = {
    "machine": 365,
    "recovery": 730,
    "volume": 730,
    "certificate": 365,
    "ca": 1825,
    "signing": 730,
}
_CRYPTOPERIODS = Recommended(
    rank=32,
    title="Set a cryptoperiod for every kind of key",
    why="Verification reports an overdue key only if its kind of key has a cryptoperiod.",
    value=_DEFAULT_CRYPTOPERIODS | {"wrapping": 730, "ebs": 730, "message": 730},
    page="key-inventory",
    judge=lambda days: "",  # which kinds are needed depends on the cluster
    note="Verification then needs credentials for any key service, to read the keys' dates.",
)
_SIGNED_REPORTS = Recommended(
    rank=36,
    title="Sign the reports",
    why="Otherwise, whoever can write to the stored reports can change them unnoticed.",
    value="~/.ssh/strongbox-reports",
    page="verify",
    judge=lambda path: "" if path.strip() else "is not set",
    then=["strongbox run verify"],
)
_SCANNER = Recommended(
    rank=62,
    title="Scan the libraries for vulnerabilities",
    why="strongbox's own list has the CVEs of Kafka and ZooKeeper, not those of their libraries.",
    value="osv-scanner scan source --format cyclonedx-1-5 -L {sbom}",
    page="cves",
    judge=judge_command,
    note="Install OSV-Scanner, or name Trivy or Grype.",
)


class EvidenceSettings(RoleSettings):
    prefix: ClassVar[str] = "evidence"

    dir: str = Field(
        default="evidence",
        min_length=1,
        description="Directory on the operator's machine for the compliance reports of `strongbox "
        "run verify`, with a subdirectory for each run.",
    )
    signing_key: Annotated[str, _SIGNED_REPORTS] = Field(
        default="",
        description="SSH key on the operator's machine that signs each report: a private key, or "
        "the public key of one in ssh-agent. Start the path with ~/ to give each operator their "
        "own. See `strongbox help report-signing`.",
    )
    signers_file: str = Field(
        default="report_signers",
        min_length=1,
        description="File with the keys that may sign reports, in the format of OpenSSH's allowed "
        "signers. If it exists, `strongbox evidence` checks the signatures.",
    )
    requirements: Annotated[Names, AfterValidator(_validate_frameworks)] = Field(
        default=("pci-dss", "hipaa", "nist-800-53"),
        strict=False,
        description=f"Compliance frameworks by which reports are grouped: {', '.join(FRAMEWORKS)}.",
    )
    accepted: dict[str, AcceptedRisk] = Field(
        default_factory=dict,
        description="Accepted exceptions: for each weaker setting or item of `strongbox "
        "readiness`, by its name, a reason and an optional expiry date; for each open CVE, by its "
        "ID, a reason and an expiry date.",
    )
    scanner: Annotated[
        tuple[str, ...],
        BeforeValidator(parse_command_setting),
        AfterValidator(_validate_scanner),
        _SCANNER,
    ] = Field(
        default=(),
        description="Command on the operator's machine that scans the SBOM at `{sbom}` and prints "
        "the vulnerabilities as CycloneDX JSON. `strongbox run verify` reports them. See "
        "`strongbox help cves`.",
    )
    cryptoperiod_days: Annotated[
        dict[str, int], AfterValidator(_validate_cryptoperiods), _CRYPTOPERIODS
    ] = Field(
        default=_DEFAULT_CRYPTOPERIODS,
        description="Key rotation policy: the maximum age in days for each kind of key "
        f"({', '.join(KeyKind)}). `strongbox run verify` reports an older key. Your dictionary "
        "replaces the default. See `strongbox help key-inventory`.",
    )
    key_dates: dict[str, Annotated[str, BeforeValidator(_validate_key_date)]] = Field(
        default_factory=dict,
        description="Creation dates, such as 2027-03-31, of keys that have no recorded one: by "
        "age recipient, or by the key ID that `strongbox run verify` prints. Reports mark them as "
        "declared.",
    )
    open_ports: Annotated[tuple[str, ...], AfterValidator(_validate_ports)] = Field(
        default=(),
        strict=False,
        description="Ports that may be open on the host in addition to those of SSH and "
        "strongbox, such as tcp/9100 for a monitoring agent.",
    )
    allow_crashes: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: lets `strongbox prove` crash this cluster's brokers, one at a time. "
        "For labs and staging only.",
    )
    prove: str = Field(
        default="",
        description="Confirms the cluster whose brokers `strongbox run prove` may crash. "
        "`strongbox prove` sets it for one run; never set it in group_data.",
    )

    @property
    def signing(self) -> ReportSigning:
        return ReportSigning(self.signing_key, self.signers_file)

    @property
    def cryptoperiods(self) -> Cryptoperiods:
        dates = {key: datetime.date.fromisoformat(day) for key, day in self.key_dates.items()}
        return Cryptoperiods(self.cryptoperiod_days, dates)
