"""Refuses to start mirroring a topic where that would skip or repeat messages.

MirrorMaker continues at its stored offsets, or at the beginning if it has none. That is right for a
mirror that has run all the time, and for a topic that the target has never had. In any other case,
only `strongbox mirror --resume` knows where to continue, and only until the target's topics change.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.roles.connectors.host.reconcile import ConnectorDiff
from strongbox.roles.connectors.mirrors import parse_mirror_topics

_RESUME = (
    "run `strongbox mirror -i SOURCE_INVENTORY --to TARGET_INVENTORY --resume`, and then the "
    "command that it prints"
)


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
    places: Mapping[str, Any],
    diff: ConnectorDiff,
    list_written_topics: Callable[[Sequence[str]], Mapping[str, int]],
) -> list[str]:
    """Return a line for each mirror that would start, or get a topic, without the right offsets.

    :param places: the offsets files, by connector.
    :param list_written_topics: see the host function of that name.
    """
    lines = []
    for name in sorted(mirrors.keys() & diff.former_topics.keys()):
        mirror, former = mirrors[name], parse_mirror_topics(diff.former_topics[name])
        if former:
            stored = diff.stored_topics.get(name, ())
            problem = _check_added_topics(mirror, former, stored, list_written_topics)
        else:
            ends = list_written_topics([*mirror.topics, mirror.offsets_topic])
            problem = _check_start(mirror, places.get(name, {}).get("target_ends", {}), ends)
        if problem:
            line = f"{name} would skip or repeat messages, as {problem}{_RESUME}"
            lines.append(escape_unprintable(line))
    return lines


def _check_start(
    mirror: MirrorSource, resumed_ends: Mapping[str, int], ends: Mapping[str, int]
) -> str:
    """Return the cause of a refusal and what to do before ``--resume``; empty if there is none.

    :param resumed_ends: the *ends* that ``--resume`` saw, also of the empty topics.
    """
    resumed = [topic for topic in resumed_ends if _matches(topic, mirror.topics)]
    if changed := [topic for topic in resumed if ends.get(topic, 0) != resumed_ends[topic]]:
        return f"the offsets file is older than the last change to {abbreviate(changed)}: "
    # `--resume` knows only the declared topics.
    first = "declare each in the source's access_topics, " if resumed_ends else ""
    if written := sorted(ends.keys() - {*resumed, mirror.offsets_topic}):
        return f"this cluster already has messages in {abbreviate(written)}: {first}"
    lacking = [it for it in mirror.topics if not any(fnmatchcase(topic, it) for topic in resumed)]
    if lacking and mirror.offsets_topic in ends:
        return f"it may have offsets from an earlier time for {abbreviate(lacking)}: {first}"
    return ""


def _check_added_topics(
    mirror: MirrorSource,
    former: Sequence[str],
    stored: Sequence[str],
    list_written_topics: Callable[[Sequence[str]], Mapping[str, int]],
) -> str:
    """Like `_check_start`, for a connector that keeps its own offsets."""
    added = [topic for topic in mirror.topics if topic not in former]
    ends = list_written_topics(added) if added else {}
    first = "stop the mirror as in `strongbox help disaster-recovery`, declare it again, "
    if written := sorted(topic for topic in ends if not _matches(topic, former)):
        return f"this cluster already has messages in {abbreviate(written)}: {first}"
    if stale := [
        topic for topic in stored if _matches(topic, added) and not _matches(topic, former)
    ]:
        return f"it has offsets from an earlier time for {abbreviate(stale)}: {first}"
    return ""


def _matches(topic: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(topic, pattern) for pattern in patterns)
