"""Builds the OAUTHBEARER properties and files of a client bundle for an OIDC listener.

strongbox knows no client secret, except one that the owner has put into a bundle that is renewed.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PureWindowsPath
from typing import ClassVar

from cryptography import x509

from strongbox.engine.bundler import bundle_program
from strongbox.operator_io.secret_source import Secret
from strongbox.pki import keystores
from strongbox.roles.clients.application_token_rules import Proof, may_lack_sub_claim
from strongbox.roles.clients.standalone.oauth import MECHANISM, NO_AUDIENCE, TOKEN_NOTE
from strongbox.roles.clients.standalone.token_claims import PROOF_NOTE, SCOPE_NOTE, SUBJECT_CLAIM

# The bundle's files with the CAs of the provider's TLS certificate, and with the users' login
# script.
PROVIDER, LOGIN = "provider.pem", "login.py"
SECRET, CLIENT = "YOUR-SECRET", "YOUR-CLIENT-ID"
_KAFKA = "org.apache.kafka.common.security.oauthbearer"
# Claims that hold the OAuth client ID.
_IDS = {"azp", "appid", "cid", "client_id"}
_OWN = ("id", "secret")


def escape_jaas_value(text: str) -> str:
    """Escape a value for use between double quotes in `sasl.jaas.config`."""
    return text.replace("\\", r"\\").replace('"', r"\"")


@dataclass(frozen=True)
class OAuthClientConfig:
    """The OIDC settings for the bundle of one application, or of all users in an e-mail domain.

    :param endpoint: the provider's token endpoint.
    :param claim: the claim that identifies the token's owner.
    :param values: the values that the claim may have; a domain begins with an ``@``.
    :param person_client: the OIDC client through which users log in; empty for an application.
    :param provider_cas: the CAs of the provider's TLS certificate, unless it is publicly trusted.
    :param client, secret: the application's client ID and secret, once they are known.
    :param proof: the claims by which brokers recognize an application's own token.
    :param required_scope: the scopes that brokers require, in place of an audience.
    :param subject_claim: the claim that librdkafka reads in place of `sub`, if the owner set one.
    """

    issuer: str
    endpoint: str
    audience: str | None
    claim: str
    values: Sequence[str]
    scope: str = ""
    person_client: str = ""
    provider_cas: Sequence[x509.Certificate] = ()
    client: str = ""
    secret: Secret | None = None
    proof: Proof = field(default_factory=dict)
    required_scope: str = ""
    subject_claim: str = ""

    certificate: ClassVar[bool] = False

    @property
    def _client_id(self) -> str:
        own = self.values[0] if self.claim in _IDS else CLIENT
        return self.person_client or self.client or own

    @property
    def _client_secret(self) -> str:
        return self.secret.reveal() if self.secret else SECRET

    def with_credentials_from(self, settings: Mapping[str, str]) -> OAuthClientConfig | None:
        """Return a copy with the client ID and secret that the owner put into a previous bundle's
        *settings*.

        Returns None if they are placeholders or another application's, or if the bundle is for
        users.

        :param settings: the properties, by librdkafka's names.
        """
        client, secret = (settings.get(f"sasl.oauthbearer.client.{of}", "") for of in _OWN)
        is_other = self.claim in _IDS and client not in self.values
        if self.person_client or is_other or {client, secret} & {"", CLIENT, SECRET}:
            return None
        return replace(self, client=client, secret=Secret(secret))

    def with_previous_subject_claim(self, librdkafka: Mapping[str, str]) -> OAuthClientConfig:
        """Return a config that keeps librdkafka's subject claim property if the previous settings
        had it.
        """
        return replace(self, subject_claim=self.claim) if SUBJECT_CLAIM in librdkafka else self

    @property
    def min_librdkafka_version(self) -> str:
        """The oldest librdkafka that knows all of the bundle's properties."""
        return "2.14" if self._librdkafka_subject_claim else "2.11"

    @property
    def _librdkafka_subject_claim(self) -> str:
        """The subject claim for librdkafka; empty unless it is needed, as older releases reject the
        property.
        """
        needed = may_lack_sub_claim(self.issuer, self.proof, of_user=bool(self.person_client))
        return self.claim if needed else self.subject_claim

    @property
    def next_step_hint(self) -> str:
        """A line that tells the bundle's recipient what to do next."""
        if self.person_client:
            return f"for all users at {self.values[0]}, who log in with its {LOGIN}"
        if self.client:
            return "its OIDC client secret was kept in the properties"
        return (
            f"replace {SECRET} in the properties with the client secret from the identity provider"
        )

    @property
    def notes(self) -> list[str]:
        """The comment lines for the properties files: what brokers expect of a token, and
        instructions.
        """
        display = {"values": " or ".join(self.values), "audience": self.audience or NO_AUDIENCE}
        requirements = [TOKEN_NOTE.format(**vars(self) | display)]
        if self.required_scope:
            requirements.append(SCOPE_NOTE + self.required_scope)
        if self.proof and not self.person_client:
            requirements.append(PROOF_NOTE + json.dumps(dict(self.proof)))
        option = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={self.endpoint}"
        if self.person_client:
            return [*requirements, f"# Run {LOGIN}: clients can use this while you are logged in."]
        empty = SECRET if self._client_id != CLIENT else f"{CLIENT} and {SECRET}"
        put = f"Replace {empty} with your OIDC client's credentials, and keep this file private."
        return [
            *requirements,
            "# This file holds your OIDC client secret: keep it private."
            if self.client
            else f"# {put}",
            f"# Java clients from Kafka 4 on need the JVM option {option}",
        ]

    def java_sasl_properties(self, user: str, place: str) -> dict[str, str]:
        options = {
            "clientId": self._client_id,
            "clientSecret": self._client_secret,
            "scope": self.scope,
        }
        if self.provider_cas:
            options["ssl.truststore.type"] = "PEM"
            options["ssl.truststore.location"] = f"{place}/{PROVIDER}"
        pairs = (f'{name}="{escape_jaas_value(value)}"' for name, value in options.items() if value)
        return {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": MECHANISM,
            "sasl.login.callback.handler.class": f"{_KAFKA}.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": self.endpoint,
            # Not every provider's tokens have `sub`, and brokers require this claim anyway.
            SUBJECT_CLAIM: self.claim,
            "sasl.jaas.config": f"{_KAFKA}.OAuthBearerLoginModule required {' '.join(pairs)};",
        }

    def librdkafka_sasl_properties(self, user: str, place: str) -> dict[str, str]:
        # Windows has its own certificate store. Elsewhere, without "probe", librdkafka looks where
        # its build machine had the CAs.
        system_cas = "" if PureWindowsPath(place).drive else "probe"
        return {
            "security.protocol": "sasl_ssl",
            "sasl.mechanism": MECHANISM,
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.client.id": self._client_id,
            "sasl.oauthbearer.client.secret": self._client_secret,
            "sasl.oauthbearer.scope": self.scope,
            "sasl.oauthbearer.token.endpoint.url": self.endpoint,
            SUBJECT_CLAIM: self._librdkafka_subject_claim,
            "https.ca.location": f"{place}/{PROVIDER}" if self.provider_cas else system_cas,
        }

    def provider_ca_and_login_files(self) -> dict[str, bytes]:
        """Return the files that only OIDC bundles have: the provider's CAs and the login script, if
        needed.
        """
        found = {}
        if self.provider_cas:
            found[PROVIDER] = keystores.encode_pem_certificates(self.provider_cas)
        if self.person_client:
            found[LOGIN] = bundle_program(
                Path(__file__).parent / "standalone/oidc_login.py"
            ).encode()
        return found
