"""Runs pyinfra and kills it after N changes.

``python -m tests.support.execution.killed_run N FILE ARGUMENT…``

A change is a command that changes a host, or a step of a CA's rotation on this machine. If the run
finishes first, it writes the number of its changes to FILE.
"""

from __future__ import annotations

import atexit
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pyrage
from pyinfra.api.command import StringCommand
from pyinfra_cli.main import main

from strongbox.pki import ca_lifecycle
from tests.support.pki.tls import FastAge


class Moments:
    def __init__(self, last: int) -> None:
        self.last, self.count = last, 0

    def after(self, work: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*arguments: Any, **options: Any) -> Any:
            result = work(*arguments, **options)
            # ":" is a placeholder that changes nothing.
            if not isinstance(arguments[0], StringCommand) or str(arguments[0]) != ":":
                self.count += 1
                if self.count == self.last:
                    os.kill(os.getpid(), signal.SIGKILL)
            return result

        return counted


if __name__ == "__main__":
    moments = Moments(int(sys.argv[1]))
    pyrage.passphrase = FastAge
    file = Path(sys.argv[2])
    StringCommand.execute = moments.after(StringCommand.execute)  # type: ignore[method-assign]
    ca_lifecycle.create_next_ca_generation = moments.after(ca_lifecycle.create_next_ca_generation)
    ca_lifecycle.set_rotation_stage = moments.after(ca_lifecycle.set_rotation_stage)
    atexit.register(lambda: file.write_text(str(moments.count)))
    sys.argv = ["pyinfra", *sys.argv[3:]]
    main()
