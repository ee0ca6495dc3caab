"""Reads the passphrase of the CA keys from a file, a command or the environment.

It is never taken from an argument. No error message includes the passphrase, a command's output, or
a command's arguments.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import MutableMapping
from pathlib import Path
from threading import Lock

from strongbox.operator_io import secret_source
from strongbox.operator_io.secret_source import Secret, SecretError, SecretSource
from strongbox.operator_io.text import decode_text, strip_invisible

DEFAULT_VARIABLE = "STRONGBOX_CA_PASSPHRASE"
#: The name of the systemd credential in which a renewal timer gets the passphrase.
CREDENTIAL = "ca-passphrase"
SHORTEST = 12  # characters, for a passphrase that protects new keys


class Passphrase(Secret):
    """The CA passphrase, which stays hidden when it is printed or logged.

    ``readings`` are the variants to try for decryption: earlier releases did not trim the text, so
    older keys may be encrypted with its surrounding whitespace.
    """

    def __init__(self, value: str, former: str = "") -> None:
        super().__init__(value)
        self.readings = tuple(dict.fromkeys((value, former or value)))


def find_systemd_credential() -> SecretSource | None:
    """Return the source of the passphrase that systemd has given this service, if any."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    if not (folder and Path(folder, CREDENTIAL).exists()):
        return None
    # Not as a file: systemd may grant access by an ACL, which looks like a group's.
    return SecretSource(command=("systemd-creds", "cat", CREDENTIAL))


def read_ca_passphrase(
    source: SecretSource, environment: MutableMapping[str, str] = os.environ
) -> Passphrase:
    """Read the CA passphrase from its source, and trim the whitespace and byte order mark that
    editors add.

    An environment variable is removed from this process's environment, so that no child inherits
    it. Later calls return the remembered value.
    """
    if source.file:
        data = secret_source.read_secret_file(Path(source.file), "passphrase")
    elif source.command:
        data = secret_source.run_secret_command(source.command, "passphrase")
    else:
        pop_passphrase_from_environ(source.variable, environment)
        if source.variable not in _taken:
            raise SecretError(
                f"no passphrase for the CA keys: set {source.variable}, or tls_passphrase_file or "
                "tls_passphrase_command in the inventory"
            )
        data = _taken[source.variable]
    try:
        text = strip_invisible(decode_text(data))
    except ValueError as error:
        raise SecretError(f"passphrase from {source} {error}") from None
    if not text:
        raise SecretError(
            f"passphrase from {source} is empty: it must supply the passphrase of the CA keys"
        )
    if any(ord(character) < 32 for character in text):
        raise SecretError(
            f"passphrase from {source} has more than one line or control characters: it must "
            "supply only the passphrase of the CA keys, on one line"
        )
    former = data.decode(errors="replace").removesuffix("\n").removesuffix("\r")
    return Passphrase(text, former)


def require_strong_passphrase(passphrase: Passphrase) -> None:
    """Raise SecretError if the passphrase is too short to protect new keys."""
    if len(passphrase.reveal()) < SHORTEST:
        raise SecretError(
            f"the CA passphrase is shorter than {SHORTEST} characters: choose a longer one, "
            "for example the output of `openssl rand -base64 24`"
        )


_taken: dict[str, bytes] = {}
_taking = Lock()


def pop_passphrase_from_environ(
    variable: str, environment: MutableMapping[str, str] = os.environ
) -> None:
    """Remove the passphrase variable from this process's environment, and remember its value for
    `read_ca_passphrase`.

    Also for runs that may never need the passphrase: no child inherits it, and ``/proc`` no longer
    shows it.
    """
    with _taking:
        value = environment.pop(variable, None)
        if value is not None:
            _taken[variable] = os.fsencode(value)
            _scrub_proc_environ(variable)


def _scrub_proc_environ(variable: str) -> None:
    """Overwrite the variable's value in the memory that ``/proc/PID/environ`` shows.

    Unsetting a variable leaves that memory as it was when the process started.
    """
    try:
        block = Path("/proc/self/environ").read_bytes()
        start = _environ_memory_address()
    except OSError, ValueError:
        return  # not Linux, or the process may not read its own /proc entry
    offset = 0
    for entry in block.split(b"\0"):
        name, _, value = entry.partition(b"=")
        if name == os.fsencode(variable) and value:
            ctypes.memset(start + offset + len(name) + 1, ord("*"), len(value))
        offset += len(entry) + 1


def _environ_memory_address() -> int:
    # env_start is field 50 of proc(5)'s /proc/PID/stat; the command in field 2 may hold spaces.
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    start = int(fields[50 - 3])
    if not start:
        raise ValueError("the kernel does not report the address of the environment")
    return start
