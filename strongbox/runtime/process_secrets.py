"""Keeps the CA passphrase and keys out of core dumps and child processes.

It also provides the quick exit of a forked process.
"""

from __future__ import annotations

import atexit
import os
import resource
import sys
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from strongbox.inventory.cluster import Cluster


def disable_core_dumps() -> None:
    """Disable core dumps of this process and its children, which would contain any
    decrypted key.
    """
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def remove_passphrase_from_env(cluster: Cluster) -> None:
    """Move the CA passphrase from the environment into this process's memory, even if it is not
    needed.
    """
    from strongbox.pki import ca_passphrase  # `strongbox help` does without it

    sources = {node.tls.passphrase_source.variable for node in cluster.nodes.values()}
    for variable in {ca_passphrase.DEFAULT_VARIABLE, *sources} - {""}:
        ca_passphrase.pop_passphrase_from_environ(variable)


def exit_forked_process(code: object) -> NoReturn:
    """Run the exit handlers, flush the output and exit a forked process at once.

    This neither returns into the parent's code nor tears down the imported modules, which is slow
    in a fork.

    :param code: an exit code or message, as in `SystemExit`.
    """
    if code is not None and not isinstance(code, int):
        print(code, file=sys.stderr)
        code = 1
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code or 0)
