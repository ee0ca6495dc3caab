"""Audit log checkpoints: the hash of a log's newest event, kept off the host so that truncating or
rewriting the log is detected.

A checkpoint is one line of text, the same in a file and in a compliance report.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from strongbox.roles.audit.event_format import format_utc_ms
from strongbox.roles.audit.host.hash_chain import ChainSummary

_LOG_NAME = re.compile(r"\S+ \S+")
_CHECKPOINT = re.compile(
    r"checkpoint of (\S+ \S+): event (\d+) at (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) UTC, "
    r"SHA-256 ([0-9a-f]{64})"
)
_FAILING = re.compile(r"^failing, read from (\d+)$", re.MULTILINE)
_ACCEPTED = re.compile(r"^accepted (\d+) of ([0-9a-f]{64})$", re.MULTILINE)


class Checkpoint(NamedTuple):
    """The sequence number and SHA-256 of an audit log's newest event at some time.

    :param time: of the event, in milliseconds since 1970.
    """

    log: str
    sequence: int
    time: int
    digest: str

    @staticmethod
    def from_chain(server: ChainSummary) -> Checkpoint:
        return Checkpoint(server.name, server.newest[0], server.last, server.newest[1])

    def as_line(self) -> str:
        at = format_utc_ms(self.time)
        return f"checkpoint of {self.log}: event {self.sequence} at {at} UTC, SHA-256 {self.digest}"


@dataclass(frozen=True)
class ChainBaseline:
    """What the check of a host's hash chains hands on from one report to the next.

    :param checkpoints: the oldest first. A log has several if reports did not see each other,
        or one of them found a break.
    :param failing_since: while a finding is open, the time in milliseconds that the logs were read
        back to, so that it does not drop out of the period. Otherwise None.
    :param accepted: how often each defect may occur that a reset has accepted, by its digest.
    """

    checkpoints: Sequence[Checkpoint] = ()
    failing_since: int | None = None
    accepted: Mapping[str, int] = field(default_factory=dict)

    @staticmethod
    def parse(lines: Sequence[str]) -> ChainBaseline:
        text = "\n".join(lines)
        return ChainBaseline(
            [*dict.fromkeys(parse_checkpoints(text))],
            min(map(int, _FAILING.findall(text)), default=None),
            {digest: int(count) for count, digest in _ACCEPTED.findall(text)},
        )

    def as_lines(self) -> list[str]:
        lines = [item.as_line() for item in self.checkpoints]
        if self.failing_since is not None:
            lines.append(f"failing, read from {self.failing_since}")
        return lines + [f"accepted {count} of {digest}" for digest, count in self.accepted.items()]


def format_checkpoint(server: ChainSummary) -> str:
    return Checkpoint.from_chain(server).as_line()


def can_be_checkpointed(server: ChainSummary) -> bool:
    """Return whether a chain's checkpoint would be read back as that, and as nothing else.

    The log's name comes from its events, so it could imitate the checkpoint of another log.
    """
    found = parse_checkpoints(format_checkpoint(server)) if _LOG_NAME.fullmatch(server.name) else []
    return server.name.isprintable() and [item.log for item in found] == [server.name]


def parse_checkpoints(text: str) -> list[Checkpoint]:
    """Return the checkpoints anywhere in a text."""
    return [
        Checkpoint(
            log=log,
            sequence=int(sequence),
            time=int(datetime.datetime.fromisoformat(f"{at}Z").timestamp()) * 1000,
            digest=digest,
        )
        for log, sequence, at, digest in _CHECKPOINT.findall(text)
    ]


def checkpoints_by_log(checkpoints: Iterable[Checkpoint]) -> dict[str, tuple[int, str]]:
    """Return the sequence number and SHA-256 of each audit log's last checkpoint, by log name."""
    return {item.log: (item.sequence, item.digest) for item in checkpoints}
