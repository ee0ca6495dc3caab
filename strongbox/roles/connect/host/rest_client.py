"""An mTLS client for the REST API of Connect workers."""

from __future__ import annotations

import json
import os
from http.client import HTTPException, HTTPSConnection
from typing import Any

from strongbox.protocol.connection import load_truststore, make_tls_client_context


class ConnectRestClient:
    """An mTLS client for the REST API of Connect workers.

    It loads its stores once for any number of requests, as loading takes two runs of openssl.

    :param password: the path of the stores' password file.
    :raises OSError: if a file cannot be read or is invalid.
    """

    def __init__(self, keystore: str, truststore: str, password: str) -> None:
        self._tls = make_tls_client_context(keystore, password)
        load_truststore(self._tls, truststore, password)

    def request(
        self, server: str, method: str, path: str, within_s: float, body: object = None
    ) -> tuple[int, Any]:
        """Send a request, and return the HTTP status and the parsed JSON body, or its text if not
        JSON.

        :param server: ``host:port``.
        :raises OSError: if there is no valid response.
        """
        name, _, port = server.rpartition(":")
        connection = HTTPSConnection(name, int(port), context=self._tls, timeout=within_s)
        try:
            payload = None if body is None else json.dumps(body)
            # For the audit log: the operator and the deploy of this run.
            agent = ":".join(filter(None, ["strongbox", os.environ.get("STRONGBOX_RUN")]))
            headers = {"Content-Type": "application/json", "User-Agent": agent}
            connection.request(method, path, payload, headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except HTTPException as error:
            raise OSError(
                f"{server} sent an incomplete or invalid response: {type(error).__name__}; check "
                "that worker (sudo systemctl status kafka-connect)"
            ) from None
        finally:
            connection.close()
        try:
            return response.status, json.loads(text)
        except ValueError:
            return response.status, text.strip()


def extract_rest_error_message(message: object) -> str:
    """Return the ``message`` field of a Connect REST response; empty if it has none."""
    return str(message.get("message") or "") if isinstance(message, dict) else ""
