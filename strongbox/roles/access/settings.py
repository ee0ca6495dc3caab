"""The ``access_*`` settings: declared topics, ACLs and quotas, and their validation."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import Annotated, ClassVar, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    ValidationInfo,
    field_validator,
    model_validator,
)

from strongbox.engine.settings import (
    CLIENT_NAME,
    Names,
    RoleSettings,
    Settings,
    raise_problems,
    refuse_long_name,
    refuse_long_topic_name,
    split_comma_separated,
)
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access import acl_format
from strongbox.roles.access.plan import CLUSTER, INTERNAL
from strongbox.services import kafka_config_validation
from strongbox.services.kafka_config_validation import NO_NEW_PROPERTIES, NewProperties

# Names from `strongbox clients` and kafka_users, and the principals of operators and hosts.
_PRINCIPAL = re.compile(
    rf"(?!(?i:anonymous)$){CLIENT_NAME.pattern}(@operators|@cluster)?|ANONYMOUS"
    # E-mail addresses of OIDC users, as TokenNames.java maps them.
    r"|[a-z0-9][a-z0-9._+'-]{0,63}@[a-z0-9-]+(\.[a-z0-9-]+)+"
)
# Kafka's defaults for tiered storage, as exports of a topic's configuration have them.
_ENFORCED = {"remote.storage.enable": False, "local.retention.ms": -2, "local.retention.bytes": -2}
_CONFIG_REFUSED = (
    (r"replication[._]?[fF]actor", "set 'replicas'"),
    (r"(remote|local)\..*", "tiered storage takes data off the encrypted volume"),
    (r"message\.format\.version", "Kafka ignores it"),
    (r".*throttled\.replicas", "it is set during partition reassignment"),
)
_CLIENT_QUOTAS = (
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
)
_IP_QUOTAS = ("connection_creation_rate",)
# What Strimzi, Terraform and other tools call `settings`.
_CONFIG_KEYS = ("config", "configs")


def _collect_topic_properties(value: object) -> object:
    """Move a topic's Kafka properties, written beside `partitions` or under `config`, into
    `settings`.
    """
    if not isinstance(value, dict):
        return value
    own = {key: item for key, item in value.items() if key in Topic.model_fields}
    settings = own.get("settings", {})
    if not isinstance(settings, dict):
        return own  # pydantic reports the wrong type
    nested = {key: item for key, item in value.items() if key in _CONFIG_KEYS}
    settings = settings | {key: item for key, item in value.items() if key not in own | nested}
    for key, item in settings.items():
        if isinstance(item, dict):
            raise ValueError(
                f"{str(key)[:60]!r} is not a key of a topic: write properties such as "
                "retention.ms beside 'partitions', or under 'config'"
            )
    for key, properties in nested.items():
        if not isinstance(properties, dict):
            raise ValueError(f"{key!r} must be a dictionary, such as {{'retention.ms': 3600000}}")
        if twice := sorted(properties.keys() & settings.keys()):
            raise ValueError(f"{twice[0]} is set twice, once under {key!r}: remove one")
        settings |= properties
    return own | {"settings": settings}


def validate_topic_properties(
    values: dict[str, str], new: NewProperties = NO_NEW_PROPERTIES
) -> dict[str, str]:
    """Validate a topic's Kafka properties, and return them in the form that Kafka reports."""
    values = kafka_config_validation.drop_enforced(values, _ENFORCED)
    raise_problems(
        kafka_config_validation.find_reserved_problem(name, _CONFIG_REFUSED)
        or new.find_problem("topic", name, value, ("partitions", "replicas"))
        for name, value in values.items()
    )
    return {name: _normalize_property(name, value) for name, value in values.items()}


def _validate_topic_settings(values: dict[str, str], info: ValidationInfo) -> dict[str, str]:
    new = NewProperties.load(info.context, "access_new_properties")
    return validate_topic_properties(values, new)


def _normalize_property(name: str, value: str) -> str:
    """Format a topic property's value as Kafka reports it, so that the two compare equal."""
    known = kafka_config_validation.load_config_definitions("topic")
    if name not in known:
        return value
    kind = known[name].kind
    if kind == "list":
        return ",".join(item.strip() for item in value.split(","))
    return value.lower() if kind == "boolean" else value


