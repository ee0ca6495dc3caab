"""The interface and common code of the drivers that run hosts.

`nspawn` shares the machine's kernel; `uml` gives each host its own.
"""

from __future__ import annotations

import shutil
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from pathlib import Path

from lab import cgroups, image, processes, rootfs
from lab.network import inside
from lab.state import Disk, Host, Lab, LabError

# Hosts outlive their caller, and must not inherit secrets from its environment.
_ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8"}


class HostDriver(ABC):
    """Runs hosts. Every method is idempotent, and can be called in any state.

    `lab.rootfs` provides a host's keys, name and address. The driver puts them on a disk and boots
    it on the lab's bridge.
    """

    #: As in ``lab info``.
    name: str
    #: Whether each host has its own kernel, and so real sysctl, swap, LUKS and reboots.
    own_kernel: bool
    #: Seconds from the start of one host until SSH answers, on an idle machine.
    boot_s: float

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    def _folder(self, host: Host) -> Path:
        return self.lab.host_folder(host.name)

    def _pid(self, host: Host) -> Path:
        return self._folder(host) / "pid"

    def _machine(self, host: Host) -> str:
        return self.lab.machine(host.name)

    @abstractmethod
    def _root(self, host: Host) -> Path:
        """Return the folder to which `lab.rootfs` writes the host's files."""

    def console(self, host: Host) -> Path:
        """Return the file with the host's boot log."""
        return self._folder(host) / "console.log"

    @abstractmethod
    def prepare(self, say: Callable[[str], None], has_zookeeper: bool = True) -> None:
        """Build the hosts' image, unless it is up to date.

        :param has_zookeeper: selects the preinstalled Kafka release.
        """

    @abstractmethod
    def _newest(self) -> str:
        """Return the name of the image that `prepare` builds."""

    @abstractmethod
    def check_capacity(self, hosts: Sequence[Host]) -> None:
        """Raise `LabError` if the machine lacks the resources to start these hosts."""

    def create(self, host: Host) -> None:
        """Create the host's persistent files, unless they exist."""
        self._folder(host).mkdir(parents=True, exist_ok=True)
        made_from = image.record(self._folder(host))
        if not made_from.exists():
            made_from.write_text(self._newest())

    def _image(self, host: Host) -> str:
        """Return the name of the image that the host's copy-on-write root is based on.

        :raises LabError: if that image was removed.
        """
        name = image.record(self._folder(host)).read_text()
        if not (self.lab.images / name).exists():
            raise LabError(
                f"the image that {host.name} was made from is gone: "
                "'python -m lab down', then 'python -m lab up'"
            )
        return name

    @abstractmethod
    def start(self, host: Host, *, shuffle_disks: bool = False) -> None:
        """Start the host, without waiting for it to boot.

        :param shuffle_disks: change each disk's device name. Containers have no disks.
        """

    def _launch(self, host: Host, *command: str, **more: str) -> None:
        """Start the host's process in the lab's network.

        The shell joins the host's control group and then executes the command, so the PID stays.

        :param more: environment variables.
        """
        groups = " ".join(str(path) for path in cgroups.create(self._machine(host)))
        join = f'for group in {groups}; do echo $$ >"$group"; done; exec "$@"'
        with self.console(host).open("wb") as console:
            process = subprocess.Popen(
                ["sh", "-c", join, "sh", *inside(self.lab), *command],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
                cwd="/",
                env=_ENVIRONMENT | more,
            )
        processes.record(self._pid(host), process.pid)

    def renew_names(self, host: Host) -> None:
        """Update a running host's /etc/hosts, after the lab was resized."""
        rootfs.names(self.lab, self._root(host))

    def is_running(self, host: Host) -> bool:
        return processes.recorded(self._pid(host)) is not None

    def init_pid(self, host: Host) -> int:
        """Return the PID, on this machine, of the host's init process.

        :raises LabError: if the host is not running.
        """
        pid = processes.recorded(self._pid(host))
        first = None if pid is None else self._first(pid)
        if first is None:
            raise LabError(f"{host.name} is not running: python -m lab start {host.name}")
        return first

    def _first(self, launched: int) -> int | None:
        """Return the init process that belongs to the launched process, if it has started."""
        return launched

    @abstractmethod
    def stop(self, host: Host) -> None:
        """Shut the host down cleanly, or by force if that fails."""

    def cut(self, host: Host) -> None:
        """Kill the host, as in a power cut. Its disks keep what had been written."""
        cgroups.destroy(self._machine(host))
        self._pid(host).unlink(missing_ok=True)

    def plug(self, host: Host, disk: Disk) -> None:
        """Attach a disk to a running host, unless it is attached.

        :raises LabError: if the host is not running.
        """
        raise NotImplementedError  # containers have no disks, so there is none to call it with

    def unplug(self, host: Host, disk: Disk) -> None:
        """Detach a disk from a running host.

        :raises LabError: if the disk is in use or the host is not running.
        """
        raise NotImplementedError

    def destroy(self, host: Host) -> None:
        """Stop the host and remove its files, in any state."""
        self.cut(host)
        if self._folder(host).exists():
            shutil.rmtree(self._folder(host))
