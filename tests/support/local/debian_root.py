"""Runs a system service in a Debian root, which shares no mount, network or process with this
machine."""

import os
import subprocess
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from lab import image
from tests.support.execution.speed import HANGS_S, until

_PREPARE = """mount -t proc proc /proc; mount -t tmpfs run /run; mount -t tmpfs sys /sys
mkdir -p /sys/fs/cgroup; mount -t cgroup2 -o ro cgroup /sys/fs/cgroup"""


@contextmanager
def bootstrapped(release, *packages):
    """Yield a new root of that Debian release."""
    with TemporaryDirectory(prefix="debian-") as folder:
        image.bootstrap(Path(folder) / "root", packages, "true", image.SUITES[release])
        yield Path(folder) / "root"


@contextmanager
def serving(root, script, is_ready):
    """Run a script in the root until the block ends. Yield the command prefix that joins it.

    :param is_ready: a command that succeeds in the root once the service is up.
    """
    isolated = ["unshare", "--mount", "--net", "--pid", "--cgroup", "--fork", "--kill-child"]
    with subprocess.Popen(
        [*isolated, "chroot", root, "sh", "-ec", f"{_PREPARE}; echo; {script}"],
        stdout=subprocess.PIPE, env={"PATH": f"{os.defpath}:/usr/sbin"},
    ) as process:  # fmt: skip
        try:
            assert process.stdout.readline(), "the root could not be entered"
            first = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().strip()
            inside = ["nsenter", f"--target={first}", "--mount", "--net", "--pid", "--root", "--wd"]
            inside += ["env", "--ignore-environment", "PATH=/usr/sbin:/usr/bin"]

            def is_up():
                assert process.poll() is None, f"{script} has ended"
                command = [*inside, "sh", "-c", is_ready]
                return not subprocess.run(command, check=False, timeout=HANGS_S).returncode

            until(is_up, script)
            yield inside
        finally:
            process.kill()