class Topic(Settings):
    partitions: Annotated[int, Field(ge=1, le=100_000)] | None = Field(
        default=None, description="Number of partitions. Default: that of the brokers."
    )
    replicas: Annotated[int, Field(ge=1, le=100)] | None = Field(
        default=None, description="Replication factor. Default: kafka_default_replication_factor."
    )
    settings: Annotated[
        dict[str, str],
        BeforeValidator(kafka_config_validation.stringify_config_values),
        AfterValidator(_validate_topic_settings),
    ] = Field(
        default={},
        description="Topic properties by their Kafka names, such as retention.ms. They can also "
        "be written directly next to `partitions`, or under `config`.",
    )

    @field_validator("partitions", "replicas", mode="before")
    @classmethod
    def _accept_default_count(cls, value: object) -> object:
        """In Kafka's API, -1 selects the brokers' default."""
        return None if value in (-1, "-1") else value


class PrincipalAcls(Settings):
    """The ACLs that are declared for one principal.

    ``produces`` and ``consumes`` grant the same as `kafka-cli acls` with ``--producer`` and
    ``--consumer``.
    """

    produces: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="Topics that the principal may write to: the ACLs of `kafka-acls --producer`. "
        "A trailing `*` makes a prefixed ACL.",
    )
    consumes: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="Topics that the principal may read: the ACLs of `kafka-acls --consumer`. A "
        "trailing `*` makes a prefixed ACL.",
    )
    groups: tuple[str, ...] | None = Field(
        default=None,
        strict=False,
        description="Consumer groups that the principal may use. Default, with `consumes`: the "
        "group with the principal's name.",
    )
    transactions: tuple[str, ...] = Field(
        default=(), strict=False, description="Transactional IDs that the principal may use."
    )
    idempotent: bool = Field(
        default=False, description="Add the IdempotentWrite ACL on the cluster."
    )
    may: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="Other ALLOW ACLs, such as `Describe, DescribeConfigs topic orders-*` or "
        "`Read group etl from 192.0.2.7`.",
    )
    may_not: tuple[str, ...] = Field(
        default=(), strict=False, description="DENY ACLs, in the same form as `may`."
    )

    @model_validator(mode="after")
    def _validate_acls(self) -> Self:
        """Raise ValueError if any of the declared ACLs is invalid."""
        self.to_kafka_acls("somebody")
        return self

    def to_kafka_acls(self, name: str) -> set[Acl]:
        """Expand the declaration into Kafka ACLs.

        :param name: the principal, without ``User:``; also the default name of its consumer group.
        """
        principal = f"User:{name}"

        def allow_acls(kind: str, names: Iterable[str], *operations: str) -> Iterable[Acl]:
            return (
                Acl(*acl_format.parse_resource_pattern(kind, item), principal, "*", operation, True)
                for item in names
                for operation in operations
            )

        groups = (name,) if self.groups is None and self.consumes else self.groups or ()
        return {
            *allow_acls("TOPIC", self.produces, "WRITE", "DESCRIBE", "CREATE"),
            *allow_acls("TOPIC", self.consumes, "READ", "DESCRIBE"),
            *allow_acls("GROUP", groups, "READ"),
            *allow_acls("TRANSACTIONAL_ID", self.transactions, "WRITE", "DESCRIBE"),
            *allow_acls("CLUSTER", [CLUSTER] if self.idempotent else [], "IDEMPOTENT_WRITE"),
            *(acl for text in self.may for acl in acl_format.parse_acls(text, principal, True)),
            *(
                acl
                for text in self.may_not
                for acl in acl_format.parse_acls(text, principal, False)
            ),
        }

    def with_more_acls(
        self, produces: Iterable[str] = (), consumes: Iterable[str] = (), may: Iterable[str] = ()
    ) -> PrincipalAcls:
        """Return a copy with additional ``produces``, ``consumes`` and ``may`` entries."""
        return self.model_copy(
            update={
                "produces": (*self.produces, *produces),
                "consumes": (*self.consumes, *consumes),
                "may": (*self.may, *may),
            }
        )


def _validate_topic_names(topics: dict[str, Topic]) -> dict[str, Topic]:
    by_metric_name: dict[str, str] = {}
    for name in topics:
        refuse_long_topic_name(name)
        if name in ("", ".", ".."):
            raise ValueError(f"{name!r} is not a valid topic name in Kafka: choose another")
        if not acl_format.TOPIC_NAME.fullmatch(name):
            raise ValueError(
                f"{name[:80]!r} is not a valid topic name: use letters, digits, '.', '_' and '-'"
            )
        if name in INTERNAL:
            raise ValueError(
                f"{name} is an internal topic of Kafka and cannot be declared: remove the entry"
            )
        other = by_metric_name.setdefault(name.replace(".", "_"), name)
        if other != name:
            raise ValueError(
                f"{other} and {name} collide, as Kafka treats '.' and '_' alike: rename one"
            )
    return topics


