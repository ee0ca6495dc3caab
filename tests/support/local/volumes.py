"""File systems of their own for local servers. Needs root."""

import subprocess
from contextlib import ExitStack
from pathlib import Path


def mount_volume(stack: ExitStack, target: Path, mib: int) -> None:
    """Mount a new XFS file system until the stack is closed."""
    image = target.with_suffix(".img")
    target.mkdir(parents=True)
    subprocess.run(["truncate", "--size", f"{mib}M", image], check=True)
    subprocess.run(["mkfs.xfs", "-q", image], check=True)
    # Direct I/O, or a flush would copy its data into a second page cache.
    attach = ["losetup", "--find", "--show", "--direct-io=on", str(image)]
    device = subprocess.check_output(attach, text=True).strip()
    stack.callback(subprocess.run, ["losetup", "--detach", device], check=True)
    subprocess.run(["mount", "-o", "noatime", device, target], check=True)
    stack.callback(subprocess.run, ["umount", target], check=True)
