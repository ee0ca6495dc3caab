"""A guest with AppArmor, whose volumes are a thin LV, a multipath device and an Azure LUN."""

from bench.hosts import packages
from lab import lifecycle
from tests.support.disks.volume_declarations import DISK
from tests.support.execution.speed import until
from tests.support.hosts.debs import install_debs

DEVICES = {
    "main": "/dev/mapper/system-main",
    "data1": "/dev/disk/by-id/dm-uuid-mpath-lab-data1",
    "data2": "/dev/disk/azure/scsi1/lun0",
}
LAYOUT = {name: {"device": it, "min_gib": 1, "max_gib": 2} for name, it in DEVICES.items()}
#: The kernel's names of the disk data1.
PATHS = ("ubdc", "ubdp")
CREATE_THIN_VOLUME = f"""set -e
vgcreate system {DISK}main
lvcreate --thinpool pool --extents 95%FREE system
lvcreate --name main --virtualsize 1800M --thinpool system/pool"""
_PACKAGES = ("lvm2", "thin-provisioning-tools", "multipath-tools", "apparmor")
# The guest has no Hyper-V bus, by which Azure's own rules find a LUN.
_CONFIGURE = f"""set -e
cat >/etc/udev/rules.d/59-lab-storage.rules <<'END'
KERNEL=="{PATHS[1]}", ENV{{ID_SERIAL}}="lab-data1", SYMLINK+="disk/by-id/lab-data1"
ENV{{ID_SERIAL}}=="lab-data2", SYMLINK+="disk/azure/scsi1/lun0"
END
cat >/etc/multipath.conf <<'END'
defaults {{
    find_multipaths greedy
    path_checker directio
    uid_attrs "ubd:ID_SERIAL"
}}
blacklist_exceptions {{
    devnode "^({"|".join(PATHS)})$"
    property "ID_SERIAL"
}}
END"""


def install_packages(cluster, host, *names):
    install_debs(cluster, host, packages(*names), "dpkg --force-unsafe-io --install")


def prepare_host(cluster, name):
    """Install the packages, attach data1 a second time, and reboot."""
    host, driver = cluster.lab.host(name), lifecycle.driver(cluster.lab)
    cluster.ssh(name, _CONFIGURE)
    install_packages(cluster, name, *_PACKAGES)
    image = cluster.lab.disk(host, "data1").image
    driver.plug_image(host, PATHS[1], image, "lab-data1", keep=True)
    driver.set_kernel_options(host, "security=apparmor")
    cluster.tool("reboot", name)
    assert "(enforce)" in cluster.ssh(name, "cat /sys/kernel/security/apparmor/profiles")
    until(lambda: list_paths(cluster, name) == {*PATHS}, "both paths", 1)


def list_paths(cluster, name):
    """Return the paths that the multipath device has now."""
    below = cluster.ssh(name, f"lsblk -slno KNAME {DEVICES['data1']}", check=False)
    return {*below.split()[1:]}


def reboot_unattended(cluster, name, volumes):
    """Reboot a host, whose broker must return with the volumes' keys from the key service."""
    cluster.tool("reboot", name)
    until(lambda: cluster.ssh(name, "ss -Hltn sport = 9094"), "the broker", 3)
    journal = cluster.ssh(name, "journalctl -b -t strongbox-key")
    assert all(f"strongbox-{volume}: key delivered" in journal for volume in volumes), journal
