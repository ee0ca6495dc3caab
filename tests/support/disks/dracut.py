"""Boots a Debian 13 guest from an initramfs that Debian's dracut builds on it."""

import base64
import subprocess

from lab import lifecycle
from lab.kernel import apt_of
from tests.support.hosts.debs import install_debs

_PACKAGES = ("dracut-core", "dracut-install", "cpio")
_IMAGE = "/var/tmp/initramfs.img"


def install(cluster, host, folder):
    subprocess.run([*apt_of("trixie", folder / "apt"), "download", *_PACKAGES],
                   cwd=folder, check=True)  # fmt: skip
    names = [path.name for path in folder.glob("*.deb")]
    packed = subprocess.check_output(["tar", "-C", folder, "-c", *names])
    install_debs(cluster, host, packed, "dpkg --install")


def build_initramfs(cluster, host):
    """Build it as for a host with an encrypted root, and return the crypttab that it contains."""
    cluster.ssh(
        host, f"dracut -q --force --no-compress --hostonly --add systemd-cryptsetup {_IMAGE}"
    )
    return cluster.ssh(host, f"lsinitrd -f etc/crypttab {_IMAGE}")


def boot_from_initramfs(cluster, host):
    """Later boots use it too."""
    image = cluster.lab.folder / f"{host}-initramfs.img"
    image.write_bytes(base64.b64decode(cluster.ssh(host, f"base64 {_IMAGE}; rm {_IMAGE}")))
    cluster.tool("stop", host)
    lifecycle.driver(cluster.lab).set_kernel_options(cluster.lab.host(host), f"initrd={image}")
    cluster.tool("start", host)
