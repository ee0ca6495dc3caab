"""Former names of settings and of their values, which keep working beside the current ones.

A renamed key, at the top level or nested, lists its names, the current one first. The attribute
keeps the name that it was released with::

    authority_dir: str = Field(validation_alias=AliasChoices("ca_dir", "authority_dir"))

A renamed value is marked in the field's type::

    unlock: Annotated[Literal["operator", "boot"], RenamedValue("controller", to="operator")]
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any

from pydantic import AliasChoices, GetCoreSchemaHandler, ValidationError
from pydantic.fields import FieldInfo
from pydantic_core import CoreSchema, core_schema


def current_and_former_keys(attribute: str, field: FieldInfo) -> list[str]:
    """Return the keys that set a field: the current one, then the former ones."""
    alias = field.validation_alias
    return [*map(str, alias.choices)] if isinstance(alias, AliasChoices) else [attribute]


def alias_conflict_message(current: str, former: str) -> str:
    """Return the error message for a setting given by both its names. Neither may override the
    other.
    """
    return f"{current} and its former name {former} are both given: keep only one of them"


def replace_setting_names(text: str, names: Mapping[str, str]) -> str:
    """Replace each key of *names* in a message by its value, but not as part of a word or path."""
    return re.sub(r"(?<![\w/])\w+", lambda word: names.get(word[0], word[0]), text)


@dataclass(frozen=True)
class RenamedValue:
    """A pydantic annotation that accepts both the former and the current name of a setting's value,
    alone or in a list.

    :param keep_former: store the value under its former name, which the code and the hosts still
        use.
    """

    former: str
    _: KW_ONLY
    to: str
    keep_former: bool = False

    def current_name(self, value: Any) -> Any:
        """Return the current name of a stored value."""
        return self.to if value == self.former else value

    def _to_stored_name(self, value: Any) -> Any:
        if isinstance(value, list | tuple):
            if self.to in value and self.former in value:
                raise ValueError(alias_conflict_message(repr(self.to), repr(self.former)))
            return type(value)(map(self._to_stored_name, value))
        if value in (self.former, self.to):
            return self.former if self.keep_former else self.to
        return value

    def _validate(self, value: Any, validate: Callable[[Any], Any]) -> Any:
        try:
            return validate(self._to_stored_name(value))
        except ValidationError as error:
            first = error.errors()[0]
            if first["type"] != "literal_error":
                raise
            raise ValueError(first["msg"].replace(repr(self.former), repr(self.to))) from None

    def __get_pydantic_core_schema__(self, kind: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_wrap_validator_function(self._validate, handler(kind))
