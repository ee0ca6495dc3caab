"""The key provider ``vault``: Vault's or OpenBao's transit engine wraps and unwraps data keys.

Data keys are generated here: the engine can bind what it encrypts to a domain and topic, but not
the data keys that it generates itself.
"""

from __future__ import annotations

import base64
import binascii
import json
import os
import re
import ssl
from collections.abc import Mapping
from http.client import HTTPException
from math import inf
from pathlib import Path
from time import monotonic
from typing import Any
from urllib import request
from urllib.error import HTTPError, URLError
from urllib.parse import quote

from strongbox_messages import secret_file
from strongbox_messages.custody.approle import AppRole
from strongbox_messages.custody.protocol import (
    DamagedError,
    DataKey,
    DeniedError,
    DisabledError,
    KeyProviderError,
    UnavailableError,
)
from strongbox_messages.errors import SettingsError
from strongbox_messages.session import DATA_KEY
from strongbox_messages.session_header import SessionHeader
from strongbox_messages.text import decode

_TOKEN = re.compile(r"[!-~]+")
_VERSION = re.compile(r"[0-9]{1,18}")
_TIMEOUT = 10  # seconds
_MAX_RESPONSE_BYTES = 1024 * 1024


class Vault:
    """Wraps and unwraps data keys with a transit engine.

    :param address: URL.
    :param token_file: read for each request, as an agent renews it; or an AppRole.
    :param ca_file: CA certificates for Vault; None for the system's.
    :raises SettingsError:
    """

    def __init__(
        self,
        address: str,
        token_file: Path | AppRole,
        ca_file: Path | None = None,
        namespace: str = "",
    ) -> None:
        self._address, self._login = address.rstrip("/"), token_file
        # The last token used, and its expiry if Vault reported one.
        self._last_token, self._token_expiry = "", inf
        self._namespace = namespace
        # Use the environment's proxy only with HTTPS, which hides the content from it.
        proxies = request.ProxyHandler(None if address.startswith("https:") else {})
        self._opener = request.build_opener(
            request.HTTPSHandler(context=_tls_context(ca_file)), proxies, _NoRedirects()
        )

    def new_key(self, key_id: str, domain: str, topic: str) -> DataKey:
        key = os.urandom(DATA_KEY)
        body = {"plaintext": _text(key), "associated_data": _context(domain, topic)}
        what = _describe_request("encrypt", key_id)
        reply = self._call_transit("encrypt", key_id, body)
        prefix, _, rest = str(reply.get("ciphertext", "")).partition(":v")
        version, _, wrapped = rest.partition(":")
        if prefix != "vault" or not version.isdecimal():
            raise _unexpected_response_error(what)
        return DataKey(key, version, _binary(wrapped, what))

    def unwrap(self, header: SessionHeader) -> bytes:
        what = _describe_request("decrypt", header.key_id)
        if not _VERSION.fullmatch(header.key_version):
            raise _damaged_key_error(what)
        body = {
            "ciphertext": f"vault:v{header.key_version}:{_text(header.wrapped)}",
            "associated_data": _context(header.domain, header.topic),
        }
        plaintext = self._call_transit("decrypt", header.key_id, body).get("plaintext")
        if not isinstance(plaintext, str):
            raise _unexpected_response_error(what)
        return _binary(plaintext, what)

    def _call_transit(self, action: str, key_id: str, body: Mapping[str, str]) -> dict[str, Any]:
        what = _describe_request(action, key_id)
        token = self._token(what)
        # An agent may have renewed the token.
        if token != self._last_token or monotonic() >= self._token_expiry:
            self._is_alive(token, what)
        mount, _, name = key_id.rpartition("/")
        path = f"{quote(mount)}/{action}/{quote(name)}"
        status, reply = self._send(path, token, what, body)
        if status == 403 and isinstance(self._login, AppRole) and not self._is_alive(token, what):
            token = self._log_in(self._login, what)
            status, reply = self._send(path, token, what, body)
        if status == 403 and "errors" in reply:
            raise self._denial(token, what)
        if status != 200:
            raise _refusal(status, reply, what)
        data = reply.get("data")
        if not isinstance(data, dict):
            raise _unexpected_response_error(what)
        return data

    def _log_in(self, role: AppRole, what: str) -> str:
        role.token = ""
        secret_id = role.read_secret_id(what)
        body = {"role_id": role.role_id, "secret_id": secret_id}
        status, reply = self._send(role.login_path, "", what, body, role.has_own_namespace)
        if status in (400, 403, 404) and "errors" in reply:
            raise role.refusal(secret_id, status, what)
        if status != 200:
            raise _refusal(status, reply, what)
        auth = reply.get("auth")
        token = auth.get("client_token") if isinstance(auth, dict) else None
        if not isinstance(token, str) or not _TOKEN.fullmatch(token):
            raise _unexpected_response_error(what)
        role.token = token
        return token

    def _token(self, what: str) -> str:
        if isinstance(self._login, AppRole):
            return self._login.token or self._log_in(self._login, what)
        try:
            token = secret_file.read(self._login, "Vault token").strip()
        except SettingsError as error:
            raise UnavailableError(str(error)) from None
        if not _TOKEN.fullmatch(token):
            raise UnavailableError(
                f"Vault token {self._login} is empty or malformed: the file must hold one "
                "line with the token"
            )
        return token

    def _denial(self, token: str, what: str) -> KeyProviderError:
        """Return the error for an HTTP 403, after finding out whether the token has expired."""
        if isinstance(self._login, AppRole) or self._is_alive(token, what):
            return DeniedError(
                f"{what}: Vault denies access: there is no such key, or the token's policy lacks "
                "this path"
            )
        if monotonic() >= self._token_expiry:
            return UnavailableError(
                f"{what}: the Vault token has expired: renew strongbox.vault.token.file"
            )
        return DeniedError(
            f"{what}: Vault denies access: the token in strongbox.vault.token.file is wrong or "
            "was revoked, or its policy lacks this path"
        )

    def _is_alive(self, token: str, what: str) -> bool:
        """Vault reports a token's expiry only while it is valid and may look itself up."""
        end = self._look_up_expiry(token, what)
        if end or token != self._last_token:
            self._last_token, self._token_expiry = token, end or inf
        return end is not None

    def _look_up_expiry(self, token: str, what: str) -> float | None:
        """Return a token's expiry, or None if Vault refuses the lookup.

        :raises UnavailableError:
        """
        sent_at = monotonic()
        status, reply = self._send("auth/token/lookup-self", token, what)
        if _is_outage(status):
            raise _refusal(status, reply, what)
        try:
            data = reply["data"]
            # Just after its expiry, a token's lookup still returns partial data. Vault reports
            # whole seconds, which can be more than the token has left.
            return sent_at + data["ttl"] - 1 if data.get("creation_ttl") else inf
        except AttributeError, KeyError, TypeError:
            return None

    def _send(
        self,
        path: str,
        token: str,
        what: str,
        body: Mapping[str, str] | None = None,
        from_root: bool = False,
    ) -> tuple[int, dict[str, Any]]:
        """Return a response's status and content; no content if it is not from Vault.

        :param from_root: whether the path includes the namespace.
        :raises UnavailableError: when there is no response.
        """
        headers = {"X-Vault-Request": "true", "Content-Type": "application/json"}
        if token:
            headers["X-Vault-Token"] = token
        if self._namespace and not from_root:
            headers["X-Vault-Namespace"] = self._namespace
        data = json.dumps(body).encode() if body else None
        http_request = request.Request(f"{self._address}/v1/{path}", data, headers)
        try:
            try:
                response = self._opener.open(http_request, timeout=_TIMEOUT)
            except HTTPError as error:
                response = error
            with response:
                content = response.read(_MAX_RESPONSE_BYTES)
        except (HTTPException, OSError, ValueError) as error:
            cause = error.reason if isinstance(error, URLError) else error
            check = "the network and strongbox.vault.address"
            if isinstance(cause, ssl.SSLCertVerificationError):
                check = "strongbox.vault.ca.file"
            raise UnavailableError(
                f"{what}: no answer ({type(cause).__name__}): check {check}"
            ) from None
        try:
            reply = json.loads(content)
        except ValueError:
            reply = None
        return response.status, reply if isinstance(reply, dict) else {}


