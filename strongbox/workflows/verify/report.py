"""Renders a verification's report for the terminal, as JSON and as HTML, and stores it."""

from __future__ import annotations

import datetime
import hashlib
import json
import re
import shutil
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property
from pathlib import Path

from jinja2 import FileSystemLoader, StrictUndefined
from rich.console import Console
from rich.table import Table
from rich.text import Text

from strongbox import version
from strongbox.compliance.acceptance import find_acceptance_problem
from strongbox.compliance.check_types import AUDIT_RESET_PREFIX, Check, CheckOutcome
from strongbox.compliance.controls import (
    RequirementCoverage,
    map_checks_to_requirements,
)
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.compliance.gap_types import GapKind, Risk, RiskGroup, Severity
from strongbox.compliance.report_signing import SUMS, ReportSigning, SigningError
from strongbox.compliance.stored_reports import (
    CBOM,
    SBOM,
    CarriedState,
    PreviousReport,
    StoredAnswer,
)
from strongbox.engine.host.identity_files import IN_TPM, ON_ROOT_DISK, ON_VOLUME
from strongbox.engine.templates import CachingEnvironment
from strongbox.operator_io import atomic_write, git
from strongbox.operator_io.links import refuse_links
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import count_with_noun, escape_unprintable
from strongbox.workflows.verify.ageing import list_ageing_warnings
from strongbox.workflows.verify.cbom import render_cbom
from strongbox.workflows.verify.cluster_diagram import build_cluster_diagram
from strongbox.workflows.verify.crypto_inventory import CryptoInventory
from strongbox.workflows.verify.evaluate import CLEAN, COULD_NOT_TELL, compute_exit_code
from strongbox.workflows.verify.host.host_state import Jar, Unreadable
from strongbox.workflows.verify.key_age import FirstListed
from strongbox.workflows.verify.model import (
    CheckAnswer,
    ExpectedHost,
    HostInspection,
    parse_setting_name,
    select_membership_gaps,
    worst_outcome,
)
from strongbox.workflows.verify.open_cves import ACCEPTED_PREFIX
from strongbox.workflows.verify.protection_summary import ProtectionSummary
from strongbox.workflows.verify.sbom import render_sbom

_OUTCOME_MARKS = {
    CheckOutcome.HOLDS: ("✓", "green"),
    CheckOutcome.FINDING: ("✗", "red"),
    CheckOutcome.UNKNOWN: ("?", "yellow"),
    CheckOutcome.OFF: ("-", "yellow"),
}
_OUTCOME_LABELS = {
    CheckOutcome.HOLDS: "passed",
    CheckOutcome.FINDING: "failed",
    CheckOutcome.UNKNOWN: "unknown",
    CheckOutcome.OFF: "switched off",
}
# The checks that any one host runs for the cluster. Its baseline outdates those of the others.
_CLUSTER_WIDE_BASELINES = frozenset({"messages.stored", "messages.recipients"})
_ROOT_LABELS: Mapping[object, str] = {True: "encrypted", False: "not encrypted"}
_IDENTITY_LABELS = {
    IN_TPM: "TPM",
    ON_VOLUME: "encrypted volume",
    ON_ROOT_DISK: "encrypted root disk",
}
_FAILED_PROOFS = {"not proved": "did not prove its identity", "TPM fault": "reports a TPM fault"}

_GAP_KIND_LABELS = {
    GapKind.DEFECT: "open defect of strongbox",
    GapKind.CLOSABLE: "the operator can close it",
    GapKind.INHERENT: "limit of any such system",
}
_RISK_GROUP_TITLES = {
    RiskGroup.ACTION: "known risks to act on",
    RiskGroup.QUESTION: "known risks that may apply (questions)",
    RiskGroup.LIMIT: "limits of this cluster's features",
}


def _describe_root_file_system(inspection: HostInspection) -> str:
    on_dm_crypt = inspection.host.is_root_encrypted if inspection.host else None
    if on_dm_crypt is True or inspection.is_root_on_encrypted_ebs is False:
        return _ROOT_LABELS.get(on_dm_crypt, "unknown")
    return "encrypted by EBS" if inspection.is_root_on_encrypted_ebs else "unknown"


def _describe_identity(inspection: HostInspection) -> str:
    if inspection.identity_place:
        return _IDENTITY_LABELS[inspection.identity_place]
    if inspection.has_failed_proof:
        return "TPM fault" if inspection.claims_tpm_fault else "not proved"
    return "SSH key only" if inspection.host else "unknown"


