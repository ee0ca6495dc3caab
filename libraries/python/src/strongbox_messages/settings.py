"""Parses the settings of writers and readers, the same as for Java.

All are validated before any is used. A misspelt one is refused with its name.
"""

from __future__ import annotations

import base64
import binascii
import difflib
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from os import PathLike
from pathlib import Path
from urllib.parse import urlsplit

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_der_public_key

from strongbox_messages.by_topic import ALL, ByTopic
from strongbox_messages.errors import SettingsError
from strongbox_messages.session_header import TEXTS
from strongbox_messages.text import decode

_ARN = re.compile(r"arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:key/[A-Za-z0-9-]+")
_LOOPBACK = {"127.0.0.1", "::1", "localhost"}
_SCHEMES = {
    "age": re.compile(r"[A-Za-z0-9._-]{1,64}"),
    "aws-kms": _ARN,
    "vault": re.compile(r"([A-Za-z0-9._-]+/)+[A-Za-z0-9._-]+"),
}
_SESSION = re.compile(r"[0-9a-f]{32}")
_NONE = "none"  # as keys or writers: excludes topics from a pattern
_PREFIX = "strongbox."
_PLAIN = (
    "strongbox.domain",
    "strongbox.writer",
    "strongbox.writer.key.file",
    "strongbox.headers",
    "strongbox.skip.sessions",
    "strongbox.age.identity.file",
    "strongbox.aws.endpoint",
    "strongbox.vault.address",
    "strongbox.vault.token.file",
    "strongbox.vault.ca.file",
    "strongbox.vault.namespace",
    "strongbox.vault.role.id",
    "strongbox.vault.secret.id.file",
    "strongbox.vault.approle",
    "strongbox.join.secret.file",  # for Kafka Streams, so unused here
)
# Each is followed by the name of a topic, or of an age key.
_FAMILIES = (
    "strongbox.keys.",
    "strongbox.writers.",
    "strongbox.renamed.",
    "strongbox.clear.until.",
    "strongbox.headers.",
    "strongbox.age.recipients.",
)


_Writers = Mapping[str, Sequence[ec.EllipticCurvePublicKey]]


@dataclass(frozen=True)
class Key:
    """Identifies a key that wraps data keys."""

    scheme: str
    key_id: str


@dataclass(frozen=True)
class Declaration:
    """The resolved settings of one topic. Writing needs keys, and reading needs writers."""

    keys: Sequence[Key]
    writers: _Writers
    clear_until: date | None
    headers: frozenset[str]


@dataclass(frozen=True)
class Settings:
    """Settings by topic name or pattern; `declaration` resolves them for a topic.

    :param keys: writers use the first, readers accept all.
    :param writers: writer -> public keys that readers accept.
    :param renamed: topic that is read -> the one that it mirrors.
    :param clear_until: last day on which readers accept plaintext.
    :param headers: record headers that an inner deserializer sees, unless the topic has its own.
    :param skipped: salts of the sessions whose records readers refuse.
    :param recipients: age key -> its recipients.
    """

    domain: str
    keys: ByTopic[Sequence[Key]]
    writer: str
    writer_key_file: Path | None
    writers: ByTopic[_Writers]
    renamed: Mapping[str, str]
    clear_until: ByTopic[date]
    headers: frozenset[str]
    topic_headers: ByTopic[frozenset[str]]
    skipped: frozenset[bytes]
    recipients: Mapping[str, Sequence[str]]
    age_identity_file: Path | None
    aws_endpoint: str
    vault_address: str
    vault_token_file: Path | None
    vault_ca_file: Path | None
    vault_namespace: str
    vault_role_id: str = ""
    vault_secret_id_file: Path | None = None
    vault_approle: str = "approle"

    def declaration(self, topic: str) -> Declaration:
        """The settings of a topic, or of all topics of a pattern."""
        keys = self.keys.of(topic) or ()
        return Declaration(
            keys=keys,
            writers=(self.writers.of(topic) if keys else None) or {},
            clear_until=self._unless_replaced(self.clear_until, topic),
            headers=self._unless_replaced(self.topic_headers, topic) or self.headers,
        )

    def why_not(self, family: str, topic: str) -> str:
        """Names the setting whose absence, or value ``none``, leaves a topic out.

        :param family: ``keys`` for a writer, ``writers`` for a reader.
        """
        for kind, values in (("keys", self.keys), ("writers", self.writers)):
            name = values.closest(topic)
            if name and not values[name] and kind in ("keys", family):
                return f"topic {topic} is excluded by strongbox.{kind}.{name} = {_NONE}"
        return f"strongbox.{family}.{topic} is missing (set it, or check the topic's name)"

    def _unless_replaced[Value](self, values: ByTopic[Value], topic: str) -> Value | None:
        """A pattern's value does not apply to a topic that overrides its keys or writers."""
        name = values.closest(topic)
        if name is None or self.keys.closest(name) != self.keys.closest(topic):
            return None
        writers = self.writers.closest(name)
        return values[name] if writers in (None, self.writers.closest(topic)) else None


