"""The identities of a host without a TPM.

The pinned one is on its encrypted root disk, or else on its volume ``main``. While that volume is
locked, the host has two others: one that a run has left for the reboot that it requested, and one
for each boot, whose fingerprint is on the console.
"""

from __future__ import annotations

import os
import re
import shlex
import stat
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from strongbox.engine.host.identity_files import (
    GENERATE_IDENTITY,
    MEMORY_FOLDER,
    ON_ROOT_DISK,
    ON_VOLUME,
    PINNED_MARKER,
    compute_fingerprint,
    extract_certificate,
    generate_identity,
    keep_in_memory,
    locate_in_memory,
    write_for_root,
    write_with_folders,
)
from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host.root_encryption import is_root_encrypted
from strongbox.engine.host.tpm_state import run_tool

ROOT_DISK_IDENTITY = "/etc/strongbox/host-identity.pem"
#: The hexadecimal digits of a fingerprint on the console: 96 bits.
CONSOLE_DIGITS = 24
# A file, as Kafka takes each folder in a log directory for a partition.
_FILE_ON_VOLUME = ".host-identity.pem"
_REBOOT_IDENTITY = "/etc/strongbox/host-identity.reboot"
_BOOT_IDENTITY = f"{MEMORY_FOLDER}/boot.pem"
_SCRIPT_PATH = "/etc/strongbox/host-identity.sh"
_UNIT_PATH = "/etc/systemd/system/host-identity.service"
_SHOW_FINGERPRINT = f"""\
# Written by strongbox. Creates a key for this boot, and shows its fingerprint on the console.
set -eu; umask 077
mkdir -p {MEMORY_FOLDER}; cd {MEMORY_FOLDER}; exec 9>lock; flock 9
[ ! -e {_BOOT_IDENTITY} ] || exit 0
{shlex.join(GENERATE_IDENTITY)} '/CN=strongbox boot identity' >boot.new 2>/dev/null
digits=$(openssl x509 -in boot.new -outform DER | sha256sum | cut -c -{CONSOLE_DIGITS})
echo "Fingerprint of $(uname -n) for strongbox: $(echo "$digits" | sed 's/..../-&/g; s/-//')" >issue
mv boot.new {_BOOT_IDENTITY}
timeout 10 sh -c '{{ echo; cat issue; }} >>/dev/console' || :
agetty --reload || :
"""
_UNIT = f"""\
# Written by strongbox.
[Unit]
Description=Show this boot's fingerprint on the console
ConditionPathExists={_SCRIPT_PATH}
Before=ssh.service sshd.service systemd-user-sessions.service

[Service]
Type=oneshot
ExecStart=/bin/sh {_SCRIPT_PATH}
TimeoutStartSec=60

[Install]
WantedBy=multi-user.target
"""
_LINKS = {
    "/etc/systemd/system/multi-user.target.wants/host-identity.service": _UNIT_PATH,
    # A login prompt clears the screen. Before 2.41, agetty does not read /run/issue.d.
    "/etc/issue.d/host-identity.issue": f"{MEMORY_FOLDER}/issue",
}


def _read_identity(path: Path) -> bytes:
    """Return the identity in a file that only root can have written; empty if there is none."""
    with suppress(OSError, ValueError):
        found = path.lstat()
        if stat.S_ISREG(found.st_mode) and found.st_uid == os.geteuid():
            identity = path.read_bytes()
            compute_fingerprint(identity)
            return identity
    return b""


def _list_identities_on_volumes() -> list[bytes]:
    """Search the mounted file systems, as the proof comes before the call that has a path."""
    identities = []
    for line in Path("/proc/self/mounts").read_text(errors="replace").splitlines():
        _, escaped, kind, *_ = line.split(" ")
        if kind in ("xfs", "ext4"):
            mount = re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), escaped)
            identities.append(_read_identity(Path(mount, _FILE_ON_VOLUME)))
    return [identity for identity in identities if identity]


