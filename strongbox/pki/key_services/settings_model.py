"""The fields of ``tls_ca_key_service`` and their validation, which each service's client reads.

Other packages import these names from `settings`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Annotated, Any, Self

from pydantic import BeforeValidator, Field, model_validator

from strongbox.custody.aws_regions import REGION
from strongbox.custody.vault.connection import PATH, VaultConnection
from strongbox.operator_io.secret_source import SecretSource, parse_command_setting, split_command
from strongbox.pki.key_services import pkcs11_uri

#: The key that selects each kind of service, and the keys that go with it.
KINDS = {
    "pkcs11": ("token", "pin_file", "pin_command"),
    "vault": tuple(VaultConnection.model_fields),
    "aws_kms": ("endpoint",),
}
_ENDPOINT = re.compile(r"(https://[a-z0-9.:-]+/?|http://127\.0\.0\.1:[0-9]+/?)?")


@dataclass(frozen=True)
class HsmLocation:
    """How to find a PKCS#11 token and its PIN.

    :param selectors: the attributes that the token must have, by their names in a PKCS#11 URI.
    """

    library: str
    selectors: dict[str, str]
    pin: SecretSource

    def __str__(self) -> str:
        """Return the token's label, or its URI if the label alone does not select it."""
        if self.selectors.keys() == {"token"}:
            return repr(self.selectors["token"])
        return repr("pkcs11:" + ";".join(map("=".join, self.selectors.items())))

    def may_be_same_token(self, other: HsmLocation) -> bool:
        shared = self.selectors.keys() & other.selectors.keys()
        return (
            self.library == other.library
            and bool(shared & pkcs11_uri.IDENTIFIERS)
            and all(self.selectors[name] == other.selectors[name] for name in shared)
        )


class KeyServiceSettings(VaultConnection):
    """The connection settings of an HSM, Vault's transit engine or AWS KMS."""

    pkcs11: str = Field(
        default="",
        description="Absolute path of the HSM's PKCS#11 library, or a PKCS#11 URI with "
        "`module-path`. Set one of `pkcs11`, `vault` and `aws_kms`.",
    )
    token: str = Field(default="", description="Label of the PKCS#11 token, or its URI (RFC 7512).")
    pin_file: str = Field(default="", description="File with the token's user PIN, mode 0600.")
    pin_command: Annotated[tuple[str, ...], BeforeValidator(parse_command_setting)] = Field(
        default=(), description="Command that prints the PIN, used instead of `pin_file`."
    )
    vault: str = Field(default="", description="Mount path of a Vault or OpenBao transit engine.")
    aws_kms: str = Field(default="", description="Region of AWS KMS.")
    endpoint: str = Field(
        default="", description="URL of a KMS endpoint to use instead of the regional one."
    )

    @property
    def kind(self) -> str:
        return next(kind for kind in KINDS if getattr(self, kind))

    @property
    def hsm(self) -> HsmLocation:
        """The library, token and PIN source, from the plain settings and a PKCS#11 URI.

        :raises ValueError: if one of them is missing, or is given twice.
        """
        uri: dict[str, str] = {}
        for text, meaning in ((self.pkcs11, "module-path"), (self.token, "token")):
            given = {meaning: text} if text else {}
            for name, value in (
                pkcs11_uri.parse_uri(text) if pkcs11_uri.is_uri(text) else given
            ).items():
                if uri.setdefault(name, value) != value:
                    raise ValueError(f"'pkcs11' and 'token' differ in the URI's {name!r}: keep one")
        library = uri.get("module-path", "")
        if not (library.startswith("/") and uri.keys() & pkcs11_uri.IDENTIFIERS):
            raise ValueError(
                "set 'pkcs11' to the library's absolute path, and 'token' to a label or to a "
                "PKCS#11 URI with token, serial or slot-id"
            )
        source = uri.get("pin-source", "")
        if sum(map(bool, (self.pin_file, self.pin_command, source))) != 1:
            raise ValueError("set either 'pin_file' or 'pin_command', or the URI's 'pin-source'")
        pin = SecretSource(
            self.pin_file or re.sub("^file:(//(localhost)?)?", "", source), self.pin_command
        )
        if source.startswith("|"):
            pin = SecretSource(command=split_command(source[1:]))
        selectors = {name: value for name, value in uri.items() if name in pkcs11_uri.SELECTORS}
        return HsmLocation(library, selectors, pin)

    @model_validator(mode="before")
    @classmethod
    def _reject_inline_hsm_pin(cls, data: Any) -> Any:
        """Reject a PIN in the settings. A URI alone stands for ``{"pkcs11": URI}``."""
        if isinstance(data, str) and pkcs11_uri.is_uri(data):
            data = {"pkcs11": data}
        if not isinstance(data, dict):
            return data
        if "pin" in data:
            raise ValueError("'pin' is not a setting: set 'pin_file' or 'pin_command'")
        # A command may well cut the PIN out of a URI that is stored elsewhere.
        texts = (
            str(value)
            for key, value in data.items()
            if key != "pin_command" or pkcs11_uri.is_uri(str(value))
        )
        if any(map(pkcs11_uri.has_pin, texts)):
            raise ValueError(
                "a PKCS#11 URI has the PIN in it, and settings are committed: remove 'pin-value', "
                "set 'pin_file' or 'pin_command', and change the PIN if it was committed"
            )
        return data

    @model_validator(mode="after")
    def _require_exactly_one_service(self) -> Self:
        """Validate that exactly one kind of key service is selected, with the fields that
        it needs.
        """
        if sum(bool(getattr(self, kind)) for kind in KINDS) != 1:
            raise ValueError("set exactly one of 'pkcs11', 'vault' and 'aws_kms'")
        if foreign := sorted(self.model_fields_set - {*KINDS, *KINDS[self.kind]}):
            raise ValueError(f"{foreign[0]!r} does not apply to {self.kind!r}: remove it")
        if self.pkcs11:
            _ = self.hsm
        if self.vault and not PATH.fullmatch(self.vault):
            raise ValueError("'vault' must be the mount path of a transit engine, such as kafka-ca")
        if self.vault and not self.address:
            raise ValueError("'address' must be https://HOST:PORT, without a path")
        self.check_connection()
        if self.aws_kms and not REGION.fullmatch(self.aws_kms):
            raise ValueError("'aws_kms' must be a region, such as eu-central-1")
        if not _ENDPOINT.fullmatch(self.endpoint):
            raise ValueError("'endpoint' must be an https URL without path or credentials")
        return self
