"""The program with which earlier releases reconciled topics, ACLs and quotas. Runs on hosts."""

from __future__ import annotations

import json
import sys
from dataclasses import asdict
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import ServerConnection, Transport
from strongbox.roles.access.host.reconcile import (
    AccessListing,
    _describe_record_losses,
    _find_shortened_topics,
    apply_access,
    compare_access,
    diff_access,
    fetch_access_listing,
    list_access,
)
from strongbox.roles.access.plan import AccessChanges, DesiredAccess, parse_desired_access


def find_record_losses(connection: ServerConnection, changes: AccessChanges) -> list[str]:
    """Return a line for each topic of which the changes delete stored records."""
    return _describe_record_losses(changes, _find_shortened_topics(connection, changes))


def to_former_listing(listing: AccessListing) -> dict[str, Any]:
    return {"rights": sorted(listing.acls), "quotas": listing.quotas, "logins": listing.scram_users}


def fetch_acls_quotas_scram_users(ask: Transport) -> dict[str, Any]:
    return to_former_listing(fetch_access_listing(ask))


def diff_topics_acls_quotas(question: dict[str, Any], wanted: DesiredAccess) -> dict[str, Any]:
    return asdict(diff_access(ServerConnection.of(question), wanted))


def main(question: dict[str, Any], step: str, holder: str) -> None:
    connection = ServerConnection.of(question)
    try:
        if step == "look":
            print(json.dumps(to_former_listing(list_access(connection))))
        elif step == "compare":
            diff = compare_access(connection, parse_desired_access(sys.stdin.read()))
            print(json.dumps(asdict(diff)))
        else:
            apply_access(connection, parse_desired_access(sys.stdin.read()), holder)
    except CallError as error:
        if step == "change":
            sys.exit(str(error))
        print(json.dumps({"problem": str(error)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
