"""The settings base class and shared helpers of the key-wrapping backends: age, AWS KMS, Vault and
KMIP.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, Any, ClassVar

from cryptography.hazmat.primitives.serialization import Encoding
from pydantic import Field

from strongbox.compliance.crypto_assets import KeyAsset
from strongbox.custody import backend_support
from strongbox.custody.key_inventory_entries import (
    InventoryKeyUse,
    make_key_service_key_entry,
)
from strongbox.custody.protocol import Custody, CustodyError, KeyContext, WrappedKey
from strongbox.engine.recommendations import Recommended, judge_days
from strongbox.engine.settings import RoleSettings
from strongbox.operator_io import secret_source
from strongbox.operator_io.certificate_parser import (
    CertificateFileError,
    NoCertificateError,
    read_certificates,
)
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.secret_source import SecretError

_CA_FILE_CONTENTS = "the key service's CA certificates"


@dataclass(frozen=True)
class BootUnwrapConfig:
    """The Python modules, settings and packages that a host needs to unwrap its own LUKS keys at
    boot.

    :param scheme: the backend that wrapped the keys, such as ``vault``.
    :param modules: the modules to copy to the host. The first defines ``at_boot(settings,
        identity)``, which creates the key service client for one unlock attempt. *identity* is the
        path of the host's credential for the key service, and the client's ``try_out(context)``
        tests that credential.
    :param settings: the JSON-serializable argument for ``at_boot``.
    :param packages: the packages needed besides Python's standard library.
    :param by_identity: False if the key service authenticates the host without a credential file.
    """

    scheme: str
    modules: tuple[str, ...]
    settings: Mapping[str, Any] = field(hash=False)
    packages: tuple[str, ...] = ()
    by_identity: bool = True

    def check_credential_file(self, identity: str) -> None:
        """Validate a host's credential file without contacting the key service.

        :param identity: the path of the file.
        :raises CustodyError: if it holds no usable credential.
        """
        importlib.import_module(self.modules[0]).at_boot(self.settings, identity)


@dataclass(frozen=True)
class KeyServiceEndpoint:
    """A server of a key service, for the firewall export and the cryptographic inventory.

    :param name: the server's name in the firewall export.
    :param url: empty for HTTPS to addresses that only the provider knows.
    :param description: its name in the inventory, if that is not the URL.
    """

    name: str
    url: str
    authentication: str
    description: str = ""


def list_boot_unwrap_modules(*own: str) -> tuple[str, ...]:
    """Return the import names of the Python modules that a host needs to unwrap keys at boot: a
    backend's *own*, and the shared ones.
    """
    names = (*own, "backend_support", "protocol")
    return (*(f"strongbox.custody.{name}" for name in names), "strongbox.operator_io.text")


def read_pem_certificates_file(file: str, setting: str, wanted: str = _CA_FILE_CONTENTS) -> str:
    """Return the certificates in a configured file as PEM text, or "" if *file* is empty.

    :param setting: the name of the setting that supplies *file*, for error messages.
    :param wanted: a description of what the file must contain, for error messages.
    :raises CustodyError: if the file is unreadable or has no valid certificates.
    """
    if not file:
        return ""
    try:
        loaded = read_certificates(read_file(Path(file).expanduser()))
    except OSError as error:
        raise CustodyError(
            f"{setting} {file}: {error.strerror}: set it to a readable file with {wanted}"
        ) from None
    except NoCertificateError:
        raise CustodyError(
            f"{setting} {file}: contains no PEM certificates: set it to a file with {wanted}"
        ) from None
    except CertificateFileError as error:
        raise CustodyError(f"{setting} {file} {error}; the file must contain {wanted}") from None
    return "\n".join(
        certificate.public_bytes(Encoding.PEM).decode().strip() for certificate in loaded
    )


def read_secret_from_file_or_command(
    what: str, file: str, command: tuple[str, ...] = (), errors: str = "strict", word: bool = False
) -> str:
    """Return a secret from the operator's private file or a command, using
    `secret_source.read_secret_text`.

    :raises CustodyError: if the secret cannot be read.
    """
    try:
        return secret_source.read_secret_text(
            what, file, command, regular=True, errors=errors, word=word
        )
    except SecretError as error:
        raise CustodyError(str(error)) from None


_KEY_TESTS = Recommended(
    rank=40,
    title="Test the volumes' keys regularly",
    why="Otherwise, a lost key or a damaged key backup shows only when a host is down.",
    value=180,
    page="custody",
    judge=judge_days(most=366),
    note="Every key holder must test the keys within this period.",
    then=["strongbox run try-keys"],
)


class CustodyBackendSettings(RoleSettings):
    """Base class for the settings of one key-wrapping backend, such as age or Vault.

    :cvar KIND: the value of `custody_kind` that selects this backend.
    :cvar SCHEME: the backend's name as it is recorded in the keys that it wraps.
    :cvar NEEDS: the fields required for wrapping, each with its error message.
    :cvar KEEP: while any of these fields is set, this backend can still unwrap its keys after a
        switch to another.
    """

    prefix: ClassVar[str] = "custody"
    KIND: ClassVar[str]
    SCHEME: ClassVar[str]
    NEEDS: ClassVar[Mapping[str, str]]
    KEEP: ClassVar[tuple[str, ...]]

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        backend_support.KINDS[cls.SCHEME] = cls.KIND, cls.full_key(cls.KEEP[0])

    kind: str = Field(
        default="local",
        description="Key management for the volumes, that is, who can unwrap their machine keys "
        "and recovery keys: `local` (operators who hold an age identity), `aws-kms` (as the KMS "
        "key policy permits), `kmip` (as a key manager such as CipherTrust Manager permits) or "
        "`vault` (as a Vault or OpenBao policy permits).",
    )
    records_dir: str = Field(
        default="custody",
        description="Directory on the operator's machine for key backups: wrapped recovery keys "
        "and encrypted LUKS header backups. It holds no secret in clear text and can be committed.",
    )

    try_days: Annotated[int, _KEY_TESTS] = Field(
        default=0,
        ge=0,
        description="Maximum number of days between recovery tests (`strongbox run try-keys`) by "
        "each key holder. `strongbox run verify` reports a holder who is overdue. 0 turns the "
        "check off.",
    )

    def check_setting_matches_pattern(self, field: str, form: re.Pattern[str], wanted: str) -> None:
        """Raise ValueError if a setting, or any entry of a list setting, does not match a
        pattern.
        """
        value = getattr(self, field)
        if value and not all(map(form.fullmatch, (value,) if isinstance(value, str) else value)):
            raise ValueError(f"{self.full_key(field)}: must be {wanted}")

    def read_certificate_setting(self, field: str, wanted: str = _CA_FILE_CONTENTS) -> str:
        """Return the certificates in the file that a setting names as PEM text, or "" if it is
        unset.
        """
        return read_pem_certificates_file(getattr(self, field), self.full_key(field), wanted)

    def create_key_wrapper(self) -> Custody:
        """Create the object that wraps and unwraps keys (`Custody`) with these settings.

        No age identity is read and no key service is contacted until a key is needed.
        """
        raise NotImplementedError

    def render_key_service_setup(self, cluster: str, hosts: Sequence[str]) -> str:
        """Return setup instructions for the key service's administrator, or "" if there are none.

        :param hosts: the names of the hosts that unlock their own volumes.
        """
        return ""

    def describe_host_revocation(self, cluster: str, host: str) -> str:
        """Return how the key service's administrator takes away a host's access for unlocking at
        boot.
        """
        return "have its administrator revoke the host's credential and permissions"

    def list_endpoints(self) -> Iterator[KeyServiceEndpoint]:
        """Yield the servers that hold this backend's declared keys, former ones included."""
        yield from ()

    def list_current_keys(self, use: InventoryKeyUse) -> Iterator[KeyAsset]:
        """Yield a key inventory entry for each key that wraps; by default one, without a date."""
        key = make_key_service_key_entry(use, self.kind, self.create_key_wrapper().describe(), "")
        yield replace(key, date_error=f"custody_kind = {self.kind!r} does not report dates")

    def list_former_keys(self) -> Iterator[KeyAsset]:
        """Yield a key inventory entry for each key that only unwraps, whatever `kind` is."""
        yield from ()

    def boot_unwrap_config(self, cluster: str, host: str, imds: str) -> BootUnwrapConfig | None:
        """Return the modules and settings that a host needs to unwrap its LUKS keys at boot; None
        if this backend does not support that.

        :param imds: the URL of the EC2 instance metadata service, or empty for the default.
        """
        return None


@dataclass(frozen=True)
class MigratingCustody(Custody):
    """Wraps keys with the current backend, and still unwraps those of a previous one, as after a
    move from age to Vault.
    """

    present: Custody
    former: Custody
    former_scheme: str

    def wrap(self, key: bytes, context: KeyContext) -> WrappedKey:
        return self.present.wrap(key, context)

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        former = wrapped.scheme == self.former_scheme
        return (self.former if former else self.present).unwrap(wrapped, context)

    def is_current(self, wrapped: WrappedKey) -> bool:
        return self.present.is_current(wrapped)

    def needs_rewrap(self, wrapped: WrappedKey, context: KeyContext) -> bool:
        return self.present.needs_rewrap(wrapped, context)

    def describe(self) -> str:
        return (
            f"{self.present.describe()}; keys wrapped with {self.former_scheme} can still be "
            "unwrapped"
        )

    def holders(self) -> tuple[str, ...]:
        return self.present.holders()

    def opened_as(self) -> tuple[str, ...]:
        return self.present.opened_as()