def load_properties(path: str | PathLike[str]) -> dict[str, str]:
    """Return the settings in a properties file: lines of ``name = value``, comments with ``#``.

    It reads a client bundle's ``messages.properties`` and ``librdkafka.properties``::

        producer = Producer(load_properties("librdkafka.properties"))

    :raises SettingsError: when the file cannot be read or parsed.
    """
    if not isinstance(path, str | PathLike):
        raise TypeError(f"path must name a properties file, and not be {type(path).__name__}")
    path = Path(path)
    try:
        lines = decode(path.read_bytes()).split("\n")
    except OSError as error:
        raise SettingsError(f"{path}: {error.strerror}: name a readable properties file") from None
    except ValueError as error:
        raise SettingsError(f"{path} {error}") from None
    found: dict[str, str] = {}
    for number, line in enumerate(lines, 1):
        if not line or line.startswith(("#", "!")):
            continue
        name, equals, value = (part.strip() for part in line.partition("="))
        # In strongbox's own settings, a backslash is meant as in Java's properties.
        if not equals or (name.startswith(_PREFIX) and "\\" in line):
            raise SettingsError(
                f"{path}, line {number}: expected name = value, without backslashes"
            )
        if name in found:
            raise SettingsError(
                f"{path}, line {number}: {name} is set twice: remove one of the lines"
            )
        found[name] = value
    return found


def parse(properties: Mapping[str, str]) -> Settings:
    """Return the parsed settings; raise `SettingsError` for an unknown or invalid one."""
    if not any(map(_is_known, properties)) and not all(n.startswith(_PREFIX) for n in properties):
        raise SettingsError(
            "these are not encryption settings: use the client bundle's messages.properties, and "
            "give the connection's settings to the Kafka client"
        )
    for name, value in properties.items():
        if not _is_known(name):
            near = difflib.get_close_matches(name, [*_PLAIN, *_in_families(name)], 1)
            hint = f": did you mean {near[0]}?" if near else ": remove it"
            raise SettingsError(f"there is no setting {name}{hint}")
        if value is not None and not isinstance(value, str):
            raise SettingsError(f"{name} must be a str, not {type(value).__name__}: convert it")
        if not value:
            raise SettingsError(f"{name} is empty: leave it out, or give it a value")
    if "strongbox.domain" not in properties:
        raise SettingsError(
            "strongbox.domain is missing: set it to the name that writers and readers share"
        )
    keys: ByTopic[Sequence[Key]] = ByTopic(
        (topic, tuple(_key(f"strongbox.keys.{topic}", item) for item in _unless_none(items)))
        for topic, items in _lists(properties, "strongbox.keys.").items()
    )
    for topic in keys:
        _name(f"strongbox.keys.{topic}", "topic", topic.removesuffix(ALL))
    for family in ("strongbox.writers.", "strongbox.clear.until.", "strongbox.headers."):
        for topic in _family(properties, family):
            _name(f"{family}{topic}", "topic", topic.removesuffix(ALL))
            _declared(f"{family}{topic}", topic, keys)
    writers = ByTopic(
        (topic, _writers(f"strongbox.writers.{topic}", _unless_none(items)))
        for topic, items in _lists(properties, "strongbox.writers.").items()
    )
    clear = ByTopic(
        (topic, _date(f"strongbox.clear.until.{topic}", day))
        for topic, day in _family(properties, "strongbox.clear.until.").items()
    )
    renamed = _family(properties, "strongbox.renamed.")
    for mirror, topic in renamed.items():
        _name(f"strongbox.renamed.{mirror}", "topic", mirror)
        _declared(f"strongbox.renamed.{mirror} = {topic}", topic, keys)
        if mirror in writers:
            raise SettingsError(
                f"strongbox.renamed.{mirror} and strongbox.writers.{mirror} cannot both be set: "
                f"remove the second, as a mirrored topic has the writers of {topic}"
            )
    writer = properties.get("strongbox.writer", "")
    if writer:
        _name("strongbox.writer", "writer", writer)
    return Settings(
        domain=_name("strongbox.domain", "domain", properties["strongbox.domain"]),
        keys=keys,
        writer=writer,
        writer_key_file=_path(properties, "strongbox.writer.key.file"),
        writers=writers,
        renamed=renamed,
        clear_until=clear,
        headers=frozenset(_items(properties.get("strongbox.headers", ""))),
        topic_headers=ByTopic(
            (topic, frozenset(_items(value)))
            for topic, value in _family(properties, "strongbox.headers.").items()
        ),
        skipped=frozenset(map(_salt, _items(properties.get("strongbox.skip.sessions", "")))),
        recipients=_lists(properties, "strongbox.age.recipients."),
        age_identity_file=_path(properties, "strongbox.age.identity.file"),
        aws_endpoint=_url(properties, "strongbox.aws.endpoint"),
        vault_address=_url(properties, "strongbox.vault.address"),
        vault_token_file=_path(properties, "strongbox.vault.token.file"),
        vault_ca_file=_path(properties, "strongbox.vault.ca.file"),
        vault_namespace=properties.get("strongbox.vault.namespace", ""),
        vault_role_id=properties.get("strongbox.vault.role.id", ""),
        vault_secret_id_file=_path(properties, "strongbox.vault.secret.id.file"),
        vault_approle=properties.get("strongbox.vault.approle", "approle"),
    )


