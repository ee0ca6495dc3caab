"""Measures how long the ACLs of many applications take to plan. Needs no lab.

python -m bench.access_plan [--rights 10000] [--hosts 6]
"""

from __future__ import annotations

import tempfile
import time
from pathlib import Path

from bench.declaration import declare
from bench.figures import options
from strongbox.inventory.cluster import build_cluster
from strongbox.roles.access.acl_format import format_access_changes
from strongbox.roles.access.plan import ObservedAccess, plan_access_changes
from strongbox.wiring.access import desired_access_state

_OF_EACH = 10


def main() -> None:
    arguments = options(__doc__, rights=10_000, hosts=6)
    rights = {
        f"application{number}": {
            "produces": [f"topic{number}", f"more{number}-*"], "consumes": ["all"],
            "may": "Describe group all",
        }
        for number in range(arguments.rights // _OF_EACH)
    }  # fmt: skip
    with tempfile.NamedTemporaryFile(suffix=".tgz") as archive:
        hosts = declare(max(8, arguments.hosts), Path(archive.name))
    for item in hosts.values():
        item.data["access_acls"] = rights  # type: ignore[index]
    began = time.process_time()
    declared = desired_access_state(build_cluster(hosts))
    checked = time.process_time()
    # The ACLs of all applications but one exist, and so do half as many undeclared ones.
    there = frozenset(item for item in declared.acls if item.principal != "User:application0")
    others = frozenset(item._replace(principal=f"User:old{item.principal}") for item in there)
    found = ObservedAccess(acls=there | others)
    for complete in (frozenset[str](), frozenset({"acls"})):
        changes = plan_access_changes(found, type(declared)(acls=declared.acls, complete=complete))
        lines = format_access_changes(changes, found)
    planned = time.process_time()
    print(f"{len(declared.acls)} ACLs on {len(hosts)} hosts: {checked - began:.1f} s of processor "
          f"time to check, {planned - checked:.1f} s to plan {len(lines)} changes")  # fmt: skip


if __name__ == "__main__":
    main()
