"""Finds the age recipients that are still declared although their reader has left. Pure.

A recipient that is named after an application belongs to it. Other names, such as "safe", are no
reader's. A plain list does not say whose a recipient is, so there each reader that leaves must take
one with it, and a recipient more than there are readers is unexplained.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

from strongbox.compliance.check_types import CheckResult
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.roles.messages.recipient_history import Audience, History, list_declared_audiences
from strongbox.roles.messages.settings import MessagesSettings


@dataclass(frozen=True)
class KnownReaders:
    """What the cluster folder knows about the present and former readers.

    :param revoked: the principals on the revocation list.
    :param others: further names that are a client's, such as those of applications with a bundle.
    :param history_file: the path of *history*.
    """

    settings: MessagesSettings
    history: History
    revoked: Collection[str] = ()
    others: Collection[str] = ()
    history_file: str = ""

    def list_active(self, topic: str) -> tuple[str, ...]:
        """Return the readers of a name in ``messages_topics`` that are not revoked."""
        return tuple(it for it in self.settings.topics[topic].readers if it not in self.revoked)


class Leftover(NamedTuple):
    """Former readers for which a topic's new records are still encrypted.

    :param recipient: theirs; empty if the setting does not say which it is. They are then the
        readers of which at least one has kept its recipient.
    """

    readers: tuple[str, ...]
    recipient: str = ""


def find_application(holder: str, applications: Collection[str]) -> str:
    """Return the application after which a holder such as ``billing (new)`` is named, or ""."""
    ends = [len(holder), *reversed([it.start() for it in re.finditer(r"[\W_]", holder)])]
    return next((holder[:end] for end in ends if holder[:end] in applications), "")


def find_leftovers(known: KnownReaders) -> dict[str, list[Leftover]]:
    """Return the former readers that are still recipients, by name in ``messages_topics``."""
    declared = list_declared_audiences(known.settings)
    readers_by_key = _map_readers_by_key(known)
    applications = {*known.revoked, *known.others}
    applications.update(name for it in known.settings.topics.values() for name in it.readers)
    applications.update(
        name for audiences in known.history.values() for it in audiences for name in it.readers
    )
    leftovers = {}
    for name, audience in declared.items():
        today = replace(audience, readers=known.list_active(name))
        audiences = [*known.history.get(name, ()), audience, today]
        sharing = readers_by_key[known.settings.topics[name].keys[0]]
        found = _find_named(audiences, applications, sharing)
        if unnamed := _find_unnamed(audiences, applications):
            found.append(Leftover(unnamed))
        if found:
            leftovers[name] = found
    return leftovers


def _map_readers_by_key(known: KnownReaders) -> dict[str, set[str]]:
    """Return the readers that are not revoked, of all topics with each key."""
    readers: dict[str, set[str]] = {}
    for name, topic in known.settings.topics.items():
        for key in topic.keys:
            readers.setdefault(key, set()).update(known.list_active(name))
    return readers


def _find_named(
    audiences: Sequence[Audience], applications: Collection[str], sharing: Collection[str]
) -> list[Leftover]:
    """Return today's recipients that are or were named after an application that is no reader.

    :param sharing: the readers of all topics with this key. They may hold a recipient, unless they
        have left this topic.
    """
    today = audiences[-1]
    former = {name for it in audiences for name in it.readers}
    allowed = {*today.readers} | ({*sharing} - former)
    leftovers = []
    for recipient in today.recipients:
        holders = (name for it in audiences for name in it.recipients.get(recipient, ()))
        if owners := _find_applications(holders, applications) - allowed:
            leftovers.append(Leftover(tuple(sorted(owners)), recipient))
    return leftovers


def _find_applications(holders: Iterable[str], applications: Collection[str]) -> set[str]:
    return {find_application(holder, applications) for holder in holders} - {""}


def _find_unnamed(audiences: Sequence[Audience], applications: Collection[str]) -> tuple[str, ...]:
    """Return the readers without a named recipient that have left, if too few recipients have."""
    named = _find_applications((name for it in audiences for name in it.holders), applications)
    departed: set[str] = set()
    suspects: set[str] = set()  # the recipients that can be theirs
    owed = 0  # how many of those have yet to be removed
    removed_early = 0  # recipients that were removed while their reader was still listed
    for before, after in pairwise(audiences):
        left = {*before.readers} - {*after.readers} - named
        # With fewer recipients than readers, some share an identity.
        sharers = max(len(before.readers) - len(before.recipients), 0)
        if len(left) > removed_early:
            departed |= left
            suspects |= before.recipients.keys()
            owed += max(len(left) - sharers, 1)
        removed = suspects - after.recipients.keys()
        suspects -= removed
        departed -= {*after.readers}
        owed = min(owed - len(removed), len(departed))
        has_got_names = after.holders and not before.holders  # which say whose the others are
        if owed <= 0 or not suspects or has_got_names:
            departed, suspects, owed = set(), set(), 0
        shrinkage = len(before.recipients) - len(after.recipients)
        shortage = len(after.readers) - len(after.recipients)
        removed_early = max(min(removed_early + shrinkage - len(left), shortage), 0)
    return tuple(sorted(departed))


def evaluate_recipients(known: KnownReaders) -> CheckResult:
    """Return a finding for each recipient whose reader has left or is revoked."""
    topics: dict[tuple[str, Leftover], list[str]] = {}
    for name, leftovers in find_leftovers(known).items():
        for leftover in leftovers:
            topics.setdefault((known.settings.topics[name].keys[0], leftover), []).append(name)
    findings = [
        _describe_leftover(known, key, leftover, names) for (key, leftover), names in topics.items()
    ]
    unknown = _describe_unexplained(known, reported={key for key, _ in topics})
    return CheckResult(findings, _describe_evidence(known), unknown)


def _describe_unexplained(known: KnownReaders, reported: Collection[str]) -> list[str]:
    """Return a line for each plain list with more recipients than its key has readers.

    The history does not show a reader that left before it began, and takes the old recipient of a
    rotation for that of a former reader.

    :param reported: the keys that have a finding already.
    """
    readers_by_key = _map_readers_by_key(known)
    lines = {}
    for name, audience in list_declared_audiences(known.settings).items():
        key = known.settings.topics[name].keys[0]
        recipients, readers = len(audience.recipients), len(readers_by_key[key])
        if key not in reported and not audience.holders and recipients > readers:
            lines[key] = (
                f"{_name_setting(key)} has {count_with_noun(recipients, 'unnamed recipient')} for "
                f"{count_with_noun(readers, 'reader')}, so one may be a former reader's: remove "
                "it, or name each after its holder, as `strongbox help messages` shows"
            )
    return [*lines.values()]


def _name_setting(key: str) -> str:
    return f"messages_age_recipients[{key.removeprefix('age:')!r}]"


def _describe_leftover(
    known: KnownReaders, key: str, leftover: Leftover, topics: Sequence[str]
) -> str:
    setting, readers = _name_setting(key), leftover.readers
    states = (f"{it} {'is revoked' if it in known.revoked else 'is no reader'}" for it in readers)
    problem = f"{' and '.join(states)}, but new records of {abbreviate(topics)} are still encrypted"
    sharing = (name for name, topic in known.settings.topics.items() if key in topic.keys)
    if any({*readers} & {*known.list_active(name)} for name in sharing):
        return (
            f'{problem} with {key}, which it has for other topics: see "Move a topic to another '
            'key" in `strongbox help messages`'
        )
    if leftover.recipient:
        finding = (
            f"{problem} for its recipient {leftover.recipient}: remove that from {setting}, or "
            "replace it if a reader shares it, and update the writers"
        )
        if any(it in known.revoked for it in readers):
            return finding
        return (
            f"{finding}. If the application was only renamed, rename it in {known.history_file} too"
        )
    whose = "a recipient of theirs" if readers[1:] else "its recipient"
    return (
        f"{problem} for {whose}, to judge by the count: remove that from {setting}, or replace it "
        "if a reader shares it, and update the writers. If it is gone, name the other recipients "
        "after their holders, as `strongbox help messages` shows. If it never had an identity, "
        f"remove its name from {known.history_file}"
    )


def _describe_evidence(known: KnownReaders) -> str:
    audiences = list_declared_audiences(known.settings)
    if not audiences:
        return "no topic is encrypted with age; key services' policies were not inspected"
    recipients = {recipient for it in audiences.values() for recipient in it.recipients}
    text = f"{count_with_noun(len(recipients), 'age recipient')} of {abbreviate([*audiences])}"
    if unrecorded := [name for name in audiences if name not in known.history]:
        text += f"; no earlier readers of {abbreviate(unrecorded)} are on record"
    return text
