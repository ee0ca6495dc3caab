"""A host that cannot write: its disk is full, or was mounted read-only."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fake.conftest import forked_run

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
DEPLOY = """
from io import BytesIO
from pyinfra.operations import files, server
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import ManagedFile

if {how!r} == "file":
    file = ManagedFile("{disk}/x", bytes(9999), "root", "root", "600")
    ensure_files_and_folders(name="x", wanted=[file])
elif {how!r} == "upload":
    files.put(name="x", src=BytesIO(bytes(9999)), dest="{disk}/x")
else:
    server.shell(name="x", commands=["head -c 9999 /dev/zero >{disk}/x; exit $?"])
"""


@pytest.fixture
def full(tmp_path: Path) -> Iterator[Path]:
    """A file system without a free block."""
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8k", "full", disk], check=True)
    try:
        (disk / "filler").write_bytes(bytes(8192))
        yield disk
    finally:
        subprocess.run(["umount", disk], check=True)


@pytest.mark.parametrize(
    ("how", "why", "remedy"),
    [
        ("file", "No space left on device", "disk space is freed (df -h and df -i show the full"),
        ("upload", "No space left on device", "disk space is freed"),
        (
            "command",
            "Read-only file system",
            "the file system is writable again (dmesg shows the cause",
        ),
    ],
)
def test_write_to_a_full_or_read_only_disk_fails_with_host_cause_and_fix(
    ready: subprocess.Popen[str], full: Path, tmp_path: Path, how: str, why: str, remedy: str
) -> None:
    inventory, deploy = tmp_path / "hosts.py", tmp_path / "deploy.py"
    inventory.write_text("others = [('@local', {'_sudo': False})]\n")
    deploy.write_text(DEPLOY.format(disk=full, how=how))
    if how == "command":
        subprocess.run(["mount", "-o", "remount,ro", full], check=True)
    done = forked_run(ready, tmp_path, ["pyinfra", inventory, deploy, "-y"])
    assert done.returncode == 1, done.stderr
    last_line = done.stderr.splitlines()[-1]
    assert last_line.startswith("stopped: @local failed (")
    assert why in last_line
    assert f"Once {remedy}" in last_line
