"""Settings of the tls role: the CA directory and its passphrase, lifetimes, and store types."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path
from typing import Annotated, ClassVar, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from strongbox.custody.vault.connection import VaultConnection
from strongbox.engine.recommendations import Recommended, judge_server
from strongbox.engine.settings import (
    CLIENT_NAME,
    OPERATOR_SUFFIX,
    Hostname,
    RoleSettings,
    Settings,
    find_differing_settings,
)
from strongbox.operator_io.secret_source import SecretSource, parse_command_setting
from strongbox.pki.ca_passphrase import DEFAULT_VARIABLE, find_systemd_credential
from strongbox.pki.certificate_profiles import COMMON_NAME_LIMIT, CaName
from strongbox.pki.key_services.settings import reject_shared_credentials
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from strongbox.pki.keystores import StoreType
from strongbox.pki.private_keys import KeyType

LONGEST_LEAF = 825  # days
LONGEST_CA = 7305  # days, twenty years

_WEAK_KEYS = {
    "rsa-1024": "1024-bit RSA can be broken",
    "rsa-2048": "2048-bit RSA has about 112 bits of strength and is being phased out after 2030",
    "rsa-4096": "4096-bit RSA makes each handshake several times slower for little gain",
    "ed25519": "not every Java client and certificate verifier accepts Ed25519",
}
_OLD_STORES = {"jks": "JKS protects keys with a weak, proprietary scheme"}


def _make_forbidden_value_validator(
    reasons: Mapping[str, str], choices: type[StrEnum]
) -> BeforeValidator:
    """Return a validator that rejects the values in *reasons*, explaining why and listing the valid
    choices.
    """

    def check(value: object) -> object:
        text = str(value).lower()
        if text in reasons:
            use = " or ".join(repr(str(choice)) for choice in choices)
            raise ValueError(f"{text} is refused: {reasons[text]}; use {use}")
        return value

    return BeforeValidator(check)


def _validate_leaf_days(value: int) -> int:
    if value > LONGEST_LEAF:
        raise ValueError(
            f"{value} days is refused, as a stolen certificate works until it is revoked or "
            f"expires: set at most {LONGEST_LEAF}"
        )
    return value


def _validate_renew_fraction(value: float) -> float:
    if not 0.05 <= value <= 0.8:
        raise ValueError(
            "must be from 0.05 to 0.8: with less, certificates may expire before the next run; "
            "with more, they are renewed almost as soon as they are issued"
        )
    return value


def _validate_not_blank(value: str | None) -> str | None:
    if value is not None and not value.strip():
        raise ValueError("is empty: set a path, or remove the setting")
    return value


def _validate_env_var_name(value: str | None) -> str | None:
    if value is not None and not value.replace("_", "a").isalnum():
        raise ValueError("is not the name of an environment variable: use letters, digits and '_'")
    return value


class ExternalSigner(VaultConnection):
    """Settings for having an external CA sign CSRs during a run, through a command or Vault's PKI
    engine.
    """

    command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(),
        description="Command on the operator's machine that reads a CSR and prints the signed "
        "certificate. Set either this or `vault`.",
    )
    timeout_s: int = Field(
        default=300, ge=1, le=3600, description="Timeout in seconds for `command`."
    )
    vault: str = Field(
        default="",
        description="Signing path of the PKI engine in Vault or OpenBao, as MOUNT/sign/ROLE.",
    )

    @model_validator(mode="after")
    def _require_command_or_vault(self) -> Self:
        """Validate that either a command or Vault is selected, with the fields that it needs."""
        if bool(self.command) == bool(self.vault):
            raise ValueError(
                "set either 'command' or 'vault', but not both: a program that signs CSRs, or the "
                "signing path of Vault's PKI engine"
            )
        if self.vault and not re.fullmatch(r"([\w.-]+/)+sign/[\w.-]+", self.vault, re.ASCII):
            raise ValueError("'vault' must be MOUNT/sign/ROLE, such as pki/sign/kafka")
        if self.vault and not self.address:
            raise ValueError("'address' must be https://HOST:PORT, without a path")
        if self.vault or self.role_id or self.secret_id_file:
            self.check_connection()
        return self


def _validate_bundle_location(value: str) -> str:
    if not (re.match(r"/|[A-Za-z]:[\\/]", value) and value.isprintable()):
        raise ValueError(
            f"{value[:80]!r} is not an absolute path: write the bundle's folder on the "
            "application's machine, such as /etc/billing"
        )
    return value


class ClientDelivery(Settings):
    """How a client's bundle reaches its application."""

    command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        description="Command on the operator's machine that stores the files of the folder "
        "$STRONGBOX_BUNDLE, and then exits with 0. It runs without a shell or a terminal.",
    )
    location: Annotated[str, AfterValidator(_validate_bundle_location)] = Field(
        description="Path of the bundle on the client's machine, for the paths in its files."
    )
    timeout_s: int = Field(
        default=300, ge=1, le=3600, description="Timeout in seconds for `command`."
    )
    signing_key_command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(),
        description="For a writer of encrypted messages: command that prints the delivered "
        "writer.pem, so that a renewal keeps that key.",
    )