@dataclass(frozen=True)
class EvidenceLine:
    """One line of evidence, with all hosts and checks that reported it."""

    text: str
    hosts: tuple[str, ...]
    checks: tuple[Check, ...]


@dataclass(frozen=True)
class AuditReset:
    """An operator's reset of a host's audit checkpoints."""

    host: str
    operator: str
    reason: str


def list_audit_resets(answers: Iterable[CheckAnswer | StoredAnswer]) -> list[AuditReset]:
    return [
        AuditReset(answer.host, *line.removeprefix(AUDIT_RESET_PREFIX).partition(": ")[::2])
        for answer in answers
        for line in answer.evidence
        if answer.outcome is CheckOutcome.OFF and line.startswith(AUDIT_RESET_PREFIX)
    ]


@dataclass(frozen=True)
class CheckSummary:
    """A check with its answers from all hosts, the worst first."""

    check: Check
    answers: tuple[CheckAnswer, ...]

    @property
    def outcome(self) -> CheckOutcome:
        return self.answers[0].outcome

    @property
    def passed_hosts_text(self) -> str:
        """The number of hosts on which the check passed, as text such as "2 of 3"."""
        holds = sum(answer.outcome is CheckOutcome.HOLDS for answer in self.answers)
        return f"{holds} of {len({answer.host for answer in self.answers})}"

    @cached_property
    def disabling_settings(self) -> list[str]:
        """The settings that switch the check off on any host."""
        off = (answer for answer in self.answers if answer.outcome is CheckOutcome.OFF)
        return [*dict.fromkeys(line for answer in off for line in answer.evidence)]

    @property
    def is_off_everywhere(self) -> bool:
        return all(answer.outcome is CheckOutcome.OFF for answer in self.answers)

    @property
    def has_run(self) -> bool:
        """Whether any part of the check was enabled on any host, even if its outcome is unknown."""
        return not self.is_off_everywhere or any(answer.remainder for answer in self.answers)

    def as_data(self) -> dict[str, object]:
        return {
            **asdict(self.check),
            "outcome": self.outcome,
            "answers": [
                {"host": item.host, "outcome": item.outcome, "evidence": item.evidence}
                | ({"remainder": item.remainder} if item.remainder else {})
                for item in self.answers
            ],
        }


