"""The history of the age recipients for which writers were told to encrypt.

A record names only a digest of its recipients, and the settings have only today's. So each command
that hands out encryption settings adds what is new to ``recipients/age.list`` in the trust anchor,
which every clone has. A line is a name in ``messages_topics``, a serial number, and an `Audience`
as JSON.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter, with_config

from strongbox.custody.age import Recipients, list_holder_names
from strongbox.pki import trust_anchor
from strongbox.roles.messages.settings import TOPIC_NAME, MessagesSettings

_LIST = ("recipients", "age")


@with_config(extra="forbid")
@dataclass(frozen=True)
class Audience:
    """For whom a topic's records were encrypted at one time.

    :param recipients: the names of each recipient's holders; none if the setting is a plain list.
    """

    readers: tuple[str, ...]
    recipients: Mapping[str, tuple[str, ...]]
    mirrors: tuple[str, ...] = ()

    @property
    def version(self) -> str:
        return compute_age_key_version(self.recipients)

    @property
    def holders(self) -> set[str]:
        return {name for names in self.recipients.values() for name in names}


#: By name in ``messages_topics``, the oldest first.
History = Mapping[str, Sequence[Audience]]
_AUDIENCE = TypeAdapter(Audience)


def compute_age_key_version(recipients: Iterable[str]) -> str:
    """Return the key version in the header of a record that was encrypted for these recipients."""
    return hashlib.sha256("\n".join(sorted(set(recipients))).encode()).hexdigest()[:16]


def map_holders(recipients: Recipients) -> dict[str, tuple[str, ...]]:
    """Return the names of each recipient's holders."""
    return {it: tuple(sorted(list_holder_names(recipients, it))) for it in recipients}


def list_declared_audiences(settings: MessagesSettings) -> dict[str, Audience]:
    """Return the audience of each topic whose writers use an age key."""
    audiences = {}
    for name, topic in settings.topics.items():
        scheme, _, key_id = topic.keys[0].partition(":")
        if scheme == "age":
            audiences[name] = Audience(
                readers=tuple(sorted(topic.readers)),
                recipients=map_holders(settings.age_recipients[key_id]),
                mirrors=tuple(sorted(topic.mirrors)),
            )
    return audiences


def locate_history(anchor: Path) -> Path:
    return trust_anchor.locate_list(anchor, *_LIST)


def load_history(anchor: Path) -> History:
    """:raises TrustError: if a line is damaged, as it may be a former recipient's."""
    numbered, damaged = _parse_lines(trust_anchor.read_list(anchor, *_LIST))
    if damaged:
        raise trust_anchor.TrustError(
            f"{locate_history(anchor)} is damaged: correct the line that begins "
            f"{damaged[0][:40]!r}, or restore the file from Git"
        )
    return {topic: [audience for _, audience in items] for topic, items in numbered.items()}


def list_new_lines(anchor: Path, settings: MessagesSettings) -> list[str]:
    """Return a line for each declared audience that is not its topic's last in the history.

    A damaged line is ignored, so that it stops no renewal or revocation.
    """
    declared = list_declared_audiences(settings)
    numbered, _ = _parse_lines(trust_anchor.read_list(anchor, *_LIST) if declared else ())
    lines = []
    for topic, audience in declared.items():
        number, last = numbered[topic][-1] if topic in numbered else (0, None)
        if audience != last:
            text = _AUDIENCE.dump_json(audience, exclude_defaults=True).decode()
            lines.append(f"{topic} {number + 1:04} {text}")
    return lines


def record_audiences(anchor: Path, settings: MessagesSettings) -> bool:
    """Add the declared audiences to the history, and return whether that has changed it."""
    new = list_new_lines(anchor, settings)
    if new:
        trust_anchor.write_list(anchor, *_LIST, {*trust_anchor.read_list(anchor, *_LIST), *new})
    return bool(new)


def _parse_lines(lines: Iterable[str]) -> tuple[dict[str, list[tuple[int, Audience]]], list[str]]:
    """Return each topic's numbered audiences in order, and the damaged lines."""
    numbered: dict[str, list[tuple[int, Audience]]] = {}
    damaged = []
    for line in sorted(lines):
        try:
            topic, number, audience = _parse_line(line)
        except ValueError:
            damaged.append(line)
            continue
        numbered.setdefault(topic, []).append((number, audience))
    for entries in numbered.values():
        entries.sort(key=lambda entry: entry[0])
    return numbered, damaged


def _parse_line(line: str) -> tuple[str, int, Audience]:
    """:raises ValueError: if it is damaged."""
    topic, number, text = line.split(" ", 2)
    audience = _AUDIENCE.validate_json(text)
    if not all(map(TOPIC_NAME.fullmatch, (topic, *audience.mirrors))):
        raise ValueError("not a topic's name")
    return topic, int(number), audience
