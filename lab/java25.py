"""Debian 13's Java 25, which has hybrid key exchange, for hosts that reach no mirror."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from pathlib import Path

from lab import image, kernel
from lab.__main__ import ssh_command
from lab.state import Lab, LabError

PACKAGE = "openjdk-25-jre-headless"
JAVA = "/usr/lib/jvm/java-25-openjdk-amd64/bin/java"
#: Settings with which a run installs and uses it.
SETTINGS = {"common_packages": [PACKAGE, "openssl", "curl", "python3"], "common_java": JAVA}
# The image has no manual pages, and the package cannot be configured without their folder.
_MIRROR = """set -e; mkdir -p /srv/mirror /usr/share/man/man1; cd /srv/mirror; cat >java.deb
{ dpkg-deb --field java.deb; echo Filename: ./java.deb; echo Size: $(stat -c %s java.deb)
echo SHA256: $(sha256sum <java.deb | cut -c1-64); } >Packages
rm -rf /etc/apt/sources.list.d/*; echo "deb [trusted=yes] file:/srv/mirror ./" >/etc/apt/sources.list"""  # noqa: E501


def fetch(archives: Path, package: str = PACKAGE) -> Path:
    """Return a package of Debian 13, downloaded once from this machine's Debian mirror."""
    kept = archives / f"{package}.deb"
    if not kept.exists():
        with tempfile.TemporaryDirectory(dir=archives) as folder:
            apt = kernel.apt_of(image.SUITES["13"], Path(folder))
            subprocess.run([*apt, "download", package], cwd=folder, check=True)
            shutil.move(next(Path(folder).glob("*.deb")), kept)
    return kept


def unpack(archives: Path, folder: Path) -> Path:
    """Make it run on this machine, from *folder*, with Debian 13's libc. Return its launcher."""
    for package in (PACKAGE, "libc6"):
        subprocess.run(["dpkg-deb", "--extract", fetch(archives, package), folder], check=True)
    java = folder / JAVA.lstrip("/")
    for link in java.parents[1].rglob("*"):
        if link.is_symlink() and link.readlink().is_absolute():  # into /etc
            target = folder / link.readlink().relative_to("/")
            link.unlink()
            link.symlink_to(target)
    (loader,) = folder.glob("usr/lib/*/ld-linux-*")
    # Unlike RUNPATH, RPATH also applies to the libraries that the launcher loads.
    paths = ("--force-rpath", "--set-rpath", f"{loader.parent}:{java.parents[1]}/lib")
    subprocess.run(["patchelf", "--set-interpreter", loader, *paths, java], check=True)
    return java


def offer(lab: Lab) -> None:
    """Give each host a local repository with the package. Nothing is installed."""
    for host in lab.hosts():
        with fetch(lab.archives).open("rb") as package:
            command = ssh_command(lab, host.name, f"sudo sh -c '{_MIRROR}'")
            if subprocess.run(command, stdin=package, check=False).returncode:
                raise LabError(f"{host.name}: the repository for {PACKAGE} could not be created")
