"""Compares a host's hash chains with their baseline, and derives the next baseline. Pure."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping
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
        seen = PassEvidence(self.count, ". ".join(self.evidence))
        return CheckResult(self.findings, seen, self.unknowns, self.exempt)


def compare_chains(
    chains: Mapping[str, ChainReport], baseline: ChainBaseline, expired_ms: float
) -> ChainComparison:
    """Compare each log with its newest checkpoint.

    A checkpoint is replaced only by the end of a chain that contains it and has no new break. It is
    dropped only if retention has deleted its event, and no finding was open before. A log that was
    read in part counts up to there.

    :param expired_ms: retention may have deleted the events up to this time.
    """
    servers = [server for log in chains.values() for server in log.servers]
    before = {item.log: item for item in baseline.checkpoints}
    result = ChainComparison(sum(server.count for server in servers), {**before})
    names, usable = Counter(server.name for server in servers), []
    for unit, log in chains.items():
        if log.strange:
            line = f"{unit}: {count_with_noun(log.strange, 'line')} of its log are not audit events"
            if not _is_defect_accepted(result, baseline, unit, line, log.strange):
                result.findings.append(line)
        result.unknowns += (f"{unit}: its log was not read to the end: {it}" for it in log.unread)
        if not log.servers and not log.unread:
            result.unknowns.append(f"{unit} has no audit events")
        for server in log.servers:
            problems = _describe_chain_problems(result, baseline, server)
            result.findings += problems
            if not can_be_checkpointed(server) or names[server.name] > 1:
                result.unknowns.append(
                    f"{unit}: its newest event has an invalid log name or number"
                )
                continue
            if log.unread and before and server.compared != MATCHES:
                continue  # its checkpoint may be in the unread part, also under another name
            usable.append(server)
            if server.compared == MATCHES and not problems:
                result.checkpoints.pop(server.compared_as, None)
            elif server.compared == MATCHES and server.compared_as == server.name:
                result.ends.append(Checkpoint.from_chain(server))
            end = "contain the" if server.compared == MATCHES else "were not compared with a"
            result.evidence.append(
                f"{count_with_noun(server.count, 'event')} {end} checkpoint of an earlier report; "
                f"{format_checkpoint(server)}"
            )
    compared = {server.compared_as for server in servers if server.compared != BEGINS_AFTER}
    # A chain that was rewritten with higher sequence numbers or another name is unbroken in itself.
    # A closed volume shows no events, and its checkpoints stay for the next report.
    for item in (it for it in before.values() if it.log not in compared and not result.unknowns):
        event = f"event {item.sequence} of {format_utc_ms(item.time)} UTC"
        if item.time > expired_ms or baseline.failing_since is not None:
            result.findings.append(
                f"{item.log}: the log no longer contains {event}, an earlier report's "
                "checkpoint: it was deleted early (see audit.kept), or the log was replaced"
            )
        else:
            del result.checkpoints[item.log]
            result.evidence.append(
                f"{item.log}: continuity with the previous report is not provable, as its {event} "
                "is older than audit_keep_days and was deleted"
            )
    if baseline.failing_since is not None and not result.findings:
        # Deleting the files that have a break must not pass for repairing it.
        result.findings += (
            f"{it.name}: an earlier finding cannot be checked again, as the events before event "
            f"{it.oldest[1]} were deleted"
            for it in servers
            if it.oldest[0] > baseline.failing_since and it.oldest[1] > 1
        )
    for server in usable:
        if server.compared_as not in result.checkpoints:
            result.checkpoints.setdefault(server.name, Checkpoint.from_chain(server))
    return result


def _describe_chain_problems(
    result: ChainComparison, baseline: ChainBaseline, server: ChainSummary
) -> list[str]:
    """Return a chain's first few breaks that no reset has accepted, and a checkpoint's mismatch."""
    breaks = [f"{server.name}: {it}" for it in describe_chain_breaks(replace(server, compared=""))]
    mismatch = [f"{server.name}: {it}" for it in describe_chain_breaks(server)[len(breaks) :]]
    if not server.may_have_unlisted_breaks:
        counted = Counter(breaks).items()
        breaks = [it for it, n in counted if not _is_defect_accepted(result, baseline, it, it, n)]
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
