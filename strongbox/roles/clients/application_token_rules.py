"""Rules by which brokers tell an application's own OIDC token from a user's token for the same
client. Pure.

Both tokens have the client's ID in the same claim. The setting ``application_proof`` therefore
lists the claims that mark a token from the client credentials grant. Each has its required value,
in which ``{NAME}`` stands for the token's claim NAME, or None if the claim must be absent.
TokenNames.java enforces the rules on brokers, and `token_claims.py` repeats them for the clients'
diagnostic script, check.py.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import urlsplit

Proof = Mapping[str, str | None]

_CLAIM = r"[A-Za-z0-9._~/:@+-]{1,200}"
_VALUE = re.compile(rf"(?:\{{{_CLAIM}\}}|[!-z|~])+")
# They describe the issuer, the client or the token, so a user's token has the same values.
_SHARED = {
    "iss", "aud", "azp", "appid", "cid", "tid", "acr", "azpacr", "appidacr", "typ", "ver",
    "apptype", "token_use",
}  # fmt: skip
_CLIENT_IDS = {"azp", "client_id"}
# With one of these as `claim`, `applications` lists the accounts themselves and not their clients.
_SUBJECTS = {"sub", "oid"}
# The claims that some provider puts into every user's token, and into no application's.
_OF_USERS = {"sub", "sid", "amr", "uid", "upn"}
# By the issuer's host name, for the providers that document a proof which no tenant can change.
_DOCUMENTED = {
    r"sts\.windows\.net|login\.microsoftonline\.(com|us)": "{oid}",
    r"[a-z0-9.-]+\.auth0\.com": "{CLAIM}@clients",
    r"cognito-idp\.[a-z0-9-]+\.amazonaws\.com": "{client_id}",
}
_PINGONE = re.compile(r"auth\.pingone\.[a-z.]+")


def validate_app_token_claim_rules(proof: Proof, claim: str) -> None:
    """Raise ValueError if the claim rules that identify an application's token
    (``application_proof``) are malformed, or would accept a user's token.

    :param claim: the claim that identifies an application.
    """
    for name, value in proof.items():
        if not re.fullmatch(_CLAIM, name):
            raise ValueError(
                f"application_proof: {name[:80]!r} is not the name of a claim: use the name of a "
                "JWT claim, such as sub (see `strongbox help oidc`)"
            )
        if value is not None and not _VALUE.fullmatch(value):
            raise ValueError(
                f"application_proof: {value[:80]!r} is not a valid value for {name}: write one "
                "word, with {NAME} for the value of another claim, or None for an absent claim"
            )
        if name in (_SHARED | {claim}) - _SUBJECTS or value == f"{{{name}}}":
            raise ValueError(
                f"application_proof: {name} = {value} does not tell an application's token from a "
                "user's: use the value under 'Settings for each provider' in `strongbox help oidc`"
            )


def default_app_claims_for_issuer(issuer: str, claim: str) -> Proof:
    """Return the claims that mark an application's token at a known OIDC provider, recognized by
    its issuer URL.

    They are the default for ``application_proof``; empty for any other provider.
    """
    host = urlsplit(issuer).hostname or ""
    for pattern, subject in _DOCUMENTED.items():
        # A custom claim need not hold the client's ID.
        applies = claim in _CLIENT_IDS if "CLAIM" in subject else claim not in _SUBJECTS
        if applies and re.fullmatch(pattern, host):
            return {"sub": subject.replace("CLAIM", claim)}
    return {}


def can_tell_app_from_user_tokens(proof: Proof, claim: str, person_claim: str) -> bool:
    """Whether brokers can tell every user's token from an application's.

    An absent claim proves that only if users' tokens have it: a misspelt one is absent too.
    """
    if claim in _SUBJECTS or any(proof.values()):
        return True
    return not proof.keys().isdisjoint({*_OF_USERS, person_claim})


def may_lack_sub_claim(issuer: str, proof: Proof, of_user: bool = False) -> bool:
    """Whether tokens may have no `sub`, which Kafka's clients require by default."""
    url = urlsplit(issuer)
    if "sub" in proof:
        return proof["sub"] is None and not of_user
    is_pingone = bool(_PINGONE.fullmatch(url.hostname or ""))
    return (is_pingone and not of_user) or url.path == "/adfs/services/trust"


def render_listener_token_rules(listener: str, proof: Proof, scope: str) -> str:
    """Return the config lines that tell brokers (TokenNames.java) which token claims and scopes a
    listener requires.

    The lines begin with ``LISTENER:proof`` or ``LISTENER:scope``. That is not a listener's name, so
    a broker set up by an earlier release ignores them.

    :param proof: the claims that mark an application's token, as opposed to a user's.
    :param scope: the scopes that every token must have, separated by spaces.
    """
    lines = [f"{listener}:proof {name} {value or ''}" for name, value in sorted(proof.items())]
    lines += [f"{listener}:scope {name}" for name in scope.split()]
    return "".join(f"{line.rstrip()}\n" for line in lines)
