"""Typed settings, read from pyinfra host data and checked before any host is contacted.

A role declares its keys once, as a subclass of `RoleSettings` whose `prefix` is the role's name.
In inventories and group_data each key carries that prefix (`kafka_client_port = 9094`), so hosts
and groups override it with pyinfra's own precedence.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import cache
from types import UnionType
from typing import Annotated, Any, ClassVar, Self, Union, get_args, get_origin

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    ValidationError,
    model_validator,
)
from pydantic.config import JsonDict
from pydantic.fields import FieldInfo

from strongbox.engine.ansible_names import advise_on_ansible_name
from strongbox.engine.name_suggestions import (
    _is_alike_after_prefix,
    find_close_name,
    format_suggestion,
    suggest_number,
)
from strongbox.engine.removed_settings import advise_on_removed_setting
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.secret_source import parse_command_setting
from strongbox.system.distros import PackageNeed

CLUSTER_NAME = re.compile(r"[a-z][a-z0-9-]{0,29}")
HOSTNAME = re.compile(
    r"(?=.{1,253}$)[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*"
)

CLIENT_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}")
#: Ends the principal of an operator's certificate.
OPERATOR_SUFFIX = "@operators"


class SettingsError(OperatorError, ValueError):
    """Settings that cannot be used; the message has one line for each problem."""


class SeveralProblemsError(ValueError):
    """The problems of one setting's value. Each argument is reported on a line of its own."""

    def __str__(self) -> str:
        return "\n".join(self.args)


def raise_problems(problems: Iterable[str]) -> None:
    """Raise SeveralProblemsError with the problems that are not empty, if there are any."""
    if found := [*filter(None, problems)]:
        raise SeveralProblemsError(*found)


def _validate_hostname(value: str) -> str:
    if not HOSTNAME.fullmatch(value):
        refuse_long_name(value, 253, "host name")
        refuse_long_name(max(value.split("."), key=len), 63, "DNS label")
        if fix := _suggest_hostname(value):
            raise ValueError(f"{value!r} is not a host name: {fix}")
        raise ValueError(
            f"{value!r} is not a host name (lower-case letters, digits, '-' and '.'): use a DNS "
            "name such as kafka1.example.com"
        )
    return value


def _suggest_hostname(value: str) -> str:
    """Return how to write a host name that is in another usual notation; else an empty string."""
    fixes = []
    for pattern, fix in (
        (r"^\s+|\s+$", "the blanks"),
        (r"^\w+://|/$", "the URL's other parts"),
        (r":\d+$", "the port"),
        (r"\.$", "the final dot"),
    ):
        value, count = re.subn(pattern, "", value)
        if count:
            fixes.append(f"without {fix}")
    if value != value.lower():
        fixes.append("in lower case")
    if not HOSTNAME.fullmatch(value.lower()):
        return ""
    return f"write {value.lower()!r}, {' and '.join(fixes)}"


def refuse_long_name(name: str, limit: int, what: str) -> None:
    """Raise ValueError for too long a name, before a pattern blames its characters."""
    if len(name) > limit:
        raise ValueError(
            f"the {what} that begins with {name[:30]!r} has {len(name)} characters: shorten it to "
            f"at most {limit}"
        )


def refuse_long_topic_name(name: str) -> None:
    """Raise ValueError if a topic's name, or a prefix before '*', exceeds Kafka's limit."""
    refuse_long_name(name.removesuffix("*"), 249, "topic name")


def validate_principal_name(value: str) -> str:
    """Validate the name of an application or SCRAM user.

    No valid name can be a super user's, which has an '@', or Kafka's ``ANONYMOUS``.
    """
    if not CLIENT_NAME.fullmatch(value) or value.lower() == "anonymous":
        raise ValueError(
            f"{value[:70]!r} cannot be a client's name: use 1 to 64 letters, digits, '.', '_' and "
            "'-', not starting with '.' or '-', and not anonymous"
        )
    return value


