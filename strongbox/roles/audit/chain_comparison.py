"""Compares a host's hash chains with their baseline, and derives the next baseline. Pure."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.audit.checkpoints import (
    ChainBaseline,
    Checkpoint,
    can_be_checkpointed,
    format_checkpoint,
)
from strongbox.roles.audit.event_format import describe_chain_breaks, format_utc_ms
from strongbox.roles.audit.host.hash_chain import BEGINS_AFTER, MATCHES, ChainReport, ChainSummary

_MOST_BREAKS = 5


@dataclass
class ChainComparison:
    """The result of `compare_chains`.

    :param count: how many events were read.
    :param checkpoints: those for the next verification, by log name.
    :param defects: the breaks and foreign lines that were found, as in `ChainBaseline.accepted`.
    :param exempt: a line for each of them that a reset has accepted.
    :param ends: the last events of the chains that contain their checkpoint, but have a break.
    """

    count: int
    checkpoints: dict[str, Checkpoint]
    findings: list[str] = field(default_factory=list)
    unknowns: list[str] = field(default_factory=list)
    evidence: list[str] = field(default_factory=list)
    defects: dict[str, int] = field(default_factory=dict)
    exempt: list[str] = field(default_factory=list)
    ends: list[Checkpoint] = field(default_factory=list)

    def as_result(self) -> CheckResult:
        evidence = PassEvidence(self.count, ". ".join(self.evidence))
        return CheckResult(self.findings, evidence, self.unknowns, self.exempt)


def compare_chains(
    chains: Mapping[str, ChainReport], baseline: ChainBaseline, expired_ms: float
) -> ChainComparison:
    """Compare each log with its newest checkpoint.

    A checkpoint is replaced only by the end of a chain that contains it and has no new break. It is
    dropped only if retention has deleted its event, and no finding was open before. A log that was
    read in part counts up to there.

    :param expired_ms: retention may have deleted the events up to this time.
    """
    all_chains = [chain for log in chains.values() for chain in log.servers]
    previous = {checkpoint.log: checkpoint for checkpoint in baseline.checkpoints}
    result = ChainComparison(sum(chain.count for chain in all_chains), {**previous})
    name_counts = Counter(chain.name for chain in all_chains)

    usable = []
    for unit, log in chains.items():
        _record_reading_problems(result, baseline, unit, log)
        for chain in log.servers:
            problems = _describe_chain_problems(result, baseline, chain)
            result.findings += problems
            if not can_be_checkpointed(chain) or name_counts[chain.name] > 1:
                result.unknowns.append(
                    f"{unit}: its newest event has an invalid log name or number"
                )
                continue
            if log.unread and previous and chain.compared != MATCHES:
                continue  # its checkpoint may be in the unread part, also under another name
            usable.append(chain)
            _record_checkpoint_match(result, chain, has_problems=bool(problems))

    # A closed volume shows no events, and its checkpoints stay for the next report.
    if not result.unknowns:
        for checkpoint in _find_missing_checkpoints(previous, all_chains):
            _record_missing_checkpoint(result, baseline, checkpoint, expired_ms)
    if baseline.failing_since is not None and not result.findings:
        result.findings += _describe_deleted_findings(all_chains, baseline.failing_since)
    _add_new_checkpoints(result, usable)
    return result


def _record_reading_problems(
    result: ChainComparison, baseline: ChainBaseline, unit: str, log: ChainReport
) -> None:
    """Record that a log has foreign lines, was read only in part, or is empty."""
    if log.strange:
        line = f"{unit}: {count_with_noun(log.strange, 'line')} of its log are not audit events"
        if not _is_defect_accepted(result, baseline, subject=unit, line=line, count=log.strange):
            result.findings.append(line)
    for reason in log.unread:
        result.unknowns.append(f"{unit}: its log was not read to the end: {reason}")
    if not log.servers and not log.unread:
        result.unknowns.append(f"{unit} has no audit events")


def _record_checkpoint_match(
    result: ChainComparison, chain: ChainSummary, *, has_problems: bool
) -> None:
    """Record whether a chain contains its checkpoint. If it does and is intact, remove the
    checkpoint, so that `_add_new_checkpoints` replaces it.
    """
    contains_checkpoint = chain.compared == MATCHES
    if contains_checkpoint and not has_problems:
        result.checkpoints.pop(chain.compared_as, None)
    elif contains_checkpoint and chain.compared_as == chain.name:
        result.ends.append(Checkpoint.from_chain(chain))
    relation = "contain the" if contains_checkpoint else "were not compared with a"
    result.evidence.append(
        f"{count_with_noun(chain.count, 'event')} {relation} checkpoint of an earlier report; "
        f"{format_checkpoint(chain)}"
    )


def _find_missing_checkpoints(
    checkpoints: Mapping[str, Checkpoint], chains: Sequence[ChainSummary]
) -> list[Checkpoint]:
    """Return the checkpoints that no chain reaches back to.

    A chain that was rewritten with higher sequence numbers or another name is unbroken in itself.
    """
    compared_logs = {chain.compared_as for chain in chains if chain.compared != BEGINS_AFTER}
    return [checkpoint for log, checkpoint in checkpoints.items() if log not in compared_logs]


def _record_missing_checkpoint(
    result: ChainComparison, baseline: ChainBaseline, checkpoint: Checkpoint, expired_ms: float
) -> None:
    """Record a finding, or drop the checkpoint if retention explains that its event is gone."""
    event = f"event {checkpoint.sequence} of {format_utc_ms(checkpoint.time)} UTC"
    if checkpoint.time > expired_ms or baseline.failing_since is not None:
        result.findings.append(
            f"{checkpoint.log}: the log no longer contains {event}, an earlier report's "
            "checkpoint: it was deleted early (see audit.kept), or the log was replaced"
        )
        return
    del result.checkpoints[checkpoint.log]
    result.evidence.append(
        f"{checkpoint.log}: continuity with the previous report is not provable, as its {event} "
        "is older than audit_keep_days and was deleted"
    )


def _describe_deleted_findings(chains: Sequence[ChainSummary], failing_since: int) -> list[str]:
    """Return a line for each chain that has lost events in which an open finding may be.

    Deleting the files that have a break must not pass for repairing it.
    """
    lines = []
    for chain in chains:
        oldest_ms, oldest_sequence = chain.oldest
        if oldest_ms > failing_since and oldest_sequence > 1:
            lines.append(
                f"{chain.name}: an earlier finding cannot be checked again, as the events before "
                f"event {oldest_sequence} were deleted"
            )
    return lines


def _add_new_checkpoints(result: ChainComparison, chains: Sequence[ChainSummary]) -> None:
    """Make each chain's last event a checkpoint, unless its former checkpoint is kept."""
    for chain in chains:
        if chain.compared_as not in result.checkpoints:
            result.checkpoints.setdefault(chain.name, Checkpoint.from_chain(chain))


