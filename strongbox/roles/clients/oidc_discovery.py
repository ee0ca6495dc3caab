"""Finds an identity provider's endpoints for user logins, and what to send to them.

Runs on applications' machines too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from strongbox.roles.clients.standalone.oauth import (
    NO_AUDIENCE,
    ClientSetupError,
    call_oidc_provider,
)

# Entra ID and AD FS publish their discovery document above this part of the token endpoint.
_MICROSOFT = re.compile(r"/oauth2(/v2\.0)?/token/?$")


def fetch_discovery_document(issuer: str, tokens: str, ca_file: str) -> dict[str, Any]:
    """Return the provider's OIDC discovery document, preferring one that names the configured token
    endpoint.

    The issuer URL in access tokens does not always lead to the right document: AD FS serves nothing
    at that URL, and the issuer of Entra's v1 tokens leads to the v1 endpoints, which ignore scopes.
    """
    base_urls = [issuer] if issuer.startswith("https://") else []
    if _MICROSOFT.search(tokens):
        base_urls.append(_MICROSOFT.sub(lambda found: found[1] or "", tokens))
    documents, problems = [], []
    for base_url in base_urls:
        url = f"{base_url.rstrip('/')}/.well-known/openid-configuration"
        try:
            document = call_oidc_provider(url, ca_file)
        except ClientSetupError as problem:
            problems.append(ClientSetupError(f"{url}: {problem.args[0]}", problem.args[1]))
            continue
        if str(document.get("token_endpoint")).rstrip("/") == tokens.rstrip("/"):
            return document
        documents.append(document)
    if documents:
        return documents[0]
    if problems:
        raise problems[0]
    raise ClientSetupError(
        f"cannot locate the OIDC discovery document: the issuer {issuer} is not an https:// URL, "
        f"and the token endpoint {tokens} is not one of Entra ID or AD FS",
        "ask the cluster's operator to check `issuer` and `tokens` of the listener's provider",
    )


def require_response_field(answer: Mapping[str, Any], name: str, what: str) -> str:
    """Return a field of the provider's answer, or raise `ClientSetupError`.

    :param what: the kind of answer, for the message.
    """
    if not answer.get(name):
        raise ClientSetupError(
            f"the provider's {what} has no {name}", "ask the identity provider's administrator"
        )
    return str(answer[name])


def build_login_parameters(
    document: Mapping[str, Any], issuer: str, audience: str, scope: str
) -> dict[str, str]:
    """Return the OAuth parameters that request an access token for the brokers, and a refresh
    token.
    """
    endpoint = _MICROSOFT.search(str(document.get("token_endpoint")))
    scopes = ["openid", *scope.split()]
    # Elsewhere this scope may be refused, or outlive the user's session, so it must be declared.
    if endpoint and endpoint[1]:
        scopes.append("offline_access")
    parameters = {"scope": " ".join(dict.fromkeys(scopes))}
    # Entra's v1 endpoints and AD FS select the audience by `resource`. Cognito has the same path.
    is_microsoft = re.search(r"^https://sts\.windows\.net/|/adfs(/|$)", issuer) or (
        {"tenant_region_scope", "access_token_issuer"} & document.keys()
    )
    if endpoint and not endpoint[1] and is_microsoft and audience != NO_AUDIENCE:
        parameters["resource"] = audience
    return parameters
