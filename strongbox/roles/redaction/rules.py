"""Loads log redaction rules from YAML, and tests each against its own examples. Pure.

On the hosts, Java tests the same examples again: before any log is written with these rules, and at
each start of a process that writes one.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from functools import cache, cached_property
from pathlib import Path
from typing import Annotated, Any

import yaml
from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError
from pydantic_core import ErrorDetails

from strongbox.operator_io.kafka_error_codes import KAFKA_ERROR, KAFKA_ERROR_CODES
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.secret_definition import (
    BEFORE_HTTP_CREDENTIAL,
    BEFORE_SALT,
    BEFORE_SQL_PASSWORD,
    MASK,
    SALT,
    SECRET_WORD,
)
from strongbox.operator_io.text import decode_text
from strongbox.system.possessive_regex import compile_possessive_pattern

DEFAULT = Path(__file__).parent / "rules.yaml"

_MARKED_SECRET = re.compile("«(.*?)»", re.DOTALL)
# A shorter secret could occur by chance in the surrounding text.
_MIN_SECRET_LENGTH = 4
# A rule that matches one of these ordinary lines would mask normal log output.
_ORDINARY_LINES = (
    "[2026-01-31 23:59:59,999] INFO [KafkaServer id=1] started (kafka.server.KafkaServer)",
    "[2026-02-01 00:00:00,000] WARN Shutdown completed (org.apache.zookeeper.ZooKeeper)",
)
# What follows a rejected value, if `may_name_secret` holds for its name and it is no duration.
_FOR_SECRET_NAME = (
    r""" for configuration ["']?(?![\w.-]{1,200}+(?<=\.ms))"""
    rf"[\w.-]{{0,200}}?(?i:{SECRET_WORD}|jaas|[._]key(?![.-]?\w))"
)
# The start of an explanation, after a sentence that ends in "token: ". Not after "password: ", as a
# passphrase may begin with any word.
_REASON = (
    r"(?:(?<=\w token: )|(?<=\w tokens: )|(?<=\w credential: )|(?<=\w credentials: ))"
    r"(?:(?:the|an?|it|its|no|not|jw[stk]|token|signature|audience|issuer|unable|could|cannot"
    r"|failed|error|invalid|expired|missing|malformed|unknown|unexpected|connect|connection|read"
    r"|request|timed|timeout|access|permission|file|http|pkix)(?![^\s])"
    r"|(?:[a-z\d]{1,30}+\.){1,9}+[a-z]{1,60}+(?<=exception))"
)
# A server's name, IPv4 address or plain URL, where a sentence expects one.
_SERVER = (
    r"(?:(?<= to )|(?<= from )|(?<= at )|(?<= host )|(?<= server )|(?<= endpoint )|(?<= reach )"
    r"|(?<= resolve )|(?<=HostException: ))(?:https?://)?"
    r"(?:(?:[a-z\d-]{1,30}+\.){1,9}+(?:[a-z]{2,15}+|\d{1,3}+)|localhost)"
    r"(?:/\d{1,3}+(?:\.\d{1,3}+){3})?+(?::\d{1,5}+)?+(?:/[a-z-]{1,15}+\d?+){0,9}+"
)
# The start of anything but a plain word, a number, an exception's name, a server or a masked
# property.
_RANDOM_WORD = (
    r"(?<=\s)(?=\S)(?!\(?(?-i:[A-Z]?[a-z]{1,15}+|[A-Z]{2,5}+|\d{1,13}+(?:m?s)?+"
    rf"|[\w.]{{1,200}}+(?<=Exception)|{_SERVER}"
    r"|[\w.]{1,60}+=\*{8})[.,:;)]{0,2}+(?!\S))"
)
_AFTER_ID_NAME = "|".join(
    f"(?<={name})"
    for name in (
        "session", "sessionid", "session[ _]id", "ephemeralowner", "owner(?= ')", "zxid", "epoch",
        "offset", "producerid", "producer[ _]id", "timestamp", "nanos", r"\bscn", r"\blsn",
        "digest",
    )
)  # fmt: skip
# The start of a long number that is no card's. ZooKeeper's session IDs have 18 digits, and begin
# with about 72 times the server's ID.
_OTHER_NUMBER = "(?=[0-9]{14})(?:" + "|".join((
    r"(?<=\d\.)",  # a fraction
    r"(?=\d{17})(?<=[\s=,']-)",  # a negative number
    r"2[0189]",  # no scheme's, but a date's or a session's
    r"(?=\d{18}(?!\d))(?!35|49|50[0-3]|56|589|6[0-37])",
    *(rf"(?i:(?<=(?:{_AFTER_ID_NAME})[ =:'\"]{{{width}}}))" for width in (1, 2, 3)),
)) + ")"  # fmt: skip


class RedactionRuleError(ValueError):
    """The redaction rules are invalid. The message has one line for each problem."""


