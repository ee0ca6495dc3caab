"""The settings that declare connectors, their plugins and mirrors, and their validation."""

from __future__ import annotations

import codecs
import re
from itertools import chain
from pathlib import Path
from typing import Annotated, ClassVar, Self, override

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from strongbox.engine.settings import (
    RoleSettings,
    Settings,
    raise_problems,
    refuse_long_topic_name,
    validate_principal_name,
)
from strongbox.operator_io import secret_source
from strongbox.operator_io.secret_definition import embeds_secret, is_plaintext_secret, mask_salts
from strongbox.operator_io.secret_source import Secret, SecretError, parse_command_setting
from strongbox.operator_io.text import decode_text, strip_invisible
from strongbox.services import kafka_config_validation
from strongbox.system.archive_spec import validate_archive_source, validate_digest_setting

# The client properties that a connector may override; the same list as in OwnIdentity.java.
CLIENT_OVERRIDES = (
    "auto.offset.reset", "batch.size", "buffer.memory", "compression.gzip.level",
    "compression.type", "delivery.timeout.ms", "fetch.max.bytes", "fetch.max.wait.ms",
    "fetch.min.bytes", "isolation.level", "linger.ms", "max.partition.fetch.bytes",
    "max.poll.interval.ms", "max.poll.records", "max.request.size", "receive.buffer.bytes",
    "request.timeout.ms", "send.buffer.bytes", "session.timeout.ms",
)  # fmt: skip
_SETTING = re.compile(r"[A-Za-z][A-Za-z0-9._-]{0,199}")
# needs a colon, as connectors use placeholders like ${source.table}
_REFERENCE = re.compile(r"\$\{[^}]*:")
_OVERRIDE = re.compile(r"(producer|consumer|admin)\.override\.(.*)")
_REFUSED = (
    (r"name", "a connector's name is its key in connectors"),
    (r"connector\.class", "set 'class'"),
    (r"tasks\.max", "set 'tasks'"),
    (r"offsets\.storage\.topic", "strongbox gives each source connector its own offsets topic"),
    (r"errors\.log\.include\.messages", "it writes messages to the log"),
    (r"(.*\.)?sasl\.jaas\.config", "it lets a connector run any code"),
    (r"(.*\.)?config\.providers.*", "it lets a connector read files"),
)  # fmt: skip
_MAX_FILE_BYTES = 1 << 20  # a bundle of CA certificates has hundreds of KiB
_FILES = re.compile(r"org\.apache\.kafka\.connect\.file\..*")


def find_property_name_problem(name: str) -> str:
    """Return why no connector may set a property, in 'settings' or in 'secrets'; else empty."""
    if not _SETTING.fullmatch(name):
        return (
            f"{mask_salts(name)[:60]!r} is not a valid connector property name: write it as the "
            "connector documents it, such as topic.prefix, in up to 200 letters, digits, '.', '_' "
            "and '-'"
        )
    if (found := _OVERRIDE.fullmatch(name)) and found[2] not in CLIENT_OVERRIDES:
        override_problem = (
            f"{name} is refused: a connector may override only these client properties: "
            f"{', '.join(CLIENT_OVERRIDES)}; remove it"
        )
    else:
        override_problem = ""
    return kafka_config_validation.find_reserved_problem(name, _REFUSED) or override_problem


def find_property_value_problem(name: str, value: str) -> str:
    """Return why a value may not be in 'settings'; else empty."""
    name = mask_salts(name)
    if _REFERENCE.search(value):
        return (
            f"{name} has a config provider reference (${{…:…}}), which is not allowed in "
            "'settings': write a plain value itself; for a secret, move the property to "
            "'secrets' and name its file or command there"
        )
    if embeds_secret(name, value):
        return (
            f"{name} contains a secret, which is not allowed in 'settings': put the whole "
            "value into a file, and name its file or command in 'secrets'"
        )
    if is_plaintext_secret(name, value):
        return (
            f"{name} is refused: secrets are not allowed in 'settings': name its file or "
            "command in 'secrets'"
        )
    return ""