@dataclass(frozen=True)
class VerificationReport:
    """The results of one verification of a cluster.

    :param versions: the hosts that run each version, by software name and version.
    :param weaker: each security-weakening setting in use, with its hosts.
    :param accepted: the reason and expiry date of each accepted security-weakening setting or CVE,
        by its name.
    :param frameworks: the compliance frameworks to group by, as keys of
        `compliance_controls.FRAMEWORKS`.
    :param manifest: the hosts that have each managed file, by path and observed SHA-256.
    :param left_out: hosts of the cluster that the report does not cover.
    :param uninspected: those of ``hosts`` that could not be inspected.
    :param short_of: by requirement code, the settings that fall short of the requirement.
    :param strongbox: the version of strongbox that ran the checks.
    :param jars: by host name; None where they are not known.
    :param root_file_systems: the hosts, by whether that file system is encrypted.
    :param is_signed: it is stored with a signature, and names the report before it as ``previous``.
    :param inherited: what it took from earlier reports.
    :param declared: the expected state of ``hosts``, from which the cluster is drawn.
    :param host_identities: the hosts, by what has authenticated them.
    :param risks: the known gaps that apply to the cluster, the worst first.
    """

    cluster: str
    time: datetime.datetime
    hosts: tuple[str, ...]
    answers: tuple[CheckAnswer, ...]
    versions: Mapping[str, Mapping[str, Sequence[str]]]
    weaker: Mapping[str, Sequence[str]]
    manifest: Mapping[tuple[str, str], Sequence[str]]
    left_out: Sequence[str] = ()
    accepted: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    frameworks: Sequence[str] = ()
    uninspected: Sequence[str] = ()
    short_of: Mapping[str, Sequence[str]] = field(default_factory=dict)
    strongbox: str = field(default_factory=version.get_running_version)
    inventory: CryptoInventory = field(default_factory=CryptoInventory)
    jars: Mapping[str, Sequence[Jar] | None] = field(default_factory=dict)
    root_file_systems: Mapping[str, Sequence[str]] = field(default_factory=dict)
    is_signed: bool = False
    previous: PreviousReport | None = None
    inherited: CarriedState = field(default_factory=CarriedState)
    declared: Mapping[str, ExpectedHost] = field(default_factory=dict, repr=False, compare=False)
    host_identities: Mapping[str, Sequence[str]] = field(default_factory=dict)
    risks: Sequence[Risk] = ()

    @staticmethod
    def from_results(
        cluster: str,
        declared: Mapping[str, ExpectedHost],
        looked: Mapping[str, HostInspection],
        answers: Iterable[CheckAnswer],
        time: datetime.datetime,
        left_out: Sequence[str] = (),
        first_listed: FirstListed | None = None,
    ) -> VerificationReport:
        """Build a report from the hosts' results, escaping all text that came from a host."""
        versions: dict[str, dict[str, list[str]]] = {}
        weaker: dict[str, list[str]] = {}
        manifest: dict[tuple[str, str], list[str]] = {}
        short_of: dict[str, list[str]] = {}
        jars: dict[str, Sequence[Jar] | None] = dict.fromkeys([*declared, *left_out])
        roots: dict[str, list[str]] = {}
        identities: dict[str, list[str]] = {}
        for name, expected in sorted(declared.items()):
            for code, settings in expected.short_of.items():
                short_of.setdefault(code, []).extend(settings)
            for choice in expected.weaker:
                weaker.setdefault(choice, []).append(name)
            observed = looked[name].host
            roots.setdefault(_describe_root_file_system(looked[name]), []).append(name)
            identities.setdefault(_describe_identity(looked[name]), []).append(name)
            if observed is None:
                continue
            if isinstance(observed.jars, list):
                jars[name] = observed.jars
            if not isinstance(observed.versions, Unreadable):
                for software, release in observed.versions.by_software().items():
                    by_version = versions.setdefault(software, {})
                    by_version.setdefault(escape_unprintable(release), []).append(name)
            paths = {} if isinstance(observed.paths, Unreadable) else observed.paths
            for path, state in paths.items():
                if state.sha256:
                    digest = escape_unprintable(state.sha256)
                    manifest.setdefault((escape_unprintable(path), digest), []).append(name)
        escaped = tuple(
            replace(
                answer,
                evidence=tuple(map(escape_unprintable, answer.evidence)),
                remainder=escape_unprintable(answer.remainder),
            )
            for answer in answers
        )
        first = next(iter(declared.values()))
        listings = {name: AssetListing(gaps=("the host was left out",)) for name in left_out}
        for name in declared:
            problem = looked[name].problem
            listings[name] = looked[name].assets + AssetListing(gaps=(problem,) if problem else ())
        inventory = CryptoInventory.from_listings(
            listings, first.cryptoperiods, first_listed or {}, time.date(), escape_unprintable
        )
        return VerificationReport(
            cluster=cluster,
            time=time,
            hosts=tuple(sorted(declared)),
            answers=escaped,
            versions=versions,
            weaker=weaker,
            manifest=dict(sorted(manifest.items())),
            left_out=left_out,
            accepted=first.accepted,
            frameworks=first.frameworks,
            uninspected=[name for name in sorted(declared) if looked[name].host is None],
            short_of=short_of,
            inventory=inventory,
            jars=jars,
            root_file_systems=roots,
            declared=declared,
            host_identities=identities,
            risks=first.risks,
        )

    @property
    def _carried(self) -> CarriedState:
        """The inherited state, with the baselines that this verification has renewed."""
        baselines = {check: {**hosts} for check, hosts in self.inherited.baselines.items()}
        for answer in self.answers:
            if answer.baseline is not None:
                if answer.check.id in _CLUSTER_WIDE_BASELINES:
                    baselines[answer.check.id] = {}
                baselines.setdefault(answer.check.id, {})[answer.host] = tuple(answer.baseline)
        return replace(self.inherited, baselines=baselines)

    @property
    def audit_resets(self) -> list[AuditReset]:
        return list_audit_resets(self.answers)

    @property
    def ageing_warnings(self) -> list[str]:
        return list_ageing_warnings(self.versions, self.time.date())

    @property
    def exit_code(self) -> int:
        return compute_exit_code(self.answers)

    @property
    def headline(self) -> str:
        passed = (
            "all enabled checks passed"
            if self.count_checks_with_outcome(CheckOutcome.OFF)
            else "all checks passed"
        )
        refused = [
            f"{name} {text}"
            for label, text in _FAILED_PROOFS.items()
            for name in self.host_identities.get(label, ())
        ]
        rest = self._format_headline(passed, "some checks unknown", "weaker setting")
        return ", ".join([*refused, rest])

    @property
    def outcome_totals_text(self) -> str:
        """A line with the number of hosts, and of checks with each outcome."""
        parts = [
            f"{count} {word}"
            for outcome, word in _OUTCOME_LABELS.items()
            if (count := self.count_checks_with_outcome(outcome))
        ]
        hosts = count_with_noun(len(self.hosts), "host")
        down = (
            f" ({', '.join(self.uninspected)} could not be inspected)" if self.uninspected else ""
        )
        checks = count_with_noun(len(self.check_summaries), "check")
        return f"{checks} on {hosts}: {', '.join(parts)}{down}"

    @property
    def inspected_totals_text(self) -> str:
        """A line with the outcomes on the inspected hosts alone; empty if those are all or none."""
        hosts = {*self.hosts} - {*self.uninspected}
        if not (hosts and self.uninspected):
            return ""
        answers = tuple(answer for answer in self.answers if answer.host in hosts)
        alone = replace(self, hosts=tuple(hosts), answers=answers, uninspected=())
        return f"without {', '.join(self.uninspected)}, {alone.outcome_totals_text}"

    @property
    def _legacy_headline(self) -> str:
        """The headline in the original wording of ``report.json``, which scripts may compare."""
        passed = "every claim holds"
        partly = sum(
            claim.has_run and claim.outcome is CheckOutcome.OFF for claim in self.check_summaries
        )
        if partly and not self.weaker:  # with a weaker setting the headline is already qualified
            passed += f", but {partly} {'is' if partly == 1 else 'are'} switched off in part"
        return self._format_headline(passed, "not every claim could be checked", "weaker choice")

    def _format_headline(self, passed: str, unknown: str, setting: str) -> str:
        """Return the report's one-line result.

        :param passed: the phrase for "all checks passed".
        :param unknown: the phrase for "some checks could not run".
        :param setting: the noun for a setting that weakens security.
        """
        findings, weaker = len(self.group_evidence(CheckOutcome.FINDING)), len(self.weaker)
        parts = [count_with_noun(findings, "finding")] if findings else []
        if self.exit_code == COULD_NOT_TELL:
            parts.append(unknown)
        if self.exit_code == CLEAN:
            parts.append(passed)
            parts += [f"but {count_with_noun(weaker, setting)}"] if weaker else []
        if accepted := len(self.accepted_cves):
            parts.append(f"with {count_with_noun(accepted, 'accepted CVE')}")
        if reset := [item.host for item in self.audit_resets]:
            parts.append(f"audit checkpoints of {' '.join(reset)} reset")
        parts += [f"without {' '.join(self.left_out)}"] if self.left_out else []
        return ", ".join(parts)

    @property
    def headline_colour(self) -> str:
        if self.exit_code == CLEAN:
            is_qualified = self.weaker or self.left_out or self.accepted_cves or self.audit_resets
            return "yellow" if is_qualified else "green"
        return "red" if self.group_evidence(CheckOutcome.FINDING) else "yellow"

    @cached_property
    def check_summaries(self) -> list[CheckSummary]:
        """Each check with its answers, the worst outcome first."""
        by_check: dict[Check, list[CheckAnswer]] = {}
        for answer in self.answers:
            by_check.setdefault(answer.check, []).append(answer)
        order = list(CheckOutcome)
        summaries = [
            CheckSummary(check, tuple(sorted(items, key=lambda item: order.index(item.outcome))))
            for check, items in by_check.items()
        ]
        return sorted(summaries, key=lambda claim: (order.index(claim.outcome), claim.check.id))

    @cached_property
    def _summaries_by_check(self) -> dict[Check, CheckSummary]:
        return {summary.check: summary for summary in self.check_summaries}

    @cached_property
    def requirements_by_framework(self) -> dict[str, list[RequirementCoverage]]:
        """The compliance requirements for which the report has evidence, by framework."""
        return map_checks_to_requirements(
            self.frameworks, (claim.check for claim in self.check_summaries)
        )

    @cached_property
    def _requirement_codes_by_check(self) -> dict[Check, list[str]]:
        codes: dict[Check, list[str]] = {}
        for items in self.requirements_by_framework.values():
            for item in items:
                for check in item.checks:
                    codes.setdefault(check, []).append(item.code)
        return codes

    def requirement_codes_for_check(self, check: Check) -> list[str]:
        """Return the codes of the compliance requirements for which a check is evidence."""
        return [*self._requirement_codes_by_check.get(check, ())]

    @property
    def may_lack_servers(self) -> bool:
        """Whether the cluster has, or may have, servers that are not in the inventory."""
        return bool(select_membership_gaps(self.answers))

    def worst_outcome_per_requirement(
        self, requirements: Iterable[RequirementCoverage]
    ) -> list[CheckOutcome]:
        """Return the worst outcome of each requirement's checks.

        A requirement is about the cluster, so it is unknown at best when hosts were left out, or
        may be missing from the inventory.
        """
        is_partial = self.left_out or self.may_lack_servers
        best = CheckOutcome.UNKNOWN if is_partial else CheckOutcome.HOLDS
        results = []
        for requirement in requirements:
            off = [CheckOutcome.OFF] if self.short_of.get(requirement.code) else []
            results.append(
                worst_outcome(
                    [
                        best,
                        *off,
                        *(claim.outcome for claim in self.checks_for_requirement(requirement)),
                    ]
                )
            )
        return results

    def checks_for_requirement(self, requirement: RequirementCoverage) -> list[CheckSummary]:
        """Return the checks, with their answers, that are evidence for a requirement."""
        summaries = map(self._summaries_by_check.get, requirement.checks)
        return [summary for summary in summaries if summary]

    def settings_disabling_requirement(self, requirement: RequirementCoverage) -> list[str]:
        """Return the settings that switch off a requirement or any of its checks."""
        off = (
            setting
            for claim in self.checks_for_requirement(requirement)
            for setting in claim.disabling_settings
        )
        return [*dict.fromkeys((*off, *self.short_of.get(requirement.code, ())))]

    @property
    def disabled_checks_by_setting(self) -> dict[str, list[Check]]:
        """The checks that each setting switches off."""
        by_setting: dict[str, list[Check]] = {}
        for claim in self.check_summaries:
            for setting in claim.disabling_settings:
                if not setting.startswith(ACCEPTED_PREFIX):  # see `accepted_cves`
                    by_setting.setdefault(setting, []).append(claim.check)
        return dict(sorted(by_setting.items()))

    @property
    def accepted_cves(self) -> list[EvidenceLine]:
        """The open CVEs that the operator has accepted, each with its expiry date and reason."""
        return [
            replace(line, text=line.text.removeprefix(ACCEPTED_PREFIX))
            for line in self.group_evidence(CheckOutcome.OFF)
            if line.text.startswith(ACCEPTED_PREFIX)
        ]

    def get_risk_acceptance(self, choice: str) -> Mapping[str, str]:
        """Return the declared reason and expiry date of a security-weakening setting; empty if it
        has none.
        """
        return self.accepted.get(parse_setting_name(choice), {})

    def select_risks(self, *severities: str) -> list[Risk]:
        return [risk for risk in self.risks if risk.gap.severity in severities]

    def _select_group(self, group: str) -> list[Risk]:
        """Return a group's risks, without the general limits that nobody has accepted."""
        return [
            risk
            for risk in self.risks
            if risk.group == group and (not risk.gap.is_general or self._find_acceptance(risk))
        ]

    @property
    def _group_totals_text(self) -> str:
        """The number of risks in each group, as text such as "2 to act on (1 high, 1 low),
        3 questions, 8 limits".
        """

        def count(risks: list[Risk], severities: Iterable[Severity]) -> str:
            counts = {
                severity: sum(risk.gap.severity is severity for risk in risks)
                for severity in severities
            }
            text = ", ".join(
                f"{number} {severity}" for severity, number in counts.items() if number
            )
            return f" ({text})" if text else ""

        actions, questions, limits = map(self._select_group, RiskGroup)
        return (
            f"{len(actions)} to act on{count(actions, Severity)}, "
            f"{count_with_noun(len(questions), 'question')}{count(questions, [Severity.HIGH])}, "
            f"{count_with_noun(len(limits), 'limit')}{count(limits, [Severity.HIGH])}"
        )

    def describe_acceptance(self, risk: Risk) -> str:
        """Return why and until when the operator accepts a risk, by its ID or by a setting that
        closes it; empty if they do not.
        """
        acceptance = self._find_acceptance(risk)
        if acceptance is None:
            return ""
        reason, until = acceptance
        if problem := find_acceptance_problem(reason, until, self.time.date()):
            return f"Acceptance {problem}: {reason}"
        return f"Accepted{f' until {until}' if until else ''}: {reason}"

    def _find_acceptance(self, risk: Risk) -> tuple[str, str] | None:
        """Return the declared reason and expiry date of a risk's acceptance, valid or not."""
        for name in risk.gap.accepted_as:
            if name in self.accepted:
                return self.accepted[name]["reason"], self.accepted[name].get("until", "")
        return None

    def _is_accepted(self, risk: Risk) -> bool:
        acceptance = self._find_acceptance(risk)
        if acceptance is None:
            return False
        reason, until = acceptance
        return not find_acceptance_problem(reason, until, self.time.date())

    @property
    def _opening_risks(self) -> list[Risk]:
        """The high risks, except those that are only assumed and that the operator has answered."""
        high = self.select_risks(Severity.HIGH)
        return [risk for risk in high if risk.is_certain or not self._is_accepted(risk)]

    def group_evidence(self, outcome: CheckOutcome) -> list[EvidenceLine]:
        """Return the evidence for one outcome, with identical text merged across hosts
        and checks.
        """
        # Group findings by check, and other outcomes by host: a host that is down makes many checks
        # unknown for one reason.
        grouped: dict[tuple[str, object], list[CheckAnswer]] = {}
        for answer in self.answers:
            if answer.outcome is outcome:
                for text in answer.evidence:
                    by = answer.check if outcome is CheckOutcome.FINDING else answer.host
                    grouped.setdefault((text, by), []).append(answer)
        hosts: dict[tuple[str, tuple[Check, ...]], list[str]] = {}
        for (text, _), answers in grouped.items():
            checks = tuple(dict.fromkeys(answer.check for answer in answers))
            hosts.setdefault((text, checks), []).extend(answer.host for answer in answers)
        return [
            EvidenceLine(text, tuple(dict.fromkeys(names)), checks)
            for (text, checks), names in hosts.items()
        ]

    def count_checks_with_outcome(self, outcome: CheckOutcome) -> int:
        return sum(claim.outcome is outcome for claim in self.check_summaries)

    @property
    def folder_name(self) -> str:
        return f"{self.time:%Y-%m-%dT%H%M%SZ}"

    @cached_property
    def cbom(self) -> bytes:
        return render_cbom(self.inventory, self.cluster, self.time, self.strongbox).encode()

    @cached_property
    def sbom(self) -> bytes:
        return render_sbom(self.jars, self.cluster, self.time, self.strongbox).encode()

    def as_json(self) -> str:
        return json.dumps(
            {
                "cluster": self.cluster,
                "time": self.time.isoformat(timespec="seconds"),
                "strongbox": self.strongbox,
                "previous": self.previous and asdict(self.previous),
                "exit_code": self.exit_code,
                "verdict": self._legacy_headline,
                "hosts": self.hosts,
                "left_out": self.left_out,
                "versions": self.versions,
                "ageing": self.ageing_warnings,
                "root_file_systems": self.root_file_systems,
                "host_identities": self.host_identities,
                "weaker_by_setting": self.weaker,
                "accepted": self.accepted,
                "risks": [
                    {
                        "id": risk.gap.id,
                        "severity": risk.gap.severity,
                        "kind": risk.gap.kind,
                        "statement": risk.gap.statement,
                        "fix": risk.gap.fix,
                        "condition": risk.gap.condition.text,
                        "certain": risk.is_certain,
                        "title": risk.gap.title,
                        "group": risk.group,
                    }
                    for risk in self.risks
                ],
                "audit_resets": [*map(asdict, self.audit_resets)],
                "carried": asdict(self._carried),
                # For compatibility with scripts, "claims" has only the checks that ran.
                "claims": [
                    summary.as_data() for summary in self.check_summaries if summary.has_run
                ],
                "switched_off": [
                    summary.as_data() for summary in self.check_summaries if not summary.has_run
                ],
                "requirements": [
                    {
                        "text": text,
                        "code": item.code,
                        "title": item.requirement.title,
                        "outcome": outcome,
                        "claims": [check.id for check in item.checks],
                        "switched_off_by": self.settings_disabling_requirement(item),
                        "not_shown": item.requirement.beyond,
                    }
                    for text, items in self.requirements_by_framework.items()
                    for item, outcome in zip(
                        items, self.worst_outcome_per_requirement(items), strict=True
                    )
                ],
                "inventory": self.inventory.as_data(),
                "cbom_sha256": hashlib.sha256(self.cbom).hexdigest(),
                "sbom_sha256": hashlib.sha256(self.sbom).hexdigest(),
                "files": [
                    {"path": path, "sha256": digest, "hosts": hosts}
                    for (path, digest), hosts in self.manifest.items()
                ],
            },
            indent=1,
        )

    def as_html(self, digest: str) -> str:
        """Render the report as one self-contained HTML page.

        :param digest: the SHA-256 of the same report as JSON.
        """
        summary = ProtectionSummary(
            self.declared, self.answers, self.inventory, self.left_out, self.time
        )
        return render_html_page(
            "report.html.j2",
            report=self,
            summary=summary,
            diagram=build_cluster_diagram(summary),
            findings=self.group_evidence(CheckOutcome.FINDING),
            unknown=self.group_evidence(CheckOutcome.UNKNOWN),
            digest=digest,
            names=self.names,
            gap_kinds=_GAP_KIND_LABELS,
            risks={group.value: self._select_group(group) for group in RiskGroup},
        )

    def names(self, hosts: Sequence[str]) -> str:
        """Return the host names separated by spaces, or "all hosts"."""
        return "all hosts" if len(hosts) == len(self.hosts) > 1 else " ".join(hosts)