def _tls_context(ca_file: Path | None) -> ssl.SSLContext:
    """
    :param ca_file: None for the system's.
    :raises SettingsError:
    """
    pem = None
    try:
        if ca_file:
            text = decode(ca_file.read_bytes(), "replace")
            # Add a line feed, as empty data would select the system's CAs.
            pem = text.encode("ascii", "replace").decode() + "\n"
        tls = ssl.create_default_context(cadata=pem)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        why = "contains no PEM certificates" if isinstance(error, ssl.SSLError) else why
        raise SettingsError(
            f"strongbox.vault.ca.file = {ca_file}: {why}: name a readable PEM file with the CA of "
            "Vault's TLS certificate"
        ) from None
    # From Python 3.13 on, it would reject CAs that Vault's other clients accept.
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return tls


class _NoRedirects(request.HTTPRedirectHandler):
    """The token goes to the address in the settings and nowhere else."""

    def redirect_request(self, *_: object) -> None:
        return None


def _is_outage(status: int) -> bool:
    return status == 429 or status >= 500


def _refusal(status: int, reply: Mapping[str, Any], what: str) -> KeyProviderError:
    """Classify an error response by its status and the message of Vault or its transit engine."""
    texts = str(reply.get("errors", ""))
    if "Vault is sealed" in texts:
        return UnavailableError(f"{what}: Vault is sealed: unseal it")
    if "node not active" in texts:
        return UnavailableError(
            f"{what}: this Vault node is a standby, and there is no active node: start one"
        )
    if _is_outage(status):
        return UnavailableError(f"{what}: Vault is temporarily unavailable (HTTP {status})")
    if 300 <= status < 400:
        return UnavailableError(
            f"{what}: Vault answered with a redirect (HTTP {status}), which is not followed: set "
            "strongbox.vault.address to the active node or a load balancer"
        )
    if not texts:
        return _unexpected_response_error(what)
    if status == 404:
        return DeniedError(
            f"{what}: Vault has no such mount: correct strongbox.keys.TOPIC or "
            "strongbox.vault.namespace"
        )
    if "encryption key not found" in texts or "version is too new" in texts:
        return DeniedError(
            f"{what}: Vault does not know the key or this version of it: correct "
            "strongbox.keys.TOPIC, strongbox.vault.address or strongbox.vault.namespace"
        )
    if "soft-deleted" in texts:
        return DisabledError(f"{what}: the key is soft-deleted: restore it in Vault")
    if "(too old)" in texts:
        return DisabledError(
            f"{what}: this key version is disabled: to read the record, lower the key's "
            "min_decryption_version in Vault"
        )
    if "invalid ciphertext" in texts or "message authentication failed" in texts:
        return _damaged_key_error(what)
    return DeniedError(
        f"{what}: Vault refuses the request: the key must be of type aes256-gcm96, with "
        "derived=false"
    )


def _context(domain: str, topic: str) -> str:
    return _text(f"{domain}/{topic}".encode())


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _describe_request(action: str, key_id: str) -> str:
    return f"{action} with Vault key {key_id}"


def _binary(text: str, what: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        raise _unexpected_response_error(what) from None


def _damaged_key_error(what: str) -> DamagedError:
    return DamagedError(
        f"{what}: the record's data key is damaged, or was wrapped for another key, domain or topic"
    )


def _unexpected_response_error(what: str) -> UnavailableError:
    return UnavailableError(
        f"{what}: the response is not from Vault: check strongbox.vault.address"
    )
