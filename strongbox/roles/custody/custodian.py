"""What each kind of custody is to those who choose it: its settings, and what they lead to."""

from __future__ import annotations

import importlib
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar

from cryptography.hazmat.primitives.serialization import Encoding
from pydantic import Field

from strongbox.roles.common import secret_source
from strongbox.roles.common.certificate_files import (
    CertificateFileError,
    NoCertificateError,
    read_certificates,
)
from strongbox.roles.common.secret_source import SecretError
from strongbox.roles.common.settings import RoleSettings
from strongbox.roles.custody import checks
from strongbox.roles.custody.protocol import Custody, CustodyError, KeyContext, WrappedKey

_AUTHORITIES = "the key service's CA certificates"


@dataclass(frozen=True)
class AtBoot:
    """What lets a host unwrap by itself.

    :param scheme: of the keys that it unwraps.
    :param modules: see `modules`; the first has ``at_boot(settings, identity)``, which makes the
        custody for one attempt. *identity* is the path of a file with what the platform knows the
        host by, and the custody's method ``try_out(context)`` tells whether it does.
    :param settings: for it, as JSON can hold them.
    :param packages: what it needs beside Python's standard library.
    :param by_identity: False where the platform knows the host without one.
    """

    scheme: str
    modules: tuple[str, ...]
    settings: Mapping[str, Any] = field(hash=False)
    packages: tuple[str, ...] = ()
    by_identity: bool = True

    def check(self, identity: str) -> None:
        """Asks nobody.

        :param identity: path of a file.
        :raises CustodyError: when it has none that custody could know a host by.
        """
        importlib.import_module(self.modules[0]).at_boot(self.settings, identity)


def modules(*own: str) -> tuple[str, ...]:
    """Those of this folder, with what every custody needs on a host."""
    names = (*own, "checks", "protocol")
    return (*(f"strongbox.roles.custody.{name}" for name in names), "strongbox.roles.common.text")


def certificates(file: str, setting: str, wanted: str = _AUTHORITIES) -> str:
    """Those in PEM of a file; empty without one.

    :param setting: that names it.
    :param wanted: what the file must contain, for messages.
    :raises CustodyError:
    """
    if not file:
        return ""
    try:
        found = read_certificates(Path(file).expanduser().read_bytes())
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
    return "\n".join(item.public_bytes(Encoding.PEM).decode().strip() for item in found)


def secret(
    what: str, file: str, command: tuple[str, ...] = (), errors: str = "strict", word: bool = False
) -> str:
    """As `secret_source.text` reads it from this user's own file.

    :raises CustodyError:
    """
    try:
        return secret_source.text(what, file, command, regular=True, errors=errors, word=word)
    except SecretError as error:
        raise CustodyError(str(error)) from None


class Custodian(RoleSettings):
    """
    :cvar KIND: the value of `custody_kind` that chooses it.
    :cvar SCHEME: what keys have that it wrapped.
    :cvar NEEDS: fields without which it cannot wrap, each with what is said then.
    :cvar KEEP: fields of which any lets it unwrap after a change to another kind.
    """

    prefix: ClassVar[str] = "custody"
    KIND: ClassVar[str]
    SCHEME: ClassVar[str]
    NEEDS: ClassVar[Mapping[str, str]]
    KEEP: ClassVar[tuple[str, ...]]

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        checks.KINDS[cls.SCHEME] = cls.KIND, cls.key(cls.KEEP[0])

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

    try_days: int = Field(
        default=0,
        ge=0,
        description="Maximum number of days between recovery tests (deploys/try_keys.py) by each "
        "key holder. deploys/verify.py reports a holder who is overdue. 0 turns the check off.",
    )

    def demand(self, field: str, form: re.Pattern[str], wanted: str) -> None:
        """:raises ValueError: when what a setting says, or one of several, has another form."""
        value = getattr(self, field)
        if value and not all(map(form.fullmatch, (value,) if isinstance(value, str) else value)):
            raise ValueError(f"{self.key(field)}: must be {wanted}")

    def certificates(self, field: str, wanted: str = _AUTHORITIES) -> str:
        """Those in PEM of the file that a setting names; empty without one."""
        return certificates(getattr(self, field), self.key(field), wanted)

    def custody(self) -> Custody:
        """Asks nobody yet: an identity is read, or a key service called, when a key is needed."""
        raise NotImplementedError

    def permissions(self, cluster: str, hosts: Sequence[str]) -> str:
        """What an administrator has to permit there, to be pasted in; empty if there is nothing.

        :param hosts: names of those that open their volumes by themselves.
        """
        return ""

    def at_boot(self, cluster: str, host: str, imds: str) -> AtBoot | None:
        """None when a host cannot unwrap by itself.

        :param imds: URL of the metadata service of an instance in AWS; empty for its own.
        """
        return None


@dataclass(frozen=True)
class Succession(Custody):
    """One custody after another: what the former wrapped is still unwrapped, and wrapped anew."""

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

    def describe(self) -> str:
        return (
            f"{self.present.describe()}; keys wrapped with {self.former_scheme} can still be "
            "unwrapped"
        )

    def holders(self) -> tuple[str, ...]:
        return self.present.holders()

    def opened_as(self) -> tuple[str, ...]:
        return self.present.opened_as()
