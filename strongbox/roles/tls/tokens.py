"""Tokens of a company's provider, as whoever comes in with one gets and shows them.

Runs on applications' machines too, see `roles.common.programs`: Python's standard library only.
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

from strongbox.roles.common.frames import AUTHENTICATE, Ask, FrameError
from strongbox.roles.common.peer import PARTIAL_CHAIN
from strongbox.roles.common.scram import REFUSED, log_in_by

MECHANISM = "OAUTHBEARER"
_PROVIDER_S = 20
# OpenSSL's verification errors.
_WRONG_TIME, _WRONG_NAME, _UNKNOWN_CA = (9, 10), (62, 64), (2, 7, 18, 19, 20, 21)
NO_AUDIENCE = "(none)"
# What the files of a bundle say of them.
TOLD = "# Tokens: of {issuer}, for {audience}, with {claim} = {values}"
_TOLD = re.compile(r"^# Tokens: of (\S+), for (\S+), with (\S+) = (.+?)\r?$", re.MULTILINE)


class Problem(Exception):
    """What is wrong, and what to do."""


class Refused(Problem):
    """The provider said no; ``code`` is its word for why."""

    def __init__(self, code: str, what: str) -> None:
        super().__init__(what, "ask the identity provider's administrator")
        self.code = code


def log_in_with(ask: Ask, token: str) -> None:
    """
    :raises OSError, FrameError: when the broker does not take the token (RFC 7628).
    """
    log_in_by(ask, MECHANISM)
    if why := AUTHENTICATE(ask, f"n,,\1auth=Bearer {token}\1\1")["login"]:
        raise FrameError(why.decode(errors="replace"), REFUSED)


def ask_provider(
    url: str, authorities: str, form: Mapping[str, str] | None = None, login: str = ""
) -> dict[str, Any]:
    """
    :param authorities: file with those that sign for its TLS, if not this machine's.
    :param form: what it is sent, if there is anything.
    :param login: a client's id and secret, with a colon between them.
    """
    request = Request(url, urlencode(form).encode() if form else None)
    request.add_header("Accept", "application/json")
    if login:
        encoded = base64.b64encode(login.encode()).decode()
        # For whoever is asked, and nobody whom that names in its place.
        request.add_unredirected_header("Authorization", f"Basic {encoded}")
    try:
        with urlopen(request, timeout=_PROVIDER_S, context=_provider_tls(authorities)) as answer:
            return _json_object(answer.read())
    except HTTPError as error:
        try:
            said = json.load(error)
            code, text = str(said["error"]), str(said.get("error_description") or said["error"])
        except (ValueError, KeyError, TypeError):
            code, text = "", f"it answers {error.code} {error.reason}"
        raise Refused(code, text.splitlines()[0][:200]) from None
    except OSError as error:
        why = error.reason if isinstance(error, URLError) else error
        if isinstance(why, ssl.SSLCertVerificationError):
            raise _untrusted(why, authorities) from None
        raise Problem(
            f"the identity provider cannot be reached: {getattr(why, 'strerror', None) or why}",
            f"check that {urlsplit(url).netloc} is up, and that DNS and the firewalls let this "
            "machine reach it",
        ) from None
    except (ValueError, HTTPException):
        raise Problem(
            f"{urlsplit(url).netloc} does not answer like an OIDC provider",
            "check the provider's URL (sasl.oauthbearer.token.endpoint.url in the properties)",
        ) from None


def _json_object(data: str | bytes) -> dict[str, Any]:
    found = json.loads(data)
    if not isinstance(found, dict):
        raise ValueError("not a JSON object")
    return found


def _provider_tls(ca_file: str) -> ssl.SSLContext:
    """Verify the provider as Java does, on every Python. By default 3.13 refuses a CA without
    keyUsage, and older ones a trusted CA that is not a root."""
    try:
        made = ssl.create_default_context(cafile=ca_file or None)
    except OSError:
        what = f"{ca_file} is missing or has no PEM certificate"
        raise Problem(what, "ask for a new bundle (`strongbox client --renew`)") from None
    made.verify_flags = (made.verify_flags | PARTIAL_CHAIN) & ~ssl.VERIFY_X509_STRICT
    return made


def _untrusted(error: ssl.SSLCertVerificationError, ca_file: str) -> Problem:
    if error.verify_code in _UNKNOWN_CA:
        truststore = ca_file or "this machine's truststore"
        what = f"its certificate is not signed by a CA in {truststore}"
        return Problem(what, "add its CA to `ca_file` of the listener's provider")
    remedy = "ask the identity provider's administrator"
    if error.verify_code in _WRONG_TIME:
        remedy = f"set the clock if it is wrong, or {remedy}"
    elif error.verify_code in _WRONG_NAME:
        remedy = f"use a host name from the certificate in the provider's URLs, or {remedy}"
    return Problem(f"its certificate is refused: {error.verify_message}", remedy)


def claims_of(token: str) -> dict[str, Any]:
    """What a token says."""
    try:
        body = token.split(".")[1]
        return _json_object(base64.urlsafe_b64decode(body + "=="))
    except (IndexError, ValueError):
        what = "the provider issues tokens that are not JWTs, which brokers cannot read"
        raise Problem(
            what, "configure it to issue JWTs, or request a scope for which it does"
        ) from None


def wanted_in(text: str) -> tuple[str, str, str, list[str]] | None:
    """What a bundle's file says of tokens: issuer, audience, claim, and values of that; one that
    begins with an ``@`` is a domain."""
    found = _TOLD.search(text)
    return (found[1], found[2], found[3], found[4].split(" or ")) if found else None
