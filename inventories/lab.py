"""The embedded lab: pyinfra inventories/lab.py deploys/site.py

STRONGBOX_LAB chooses the lab. Its hosts live in a network namespace, which the process that loads
this file enters: SSH then reaches them like any others.
"""

import json as _json
import os as _os
import sys as _sys

from lab import network as _network
from lab import state as _state
from lab.lifecycle import driver as _driver

try:
    _lab = _state.current()
    _network.enter(_lab)
    _hosts = _lab.hosts()
except _state.LabError as _error:
    # pyinfra shows any other exception with a traceback.
    _sys.exit(f"inventories/lab.py: {_error}")


def _volumes(item: _state.Host) -> dict[str, object]:
    """Declare the host's disks as volumes, unless STRONGBOX_LAB_PLAIN=1."""
    disks = _lab.disks(item)
    if not disks or _os.environ.get("STRONGBOX_LAB_PLAIN"):
        return {"volumes_unencrypted": True}
    return {
        "volumes_layout": {
            disk.name: {
                "device": disk.link,
                "min_gib": disk.gib * 0.9,
                "max_gib": disk.gib * 1.1,
            }
            for disk in disks
        }
    }


# A container shares the machine's kernel, whose settings must not change.
_kernel: dict[str, object] = {"hardening_kernel_unprotected": not _driver(_lab).own_kernel}

_count = sum(_item.role == "brokers" for _item in _hosts)
_of_brokers: dict[str, object] = {}
if _count in (1, 2):
    # The replication factor cannot exceed the number of brokers.
    _of_brokers = {
        "kafka_default_replication_factor": _count,
        "kafka_min_insync_replicas": 1,
    }
    if len(_hosts) > 1:
        _of_brokers["kafka_allow_acks_from_one_replica"] = True
        _of_brokers["kafka_allow_unsafe_restart"] = _count == 1


# Brokers and controllers share one range of node IDs. Workers have no ID.
_numbered = {
    "zookeepers": ("zookeeper_id", 0),
    "controllers": ("controller_id", 1000),
    "brokers": ("kafka_broker_id", 0),
}


def _host(item: _state.Host, group: str) -> tuple[str, dict[str, object]]:
    identifier, base = _numbered.get(group, ("", 0))
    number = {identifier: base + item.number} if identifier else {}
    return (
        item.name,
        {
            "ssh_hostname": item.address,
            "ssh_port": 22,
            "ssh_user": _state.USER,
            "ssh_key": str(_lab.key),
            "ssh_known_hosts_file": str(_lab.known_hosts),
            "ssh_strict_host_key_checking": "yes",
            "ssh_allow_agent": False,
            "ssh_look_for_keys": False,
            "ssh_forward_agent": False,
            "common_hostname": item.fqdn,
            "common_addresses": [item.address],
        }
        | number
        | _volumes(item)
        | _kernel
        | (_of_brokers if group == "brokers" else {})
        | ({"connect_beside_broker": True} if group == "connect" != item.role else {}),
    )


zookeepers, controllers, brokers, connect = (
    [_host(_item, _group) for _item in _hosts if _group in _item.groups]
    for _group in ("zookeepers", "controllers", "brokers", "connect")
)

# group_data/all.py overrides these, and group_data/lab.py overrides that.
_messages: dict[str, object] = {}
if _lab.recipient:
    _who = {"writers": [_state.WRITER], "readers": [_state.READER]}
    _messages = {
        "messages_topics": {"encrypted-*": {"keys": ["age:lab"], **_who}},
        "messages_age_recipients": {"lab": [_lab.recipient]},
        "messages_age_identity_file": str(_lab.identity),
    }
_policy = _json.loads(_lab.key_policy.read_text()) if _lab.key_policy.exists() else {}
all = ([_item.name for _item in _hosts], _messages | _policy)
