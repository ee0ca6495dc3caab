"""The fingerprints that locked hosts show on their consoles, as the operator gives them.

One that has matched is remembered on the operator's machine, so that a repair of several commands
needs it once. Its key exists only in the host's memory, so it is useless after the next boot.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

import click

from strongbox.engine.host.disk_identity import CONSOLE_DIGITS
from strongbox.operator_io import atomic_write
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.prompts import prompting

PATTERN = f"(?:[0-9a-fA-F]{{4}}-?){{{CONSOLE_DIGITS // 4}}}"


def parse_fingerprint(text: str) -> str:
    """Return the digits of a fingerprint, which may end a pasted line; empty if there is none."""
    last = text.replace(":", " ").split()[-1:]
    return last[0].replace("-", "").lower() if last and re.fullmatch(PATTERN, last[0]) else ""


def ask_for_fingerprint(name: str) -> str:
    """Return the fingerprint that the operator pastes; empty if they give none."""
    click.echo(
        f"{name} says that it is locked. Read its fingerprint on the machine's own console, not "
        "over SSH.",
        err=True,
    )
    with prompting(), suppress(EOFError):
        while True:
            click.echo(f"Fingerprint of {name}, or Enter to stop: ", err=True, nl=False)
            answer = input().strip()
            if not answer or parse_fingerprint(answer):
                return parse_fingerprint(answer)
            click.echo("A fingerprint has six groups of four digits or letters a to f.", err=True)
    return ""


def _locate(pin_fingerprint: str) -> Path:
    """The file is named after the host's pin, so a replaced pin ends the trust in it."""
    folder = os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state"
    return Path(folder, "strongbox/consoles", pin_fingerprint)


def recall_fingerprint(pin_fingerprint: str) -> str:
    with suppress(OSError, ValueError, RuntimeError):
        return parse_fingerprint(read_file(_locate(pin_fingerprint)).decode())
    return ""


def remember_fingerprint(pin_fingerprint: str, fingerprint: str) -> None:
    with suppress(OSError, RuntimeError):  # the next command then asks again
        path = _locate(pin_fingerprint)
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic_write.write_atomically(path, f"{fingerprint}\n".encode(), 0o600)