def _validate_principal(name: str) -> None:
    """Raise ValueError unless *name* is a valid principal, or ``*`` for everyone."""
    if name != "*" and not _PRINCIPAL.fullmatch(name):
        refuse_long_name(name.partition("@")[0], 64, "principal")
        raise ValueError(
            f"{name[:80]!r} is not a valid principal: use a name from `strongbox clients` or "
            "kafka_users, NAME@operators, or an e-mail address in lower case"
        )


def validate_acl_principals(applications: dict[str, PrincipalAcls]) -> dict[str, PrincipalAcls]:
    for name, item in applications.items():
        if name == "*" and any(acl.allows for acl in item.to_kafka_acls(name)):
            raise ValueError(
                "ALLOW ACLs for every principal ('*') are refused: name each principal"
            )
        _validate_principal(name)
    return applications


def _validate_quotas(quotas: dict[str, dict[str, float]]) -> dict[str, dict[str, float]]:
    for name, values in quotas.items():
        if name in ("", "/", "ip:"):
            raise ValueError(
                f"{name!r} names no client: a quota applies to USER, USER/CLIENT_ID, /CLIENT_ID or "
                "ip:ADDRESS; use '*' for the default"
            )
        if "<default>" in name:
            raise ValueError(
                f"{name[:80]!r}: write {name[:80].replace('<default>', '*')!r}, as '*' stands for "
                "the default quota here"
            )
        _validate_principal(dict(acl_format.parse_quota_entity(name)).get("user") or "*")
        allowed_keys = _IP_QUOTAS if name.startswith("ip:") else _CLIENT_QUOTAS
        for key, value in values.items():
            if key not in allowed_keys:
                raise ValueError(f"{name} cannot have {key[:60]!r}: use {', '.join(allowed_keys)}")
            if not 0 < value < float("inf"):
                raise ValueError(
                    f"{name}: {key} must be more than 0: raise it, or remove it to declare no "
                    "such quota"
                )
    return quotas