def _is_known(name: str) -> bool:
    return name in _PLAIN or any(_named(name, family) for family in _FAMILIES)


def _named(name: str, family: str) -> bool:
    return name.startswith(family) and name != family


def _in_families(name: str) -> Iterator[str]:
    """Return candidate corrections of a misspelt name, keeping its topic or key."""
    ends = {name.split(".", parts)[-1] for parts in range(2, name.count(".") + 1)} - {""}
    return (family + end for family in _FAMILIES for end in ends or ["TOPIC"])


def _family(properties: Mapping[str, str], family: str) -> dict[str, str]:
    found = {name: value for name, value in properties.items() if _named(name, family)}
    return {name.removeprefix(family): value for name, value in found.items()}


def _lists(properties: Mapping[str, str], family: str) -> dict[str, tuple[str, ...]]:
    found = {name: _items(value) for name, value in _family(properties, family).items()}
    for name, items in found.items():
        if "" in items:
            raise SettingsError(
                f"{family}{name}: the list has an empty entry: remove the extra comma"
            )
    return found


def _items(value: str) -> tuple[str, ...]:
    return tuple(item.strip() for item in value.split(",")) if value else ()


def _unless_none(items: tuple[str, ...]) -> tuple[str, ...]:
    return () if items == (_NONE,) else items


def _salt(session: str) -> bytes:
    if not _SESSION.fullmatch(session):
        raise SettingsError(
            f"strongbox.skip.sessions = {session}: not a session ID: copy its 32 hex digits from "
            "the reader's log"
        )
    return bytes.fromhex(session)


def _path(properties: Mapping[str, str], name: str) -> Path | None:
    return Path(properties[name]) if name in properties else None


def _url(properties: Mapping[str, str], name: str) -> str:
    """Require HTTPS, except on localhost, where an agent may listen."""
    value = properties.get(name, "")
    try:
        url = urlsplit(value)
        safe = url.scheme == "https" or (url.scheme == "http" and url.hostname in _LOOPBACK)
        usable = safe and url.hostname and url.port != 0
    except ValueError:
        usable = False
    if value and not usable:
        raise SettingsError(
            f"{name} = {value}: must be a URL such as https://HOST:PORT (http only for localhost)"
        )
    return value


def _name(setting: str, kind: str, value: str) -> str:
    if not TEXTS[kind].fullmatch(value.encode()):
        longest = 249 if kind == "topic" else 64
        raise SettingsError(
            f"{setting}: not a valid {kind} name: use 1 to {longest} letters, digits, '.', '_' or "
            "'-'"
        )
    return value


def _declared(setting: str, topic: str, keys: ByTopic[Sequence[Key]]) -> None:
    if not keys.of(topic):
        raise SettingsError(
            f"{setting}: strongbox.keys.{topic} is missing: set the topic's keys, or remove this "
            "setting"
        )


def _key(setting: str, item: str) -> Key:
    scheme, _, key_id = item.partition(":")
    form = _SCHEMES.get(scheme)
    if form is None:
        raise SettingsError(f"{setting} = {item}: a key must begin with age:, aws-kms: or vault:")
    if not form.fullmatch(key_id) or not TEXTS["key_id"].fullmatch(key_id.encode()):
        expected = {
            "age": "age:NAME",
            "aws-kms": "aws-kms:ARN, with the ARN of the key, not of an alias",
            "vault": "vault:MOUNT/NAME",
        }[scheme]
        raise SettingsError(f"{setting} = {item}: must be {expected}")
    return Key(scheme, key_id)


def _writers(setting: str, items: Sequence[str]) -> _Writers:
    found: dict[str, tuple[ec.EllipticCurvePublicKey, ...]] = {}
    for item in items:
        name, _, text = item.partition(":")
        _name(setting, "writer", name)
        try:
            key = load_der_public_key(base64.b64decode(text, validate=True))
        except binascii.Error, ValueError:
            key = None
        if not isinstance(key, ec.EllipticCurvePublicKey) or key.curve.name != "secp256r1":
            raise SettingsError(
                f"{setting}: {name} has no valid P-256 public key: use NAME:PUBLICKEY as `python "
                "-m strongbox_messages writer` prints it"
            )
        found[name] = (*found.get(name, ()), key)
    return found


def _date(setting: str, value: str) -> date:
    try:
        found = date.fromisoformat(value)
    except ValueError:
        found = None
    if not found or str(found) != value:  # newer versions of Python take other forms too
        raise SettingsError(
            f"{setting} = {value}: must be a date such as 2027-03-31, the last day on which "
            "plaintext is accepted"
        )
    return found
