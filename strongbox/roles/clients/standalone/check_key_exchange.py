"""Diagnoses TLS failures on listeners that accept only hybrid post-quantum key exchange.

Such a listener answers other clients with an alert that does not name the cause. Part of the
check.py script in client bundles, so it must run on Python 3.8.
"""

from __future__ import annotations

import shutil
import socket
import ssl

from strongbox.protocol.tls_hello import (
    ALL_GROUPS,
    CLASSICAL_GROUPS,
    HYBRID_GROUPS,
    probe_key_exchange_group,
)
from strongbox.roles.clients.standalone.not_checked import NotChecked
from strongbox.roles.clients.standalone.oauth import ClientSetupError
from strongbox.services.host.hybrid_support_probe import program_offers_hybrid_kex

_HELLO_S = 5
_HYBRID_ONLY = "accepts only hybrid key exchange (X25519MLKEM768)"
_OTHER_LISTENER = "or ask the cluster's operator for a listener that accepts classical key exchange"


def requires_hybrid_key_exchange(server: str) -> bool:
    """Whether the port at HOST:PORT selects a hybrid group, and refuses all classical ones."""
    name, _, port = server.rpartition(":")
    name = name.strip("[]")

    def select(groups: tuple[int, ...]) -> str | None:
        with socket.create_connection((name, int(port)), _HELLO_S) as connection:
            return probe_key_exchange_group(connection, name, groups)

    try:
        prefers_hybrid = select(tuple(ALL_GROUPS)) in HYBRID_GROUPS.values()
        return prefers_hybrid and select(tuple(CLASSICAL_GROUPS)) == ""
    except (OSError, ValueError):
        return False


def python_lacks_hybrid_error() -> ClientSetupError:
    """Return the `ClientSetupError` for a Python whose OpenSSL lacks the hybrid key exchange that a
    listener requires.
    """
    return ClientSetupError(
        f"it {_HYBRID_ONLY}, which this Python's {ssl.OPENSSL_VERSION} does not offer",
        "run check.py with a Python that has OpenSSL 3.5 or later. The client's own Java or "
        f"librdkafka needs that key exchange too: upgrade it if it lacks it, {_OTHER_LISTENER}",
    )


def check_client_hybrid_support(is_java: bool) -> str:
    """Say whether the client's own TLS library, which is not Python's, has hybrid key exchange."""
    if not is_java:
        return NotChecked(
            f"the listener {_HYBRID_ONLY}: librdkafka needs OpenSSL 3.5 or later (not tested)"
        )
    keytool = shutil.which("keytool")
    offers = program_offers_hybrid_kex(keytool, "-printcert", "-sslserver") if keytool else None
    if offers is None:
        return NotChecked(
            f"the listener {_HYBRID_ONLY}: the client needs a Java that has it, such as 25.0.5 "
            "(not tested, as PATH has no working keytool)"
        )
    if not offers:
        raise ClientSetupError(
            f"the listener {_HYBRID_ONLY}, which the Java of {keytool} does not offer",
            "run the client on a Java that has it, such as 25.0.5, and put that first in PATH for "
            f"this check, {_OTHER_LISTENER}",
        )
    return f"the listener {_HYBRID_ONLY}, which the Java of {keytool} offers"