_TEMPLATES = CachingEnvironment(
    loader=FileSystemLoader(Path(__file__).parent / "templates"),
    undefined=StrictUndefined,
    autoescape=True,
    trim_blocks=True,
    lstrip_blocks=True,
)


def render_html_page(template: str, **values: object) -> str:
    """Render a template from ``templates/``, with HTML escaping of all values."""
    shared = {
        "outcome": CheckOutcome,
        "worst": worst_outcome,
        "counted": count_with_noun,
        "words": _OUTCOME_LABELS,
    }
    return _TEMPLATES.get_template(template).render(**shared, **values)


def print_report(report: VerificationReport, console: Console, every: bool = False) -> None:
    """Print the findings, unknown results, security-weakening settings and failed checks to the
    console.

    :param every: list all checks, not only the failed ones, and the known risks.
    """
    _print_findings(report, console)
    _print_unknowns(report, console)
    _print_warnings(report, console)
    _print_switched_off_checks(report, console)
    _print_checks(report, console, include_passed=every)
    if every:
        _print_risks(report, console)
    _print_software_and_hosts(report, console)
    _print_totals(report, console, has_listed_risks=every)


def _print_table(
    console: Console, title: str, rows: Sequence[tuple[str | Text, ...]], *, style: str = "default"
) -> None:
    """Print rows below a title in the given style; nothing if there are no rows."""
    if not rows:
        return
    console.print(f"\n[bold {style}]{title}[/]")
    grid = Table(show_header=False, box=None, pad_edge=False, padding=(0, 2, 0, 0))
    for row in rows:
        # A bare string would be read as markup.
        grid.add_row(*(Text(cell) if isinstance(cell, str) else cell for cell in row))
    console.print(grid)


