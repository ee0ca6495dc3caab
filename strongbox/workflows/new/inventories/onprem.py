"""Inventory of a cluster on your own hosts: pyinfra inventories/onprem.py deploys/site.py

Replace the example hosts with yours. This file has the settings that differ between hosts: SSH
access, names, addresses and disks. Shared settings are in group_data/onprem.py.
"""

_DOMAIN = "kafka.example.com"


def _disk(link: str, gib: int) -> dict[str, object]:
    """Declare a disk by its stable name (ls -l /dev/disk/by-id) and its size, within 10%."""
    return {"device": f"/dev/disk/by-id/{link}", "min_gib": gib * 0.9, "max_gib": gib * 1.1}


def _host(name: str, address: str, **settings: object) -> tuple[str, dict[str, object]]:
    return (
        name,
        {
            "ssh_hostname": address,
            "ssh_user": "deploy",  # needs sudo
            "common_hostname": f"{name}.{_DOMAIN}",
            "common_addresses": [address],
            **settings,
        },
    )


def _controller(number: int, address: str, main: str) -> tuple[str, dict[str, object]]:
    layout = {"main": _disk(main, gib=100)}
    # For Kafka 3.9 with ZooKeeper, pass zookeeper_id=number instead of controller_id, and rename
    # the list `controllers` below to `zookeepers`.
    return _host(f"controller{number}", address, controller_id=1000 + number, volumes_layout=layout)


def _broker(number: int, address: str, main: str, data: str) -> tuple[str, dict[str, object]]:
    # Partitions are stored on the volumes other than `main`. Declare them before the first run.
    layout = {"main": _disk(main, gib=100), "data1": _disk(data, gib=1000)}
    return _host(f"kafka{number}", address, kafka_broker_id=number, volumes_layout=layout)


controllers = [
    _controller(1, "192.0.2.11", main="ata-DISK_SERIAL11"),
    _controller(2, "192.0.2.12", main="ata-DISK_SERIAL12"),
    _controller(3, "192.0.2.13", main="ata-DISK_SERIAL13"),
]
brokers = [
    _broker(1, "192.0.2.21", main="ata-DISK_SERIAL21", data="nvme-DISK_SERIAL21"),
    _broker(2, "192.0.2.22", main="ata-DISK_SERIAL22", data="nvme-DISK_SERIAL22"),
    _broker(3, "192.0.2.23", main="ata-DISK_SERIAL23", data="nvme-DISK_SERIAL23"),
]