def _validate_ip_address(value: str) -> str:
    if "%" in value:
        raise ValueError(
            f"{value!r} has an IPv6 zone ID, which is only valid on one host: remove it"
        )
    if fix := _suggest_ip_address(value):
        raise ValueError(f"{value!r} is not an IP address: {fix}")
    return str(ipaddress.ip_address(value))


def _suggest_ip_address(value: str) -> str:
    """Return how to write an address that is in another usual notation; else an empty string."""
    for pattern, extra in (
        (r"(.+)/[\d.]+", "the network mask"),
        (r"([\d.]+):\d+", "the port"),
        (r"\[(.+)\](?::\d+)?", "the brackets and any port"),
        (r"\s+(\S+)\s*|(\S+)\s+", "the blanks"),
    ):
        if found := re.fullmatch(pattern, value):
            with suppress(ValueError):
                return f"write '{ipaddress.ip_address(found[1] or found[2])}', without {extra}"
    return ""


def validate_absolute_path(value: str) -> str:
    if not re.fullmatch(r"/[A-Za-z0-9._/-]*[A-Za-z0-9._-]", value) or ".." in value.split("/"):
        raise ValueError(
            f"{value!r} is not an absolute path made of letters, digits, '.', '_', '-': use one "
            "such as /srv/strongbox"
        )
    return value


_FORBIDDEN_FOLDERS = re.compile(
    # Folders that a unit's sandbox hides, and system folders that other users must traverse.
    r"/(home|root|(var/)?tmp|run/user|dev|proc|sys)(/.*)?|/(bin|boot|etc|lib\w*|run|sbin|usr|var)"
)


def _validate_service_folder(value: str) -> str:
    if _FORBIDDEN_FOLDERS.fullmatch(value):
        raise ValueError(
            f"{value} is a system directory, or is hidden by the services' sandbox: choose a "
            "directory such as /srv/strongbox"
        )
    return value


def split_comma_separated(value: object) -> object:
    """Convert a list, or comma-separated names from a command line, to a tuple."""
    if isinstance(value, str):
        return tuple(filter(None, map(str.strip, value.split(","))))
    return tuple(value) if isinstance(value, list) else value


Hostname = Annotated[str, AfterValidator(_validate_hostname)]
Address = Annotated[str, AfterValidator(_validate_ip_address)]
RemotePath = Annotated[str, AfterValidator(validate_absolute_path)]
ServiceFolder = Annotated[RemotePath, AfterValidator(_validate_service_folder)]
Port = Annotated[int, Field(ge=1, le=65535)]
Names = Annotated[tuple[str, ...], BeforeValidator(split_comma_separated)]

#: The ``json_schema_extra`` that marks a setting that can give up a protection.
WEAKER: JsonDict = {"weaker": True}


#: pydantic's type errors, reworded for authors of inventories.
_TYPES = {
    "string_type": "must be text",
    "int_type": "must be a whole number",
    "float_type": "must be a number",
    "bool_type": "must be True or False",
    "tuple_type": "must be a list",
    "dict_type": "must be a dictionary",
    "model_type": "must be a dictionary",
    "model_attributes_type": "must be a dictionary",
}
_WHOLE = r"(0|[1-9]\d{0,18})"
_NUMBERS = {int: re.compile(_WHOLE), float: re.compile(rf"{_WHOLE}(\.\d+)?")}
_YES_NO = {"yes": True, "true": True, "on": True, "no": False, "false": False, "off": False}


class Settings(BaseModel):
    """The base of all settings: immutable, with unknown keys rejected.

    A value of the wrong type is converted if its meaning is unambiguous.
    """

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True, defer_build=True)
    #: The key for each name that is used elsewhere, to suggest for an unknown one.
    elsewhere: ClassVar[Mapping[str, str]] = {}

    @model_validator(mode="before")
    @classmethod
    def _check_keys_and_coerce(cls, data: Any) -> Any:
        if not isinstance(data, dict):
            return data
        fields = cls.model_fields
        raise_problems(
            cls._describe_unknown_key(str(name), value)
            for name, value in data.items()
            if name not in fields
        )
        return {
            name: _coerce_value(value, fields[name].annotation, *fields[name].metadata)
            for name, value in data.items()
        }

    @classmethod
    def _describe_unknown_key(cls, name: str, value: object) -> str:
        if close := cls.elsewhere.get(name) or find_close_name(name, cls.model_fields):
            hint = format_suggestion(name, value, close)
        else:
            keys = (it.title or key for key, it in cls.model_fields.items())
            hint = f"the keys are {', '.join(keys)}"
        return f"unknown key {name[:60]!r}: {hint}"

    @classmethod
    def security_weakening_fields(cls) -> dict[str, FieldInfo]:
        """Return the fields that can give up a protection. Reports list those that differ from
        their default.
        """
        return {
            name: field
            for name, field in cls.model_fields.items()
            if field.json_schema_extra == WEAKER
        }


