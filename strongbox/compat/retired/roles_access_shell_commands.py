"""The shell command with which earlier releases reconciled topics, ACLs and quotas."""

from __future__ import annotations

import json
import math
from dataclasses import asdict
from pathlib import Path

from strongbox.compat.retired import roles_access_host_reconcile as program
from strongbox.compat.retired.engine_bundler import bundled_program_command
from strongbox.protocol.any_server_query import ServerConnection


def reconcile_command(
    question: ServerConnection | str, step: str, holder: str = "", lasts_s: float = 0
) -> str:
    connection = json.dumps(asdict(ServerConnection.of(question)))
    limit_s = 3600 + math.ceil(2 * lasts_s)
    return bundled_program_command(Path(program.__file__), limit_s, connection, step, holder)
