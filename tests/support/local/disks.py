"""Block devices for tests: loop devices backed by sparse files."""

from __future__ import annotations

import hashlib
import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from inspect import getfile, unwrap
from pathlib import Path

from strongbox.engine.bundler import bundle_program
from strongbox.engine.call_format import HostCallError
from tests.support.hosts.call_replies import call_locally

MIB = 1 << 20
#: A sed command for the host's code, which gives new recovery keyslots 64 KiB instead of 64 MiB.
CHEAP_ARGON2 = r"s/\(--pbkdf-memory[^0-9]*\)65536/\164/"


@dataclass(frozen=True)
class Disk:
    """A loop device: ``path`` is under ``/dev``, ``backing`` is the file that holds its bytes."""

    path: str
    backing: Path

    @property
    def name(self) -> str:
        """The kernel's name of the device, such as ``loop3``."""
        return self.path.removeprefix("/dev/")

    def sha256(self) -> str:
        """Return the digest of the whole disk, read through the device."""
        with open(self.path, "rb") as device:  # noqa: PTH123 - a device node
            return hashlib.file_digest(device, "sha256").hexdigest()

    def write(self, at: int, content: bytes) -> None:
        """Puts *content* at the byte offset *at*."""
        with open(self.path, "r+b") as device:  # noqa: PTH123
            device.seek(at)
            device.write(content)

    def read(self, at: int, size: int) -> bytes:
        with open(self.path, "rb") as device:  # noqa: PTH123
            device.seek(at)
            return device.read(size)


MakeDisk = Callable[..., Disk]


def etc_of(device: str) -> Path:
    """Return the folder, beside a loop device's backing file, that stands in for /etc/strongbox."""
    whole = re.sub(r"(?<=[0-9])p[0-9]+$", "", Path(device).resolve().name)
    named = Path("/sys/class/block", whole, "loop/backing_file")
    return Path(f"{named.read_text().strip() if named.exists() else '/nonexistent/disk'}.etc")


def call_on_own_host(call, *wrapper, replacing=(), is_kdf_cheap=True):
    """Run a `HostCall` on this machine, with /etc/strongbox redirected to `etc_of` its device.

    :param wrapper: a command to run it under, such as strace.
    :param replacing: further pairs of a text in the host's code and its replacement.
    :param is_kdf_cheap: whether to apply `CHEAP_ARGON2`.
    """
    words = [getattr(item, "device", item) for item in call.arguments]
    device = next((it for it in words if isinstance(it, str) and it.startswith("/dev/")), "")
    # Not the call's payload, which has only the part of the module that it needs.
    source = bundle_program(Path(getfile(unwrap(call.function))))
    assert all(old in source for old, _ in replacing)
    pairs = [("/etc/strongbox", etc_of(device)), *replacing]
    script = "".join(f"s|{old.replace('*', '[*]')}|{new}|g;" for old, new in pairs)
    if is_kdf_cheap:
        script += CHEAP_ARGON2
    return call_locally(call, "sh", "-c", 'sed "$0" | "$@"', script, *wrapper)


def error_of(call, *wrapper, **options):
    """Make a call like `call_on_own_host`, and return its error; None if it succeeds."""
    try:
        call_on_own_host(call, *wrapper, **options)
    except HostCallError as error:
        return error
    return None


def attach(backing: Path, read_only: bool = False) -> Disk:
    """Attach a loop device to *backing*. The caller must detach it."""
    options = ["--read-only"] if read_only else []
    made = _run("losetup", "--find", "--show", *options, str(backing))
    return Disk(made.strip(), backing)


def detach(disk: Disk) -> None:
    """Unmount and detach the device; raise AssertionError if that fails."""
    while subprocess.run(["findmnt", "-n", disk.path], capture_output=True, check=False).stdout:
        _run("umount", disk.path)
    _run("losetup", "--detach", disk.path)


def _run(*command: str) -> str:
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{command}: {result.stderr}"
    return result.stdout