def _coerce_value(value: Any, annotation: Any, *metadata: Any) -> Any:
    """Convert a value to a field's type if that is unambiguous; otherwise return it unchanged.

    :param metadata: that of an annotated type.
    """
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return _coerce_value(value, *arguments, *metadata)
    if any(isinstance(item, BeforeValidator) for item in metadata):
        return value  # the field does its own conversion
    if origin in (Union, UnionType):
        candidates = (_coerce_value(value, member) for member in arguments)
        return next((item for item in candidates if item is not value), value)
    kind = origin or annotation
    if kind is dict and isinstance(value, dict):
        return {name: _coerce_value(item, arguments[1]) for name, item in value.items()}
    if kind is tuple and isinstance(value, list | tuple):
        return type(value)(_coerce_value(item, arguments[0]) for item in value)
    if isinstance(value, str):
        return _coerce_text(value, kind)
    return _coerce_number(value, kind)


def _coerce_text(text: str, kind: Any) -> Any:
    if kind is tuple:
        return (text,) if text else ()
    if kind is bool:
        return _YES_NO.get(text.lower(), text)
    if kind in _NUMBERS and _NUMBERS[kind].fullmatch(text):
        return kind(text)
    return text


def _coerce_number(value: Any, kind: Any) -> Any:
    if kind is int and isinstance(value, float) and value.is_integer():  # as 3.6e6 is
        return int(value)
    if kind is str and type(value) is int:  # a serial number, say
        return str(value)
    return value


class RoleSettings(Settings):
    """Base of each role's settings."""

    prefix: ClassVar[str]
    #: Keys that have this role's prefix but belong to another role.
    others: ClassVar[Collection[str]] = ()

    @classmethod
    def full_key(cls, field: str) -> str:
        """Return a field's full key: ``client_port`` of the kafka role is ``kafka_client_port``.

        A field that is named like its role gets no prefix.
        """
        return field if field == cls.prefix else f"{cls.prefix}_{field}"

    @classmethod
    @cache
    def field_names_by_key(cls) -> dict[str, str]:
        """Return the field name for each full key: ``{"kafka_client_port": "client_port"}``."""
        return {cls.full_key(field): field for field in cls.model_fields}

    @classmethod
    def _advise_on_property(cls, key: str) -> str:
        """Return where to set a Kafka property that an unknown key spells; else an empty string."""
        return ""

    @classmethod
    def load(cls, data: Mapping[str, Any], host: str = "") -> Self:
        """Build the settings from host data, taking only the keys with this role's prefix.

        :raises SettingsError: with one line for each problem, naming host and key.
        """
        fields_by_key = cls.field_names_by_key()
        prefix, known = f"{cls.prefix}_", {*fields_by_key, *cls.others}
        problems = [
            _format_unknown_setting(key, data[key], fields_by_key, host, {}, [cls])
            for key in data
            if key.startswith(prefix) and key not in known
        ]
        values = {field: data[key] for key, field in fields_by_key.items() if key in data}
        try:
            # The context lets the validator of a nested key see the host's other settings.
            settings = cls.model_validate(values, context=data)
        except ValidationError as error:
            problems += [cls._format_validation_error(host, item) for item in error.errors()]
        if problems:
            raise SettingsError("\n".join(problems))
        return settings

    @classmethod
    def _format_validation_error(cls, host: str, item: Any) -> str:
        first, *rest = [str(part) for part in item["loc"]] or [""]
        field = ".".join([cls.full_key(first), *rest]) if first else ""
        reason = str(item["msg"]).removeprefix("Value error, ")
        if item["type"] == "missing":
            reason = "is required and has no default"
        reason = _TYPES.get(item["type"], reason)
        if item["type"] in ("int_type", "float_type"):
            reason += suggest_number(rest[-1] if rest else field, item["input"])
        error = item.get("ctx", {}).get("error")
        # A value that failed is shown only when it is a plain scalar: settings hold no secrets, but
        # a secret pasted into the wrong place must not be echoed by the message about it.
        prefix = _host_message_prefix(host) + (f"{field}: " if field else "")
        reasons = error.args if isinstance(error, SeveralProblemsError) else [reason]
        return "\n".join(prefix + line for line in reasons)


