"""Parses Kafka client properties files exactly as Java and librdkafka clients do. Pure.

Runs on applications' machines too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping

from strongbox.protocol.java_properties import BLANKS, parse_java_properties

# librdkafka's aliases with their canonical names, and librdkafka's names with Java's equivalents.
_LIBRDKAFKA_ALIASES = {
    "metadata.broker.list": "bootstrap.servers",
    "sasl.mechanisms": "sasl.mechanism",
}
_JAVA_EQUIVALENTS = {
    "ssl.ca.location": "ssl.truststore.location",
    "ssl.ca.pem": "ssl.truststore.certificates",
    "ssl.certificate.location": "ssl.keystore.location",
    "ssl.certificate.pem": "ssl.keystore.certificate.chain",
    "ssl.key.location": "ssl.keystore.location",
    "ssl.key.pem": "ssl.keystore.key",
    "sasl.oauthbearer.client.id": "sasl.clientId",
    "sasl.oauthbearer.client.secret": "sasl.clientSecret",
    "sasl.oauthbearer.scope": "sasl.scope",
    "https.ca.location": "sasl.ssl.truststore.location",
}
_ONLY_JAVA = r"(?:ssl\.truststore|ssl\.keystore\.(?:type|key|certificate)|sasl\.jaas)\."
_SPRING, _SPRING_SERVERS = "spring.kafka.properties", "spring.kafka.bootstrap-servers"
#: The prefix under which a bundle's file for Spring has values that cannot be in a placeholder.
SPRING_VALUES = "strongbox.bundle."
_SPRING_PREFIX = re.compile(r"^spring\.kafka\.(?:properties\.|\w+\.properties\.(?=value\.))")
_SPRING_PLACEHOLDER = re.compile(
    r"\$\{((?:spring\.kafka|strongbox\.bundle)\.[^:]+)(?::(.*))?\}(,[\w.]+)?"
)
_MARK = "\xef\xbb\xbf"  # UTF-8's byte-order mark in Latin-1
# A JAAS token: whitespace or a comment, a quoted or bare word, a number, or punctuation.
_TOKEN = re.compile(
    r"""[\0-\x20]+ | /\*.*?(?:\*/|\Z) | /.?[^\r\n]*
    | (?P<quote>["'])(?P<quoted>(?:\\.|(?!(?P=quote))[^\\\r\n])*)(?P=quote)?
    | (?P<word>[A-Za-z_$\xa0-\U0010ffff][-.0-9A-Za-z_$\xa0-\U0010ffff]*)
    | (?P<number>-?(?:\d+\.?\d*|\.\d*)) | (?P<sign>.)""",
    re.ASCII | re.DOTALL | re.VERBOSE,
)
_QUOTED = re.compile(r"\\(?:([0-3][0-7]{0,2}|[4-7][0-7]?)|(.))", re.DOTALL)
_JAAS_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_ENTRY = re.compile(r"ww(?:[^;]=w)*;")
_FLAGS = {"required", "requisite", "sufficient", "optional"}
# Printable according to Unicode, but without a glyph: joiners, fillers and variation selectors.
_BLANK_GLYPHS = re.compile("[\u034f\u115f\u1160\u2800\u3164\ufe00-\ufe0f\uffa0]")
_TYPOGRAPHIC_QUOTES = "\u2018\u2019\u201c\u201d\u201e"


def parse_client_properties(data: bytes) -> dict[str, str]:
    """Parse a Java, Spring Boot or librdkafka properties file; return the settings by librdkafka's
    names.

    :raises ValueError: if the client that the file is for could not read it.
    """
    if b"\0" in data:
        raise ValueError("is UTF-16: save it again as UTF-8")
    text = data.decode("latin-1")
    if _is_java_file(text):
        return _add_librdkafka_names(parse_java_properties(text))
    if text.startswith(_MARK):
        raise ValueError("begins with a byte-order mark: save it again without one")
    found = parse_librdkafka_properties(data.decode("utf-8", "replace"))
    return {_LIBRDKAFKA_ALIASES.get(name, name): value for name, value in found.items()}


def _is_java_file(text: str) -> bool:
    line = rf"(?:\A|[\r\n])(?:{_MARK})?{BLANKS}(?:{_SPRING}\.)?{_ONLY_JAVA}"
    return bool(re.search(line, _remove_brackets(text)))


def _remove_brackets(name: str) -> str:
    """Turn Spring's ``a[b.c]`` and ``a.[b.c]`` into ``a.b.c``."""
    return re.sub(r"\.?\[", ".", name).replace("]", "")


def refuse_invisible_characters(data: bytes) -> None:
    """Raise ValueError if a property has a character that copying from a page or a chat adds.

    UTF-16 and a leading byte-order mark are left to `parse_client_properties`.
    """
    if b"\0" in data:
        return
    try:
        text = data.decode("utf-8-sig")
    except UnicodeError:
        text = data.decode("cp1252", "replace")
    if _is_java_file(text):
        properties = parse_java_properties(text)
    else:
        lines = (line.strip(" \t\r").partition("=") for line in text.split("\n"))
        properties = {name: value for name, _, value in lines}
    for name, value in properties.items():
        # Only up to the first odd character: a secret may follow, if that replaced the '='.
        start = re.match(r"[^!-~]*([A-Za-z][A-Za-z0-9._\[\]-]*)", name)
        if not start:
            continue
        if _SPRING in text and not start[1].startswith(("spring.kafka", SPRING_VALUES)):
            continue
        for where, part in (("name", name), ("value", _drop_free_text(name, value))):
            for character in filter(_is_pasted_character, part):
                called = unicodedata.name(character, "control character").lower()
                raise ValueError(
                    f"has U+{ord(character):04X} ({called}) in the {where} of {start[1]}, which "
                    "the client takes literally: delete that line and type it again"
                )


def _drop_free_text(name: str, value: str) -> str:
    """Return a value without the inside of its passwords and paths, which may hold anything."""

    def ends(text: str) -> str:
        return "".join(char for char in text[:1] + text[-1:] if char not in _TYPOGRAPHIC_QUOTES)

    if name.endswith("sasl.jaas.config"):
        return re.sub(r'"((?:\\.|[^"\\])*)"', lambda quoted: ends(quoted[1]), value)
    return ends(value.strip(" ")) if re.search("password|secret|location|file", name) else value


def _is_pasted_character(character: str) -> bool:
    if character in _TYPOGRAPHIC_QUOTES or _BLANK_GLYPHS.match(character):
        return True
    return not character.isprintable() and character not in "\t\n\r\f"


def is_java_config(settings: Mapping[str, str]) -> bool:
    return any(re.match(_ONLY_JAVA, name) for name in settings)


def convert_spring_properties(spring: Mapping[str, str]) -> dict[str, str]:
    """Return a Spring Boot file's properties by Kafka's names, without a bundle's placeholders."""
    java = {"bootstrap.servers": spring.get(_SPRING_SERVERS, "")}
    for name, value in spring.items():
        if not name.startswith((SPRING_VALUES, _SPRING_SERVERS)):
            kafka_name = _SPRING_PREFIX.sub("", _remove_brackets(name))
            java[kafka_name] = _resolve_placeholder(value, spring).replace("${:$}", "$")
    return java


def _resolve_placeholder(value: str, spring: Mapping[str, str]) -> str:
    unused = dict(spring)  # a circular reference must end
    while found := _SPRING_PLACEHOLDER.fullmatch(value):
        value = unused.pop(found[1], found[2] or "") + (found[3] or "")
    return value


def _add_librdkafka_names(java: Mapping[str, str]) -> dict[str, str]:
    """Return a Java or Spring client's properties, with librdkafka's names and the JAAS options
    added.
    """
    if any(name.startswith(_SPRING) for name in java):
        java = convert_spring_properties(java)
    # Kafka trims spaces and control characters around a value.
    settings = {name: value.strip("".join(map(chr, range(33)))) for name, value in java.items()}
    for name in settings:
        if re.match(f"{_MARK}(?:bootstrap|sa?sl|security)", name):
            raise ValueError(
                f"begins with a byte-order mark, which Java takes for a part of the name "
                f"{name[len(_MARK) :]}: save it again without one"
            )
    login = (
        parse_jaas_options(settings["sasl.jaas.config"]) if settings.get("sasl.jaas.config") else {}
    )
    settings.update({f"sasl.{name}": value for name, value in login.items()})
    settings.update(
        {name: settings[other] for name, other in _JAVA_EQUIVALENTS.items() if settings.get(other)}
    )
    return settings


def parse_jaas_options(text: str) -> dict[str, str]:
    """Return the options of the one login module in `sasl.jaas.config`.

    :raises ValueError: if Kafka could not parse the text.
    """
    tokens = tokenize_jaas(text)
    shape = "".join(kind for kind, _ in tokens)
    if not _ENTRY.fullmatch(shape) or tokens[1][1].lower() not in _FLAGS:
        raise ValueError(
            "has a sasl.jaas.config that Kafka cannot read: write MODULE required "
            """username="…" password="…"; with a '\\' at the end of each line but the last"""
        )
    return {tokens[at][1]: tokens[at + 2][1] for at in range(2, len(tokens) - 1, 3)}


def tokenize_jaas(text: str) -> list[tuple[str, str]]:
    """Split a JAAS configuration into (kind, text) pairs, as `java.io.StreamTokenizer` does.

    The kind is ``w`` for a word, ``n`` for a number, or the punctuation character itself.
    """
    tokens = []
    for token in _TOKEN.finditer(text):
        kind = token.lastgroup
        if kind == "quoted":
            tokens.append(("w", _QUOTED.sub(_unescape_jaas_match, token["quoted"])))
        elif kind == "sign":
            tokens.append((token[0], ""))
        elif kind:
            tokens.append((kind[0], token[0]))
    return tokens


def _unescape_jaas_match(at: re.Match[str]) -> str:
    return chr(int(at[1], 8)) if at[1] else _JAAS_ESCAPES.get(at[2], at[2])


def parse_librdkafka_properties(text: str) -> dict[str, str]:
    """Parse ``name=value`` lines, skipping comments.

    :raises ValueError: for a line without ``=``.
    """
    settings = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if line and not line.startswith("#"):
            name, equals, value = line.partition("=")
            if not equals:
                raise ValueError(
                    f"has no '=' in line {number}: write name=value, or begin a comment with '#'"
                )
            settings[name.strip()] = value.strip()
    return settings
