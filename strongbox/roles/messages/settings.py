"""Settings of message encryption: which topics are encrypted, and who writes and reads them.

The applications' properties are rendered from these settings, so they follow the libraries'
validation rules (docs/messages.md).
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import date
from typing import Annotated, ClassVar, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, model_validator

from strongbox.custody.age import Recipients
from strongbox.custody.aws_kms import ARN
from strongbox.custody.vault.connection import DEFAULT_TOKEN_FILE, VaultConnection
from strongbox.engine.settings import (
    RemotePath,
    RoleSettings,
    Settings,
    refuse_long_topic_name,
    validate_absolute_path,
)

_NAME = r"[A-Za-z0-9._-]"
TOPIC_NAME = re.compile(rf"{_NAME}{{1,249}}\*?")
_KEYS = {
    "age": (re.compile(rf"{_NAME}{{1,64}}"), "age:NAME, with a NAME of 1 to 64 of A-Za-z0-9._-"),
    "aws-kms": (ARN, "aws-kms:ARN, with the ARN of the key, not of an alias"),
    "vault": (re.compile(rf"(?=.{{1,255}}$)({_NAME}+/)+{_NAME}+"), "vault:MOUNT/NAME"),
}
_LOOPBACK = {"127.0.0.1", "::1", "localhost"}
_TEXT = re.compile(r"[!-\[\]-~]*")  # needs no escaping in a properties file


def _validate_name(value: str) -> str:
    if not re.fullmatch(rf"{_NAME}{{1,64}}", value):
        raise ValueError(f"{value!r} must be 1 to 64 letters, digits, '.', '_' or '-'")
    return value


def validate_message_key_name(value: str) -> str:
    scheme, _, key_id = value.partition(":")
    if scheme not in _KEYS:
        raise ValueError("a key must begin with age:, aws-kms: or vault:")
    pattern, expected = _KEYS[scheme]
    if not pattern.fullmatch(key_id):
        raise ValueError(f"must be {expected}")
    return value


def _validate_date(value: str) -> str:
    try:
        is_valid = not value or str(date.fromisoformat(value)) == value
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError("must be a date such as 2027-03-31")
    return value


def _validate_property_text(value: str) -> str:
    if not _TEXT.fullmatch(value):
        raise ValueError("must be printable ASCII without spaces or backslashes")
    return value


def _validate_url(value: str) -> str:
    """Accept an https URL, or an http URL for localhost, where an agent may listen."""
    try:
        url = urlsplit(_validate_property_text(value))
        safe = url.scheme == "https" or (url.scheme == "http" and url.hostname in _LOOPBACK)
        usable = safe and url.hostname and url.port != 0
    except ValueError:
        usable = False
    if value and not usable:
        raise ValueError("must be a URL such as https://HOST:PORT (http only for localhost)")
    return value


def _validate_mirror_topic(value: str) -> str:
    refuse_long_topic_name(value)
    if not TOPIC_NAME.fullmatch(value) or value.endswith("*"):
        raise ValueError(
            f"{value!r} is not a full topic name, such as source.orders: write the mirrored "
            "topic's name without '*'"
        )
    return value


def _validate_session_id(value: str) -> str:
    if not re.fullmatch(r"[0-9a-f]{32}", value):
        raise ValueError(
            f"{value!r} is not a session ID: copy its 32 hex digits from a reader's log"
        )
    return value


def _validate_application_path(value: str) -> str:
    validate_absolute_path(value.replace("{name}", "NAME"))
    return value


ApplicationPath = Annotated[str, AfterValidator(_validate_application_path)]
Name = Annotated[str, AfterValidator(_validate_name)]
Url = Annotated[str, AfterValidator(_validate_url)]


class EncryptedTopic(Settings):
    """An encrypted topic's keys, writers and readers. Applications have their `strongbox clients`
    names.
    """

    keys: tuple[Annotated[str, AfterValidator(validate_message_key_name)], ...] = Field(
        min_length=1,
        strict=False,
        description="Keys of the topic, each `age:NAME`, `aws-kms:ARN` or `vault:MOUNT/NAME`. "
        "Writers use the first, and readers accept all.",
    )
    writers: tuple[Name, ...] = Field(
        min_length=1,
        strict=False,
        description="Applications that produce to the topic, by the names of their bundles.",
    )
    readers: tuple[Name, ...] = Field(
        strict=False, description="Applications that consume the topic."
    )
    clear_until: Annotated[str, AfterValidator(_validate_date)] = Field(
        default="",
        description="Last day on which readers accept unencrypted records, such as 2027-03-31.",
    )
    mirrors: tuple[Annotated[str, AfterValidator(_validate_mirror_topic)], ...] = Field(
        default=(),
        strict=False,
        description="Other names under which MirrorMaker stores the topic.",
    )
    headers: tuple[Name, ...] = Field(
        default=(),
        strict=False,
        description="Record headers that the application's own deserializer needs. Brokers can "
        "change headers.",
    )
    skip_sessions: tuple[Annotated[str, AfterValidator(_validate_session_id)], ...] = Field(
        default=(),
        strict=False,
        description="Sessions whose records readers refuse instead of waiting for their key: "
        "32 hex digits each, from a reader's log.",
    )


class MessagesSettings(RoleSettings):
    prefix: ClassVar[str] = "messages"

    topics: dict[str, EncryptedTopic] = Field(
        default={},
        strict=False,
        description="Topics whose messages applications encrypt end to end, by name. A trailing "
        "`*` matches a prefix. See `strongbox help messages`.",
    )
    domain: Annotated[str, AfterValidator(lambda value: value and _validate_name(value))] = Field(
        default="",
        description="Name of the environment, such as production. Readers refuse messages from "
        "another domain, so clusters that mirror each other need the same one. Default: "
        "common_cluster.",
    )
    age_recipients: dict[str, Recipients] = Field(
        default={},
        strict=False,
        description="For each `age:NAME` key in messages_topics: the age recipients (public keys, "
        'age1…) of all readers, by NAME and reader, as in `{"orders": {"billing": "age1…"}}`. A '
        "list without the readers' names works too, but verification can then only count them.",
    )
    age_identity_file: ApplicationPath = Field(
        default="",
        description="Path of the age identity on the readers' machines. "
        "`{name}` stands for the application's name.",
    )
    join_secret_files: dict[Name, RemotePath] = Field(
        default={},
        strict=False,
        description="For each Kafka Streams application that uses foreign-key joins: the path, on "
        "its machines, of the file with its join secret.",
    )
    aws_endpoint: Url = Field(
        default="",
        description="URL of the AWS KMS endpoint that applications use instead of the regional "
        "one.",
    )
    vault_address: Url = Field(
        default="",
        description="URL of Vault or OpenBao for applications, such as "
        "https://vault.example.com:8200.",
    )
    vault_token_file: ApplicationPath = Field(
        default="",
        description="Path of the Vault token on the applications' machines. "
        "`{name}` stands for the application's name.",
    )
    vault_ca_file: RemotePath = Field(
        default="",
        description="Path, on the applications' machines, of the CA certificates that verify "
        "Vault's TLS certificate. Default: the system's trust store.",
    )
    vault_namespace: Annotated[str, AfterValidator(_validate_property_text)] = Field(
        default="", description="Vault namespace of the transit engine and of AppRole."
    )
    vault_role_id: Annotated[str, AfterValidator(_validate_property_text)] = Field(
        default="",
        description="Role ID with which applications log in by AppRole, instead of a token. "
        "`{name}` stands for the application's name.",
    )
    vault_secret_id_file: ApplicationPath = Field(
        default="",
        description="Path of the AppRole's secret ID on the applications' machines. "
        "`{name}` stands for the application's name.",
    )
    vault_approle: str = Field(
        default="approle", description=VaultConnection.model_fields["approle"].description
    )

    @model_validator(mode="after")
    def _validate_consistency(self) -> Self:
        """Check topic and mirror names, and that each key and join secret has the settings it
        needs.
        """
        # The libraries take more addresses and namespaces than the operator's client does.
        VaultConnection(
            role_id=self.vault_role_id,
            secret_id_file=self.vault_secret_id_file,
            approle=self.vault_approle,
        ).check_connection("messages_vault_")
        if self.vault_role_id and self.vault_token_file:
            raise ValueError(
                "messages_vault_role_id and messages_vault_token_file: set only one, as they are "
                "two ways to log in to Vault"
            )
        full = set(self.topics)
        for name, topic in self.topics.items():
            if not TOPIC_NAME.fullmatch(name):
                raise ValueError(
                    f"messages_topics: {name[:80]!r} is not a valid topic name: use up to 249 "
                    "letters, digits, '.', '_' and '-', with an optional '*' at the end"
                )
            for mirror in topic.mirrors:
                if name.endswith("*") or mirror in full:
                    raise ValueError(
                        f"messages_topics: {mirror} cannot mirror {name}: only a topic without '*' "
                        "can have 'mirrors', and a mirror's name may appear only once in "
                        "messages_topics"
                    )
                full.add(mirror)
            for scheme, _, key_id in (key.partition(":") for key in topic.keys):
                if missing := self._find_setting_missing_for_key(scheme, key_id, topic):
                    raise ValueError(
                        f"{missing}, as topic {name} has the key {scheme}:{key_id}: set it (see "
                        "`strongbox help messages`)"
                    )
        writers = {writer for topic in self.topics.values() for writer in topic.writers}
        if unknown := self.join_secret_files.keys() - writers:
            raise ValueError(
                f"messages_join_secret_files: {min(unknown)} is not a writer of any topic: "
                "correct the name, or add it to the writers in messages_topics"
            )
        return self

    def operator_connection(self, token_file: str = DEFAULT_TOKEN_FILE) -> VaultConnection:
        """Return the applications' Vault with the operator's token, as their login is not on this
        machine. The address has no user name or password, which a report must not show.
        """
        url = urlsplit(self.vault_address)
        return VaultConnection(
            address=url._replace(netloc=url.netloc.rpartition("@")[2]).geturl().rstrip("/"),
            namespace=self.vault_namespace,
            ca_file=self.vault_ca_file,
            token_file=token_file,
        )

    def find_topic_settings(self, topic: str) -> EncryptedTopic | None:
        """Return a topic's declaration; None without one."""
        return self.topics.get(self.find_declaration_name(topic))

    def find_declaration_name(self, topic: str) -> str:
        """Return a topic's entry in `topics`: its own, or else the longest pattern, or else "".

        A mirrored topic has the declaration of its source topic.
        """
        topic = self.source_topic_of_mirror(topic)
        names = (topic, *(f"{topic[:end]}*" for end in range(len(topic), 0, -1)))
        return next((name for name in names if name in self.topics), "")

    def is_declared_by_name(self, topic: str) -> bool:
        """Return whether a topic is declared by its full name, or as a mirror. It is then none of
        Kafka Streams' internal topics, whatever its name.
        """
        return self.source_topic_of_mirror(topic) in self.topics

    def source_topic_of_mirror(self, topic: str) -> str:
        """Return the name of the topic that *topic* mirrors, or *topic* itself if it is not a
        mirror.
        """
        return next((name for name, item in self.topics.items() if topic in item.mirrors), topic)

    def _find_setting_missing_for_key(self, scheme: str, key_id: str, topic: EncryptedTopic) -> str:
        if scheme == "age" and not self.age_recipients.get(key_id):
            return (
                f"messages_age_recipients: an entry {key_id!r} with the readers' public keys is "
                "required"
            )
        needed: Mapping[str, tuple[str, ...]] = {
            "age": ("age_identity_file",) if topic.readers else (),
            "vault": (
                "vault_address",
                "vault_role_id" if self.vault_role_id else "vault_token_file",
            ),
        }
        missing = [
            self.full_key(field) for field in needed.get(scheme, ()) if not getattr(self, field)
        ]
        return f"{missing[0]}: is required" if missing else ""
