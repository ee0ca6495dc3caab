"""Defines what a secret is, for settings, diffs, errors and logs. Pure, and runs on hosts too.

A name has one of two kinds of words. After a `_CERTAIN` word the value is a secret, and a setting
is refused. After a `_POSSIBLE` word it may be an ID or a path: it is masked too, but refused only
if it looks like a key.

The words are patterns in the syntax that Python 3.9 and Java share, without groups that capture.
Changing one changes the log redactor, and so restarts every service.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from strongbox.operator_io.kafka_error_codes import KAFKA_ERROR

MASK = "********"


def _key_pattern(kinds: str) -> str:
    """Return a pattern for ``key`` after one of the *kinds*.

    It looks behind, so that a log line is not searched for each kind at each character.
    """
    behind = "|".join(f"(?<={kind}key)|(?<={kind}[._-]key)" for kind in kinds.split())
    return f"key(?:{behind})"


_CERTAIN = "|".join((
    "pass(?:w(?:or)?d|phrase|code)|pwd|secret|credentials?|token|user[._-]?info|jaas[._]config",
    "super[._-]?digest|key[._-]?material|(?:key|store)[._-]?pass|pin[._-]?value",
    "(?:pass(?<=[._-]pass)|(?-i:Pass(?<=[a-z]Pass))|pin(?<![a-z ]pin))(?![a-z])",
    _key_pattern("secret secretaccess secret[._-]access sharedaccess shared[._-]access private api "
                 "app application account keystore license sas subscription"),
))  # fmt: skip
_POSSIBLE = "|".join((
    "authorization|cookie|hmac|salt(?<!basalt)|pass(?<!bypass)(?= ?=)",
    "(?-i:Pin(?<=[a-z]Pin)(?![a-z]))",
    _key_pattern("access auth client encryption master server shared signing stored"),
))  # fmt: skip
#: Matches a word that makes the value of a name worth masking. Use it without regard to case.
SECRET_WORD = f"(?=[achjkpstu])(?:{_CERTAIN}|{_POSSIBLE})"

# What may follow the word without changing the meaning, as in private.key.base64.
_END = r"(?:[._-]?(?:\d|base64|b64|hex|json|pem|plain|text|value|old|new|prod))?$"
_CERTAIN_NAME = rf"(?i)(?:{_CERTAIN}){_END}"
_POSSIBLE_NAME = rf"(?i)(?:{_POSSIBLE}){_END}"
_UNMISTAKABLE_NAME = r"(?:^|[._])(?:password|passwd|secret|token)$"
# A last word, after a separator or in camel case, that says that the value is not the secret.
_EXPLAINED = (
    r"(?:(?:or)?d?s?|.*[._-]|.*(?-i:(?=[A-Z][a-z])))(?:class|(?:class|file)?name|dir|enabled?"
    r"|fields?|(?:pro)?file|id|interval|location|minutes|mode|ms|path|provider|region|seconds|source"
    r"|timeout|ttl|type|ur[il])$"
)
_UNEXPLAINED_NAME = rf"(?i)(?:passw|secret|credential)(?!{_EXPLAINED})|jaas$"
_PASSWORD_NAME = r"(?i)(?:passw(?:or)?d|secret)$"  # noqa: S105
# In Vault it is a secret, and in a secrets manager the name of one.
_SECRET_ID_NAME = r"(?i)secret[._-]?id$"  # noqa: S105
_UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_SWITCH = r"(?i:true|false|none)?"
_FILE_PATH = r"/[\w./-]+\.\w{1,8}|/(?:etc|opt|run|srv|usr|var)/[\w./-]+"
_MECHANISM = r"[A-Z]+(?:_[A-Z]+)+"  # such as USER_INFO
# Hex or base64, but not the ID of an AWS key.
_RANDOM = r"(?!A[KS]IA)(?:[0-9a-f]{32,}|(?=.*\d)(?=.*[a-z])(?=.*[A-Z])[\w+/-]{24,}=*)"
_PLACEHOLDER = r"\$\{[^}]*\}"
_USER_INFO = r"(?<=://)[^/\s:]*:(?!\d{1,5}(?:[/,;?]|$))[^\s]+(?=@)"

#: What precedes a salt in a property's name, as in Debezium's column.mask.hash.ALGORITHM.with.salt.
BEFORE_SALT = r"with[._]salt[._]"
SALT = r"""[^\s=,"'\\]+"""

# The start of an SQL literal, also within a quoted text: 'a', "a", N'a', E'a', $$a$$ or 0x61.
_SQL_LITERAL = r"""(?:(?:[ne]|u&|_\w{1,9})?\\?['"`]|\$\w{0,30}\$|0x)"""
# Blanks, also as JSON escapes them, or a comment.
_GAP = r"(?:\s|\\[nrt]|/\*[^*]{0,60}\*/){1,80}"
_SQL_NAME = r"""(?:'[^'\n]{0,100}'|"[^"\n]{0,100}"|`[^`\n]{0,100}`|[\w.$#%-]{1,100})"""
_ACCOUNT = rf"{_SQL_NAME}(?:@{_SQL_NAME})?"
_NOT_PASSIVE = "".join(f"(?<!{word} )" for word in (" is", " are", " be", " was", " not", "ly"))
_IDENTIFIED = rf"""{_NOT_PASSIVE}identified{_GAP}(?:(?:with|via){_GAP}[\w'"`\\]{{1,60}}{_GAP})?"""
#: What precedes a password or its hash in SQL. Use it without regard to case. It stays unmasked, so
#: it must not reach across an earlier password.
BEFORE_SQL_PASSWORD = "(?=[acgikps])(?:{})".format("|".join((
    # MySQL, MariaDB, Oracle and ClickHouse. In lower case and without quotes, it may be prose.
    rf"{_IDENTIFIED}(?:by|as|using)(?:{_GAP}(?:values|password))?(?:{_GAP})?(?={_SQL_LITERAL})",
    rf"""identified{_GAP}via\s[\w\s]{{1,100}}?\susing{_GAP}(?={_SQL_LITERAL})""",
    rf"(?=(?-i:IDENTIFIED)){_IDENTIFIED}by{_GAP}(?!\s|random\s)",
    rf"(?:(?:create|alter){_GAP}(?:user|role|system|(?:\w{{1,9}}\s){{0,2}}database)|\bgrant"
    rf"|set\srole|administer\skey|keystore\s{_SQL_NAME})\s[^;']{{0,200}}?"
    rf"{_IDENTIFIED}by{_GAP}(?!\s|random\s|{_SQL_LITERAL})",
    # PostgreSQL, Informix, Cassandra, Redshift, H2, and the options of a foreign server.
    rf"(?:password|secret_access_key|session_token|(?-i:SECRET|CREDENTIALS|SALT)){_GAP}"
    rf"(?={_SQL_LITERAL})",
    rf"password(?<=set password){_GAP}from{_GAP}(?={_SQL_LITERAL})",  # Neo4j
    r"(?-i:PASSWORD)(?='[^\s,;)'])",
    rf"password(?: ?\(\s{{0,9}}| ?= ?\r?\n\s{{0,80}})(?={_SQL_LITERAL})",
    rf"(?:password{_GAP}for{_GAP}{_ACCOUNT}|authentication_string)\s{{0,9}}=\s{{0,80}}",
    # SAP HANA, Db2, and SQL Server's procedures.
    rf"(?:create|alter){_GAP}(?:restricted\s)?user{_GAP}{_ACCOUNT}{_GAP}(?:with\s)?password{_GAP}"
    r"(?![\s=]|(?:expire|history|reuse|require|null)\b)",
    rf"connect{_GAP}to{_GAP}{_ACCOUNT}{_GAP}user{_GAP}{_ACCOUNT}{_GAP}using{_GAP}",
    rf"sp_(?:password|addlogin|addlinkedsrvlogin){_GAP}(?=[@n'\"])",
)))  # fmt: skip

# Not a word or a table's name: digits and letters alternate.
_KEY_LIKE = (
    r"(?=[\w.~+/=:-]{12})[\w.~+/=:-]{0,40}?"
    r"(?:\d[A-Za-z]{1,40}\d|\d[A-Za-z]{9}|[A-Za-z]{20}\d)"
)
_SCHEME = r"(?:Basic|Bearer|Token|Api-?Key|Key|Splunk|SSWS|GenieKey|OAuth|Negotiate|NTLM)"
# After a header's name in a pair, as in ["Authorization", "Bearer a"].
_PAIRED_WITH = r"""\\?["']\s{0,9},\s{0,9}\\?["']"""
# After a header's name: in a list, in JSON, or as the "name" beside a "value".
_IS = r"""\\?["']?(?:\s{0,9},\s{0,9}["']?value["']?)?\s{0,9}[:=]\s{0,9}\[?\\?["']?"""
#: What precedes a credential in an HTTP header whose name has no `SECRET_WORD`.
BEFORE_HTTP_CREDENTIAL = (
    rf"(?:\bx-(?:[\w-]{{0,40}}-)?(?:key|auth|authentication|token)(?:{_IS}|{_PAIRED_WITH})"
    rf"|(?:= ?|auth(?:orization{_PAIRED_WITH}|entication(?:{_IS}|{_PAIRED_WITH})))(?-i:{_SCHEME}) )"
    rf"(?={_KEY_LIKE})"
)
# A value that is no switch, no connector's template, and not what a placeholder has left.
_HEADER_VALUE = r"""(?!(?:true|false|none|null)\b|[\s,;|"'{}\\\[\]]|$)"""
_AUTHORIZATION = rf"""authorization{_IS}(?![a-z][\w-]{{0,30}} +(?:[,;|"'{{\r\n]|$))"""
_HEADERS_NAME = r"(?i)^(?!(?:transforms|predicates)\.|header\.converter).*header"
_CREDENTIAL_HEADER = (
    rf"(?i)(?:{_AUTHORIZATION}|(?!authorization)(?:{SECRET_WORD}|\bauth){_IS}){_HEADER_VALUE}"
    rf"|(?:key|signature|session|jwt){_IS}{_KEY_LIKE}"
)
# The header's name is the property's, as in http.headers.Authorization.
_AUTHORIZATION_NAME = r"(?i)(?:authorization|auth(?:orization)?[._-]?header)(?:[._-]?value)?$"
_KEY_HEADER_NAME = r"(?i)(?:headers?[._].*(?:key|auth)|cookie)$"

# The properties that map topics, tables or fields, which may be named like anything.
_MAPPING_NAME = (
    r"(?i)^(?!.*(?:prop|param|option|config|setting|conn|ur[il]|auth|header|cred))"
    r".*(?:topic|table|column|field|collection|index|stream|queue|mapping|rename)"
)
_PAIR = rf"\s*[\w.$*-]+\s*[=:]\s*(?!{_KEY_LIKE})[\w.$*-]+\s*"
_MAPPING = rf"{_PAIR}(?:[,;]{_PAIR})*"
_STATEMENT_NAME = r"(?i)statement|query|sql|cypher"
_STATEMENT = r"(?is)\s*(?:select|with|insert|update|delete|merge|match|unwind)\s.*(?:\sfrom\s|[(=])"

# In each pattern, the first group is kept; the secret and the rest of the line follow it.
_EMBEDDED = (
    # Parameters of URLs, and of JDBC, ODBC and Azure connection strings. Not SQL's (a.pin=b.pin).
    r"(?i)(?!\([\w.]{0,40}(?:pin|pass)=)"
    rf"((?:^|[?&;:,(/])[\w.-]{{0,40}}(?:{_CERTAIN}|sig|signature)=)"
    r"(?!\?|(?:true|false)?(?:[&;,]|$)|(?<=info=)[\w.-]+(?:,|$)).+",
    r"(?i)(; *(?:password|pwd) *= *)[^\s;?].*",  # ADO.NET's may have blanks
    r"(?i)(\w=\S+ +(?:password|pwd)=)(?![?:]).+",  # libpq's
    r"(?i)(jdbc:oracle:\w+:[^/@\s]+/)[^@\s]\S*@.*",
    rf"(?i)(\"[\w.-]{{0,40}}(?:{_CERTAIN})\"\s*:\s*\")[^\"].*",  # JSON
    rf"(?i)({BEFORE_SQL_PASSWORD})\S.*",
    # HTTP headers. After "authorization:", an error's explanation is no credential.
    rf"(?i)({_AUTHORIZATION}(?:{_SCHEME} +|[a-z][\w-]{{0,30}} +(?=\S*[\d=])|(?={_KEY_LIKE})))\S.*",
    rf"(^{_SCHEME} )(?=\S*[\d=])\S{{12,}}$",
    rf"(?i)({BEFORE_HTTP_CREDENTIAL}).+",
    rf"(?i)(\bx-[\w-]{{0,40}}(?:{_CERTAIN}){_IS}){_HEADER_VALUE}.+",
    rf"(?i)((?:{_CERTAIN}|cookie){_IS})(?<!:secret:)(?={_KEY_LIKE}).+",  # not an ARN
    r"(?s)(-----BEGIN [A-Z0-9 ]*PRIVATE KEY).*",
)


def embeds_secret(key: str, value: str) -> bool:
    """Whether part of a property's value is a secret, as the password in a JDBC URL is."""
    # A reference is not the secret itself.
    text = re.sub(_PLACEHOLDER, "", value)
    if _is_mapping(key, text):
        return False
    if re.match(_STATEMENT, text):
        # Without quotes, what follows "=" is a column or a parameter.
        text = re.sub(r"('[^']*')|=(?= *[\w:(]+(?![\w']))", lambda match: match[1] or " ", text)
    return has_credential_header(key, value) or _has_embedded_secret(text)


def _has_embedded_secret(text: str) -> bool:
    return any(re.search(pattern, text) for pattern in (_USER_INFO, *_EMBEDDED))


def _is_mapping(key: str, value: str) -> bool:
    return bool(re.search(_MAPPING_NAME, key) and re.fullmatch(_MAPPING, value))


def has_credential_header(key: str, value: str) -> bool:
    """Whether a property sets HTTP headers, one of which has a credential."""
    text = re.sub(_PLACEHOLDER, "{}", value).strip()
    if re.search(_AUTHORIZATION_NAME, key) and re.match(rf"[\w-]+ +[^\s{{]|{_KEY_LIKE}", text):
        return True
    if not re.search(_HEADERS_NAME, key):
        return False
    if re.search(_KEY_HEADER_NAME, key) and re.match(rf"\w+=[^{{]|{_KEY_LIKE}", text):
        return True
    return bool(re.search(_CREDENTIAL_HEADER, text))


def mask_salts(text: str, mask: str = MASK) -> str:
    """Mask the salt in a property's name, or in each name that a text quotes."""
    return re.sub(f"(?i)({BEFORE_SALT}){SALT}", rf"\g<1>{mask}", text)


def _strip_salt(key: str) -> str:
    """Return a property's name without its salt, which says nothing about the value."""
    return re.sub(f"(?i){BEFORE_SALT}.*", "", key)


def may_name_secret(key: str) -> bool:
    """Whether the value of a property with this name is better not shown."""
    return bool(re.search(rf"(?i){SECRET_WORD}|jaas|[._]key$", _strip_salt(key)))


def is_plaintext_secret(key: str, value: str, strict: bool = False) -> bool:
    """Whether the property has a secret in plain text, by its name or by its value.

    :param strict: also if the name mentions a password, and goes on in a way that does not explain
        it. Not for connectors, in whose property names users choose words.
    """
    key, text = _strip_salt(key), re.sub(_PLACEHOLDER, "", value).strip()
    if re.fullmatch(_SWITCH, text):
        return False
    if re.search(_STATEMENT_NAME, key) and re.match(_STATEMENT, text):
        return embeds_secret(key, value)  # the name may end in that of a table
    if re.search(_UNMISTAKABLE_NAME, key) or embeds_secret(key, value):
        return True
    if re.fullmatch(_FILE_PATH, text):
        return False
    if re.fullmatch(_MECHANISM, text):
        return strict and bool(re.search(_PASSWORD_NAME, key))
    return bool(
        re.search(_CERTAIN_NAME, key)
        or (re.search(_POSSIBLE_NAME, key) and re.fullmatch(_RANDOM, text))
        or (re.search(_SECRET_ID_NAME, key) and re.fullmatch(_UUID, text))
        or (strict and re.search(_UNEXPLAINED_NAME, key))
    )


def mask_between_kafka_errors(text: str, mask: Callable[[str], str]) -> str:
    """Apply *mask* to a text, except to the names of Kafka's errors in it."""
    parts = re.split(f"({KAFKA_ERROR})", text)
    return "".join(part if index % 2 else mask(part) for index, part in enumerate(parts))


def mask_embedded_secrets(text: str) -> str:
    """Mask the secrets that `embeds_secret` finds in a text, such as an error that quotes a JDBC
    URL.
    """
    text = mask_salts(text)
    if not _has_embedded_secret(re.sub(_PLACEHOLDER, "", text)):
        return text
    return mask_between_kafka_errors(text, _mask_embedded)


def _mask_embedded(text: str) -> str:
    for pattern in _EMBEDDED:
        text = re.sub(pattern, rf"\1{MASK}", text)
    return re.sub(_USER_INFO, MASK, text)
