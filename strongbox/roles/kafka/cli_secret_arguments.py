"""Defines which arguments `kafka-cli` refuses because they hold a secret. Pure."""

from __future__ import annotations

from strongbox.operator_io.secret_definition import SECRET_WORD

_NAME = rf"{SECRET_WORD}(?:[._-]?(?:\d|base64|b64|hex|json|pem|plain|text|value|old|new))?"
# A config provider's reference, as the whole value.
_REFERENCE = r"\$\{[^}:]+:[^}]*\}\s*(?:,|$)"
_SPELLINGS = (
    rf"{_NAME}\s*=\s*(?!{_REFERENCE})\S",  # a property, also in a list or after an option
    rf'{_NAME}"\s*:\s*"',  # JSON
    rf"^--?[\w.-]*{_NAME}$",  # an option, whose value follows
    r"SCRAM-SHA-\d+\s*=",  # Kafka resolves no reference in a credential
    r"://[^/\s:]*:[^/\s]+@",  # a URL's password
    r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY",
    r"^addauth$|(?:^|,)digest:[^:]*:[^:]+:",  # ZooKeeper's login, and an ACL with a password's hash
)
#: Matches one such argument, for ``grep -Pi``.
SECRET_ARGUMENT = "|".join(_SPELLINGS)