def _describe_chain_problems(
    result: ChainComparison, baseline: ChainBaseline, chain: ChainSummary
) -> list[str]:
    """Return a chain's first few breaks that no reset has accepted, and a checkpoint's mismatch."""
    without_checkpoint = replace(chain, compared="")
    breaks = [f"{chain.name}: {line}" for line in describe_chain_breaks(without_checkpoint)]
    mismatch = [f"{chain.name}: {line}" for line in describe_chain_breaks(chain)[len(breaks) :]]
    if not chain.may_have_unlisted_breaks:
        breaks = [
            line
            for line, count in Counter(breaks).items()
            if not _is_defect_accepted(result, baseline, subject=line, line=line, count=count)
        ]
    return breaks[:_MOST_BREAKS] + mismatch


def _is_defect_accepted(
    result: ChainComparison, baseline: ChainBaseline, subject: str, line: str, count: int
) -> bool:
    """Record a defect in *result*, and return whether a reset has accepted it."""
    # The subject has text from the host, which must not be read back as a checkpoint.
    digest = hashlib.sha256(subject.encode(errors="replace")).hexdigest()
    result.defects[digest] = count
    if is_accepted := count <= baseline.accepted.get(digest, 0):
        result.exempt.append(f"audit_reset has accepted: {line}")
    return is_accepted