def find_differing_settings(
    hosts: Mapping[str, RoleSettings], fields: Iterable[str]
) -> dict[str, str]:
    """Return the settings whose value differs between hosts, each mapped to two hosts that
    disagree, as in ``kafka1 and kafka2``.
    """
    differing = {}
    for field in fields:
        values = {host: getattr(settings, field) for host, settings in hosts.items()}
        first = next(iter(values), "")
        if other := next((host for host in values if values[host] != values[first]), ""):
            differing[field] = f"{first} and {other}"
    return differing


def find_duplicate_values(hosts: Mapping[str, RoleSettings], field: str) -> list[str]:
    """Return an error line for each host whose value of *field* an earlier host has too."""
    owner: dict[object, str] = {}
    messages = []
    for host, settings in hosts.items():
        value = getattr(settings, field)
        if (first := owner.setdefault(value, host)) != host:
            messages.append(f"{settings.full_key(field)}: {first} and {host} both have {value}")
    return messages


def _host_message_prefix(host: str) -> str:
    return f"{host}: " if host else ""


def _format_unknown_setting(
    key: str,
    value: object,
    known: Iterable[str],
    host: str,
    elsewhere: Mapping[str, str],
    roles: Iterable[type[RoleSettings]],
) -> str:
    names = {name: name for name in known} | dict(elsewhere)
    close = find_close_name(key, [name for name in names if _is_alike_after_prefix(key, name)])
    advice = [
        advise_on_removed_setting(key),
        advise_on_ansible_name(key),
        *(role._advise_on_property(key) for role in roles),
    ]
    hint = next(filter(None, advice), "") or (
        format_suggestion(key, value, names[close])
        if close
        else "`strongbox help settings` lists all settings"
    )
    return f"{_host_message_prefix(host)}unknown setting {key!r}: {hint}"


FREE_PREFIX = "x_"


def find_unknown_keys(
    data: Mapping[str, Any],
    roles: Collection[type[RoleSettings]],
    allowed: Iterable[str],
    host: str,
) -> list[str]:
    """Return an error line for each key of a host's data that no role and no connector defines.

    Keys that start with ``x_`` are the user's own; keys that start with ``_`` are pyinfra's.
    """
    role_keys = {key for role in roles for key in role.field_names_by_key()}
    accepted = role_keys | set(allowed)
    elsewhere = {name: own for role in roles for name, own in role.elsewhere.items()}
    return [
        _format_unknown_setting(key, data[key], accepted, host, elsewhere, roles)
        for key in data
        if key not in accepted and not key.startswith((FREE_PREFIX, "_"))
    ]


def _validate_cluster_name(value: str) -> str:
    if not CLUSTER_NAME.fullmatch(value):
        raise ValueError(
            f"{value!r} is not a valid cluster name: use 1 to 30 of a-z, 0-9 and '-', starting "
            "with a letter"
        )
    return value


# Debian Policy 5.6.1 and 5.6.12, plus the characters of RPM's names. A final '-' would tell apt to
# remove the package.
_NAME = r"[A-Za-z0-9]([\w+.-]*[\w+.])?(:\w+)?"
_PACKAGE = re.compile(rf"{_NAME}(=[\w.+:~^-]+|(\|{_NAME})+)?", re.ASCII)


