"""Audit log checkpoints: the hash of a log's newest event, kept off the host so that truncating or
rewriting the log is detected.

A checkpoint is one line of text, the same in a file and in a compliance report.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable
from typing import NamedTuple

from strongbox.roles.audit.event_format import format_utc_ms
from strongbox.roles.audit.host.hash_chain import ChainSummary

_LOG_NAME = re.compile(r"\S+ \S+")
_CHECKPOINT = re.compile(
    r"checkpoint of (\S+ \S+): event (\d+) at (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) UTC, "
    r"SHA-256 ([0-9a-f]{64})"
)


class Checkpoint(NamedTuple):
    """The sequence number and SHA-256 of an audit log's newest event at some time.

    :param time: of the event, in milliseconds since 1970.
    """

    log: str
    sequence: int
    time: int
    digest: str


def format_checkpoint(server: ChainSummary) -> str:
    sequence, digest = server.newest
    at = format_utc_ms(server.last)
    return f"checkpoint of {server.name}: event {sequence} at {at} UTC, SHA-256 {digest}"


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
            log, int(sequence), int(datetime.datetime.fromisoformat(f"{at}Z").timestamp()) * 1000,
            digest,
        )
        for log, sequence, at, digest in _CHECKPOINT.findall(text)
    ]  # fmt: skip


def checkpoints_by_log(checkpoints: Iterable[Checkpoint]) -> dict[str, tuple[int, str]]:
    """Return the sequence number and SHA-256 of each audit log's last checkpoint, by log name."""
    return {item.log: (item.sequence, item.digest) for item in checkpoints}
