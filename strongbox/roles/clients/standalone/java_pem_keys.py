"""Finds PEM keys that OpenSSL reads, but Kafka's Java client does not.

Part of the check.py script in client bundles, so it must run on Python 3.8.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable

# Object identifiers in DER.
_PBES2 = bytes.fromhex("06092a864886f70d01050d")
_PBKDF2 = bytes.fromhex("06092a864886f70d01050c")
_AES_128_CBC = bytes.fromhex("0609608648016503040102")
_AES_256_CBC = bytes.fromhex("060960864801650304012a")
_UNREADABLE = {
    bytes.fromhex("060a2a864886f70d010c0104"): "encrypted with two-key Triple DES",
    bytes.fromhex("06032b6570"): "an Ed25519 key",
    bytes.fromhex("06032b6571"): "an Ed448 key",
    bytes.fromhex("06092a864886f70d01010a"): "an RSA-PSS key",
}
_ALGORITHM_ENDS = 24  # bytes of a PKCS#8 structure that include its first identifier
_PBES2_SINCE = 19  # JDK-8286428


def find_java_key_problem(pem: str, read_java_version: Callable[[], str]) -> str:
    """Return why a Java client cannot read a valid PKCS#8 key, as in "is ..."; empty if it can.

    :param read_java_version: returns the output of ``java --version``; empty if that fails.
    """
    # Not the literal label, which a search for keys would find in every bundle.
    block = re.search(r"BEGIN (?:ENCRYPTED )?PRIVATE\sKEY-+([^-]+)", pem)
    der = base64.b64decode(block[1]) if block else b""
    for identifier, kind in _UNREADABLE.items():
        if identifier in der[:_ALGORITHM_ENDS]:
            return f"is {kind}, which Java clients do not read from PEM"
    if _PBES2 not in der[:_ALGORITHM_ENDS]:
        return ""
    if _PBKDF2 not in der or not (_AES_128_CBC in der or _AES_256_CBC in der):
        return (
            "is encrypted with a form of PBES2 that Java does not read (it needs PBKDF2, and "
            "AES-128 or AES-256 in CBC mode)"
        )
    version = re.search(r"(?m)^\w+ (\d+)", read_java_version())
    if version and int(version[1]) >= _PBES2_SINCE:
        return ""
    return (
        f"is encrypted with PBES2, which needs Java {_PBES2_SINCE} or later (JAVA_HOME, or else "
        f"PATH, has {f'Java {version[1]}' if version else 'none'})"
    )
