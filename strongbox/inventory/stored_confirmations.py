"""Ignores confirmations in group_data and the inventory, where they would hold for every run.

They are not refused, so that one that was forgotten stops no run that does not need it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

# Those that are missing here are checked where they are used.
_CONFIRMATIONS = (
    "adopt_finalise",
    "common_approve",
    "ebs_delete_old",
    "migrate_finalise",
    "volumes_erase_confirm",
    "volumes_header_confirm",
    "volumes_keyslot_confirm",
    "volumes_reencrypt_confirm",
    "volumes_wipe_confirm",
)


def read_host_data(host: Any) -> dict[str, Any]:
    """Return a pyinfra host's data, with only the confirmations that were given with ``--data``."""
    ignored = _list_stored(host)
    return {key: value for key, value in host.data.dict().items() if key not in ignored}


def describe_stored_confirmations(hosts: Iterable[Any]) -> list[str]:
    """Return a warning for each confirmation that `read_host_data` leaves out."""
    return [
        f"{key} is ignored, as it is for one run: remove it from group_data and the inventory, "
        "and give it with --data when a run asks for it"
        for key in sorted({key for host in hosts for key in _list_stored(host)})
    ]


def _list_stored(host: Any) -> list[str]:
    data, given = host.data.dict(), host.inventory.get_override_data()
    return [key for key in _CONFIRMATIONS if data.get(key) and key not in given]
