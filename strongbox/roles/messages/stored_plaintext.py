"""Decides which records of the encrypted topics to search for plaintext, and judges the result.

Kafka does not record since when it refuses plaintext. So each report hands on two offsets for each
partition, and no record is read twice:

1. Records from before a verification first saw the refusal must all be read. That can take several
   verifications, in which the check is unknown.
2. Later ones are read for a short time. For the rest, the refusal at both verifications is the
   evidence, so a busy topic does not prolong a verification.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from strongbox.compliance.check_types import CheckResult
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.protocol.kafka_api import UNKNOWN_TOPIC
from strongbox.roles.messages.evidence import describe_allowed_plaintext
from strongbox.roles.messages.host.plaintext_search import OffsetRange, SearchResult, TopicSurvey
from strongbox.roles.messages.refusal_evidence import list_failed_probes
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.messages.streams_framing import is_named_like_internal_topic

UNGUARDED_LIMIT_S, GUARDED_LIMIT_S = 300, 15
_NEVER = -1
#: Takes lists of ranges, each with its time limit, as `search_plaintext` does.
Search = Callable[[list[tuple[list[OffsetRange], int]]], list[list[SearchResult]]]
# A topic's name, its ID, and its ``clear_until`` or "-".
_Topic = tuple[str, str, str]


@dataclass(frozen=True)
class _Progress:
    """What is known of a partition.

    :param clean: there is no plaintext before this offset.
    :param guarded: every verification since this offset was written has seen the refusal; `_NEVER`
        if the last one has not.
    """

    clean: int = 0
    guarded: int = _NEVER


def evaluate_stored_records(
    settings: MessagesSettings, survey: TopicSurvey, baseline: Sequence[str], search: Search
) -> CheckResult:
    """Search what earlier verifications have left of the encrypted topics, and return the result.

    :param baseline: that of the previous result.
    """
    before = _parse_baseline(baseline)
    accepting = _list_names_accepting_plaintext(settings, survey)
    is_tested = not any(it.problem or list_failed_probes(settings, it) for it in survey.refusals)
    progress: dict[OffsetRange, _Progress] = {}
    searched = []
    for partition in survey.partitions:
        state = _resume(settings, before, partition)
        allows_plaintext = _get_clear_until(settings, partition.topic) >= str(today_utc())
        if allows_plaintext or any(_covers(name, partition.topic) for name in accepting):
            state = replace(state, guarded=_NEVER)
        elif state.guarded == _NEVER and is_tested:
            state = replace(state, guarded=partition.end)
        progress[partition] = state
        if not allows_plaintext:
            searched.append(partition)
    exemptions = describe_allowed_plaintext(settings)
    if survey.problem:
        problem = f"the partitions could not be listed: {survey.problem}; run strongbox status"
        return CheckResult(
            (), "", [problem], exemptions, _drop_guards(baseline, settings, accepting)
        )
    results = _search_partitions({it: progress[it] for it in searched}, search)
    unread = _record_progress(progress, results, is_tested=is_tested)
    open_results = {it: results[it] for it in results if progress[it].clean < it.end}
    return CheckResult(
        _describe_plaintext(open_results),
        _describe_evidence(searched, unread),
        _describe_unread(open_results),
        exemptions,
        _format_baseline(settings, progress),
    )


def _record_progress(
    progress: dict[OffsetRange, _Progress],
    results: dict[OffsetRange, SearchResult],
    *,
    is_tested: bool,
) -> int:
    """Update *progress* with a search's results, and return how many new records stay unread."""
    # A refusal that has let plaintext pass vouches for no partition of that topic.
    breached = {
        partition.topic
        for partition, result in results.items()
        if result.is_plaintext and result.reached >= progress[partition].guarded
    }
    unread = 0
    for partition, result in results.items():
        state = progress[partition]
        if partition.topic in breached:
            progress[partition] = _Progress(result.reached, _NEVER)
        elif is_tested and _NEVER < state.guarded <= result.reached and not result.problem:
            unread += partition.end - result.reached
            progress[partition] = replace(state, clean=partition.end)
        else:
            progress[partition] = replace(state, clean=result.reached)
    return unread


def _get_clear_until(settings: MessagesSettings, topic: str) -> str:
    declared = settings.find_topic_settings(topic)
    return (declared and declared.clear_until) or "-"


def _identify_topic(settings: MessagesSettings, partition: OffsetRange) -> str:
    """Return a topic's ID in the baseline. It changes with what counts as plaintext in the topic,
    so that the records are read again.
    """
    if not is_named_like_internal_topic(partition.topic):
        return partition.topic_id
    values = "bare" if settings.is_declared_by_name(partition.topic) else "framed"
    return f"{partition.topic_id}/{values}"


def _covers(name: str, topic: str) -> bool:
    return topic.startswith(name[:-1]) if name.endswith("*") else topic == name


def _list_names_accepting_plaintext(settings: MessagesSettings, survey: TopicSurvey) -> set[str]:
    return {
        name
        for answer in survey.refusals
        for name, code in list_failed_probes(settings, answer).items()
        if code == UNKNOWN_TOPIC
    }