def locate_volume_identity(trusted: Sequence[str]) -> Path:
    """Return the file of the first trusted identity that the host has, or else this boot's.

    It stays in memory, so the host can still prove it after its volumes were closed.

    :param trusted: fingerprints, or their beginnings. The first is the pin's.
    """
    if locate_in_memory(trusted[0]).exists():
        return locate_in_memory(trusted[0])
    on_volumes = _list_identities_on_volumes()
    left = _read_identity(Path(_REBOOT_IDENTITY))
    in_memory = [_read_identity(path) for path in Path(MEMORY_FOLDER).glob("*.pem")]
    for fingerprint in trusted:
        for identity in filter(None, [*on_volumes, left, *in_memory]):
            if compute_fingerprint(identity).startswith(fingerprint):
                path = keep_in_memory(identity)
                if left:
                    with suppress(OSError):
                        Path(_REBOOT_IDENTITY).unlink()
                return path
    if on_volumes or not Path(PINNED_MARKER).exists():
        raise CallError("it is not locked, and lacks the pinned key")
    run_tool("sh", "-c", _SHOW_FINGERPRINT)  # unless the boot has done so
    return Path(_BOOT_IDENTITY)


def provide_disk_identity(is_replaced: bool = False) -> bytes:
    """Return the certificate of the identity on an encrypted disk, or else create one.

    A new identity for the volume is only in memory, until `store_identity` is called.

    :param is_replaced: create one in any case.
    """
    if is_root_encrypted():
        path = Path(ROOT_DISK_IDENTITY)
        if is_replaced or not _read_identity(path):
            write_with_folders(path, generate_identity(ON_ROOT_DISK))
        return extract_certificate(path.read_bytes())
    existing = [] if is_replaced else _list_identities_on_volumes()
    identity = existing[0] if existing else generate_identity(ON_VOLUME)
    keep_in_memory(identity)
    return extract_certificate(identity)


def leave_identity_for_reboot() -> bytes:
    """Return the certificate of a new identity on the root disk, which the next proof removes."""
    identity = generate_identity("strongbox reboot identity")
    write_with_folders(Path(_REBOOT_IDENTITY), identity)
    return extract_certificate(identity)


def _list_missing_files(place: str) -> list[tuple[Path, bytes]]:
    """Return the path and content of each file that differs. The marker is the last."""
    for_console = {_SCRIPT_PATH: _SHOW_FINGERPRINT, _UNIT_PATH: _UNIT} if place == ON_VOLUME else {}
    return [
        (Path(path), text.encode())
        for path, text in {**for_console, PINNED_MARKER: f"{place}\n"}.items()
        if not (Path(path).is_file() and Path(path).read_bytes() == text.encode())
    ]


def _list_missing_links(place: str) -> list[str]:
    return [link for link in _LINKS if place == ON_VOLUME and not Path(link).is_symlink()]


def _lacks_identity(place: str, fingerprint: str, mount: str) -> bool:
    if place != ON_VOLUME or not is_mounted(mount):
        return False
    identity = _read_identity(Path(mount, _FILE_ON_VOLUME))
    return not identity or compute_fingerprint(identity) != fingerprint


def is_mounted(mount: str) -> bool:
    return bool(mount) and os.path.ismount(mount)


def is_identity_stored(place: str, fingerprint: str, mount: str) -> bool:
    """Return whether `store_identity` would change nothing."""
    lacks_files = _list_missing_files(place) or _list_missing_links(place)
    return not (lacks_files or _lacks_identity(place, fingerprint, mount))


def store_identity(place: str, fingerprint: str, mount: str) -> None:
    """Have the host prove its pinned identity after a reboot too, and mark it as pinned.

    :param mount: that of the volume ``main``. Unless it is mounted, the key stays in memory.
    """
    if _lacks_identity(place, fingerprint, mount):
        write_for_root(Path(mount, _FILE_ON_VOLUME), locate_in_memory(fingerprint).read_bytes())
    for path, content in _list_missing_files(place):
        write_with_folders(path, content, 0o644)
    os.umask(0o022)
    for link in _list_missing_links(place):
        Path(link).parent.mkdir(parents=True, exist_ok=True)
        Path(link).symlink_to(_LINKS[link])
    run_tool("sync", "--file-system", "/etc")
