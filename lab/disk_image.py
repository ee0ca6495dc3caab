"""The guests' root disk: the image, the kernel's modules and the files in ``lab/guest``."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import fetch, image, kernel, software
from lab.dist.__main__ import Release
from lab.kernel import Kernel
from lab.state import LabError, lock_folder

GUEST = Path(__file__).with_name("guest")
SIZE = "6G"  # sparse, and hosts keep only what they change
_SCRIPT = """
set -eu
layers=$1 modules=$2 guest=$3 disk=$4 size=$5
mount -t tmpfs tmpfs /mnt
mkdir /mnt/upper /mnt/work /mnt/root
mount -t overlay overlay -o "lowerdir=$layers,upperdir=/mnt/upper,workdir=/mnt/work" /mnt/root
mkdir -p /mnt/root/usr/lib/modules /mnt/root/usr/lib/lab/host
cp -r "$modules" /mnt/root/usr/lib/modules/
cp -r "$guest/." /mnt/root/
chroot /mnt/root depmod "${modules##*/}"
# Of no use to these hosts; a process costs much to start here.
chroot /mnt/root systemctl --quiet mask \
  modprobe@configfs.service modprobe@efi_pstore.service modprobe@fuse.service \
  modprobe@loop.service sys-kernel-config.mount sys-fs-fuse-connections.mount \
  sys-kernel-debug.mount sys-kernel-tracing.mount dev-hugepages.mount dev-mqueue.mount \
  proc-sys-fs-binfmt_misc.automount systemd-binfmt.service systemd-network-generator.service \
  systemd-update-utmp.service systemd-update-utmp-runlevel.service systemd-pstore.service
# What Ctrl+Alt+Del does, which the lab presses: like the power button, not like reset.
ln -s /lib/systemd/system/poweroff.target /mnt/root/etc/systemd/system/ctrl-alt-del.target
# Without an index, a folder's files are found in the order of their names.
mke2fs -q -t ext4 -O ^dir_index -L root -d /mnt/root "$disk" "$size"
"""


def name(of: Kernel, release: Release | None = None) -> str:
    """Return the disk's file name, which identifies the image, this recipe and the kernel."""
    recipe = hashlib.sha256(f"{software.name(release)}{SIZE}{_SCRIPT}".encode())
    for file in sorted(item for item in GUEST.rglob("*") if item.is_file()):
        recipe.update(f"{file.relative_to(GUEST)}\0".encode() + file.read_bytes())
    return f"{image.key()}-{recipe.hexdigest()[:12]}-{of.release}.ext4"


def list_current(archives: Path) -> list[str]:
    """Return the names of the disks that new hosts get. Another lab may be about to use one."""
    try:
        chosen = kernel.present(archives)
    except LabError:  # containers need no kernel
        return []
    return [name(chosen, release) for release in software.RELEASES]


def kernel_of(disk: str, archives: Path) -> Kernel:
    """Return the kernel whose modules the disk has.

    :raises LabError: if that kernel was removed.
    """
    parts = disk.removesuffix(".ext4").split("-", 2)
    if len(parts) < 3:  # made before there was a choice
        return kernel.installed()
    return kernel.named(parts[2], archives)


def build(
    images: Path, archives: Path, say: Callable[[str], None], release: Release | None = None
) -> Path:
    """Return the disk's file, building it if necessary. A failed build leaves nothing.

    :param archives: the folder of downloads.
    :param release: the preinstalled Kafka release.
    """
    release = release or fetch.preinstalled_release()
    disk = images / name(kernel.present(archives), release)
    if disk.exists():
        return disk
    with ThreadPoolExecutor(1) as pool:
        fetched = pool.submit(kernel.fetch, archives, say)
        root = software.build(images, archives, say, release, *list_current(archives))
    chosen = fetched.result()
    disk = images / name(chosen, release)
    with lock_folder(images, say):
        if not disk.exists():
            say("making the hosts' root disk (once, a few seconds)")
            disks = (name(chosen, it) for it in software.RELEASES)
            image.remove_unused(images, *disks, *map(software.name, software.RELEASES))
            temporary = disk.with_suffix(".new")
            try:
                _make(software.layers(images, root), chosen.modules, temporary)
                temporary.rename(disk)
            finally:
                temporary.unlink(missing_ok=True)
    return disk


def _make(layers: str, modules: Path, disk: Path) -> None:
    arguments = (layers, str(modules), str(GUEST), str(disk), SIZE)
    image.run_script("the hosts' root disk could not be made", _SCRIPT, *arguments)
