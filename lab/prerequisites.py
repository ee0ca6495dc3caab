"""Installs the missing Debian packages of the lab and all tests: ``python lab/prerequisites.py``.

With ``check``, only those of that make target; ``vagrant`` adds those for virtual
machines. Standard library only, as it runs before the virtual environment exists.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Mapping

# The package of each program. Building the image needs only this one.
IMAGE = {"mmdebstrap": "mmdebstrap"}
LAB = IMAGE | {
    "ssh": "openssh-client",
    "ssh-keygen": "openssh-client",
    "java": "default-jre-headless",
    "mvn": "maven",
    "systemd-nspawn": "systemd-container",
    "linux.uml": "user-mode-linux",
    "uml_mconsole": "uml-utilities",
    "/usr/bin/python3": "python3",  # for lab/uml_launch.py
    "patchelf": "patchelf",
    "mke2fs": "e2fsprogs",
    "ip": "iproute2",
    "nsenter": "util-linux",
    "mount": "mount",
    # For docs/tutorial.md.
    "kcat": "kcat",
    "tcpdump": "tcpdump",
}
#: Tests run the hosts' software with Debian's Java, as the lab's hosts do.
HOST_JAVA_BIN = "/usr/lib/jvm/default-java/bin"
CHECK = {
    f"{HOST_JAVA_BIN}/javac": "default-jdk-headless",
    "/usr/bin/python3": "python3",  # for host programs
    "mvn": "maven",
    "ssh-keygen": "openssh-client",
    "openssl": "openssl",
    "curl": "curl",
    "pgrep": "procps",  # and kill
    "cryptsetup": "cryptsetup-bin",
    # For tests of RPM distributions.
    "dnf": "dnf",
    "rpmbuild": "rpm",
    "createrepo_c": "createrepo-c",
    # An HSM for CA keys.
    "softhsm2-util": "softhsm2",
}
PROGRAMS = (
    LAB
    | CHECK
    | {
        "strace": "strace",
        "xz": "xz-utils",
        # What the volumes role runs on hosts; its tests run it on loop devices of this machine.
        "mkfs.xfs": "xfsprogs",
        "mkfs.ext4": "e2fsprogs",
        "sgdisk": "gdisk",
        "sfdisk": "fdisk",
        # For tests: a software TPM and its tools.
        "swtpm": "swtpm",
        "tpm2_getrandom": "tpm2-tools",
        # For tests: the printed commands that destroy a CA key in an HSM and in AWS KMS.
        "pkcs11-tool": "opensc",
        "aws": "awscli",
        # What the heap dump script runs on hosts.
        "gdb": "gdb-minimal",
    }
)
# Only the Vagrant targets need these.
VAGRANT = {
    "vagrant": "vagrant-libvirt",  # depends on vagrant
    "libvirtd": "libvirt-daemon-system",
    "qemu-system-x86_64": "qemu-system-x86",
    "qemu-img": "qemu-utils",
    "dnsmasq": "dnsmasq-base",
}
# The virtual environment may need a package at the same time.
_WAIT = "-oDPkg::Lock::Timeout=600"
_LAST = 2000  # characters of apt's output, of which the end says what is wrong


class InstallError(SystemExit):
    """Ends the program with the package manager's error."""


def missing(programs: Mapping[str, str]) -> list[str]:
    """Packages to install, each once, in order."""
    path = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
    wanted = [
        package for program, package in programs.items() if not shutil.which(program, path=path)
    ]
    return list(dict.fromkeys(wanted))


def install(packages: list[str]) -> None:
    """Install the packages. The package lists are updated only if the first attempt fails."""
    command = ["apt-get", "install", "-y", "-q", "--no-install-recommends", _WAIT, *packages]
    try:
        _run(command)
    except InstallError:
        _run(["apt-get", "update", "-q"])
        _run(command)


def _run(command: list[str]) -> None:
    print(f"--> {shlex.join(command)}", flush=True)
    result = subprocess.run(
        command,
        env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    if result.returncode != 0:
        raise InstallError(f"{result.stdout[-_LAST:]}\n{shlex.join(command[:2])} failed")


def main(programs: Mapping[str, str] = PROGRAMS) -> None:
    packages = missing(programs)
    if not packages:
        return
    needs = f"these Debian packages are needed: {' '.join(packages)}"
    if not shutil.which("apt-get"):
        raise InstallError(f"{needs}; this machine has no apt-get to install them")
    if os.geteuid() != 0:
        raise InstallError(f"{needs}; install them, or run as root")
    print(needs, flush=True)
    install(packages)
    if packages := missing(programs):
        raise InstallError(f"still missing after installing: {' '.join(packages)}")


if __name__ == "__main__":
    of = {"check": CHECK, "vagrant": PROGRAMS | VAGRANT}
    main(of[sys.argv[1]] if sys.argv[1:] else PROGRAMS)
