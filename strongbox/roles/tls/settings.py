"""Settings of the tls role: the authorities' place and passphrase, lifetimes, kinds of stores."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated, ClassVar, Literal, Self

from pydantic import AfterValidator, AliasChoices, BeforeValidator, Field, model_validator

from strongbox.roles.common.secret_source import Source, command_words
from strongbox.roles.common.settings import Hostname, RoleSettings, Settings, disagreements
from strongbox.roles.custody.vault.settings import ADDRESS
from strongbox.roles.tls.keys import KeyType
from strongbox.roles.tls.leaf import COMMON_NAME_LIMIT, AuthorityName
from strongbox.roles.tls.passphrase import DEFAULT_VARIABLE
from strongbox.roles.tls.stores import StoreType

LONGEST_LEAF = 825  # days
LONGEST_AUTHORITY = 7305  # days, twenty years

_WEAK_KEYS = {
    "rsa-1024": "1024-bit RSA can be broken",
    "rsa-2048": "2048-bit RSA has about 112 bits of strength and is being phased out after 2030",
    "rsa-4096": "4096-bit RSA makes each handshake several times slower for little gain",
    "ed25519": "not every Java client and certificate verifier accepts Ed25519",
}
_OLD_STORES = {"jks": "JKS protects keys with a weak, proprietary scheme"}


def _refusing(reasons: Mapping[str, str], choices: type[StrEnum]) -> BeforeValidator:
    """Says why a value that others accept is none of the choices here."""

    def check(value: object) -> object:
        text = str(value).lower()
        if text in reasons:
            use = " or ".join(repr(str(choice)) for choice in choices)
            raise ValueError(f"{text} is refused: {reasons[text]}; use {use}")
        return value

    return BeforeValidator(check)


def _leaf_days(value: int) -> int:
    if value > LONGEST_LEAF:
        raise ValueError(
            f"{value} days is refused: a stolen key stays useful that long, as brokers do not ask "
            f"whether a certificate was revoked; at most {LONGEST_LEAF}, renewal is automatic"
        )
    return value


def _renew_fraction(value: float) -> float:
    if not 0.05 <= value <= 0.8:
        raise ValueError(
            "must be from 0.05 to 0.8: below, a late run meets expired certificates; above, "
            "certificates are replaced almost as soon as they are made"
        )
    return value


def _not_empty(value: str | None) -> str | None:
    if value is not None and not value.strip():
        raise ValueError("is empty")
    return value


def _variable(value: str | None) -> str | None:
    if value is not None and not value.replace("_", "a").isalnum():
        raise ValueError("is not the name of an environment variable")
    return value


class ExternalSigner(Settings):
    """Who signs for an authority outside in the same run: a command, or Vault's PKI."""

    command: Annotated[tuple[str, ...], BeforeValidator(command_words)] = ()
    timeout_s: int = Field(default=300, ge=1, le=3600)
    vault: str = ""
    address: str = ""
    ca_file: str = ""
    token_file: str = "~/.vault-token"  # noqa: S105
    role_id: str = ""
    secret_id_file: str = ""
    approle: str = "auth/approle"

    @model_validator(mode="after")
    def _fits(self) -> Self:
        if bool(self.command) == bool(self.vault):
            raise ValueError("set either 'command' or 'vault'")
        if self.vault and not re.fullmatch(r"([\w.-]+/)+sign/[\w.-]+", self.vault, re.ASCII):
            raise ValueError("'vault' must be MOUNT/sign/ROLE, such as pki/sign/kafka")
        if self.vault and not ADDRESS.fullmatch(self.address):
            raise ValueError("'address' must be https://HOST:PORT, without a path")
        if bool(self.role_id) != bool(self.secret_id_file):
            raise ValueError("set both 'role_id' and 'secret_id_file', or none")
        return self


