"""Parses the PKCS#11 URIs (RFC 7512) that select a token. No error quotes a value."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any
from urllib.parse import unquote

#: For each attribute that selects a token, its value for python-pkcs11's library and token.
SELECTORS: dict[str, Callable[[Any, Any], str]] = {
    "token": lambda _, token: token.label,
    "serial": lambda _, token: token.serial.decode(errors="replace"),
    "manufacturer": lambda _, token: token.manufacturer_id,
    "model": lambda _, token: token.model,
    "slot-id": lambda _, token: str(token.slot.slot_id),
    "slot-description": lambda _, token: token.slot.slot_description,
    "slot-manufacturer": lambda _, token: token.slot.manufacturer_id,
    "library-manufacturer": lambda library, _: library.manufacturer_id,
    "library-description": lambda library, _: library.library_description,
    "library-version": lambda library, _: "{}.{}".format(*library.library_version),
}
#: The selectors that tell one token from another of the same make.
IDENTIFIERS = frozenset({"token", "serial", "slot-id", "slot-description"})
PADDING = " \0"
_QUERY = {"module-path", "module-name", "pin-source"}


def is_uri(text: str) -> bool:
    return text.lstrip().lower().startswith("pkcs11:")


def has_pin(text: str) -> bool:
    """Return whether a text has a URI's attribute for the PIN, however malformed the rest is."""
    return bool(re.search(r"pin[-_]value\s*=|pkcs11:(.*[;?&])?pin=", unquote(text), re.IGNORECASE))


def parse_uri(uri: str) -> dict[str, str]:
    """Return the decoded attributes of a URI's path and query.

    :raises ValueError: for an attribute that is malformed, repeated or not supported.
    """
    path, _, query = uri.strip().partition(":")[2].partition("?")
    attributes: dict[str, str] = {}
    # OpenSSL's engine has pin-source in the path, and some tools separate the query with ';'.
    for item in filter(None, (*path.split(";"), *re.split("[&;]", query))):
        name, equals, value = item.partition("=")
        name = name.strip().lower()
        if not equals or not re.fullmatch("[a-z-]{1,30}", name):
            raise ValueError("the PKCS#11 URI is malformed: write pkcs11:token=LABEL;serial=NUMBER")
        if name in {"object", "id", "type"}:
            raise ValueError(
                f"the PKCS#11 URI selects a key with {name!r}, but strongbox creates and names "
                "its own keys: keep only the attributes of the token"
            )
        if name not in SELECTORS.keys() | _QUERY:
            raise ValueError(f"the PKCS#11 URI's attribute {name!r} is not supported: remove it")
        if name in attributes:
            raise ValueError(f"the PKCS#11 URI has {name!r} twice: remove one")
        attributes[name] = _normalize(name, unquote(value).rstrip(PADDING))
    return attributes


def _normalize(name: str, value: str) -> str:
    if name == "library-version" and "." not in value:
        return f"{value}.0"
    if name == "slot-id":
        try:
            return str(int(value, 16 if value.lower().startswith("0x") else 10))
        except ValueError:
            raise ValueError("the PKCS#11 URI's 'slot-id' must be a number") from None
    return value
