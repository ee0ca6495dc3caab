"""The root image of the lab's hosts: Debian with systemd, sshd and a Java runtime, made once."""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from lab.state import ADMIN, USER, USER_ID, LabError, alone

SUITE = "bookworm"
#: Debian's releases, by number; `RELEASE` in the environment says which new hosts get.
SUITES = {"12": SUITE, "13": "trixie"}
RELEASE = "STRONGBOX_LAB_DEBIAN"
PACKAGES = (
    "systemd", "systemd-sysv", "dbus", "openssh-server", "sudo", "iproute2", "procps", "openssl",
    "ca-certificates", "curl", "netcat-openbsd", "openjdk-17-jre-headless", "gdb-minimal",
    # Of use only to hosts with a kernel of their own; one image for both is less to build.
    "udev", "kmod", "cryptsetup-bin", "dmsetup", "xfsprogs", "e2fsprogs", "python3",
    "python3-cryptography", "prometheus-node-exporter",
    "locales",  # for `lab.corporate`
)  # fmt: skip
# What Debian 13 has instead of packages of 12.
_IN_13 = {
    "openjdk-17-jre-headless": ("openjdk-21-jre-headless",),
    "cryptsetup-bin": ("cryptsetup-bin", "systemd-cryptsetup"),
}
# Hosts have no way out, so nothing may try; what is not needed must not take CPU from the brokers.
# Units that watch a path cost an inotify instance each, of which the machine has few for all hosts.
SETUP = f"""
set -eu
useradd --uid {USER_ID} --create-home --shell /bin/bash {USER}
install -d -m 700 -o {USER} -g {USER} /home/{USER}/.ssh
echo '{USER} ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/{USER}
chmod 440 /etc/sudoers.d/{USER}
# Used only with lab.corporate: without its files, the account has no key and no sudo rule.
useradd --create-home --shell /bin/bash {ADMIN}
localedef --inputfile de_DE --charmap UTF-8 de_DE.UTF-8
rm -f /etc/ssh/ssh_host_*
cat >/etc/ssh/sshd_config.d/lab.conf <<'END'
HostKey /etc/ssh/ssh_host_ed25519_key
UseDNS no
PasswordAuthentication no
PermitRootLogin no
MaxSessions 50
MaxStartups 100
KexAlgorithms curve25519-sha256,curve25519-sha256@libssh.org
END
# Each connection, and each sudo, costs what these do for people.
sed -i -E '/pam_(motd|mail|selinux)/d' /etc/pam.d/sshd
echo 'Defaults !pam_session' >/etc/sudoers.d/lab
mkdir -p /var/log/journal
systemctl enable -q systemd-networkd ssh
systemctl mask -q apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer e2scrub_reap.service \
  fstrim.timer dpkg-db-backup.timer motd-news.timer getty.target console-getty.service \
  systemd-resolved.service systemd-timesyncd.service systemd-networkd-wait-online.service \
  systemd-logind.service systemd-homed.service \
  systemd-ask-password-console.path systemd-ask-password-wall.path prometheus-node-exporter.service
# systemd runs these each time that it reads its units, and none has anything to do here.
mkdir -p /etc/systemd/system-generators
for name in debug getty gpt-auto hibernate-resume integritysetup rc-local run system-update sysv \
  veritysetup; do ln -s /dev/null /etc/systemd/system-generators/systemd-$name-generator; done
: >/etc/machine-id
rm -f /etc/resolv.conf
rm -rf /var/cache/apt/* /var/lib/apt/lists/* /usr/share/doc /usr/share/man
"""
_WORDS_OF_FAILURE = 2000


def release() -> str:
    """Number of the release of Debian that new hosts get.

    :raises LabError: when there is no image of it.
    """
    found = os.environ.get(RELEASE) or next(iter(SUITES))
    if found not in SUITES:
        raise LabError(f"{RELEASE}={found}: hosts have Debian {' or '.join(SUITES)}")
    return found


def _packages(of: str) -> tuple[str, ...]:
    if of == "12":
        return PACKAGES
    return tuple(name for package in PACKAGES for name in _IN_13.get(package, (package,)))


