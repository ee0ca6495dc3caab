"""A minimal HTTPS client for key services. Standard library only, because hosts run it too.

It uses no proxy and follows no redirect, so keys go only to the configured server.
"""

from __future__ import annotations

import ssl
import time
from collections.abc import Mapping
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, IncompleteRead
from urllib.parse import urlsplit

from strongbox.custody.backend_support import CONNECTION_CLOSED_ERRORS
from strongbox.custody.protocol import CustodyAway, CustodyError

_STEP_S, _ANSWER_S = 10, 30
_ANSWER_BYTES = 256 * 1024


def send_http_request(
    service: str,
    settings: str,
    method: str,
    url: str,
    headers: Mapping[str, str],
    body: str | bytes | None = None,
    tls: ssl.SSLContext | None = None,
) -> tuple[int, bytes]:
    """Send one request to a key service and return the response's status and body.

    :param service: the service's name, for error messages.
    :param settings: the names of the settings for its address and CA, for error messages.
    :raises CustodyAway: if the service does not respond.
    :raises CustodyError: if its certificate is not trusted.
    """
    parts = urlsplit(url)
    # Without an explicit port, http.client would take the end of an IPv6 address for one.
    server = parts.hostname or "", parts.port or (80 if parts.scheme == "http" else 443)
    address = parts.netloc.rpartition("@")[2]
    if parts.scheme == "http":  # localhost, or the instance metadata service
        connection = HTTPConnection(*server, timeout=_STEP_S)
    else:
        connection = HTTPSConnection(*server, timeout=_STEP_S, context=tls)
    try:
        connection.connect()
        try:
            connection.request(method, parts.path or "/", body, dict(headers))
        except CONNECTION_CLOSED_ERRORS:
            connection.sock.recv(1)  # raises the server's TLS alert, if it sent one
            raise
        response = connection.getresponse()
        return response.status, _read_response_body(response)
    except ssl.SSLCertVerificationError as error:
        raise CustodyError(
            f"the certificate of {service} at {address} is not trusted ({error.verify_message}): "
            f"check {settings} and this machine's clock"
        ) from None
    except (OSError, HTTPException) as error:
        reason = getattr(error, "strerror", None) or type(error).__name__
        if isinstance(error, (*CONNECTION_CLOSED_ERRORS, IncompleteRead)):
            reason = "Connection reset by peer"
        raise CustodyAway(
            f"{service} does not answer ({reason}) at {address}: check the network and "
            f"{settings}, then run it again"
        ) from None
    finally:
        connection.close()


def _read_response_body(response: HTTPResponse) -> bytes:
    """Read a response body, stopping at a size and time limit that no key service should reach."""
    deadline, content = time.monotonic() + _ANSWER_S, b""
    while len(content) <= _ANSWER_BYTES and (chunk := response.read1(_ANSWER_BYTES)):
        content += chunk
        if time.monotonic() > deadline:
            raise TimeoutError
    if response.length and len(content) <= _ANSWER_BYTES:
        raise ConnectionResetError
    if response.status == 200 and response.length is None and not (content or response.chunked):
        raise ConnectionResetError  # http.client accepts truncated headers
    return content
