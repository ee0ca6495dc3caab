"""Summarizes a verification in the five lines that answer "is our data encrypted?". Pure.

A check counts for a line through the requirements that it cites, so a new check needs no entry
here. A line passes only if all its checks passed on every host that they apply to, and
the cluster has no other servers.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from strongbox.compliance.check_types import Check, CheckOutcome
from strongbox.compliance.crypto_assets import KeyAsset, KeyKind, ProtocolAsset
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.workflows.verify.crypto_inventory import CryptoInventory
from strongbox.workflows.verify.evaluate import evaluate_all_checks
from strongbox.workflows.verify.model import (
    CheckAnswer,
    ExpectedHost,
    select_membership_gaps,
    worst_outcome,
)


class Verdict(NamedTuple):
    """An outcome, in the words of a line or of a link in the diagram."""

    outcome: CheckOutcome
    text: str


UNKNOWN = Verdict(CheckOutcome.UNKNOWN, "Unknown")
NOT_ENCRYPTED = Verdict(CheckOutcome.OFF, "Not encrypted")
_PARTLY_CHECKED = "Partly checked"

# What it means for the data that a setting switches off a check, by a pattern for the start of the
# check's line. The first match counts. The lines themselves are further down in the report.
_MEANINGS = {
    "evidence_cryptoperiod_days has no": "Some kinds of keys have no maximum age",
    "evidence_cryptoperiod_days": "No maximum age is set for keys",
    "hardening_kdump_allowed": "A kernel crash may write all memory, with keys, to disk",
    "hardening_kernel_unprotected": "Memory that holds keys may be written to disk",
    "hardening_sudo_recordings_reviewed": "Some session recordings were not searched for keys",
    r"kafka_joins \(a port": "A port without TLS is open for the old cluster",
    r"kafka_joins \(ZooKeeper": "The old cluster's ZooKeeper has no TLS",
    "kafka_joins": "A takeover is in progress",
    "messages_topics is not set": "No topic has message encryption",
    "messages_topics matches": "No topic with message encryption has records yet",
    "messages_topics: .*clear_until": "Readers of some topics still accept unencrypted records",
    "volumes_extra_keyslots": "The disks also open with a key that strongbox does not manage",
    "volumes_layout": "Some disks rely on their provider's encryption alone",
    "volumes_unencrypted": "The disks are not encrypted",
    "volumes_unlock_sealed_by": "A copy of all of a host's disks is enough to request their keys",
    "zookeeper_quorum_reverse_dns": "ZooKeeper servers trust reverse DNS to identify each other",
}
_OTHER_SETTING = "A setting switches off a check, as listed below"


class Protection(NamedTuple):
    """The definition of a line.

    :param requirements: a check that cites one of these counts for the line.
    :param main_check: the ID of the check without which the others prove nothing.
    :param passed: the verdict if all checks passed.
    :param absent: the verdict if the main check is switched off everywhere.
    :param partial: the verdict if it is switched off in part.
    :param exposure: what the verdict *absent* means for the data.
    :param premises: the IDs of further checks, on which the main check relies.
    """

    title: str
    requirements: tuple[str, ...]
    main_check: str
    passed: str = "Encrypted"
    absent: str = NOT_ENCRYPTED.text
    partial: str = "Not all encrypted"
    exposure: str = ""
    premises: tuple[str, ...] = ()

    def includes(self, check: Check) -> bool:
        # Message encryption also cites the controls of TLS and disks, but says nothing about them.
        cited = {*check.serves} & {*_END_TO_END.requirements} or {*check.serves}
        return check.id in self.premises or not cited.isdisjoint(self.requirements)


# Under another unit or configuration, a process may have mounts, outgoing connections and log
# files that no check looks at.
_RUNS_AS_DECLARED = ("service.unit", "service.current")
TLS = Protection(
    "TLS", ("PCI 4.2.1", "SC-8", "SC-8(1)"), "wire.plaintext", premises=_RUNS_AS_DECLARED
)
# PCI 1.2.5 is about undeclared ports, which nobody has tested for TLS.
_IN_TRANSIT = TLS._replace(title="In transit", requirements=(*TLS.requirements, "PCI 1.2.5"))
AT_REST = Protection(
    title="At rest",
    requirements=("SC-28", "SC-28(1)"),
    main_check="volumes.encrypted",
    exposure="Data is stored on the root file system, not on encrypted volumes",
    premises=_RUNS_AS_DECLARED,
)
# An undeclared JVM option or environment variable can turn dumps on in many ways.
_DUMPS = Protection(
    title="Dumps and logs",
    requirements=("SC-4", "SI-11"),
    main_check="service.dumps",
    passed="Protected",
    absent="Not checked",
    partial=_PARTLY_CHECKED,
    premises=("service.options", "service.environment", *_RUNS_AS_DECLARED),
)
_END_TO_END = Protection(
    title="End to end",
    requirements=("PCI 3.5.1.2",),
    main_check="messages.encrypted",
    passed="For selected topics",
    exposure="Brokers, and root on their hosts, can read the messages",
)
# The ages are those of the keys on disk, which a process may have failed to load.
_ROTATION = Protection(
    title="Key rotation",
    requirements=("PCI 3.7.4",),
    main_check="keys.age",
    passed="On schedule",
    absent="Not checked",
    partial=_PARTLY_CHECKED,
    premises=("service.stores",),
)


class SummaryLine(NamedTuple):
    """:param fact: something that was observed, such as the cipher; empty if nothing was.
    :param reasons: why the line did not pass.
    """

    title: str
    verdict: Verdict
    fact: str
    reasons: Sequence[str]


@dataclass(frozen=True)
class ProtectionSummary:
    """What a verification shows about encryption.

    :param declared: the hosts that it covers, by name.
    :param left_out: the cluster's other hosts.
    """

    declared: Mapping[str, ExpectedHost]
    answers: Sequence[CheckAnswer]
    inventory: CryptoInventory
    left_out: Sequence[str]
    time: datetime.datetime

    @cached_property
    def _all_answers(self) -> list[CheckAnswer]:
        """The answers, with those of an uninspected host for each check that did not run."""
        ran = {(it.check.id, it.host) for it in self.answers}
        expected = evaluate_all_checks(self.declared, {}, self.time)
        return [*self.answers, *(it for it in expected if (it.check.id, it.host) not in ran)]

    def select_answers(self, protection: Protection) -> list[CheckAnswer]:
        answers = [it for it in self._all_answers if protection.includes(it.check)]
        main = [it for it in answers if it.check.id == protection.main_check]
        if main and all(it.outcome is CheckOutcome.OFF and not it.remainder for it in main):
            # The line claims nothing that could rely on a premise.
            return [it for it in answers if it.check.id not in protection.premises]
        return answers

    @cached_property
    def _membership_gaps(self) -> list[CheckAnswer]:
        return select_membership_gaps(self._all_answers)

    def _select_membership_doubts(self, protection: Protection) -> list[CheckAnswer]:
        """Return the answers by which a line may not cover the cluster, except in a takeover."""
        answers = self.select_answers(protection)
        if protection == _END_TO_END and all(it.outcome is CheckOutcome.OFF for it in answers):
            return []  # the line claims nothing of any broker
        return [it for it in self._membership_gaps if it.outcome is not CheckOutcome.OFF]

    def judge(self, protection: Protection, answers: Sequence[CheckAnswer]) -> Verdict:
        """Return the verdict on some or all of a line's answers."""
        main = [it for it in answers if it.check.id == protection.main_check]
        is_partial = self.left_out or self._select_membership_doubts(protection)
        is_complete = main and self.declared and not is_partial
        best = CheckOutcome.HOLDS if is_complete else CheckOutcome.UNKNOWN
        outcome = worst_outcome([best, *(it.outcome for it in answers)])
        if off := [it for it in main if it.outcome is CheckOutcome.OFF]:
            # A declared lack of protection is certain, whatever else is unknown.
            if off == main and not any(it.remainder for it in off):
                is_failed = outcome is CheckOutcome.FINDING
                return Verdict(outcome if is_failed else CheckOutcome.OFF, protection.absent)
            if outcome is not CheckOutcome.FINDING:
                return Verdict(outcome, protection.partial)
        texts = {
            CheckOutcome.FINDING: "Failed",
            CheckOutcome.UNKNOWN: UNKNOWN.text,
            CheckOutcome.OFF: _PARTLY_CHECKED,
            CheckOutcome.HOLDS: protection.passed,
        }
        return Verdict(outcome, texts[outcome])

    @property
    def lines(self) -> list[SummaryLine]:
        facts = {
            _IN_TRANSIT: self._describe_tls(),
            AT_REST: self._describe_volumes(),
            _DUMPS: self._describe_dumps(),
            _END_TO_END: self._describe_messages(),
            _ROTATION: self._describe_oldest_key(),
        }
        lines = []
        for protection, fact in facts.items():
            answers = self.select_answers(protection)
            verdict = self.judge(protection, answers)
            text = fact or (protection.exposure if verdict.text == protection.absent else "")
            reasons = self._list_reasons(answers)
            if doubts := self._select_membership_doubts(protection):
                reasons += _describe_failures(doubts)
            if self._is_takeover and protection in (_IN_TRANSIT, AT_REST, _DUMPS):
                reasons.append("Hosts of the old cluster were not inspected")
                if verdict.outcome is CheckOutcome.HOLDS:
                    verdict = Verdict(CheckOutcome.OFF, _PARTLY_CHECKED)
            lines.append(SummaryLine(protection.title, verdict, text, reasons))
        return lines

    @property
    def _is_takeover(self) -> bool:
        """Whether hosts outside the inventory may still hold the cluster's data."""
        weaker = (line for it in self.declared.values() for line in it.weaker)
        is_off = any(it.outcome is CheckOutcome.OFF for it in self._membership_gaps)
        return is_off or any(line.startswith("kafka_joins:") for line in weaker)

    def _list_reasons(self, answers: Sequence[CheckAnswer]) -> list[str]:
        reasons = _describe_failures(answers) if answers else ["no check ran"]
        if off := [it for it in answers if it.outcome is CheckOutcome.OFF]:
            hosts_by_meaning: dict[str, set[str]] = {}
            for answer in off:
                for line in answer.evidence:
                    hosts_by_meaning.setdefault(explain_exemption(line), set()).add(answer.host)
            all_hosts = {it.host for it in answers}
            for meaning, hosts in sorted(hosts_by_meaning.items()):
                where = "" if hosts == all_hosts else f" (on {_name_some(hosts)})"
                reasons.append(meaning + where)
        if self.left_out:
            reasons.append(f"{count_with_noun(len(self.left_out), 'host')} left out")
        return reasons

    def _find_passing_hosts(self, check_id: str) -> set[str]:
        answers = [it for it in self._all_answers if it.check.id == check_id]
        others = {it.host for it in answers if it.outcome is not CheckOutcome.HOLDS}
        return {it.host for it in answers} - others

    def _count_of_all(self, hosts: Collection[str]) -> str:
        noun = "declared host" if self._membership_gaps else "host"
        return f"{len(hosts)} of {count_with_noun(len(self.declared) + len(self.left_out), noun)}"

    @cached_property
    def _tls_versions(self) -> dict[tuple[str, int], set[str]]:
        """The TLS versions that each declared port was seen to accept, by host and port."""
        seen: dict[tuple[str, str], set[str]] = {}
        for it, host in self.inventory.entries:
            if isinstance(it, ProtocolAsset) and it.family == "tls" and it.is_observed:
                seen.setdefault((host, it.place), set()).add(it.version)
        return {
            (name, it.port): versions
            for name, declared in self.declared.items()
            for it in declared.listeners
            if (versions := seen.get((name, f"port {it.port}")))
        }

    def name_tls_versions(self, ports: Iterable[tuple[str, int]]) -> str:
        """Return the versions seen on these hosts' ports, such as "TLS 1.3"; empty for none."""
        versions = {version for port in ports for version in self._tls_versions.get(port, ())}
        return f"TLS {' and '.join(sorted(versions))}" if versions else ""

    def _describe_tls(self) -> str:
        if not (ports := self._tls_versions):
            return ""
        fact = f"{self.name_tls_versions(ports)} on {count_with_noun(len(ports), 'port')}"
        if any(it.is_only_host for it in self.declared.values()):
            return f"{fact}, tested from the host itself"
        return f"{fact} of {count_with_noun(len({host for host, _ in ports}), 'host')}"

    def name_disk_encryption(self, hosts: Collection[str]) -> str:
        """Return the kinds of disk encryption seen on these hosts; empty for none."""
        kinds = {
            f"LUKS2 {it.algorithm.name}"
            for it, host in self.inventory.entries
            if host in hosts and isinstance(it, KeyAsset) and it.kind is KeyKind.VOLUME
        }
        if not self._find_passing_hosts("volumes.ebs").isdisjoint(hosts):
            kinds.add("EBS encryption")
        return " and ".join(sorted(kinds))

    def _describe_volumes(self) -> str:
        # A host cannot see whether EBS encrypts a volume: only AWS can confirm it.
        on_ebs = {name for name, it in self.declared.items() if it.ebs_only_volumes}
        unconfirmed = on_ebs - self._find_passing_hosts("volumes.ebs")
        checks = (AT_REST.main_check, *AT_REST.premises, "service.writes")
        hosts = set.intersection(*map(self._find_passing_hosts, checks)) - unconfirmed
        kinds = self.name_disk_encryption(hosts)
        return f"{kinds} for the data volumes on {self._count_of_all(hosts)}" if kinds else ""

    def _describe_dumps(self) -> str:
        checks = (_DUMPS.main_check, *_DUMPS.premises, "logs.redacted")
        if not (hosts := set.intersection(*map(self._find_passing_hosts, checks))):
            return ""
        swap = (
            ", swap is off or encrypted," if hosts <= self._find_passing_hosts("host.swap") else ""
        )
        return f"JVM dumps are off{swap} and logs are redacted on {self._count_of_all(hosts)}"

    def _describe_messages(self) -> str:
        texts: list[str] = []
        for answer in self.answers:
            if answer.check.id != _END_TO_END.main_check:
                continue
            if answer.outcome is CheckOutcome.HOLDS:
                texts += answer.evidence
            else:
                texts.append(answer.remainder)
        return "; ".join(filter(None, texts))

    def _describe_oldest_key(self) -> str:
        periods = self.inventory.periods
        keys = [
            it
            for it, _ in self.inventory.entries
            if isinstance(it, KeyAsset) and it.kind
            if it.kind.needs_cryptoperiod or periods.max_age_days(it)
        ]
        dated = [(day, it.name) for it in keys if (day := periods.creation_date(it))]
        parts = []
        if dated:
            day, name = min(dated)
            days = (self.inventory.today - day).days
            age = count_with_noun(days, "day") if days >= 0 else "dated in the future"
            parts.append(f"Oldest key seen: {age} ({name})")
        if undated := len(keys) - len(dated):
            parts.append(f"{count_with_noun(undated, 'key')} of unknown age")
        return "; ".join(parts)


def explain_exemption(line: str) -> str:
    """Return the reason why a check is switched off, without the name of a setting."""
    for pattern, meaning in _MEANINGS.items():
        if re.match(pattern, line):
            return meaning
    return _OTHER_SETTING if re.match(r"[a-z]+_\w+", line) else line[:1].upper() + line[1:]


def _describe_failures(answers: Sequence[CheckAnswer]) -> list[str]:
    reasons = []
    for outcome, word in ((CheckOutcome.FINDING, "failed"), (CheckOutcome.UNKNOWN, "unknown")):
        if found := [it for it in answers if it.outcome is outcome]:
            ids = sorted({it.check.id for it in found})
            checks = ", ".join(ids) if len(ids) <= 2 else f"{len(ids)} checks"
            reasons.append(f"{checks} {word} on {_name_some(it.host for it in found)}")
    return reasons


def _name_some(items: Iterable[str]) -> str:
    return abbreviate(sorted({*items}), 2)
