"""The standard streams and exit statuses of the volume programs of earlier releases."""

from __future__ import annotations

import base64
import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from typing import NoReturn

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.volumes.host.block_device import (
    WRONG_KEY,
    DiskBusyError,
    DiskChangedError,
    WrongKeyError,
)

CHANGED, BUSY = 3, 4


def exit_with_hostname_and_error(why: str, status: int = 1) -> NoReturn:
    sys.stderr.write(f"{os.uname().nodename}: {why}\n")
    sys.exit(status)


def read_stdin_line() -> bytes:
    line = sys.stdin.readline()
    if not line.endswith("\n"):
        exit_with_hostname_and_error(
            "the input of this step was truncated in transit; nothing was changed: run again"
        )
    return line.encode()


def read_key_from_stdin() -> bytes:
    try:
        key = base64.b64decode(read_stdin_line().strip(), validate=True)
    except ValueError:
        key = b""
    if len(key) < 32:
        exit_with_hostname_and_error(
            "the key was truncated in transit; nothing was changed: run again"
        )
    return key


def main(steps: Mapping[str, Callable[..., None]]) -> None:
    """Call the function that the first command-line argument names, with the other arguments."""
    os.environ["LC_ALL"] = "C"
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    statuses = {WrongKeyError: WRONG_KEY, DiskChangedError: CHANGED, DiskBusyError: BUSY}
    try:
        steps[sys.argv[1]](*sys.argv[2:])
    except CallError as error:
        exit_with_hostname_and_error(str(error), statuses.get(type(error), 1))
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        exit_with_hostname_and_error(f"{sys.argv[1]}: {error}")
