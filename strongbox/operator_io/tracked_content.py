"""Decides whether Git may track a file in a place where secrets are kept."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

from strongbox.operator_io.limited_read import read_file

_PLACEHOLDER = re.compile(r"\.git(attributes|ignore|keep)|\.keep|README(\.\w+)?")
_EXAMPLES = (".example", ".sample")
_SHORTEST_SECRET = 8  # bytes; anything shorter may be in an example by chance
_CLEAR_PRIVATE_KEY = re.compile(
    rb"-----BEGIN (RSA |EC |DSA )?PRIVATE KEY-----(?!\s*Proc-Type: 4,ENCRYPTED)"
    rb"(\s|\\[nr])*[A-Za-z0-9+/]{40}"
    rb"|b3BlbnNzaC1rZXktdjEAAAAABG5vbm|AGE-SECRET-KEY-(PQ-)?1[A-Z0-9]{58}"
)
# By git-crypt, age, Ansible Vault or OpenSSL.
_ENCRYPTED_FILE = re.compile(
    rb"\0GITCRYPT|age-encryption\.org/|\$ANSIBLE_VAULT|Salted__|U2FsdGVkX1"
)
# The first byte of a binary OpenPGP message: a packet with an encrypted session key.
_OPENPGP_TAGS = (b"\x84", b"\x85", b"\x8c", b"\xc1", b"\xc3")
# A block that is encrypted or public, unless `_CLEAR_PRIVATE_KEY` matches it.
_BLOCK = re.compile(
    rb"-----BEGIN (AGE ENCRYPTED FILE|PGP MESSAGE|CERTIFICATE|(?:\w+ )?(?:PUBLIC|PRIVATE) KEY)-----"
    rb"(?:(?!-----).)+-----END \1-----",
    re.DOTALL,
)
# What `openssl pkcs12` writes before each block.
_BAG_ATTRIBUTES = re.compile(
    rb"(?m)^((Bag|Key) Attributes|subject=|issuer=| +(localKeyID|friendlyName):).*"
)
_PUBLIC_KEY = re.compile(rb"(?i)(ssh|ecdsa)-\S+ AAAA|\bage1[a-z0-9]{58}|public key")
# SOPS can be told to encrypt only some values.
_CLEAR_SOPS_VALUE = re.compile(
    rb"(?i)(password|passphrase|secret|secret_id|token|\bpin)(_unencrypted)?[\"']?[ \t]*[:=][ \t]*"
    rb"[\"']?(?!ENC\[|null\b)[^\s\"'{\[]"
)


def is_safe_to_track(path: Path, content: bytes, is_declared: bool) -> bool:
    """Return whether what Git has of a file is public, wholly encrypted, or only an example.

    :param is_declared: the file is known to be read as a secret, so its name proves nothing.
    """
    if _CLEAR_PRIVATE_KEY.search(content):
        return False
    if _is_encrypted_or_public(path, content):
        return True
    if path.suffix == ".pub":
        return bool(_PUBLIC_KEY.search(content))
    if is_declared:
        return False
    if path.suffix in _EXAMPLES:
        return not _contains_file(content, path.with_suffix(""))
    return bool(_PLACEHOLDER.fullmatch(path.name))


def _is_encrypted_or_public(path: Path, content: bytes) -> bool:
    if _ENCRYPTED_FILE.match(content):
        return True
    if path.suffix == ".gpg" and content.startswith(_OPENPGP_TAGS):
        return True
    if b"ENC[AES256_GCM," in content:
        return not _CLEAR_SOPS_VALUE.search(content)
    rest, blocks = _BLOCK.subn(b"", content)
    return blocks > 0 and not _BAG_ATTRIBUTES.sub(b"", rest).strip()


def _contains_file(content: bytes, file: Path) -> bool:
    with suppress(OSError):
        if file.is_file() and file.stat().st_size <= len(content) + len(b"\r\n"):
            secret = read_file(file).strip()
            return len(secret) >= _SHORTEST_SECRET and secret in content
    return False