def _validate_properties(values: dict[str, str]) -> dict[str, str]:
    raise_problems(
        find_property_name_problem(name) or find_property_value_problem(name, value)
        for name, value in values.items()
    )
    return values


class ConnectorSecretSource(Settings):
    """The file or command on the operator's machine that provides a connector's secret."""

    file: str = Field(
        default="",
        description="File on the operator's machine with the secret. Set either this or `command`.",
    )
    command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(), description="Command on the operator's machine that prints the secret."
    )
    as_file: bool = Field(
        default=False,
        description="Set the property to the path of a file that holds the secret, as for a key, "
        "instead of to the secret itself. The file may be binary.",
    )

    @model_validator(mode="after")
    def _require_one_source(self) -> Self:
        if bool(self.file) is bool(self.command):
            raise ValueError("a secret needs exactly one of 'file' and 'command'")
        return self

    def read(self, what: str) -> Secret:
        """Return the secret; bytes that are not UTF-8 become lone surrogates.

        :raises SecretError: if it cannot be read. The message never contains the secret.
        """
        if not self.as_file:
            return Secret(secret_source.read_secret_text(what, self.file, self.command))
        data = (
            secret_source.run_secret_command(self.command, what)
            if self.command
            else secret_source.read_secret_file(Path(self.file), what, limit=_MAX_FILE_BYTES)
        )
        if not data.strip():
            raise SecretError(
                f"{what} command {self.command[0]!r} printed nothing: run it by hand, and check "
                "that it prints the secret to standard output"
            )
        # Passed on unchanged, such a text would be another secret than the workers have.
        if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
            raise SecretError(f"{what} is UTF-32 text: save it again as UTF-8")
        return Secret(_strip_bom_and_newline(data) or data.decode(errors="surrogateescape"))


def _strip_bom_and_newline(data: bytes) -> str:
    """Return an ASCII secret without the line break or byte-order mark that an editor may have
    added.

    Returns "" for any other file, such as a binary one, which must be used unchanged.
    """
    try:
        text = strip_invisible(decode_text(data))
    except ValueError:
        return ""
    has_mark = data.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return text if text.isascii() and (text.isprintable() or has_mark) else ""


def _validate_secret_names(
    values: dict[str, ConnectorSecretSource],
) -> dict[str, ConnectorSecretSource]:
    raise_problems(map(find_property_name_problem, values))
    return values


def _validate_class_name(value: str) -> str:
    if not re.fullmatch(r"[A-Za-z_$][\w$]*(\.[A-Za-z_$][\w$]*)*", value):
        raise ValueError(
            f"{value[:80]!r} is not a Java class name: use the fully qualified name from the "
            "connector's documentation"
        )
    return value


def _normalize_connectors(connectors: object) -> object:
    if not isinstance(connectors, dict):
        return connectors
    return {name: _normalize_connector(name, item) for name, item in connectors.items()}


def _normalize_connector(name: str, item: object) -> object:
    """Take ``config``, as Connect and Strimzi call it, for ``settings``, and drop the properties
    that only repeat what strongbox sets.
    """
    if not isinstance(item, dict):
        return item
    if "settings" not in item:
        item = {"settings" if key == "config" else key: value for key, value in item.items()}
    settings = kafka_config_validation.stringify_config_values(item.get("settings"))
    if not isinstance(settings, dict):
        return item
    enforced = {
        "name": name,
        "connector.class": item.get("class"),
        "tasks.max": item.get("tasks", 1),
        "errors.log.include.messages": False,
    }
    return item | {"settings": kafka_config_validation.drop_enforced(settings, enforced)}


