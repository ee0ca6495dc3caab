"""Checks a token's claims as Kafka's clients and the brokers do, to explain a refusal.

Runs on applications' machines too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Mapping
from typing import Any

from strongbox.roles.clients.standalone.oauth import NO_AUDIENCE, ClientSetupError

SUBJECT_CLAIM = "sasl.oauthbearer.sub.claim.name"
# Comments in a bundle's properties, beside `oauth.TOKEN_NOTE`.
PROOF_NOTE, SCOPE_NOTE = "# Proof of an application's token: ", "# Required scopes: "
_SKEW_S = 30  # sasl.oauthbearer.clock.skew.seconds of the brokers
_ASK_OPERATOR = "ask the cluster's operator"
_ASK_ADMINISTRATOR = "ask the identity provider's administrator"


def format_current_utc() -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime())


def check_client_accepts_token(
    claims: Mapping[str, Any], settings: Mapping[str, str], claim: str
) -> None:
    """Raise `ClientSetupError` if a Java or librdkafka client would reject the token before it
    connects.

    :param claim: the claim that identifies the client to brokers.
    """
    subject = settings.get(SUBJECT_CLAIM) or "sub"
    if not (isinstance(claims.get(subject), str) and claims[subject].strip()):
        raise ClientSetupError(
            f"its tokens have no {subject} claim, so the client refuses them",
            f"add {SUBJECT_CLAIM}={claim} to the properties (librdkafka: 2.14 or later)",
        )
    _require_time_claim(claims, "exp")


def _require_time_claim(claims: Mapping[str, Any], name: str) -> float:
    value = claims.get(name)
    if not isinstance(value, (int, float)):
        what = f"its tokens have no {name} claim that is a number, which Kafka requires"
        raise ClientSetupError(what, _ASK_ADMINISTRATOR)
    return value


def check_broker_accepts_token(
    claims: Mapping[str, Any], issuer: str, audience: str, claim: str, values: list[str]
) -> str:
    """Raise `ClientSetupError` if brokers would reject a token's claims; otherwise return a line
    that names the token's owner.

    The arguments after *claims* are the issuer, audience, identifying claim and claim values that
    brokers expect, from `oauth.parse_token_requirements`.
    """
    subject = claims.get(claim)
    if claims.get("iss") != issuer:
        what = f"its tokens have the issuer {claims.get('iss')}, but brokers expect {issuer}"
        raise ClientSetupError(
            what, f"{_ASK_OPERATOR} to check `issuer` of the listener's provider"
        )
    _check_audience(claims.get("aud") or [], audience)
    _check_token_validity_period(claims)
    if isinstance(scope := claims.get("scope"), str) and not scope.strip():
        what = "its tokens have an empty scope claim, which Kafka rejects"
        raise ClientSetupError(what, f"{_ASK_ADMINISTRATOR} to grant the client any scope")
    if not any(_matches_claim_value(subject, value) for value in values):
        what = f"its tokens have {claim} = {subject}, but brokers expect {' or '.join(values)}"
        raise ClientSetupError(
            what, f"{_ASK_OPERATOR} to check `applications` and `people` of the listener"
        )
    return f"a token of {subject}"


def _check_audience(found: object, audience: str) -> None:
    listed = found if isinstance(found, list) else [found]
    has = f"the audience {', '.join(map(str, listed))}" if found else "no audience"
    if audience == NO_AUDIENCE:
        if found:
            what = f"its tokens have {has}, but brokers expect tokens without an audience"
            raise ClientSetupError(
                what, f"{_ASK_OPERATOR} to check `audience` of the listener's provider"
            )
    elif audience not in listed:
        what = f"its tokens have {has}, but brokers expect the audience {audience}"
        raise ClientSetupError(
            what, f"{_ASK_ADMINISTRATOR} to add {audience} to `aud`, or request a scope that does"
        )


def _check_token_validity_period(claims: Mapping[str, Any]) -> None:
    remedy = f"set the clock if it is wrong, or {_ASK_ADMINISTRATOR} to check the provider's clock"
    if _require_time_claim(claims, "exp") < time.time():
        raise ClientSetupError(
            f"its token has already expired (this machine's time is {format_current_utc()})", remedy
        )
    _require_time_claim(claims, "iat")
    if "nbf" in claims and _require_time_claim(claims, "nbf") > time.time() + _SKEW_S:
        raise ClientSetupError(
            f"its token is not valid yet (this machine's time is {format_current_utc()})", remedy
        )


def _matches_claim_value(claim: object, value: str) -> bool:
    """Return whether a claim equals *value*, or is an e-mail address in it if *value* is an
    ``@domain``.
    """
    if claim == value:
        return True
    address = rf"[a-z0-9][a-z0-9._+'-]{{0,63}}{re.escape(value)}"
    return value[0] == "@" and bool(re.fullmatch(address, str(claim), re.ASCII | re.IGNORECASE))


def check_scopes_and_required_claims(claims: Mapping[str, Any], properties: str) -> None:
    """Raise `ClientSetupError` if a token lacks a scope or claim value that brokers require.

    The requirements are read from the comments in *properties*, the text of a client bundle's file.
    """
    for scope in _read_properties_comment(properties, SCOPE_NOTE).split():
        if scope not in str(claims.get("scope", "")).split():
            what = f"its tokens lack the scope {scope}, which brokers require"
            raise ClientSetupError(what, f"{_ASK_ADMINISTRATOR} to grant it")
    for name, value in _parse_required_claims_comment(properties).items():
        expected = value and re.sub(
            r"\{([^{}]+)\}", lambda at: str(claims.get(at[1], at[0])), value
        )
        if claims.get(name) != expected:
            has = f"{name} = {claims[name]}" if name in claims else f"no {name}"
            raise ClientSetupError(
                f"its tokens have {has}, but brokers expect {expected or 'none'} in an "
                "application's token",
                f"{_ASK_OPERATOR} to check `application_proof` of the listener's provider",
            )


def _parse_required_claims_comment(properties: str) -> dict[str, str | None]:
    return dict(json.loads(_read_properties_comment(properties, PROOF_NOTE) or "{}"))


def _read_properties_comment(properties: str, note: str) -> str:
    """Return the text after the comment prefix *note* in a bundle's properties; "" if there is
    none.
    """
    found = re.search(f"(?m)^{re.escape(note)}(.*)", properties)
    return found[1].strip() if found else ""