def _print_findings(report: VerificationReport, console: Console) -> None:
    findings = report.group_evidence(CheckOutcome.FINDING)
    rows = [
        (line.checks[0].id, report.names(line.hosts), rewrite_commands(line.text))
        for line in findings
    ]
    _print_table(console, "findings", rows, style="red")
    # The table wraps a long command, which then cannot be copied.
    for line in findings:
        final_command = re.search("`([^`]+)`$", line.text)
        if line.checks[0].id == "audit.chain" and final_command:
            command = rewrite_commands(final_command[0]).strip("`")
            console.print(Text(f"\nonce the cause is known: {command}"), soft_wrap=True)


def _print_unknowns(report: VerificationReport, console: Console) -> None:
    rows = []
    for line in report.group_evidence(CheckOutcome.UNKNOWN):
        checks = line.checks[0].id if len(line.checks) == 1 else f"{len(line.checks)} checks"
        rows.append((checks, report.names(line.hosts), rewrite_commands(line.text)))
    _print_table(console, "unknown", rows, style="yellow")


def _print_warnings(report: VerificationReport, console: Console) -> None:
    """Print what needs attention, but is no finding."""
    ageing = [(rewrite_commands(line),) for line in report.ageing_warnings]
    _print_table(console, "ageing", ageing, style="yellow")
    ignored_dates = [(line,) for line in report.inventory.ignored_key_date_warnings]
    _print_table(console, "ignored dates", ignored_dates, style="yellow")
    cves = [(report.names(cve.hosts), cve.text) for cve in report.accepted_cves]
    _print_table(console, "accepted CVEs", cves, style="yellow")
    weaker = [(report.names(hosts), setting) for setting, hosts in report.weaker.items()]
    _print_table(console, "weaker settings", weaker, style="yellow")