class TlsSettings(RoleSettings):
    prefix: ClassVar[str] = "tls"

    authority_dir: Annotated[str, AfterValidator(_not_empty)] = Field(
        validation_alias=AliasChoices("ca_dir", "authority_dir"),
        default="ca",
        description="Folder on the operator's machine that holds the authorities: one subfolder "
        "for each cluster with certificates and encrypted keys. Safe to commit.",
    )
    passphrase_file: Annotated[str | None, AfterValidator(_not_empty)] = Field(
        default=None,
        description="File on the operator's machine with the passphrase of the authorities' keys; "
        "only its owner may read it. Exclusive with the other two sources.",
    )
    passphrase_command: Annotated[tuple[str, ...] | None, BeforeValidator(command_words)] = Field(
        default=None,
        description="Command on the operator's machine that prints that passphrase, as a list of "
        "words or as text that is split like a shell would; no shell runs it. Example: "
        "pass show kafka/ca",
    )
    passphrase_env: Annotated[str | None, AfterValidator(_variable)] = Field(
        default=None,
        description="Environment variable with that passphrase; it is removed from the environment "
        f"once settings are read. {DEFAULT_VARIABLE} when no source is set.",
    )
    key_type: Annotated[KeyType, _refusing(_WEAK_KEYS, KeyType)] = Field(
        default=KeyType.EC_P256,
        strict=False,
        description="Type of new keys: ec-p256 (fast handshakes) or rsa-3072.",
    )
    authority_days: int = Field(
        validation_alias=AliasChoices("ca_days", "authority_days"),
        default=3650,
        ge=2,
        le=LONGEST_AUTHORITY,
        description="Days that a new authority lasts.",
    )
    leaf_days: Annotated[int, AfterValidator(_leaf_days)] = Field(
        default=365,
        ge=1,
        description=f"Days that a new certificate of a host or client lasts, 1 to {LONGEST_LEAF}. "
        "A change applies from the next renewal on.",
    )
    renew_fraction: Annotated[float, AfterValidator(_renew_fraction)] = Field(
        default=1 / 3,
        description="A certificate is renewed once less than this part of its lifetime is left.",
    )
    store_type: Annotated[StoreType, _refusing(_OLD_STORES, StoreType)] = Field(
        default=StoreType.PEM,
        strict=False,
        description="Kind of key and trust stores on the hosts: pem (no password that could leak) "
        "or pkcs12 (random password for each host).",
    )
    client_issuer: Literal["own", "external"] = Field(
        default="own",
        description="Who signs the certificates that brokers show to applications: the cluster's "
        "own authority `clients`, or one outside: see `strongbox help external-ca`. All other "
        "certificates give rights, so they are always our own.",
    )
    external_signer: ExternalSigner | None = Field(
        default=None,
        description="Who signs for the authority outside in the same run, with "
        "tls_client_issuer set to external: a `command`, such as "
        '{"command": "/etc/kafka-strongbox/sign"}, or `vault` with its address. Without it, '
        "requests and answers are carried by hand: see `strongbox help external-ca`.",
    )
    extra_names: tuple[Hostname, ...] = Field(
        default=(),
        strict=False,
        description="More DNS names for the certificate of the CLIENT listener, such as that of a "
        "load balancer.",
    )

    @model_validator(mode="after")
    def _agree(self) -> Self:
        sources = [
            f"tls_{field}"
            for field in ("passphrase_file", "passphrase_command", "passphrase_env")
            if getattr(self, field) is not None
        ]
        if len(sources) > 1:
            raise ValueError(f"{' and '.join(sources)} are set: the passphrase has one source")
        if self.leaf_days > self.authority_days:
            raise ValueError(
                f"tls_leaf_days ({self.leaf_days}) is longer than tls_ca_days "
                f"({self.authority_days}): a certificate cannot outlive its authority"
            )
        return self

    def signed_outside(self, authority: AuthorityName) -> bool:
        """Whether hosts get their certificates of that authority from outside."""
        return authority is AuthorityName.CLIENTS and self.client_issuer == "external"

    @property
    def passphrase_source(self) -> Source:
        file, command = self.passphrase_file or "", self.passphrase_command or ()
        variable = "" if file or command else self.passphrase_env or DEFAULT_VARIABLE
        return Source(file, command, variable)


# One machine signs for the whole cluster, so its hosts must agree on these.
_CLUSTER_WIDE = (
    "authority_dir",
    "passphrase_source",
    "authority_days",
    "client_issuer",
    "external_signer",
)


def problems(hosts: Mapping[str, TlsSettings], hostnames: Mapping[str, str]) -> list[str]:
    """What cannot work across hosts; *hostnames* gives the name in each host's certificates."""
    found = []
    for field, who in disagreements(hosts, _CLUSTER_WIDE).items():
        key = "tls_passphrase_*" if field == "passphrase_source" else TlsSettings.current_key(field)
        found.append(
            f"{key} differs between {who}: set it once for the whole cluster, in group_data/all.py"
        )
    found += [
        f"{host}: host name {hostnames[host]!r} is longer than {COMMON_NAME_LIMIT} characters, "
        "the most that a certificate's subject can hold"
        for host in hosts
        if len(hostnames.get(host, "")) > COMMON_NAME_LIMIT
    ]
    return found
