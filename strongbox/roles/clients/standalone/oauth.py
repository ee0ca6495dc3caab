"""Fetches OAuth tokens from an OIDC provider, decodes them and presents them to a broker.

Runs on applications' machines too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

import base64
import json
import re
import ssl
from collections.abc import Mapping
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode, urlsplit
from urllib.request import Request, urlopen

from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import PARTIAL_CHAIN
from strongbox.protocol.kafka_api import AUTHENTICATE, Transport
from strongbox.protocol.scram import REFUSED, sasl_handshake

MECHANISM = "OAUTHBEARER"
_PROVIDER_S = 20
# OpenSSL's verification errors.
_WRONG_TIME, _WRONG_NAME, _UNKNOWN_CA = (9, 10), (62, 64), (2, 7, 18, 19, 20, 21)
NO_AUDIENCE = "(none)"
# The comment in a bundle's properties that says which tokens brokers accept.
TOKEN_NOTE = "# Tokens: of {issuer}, for {audience}, with {claim} = {values}"  # noqa: S105
_TOKEN_NOTE_PATTERN = re.compile(
    r"^# Tokens: of (\S+), for (\S+), with (\S+) = (.+?)\r?$", re.MULTILINE
)


class ClientSetupError(Exception):
    """A problem with a client's setup or login. Its two arguments are the cause and the remedy."""


class OAuthProviderError(ClientSetupError):
    """An error response from the identity provider. ``code`` is the OAuth error code."""

    def __init__(self, code: str, what: str) -> None:
        super().__init__(what, "ask the identity provider's administrator")
        self.code = code


def authenticate_with_token(ask: Transport, token: str) -> None:
    """Authenticate to a broker with SASL/OAUTHBEARER (RFC 7628).

    :raises OSError, ProtocolError: if the broker rejects the token.
    """
    sasl_handshake(ask, MECHANISM)
    if why := AUTHENTICATE(ask, f"n,,\1auth=Bearer {token}\1\1")["login"]:
        raise ProtocolError(why.decode(errors="replace"), REFUSED)


def call_oidc_provider(
    url: str, authorities: str, form: Mapping[str, str] | None = None, login: str = ""
) -> dict[str, Any]:
    """Send a request to the identity provider and return its JSON response, or raise
    `ClientSetupError`.

    :param authorities: a file with the CAs that verify the provider; empty for the system's.
    :param form: the fields to POST; without any, the request is a GET.
    :param login: ``CLIENT_ID:SECRET``, for HTTP Basic authentication.
    """
    request = Request(url, urlencode(form).encode() if form else None)
    request.add_header("Accept", "application/json")
    if login:
        encoded = base64.b64encode(login.encode()).decode()
        # The credentials must not follow a redirect.
        request.add_unredirected_header("Authorization", f"Basic {encoded}")
    try:
        with urlopen(
            request, timeout=_PROVIDER_S, context=_provider_tls_context(authorities)
        ) as answer:
            return _parse_json_object(answer.read())
    except HTTPError as error:
        try:
            body = json.load(error)
            code, text = str(body["error"]), str(body.get("error_description") or body["error"])
        except (ValueError, KeyError, TypeError):
            code, text = "", f"it answers {error.code} {error.reason}"
        raise OAuthProviderError(code, text.splitlines()[0][:200]) from None
    except OSError as error:
        cause = error.reason if isinstance(error, URLError) else error
        if isinstance(cause, ssl.SSLCertVerificationError):
            raise _explain_certificate_error(cause, authorities) from None
        raise ClientSetupError(
            f"the identity provider cannot be reached: {getattr(cause, 'strerror', None) or cause}",
            f"check that {urlsplit(url).netloc} is up, and that DNS and the firewalls let this "
            "machine reach it",
        ) from None
    except (ValueError, HTTPException):
        raise ClientSetupError(
            f"{urlsplit(url).netloc} does not answer like an OIDC provider",
            "check the provider's URL (sasl.oauthbearer.token.endpoint.url in the properties)",
        ) from None


def _parse_json_object(data: str | bytes) -> dict[str, Any]:
    found = json.loads(data)
    if not isinstance(found, dict):
        raise ValueError("not a JSON object")
    return found


def _provider_tls_context(ca_file: str) -> ssl.SSLContext:
    """Return a TLS context that verifies the provider as Java does, on every Python version.

    By default 3.13 refuses a CA without keyUsage, and older ones a trusted CA that is not a root.
    """
    try:
        context = ssl.create_default_context(cafile=ca_file or None)
    except OSError:
        what = f"{ca_file} is missing or has no PEM certificate"
        raise ClientSetupError(what, "ask for a new bundle (`strongbox clients renew`)") from None
    context.verify_flags = (context.verify_flags | PARTIAL_CHAIN) & ~ssl.VERIFY_X509_STRICT
    return context


def _explain_certificate_error(
    error: ssl.SSLCertVerificationError, ca_file: str
) -> ClientSetupError:
    if error.verify_code in _UNKNOWN_CA:
        truststore = ca_file or "this machine's truststore"
        what = f"its certificate is not signed by a CA in {truststore}"
        return ClientSetupError(what, "add its CA to `ca_file` of the listener's provider")
    remedy = "ask the identity provider's administrator"
    if error.verify_code in _WRONG_TIME:
        remedy = f"set the clock if it is wrong, or {remedy}"
    elif error.verify_code in _WRONG_NAME:
        remedy = f"use a host name from the certificate in the provider's URLs, or {remedy}"
    return ClientSetupError(f"its certificate is refused: {error.verify_message}", remedy)


def decode_jwt_claims(token: str) -> dict[str, Any]:
    """Return the claims of a JWT, without verifying its signature."""
    try:
        body = token.split(".")[1]
        return _parse_json_object(base64.urlsafe_b64decode(body + "=="))
    except (IndexError, ValueError):
        what = "the provider issues tokens that are not JWTs, which brokers cannot read"
        raise ClientSetupError(
            what, "configure it to issue JWTs, or request a scope for which it does"
        ) from None


def parse_token_requirements(text: str) -> tuple[str, str, str, list[str]] | None:
    """Return the issuer, audience, claim and claim values that a bundle's comment says brokers
    expect.

    A value that begins with an ``@`` is an e-mail domain. Returns None if *text* has no such
    comment.
    """
    found = _TOKEN_NOTE_PATTERN.search(text)
    return (found[1], found[2], found[3], found[4].split(" or ")) if found else None