def _rename_class_key(value: object) -> object:
    """Rename the required key ``class`` to ``class_name``, as ``class`` is a Python keyword."""
    if not isinstance(value, dict):
        return value
    if "class" not in value:
        raise ValueError(
            "has no 'class': set it to the connector's Java class, such as org.example.Source"
        )
    return {"class_name" if key == "class" else key: item for key, item in value.items()}


class Connector(Settings):
    """One declared connector. ``produces``, ``consumes`` and ``may`` are as in `access_acls`."""

    class_name: Annotated[str, AfterValidator(_validate_class_name)] = Field(
        title="class", description="Full name of the connector's Java class (connector.class)."
    )
    plugin: str = Field(
        default="",
        description="Name of a plugin in connect_plugins. Leave it out for Kafka's own connectors.",
    )
    tasks: int = Field(default=1, ge=1, le=1000, description="Maximum number of tasks (tasks.max).")
    produces: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="Topics that the connector writes to, as in access_acls.",
    )
    consumes: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="Topics that the connector reads, as in access_acls. This makes it a sink.",
    )
    may: tuple[str, ...] = Field(
        default=(), strict=False, description="Other ACLs of the connector, as in access_acls."
    )
    secrets: Annotated[dict[str, ConnectorSecretSource], AfterValidator(_validate_secret_names)] = (
        Field(
            default={},
            description="Connector properties whose values are secret, each with its source, "
            'such as `{"database.password": {"command": "pass show shop-db"}}`.',
        )
    )
    encrypted: bool = Field(
        default=False,
        description="Use message encryption, so that brokers cannot read the connector's records.",
    )
    same_as_certificate: bool = Field(
        default=False,
        description="The connector and the application with a certificate of the same name are "
        "meant to be one principal, with the same ACLs.",
    )
    settings: Annotated[
        dict[str, str],
        BeforeValidator(kafka_config_validation.stringify_config_values),
        AfterValidator(_validate_properties),
    ] = Field(
        default={},
        description="Other connector properties, by the names in the connector's documentation. "
        "They can also be written under `config`.",
    )

    @model_validator(mode="after")
    def _validate_connector(self) -> Self:
        """Reject file connectors, connectors without topics, and conflicting properties."""
        if _FILES.fullmatch(self.class_name):
            raise ValueError(
                "Kafka's file connectors are refused, as they can read and write all of a "
                "worker's files, including keys: use a connector for the system that holds the "
                "data"
            )
        if not (self.produces or self.consumes):
            raise ValueError("name the topics that it 'produces' or 'consumes'")
        if both := self.secrets.keys() & self.settings.keys():
            raise ValueError(f"{min(both)} is in both 'secrets' and 'settings': remove one")
        if self.encrypted and "value.converter" in {*self.settings, *self.secrets}:
            raise ValueError(
                "value.converter cannot be set together with 'encrypted': move your converter to "
                "value.converter.strongbox.converter"
            )
        return self

    @property
    def is_sink(self) -> bool:
        """Whether the connector consumes topics. A sink may produce too, such as to a dead letter
        queue.
        """
        return bool(self.consumes)

    def read_secrets(self, name: str) -> dict[str, Secret]:
        """Read the connector's secrets, by property name.

        :raises SecretError: if one cannot be read.
        """
        return {
            setting: source.read(f"connectors: {name}: {setting}")
            for setting, source in self.secrets.items()
        }


def _validate_mirror_topics(topics: tuple[str, ...]) -> tuple[str, ...]:
    for topic in topics:
        refuse_long_topic_name(topic)
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}\*?", topic):
            raise ValueError(
                f"{topic[:80]!r} is not a topic name, or a prefix followed by '*': write it as "
                "orders or orders.*"
            )
    return topics


class Mirror(Settings):
    """The topics to mirror from another cluster, and the client bundle for that cluster."""

    bundle: str = Field(
        min_length=1,
        description="Directory with a client bundle for the source cluster, as `strongbox mirror` "
        "writes it.",
    )
    topics: Annotated[tuple[str, ...], AfterValidator(_validate_mirror_topics)] = Field(
        strict=False, min_length=1, description="Topics to mirror. A trailing `*` matches a prefix."
    )