def _print_switched_off_checks(report: VerificationReport, console: Console) -> None:
    ran_in_part = {summary.check.id for summary in report.check_summaries if summary.has_run}
    rows = []
    for setting, checks in report.disabled_checks_by_setting.items():
        ids = [f"{check.id} (in part)" if check.id in ran_in_part else check.id for check in checks]
        rows.append((setting, " ".join(ids)))
    _print_table(console, "switched off", rows)


def _print_checks(report: VerificationReport, console: Console, *, include_passed: bool) -> None:
    rows = []
    for summary in sorted(report.check_summaries, key=lambda summary: summary.check.id):
        if include_passed:
            hosts = summary.passed_hosts_text
        elif summary.outcome is CheckOutcome.FINDING:
            hosts = f"passed on {summary.passed_hosts_text}"
        else:
            continue
        marked_id = Text.assemble(_OUTCOME_MARKS[summary.outcome], f" {summary.check.id}")
        rows.append((marked_id, summary.check.claim, hosts))
    _print_table(console, "checks" if include_passed else "failed checks", rows)


def _print_risks(report: VerificationReport, console: Console) -> None:
    for group, title in _RISK_GROUP_TITLES.items():
        risks = report._select_group(group)
        rows = [(risk.gap.id, risk.gap.severity, _describe_risk(risk)) for risk in risks]
        _print_table(console, title, rows)
    if report.risks:
        console.print("general limits of every cluster: see `strongbox help known-gaps`")


