"""Reads settings of Kafka's clients out of a file, as each client does. Pure.

Runs on applications' machines too, see `roles.common.programs`: Python's standard library only.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

# Names of librdkafka's, by others that it takes too, and by Java's.
_SAME = {"metadata.broker.list": "bootstrap.servers", "sasl.mechanisms": "sasl.mechanism"}
_OF_JAVA = {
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
_SPRING = "spring.kafka.properties."
_MARK = "\xef\xbb\xbf"  # UTF-8's byte-order mark in Latin-1
_BLANKS = r"[ \t\f]*"
# A comment, or a line that goes on in the next one after a '\' at its end.
_ON = rf"\\\n{_BLANKS}"
_LINE = re.compile(rf"{_BLANKS}(?:{_ON})*(?:[#!].*|((?:{_ON}|\\.|[^\\\n])*)\\?)(?:\n|\Z)")
_PAIR = re.compile(rf"((?:\\.|[^\\=: \t\f])*){_BLANKS}[=:]?{_BLANKS}(.*)")
_ESCAPE = re.compile(r"\\(?:u([0-9A-Fa-f]{4})|(.))")
_WHITE = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
# Blanks and comments, a word between quotes or without, a number, or a sign.
_TOKEN = re.compile(
    r"""[\0-\x20]+ | /\*.*?(?:\*/|\Z) | /.?[^\r\n]*
    | (?P<quote>["'])(?P<quoted>(?:\\.|(?!(?P=quote))[^\\\r\n])*)(?P=quote)?
    | (?P<word>[A-Za-z_$\xa0-\U0010ffff][-.0-9A-Za-z_$\xa0-\U0010ffff]*)
    | (?P<number>-?(?:\d+\.?\d*|\.\d*)) | (?P<sign>.)""",
    re.ASCII | re.DOTALL | re.VERBOSE,
)
_QUOTED = re.compile(r"\\(?:([0-3][0-7]{0,2}|[4-7][0-7]?)|(.))", re.DOTALL)
_BELL = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_ENTRY = re.compile(r"ww(?:[^;]=w)*;")
_FLAGS = {"required", "requisite", "sufficient", "optional"}


def settings_in(data: bytes) -> dict[str, str]:
    """What a file has, by librdkafka's names, whichever client it is for.

    :raises ValueError: when that client cannot read it.
    """
    if b"\0" in data:
        raise ValueError("is UTF-16: save it again as UTF-8")
    text = data.decode("latin-1")
    if re.search(rf"(?:\A|[\r\n])(?:{_MARK})?{_BLANKS}(?:{_SPRING})?{_ONLY_JAVA}", text):
        return _by_librdkafka(of_java(text))
    if text.startswith(_MARK):
        raise ValueError("begins with a byte-order mark: save it again without one")
    found = of_librdkafka(data.decode("utf-8", "replace"))
    return {_SAME.get(name, name): value for name, value in found.items()}


def for_java(settings: Mapping[str, str]) -> bool:
    return any(re.match(_ONLY_JAVA, name) for name in settings)


def _by_librdkafka(java: Mapping[str, str]) -> dict[str, str]:
    if any(name.startswith(_SPRING) for name in java):
        servers = java.get("spring.kafka.bootstrap-servers", "")
        java = {name.replace(_SPRING, ""): it.replace("${:$}", "$") for name, it in java.items()}
        java.setdefault("bootstrap.servers", servers)
    # Kafka does not mind blanks and control characters around a value.
    found = {name: value.strip("".join(map(chr, range(33)))) for name, value in java.items()}
    for name in found:
        if re.match(f"{_MARK}(?:bootstrap|s[as]sl|security)", name):
            raise ValueError(
                f"begins with a byte-order mark, which Java takes for a part of the name "
                f"{name[len(_MARK) :]}: save it again without one"
            )
    login = of_jaas(found["sasl.jaas.config"]) if found.get("sasl.jaas.config") else {}
    found.update({f"sasl.{name}": value for name, value in login.items()})
    found.update({name: found[other] for name, other in _OF_JAVA.items() if found.get(other)})
    return found


def of_java(text: str) -> dict[str, str]:
    """What `java.util.Properties` loads.

    :param text: decoded as Latin-1.
    :raises ValueError: when it refuses all of it.
    """
    lines = _LINE.findall(re.sub(r"\r\n?", "\n", text))
    pairs = (_PAIR.fullmatch(re.sub(_ON, "", line)) for line in lines if line)
    return {_unescaped(pair[1]): _unescaped(pair[2]) for pair in pairs if pair}


def _unescaped(text: str) -> str:
    def character(at: re.Match[str]) -> str:
        if at[2] == "u":
            raise ValueError(r"has '\u' without four digits after it: write '/' in paths")
        return chr(int(at[1], 16)) if at[1] else _WHITE.get(at[2], at[2])

    # Java writes a character beyond 0xffff as two.
    units = _ESCAPE.sub(character, text).encode("utf-16", "surrogatepass")
    return units.decode("utf-16", "replace")


def of_jaas(text: str) -> dict[str, str]:
    """The options of the one login module in `sasl.jaas.config`.

    :raises ValueError: when Kafka cannot read it.
    """
    words = words_of_jaas(text)
    shape = "".join(kind for kind, _ in words)
    if not _ENTRY.fullmatch(shape) or words[1][1].lower() not in _FLAGS:
        raise ValueError(
            "has a sasl.jaas.config that Kafka cannot read: write MODULE required "
            """username="…" password="…"; with a '\\' at the end of each line but the last"""
        )
    return {words[at][1]: words[at + 2][1] for at in range(2, len(words) - 1, 3)}


def words_of_jaas(text: str) -> list[tuple[str, str]]:
    """With `w` before each word, `n` before a number, and signs, as `java.io.StreamTokenizer`."""
    found = []
    for token in _TOKEN.finditer(text):
        kind = token.lastgroup
        if kind == "quoted":
            found.append(("w", _QUOTED.sub(_quoted, token["quoted"])))
        elif kind == "sign":
            found.append((token[0], ""))
        elif kind:
            found.append((kind[0], token[0]))
    return found


def _quoted(at: re.Match[str]) -> str:
    return chr(int(at[1], 8)) if at[1] else _BELL.get(at[2], at[2])


def of_librdkafka(text: str) -> dict[str, str]:
    """:raises ValueError: for a line that is no setting."""
    found = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if line and not line.startswith("#"):
            name, equals, value = line.partition("=")
            if not equals:
                raise ValueError(
                    f"has no '=' in line {number}: write name=value, or begin a comment with '#'"
                )
            found[name.strip()] = value.strip()
    return found
