"""Asks Vault or OpenBao over HTTPS, with the standard library alone, as hosts run it too.

Vault's own text is never passed on: it may quote the request.
"""

from __future__ import annotations

import json
import re
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from threading import RLock
from typing import Any

from strongbox.roles.custody import checks
from strongbox.roles.custody.https import exchange
from strongbox.roles.custody.protocol import CustodyAway, CustodyError, LoginRefused

ATTEMPTS, WAIT_S = 3, 0.5  # whoever can wait longer asks again
_RENEW_S = 300
_TOKEN = re.compile(r"[!-~]+")
# A standby that lags behind the active server says 412.
_AWAY = {412, 429, 472, 473}


class VaultError(Exception):
    """An answer that asking again does not change.

    :ivar text: Vault's own; for comparisons only.
    """

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"HTTP {status}")
        self.status, self.text = status, text


class VaultInternalError(CustodyAway):
    """HTTP 500, with which Vault reports both passing faults and an engine's misconfiguration.

    :ivar text: Vault's own, as for `VaultError`; empty if the request was a login.
    """

    def __init__(self, text: str) -> None:
        super().__init__("Vault is temporarily unavailable (HTTP 500): run it again later")
        self.text = text


@dataclass(frozen=True)
class AppRole:
    """What a machine logs in with.

    :param mount: of the method, its namespace in front: ``auth/approle``.
    """

    mount: str
    role_id: str = field(repr=False)
    secret_id: str = field(repr=False)


def secret_id(text: str, where: str) -> str:
    """The text as it is.

    :raises CustodyError: for what `vault` prints without ``-field``, and other files.
    """
    if not text or not text.isprintable():
        raise CustodyError(
            f"{where} contains no AppRole secret ID: expected one line, as `vault write -f "
            "-field=secret_id auth/approle/role/…/secret-id` prints it"
        )
    return text


Login = Callable[[], str | AppRole]


class VaultClient:
    """
    :param address: ``https://HOST:PORT``, or ``http://`` for one on this machine.
    :param login: gives a token or what to get one with; asked again when a token has run out, but
        not after it failed: whoever waits for that to change makes another `VaultClient`.
    :param ca: certificates in PEM that Vault's is checked with; empty for the system's.
    :param settings: what the names of those begin with that an error tells to correct.
    """

    def __init__(
        self, address: str, login: Login, ca: str = "", settings: str = "custody_vault_"
    ) -> None:
        self.address, self._settings = address, settings
        self._login, self._ca = login, ca
        self._lock = RLock()
        self._held: str | CustodyError = ""
        self._renewed = 0.0

    def ask(self, path: str, body: Mapping[str, str] | None = None) -> dict[str, Any]:
        """The answer's data.

        :param body: None to only read, or to list a path that ends in a slash.
        :raises CustodyAway: when it cannot be asked now.
        :raises CustodyError: when it cannot be asked at all.
        :raises VaultError: when it was asked.
        """
        token = self._token()
        try:
            answer = self._ask(path, body, token)
        except VaultError as refusal:
            if refusal.status != 403 or self._lives(token):
                raise
            answer = self._ask(path, body, self._token(instead_of=token))
        data = answer.get("data")
        return data if isinstance(data, dict) else {}

    def _token(self, instead_of: str = "") -> str:
        with self._lock:
            if self._held == instead_of:
                # A source that failed is not asked again: it may be a person, and Vault locks
                # roles out after a few wrong secrets.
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
                # Not every token can be renewed, and none needs it to be used.
                with suppress(VaultError, CustodyAway):
                    self._ask("auth/token/renew-self", {}, self._held)
            return self._held

    def _log_in(self, instead_of: str) -> str:
        found = self._login()
        token = found if isinstance(found, str) else self._by_role(found)
        if not _TOKEN.fullmatch(token):
            raise CustodyError("the Vault token is empty or malformed: log in with `vault login`")
        if token == instead_of:
            raise CustodyError(
                "Vault rejects the token: it has expired, was revoked or lacks permission for "
                "lookup-self: log in with `vault login`"
            )
        return token

    def _by_role(self, role: AppRole) -> str:
        body = {"role_id": role.role_id, "secret_id": role.secret_id}
        try:
            return str(self._ask(f"{role.mount}/login", body)["auth"]["client_token"])
        except VaultInternalError:
            raise VaultInternalError("") from None
        except VaultError as refusal:
            # Vault does not tell wrong from expired, nor a locked role from a mount that is none.
            why = (
                "its secret ID is wrong, expired or used up: create another, and check the role ID"
            )
            if refusal.status == 403:
                why = "AppRole is not enabled at that path, or the role is locked out"
            elif "CIDR" in refusal.text:
                why = "its secret ID is bound to CIDR blocks that exclude this machine"
            raise LoginRefused(
                f"{self.address} refuses the AppRole login at {role.mount}: {why}. After five "
                "failed logins Vault locks the role out, by default for 15 minutes"
            ) from None
        except (KeyError, TypeError):
            raise CustodyError(
                f"Vault returned no token at {role.mount}: check that AppRole is enabled at that "
                "path"
            ) from None

    def _lives(self, token: str) -> bool:
        """Whether a token is one; Vault refuses a wrong one as it refuses what one may not do."""
        try:
            self._ask("auth/token/lookup-self", None, token)
        except VaultError as refusal:
            return refusal.status != 403
        return True

    def _ask(self, path: str, body: Mapping[str, str] | None, token: str = "") -> dict[str, Any]:
        headers = {"X-Vault-Request": "true", "Content-Type": "application/json"}
        if token:
            headers["X-Vault-Token"] = token
        read = "LIST" if path.endswith("/") else "GET"
        method, content = (read, None) if body is None else ("POST", json.dumps(body))
        setting = f"{self._settings}address"
        settings = f"{setting} and {self._settings}ca_file"
        url = f"{self.address}/v1/{path}"
        ask = partial(exchange, "Vault", settings, method, url, headers, content, self._tls)
        for attempt in range(1, ATTEMPTS):
            with suppress(CustodyAway):
                return _meaning(*ask(), setting)
            time.sleep(WAIT_S * attempt)
        return _meaning(*ask(), setting)

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        return checks.trusting(self._ca, f"{self._settings}ca_file")


def _meaning(status: int, content: bytes, setting: str) -> dict[str, Any]:
    """:param setting: that has Vault's address."""
    answer: object = None
    with suppress(ValueError):
        answer = json.loads(content or b"{}")
    text = str(answer.get("errors", "")) if isinstance(answer, dict) else ""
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
    if status in _AWAY or status >= 500:
        raise CustodyAway(f"Vault is temporarily unavailable (HTTP {status}): run it again later")
    if not isinstance(answer, dict) or 300 <= status < 400:
        raise CustodyError(
            f"the server that answers is not Vault (HTTP {status}): correct {setting}"
        )
    if status >= 400:
        raise VaultError(status, text)
    return answer