def _print_software_and_hosts(report: VerificationReport, console: Console) -> None:
    """Print the software versions, and how the hosts' root disks and identities are protected."""
    software = [
        f"{name} {', '.join(versions)}" for name, versions in sorted(report.versions.items())
    ]
    software.append(f"checked by strongbox {report.strongbox}")
    console.print(Text(f"\n{'; '.join(software)}"))
    for title, hosts_by_state in (
        ("root file system", report.root_file_systems),
        ("host identity", report.host_identities),
    ):
        parts = [f"{state} on {report.names(hosts)}" for state, hosts in hosts_by_state.items()]
        console.print(Text(f"{title}: {'; '.join(parts)}"), soft_wrap=True)


def _print_totals(report: VerificationReport, console: Console, *, has_listed_risks: bool) -> None:
    if report.risks:
        hint = "" if has_listed_risks else "; the report and -v list them"
        console.print(Text(f"known risks: {report._group_totals_text}{hint}"), soft_wrap=True)
    if report.inspected_totals_text:
        console.print(Text(report.inspected_totals_text), soft_wrap=True)
    console.print(
        f"[bold {report.headline_colour}]{report.cluster}: {report.headline}[/]. "
        f"{report.outcome_totals_text}",
        soft_wrap=True,
    )


def _describe_risk(risk: Risk) -> str:
    text = f"{risk.gap.title}. {risk.gap.statement}".removeprefix(". ")
    return text if risk.is_certain else f"{text} Applies if: {risk.gap.condition.text}."


