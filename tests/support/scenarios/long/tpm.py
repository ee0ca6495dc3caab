"""Gives a guest a software TPM, whose state is on none of its disks, and copies those disks."""

import subprocess
from contextlib import contextmanager

from lab import network
from tests.support.execution.speed import until
from tests.support.hosts.swtpm import WRAPPED, WRAPPER
from tests.support.scenarios.long.storage import install_packages

_PORT = 2321  # the next one is the control port


def connect_to_tpm(cluster, host):
    """The guests' kernel has no TPM driver, so systemd is told to use the lab's network."""
    install_packages(cluster, host, "tpm2-tools", "libtss2-tcti-swtpm0")
    device = f"swtpm:host={cluster.lab.gateway.ip},port={_PORT}"
    variables = f"SYSTEMD_TPM2_DEVICE={device}\nTPM2TOOLS_TCTI={device}\n"
    cluster.ssh(host, "cat >/etc/tpm.env", stdin=variables)
    cluster.ssh(host, "echo 'Defaults env_file=/etc/tpm.env' >/etc/sudoers.d/tpm")
    for name in WRAPPED:
        cluster.ssh(host, f"install /dev/stdin /usr/local/bin/{name}", stdin=WRAPPER)


@contextmanager
def running_tpm(cluster, name):
    """Run the TPM of that name during the block. It then loses power, and keeps its state."""
    folder, address = cluster.lab.folder / f"tpm-{name}", cluster.lab.gateway.ip
    folder.mkdir(exist_ok=True)
    with subprocess.Popen(
        [*network.inside(cluster.lab), "swtpm", "socket", "--tpm2", "--tpmstate", f"dir={folder}",
         "--server", f"type=tcp,bindaddr={address},port={_PORT}",
         "--ctrl", f"type=tcp,bindaddr={address},port={_PORT + 1}",
         "--flags", "not-need-init,startup-clear"],
        stdout=subprocess.DEVNULL,
    ) as server:  # fmt: skip
        try:
            until(lambda: cluster.within("ss", "-Hltn", f"sport = {_PORT}").stdout, "a TPM")
            yield
        finally:
            server.kill()


def clear_tpm(cluster, host):
    """Clear the running TPM, as the firmware's menu does."""
    tcti = '"$SYSTEMD_TPM2_DEVICE"'
    cluster.ssh(host, f"tpm2_clear --tcti {tcti} --auth-hierarchy platform")


@contextmanager
def booted_from_copied_disks(cluster, host, has_data=True):
    """During the block, a guest with copies of the host's disks has its address.

    :param has_data: otherwise, only the root disk is copied, and the others are empty.
    """
    cluster.tool("stop", host)
    disks = [disk.image for disk in cluster.lab.disks(cluster.lab.host(host))]
    images = [cluster.lab.host_folder(host) / "root.cow", *disks]
    for image in images:
        original = image.rename(f"{image}.original")
        copy = ["cp", "--sparse=always"] if has_data or image not in disks else ["truncate", "-r"]
        subprocess.run([*copy, original, image], check=True)
    try:
        cluster.tool("start", host)
        yield
    finally:
        cluster.tool("cut", host)
        for image in images:
            image.with_name(f"{image.name}.original").replace(image)
        cluster.tool("start", host)