def _validate_access_complete_values(names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if name in ("acls", "rights"):
            raise ValueError(
                f'remove "{name}", as undeclared ACLs are now always removed, after your approval'
            )
        if name not in ("topics", "quotas"):
            raise ValueError(f"{name[:60]!r} is not one of topics, quotas")
    return names


class AccessSettings(RoleSettings):
    prefix: ClassVar[str] = "access"

    topics: Annotated[
        dict[str, Annotated[Topic, BeforeValidator(_collect_topic_properties)]],
        AfterValidator(_validate_topic_names),
    ] = Field(
        default={},
        description='Topics by name, such as `{"orders": {"partitions": 12, "retention.ms": '
        "604800000}}`. Omitted values take the brokers' defaults. See "
        "`strongbox help topics-acls-quotas`.",
    )
    new_properties: Names = Field(
        default=(),
        description="Topic properties in access_topics that a Kafka release has added and "
        "strongbox does not know yet. Kafka validates them before any change. See `strongbox help "
        "upgrade-kafka`.",
    )
    acls: Annotated[dict[str, PrincipalAcls], AfterValidator(validate_acl_principals)] = Field(
        default={},
        description="ACLs (authorization) by principal, which is an application, a user or an "
        'operator, such as `{"billing": {"consumes": ["orders"]}}`. The writers and readers in '
        "messages_topics get their ACLs automatically. All other ACLs are removed.",
    )
    quotas: Annotated[dict[str, dict[str, float]], AfterValidator(_validate_quotas)] = Field(
        default={},
        description="Client quotas by their Kafka names, for a USER, USER/CLIENT_ID, /CLIENT_ID "
        'or ip:ADDRESS, such as `{"billing": {"consumer_byte_rate": 10_000_000}}`.',
    )
    complete: Annotated[
        tuple[str, ...],
        AfterValidator(_validate_access_complete_values),
        BeforeValidator(split_comma_separated),
    ] = Field(
        default=(),
        description="Which of `topics` and `quotas` are declared completely, as ACLs always are. "
        "With `quotas`, undeclared quotas are removed. With `topics`, undeclared properties of "
        "declared topics are removed, and undeclared topics are reported.",
    )
    delete_topics: Names = Field(
        default=(),
        description="Topics to delete, with all their records. For one run: --data "
        "access_delete_topics=NAME. In group_data, it approves nothing.",
    )

    @model_validator(mode="after")
    def _validate_deleted_topics(self) -> Self:
        """Reject an access_delete_topics entry that is invalid, internal or also in
        access_topics.
        """
        for name in self.delete_topics:
            if not acl_format.TOPIC_NAME.fullmatch(name):
                raise ValueError(
                    f"access_delete_topics: {name[:80]!r} is not a valid topic name: list each "
                    "topic by its full name (up to 249 letters, digits, '.', '_' and '-'), "
                    "without wildcards"
                )
            if name in self.topics or name in INTERNAL:
                raise ValueError(
                    f"access_delete_topics: {name} is in access_topics: remove it there first"
                    if name in self.topics
                    else (
                        f"access_delete_topics: {name} is an internal topic of Kafka and cannot "
                        "be deleted: remove it from the list"
                    )
                )
        return self


def problems(
    settings: AccessSettings,
    brokers: int,
    replication_factor: int,
    min_insync_replicas: int,
    super_users: Collection[str],
    domains: Collection[str] = (),
) -> list[str]:
    """Return a line for each topic or ACL entry that cannot work with this cluster's brokers.

    :param replication_factor: the default replication factor.
    :param min_insync_replicas: the default min.insync.replicas.
    :param domains: the e-mail domains of the users who log in with OIDC.
    """
    errors = []
    for name, topic in settings.topics.items():
        count = topic.replicas or replication_factor
        needed = int(topic.settings.get("min.insync.replicas", min_insync_replicas))
        if count > brokers:
            fix = "declare fewer replicas"
            if not topic.replicas:
                fix = "lower kafka_default_replication_factor"
            if needed > (most := max(brokers - 1, 1)):
                fix += f", and a min.insync.replicas of at most {most}"
            errors.append(
                f"access_topics: {name} has {count} replicas for {brokers} brokers: {fix}"
            )
        elif needed > count or (needed == count and brokers > 1):
            errors.append(
                f"access_topics: {name} has {count} replicas, of which {needed} must be in sync, "
                "so no broker could restart without refusing writes: "
                f"{_advise_on_replicas(count, needed, brokers)}"
            )
    errors += [
        f"access_acls: {name} cannot log in: no listener's `people` have the domain {domain}: add "
        "the domain there (kafka_listeners), or remove the entry"
        for name in settings.acls
        if "." in (domain := name.partition("@")[2]) and domain not in domains
    ]
    return errors + [
        f"access_acls: {name} is a super user and bypasses ACLs: remove the entry"
        for name in sorted({*super_users} & {*settings.acls})
    ]


def _advise_on_replicas(count: int, needed: int, brokers: int) -> str:
    """Return only the remedies that `problems` would then accept."""
    more, lower = "declare more replicas", "a lower min.insync.replicas"
    if count == 1 and brokers > 1:
        return more if needed < brokers else f"{more} and {lower}"
    return f"{more}, or {lower}" if needed < brokers else f"declare {lower}"


def find_regex_like_prefixes(
    settings: AccessSettings, encrypted: Iterable[str], other_topics: Iterable[str]
) -> list[str]:
    """Return a warning for each name that ends in ``.*`` and seems meant as a regular expression.

    :param encrypted: the names in messages_topics.
    :param other_topics: the names and prefixes of topics that are declared elsewhere.
    """
    topics = [*settings.topics, *other_topics]
    patterns = [
        (f"access_acls: {principal}", *acl[:3])
        for principal, item in settings.acls.items()
        for acl in item.to_kafka_acls(principal)
    ]
    patterns += [
        ("messages_topics", "TOPIC", name[:-1], "PREFIXED")
        for name in encrypted
        if name.endswith("*")
    ]
    warnings = []
    for setting, kind, prefix, pattern_type in sorted({*patterns}):
        if pattern_type != "PREFIXED" or not prefix.endswith("."):
            continue
        stem, known = prefix[:-1], topics if kind == "TOPIC" else []
        if any(name.startswith(prefix) for name in known):
            continue
        if not stem or stem.endswith(("-", "_", ".")) or any(it.startswith(stem) for it in known):
            warnings.append(
                f"{setting}: '{prefix}*' is no regular expression, and matches only names that "
                f"begin with {prefix!r}{', as no declared topic does' if known else ''}: for all "
                f"that begin with {stem!r}, write '{stem}*'"
            )
    return warnings
