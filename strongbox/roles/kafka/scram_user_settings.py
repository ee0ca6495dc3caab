"""Settings of SCRAM users, and reading their passwords from a file or command."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated

from pydantic import BeforeValidator, Field, model_validator

from strongbox.engine.settings import Settings, validate_principal_name
from strongbox.operator_io import secret_source
from strongbox.operator_io.declarations import format_declaration
from strongbox.operator_io.secret_source import Secret, SecretError, parse_command_setting
from strongbox.operator_io.text import abbreviate, escape_unprintable

# With two mechanisms, a password can be rotated while the old one still works.
MECHANISMS = {"sha512": "SCRAM-SHA-512", "sha256": "SCRAM-SHA-256"}
MIN_PASSWORD_LENGTH = 12
#: The password is an HMAC key. In FIPS mode NSS needs this length for SHA-512, Bouncy Castle 14.
FIPS_PASSWORD_LENGTH = 32
_GENERATE = "generate one with `openssl rand -hex 24`"

_File = Annotated[str, Field(min_length=1)] | None
_Command = Annotated[tuple[str, ...] | None, BeforeValidator(parse_command_setting)]


class ScramUser(Settings):
    """A SCRAM user. Each mechanism can have a password of its own, from one source."""

    sha512_file: _File = Field(default=None, description="File with the SCRAM-SHA-512 password.")
    sha512_command: _Command = Field(
        default=None, description="Command that prints the SCRAM-SHA-512 password."
    )
    sha256_file: _File = Field(default=None, description="File with the SCRAM-SHA-256 password.")
    sha256_command: _Command = Field(
        default=None, description="Command that prints the SCRAM-SHA-256 password."
    )
    same_as_certificate: bool = Field(
        default=False,
        description="Confirms that this user is the application that has a client certificate "
        "with the same name. Both have the same ACLs.",
    )

    @model_validator(mode="after")
    def _check_password_sources(self) -> ScramUser:
        for short in MECHANISMS:
            if all(self.password_source(short)):
                raise ValueError(f"{short}_file and {short}_command are set: use one of them")
        if not self.mechanisms:
            raise ValueError("has no password: set its source, such as sha512_file")
        return self

    def password_source(self, short: str) -> tuple[str | None, tuple[str, ...] | None]:
        """Return the password's file and command for a mechanism; at most one of them is set."""
        return getattr(self, f"{short}_file"), getattr(self, f"{short}_command")

    @property
    def mechanisms(self) -> list[str]:
        """The short names of the SCRAM mechanisms for which the user has a password."""
        return [short for short in MECHANISMS if any(self.password_source(short))]


def check_principal_names(users: Iterable[str], setting: str = "kafka_users") -> None:
    """Raise ValueError if a SCRAM user's name breaks the naming rules for clients, as it could then
    be mistaken for another principal.
    """
    for name in users:
        try:
            validate_principal_name(name)
        except ValueError as error:
            raise ValueError(f"{setting}: {error}") from None


def describe_how_to_keep_users(credentials: Iterable[tuple[str, str]]) -> str:
    """Return the declaration that keeps these undeclared users, and name those that none can keep.

    :param credentials: the user and Kafka's name of the mechanism of each.
    """
    short_names = {mechanism: short for short, mechanism in MECHANISMS.items()}
    entries: dict[str, dict[str, str]] = {}
    invalid = set()
    for name, mechanism in credentials:
        try:
            validate_principal_name(name)
        except ValueError:
            invalid.add(escape_unprintable(name))
        else:
            short = short_names.get(mechanism, "sha512")
            entries.setdefault(name, {})[f"{short}_file"] = f"secrets/{name}.{short}"
    lines = []
    if entries:
        lines += [
            "the plan removes SCRAM users that are not declared. To keep them, put each password "
            "into its file, and add these entries:",
            format_declaration("kafka_users", entries),
        ]
    if invalid:
        names = abbreviate(sorted(invalid))
        lines.append(f"kafka_users cannot have these names, so declare new ones for them: {names}")
    return "\n".join(lines)


def read_scram_password(name: str, user: ScramUser, short: str) -> Secret:
    """Read a user's password for one SCRAM mechanism from its file or command.

    :param short: the mechanism's short name, such as ``sha512``.
    :raises SecretError: if the password is missing, too short or not printable ASCII, which not
        every client can send.
    """
    what = f"kafka_users: password of {name}"
    file, command = user.password_source(short)
    text = secret_source.read_secret_text(what, file or "", command or ())
    if len(text) < MIN_PASSWORD_LENGTH or not text.isascii() or not text.isprintable():
        raise SecretError(
            f"{what} must be one line of at least {MIN_PASSWORD_LENGTH} printable ASCII "
            f"characters: {_GENERATE}"
        )
    return Secret(text)


def read_scram_passwords(users: Mapping[str, ScramUser]) -> dict[str, dict[str, Secret]]:
    """Read all users' passwords, and return them by user and by Kafka's name of the mechanism.

    :raises SecretError: if a password is missing or invalid.
    """
    return {
        name: {
            MECHANISMS[short]: read_scram_password(name, user, short) for short in user.mechanisms
        }
        for name, user in users.items()
    }


def describe_short_passwords(passwords: Mapping[str, Mapping[str, Secret]]) -> str:
    """Return a note on the users whose password a FIPS module may refuse; empty if none has one."""
    names = [
        name
        for name, by_mechanism in passwords.items()
        if any(len(names.reveal()) < FIPS_PASSWORD_LENGTH for names in by_mechanism.values())
    ]
    if not names:
        return ""
    return (
        f"note: kafka_users: {abbreviate(names)}: a Java client in FIPS mode may be unable to use "
        f"a password of fewer than {FIPS_PASSWORD_LENGTH} characters. For such a client, "
        f"{_GENERATE}: see `strongbox help fips`"
    )