def _resume(
    settings: MessagesSettings,
    before: Mapping[tuple[str, str, int], tuple[str, _Progress]],
    partition: OffsetRange,
) -> _Progress:
    """Return what still holds of an earlier verification's knowledge of a partition."""
    key = (partition.topic, _identify_topic(settings, partition), partition.partition)
    clear_until, state = before.get(key, ("", _Progress()))
    if max(state.clean, state.guarded) > partition.end:  # it was truncated or restored
        state = _Progress()
    if clear_until != _get_clear_until(settings, partition.topic):
        state = replace(state, guarded=_NEVER)
    return replace(state, clean=max(state.clean, partition.start))


def _search_partitions(
    progress: Mapping[OffsetRange, _Progress], search: Search
) -> dict[OffsetRange, SearchResult]:
    """Search the records without a refusal, then the others. Return each partition's result."""
    unguarded: dict[OffsetRange, OffsetRange] = {}
    guarded: dict[OffsetRange, OffsetRange] = {}
    for partition, state in progress.items():
        border = partition.end if state.guarded == _NEVER else max(state.guarded, state.clean)
        if state.clean < border:
            unguarded[partition] = partition._replace(start=state.clean, end=border)
        if border < partition.end:
            guarded[partition] = partition._replace(start=border)
    results = {it: SearchResult(state.clean, False, "") for it, state in progress.items()}
    if not (unguarded or guarded):
        return results
    rounds = [([*unguarded.values()], UNGUARDED_LIMIT_S), ([*guarded.values()], GUARDED_LIMIT_S)]
    for ranges, found in zip((unguarded, guarded), search(rounds), strict=True):
        for (partition, wanted), result in zip(ranges.items(), found, strict=True):
            if results[partition] == SearchResult(wanted.start, False, ""):  # it follows on
                results[partition] = result
    return results


def _describe_plaintext(results: Mapping[OffsetRange, SearchResult]) -> list[str]:
    places: dict[str, list[str]] = {}
    for partition, result in results.items():
        if result.is_plaintext:
            place = f"partition {partition.partition} from offset {result.reached}"
            places.setdefault(partition.topic, []).append(place)
    return [
        f"topic {topic} still has plaintext, in {abbreviate(found)}: let it expire or delete it, "
        'see "Remove old plaintext" in `strongbox help verify`'
        for topic, found in places.items()
    ]


def _describe_unread(results: Mapping[OffsetRange, SearchResult]) -> list[str]:
    left: dict[tuple[str, str], int] = {}
    for partition, result in results.items():
        if not result.is_plaintext:
            key = (partition.topic, result.problem or "the time for one verification was used up")
            left[key] = left.get(key, 0) + partition.end - result.reached
    return [
        f"topic {topic} may have plaintext in {count_with_noun(count, 'unread record')}: {reason}. "
        "The next verification continues there"
        for (topic, reason), count in left.items()
    ]


def _describe_evidence(partitions: Sequence[OffsetRange], unread: int) -> str:
    if not partitions:
        return "no topic that must be encrypted exists"
    topics = abbreviate(sorted({it.topic for it in partitions}))
    text = f"no plaintext in {count_with_noun(len(partitions), 'partition')} of {topics}"
    if unread:
        text += (
            f"; {count_with_noun(unread, 'new record')} not read, as this verification and the "
            "previous one found the brokers' refusal in force. It is unknown whether a clear_until "
            "was set and removed again in between"
        )
    return text


def _format_baseline(
    settings: MessagesSettings, progress: Mapping[OffsetRange, _Progress]
) -> list[str]:
    """Return a line for each topic: ``NAME ID CLEAR_UNTIL PARTITION:CLEAN:GUARDED ...``."""
    words: dict[_Topic, list[str]] = {}
    for it, state in progress.items():
        topic = (it.topic, _identify_topic(settings, it), _get_clear_until(settings, it.topic))
        words.setdefault(topic, []).append(f"{it.partition}:{state.clean}:{state.guarded}")
    return [" ".join([*topic, *partitions]) for topic, partitions in words.items()]


def _drop_guards(
    baseline: Sequence[str], settings: MessagesSettings, accepting: Iterable[str]
) -> list[str]:
    """Return the baseline, with no refusal for the topics that are now known to lack it."""
    lines = []
    for line in baseline:
        topic, *words = line.split(" ")
        is_declared = settings.find_topic_settings(topic) is not None
        is_open = not is_declared or any(_covers(name, topic) for name in accepting)
        if len(words) > 1 and (is_open or words[1] != _get_clear_until(settings, topic)):
            words[1] = "open"  # which is no declaration's clear_until
        lines.append(" ".join([topic, *words]))
    return lines


def _parse_baseline(lines: Sequence[str]) -> dict[tuple[str, str, int], tuple[str, _Progress]]:
    """Return the ``clear_until`` and the progress by topic name, topic ID and partition."""
    found: dict[tuple[str, str, int], tuple[str, _Progress]] = {}
    for line in lines:
        with suppress(ValueError):  # its topic is then read again
            topic, topic_id, clear_until, *partitions = line.split(" ")
            for word in partitions:
                number, clean, guarded = map(int, word.split(":"))
                key, state = (topic, topic_id, number), _Progress(clean, guarded)
                if key in found:  # of reports that did not know of each other
                    other_clear_until, other = found[key]
                    has_gap = other_clear_until != clear_until or _NEVER in (guarded, other.guarded)
                    state = _Progress(clean, _NEVER if has_gap else max(guarded, other.guarded))
                found[key] = (clear_until, state)
    return found
