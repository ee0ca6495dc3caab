"""Probe that finds files with wrong owners or permissions."""

from __future__ import annotations

import os
import subprocess

# More would only fill the screen; the repair finds them all.
_MOST_NAMED = 20


def find_wrong_permission_files(searches: list[list[str]]) -> list[str]:
    """Run `find` with each argument list, and return up to 20 matching paths.

    Errors are suppressed, because files can disappear during the search.
    """
    output = b""
    for arguments in searches:
        argv = ["find", *arguments, "-print0"]
        with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
            assert process.stdout
            pipe = process.stdout.fileno()
            while output.count(b"\0") < _MOST_NAMED and (chunk := os.read(pipe, 1 << 16)):
                output += chunk
            process.kill()
    # The service controls these names, and they are printed on the operator's terminal.
    names = (name.decode(errors="replace") for name in output.split(b"\0")[:-1])
    return [
        "".join(character if character.isprintable() else "?" for character in name)
        for name in names
    ][:_MOST_NAMED]
