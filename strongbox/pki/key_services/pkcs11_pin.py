"""Reads an HSM's PIN, and refuses what cannot be one: a token locks after a few wrong PINs."""

from __future__ import annotations

import ctypes
import shutil
import struct
from contextlib import suppress
from pathlib import Path

from pydantic_core import from_json

from strongbox.operator_io.secret_source import SecretError, SecretSource, read_secret_text

_WHAT = "PKCS#11 PIN"
_LONGEST = 1024  # bytes, for a token that reports no limit
# CK_TOKEN_INFO up to ulMaxPinLen and ulMinPinLen, which python-pkcs11 does not expose.
_TOKEN_INFO = struct.Struct("96x7L")


def read_pin(source: SecretSource, shortest: int, longest: int) -> str:
    """Return the PIN from a file or a command.

    :param shortest: and *longest*, the token's limits in bytes; 0 if unknown.
    :raises SecretError: if it cannot be read, or is malformed.
    """
    # A bare name that does not exist may be the PIN itself, so it is not shown.
    if source.command and "/" not in source.command[0] and not shutil.which(source.command[0]):
        raise SecretError(
            f"the command for the {_WHAT} is not in PATH: install it, or set 'pin_command' to a "
            "program that prints the PIN"
        )
    if source.file and "/" not in source.file and not Path(source.file).exists():
        raise SecretError(
            f"the file for the {_WHAT} does not exist: set 'pin_file' or the URI's 'pin-source' "
            "to the path of a file with the PIN"
        )
    pin = read_secret_text(_WHAT, source.file, source.command)
    if problem := _find_problem(pin, shortest, longest or _LONGEST):
        raise SecretError(
            f"{_WHAT} from {source} {problem}, so it was not tried: it must supply only the PIN, "
            "on one line"
        )
    return pin


def _find_problem(pin: str, shortest: int, longest: int) -> str:
    if not pin.isprintable():
        return "has more than one line or invisible characters"
    with suppress(ValueError):
        if pin[0] in '{["' and from_json(pin) is not None:
            return "is JSON or in quotes"
    if len(pin.encode()) < shortest:
        return f"is shorter than the token's minimum of {shortest} bytes"
    # AWS CloudHSM takes USER:PASSWORD, and its limit may be for the password alone.
    if len((pin.partition(":")[2] or pin).encode()) > longest:
        return f"is longer than the token's maximum of {longest} bytes"
    return ""


def read_pin_limits(library: str, slot_id: int) -> tuple[int, int]:
    """Return the shortest and longest PIN that a token takes, or zeros if it does not tell.

    :param library: the path of a PKCS#11 library that this process has initialized.
    """
    info = ctypes.create_string_buffer(512)
    with suppress(OSError, AttributeError):  # a library need not export the function by name
        if ctypes.CDLL(library).C_GetTokenInfo(ctypes.c_ulong(slot_id), info) == 0:
            *_, longest, shortest = _TOKEN_INFO.unpack_from(info)
            if shortest <= longest <= _LONGEST:
                return shortest, longest
    return 0, 0
