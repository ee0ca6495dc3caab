"""Finds the settings of a Spring Boot application that its bundle overrides, or the reverse.

Runs on applications' machines too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from strongbox.roles.clients.standalone.client_properties import convert_spring_properties
from strongbox.roles.clients.standalone.framework_files import is_yaml, parse_spring_documents

_COMMON_MAP = "spring.kafka.properties."
_SERVERS = "spring.kafka.bootstrap-servers"
# Names that lose in any document, each with Kafka's property and with the name that can win.
_WEAKER_NAMES = {
    **{
        f"spring.kafka.ssl.{store}-store-{part}": (
            f"ssl.{store}store.{part}",
            f"{_COMMON_MAP}ssl.{store}store.{part}",
        )
        for store in ("key", "trust")
        for part in ("location", "type")
    },
    **{
        f"spring.kafka.{client}properties.bootstrap.servers": ("bootstrap.servers", _SERVERS)
        for client in ("", "producer.", "consumer.", "admin.", "streams.")
    },
    **{
        f"{_COMMON_MAP}value.{role}": (f"value.{role}", f"spring.kafka.{client}.value-{role}")
        for client, role in (("producer", "serializer"), ("consumer", "deserializer"))
    },
}
_OF_ANY_CLIENT = r"spring\.kafka\.(?:\w+\.)?(?:properties\.)?"
# Patterns of a name and of its value, with the effect.
_UNSAFE = (
    (_OF_ANY_CLIENT + r"security\.protocol", "(?i)(?:sasl_)?plaintext", "it turns TLS off"),
    (
        _OF_ANY_CLIENT + r"ssl\.endpoint\.identification\.algorithm",
        "",
        "it turns hostname verification off",
    ),
)
# An application's own class may decrypt, and one that reads bytes may call Decryptor.
_NOT_DECRYPTING = (
    r"spring\.kafka\.consumer\.(?:properties\.value\.|value)deserializer",
    r"(?:org\.apache\.kafka|org\.springframework|io\.confluent)\.(?!.*\.Byte).*",
    "it does not decrypt, so the application would commit records that it cannot read",
)
_GUARD_CHECK = "strongbox.messages.PlaintextGuardCheck"
# The bundle appends that check to the common list, but cannot to a producer's own.
_WITHOUT_GUARD_CHECK = (
    (
        r"spring\.kafka\.properties\.metric\.reporters",
        "",
        f"it makes an empty item before {_GUARD_CHECK}, which Kafka refuses",
    ),
    (
        r"spring\.kafka\.producer\.properties\.metric\.reporters",
        f"(?!.*{re.escape(_GUARD_CHECK)}).*",
        f"it drops {_GUARD_CHECK}",
    ),
)


def find_unsafe_settings(path: Path, data: bytes, bundle: Mapping[str, str]) -> dict[str, str]:
    """Return the effect of each setting that undoes one of the bundle's in every profile.

    The parameters are those of `find_overridden_settings`.
    """
    own = {
        name: value.strip()
        for document in parse_spring_documents(path, data)
        if not any(name.startswith("spring.config.activate") for name in document)
        for name, value in document.items()
    }
    decrypting = convert_spring_properties(bundle).get("value.deserializer")
    rules = [*_UNSAFE]
    if any(_GUARD_CHECK in value for value in bundle.values()):
        rules += _WITHOUT_GUARD_CHECK
    if decrypting and not any(decrypting in value for value in own.values()):
        rules.append(_NOT_DECRYPTING)
    return {
        name: effect
        for name, value in own.items()
        for name_pattern, value_pattern, effect in rules
        if re.fullmatch(name_pattern, _flatten_name(name)) and re.fullmatch(value_pattern, value)
    }


def find_overridden_settings(
    path: Path, data: bytes, bundle: Mapping[str, str]
) -> dict[str, tuple[str, str]]:
    """Return, for each setting that has no effect, Kafka's name for it and the fix.

    :param path: the application's file, which imports the bundle's.
    :param bundle: the properties in the bundle's file, by Spring's names.
    """
    values, overridden = convert_spring_properties(bundle), {}
    documents = parse_spring_documents(path, data)
    imports = [at for at, document in enumerate(documents) if _has_import(document)]
    hidden = {_split_name(name) for name in bundle}
    # Without a placeholder for them, an entry wins over its other spellings too.
    literal = {
        _flatten_name(name) for name, value in bundle.items() if not value.startswith("${spring.")
    }
    weaker = {_flatten_name(name): target for name, target in _WEAKER_NAMES.items()}
    separator = "---" if is_yaml(path) else "#---"
    move = f"move it to the end of the file, below a new line '{separator}'"
    for at, document in enumerate(documents):
        # A later document wins over an earlier one, and over what that imports.
        is_below_import = at > max(imports, default=len(documents))
        for name, value in document.items():
            is_hidden = _split_name(name) in hidden or _flatten_name(name) in literal
            if _flatten_name(name) in weaker:
                kafka_name, stronger = weaker[_flatten_name(name)]
                fix = f"rename it to {stronger}" + (f" and {move}" if stronger == _SERVERS else "")
            elif is_hidden and not is_below_import:
                kafka_name, fix = _to_kafka_name(name), move
            else:
                continue
            if kafka_name in values and not _is_same_value(value, values[kafka_name]):
                overridden[name] = kafka_name, f"remove it, or {fix}"
    return overridden


def _has_import(document: Mapping[str, str]) -> bool:
    return any(name.startswith("spring.config.import") for name in document)


def _split_name(name: str) -> tuple[str, ...]:
    """Return a name's elements as Spring compares them: only within brackets is all significant."""
    elements = re.findall(r"\[([^\]]*)\]|([^.\[]+)", name)
    return tuple(exact or re.sub("[^a-z0-9]", "", relaxed.lower()) for exact, relaxed in elements)


def _flatten_name(name: str) -> str:
    return ".".join(_split_name(name))


def _to_kafka_name(name: str) -> str:
    flat = _flatten_name(name)
    return "bootstrap.servers" if flat == _flatten_name(_SERVERS) else flat.split("properties.")[-1]


def _is_same_value(own: str, of_bundle: str) -> bool:
    own = re.sub("^file:(//)?", "", own)
    return {*re.split(r"\s*,\s*", own.strip())} == {*of_bundle.split(",")}
