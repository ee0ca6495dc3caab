"""An HTTPS client for Vault and OpenBao. Standard library only, because hosts run it too.

Vault's own error text is never passed on, because it may quote the request.
"""

from __future__ import annotations

import json
import re
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from threading import RLock
from typing import Any

from strongbox.custody import backend_support
from strongbox.custody.https import send_http_request
from strongbox.custody.protocol import CustodyAway, CustodyError, LoginRefused

ATTEMPTS, WAIT_S = 3, 0.5  # callers that can wait longer retry
_RENEW_S = 300
_TOKEN = re.compile(r"[!-~]+")
# A standby node that lags behind the active one responds with 412.
_TEMPORARY_STATUSES = {412, 429, 472, 473}


class VaultError(Exception):
    """Vault refused a request, and retrying will not help.

    :ivar text: Vault's error text. It is only searched, never shown.
    """

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"HTTP {status}")
        self.status, self.text = status, text


class VaultInternalError(CustodyAway):
    """Vault responded with HTTP 500, which can mean a temporary failure or a misconfigured engine.

    :ivar text: Vault's error text, as for `VaultError`; empty if the request was a login.
    """

    def __init__(self, text: str) -> None:
        super().__init__("Vault is temporarily unavailable (HTTP 500): run it again later")
        self.text = text


@dataclass(frozen=True)
class AppRoleCredentials:
    """The credentials for a Vault AppRole login.

    :param mount: the path of the auth method, prefixed with any namespace, such as
        ``auth/approle``.
    :param former_mount: the path that the same setting meant in earlier releases, if it differs.
        It is tried when there is no auth method at *mount*, or it refuses the login.
    """

    mount: str
    role_id: str = field(repr=False)
    secret_id: str = field(repr=False)
    former_mount: str = ""


def check_approle_secret_id(text: str, where: str) -> str:
    """Return the text unchanged if it can be an AppRole secret ID: one printable line.

    :raises CustodyError: for anything else, such as the output of `vault` without ``-field``.
    """
    # Vault locks a role out after five wrong secret IDs, so JSON output is not sent either.
    if not text or not text.isprintable() or text[0] + text[-1] in ("{}", '""'):
        raise CustodyError(
            f"{where} contains no AppRole secret ID: expected one line, as `vault write -f "
            "-field=secret_id auth/approle/role/…/secret-id` prints it"
        )
    return text


Login = Callable[[], "str | AppRoleCredentials"]  # quoted for hosts with Python 3.9