def mirror_connector_names(cluster: str) -> tuple[str, str]:
    """Return the names of a mirror's two connectors: for records, and for consumer group
    offsets.
    """
    return f"mirror-{cluster}", f"mirror-{cluster}-groups"


class Plugin(Settings):
    archive: Annotated[str, AfterValidator(validate_archive_source)] = Field(
        description="A jar, or a zip or tar file of jars: a path on the operator's "
        "machine, or an https URL."
    )
    archive_sha512: Annotated[str, AfterValidator(validate_digest_setting)] | None = Field(
        default=None,
        description="SHA-512 checksum of the archive. Default: the checksum file next to the "
        "archive.",
    )
    allow_missing_classes: bool = Field(
        default=False,
        description="Upgrade the workers even if the plugin refers to classes that the new Kafka "
        "release no longer has.",
    )


def _validate_connector_names(values: dict[str, Connector]) -> dict[str, Connector]:
    for name in values:
        validate_principal_name(name)
        if name == "connect":
            raise ValueError("the name connect is reserved for the workers: choose another")
    return values


def _validate_plugin_names(values: dict[str, Plugin]) -> dict[str, Plugin]:
    for name in values:
        if not re.fullmatch(r"[a-z0-9][a-z0-9-]{0,39}", name):
            raise ValueError(
                f"{name[:60]!r} is not a valid plugin name: use 1 to 40 of a-z, 0-9 and '-'"
            )
    return values


class ConnectorsSettings(RoleSettings):
    prefix: ClassVar[str] = "connectors"

    connectors: Annotated[
        dict[str, Annotated[Connector, BeforeValidator(_rename_class_key)]],
        BeforeValidator(_normalize_connectors),
        AfterValidator(_validate_connector_names),
    ] = Field(
        default={},
        description="Kafka Connect connectors by name. All others are deleted. See `strongbox help "
        "connect`.",
    )
    offsets: str = Field(
        default="",
        description="Directory with the offsets, as CONNECTOR.json, of connectors that move here "
        "from other workers. For one run of `strongbox run connectors`: --data "
        "connectors_offsets=DIRECTORY. See `strongbox help connect`.",
    )
    plugins: Annotated[dict[str, Plugin], AfterValidator(_validate_plugin_names)] = Field(
        default={},
        description="Plugins to install on the workers, by names that you choose, such as "
        '`{"debezium": {"archive": "dist/debezium-postgres.tar.gz"}}`.',
    )

    mirrors: dict[str, Mirror] = Field(
        default={},
        description="Topics that MirrorMaker 2 mirrors to this cluster for disaster recovery, by "
        'the name of the source cluster, such as `{"payments": {"bundle": '
        '"mirror/payments/mirror", "topics": ["orders"]}}`. See '
        "`strongbox help disaster-recovery`.",
    )

    @classmethod
    @override
    def full_key(cls, field: str) -> str:
        return f"connect_{field}" if field in ("plugins", "mirrors") else super().full_key(field)

    @model_validator(mode="after")
    def _validate_plugins_and_names(self) -> Self:
        """Reject undeclared plugins, and connector names that are duplicated or reserved."""
        for name, item in self.connectors.items():
            if item.plugin and item.plugin not in self.plugins:
                raise ValueError(
                    f"connectors: {name}: connect_plugins has no {item.plugin[:60]!r}: declare "
                    "that plugin there, or correct the connector's 'plugin'"
                )
        names = [*self.connectors, *chain(*map(mirror_connector_names, self.mirrors))]
        for name in names:
            if names.count(name) > 1:
                raise ValueError(
                    f"connectors: {name} is also the name of a mirror's connector: choose another"
                )
            if name.endswith("-trust"):
                raise ValueError(
                    f"connectors: {name}: the suffix -trust is reserved for truststores: choose "
                    "another"
                )
        return self