def key(of: str = "") -> str:
    """Names the image that this recipe makes.

    :param of: another release than that of new hosts.
    """
    of = of or release()
    return hashlib.sha256(f"{SUITES[of]}{_packages(of)}{SETUP}".encode()).hexdigest()[:12]


def record(host_folder: Path) -> Path:
    """Where a host keeps the key of the image it was made from."""
    return host_folder / "image"


def build(images: Path, say: Callable[[str], None]) -> Path:
    """The image's folder; made when this recipe has none yet. A broken build leaves nothing.

    :param images: the folder of all labs' images.
    """
    image = images / key()
    with alone(images, say):
        if not image.is_dir():
            of = release()
            say(f"building the hosts' image of Debian {of} (once, about two minutes)")
            remove_unused(images)
            bootstrap(image, _packages(of), SETUP, SUITES[of])
    return image


def bootstrap(image: Path, packages: Sequence[str], setup: str, suite: str = SUITE) -> None:
    """Makes the folder a Debian root. A failure leaves nothing.

    :param setup: shell script that runs inside it as root.
    """
    temporary = image.with_suffix(".new")
    # Ends with this process, however that ends, and takes its mounts with it.
    alone = [
        "setpriv", "--pdeathsig", "KILL",
        "unshare", "--pid", "--fork", "--kill-child", "--mount", "--mount-proc",
    ]  # fmt: skip
    command = [
        "mmdebstrap", "--variant=minbase", "--mode=root", "--quiet",
        f"--include={','.join(packages)}",
        # A loss of power costs a build that begins again, so none is written through to the disk.
        "--dpkgopt=force-unsafe-io",
        '--customize-hook=rm "$1"/etc/dpkg/dpkg.cfg.d/99mmdebstrap',
        f'--customize-hook=chroot "$1" sh -c {shlex.quote(setup)}',
        suite, str(temporary),
    ]  # fmt: skip
    try:
        result = subprocess.run([*alone, *command], capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise LabError(f"mmdebstrap failed:\n{result.stderr[-_WORDS_OF_FAILURE:]}")
        temporary.rename(image)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)


def by_script(failure: str, script: str, *words: str, stdin: str = "") -> None:
    """Runs a shell script whose mounts, such as an overlay, end with it.

    :raises LabError: when it fails, after those words.
    """
    result = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, "sh", *words],
        input=stdin, capture_output=True, text=True, check=False,
    )  # fmt: skip
    if result.returncode != 0:
        raise LabError(f"{failure}: {result.stderr.strip()}")


def used(images: Path) -> dict[str, list[str]]:
    """Image key -> names of the labs that have hosts made from it."""
    found: dict[str, list[str]] = {}
    for file in sorted(images.parent.glob("*/hosts.d/*/image")):
        labs = found.setdefault(file.read_text(), [])
        if file.parts[-4] not in labs:
            labs.append(file.parts[-4])
    return found


def remove_unused(images: Path, *needed: str) -> None:
    """Removes images that no host was made from, and what an interrupted build has left.

    Those of the other releases stay, as the next lab may have one of them.

    :param needed: names of images that stay all the same.
    """
    others = {key(of) for of in SUITES if of != release()}
    there = (item.name for item in images.iterdir())
    _remove(images, *needed, *(name for name in there if name.partition("-")[0] in others))


def _remove(images: Path, *needed: str) -> None:
    """Removes all images but those needed and those that hosts were made from.

    A disk image (`lab.disk_image`) is named after the key of the image it was made from, and keeps
    that too.
    """
    kept = {*used(images), *needed}
    kept |= {name.partition("-")[0] for name in kept}
    for item in images.iterdir():
        if item.name not in kept:
            if item.is_dir():
                shutil.rmtree(item)
            else:
                item.unlink()


def purge(images: Path, say: Callable[[str], None]) -> None:
    """Removes the images; those that a lab's hosts run from stay, and are told."""
    if not images.is_dir():
        return
    with alone(images, say):
        _remove(images)
        for name, labs in used(images).items():
            say(f"image {name} stays: used by lab {', '.join(labs)}")
    if not any(images.iterdir()):
        images.rmdir()