def store_report(
    report: VerificationReport, folder: str, signing: ReportSigning | None = None
) -> Path:
    """Write the report as JSON, HTML, CBOM and SBOM, with their checksums, to a new folder.

    :return: the folder of this report.
    :raises SigningError: if it cannot be signed; it is then not stored.
    """
    report_dir = Path(folder) / report.cluster / report.folder_name
    # Write to a hidden folder first, so that a killed run leaves no partial report.
    staging_dir = report_dir.with_name(f".{report_dir.name}")
    for path in (staging_dir, report_dir):
        refuse_links(Path(folder), path)
    if staging_dir.exists():  # its files would become part of the report
        shutil.rmtree(staging_dir)
    staging_dir.mkdir(mode=0o700, parents=True)
    if git.find_work_tree(report_dir):  # converted line endings would break the checksums
        git.add_attributes(Path(folder), [f"/{report.cluster}/** -text"])
    data = report.as_json().encode()
    digest = hashlib.sha256(data).hexdigest()
    html = report.as_html(digest).encode()
    sums = ""
    files = {"report.json": data, "report.html": html, CBOM: report.cbom, SBOM: report.sbom}
    for name, content in files.items():
        atomic_write.write_atomically(staging_dir / name, content)
        sums += f"{hashlib.sha256(content).hexdigest()}  {name}\n"
    atomic_write.write_atomically(staging_dir / SUMS, sums.encode())
    if signing and signing.key:
        try:
            signing.sign_folder(staging_dir, report.time)
        except SigningError:
            shutil.rmtree(staging_dir)
            raise
    if report_dir.exists():  # another run ended in the same second
        shutil.rmtree(report_dir)
    staging_dir.replace(report_dir)
    atomic_write.sync_folder(report_dir.parent)
    return report_dir