class VaultClient:
    """Sends requests to Vault or OpenBao, logging in and renewing its token as needed.

    :param address: ``https://HOST:PORT``, or ``http://`` for a server on this machine.
    :param login: returns a token or AppRole credentials. It is called again when the token expires,
        but not after a failed login: create a new `VaultClient` to retry that.
    :param ca: CA certificates in PEM that verify Vault, or empty for the system's trust store.
    :param settings: the prefix of the setting names in error messages.
    """

    def __init__(
        self, address: str, login: Login, ca: str = "", settings: str = "custody_vault_"
    ) -> None:
        self.address, self._settings = address, settings
        self._login, self._ca = login, ca
        self._lock = RLock()
        self._held: str | CustodyError = ""
        self._renewed = 0.0

    def send_request(self, path: str, body: Mapping[str, str] | None = None) -> dict[str, Any]:
        """Send an authenticated request to Vault and return the ``data`` object of the response.

        :param body: the JSON to POST. With None the path is read, or listed if it ends in a slash.
        :raises CustodyAway: if Vault is temporarily unavailable.
        :raises CustodyError: if the login or the TLS verification fails, or the server is not
            Vault.
        :raises VaultError: if Vault refuses the request.
        """
        token = self._get_token()
        try:
            response = self._send_with_retries(path, body, token)
        except VaultError as refusal:
            if refusal.status != 403 or self._is_token_valid(token):
                raise
            response = self._send_with_retries(path, body, self._get_token(instead_of=token))
        data = response.get("data")
        return data if isinstance(data, dict) else {}

    def _get_token(self, instead_of: str = "") -> str:
        """Return the Vault token, logging in first if there is none or it equals *instead_of*."""
        with self._lock:
            if self._held == instead_of:
                # Cache a failed login: another try may prompt the operator, and Vault locks a role
                # out after a few wrong secrets.
                try:
                    self._held = self._log_in(instead_of)
                except CustodyAway:
                    raise
                except CustodyError as error:
                    self._held = error
                self._renewed = time.monotonic()
            if isinstance(self._held, CustodyError):
                raise self._held
            if time.monotonic() > self._renewed + _RENEW_S:
                self._renewed = time.monotonic()
                # Not every token is renewable, and a token still works if renewal fails.
                with suppress(VaultError, CustodyAway):
                    self._send_with_retries("auth/token/renew-self", {}, self._held)
            return self._held

    def _log_in(self, instead_of: str) -> str:
        credential = self._login()
        token = credential if isinstance(credential, str) else self._log_in_with_approle(credential)
        if not _TOKEN.fullmatch(token):
            raise CustodyError("the Vault token is empty or malformed: log in with `vault login`")
        if token == instead_of:
            raise CustodyError(
                "Vault rejects the token: it has expired, was revoked or lacks permission for "
                "lookup-self: log in with `vault login`"
            )
        return token

    def _log_in_with_approle(self, role: AppRoleCredentials) -> str:
        body = {"role_id": role.role_id, "secret_id": role.secret_id}
        try:
            return str(self._send_with_retries(f"{role.mount}/login", body)["auth"]["client_token"])
        except VaultInternalError:
            raise VaultInternalError("") from None
        except VaultError as refusal:
            if role.former_mount:
                with suppress(LoginRefused):
                    return self._log_in_with_approle(
                        replace(role, mount=role.former_mount, former_mount="")
                    )
            # Vault reports a wrong secret ID like an expired one, and a locked role like a missing
            # mount.
            reason = (
                "its secret ID is wrong, expired or used up: create another, and check the role ID"
            )
            if refusal.status == 403:
                reason = "AppRole is not enabled at that path, or the role is locked out"
            elif "CIDR" in refusal.text:
                reason = "its secret ID is bound to CIDR blocks that exclude this machine"
            raise LoginRefused(
                f"{self.address} refuses the AppRole login at {role.mount}: {reason}. After five "
                "failed logins Vault locks the role out, by default for 15 minutes"
            ) from None
        except (KeyError, TypeError):
            raise CustodyError(
                f"Vault returned no token at {role.mount}: check that AppRole is enabled at that "
                "path"
            ) from None

    def _is_token_valid(self, token: str) -> bool:
        """Return whether Vault accepts a token. HTTP 403 alone can also mean a missing
        permission.
        """
        try:
            self._send_with_retries("auth/token/lookup-self", None, token)
        except VaultError as refusal:
            return refusal.status != 403
        return True

    def _send_with_retries(
        self, path: str, body: Mapping[str, str] | None, token: str = ""
    ) -> dict[str, Any]:
        headers = {"X-Vault-Request": "true", "Content-Type": "application/json"}
        if token:
            headers["X-Vault-Token"] = token
        read_method = "LIST" if path.endswith("/") else "GET"
        method, content = (read_method, None) if body is None else ("POST", json.dumps(body))
        setting = f"{self._settings}address"
        settings = f"{setting} and {self._settings}ca_file"
        url = f"{self.address}/v1/{path}"
        send = partial(
            send_http_request, "Vault", settings, method, url, headers, content, self._tls_context
        )
        for attempt in range(1, ATTEMPTS):
            with suppress(CustodyAway):
                return _parse_response(*send(), setting)
            time.sleep(WAIT_S * attempt)
        return _parse_response(*send(), setting)

    @cached_property
    def _tls_context(self) -> ssl.SSLContext:
        return backend_support.make_key_service_tls_context(self._ca, f"{self._settings}ca_file")


def _parse_response(status: int, content: bytes, setting: str) -> dict[str, Any]:
    """Return the JSON body of a Vault response, or raise the error that its status stands for.

    :param setting: the name of the setting with Vault's address, for error messages.
    """
    body: object = None
    with suppress(ValueError):
        body = json.loads(content or b"{}")
    text = str(body.get("errors", "")) if isinstance(body, dict) else ""
    if "sealed" in text and status == 503:
        raise CustodyAway(
            "Vault is sealed: have it unsealed (`vault operator unseal`), then run it again"
        )
    if status == 307:
        raise CustodyAway(
            f"Vault answered with a redirect (HTTP 307), which is not followed: set {setting} to "
            "the active node or a load balancer"
        )
    if status == 500:
        raise VaultInternalError(text)
    if status in _TEMPORARY_STATUSES or status >= 500:
        raise CustodyAway(f"Vault is temporarily unavailable (HTTP {status}): run it again later")
    if not isinstance(body, dict) or 300 <= status < 400:
        raise CustodyError(
            f"the server that answers is not Vault (HTTP {status}): correct {setting}"
        )
    if status >= 400:
        raise VaultError(status, text)
    return body
