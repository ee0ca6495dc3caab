"""Recognizes secrets in connector properties. Pure, and runs on hosts too.

Settings validation, the display of configuration changes and the check `connect.secrets` share
these rules. They are narrower than the rules for redacting logs, because a match makes strongbox
reject the connector's settings.
"""

from __future__ import annotations

import re

MASK = "********"
_WORDS = (
    r"passw(?:or)?d|passphrase|pwd|secret|credentials?|token"
    r"|(?:secret|secret[._-]?access|private|api|account|shared[._-]?access|keystore)[._-]?key"
)
_SECRET_NAME = re.compile(rf"(?i)(?:{_WORDS}|user\.info|jaas\.config)$")
# A switch, a path, or the name of a mechanism such as USER_INFO.
_NOT_A_SECRET = re.compile(
    r"(?i:true|false|none)?|/[\w./-]+\.\w{1,8}|/(?:etc|opt|run|srv|usr|var)/[\w./-]+"
    r"|[A-Z]+(?:_[A-Z]+)+"
)
_PLACEHOLDER = re.compile(r"\$\{[^}]*\}")
_USER_INFO = re.compile(r"(?<=://)[^/\s:]*:(?!\d{1,5}(?:[/,;?]|$))[^\s]+(?=@)")
# In each pattern, the first group is kept; the secret and the rest of the line follow it.
_EMBEDDED = (
    # Parameters of URLs, and of JDBC, ODBC and Azure connection strings.
    re.compile(
        rf"(?i)((?:^|[?&;:,(/])[\w.-]{{0,40}}(?:{_WORDS}|sig|signature)=)"
        r"(?!\?|(?:true|false)?(?:[&;,]|$)).+"
    ),
    re.compile(r"(?i)(; *(?:password|pwd) *= *)[^\s;?].*"),  # ADO.NET's may have blanks
    re.compile(r"(?i)(\w=\S+ +(?:password|pwd)=)(?![?:]).+"),  # libpq's
    re.compile(r"(?i)(jdbc:oracle:\w+:[^/@\s]+/)[^@\s]\S*@.*"),
    re.compile(rf"(?i)(\"[\w.-]{{0,40}}(?:{_WORDS})\"\s*:\s*\")[^\"].*"),  # JSON
    re.compile(r"(?i)(authorization\"?\s*[:=]\s*\"?(?:basic|bearer) )\S.*"),
    re.compile(r"(^(?:Basic|Bearer) )(?=\S*[\d=])\S{12,}$"),
    re.compile(r"(?i)(\bx-api-key\s*:\s*)\S.*"),
    re.compile(r"(?s)(-----BEGIN [A-Z0-9 ]*PRIVATE KEY).*"),
)


def embeds_secret(value: str) -> bool:
    """Whether part of the value is a secret, as the password in a JDBC URL is."""
    # A reference is not the secret itself.
    text = _PLACEHOLDER.sub("", value)
    return any(pattern.search(text) for pattern in (_USER_INFO, *_EMBEDDED))


def is_plaintext_secret(key: str, value: str) -> bool:
    """Whether the property has a secret in plain text, by its name or by its value."""
    text = _PLACEHOLDER.sub("", value).strip()
    named = bool(_SECRET_NAME.search(key)) and not _NOT_A_SECRET.fullmatch(text)
    return named or embeds_secret(value)


def mask_embedded_secrets(text: str) -> str:
    """Mask the secrets that `embeds_secret` finds in a text, such as an error that quotes a JDBC
    URL.
    """
    if not embeds_secret(text):
        return text
    for pattern in _EMBEDDED:
        text = pattern.sub(rf"\1{MASK}", text)
    return _USER_INFO.sub(MASK, text)
