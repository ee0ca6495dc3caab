"""Checks that a reader's age identity can decrypt the records of its topics.

Part of the check.py script in client bundles, so it must run on Python 3.8.
"""

from __future__ import annotations

import re
import subprocess
from contextlib import suppress

from strongbox.roles.clients.standalone.not_checked import NotChecked
from strongbox.roles.clients.standalone.oauth import ClientSetupError

#: Begins a comment in a reader's settings, as in ``# recipients of age:orders: age1…,age1…``.
RECIPIENTS_COMMENT = "# recipients of age:"
_BECH32_ALPHABET = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
_BECH32_GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)
# What precedes the 32 bytes of an X25519 private key in PKCS#8.
_X25519_PKCS8 = bytes.fromhex("302e020100300506032b656e04220420")


def check_age_identity(file: str, content: bytes, properties: str) -> str:
    """Return a summary; raise `ClientSetupError` unless the identities open each listed key.

    :param content: of the identity file.
    :param properties: the text of ``messages.properties``.
    """
    identities = _parse_identities(file, content)
    comment = rf"(?m)^{RECIPIENTS_COMMENT}(\S+): (\S+)"
    recipients_by_key = dict(re.findall(comment, properties))
    if not recipients_by_key:
        return NotChecked(
            "the age identity was NOT compared, as the file names no recipients: ask the cluster's "
            "operator for a new one (`strongbox messages settings NAME`)"
        )
    public_keys = {_derive_public_key(identity) for identity in identities}
    if b"" in public_keys:
        return NotChecked(
            "the age identity was NOT compared: install openssl, or Python's cryptography"
        )
    for key, recipients in recipients_by_key.items():
        if not public_keys & {_decode_bech32(text, "age") for text in recipients.split(",")}:
            raise ClientSetupError(
                f"the age identity in {file} cannot decrypt records of the key age:{key}",
                f"add the identity of one of its recipients ({recipients}) to that file, or ask "
                "the cluster's operator to list yours in messages_age_recipients",
            )
    keys = ", ".join(f"age:{key}" for key in recipients_by_key)
    return f"the age identity is among this bundle's recipients of {keys}"


def _parse_identities(file: str, content: bytes) -> list[bytes]:
    """Return the private keys in an identity file, read as the message libraries read it."""
    text = content.decode("utf-8", "replace").replace("\ufeff", "")
    lines = [line.strip() for line in text.splitlines()]
    keys = [_decode_bech32(line, "age-secret-key-") for line in lines if line and line[0] != "#"]
    if not keys or b"" in keys:
        raise ClientSetupError(
            f"{file} is not a valid age identity",
            "it must contain only AGE-SECRET-KEY-1... lines and comments (#), in UTF-8: copy it "
            "again",
        )
    return keys


def _decode_bech32(text: str, prefix: str) -> bytes:
    """Return the 32 bytes of an age key (BIP 173); empty if the text is not a valid one."""
    match = re.fullmatch(f"{prefix}1([{_BECH32_ALPHABET}]{{58}})", text.lower())
    if not match or text not in (text.lower(), text.upper()):
        return b""
    digits = [_BECH32_ALPHABET.index(letter) for letter in match[1]]
    expanded = [ord(char) >> 5 for char in prefix] + [0] + [ord(char) & 31 for char in prefix]
    checksum = 1
    for digit in expanded + digits:
        top, checksum = checksum >> 25, (checksum & 0x1FFFFFF) << 5 ^ digit
        for bit, term in enumerate(_BECH32_GENERATOR):
            if top >> bit & 1:
                checksum ^= term
    bits = "".join(f"{digit:05b}" for digit in digits)
    return int(bits[:256], 2).to_bytes(32, "big") if checksum == 1 else b""


def _derive_public_key(private_key: bytes) -> bytes:
    """Return an X25519 public key; empty if this machine has nothing that computes it."""
    with suppress(OSError, subprocess.CalledProcessError):
        command = ["openssl", "pkey", "-inform", "DER", "-pubout", "-outform", "DER"]
        key = _X25519_PKCS8 + private_key
        return subprocess.run(command, input=key, capture_output=True, check=True).stdout[-32:]
    with suppress(Exception):  # the package may be missing, too old, or in FIPS mode
        from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

        return X25519PrivateKey.from_private_bytes(private_key).public_key().public_bytes_raw()
    return b""
