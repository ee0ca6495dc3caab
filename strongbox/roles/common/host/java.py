"""Whether a running service could be restarted on the declared Java."""

from __future__ import annotations

import shutil

from strongbox.roles.common.host.key_exchange import process


def is_missing_for_restart(unit: str, java: str, runtime: str = "/run") -> bool:
    return process(unit, runtime).running and not shutil.which(java)
