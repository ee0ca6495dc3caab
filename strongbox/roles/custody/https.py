"""Asks a key service over HTTPS, with the standard library alone, as hosts run it too.

No proxy is asked, and no redirect followed: keys go to nobody else.
"""

from __future__ import annotations

import ssl
import time
from collections.abc import Mapping
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from urllib.parse import urlsplit

from strongbox.roles.custody.protocol import CustodyAway, CustodyError

_STEP_S, _ANSWER_S = 10, 30
_ANSWER_BYTES = 256 * 1024


def exchange(
    service: str,
    settings: str,
    method: str,
    url: str,
    headers: Mapping[str, str],
    body: str | bytes | None = None,
    tls: ssl.SSLContext | None = None,
) -> tuple[int, bytes]:
    """Status and content of the answer.

    :param service: its name, for people.
    :param settings: that say where it is, and whose certificate it has.
    :raises CustodyAway: when it does not answer.
    :raises CustodyError: when its certificate is not trusted.
    """
    parts = urlsplit(url)
    # Without a port Python looks for one in an IPv6 address.
    server = parts.hostname or "", parts.port or (80 if parts.scheme == "http" else 443)
    address = parts.netloc.rpartition("@")[2]
    if parts.scheme == "http":  # on this machine, or its instance's metadata
        connection = HTTPConnection(*server, timeout=_STEP_S)
    else:
        connection = HTTPSConnection(*server, timeout=_STEP_S, context=tls)
    try:
        connection.request(method, parts.path or "/", body, dict(headers))
        response = connection.getresponse()
        return response.status, _read(response)
    except ssl.SSLCertVerificationError as error:
        raise CustodyError(
            f"the certificate of {service} at {address} is not trusted ({error.verify_message}): "
            f"check {settings} and this machine's clock"
        ) from None
    except (OSError, HTTPException) as error:
        reason = getattr(error, "strerror", None) or type(error).__name__
        raise CustodyAway(
            f"{service} does not answer ({reason}) at {address}: check the network and "
            f"{settings}, then run it again"
        ) from None
    finally:
        connection.close()


def _read(response: HTTPResponse) -> bytes:
    """Cut off where no key service's answer would go on."""
    deadline, content = time.monotonic() + _ANSWER_S, b""
    while len(content) <= _ANSWER_BYTES and (more := response.read1(_ANSWER_BYTES)):
        content += more
        if time.monotonic() > deadline:
            raise TimeoutError
    if response.length and len(content) <= _ANSWER_BYTES:
        raise ConnectionResetError
    return content
