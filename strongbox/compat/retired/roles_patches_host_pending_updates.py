"""Retired from `strongbox.roles.patches.host.pending_updates`."""

from __future__ import annotations

import json
from dataclasses import asdict

from strongbox.roles.patches.host.pending_updates import find_pending_updates


def main(unit: str, manager: str = "", java: str = "") -> None:
    found = asdict(find_pending_updates(unit, manager, java))
    print(json.dumps(found if manager else {key: found[key] for key in ("kernel", "stale")}))
