"""The checks of a host's audit log and forwarder."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from pyinfra.api.exceptions import PyinfraError

from strongbox.compliance.check_types import (
    AUDIT_RESET_PREFIX,
    CheckResult,
    define_check,
)
from strongbox.roles.audit import evidence
from strongbox.roles.audit.checkpoints import ChainBaseline, Checkpoint
from strongbox.roles.audit.files import AuditHost
from strongbox.roles.audit.host.log_status import AuditLogStatus

_NO_CHECKPOINT = (
    f"the log is older than {evidence.CHAIN_DAYS} days, but no earlier report has its checkpoint, "
    "so a rewrite or an open finding would not show: restore the reports to evidence_dir or, if "
    "there are none, keep this one and verify again"
)


@dataclass
class CheckInput:
    """:param find_previous_evidence: returns a check's baseline from earlier reports, by its ID.
    :param find_impersonation_risk: None unless the forwarder may share a CA with the brokers.
    """

    name: str
    host: AuditHost
    find_previous_evidence: Callable[[str], Sequence[str]]
    find_impersonation_risk: Callable[[], list[str]] | None = None

    @cached_property
    def baseline(self) -> ChainBaseline:
        return ChainBaseline.parse(self.find_previous_evidence(check_chain.check.id))

    @cached_property
    def checkpoints(self) -> list[Checkpoint]:
        """The ends of the hash chains when they were last found intact."""
        return [*self.baseline.checkpoints]

    @cached_property
    def chains(self) -> evidence.Chains:
        since = self.baseline.failing_since
        return evidence.verify_recent_chains(self.name, self.host, self.checkpoints, since)

    def compare_chains(self) -> CheckResult:
        return evidence.check_against_baseline(self.name, self.host, self.chains, self.baseline)

    @cached_property
    def reset(self) -> CheckResult:
        """The result of resetting the checkpoints."""
        return evidence.reset_baseline(self.name, self.host, self.compare_chains())

    @property
    def written_baseline(self) -> Sequence[str]:
        return self.find_previous_evidence(check_written.check.id)

    @property
    def status(self) -> AuditLogStatus:
        return evidence.inspect_logs(self.name, self.checkpoints, self.written_baseline)


def _explain_no_siem(it: CheckInput) -> str:
    return "" if it.host.settings.siem else "audit_siem is not set"


@define_check(
    "audit.written",
    "The host and its service write an audit log, and no loss of events is unresolved",
    "PCI 10.2.1", "164.312(b)", "AU-2", "AU-12",
)  # fmt: skip
def check_written(it: CheckInput) -> CheckResult:
    accepted = it.written_baseline
    is_reset = it.name in it.host.settings.reset and any(
        line.startswith(AUDIT_RESET_PREFIX) for line in it.reset.exemptions
    )
    try:
        return evidence.check_log_written(it.status, it.name, it.host, accepted, is_reset)
    except PyinfraError as error:
        baseline = evidence.postpone_loss_search(it.checkpoints, accepted)
        return CheckResult((), "", [str(error)], baseline=baseline)


@define_check(
    "audit.chain", "The audit log's hash chains are unbroken for the last 7 days",
    "PCI 10.3.2", "AU-9",
)  # fmt: skip
def check_chain(it: CheckInput) -> CheckResult:
    if it.name in it.host.settings.reset:
        return it.reset
    result = it.compare_chains()
    if not it.checkpoints and evidence.has_older_events(it.chains):
        result = replace(result, unknown=[*result.unknown, _NO_CHECKPOINT])
    if not result.findings:
        return result
    return replace(
        result, findings=[*result.findings[:-1], f"{result.findings[-1]}. {_advise_reset(it)}"]
    )


def _advise_reset(it: CheckInput) -> str:
    reason = f"{it.name} was rebuilt"
    options = ["--audit-reset", it.name, "--audit-reset-reason", reason]
    return (
        "Unless the host was rebuilt or its volume main replaced, treat this as tampering. Once "
        "you know the cause, give it as the reason of a reset: "
        f"`strongbox run verify {shlex.join(options)}`"
    )


@define_check(
    "audit.kept", "Audit events are retained on the host for the declared period",
    "PCI 10.5.1", "AU-11",
)  # fmt: skip
def check_retention(it: CheckInput) -> CheckResult:
    return evidence.check_retention(it.status, it.host, it.chains)


@define_check(
    "audit.sent", "All audit events, except those of the last few minutes, have left the host",
    "PCI 10.3.3", "AU-4(1)", "AU-9", disabled_by=_explain_no_siem,
)  # fmt: skip
def check_sent(it: CheckInput) -> CheckResult:
    return evidence.check_delivery_lag(it.status, it.host)


@define_check(
    "audit.arrives", "A test audit event from the host reaches the declared SIEM",
    "PCI 10.3.3", "AU-4(1)", disabled_by=_explain_no_siem,
)  # fmt: skip
def check_arrival(it: CheckInput) -> CheckResult:
    return evidence.check_test_event_arrives(it.name, it.host)


@define_check(
    "audit.identity",
    "The audit forwarder's certificate from a corporate CA cannot be used to impersonate a broker",
    "IA-3", "IA-9", "SC-17", where=lambda it: it.find_impersonation_risk,
)  # fmt: skip
def check_forwarder_identity(it: CheckInput) -> CheckResult:
    assert it.find_impersonation_risk is not None
    return CheckResult(it.find_impersonation_risk(), "not a server certificate for any broker")
