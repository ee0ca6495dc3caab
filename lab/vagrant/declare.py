"""Declares the machines to pyinfra, for inventories/vagrant.py and for its ``@vagrant`` connector.

The Vagrantfile runs ``python -m lab.vagrant.declare`` after each change. Standard library only,
see `lab.vagrant.plan`.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from typing import Any

from lab.state import PROJECT, VAGRANT, Lab, LabError, etc_hosts
from lab.vagrant import machines, plan
from lab.vagrant.machines import RecordedMachine

#: The file that pyinfra's connector reads from the working directory.
OPTIONS = PROJECT / "@vagrant.json"


def host_data(lab: Lab, made: RecordedMachine, brokers: int) -> dict[str, Any]:
    """Host data of one machine.

    :param brokers: how many there are.
    """
    role: dict[str, Any] = {"zookeeper_id": made.number}
    if made.role == "brokers":
        role = {
            "kafka_broker_id": made.number,
            "kafka_default_replication_factor": min(3, brokers),
            "kafka_min_insync_replicas": 2 if brokers > 2 else 1,
            "kafka_allow_acks_from_one_replica": brokers < 3,
            # Restarting a single broker is an outage.
            "kafka_allow_unsafe_restart": brokers == 1,
        }
    return {
        "ssh_hostname": made.address,
        "ssh_port": 22,
        "ssh_user": made.user,
        "ssh_key": made.key,
        "ssh_known_hosts_file": str(lab.known_hosts),
        "ssh_strict_host_key_checking": "yes",
        "ssh_allow_agent": False,
        "ssh_look_for_keys": False,
        "ssh_forward_agent": False,
        "common_hostname": made.fqdn,
        "common_addresses": [made.address],
        "volumes_layout": {
            # Disk image formats round the size.
            disk.name: {
                "device": made.device(disk),
                "min_gib": disk.gib * 0.99,
                "max_gib": disk.gib * 1.01,
            }
            for disk in made.disks
        },
        **role,
    }


def hosts(lab: Lab, made: Sequence[RecordedMachine], role: str) -> list[tuple[str, dict[str, Any]]]:
    """One group of a pyinfra inventory."""
    brokers = sum(item.role == "brokers" for item in made)
    return [(item.name, host_data(lab, item, brokers)) for item in made if item.role == role]


def write(lab: Lab) -> list[RecordedMachine]:
    """Rewrite known_hosts, the host names and pyinfra's options for the existing machines.

    :raises LabError: if a machine's record cannot be read.
    """
    made = machines.read(lab.folder)
    lab.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    lab.known_hosts.write_text("".join(item.known_host(item.host_key) for item in made))
    lab.etc_hosts.write_text(etc_hosts(made))
    if not made:
        OPTIONS.unlink(missing_ok=True)
        return made
    groups = {item.name: [item.role, VAGRANT] for item in made}
    data = dict(hosts(lab, made, "zookeepers") + hosts(lab, made, "brokers"))
    OPTIONS.write_text(json.dumps({"groups": groups, "data": data}, indent=1) + "\n")
    return made


if __name__ == "__main__":
    try:
        write(plan.lab())
    except LabError as error:
        sys.exit(str(error))