def _validate_bundle_names(declared: dict[str, ClientDelivery]) -> dict[str, ClientDelivery]:
    pattern = rf"{CLIENT_NAME.pattern}({OPERATOR_SUFFIX}|/(?!CLIENT$)[A-Z][A-Z0-9]*)?"
    for name in declared:
        if not re.fullmatch(pattern, name):
            raise ValueError(
                f"{name[:80]!r} names no bundle: write NAME for the CLIENT listener, NAME/LISTENER "
                f"for another, or NAME{OPERATOR_SUFFIX}, with a NAME of up to 64 characters"
            )
    return declared


_CA_KEY_SERVICE = Recommended(
    rank=42,
    title="Keep the CA keys in an HSM, Vault or AWS KMS",
    why="Otherwise, a copy of the folder and one passphrase make anyone a super user.",
    value={"vault": "kafka-ca", "address": "https://vault.example.com:8200"},
    page="ca-keys",
    judge=lambda service: judge_server(service.address),
    note="Name your service, and a private CA of Vault's certificate as `ca_file`.",
)


class TlsSettings(RoleSettings):
    prefix: ClassVar[str] = "tls"

    ca_dir: Annotated[str, AfterValidator(_validate_not_blank)] = Field(
        default="ca",
        description="Directory on the operator's machine for the certificate authorities (CAs), "
        "with a subdirectory for each cluster. It holds certificates and encrypted private keys, "
        "and can be committed.",
    )
    trust_dir: Annotated[str | None, AfterValidator(_validate_not_blank)] = Field(
        default=None,
        description="Directory for the trust anchor, which lists what tls_ca_dir may hold. Commit "
        "it, and protect it like the inventory. Default: tls_ca_dir with `-trust` appended.",
    )
    passphrase_file: Annotated[str | None, AfterValidator(_validate_not_blank)] = Field(
        default=None,
        description="File on the operator's machine with the passphrase of the CA keys. Only its "
        "owner may have access. Set at most one of the three passphrase sources.",
    )
    passphrase_command: Annotated[
        tuple[str, ...] | None, BeforeValidator(parse_command_setting)
    ] = Field(
        default=None,
        description="Command on the operator's machine that prints the passphrase of the CA keys, "
        "such as `pass show kafka/ca`: a list of words, or a string that is split as in a shell. "
        "It runs without a shell.",
    )
    passphrase_env: Annotated[str | None, AfterValidator(_validate_env_var_name)] = Field(
        default=None,
        description="Environment variable with the passphrase of the CA keys. It is removed from "
        "the environment once the settings are read. Default, if no source is set: "
        f"{DEFAULT_VARIABLE}.",
    )
    ca_key_service: Annotated[KeyServiceSettings | None, _CA_KEY_SERVICE] = Field(
        default=None,
        description="The HSM (PKCS#11), Vault transit engine or AWS KMS region in which new CA "
        "generations get their keys. Default: passphrase-encrypted files in tls_ca_dir. See "
        "`strongbox help ca-keys`.",
    )
    ca_old_key_services: tuple[KeyServiceSettings, ...] = Field(
        default=(),
        strict=False,
        description="Previous values of tls_ca_key_service, needed until the CAs whose keys they "
        "hold are retired.",
    )
    ca_old_key_files: bool = Field(
        default=False,
        description="Whether passphrase-encrypted CA keys are still used although "
        "tls_ca_key_service is set. Needed until those CAs are retired.",
    )
    key_type: Annotated[KeyType, _make_forbidden_value_validator(_WEAK_KEYS, KeyType)] = Field(
        default=KeyType.EC_P256,
        strict=False,
        description="Algorithm of new keys: ECDSA P-256, which has faster handshakes, or RSA with "
        "3072 bits.",
    )
    ca_days: int = Field(
        default=3650,
        ge=2,
        le=LONGEST_CA,
        description="Validity of a new CA certificate, in days.",
    )
    leaf_days: Annotated[int, AfterValidator(_validate_leaf_days)] = Field(
        default=365,
        ge=1,
        description=f"Validity of a new host or client certificate, 1 to {LONGEST_LEAF} days. A "
        "change applies from the next renewal.",
    )
    renew_fraction: Annotated[float, AfterValidator(_validate_renew_fraction)] = Field(
        default=1 / 3,
        description="A certificate is due for renewal when less than this fraction of its "
        "validity remains before it expires.",
    )
    store_type: Annotated[StoreType, _make_forbidden_value_validator(_OLD_STORES, StoreType)] = (
        Field(
            default=StoreType.PEM,
            strict=False,
            description="Format of the keystores and truststores on the hosts: PEM, which has no "
            "password that could leak, or PKCS#12, with a random password for each host.",
        )
    )
    ca_chains: bool = Field(
        default=True,
        description="Whether servers present the chains to a company's root that `strongbox ca "
        "import` has stored. False removes them from the hosts. See `strongbox help company-root`.",
    )
    client_issuer: Literal["own", "external"] = Field(
        default="own",
        description="Which CA signs the brokers' certificates on client listeners: the cluster's "
        "`clients` CA (`own`), or a corporate or public CA (`external`). All other certificates "
        "grant access, so the cluster's own CAs always sign them. See `strongbox help "
        "external-ca`.",
    )
    external_signer: ExternalSigner | None = Field(
        default=None,
        description="With tls_client_issuer = 'external': how CSRs are signed during a run, by a "
        'command or by Vault\'s PKI engine, such as `{"command": "/etc/kafka-strongbox/sign"}`. '
        "Without it, you exchange CSRs and certificates by hand. See `strongbox help external-ca`.",
    )
    client_delivery: Annotated[
        dict[str, ClientDelivery], AfterValidator(_validate_bundle_names)
    ] = Field(
        default={},
        description="The client bundles that a command delivers, and that `strongbox clients renew "
        "--due` renews, by NAME, NAME/LISTENER or NAME@operators. See `strongbox help "
        "client-setup`.",
    )
    extra_names: tuple[Hostname, ...] = Field(
        default=(),
        strict=False,
        description="Additional SANs for the certificate of the CLIENT listener, such as the name "
        "of a load balancer: DNS names or IPv4 addresses.",
    )

    @model_validator(mode="after")
    def _validate_consistency(self) -> Self:
        """Reject several passphrase sources, leaves that outlive their CA, and shared key service
        logins.
        """
        sources = [
            f"tls_{field}"
            for field in ("passphrase_file", "passphrase_command", "passphrase_env")
            if getattr(self, field) is not None
        ]
        if len(sources) > 1:
            raise ValueError(
                f"{' and '.join(sources)} are set: keep only one source for the passphrase"
            )
        if self.leaf_days > self.ca_days:
            raise ValueError(
                f"tls_leaf_days ({self.leaf_days}) is longer than tls_ca_days "
                f"({self.ca_days}): a certificate cannot outlive its CA, so lower the "
                "first or raise the second"
            )
        reject_shared_credentials(self.ca_key_services)
        return self

    @model_validator(mode="after")
    def _validate_trust_dir(self) -> Self:
        if self.trust_dir:
            trust, ca = Path(self.trust_dir).resolve(), Path(self.ca_dir).resolve()
            # tls_ca_dir may be the cluster's folder itself.
            if trust == ca or (trust.is_relative_to(ca) and not Path.cwd().is_relative_to(ca)):
                raise ValueError(
                    "tls_trust_dir is in tls_ca_dir, which the trust anchor protects: choose a "
                    "folder outside it"
                )
        return self

    def uses_external_ca(self, ca_name: CaName) -> bool:
        """Return whether an external CA issues host certificates in place of the named CA."""
        return ca_name is CaName.CLIENTS and self.client_issuer == "external"

    def uses_ca_chain(self, name: CaName) -> bool:
        """Return whether servers present the named CA's chain to a company's root, if any."""
        return self.ca_chains and not self.uses_external_ca(name)

    @property
    def ca_key_services(self) -> tuple[KeyServiceSettings, ...]:
        """Every declared key service, the current one first."""
        return tuple(filter(None, (self.ca_key_service, *self.ca_old_key_services)))

    @property
    def external_cert_lifetime_days(self) -> int | None:
        """The lifetime to request from an external signer: tls_leaf_days if it is set, else None
        for the CA's default.
        """
        return self.leaf_days if "leaf_days" in self.model_fields_set else None

    @property
    def passphrase_source(self) -> SecretSource:
        file, command = self.passphrase_file or "", self.passphrase_command or ()
        variable = "" if file or command else self.passphrase_env or DEFAULT_VARIABLE
        return find_systemd_credential() or SecretSource(file, command, variable)


# One machine signs for the whole cluster, so its hosts must agree on these.
_CLUSTER_WIDE = (
    "ca_dir",
    "trust_dir",
    "passphrase_source",
    "ca_days",
    "ca_key_service",
    "ca_old_key_services",
    "ca_old_key_files",
    "ca_chains",
    "client_issuer",
    "external_signer",
    "client_delivery",
)


def problems(hosts: Mapping[str, TlsSettings], hostnames: Mapping[str, str]) -> list[str]:
    """Return the errors across hosts: cluster-wide TLS settings that differ, and host names too
    long for a certificate.

    :param hostnames: the name in each host's certificates.
    """
    errors = []
    for field, who in find_differing_settings(hosts, _CLUSTER_WIDE).items():
        key = "tls_passphrase_*" if field == "passphrase_source" else TlsSettings.full_key(field)
        errors.append(
            f"{key} differs between {who}: set it once for the whole cluster, in group_data/all.py"
        )
    errors += [
        f"{host}: host name {hostnames[host]!r} is longer than {COMMON_NAME_LIMIT} characters, "
        "the most that a certificate's subject can hold: set a shorter common_hostname"
        for host in hosts
        if len(hostnames.get(host, "")) > COMMON_NAME_LIMIT
    ]
    return errors
