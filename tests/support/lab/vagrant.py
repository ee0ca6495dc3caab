"""Vagrant's machine files, for several test files."""

import json

from lab.vagrant import plan

HOST_KEY = (
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKwFkfgPWy4VWgyz8fD4GpoUTwU5OVCvPjR2OmkZkggK root@vm"
)


def write(folder, **changes):
    record = {
        "name": "kafka1", "role": "brokers", "number": 1,
        "address": "192.168.56.101", "provider": "libvirt", "user": "deploy",
        "disks": [{"name": "main", "serial": "sb-kafka1-main", "gib": 4}],
        "key": "/keys/kafka1", "host_key": HOST_KEY,
    } | changes  # fmt: skip
    file = plan.records(folder) / f"{record['name']}.json"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(record))
    return file
