"""Refuses to start mirroring a topic where that would skip or repeat messages.

MirrorMaker continues at its stored offsets, or at the beginning if it has none. That is right for a
mirror that has run all the time, and for a topic that the target has never had. In any other case,
only `strongbox mirror --resume` knows where to continue.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.roles.connectors.mirrors import parse_mirror_topics


@dataclass(frozen=True)
class MirrorSource:
    """The connector of a declared mirror that copies the records.

    :param topics: names, or prefixes followed by ``*``.
    :param offsets_topic: where it stores its offsets, which outlive the connector.
    """

    topics: Sequence[str]
    offsets_topic: str


def find_unsafe_mirror_starts(
    mirrors: Mapping[str, MirrorSource],
    former_topics: Mapping[str, str],
    list_written_topics: Callable[[Sequence[str]], Sequence[str]],
) -> list[str]:
    """Return a line for each mirror that would start, or get a topic, without the right offsets.

    :param former_topics: see `ConnectorDiff`.
    :param list_written_topics: returns the topics that match and have ever had a record.
    """
    lines = []
    for name in sorted(mirrors.keys() & former_topics.keys()):
        mirror, former = mirrors[name], parse_mirror_topics(former_topics[name])
        patterns = [topic for topic in mirror.topics if topic not in former]
        if not former:
            patterns.append(mirror.offsets_topic)
        written = list_written_topics(patterns) if patterns else []
        added = [it for it in written if not any(fnmatchcase(it, old) for old in former)]
        if added:
            lines.append(escape_unprintable(_describe_refusal(name, mirror, added, bool(former))))
    return lines


def _describe_refusal(name: str, mirror: MirrorSource, written: Sequence[str], exists: bool) -> str:
    cause = "it has offsets from an earlier time"
    if topics := [topic for topic in written if topic != mirror.offsets_topic]:
        cause = f"this cluster already has messages in {abbreviate(topics)}"
    first = "stop the mirror as in `strongbox help disaster-recovery`, declare it again, "
    return (
        f"{name} would skip or repeat messages, as {cause}: {first if exists else ''}run "
        "`strongbox mirror -i SOURCE_INVENTORY --to TARGET_INVENTORY --resume`, and then the "
        "command that it prints"
    )
