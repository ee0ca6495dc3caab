"""Settings of an OIDC identity provider, and the broker properties derived from them. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar, Self

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from pydantic import AfterValidator, Field, model_validator

from strongbox.engine.settings import HOSTNAME, WEAKER, Settings, refuse_long_name
from strongbox.roles.clients import application_token_rules

MECHANISM = "OAUTHBEARER"
_KAFKA = "org.apache.kafka.common.security.oauthbearer"
# No spaces, quotes or commas.
_URL = re.compile(r"https://[A-Za-z0-9.-]+(:\d{1,5})?(/([A-Za-z0-9._~/:=&?+-]|%[0-9A-Fa-f]{2})*)?")
_WORD = re.compile(r"[A-Za-z0-9._~/:@+-]{1,200}")


def _validate_https_url(value: str) -> str:
    if not _URL.fullmatch(value):
        raise ValueError(
            f"{value[:80]!r} is not an https URL of only letters, digits, %XX and ._~/:=&?+-: "
            "copy it from the identity provider's ISSUER/.well-known/openid-configuration"
        )
    return value


def _validate_issuer(value: str) -> str:
    """Validate an issuer URL. http:// is allowed, as AD FS uses it and brokers only compare it."""
    _validate_https_url(
        f"https://{value.removeprefix('http://')}" if value.startswith("http://") else value
    )
    return value


def _validate_single_word_value(value: str) -> str:
    refuse_long_name(value, 200, "value")
    if not _WORD.fullmatch(value):
        raise ValueError(
            f"{value[:80]!r} is not one word of letters, digits and ._~/:@+-: copy the value from "
            "the identity provider, without spaces or quotes"
        )
    return value


def _validate_scopes(value: str) -> str:
    return " ".join(map(_validate_single_word_value, value.split()))


def _validate_email_domains(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        # The dot keeps users from becoming NAME@operators, NAME@cluster or NAME@metrics.
        if "." not in value or not HOSTNAME.fullmatch(value):
            raise ValueError(
                f"{value[:80]!r} is not an e-mail domain: write the part after the '@' in lower "
                "case, such as example.com"
            )
    return values


Url = Annotated[str, AfterValidator(_validate_https_url)]
Word = Annotated[str, AfterValidator(_validate_single_word_value)]
Domains = Annotated[tuple[str, ...], AfterValidator(_validate_email_domains)]


class OidcProvider(Settings):
    """The OIDC identity provider of a listener."""

    elsewhere: ClassVar[Mapping[str, str]] = {"authorities": "ca_file"}

    issuer: Annotated[str, AfterValidator(_validate_issuer)] = Field(
        json_schema_extra=WEAKER,
        description="Weaker: the listener trusts the tokens of this OIDC issuer, so whoever runs "
        "the identity provider can impersonate each application and user that logs in with them.",
    )
    keys: Url = Field(description="URL of the provider's public keys (`jwks_uri`).")
    tokens: Url = Field(description="URL that issues tokens (`token_endpoint`).")
    audience: Word | None = Field(
        description="Audience (`aud`) that tokens must have. None for a provider whose tokens have "
        "none, such as Cognito: they must then have `scope`."
    )
    claim: Word = Field(
        description="Token claim that identifies an application, such as `azp`, `appid` or "
        "`client_id`."
    )
    application_proof: dict[str, str | None] = Field(
        default={},
        description="Claims that only tokens of the client credentials grant have, such as "
        '`{"sub": "{client_id}"}`. A listener with `applications` needs them, unless `claim` is '
        "`sub` or `oid`. "
        "Default: the documented ones for Entra ID, Auth0 and Cognito. See `strongbox help oidc`.",
    )
    person_claim: Word = Field(
        default="preferred_username",
        description="Token claim with a user's e-mail address. Choose one that every user's token "
        "has, that applications' tokens lack, and that users cannot change.",
    )
    person_client: Word | None = Field(
        default=None,
        description="ID of the public OIDC client (without a secret) through which users log in "
        "from a shell.",
    )
    scope: Annotated[str, AfterValidator(_validate_scopes)] = Field(
        default="",
        description="Scopes to request, if the provider needs them to issue such tokens.",
    )
    person_scope: Annotated[str, AfterValidator(_validate_scopes)] = Field(
        default="",
        description="Scopes that users request beside `openid`, such as `offline_access` for "
        "refresh tokens. Default: `scope`.",
    )
    ca_file: str = Field(
        default="",
        description="File with the CA certificates that verify the provider's TLS certificate, if "
        "it is not from a public CA.",
    )

    @model_validator(mode="after")
    def _validate_audience_and_claims(self) -> Self:
        application_token_rules.validate_app_token_claim_rules(self.application_proof, self.claim)
        if not (self.audience or self.scope):
            raise ValueError(
                "without an 'audience', tokens for any other service would be accepted: set "
                "'audience' to the tokens' `aud` claim or, if they have none, set 'scope' to a "
                "scope that is granted only for Kafka"
            )
        return self

    def __hash__(self) -> int:
        return hash((self.issuer, self.audience))  # application_proof is not hashable

    @property
    def required_app_token_claims(self) -> application_token_rules.Proof:
        """The claims that mark a token as an application's: as declared, or the
        provider's default.
        """
        return self.application_proof or application_token_rules.default_app_claims_for_issuer(
            self.issuer, self.claim
        )

    @property
    def has_application_proof(self) -> bool:
        """Whether no user's token can pass as an application's."""
        return application_token_rules.can_tell_app_from_user_tokens(
            self.required_app_token_claims, self.claim, self.person_claim
        )

    @property
    def required_scope(self) -> str:
        """The scopes that every token must have, in place of an audience."""
        return "" if self.audience else self.scope

    def broker_properties(self, provider_cas: Sequence[x509.Certificate]) -> Mapping[str, str]:
        """Return the broker's OAUTHBEARER properties, without the listener and mechanism prefix.

        :param provider_cas: the CA certificates from the provider's ``ca_file``.
        """
        # Kafka accepts spaces in place of PEM's line breaks.
        pem = " ".join(
            item.public_bytes(Encoding.PEM).decode().replace("\n", " ").strip()
            for item in provider_cas
        )
        truststore_options = (
            f' ssl.truststore.type="PEM" ssl.truststore.certificates="{pem}"' if pem else ""
        )
        prefix = "sasl.oauthbearer."
        # Without an audience, TokenNames.java requires the scopes.
        audience = "expected.audience" if self.audience else "allow.unverified.audience"
        return {
            "sasl.jaas.config": f"{_KAFKA}.OAuthBearerLoginModule required{truststore_options};",
            "sasl.server.callback.handler.class": "strongbox.Tokens",
            "sasl.login.callback.handler.class": "strongbox.Tokens$NoLogin",
            f"{prefix}jwks.endpoint.url": self.keys,
            f"{prefix}expected.issuer": self.issuer,
            f"{prefix}{audience}": self.audience or "true",
            f"{prefix}sub.claim.name": self.claim,
            f"{prefix}clock.skew.seconds": "30",
        }
