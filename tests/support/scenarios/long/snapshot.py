"""Takes and restores snapshots of the guests' disks."""

import subprocess


def _locate_snapshot(cluster, host, disk):
    return cluster.lab.folder / f"snapshot-{host.name}-{disk.name}.img"


def take_snapshot(cluster, host, disk):
    """Copy a disk as it is at one moment. Like a storage system, this flushes nothing."""
    cluster.ssh(host.name, f"dmsetup suspend --nolockfs strongbox-{disk.name}")
    try:
        subprocess.run(["cp", disk.image, _locate_snapshot(cluster, host, disk)], check=True)
    finally:
        cluster.ssh(host.name, f"dmsetup resume strongbox-{disk.name}")


def restore_snapshot(cluster, host, disk):
    """Provide the disk for the machine that replaces a destroyed host."""
    disk.image.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cp", _locate_snapshot(cluster, host, disk), disk.image], check=True)
