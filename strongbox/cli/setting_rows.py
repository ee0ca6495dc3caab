"""Describes each setting with its type, default and meaning, for the reference and for options."""

from __future__ import annotations

import json
import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import astuple, dataclass
from enum import Enum
from fractions import Fraction
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

lazy from pydantic.fields import FieldInfo

from strongbox.engine.removed_settings import RENAMED_SETTINGS
from strongbox.operator_io.disk_cache import load_or_derive
from strongbox.operator_io.suggested_commands import format_flag, is_option_of_any_deploy
lazy from strongbox.engine.settings import RoleSettings, Settings
lazy from strongbox.inventory.cluster import ROLES

_KINDS = {str: "string", int: "integer", bool: "boolean", float: "number"}


@dataclass(frozen=True)
class SettingRow:
    """A setting or nested key in the settings reference. Its texts are Markdown.

    :param key: the full path, such as ``kafka_listeners.NAME.port``.
    """

    key: str
    kind: str
    default: str
    meaning: str
    nested: Sequence[SettingRow] = ()

    def flatten(self) -> list[SettingRow]:
        """Return this row and, recursively, the rows of its nested keys."""
        return [self, *(item for row in self.nested for item in row.flatten())]

    @property
    def former(self) -> list[str]:
        """Its former keys, which are refused, but by which it can be looked up."""
        return [old for old, new in RENAMED_SETTINGS.items() if new == self.key]

    def has_name(self, name: str) -> bool:
        return name.lower() in map(str.lower, (self.key, *self.former))

    @property
    def search_text(self) -> str:
        choices = re.findall("`(.*?)`", self.kind)
        return " ".join([self.key, *self.former, *choices, self.default, self.meaning])

    @property
    def help(self) -> str:
        """The meaning, whose example has the option of ``strongbox run`` if there is one."""
        if not is_option_of_any_deploy(self.key):
            return self.meaning
        example = f"--data {self.key}="
        flag = format_flag(self.key)
        return re.sub(f"(?i){example}true", flag, self.meaning).replace(example, f"{flag} ")

    def format_for_terminal(self, width: int) -> str:
        """Return the setting's key, type, default and description as text wrapped at `width`."""
        default = self.default if self.default == "required" else f"default: {self.default}"
        facts = [self.kind, default, *(f"formerly {name}" for name in self.former)]
        lines = (
            line
            for text in ("; ".join(facts).replace("`", ""), self.help)
            for line in textwrap.wrap(
                text, max(width - 4, 20), break_long_words=False, break_on_hyphens=False
            )
        )
        return "\n    ".join([self.key, *lines])


def _unwrap_annotation(annotation: Any) -> Any:
    """Return the type inside an annotation, without ``Annotated`` validators and without ``|
    None``.
    """
    if get_origin(annotation) in (Annotated, Union, UnionType):
        return _unwrap_annotation(
            next(item for item in get_args(annotation) if item is not NoneType)
        )
    return annotation


def _format_value(value: Any) -> str:
    """Return a value as it is written in group_data."""
    if isinstance(value, tuple):
        return f"[{', '.join(_format_value(item) for item in value)}]"
    if isinstance(value, float) and round(value, 6) != value:
        return str(Fraction(value).limit_denominator(1000))
    return json.dumps(value) if isinstance(value, str) else repr(value)


def _describe_type(annotation: Any) -> str:
    kind = _unwrap_annotation(annotation)
    if get_origin(kind) is Literal or (isinstance(kind, type) and issubclass(kind, Enum)):
        *first, last = (f"`{_format_value(value)}`" for value in get_args(kind) or kind)
        return f"{', '.join(first)} or {last}"
    if get_origin(kind) is tuple:
        return "list"
    return "dictionary" if get_origin(kind) is dict or _is_settings_class(kind) else _KINDS[kind]


def _is_settings_class(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, Settings)


def _describe_default(field: FieldInfo) -> str:
    if field.is_required():
        return "required"
    value = field.get_default(call_default_factory=True)
    if value is None:
        return "not set"
    return "empty" if value in ("", (), {}) else f"`{_format_value(value)}`"


def _make_setting_row(key: str, field: FieldInfo) -> SettingRow:
    """Return the reference row for a pydantic field, with its nested keys."""
    inner, path = _unwrap_annotation(field.annotation), key
    if get_origin(inner) is dict:
        inner, path = _unwrap_annotation(get_args(inner)[1]), f"{path}.NAME"
    fields = inner.model_fields if _is_settings_class(inner) else {}
    nested = [_make_setting_row(f"{path}.{it.title or name}", it) for name, it in fields.items()]
    meaning = " ".join((field.description or "").split())
    kind, default = _describe_type(field.annotation), _describe_default(field)
    return SettingRow(key, kind, default, meaning, nested)


def list_role_settings(role: type[RoleSettings]) -> Iterator[SettingRow]:
    for name, field in role.model_fields.items():
        key = role.full_key(name)
        others = (other for other in ROLES if other is not role)
        if not key.startswith(role.prefix) and any(
            key in other.field_names_by_key() for other in others
        ):
            continue
        yield _make_setting_row(key, field)


def list_setting_rows() -> list[SettingRow]:
    """Return the top-level settings, each with its nested keys."""
    return [*_build_setting_rows()]


@cache
def _build_setting_rows() -> tuple[SettingRow, ...]:
    def describe_all() -> list[tuple[Any, ...]]:
        return [astuple(row) for role in ROLES for row in list_role_settings(role)]

    return tuple(map(_restore_row, load_or_derive("settings", describe_all)))


def _restore_row(fields: Sequence[Any]) -> SettingRow:
    key, kind, default, meaning, nested = fields
    return SettingRow(key, kind, default, meaning, [*map(_restore_row, nested)])
