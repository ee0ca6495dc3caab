"""The program with which earlier releases stored connectors' secrets. Runs on hosts."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.connectors.host.secret_files import (
    Files,
    compare_secret_versions,
    delete_unused_secrets,
    probe_newest_secret,
    probe_secret_versions,
    probe_unused_secrets,
    store_secrets,
)


def find_matching_secret_versions(folder: Path, wanted: Mapping[str, Files]) -> dict[str, Any]:
    return {name: asdict(compare_secret_versions(folder / name, it)) for name, it in wanted.items()}


def main(step: str, folder: str, group: str) -> None:
    sent = json.loads(sys.stdin.read())
    try:
        if step == "look":
            print(json.dumps(probe_secret_versions(folder, sent["files"]), default=asdict))
        elif step == "write":
            store_secrets(folder, group, sent["numbers"], sent["files"])
        elif step == "held":
            found = probe_newest_secret(folder, sent["names"], sent["file"])
            print(json.dumps(found, default=lambda it: it.decode(errors="surrogateescape")))
        elif step == "old":
            print(json.dumps({"old": probe_unused_secrets(folder, sent["numbers"], sent["stay"])}))
        else:
            delete_unused_secrets(folder, sent["numbers"], sent["stay"])
    except CallError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(*sys.argv[1:])