def _validate_packages(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        if not _PACKAGE.fullmatch(value):
            raise ValueError(
                f"{value[:60]!r} is not a valid package name: write NAME, NAME:ARCHITECTURE, "
                "NAME=VERSION or NAME|NAME, using only characters that package managers accept"
            )
    names = {re.sub("[:=][^|]*", "", value) for value in values}
    if missing := [name for name in ("openssl", "python3") if name not in names]:
        raise ValueError(
            f"{' and '.join(missing)} must be in the list: the brokers' health checks need openssl "
            "and python3"
        )
    return values


def _validate_approval(tokens: tuple[str, ...] | None) -> tuple[str, ...] | None:
    # An empty value may come from a variable that was not set, and must not approve everything.
    if tokens is None or (tokens and all(re.fullmatch("none|[a-z2-7]{20}", it) for it in tokens)):
        return tokens
    raise ValueError("must be the token that a dry run printed, or none")


class CommonSettings(RoleSettings):
    """The ``common_…`` settings, which describe a host and its cluster whichever service
    it runs.
    """

    prefix: ClassVar[str] = "common"

    cluster: Annotated[str, AfterValidator(_validate_cluster_name)] = Field(
        description="Name of the cluster. It is part of the subject of every certificate (O=), of "
        "the names of the CAs and of each volume's identity, so it cannot be changed later."
    )
    hostname: Hostname = Field(
        description="DNS name by which clients and the other hosts reach this host. It is used in "
        "certificates and in advertised.listeners, and is part of each volume's identity, so a "
        "host with volumes cannot change it."
    )
    addresses: tuple[Address, ...] = Field(
        default=(),
        strict=False,
        description="IP addresses of this host, added to its certificates as SANs. ZooKeeper "
        "servers need them, because their peers verify the source address of a connection, not a "
        "name.",
    )
    base_dir: ServiceFolder = Field(
        default="/srv/strongbox",
        description="Directory on the encrypted volume for the data, keys, logs and temporary "
        "files of each service.",
    )
    packages: Annotated[tuple[str, ...], AfterValidator(_validate_packages)] = Field(
        default=(
            PackageNeed.JAVA.value,
            PackageNeed.OPENSSL.value,
            PackageNeed.CURL.value,
            PackageNeed.PYTHON.value,
        ),
        strict=False,
        description="Packages to install on every host if they are missing: NAME, "
        "NAME:ARCHITECTURE, NAME=VERSION, or NAME|NAME for the first one that the distribution "
        "offers. `java` means the distribution's Java 21, or 17 if it has no other; a host that "
        "has 17 keeps it. curl downloads archives that are given by URL. openssl and python3 are "
        "required for the brokers' health checks.",
    )
    sudo_password_file: str | None = Field(
        default=None,
        description="File on the operator's machine with the SSH user's sudo password, readable "
        "only by its owner. Without this or common_sudo_password_command, a run asks on the "
        "terminal if sudo needs a password.",
    )
    sudo_password_command: Annotated[
        tuple[str, ...] | None, BeforeValidator(parse_command_setting)
    ] = Field(
        default=None,
        description="Command that prints the SSH user's sudo password, such as `pass show sudo`. "
        "It runs once, without a shell, and takes precedence over common_sudo_password_file.",
    )
    java: RemotePath = Field(
        default="/usr/bin/java",
        description="Path of the Java launcher, version 17 or later: a JDK, or a JRE with the "
        "compiler module, such as the distribution's headless OpenJDK.",
    )
    identity_confirm: Names = Field(
        default=(),
        description="Identifies hosts that cannot prove their pin. A locked host takes "
        "HOST:FINGERPRINT, from its console. A replaced host takes the value that the refusal "
        "prints, which pins whichever machine has its SSH key and address. For one run: --data "
        "common_identity_confirm=HOST:FINGERPRINT. See `strongbox help host-identity`.",
    )
    approve: Annotated[Names | None, AfterValidator(_validate_approval)] = Field(
        default=None,
        description="The token that a dry run printed for its destructive changes, or `none`. The "
        "run makes these, and stops before any other. For one run, never in group_data: --data "
        "common_approve=TOKEN.",
    )
