"""Holds the ``OPERATOR:DEPLOY`` tag that attributes Kafka requests and sudo commands to a run.

Runs on hosts too. A run authenticates as a broker, so the tag travels in the client ID, from which
`AuditFiles.java` copies it into audit events. Commands on hosts inherit it through
`engine.ssh_channel`.
"""

from __future__ import annotations

import getpass
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager

#: Holds ``OPERATOR:DEPLOY``.
RUN_VARIABLE = "STRONGBOX_RUN"
_LONGEST_RUN_WORD = 100  # brokers keep 250 characters of a client ID


def current_operator_deploy_tag() -> str:
    """Return the current run's ``OPERATOR:DEPLOY``, or an empty string outside a run."""
    return os.environ.get(RUN_VARIABLE, "")


def current_operator_name() -> str:
    """Return the login name of this machine's user."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # a container's user may have no name
        return f"uid-{os.getuid()}"


@contextmanager
def set_operator_deploy_tag(deploy: str) -> Iterator[None]:
    """Attribute the requests made in the block to this machine's user and to *deploy*."""
    before = current_operator_deploy_tag()
    os.environ[RUN_VARIABLE] = ":".join(
        re.sub(r"[^A-Za-z0-9._@-]", "_", word)[:_LONGEST_RUN_WORD] or "_"
        for word in (current_operator_name(), deploy)
    )
    try:
        yield
    finally:
        os.environ[RUN_VARIABLE] = before
