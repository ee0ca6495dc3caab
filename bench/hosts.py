"""Prepares hosts for benchmarks: Python for Ansible's modules, and sshd's session log."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from lab import image
from lab.__main__ import ssh_command
from lab.state import PROJECT, Lab, LabError

# Ansible's apt module needs python3-apt.
_PACKAGES = ("python3", "python3-apt")
# Pre-dependencies by hand: dpkg does not order packages.
_INSTALL = """\
set -eu
if [ ! -e /usr/lib/python3/dist-packages/apt ]; then
work=$(mktemp -d); cd "$work"; tar -xf -
sudo DEBIAN_FRONTEND=noninteractive sh -c 'dpkg -i libpython3.*-minimal_*.deb python3.*-minimal_*.deb
dpkg -i python3-minimal_*.deb; dpkg -i *.deb' >"$work/log" 2>&1 || { tail -5 "$work/log" >&2; exit 1; }
cd /; rm -rf "$work"
fi
/usr/bin/python3 -c 'import apt'
"""
# VERBOSE makes sshd log each session it opens for a command, whichever tool asked for it.
_LOG_SESSIONS = (
    "sudo sh -c 'echo \"LogLevel VERBOSE\" >/etc/ssh/sshd_config.d/bench.conf'; "
    "sudo systemctl reload ssh"
)
_COUNT = (
    "sudo journalctl --sync; sudo journalctl -q -o cat --no-pager -t sshd | "
    "awk '/^Starting session: (command|subsystem)/ { s++ } /^Accepted publickey/ { c++ } "
    "END { print s + 0, c + 0 }'"
)


@dataclass(frozen=True)
class Run:
    """One run's elapsed seconds, and its CPU seconds on the operator's machine.

    ``commands`` and ``connections`` are the highest counts of any host's sshd; ``load`` is the
    one-minute load average before the run.
    """

    wall_s: float
    cpu_s: float
    commands: int
    connections: int
    load: float


def _ssh(lab: Lab, host: str, command: str, stdin: bytes = b"") -> str:
    result = subprocess.run(
        ssh_command(lab, host, command), input=stdin, capture_output=True, check=False
    )
    if result.returncode != 0:
        raise LabError(f"{host}: {result.stderr.decode(errors='replace').strip()}")
    return result.stdout.decode()


def list_installed_packages(lab: Lab, host: str) -> set[str]:
    lines = _ssh(lab, host, "dpkg-query -W -f '${db:Status-Status} ${Package}\\n'").splitlines()
    return {line.split()[1] for line in lines if line.startswith("installed ")}


def count_sessions(lab: Lab, hosts: Sequence[str]) -> None:
    """Make sshd log the sessions that `measure` counts."""
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda host: _ssh(lab, host, _LOG_SESSIONS), hosts))


def prepare(lab: Lab, hosts: Sequence[str]) -> None:
    """Install Python on the hosts, which have no route out, and enable the session log."""
    count_sessions(lab, hosts)
    archive = packages(*_PACKAGES)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda host: _ssh(lab, host, _INSTALL, archive), hosts))


def packages(*names: str) -> bytes:
    """Return a tar file of the packages that the image lacks, fetched by this machine's apt.

    :param names: after ``--reinstall``, also packages that the image has.
    """
    status = PROJECT / ".lab" / "image" / image.key() / "var/lib/dpkg/status"
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "partial").mkdir()
        subprocess.run(
            ["apt-get", "-y", "-qq", "--no-install-recommends", "--download-only",
             "-o", f"Dir::State::status={status}", "-o", f"Dir::Cache::archives={folder}",
             "-o", "Debug::NoLocking=1", "-o", "APT::Sandbox::User=root",
             "install", *names],
            check=True, stdout=subprocess.DEVNULL,
        )  # fmt: skip
        return subprocess.run(
            ["tar", "-C", folder, "--exclude=partial", "--exclude=lock", "-cf", "-", "."],
            check=True, stdout=subprocess.PIPE,
        ).stdout  # fmt: skip


def _sessions(lab: Lab, hosts: Sequence[str]) -> list[list[int]]:
    with ThreadPoolExecutor(8) as pool:
        counted = pool.map(lambda host: _ssh(lab, host, _COUNT), hosts)
        return [[*map(int, line.split())] for line in counted]


def measure(lab: Lab, hosts: Sequence[str], work: Callable[[], tuple[float, float]]) -> Run:
    """:param work: returns its elapsed seconds and CPU seconds."""
    load, before = os.getloadavg()[0], _sessions(lab, hosts)
    took = work()
    after = _sessions(lab, hosts)

    def most(what: int) -> int:
        # The count itself is one connection with one command.
        return max(now[what] - then[what] - 1 for then, now in zip(before, after, strict=True))

    return Run(*took, most(0), most(1), load)