class RedactionRule(BaseModel):
    r"""A log redaction rule: each match of *pattern* is masked, except for its first group.

    :param pattern: a regular expression in the syntax that Python and Java share; classes such as
        ``\w`` match ASCII only.
    :param hides: test examples in which « and » enclose the secrets that must be masked.
    :param spares: test examples that must stay unchanged.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)

    name: Annotated[str, Field(pattern="^[a-z][a-z0-9-]{0,39}$")]
    pattern: str
    hides: tuple[str, ...] = ()
    spares: tuple[str, ...] = ()

    @cached_property
    def _compiled_pattern(self) -> re.Pattern[str]:
        return compile_possessive_pattern(self.pattern)

    def mask_matches(self, text: str) -> str:
        if not self._compiled_pattern.groups:
            return self._compiled_pattern.sub(MASK, text)
        return self._compiled_pattern.sub(lambda match: (match[1] or "") + MASK, text)

    def validate_against_examples(self) -> str:
        """Test the rule against its examples and ordinary log lines. Return why it is invalid, or
        an empty string.
        """
        if not self.hides or not self.spares:
            return "needs at least one test example in 'hides' and one in 'spares'"
        try:
            pattern = self._compiled_pattern
        except re.error as error:
            return f"does not compile as a regular expression: {error}"
        for ordinary in ("", *_ORDINARY_LINES):
            if pattern.search(ordinary):
                return (
                    f"could match everything: it matches the ordinary text {ordinary!r}: make its "
                    "pattern more specific"
                )
        for example in self.hides:
            text, secrets = extract_example_secrets(example)
            if not secrets or min(map(len, secrets)) < _MIN_SECRET_LENGTH:
                return (
                    f"needs « and » around {_MIN_SECRET_LENGTH} characters or more of {example!r}, "
                    "to mark the secret in that example"
                )
            if any(secret in self.mask_matches(text) for secret in secrets):
                return f"does not hide {example!r}, which is listed in 'hides': correct the pattern"
        for example in self.spares:
            if self.mask_matches(example) != example:
                return (
                    f"masks {example!r}, which is listed in 'spares': make its pattern more "
                    "specific"
                )
        return ""


def extract_example_secrets(example: str) -> tuple[str, list[str]]:
    """Return a test example without its « » marks, and the secrets that they enclose."""
    return _MARKED_SECRET.sub(r"\1", example), _MARKED_SECRET.findall(example)


def redact_log_text(text: str, rules: Iterable[RedactionRule]) -> str:
    """Return the text with all rules applied, as the redactor on the hosts would write it."""
    for rule in rules:
        text = rule.mask_matches(text)
    return text


def load_redaction_rules(more: Path | None = None) -> tuple[RedactionRule, ...]:
    """Return the default redaction rules, followed by those in the YAML file *more*.

    :raises RedactionRuleError: if a file or a rule is invalid.
    """
    added = _read_rules_file(more) if more else []
    rules = [*_load_default_rules(), *added]
    problems = [
        f"rule {rule.name!r} {problem}"
        for rule in added
        if (problem := rule.validate_against_examples())
    ]
    counts = Counter(rule.name for rule in rules).items()
    problems += [
        f"rule {name!r} is defined {count} times: give each rule its own name"
        for name, count in counts
        if count > 1
    ]
    if problems:
        raise RedactionRuleError("\n".join(f"{more or DEFAULT}: {problem}" for problem in problems))
    return tuple(rules)


@cache
def _load_default_rules() -> tuple[RedactionRule, ...]:
    return tuple(map(_fill_placeholders, _read_rules_file(DEFAULT)))


def _fill_placeholders(rule: RedactionRule) -> RedactionRule:
    """Return a default rule with the project's definition of a secret in its pattern."""
    is_secret_like = re.compile(SECRET_WORD, re.IGNORECASE).search
    pattern = rule.pattern
    for placeholder, text in (
        ("<secret-word>", SECRET_WORD),
        ("<for-secret-name>", _FOR_SECRET_NAME),
        ("<before-salt>", BEFORE_SALT),
        ("<salt>", SALT),
        ("<before-sql-password>", BEFORE_SQL_PASSWORD),
        ("<before-http-credential>", BEFORE_HTTP_CREDENTIAL),
        ("<other-number>", _OTHER_NUMBER),
        ("<reason>", _REASON),
        ("<random-word>", _RANDOM_WORD),
        ("<kafka-error>", KAFKA_ERROR),
        ("<not-after-kafka-error>",
         "".join(f"(?<!{code})" for code in KAFKA_ERROR_CODES if is_secret_like(code))),
    ):  # fmt: skip
        pattern = pattern.replace(placeholder, text)
    return rule.model_copy(update={"pattern": pattern})


def _read_rules_file(path: Path) -> list[RedactionRule]:
    try:
        content = yaml.safe_load(decode_text(read_file(path)))
    except OSError as error:
        raise RedactionRuleError(
            f"{path}: {error.strerror}: name a readable YAML file of rules (see `strongbox help "
            "log-redaction`)"
        ) from None
    except RecursionError:
        raise RedactionRuleError(
            f"{path} is nested too deeply: give a list of rules (see `strongbox help "
            "log-redaction`)"
        ) from None
    except (yaml.YAMLError, ValueError) as error:
        message = " ".join(str(error).split()).replace('in "<unicode string>",', "at")
        raise RedactionRuleError(
            f"{path}: {message}: correct the YAML (see `strongbox help log-redaction`)"
        ) from None
    try:
        return TypeAdapter(list[RedactionRule]).validate_python(content)
    except ValidationError as error:
        problems = [f"{path}: {_format_validation_error(item, content)}" for item in error.errors()]
        raise RedactionRuleError("\n".join(problems)) from None


def _format_validation_error(problem: ErrorDetails, content: Any) -> str:
    """Return a pydantic validation error as one line, with the name of the rule in *content* that
    caused it.
    """
    if not problem["loc"]:
        return "must be a list of rules (see `strongbox help log-redaction`)"
    number, *part = problem["loc"]
    rule = content[number]
    name = repr(rule["name"]) if isinstance(rule, dict) and "name" in rule else f"number {number}"
    return f"rule {name}: {'.'.join(map(str, part))}: {problem['msg']}"
