"""Hosts as User-Mode Linux guests, with their own kernel: LUKS, sysctl, swap and reboots work."""

from __future__ import annotations

import json
import os
import random
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from lab import disk_image, fetch, kernel, preflight, processes, rootfs
from lab.driver import HostDriver
from lab.network import BRIDGE, inside, run, tap_name
from lab.state import LANE, UML, USER, USER_ID, Disk, Host, LabError

LAUNCH = Path(__file__).with_name("uml_launch.py")
_SHUTDOWN_S = 300.0
_ANSWER_S = "60"
_INTERFACE = "vec0"
# The letters of device names; `a` is the root disk.
_LETTERS = "bcdefghijklmnop"
_RUNTIME = Path("/run/strongbox-lab")
# Each system call in a guest switches between two processes on this machine. At normal priority,
# each switch would wait for the scheduler.
_HIGH_PRIORITY = ("nice", "-n", "-10")
_GIB = 1024**3
_KERNEL_OPTIONS = "kernel-options"


class Uml(HostDriver):
    """Each host's root is a copy-on-write file over the shared disk image."""

    name = UML
    own_kernel = True
    boot_s = 6.0

    def _root(self, host: Host) -> Path:
        """Return the folder that the guest's `init` copies over its root, through hostfs."""
        return self._folder(host) / "config"

    def _runtime(self, host: Host) -> Path:
        """Return the folder for the guest's memory and console socket, whose path must be short."""
        return _RUNTIME / self._machine(host)

    def prepare(self, say: Callable[[str], None], has_zookeeper: bool = True) -> None:
        release = fetch.preinstalled_release(has_zookeeper)
        disk_image.build(self.lab.images, self.lab.archives, say, release)

    def _newest(self) -> str:
        release = fetch.preinstalled_release(self.lab.has_zookeeper)
        return disk_image.name(kernel.present(self.lab.archives), release)

    def check_capacity(self, hosts: Sequence[Host]) -> None:
        needed = sum(host.memory_mib for host in hosts)
        free = preflight.available_mib()
        if needed > free:
            raise LabError(
                f"{len(hosts)} more hosts need up to {needed} MiB of memory, {free} MiB are free: "
                "stop other labs, ask for fewer hosts, or use --driver nspawn"
            )

    def create(self, host: Host) -> None:
        super().create(host)
        for disk in self.lab.disks(host):
            disk.image.parent.mkdir(exist_ok=True)
            disk.image.touch()
            if disk.image.stat().st_size < disk.gib * _GIB:  # one that was enlarged stays so
                os.truncate(disk.image, int(disk.gib * _GIB))

    def letters(self, host: Host, *, shuffle: bool) -> dict[str, str]:
        """Return each disk's device letter. They are stored, so that they survive a restart."""
        kept = self._folder(host) / "letters.json"
        names = [disk.name for disk in self.lab.disks(host)]
        letters: dict[str, str] = {}
        if kept.exists():
            letters = json.loads(kept.read_text())
        if shuffle:
            others = [letter for letter in _LETTERS if letter not in letters.values()]
            letters = dict(zip(names, random.sample(others, len(names)), strict=True))
        elif set(letters) != set(names):
            letters = dict(zip(names, _LETTERS, strict=False))
        kept.write_text(json.dumps(letters))
        return letters

    def _configure(self, host: Host) -> None:
        config = self._root(host)
        for folder in ("", "etc/ssh", "etc/systemd/network", f"home/{USER}/.ssh"):
            (config / folder).mkdir(parents=True, exist_ok=True)
        for item in (config, *config.rglob("*")):
            if item.is_dir():
                item.chmod(0o755)
        for part in (f"home/{USER}", f"home/{USER}/.ssh"):
            os.chown(config / part, USER_ID, USER_ID)
        rootfs.configure(self.lab, host, config, _INTERFACE)

    def _tap(self, host: Host) -> str:
        name = tap_name(host.name)
        enter = inside(self.lab)
        if run(*enter, "ip", "link", "show", name, check=False).returncode != 0:
            run(*enter, "ip", "tuntap", "add", name, "mode", "tap")
        run(*enter, "ip", "link", "set", name, "master", BRIDGE, "up")
        return name

    def _choose_cpu(self, host: Host) -> int:
        """Return the CPU to pin the guest to, round-robin.

        Each system call in a guest switches between two processes, which takes ten times as long
        across two busy CPUs. Labs in different lanes begin with different CPUs.
        """
        cpus = sorted(os.sched_getaffinity(0))
        names = [item.name for item in self.lab.hosts()]
        return cpus[(int(os.environ.get(LANE, 0)) + names.index(host.name)) % len(cpus)]

    def start(self, host: Host, *, shuffle_disks: bool = False) -> None:
        if self.is_running(host):
            return
        self.cut(host)
        image = self._image(host)
        runs = disk_image.kernel_of(image, self.lab.archives)
        self._configure(host)
        tap = self._tap(host)
        letters = self.letters(host, shuffle=shuffle_disks)
        memory = host.memory_mib
        runtime = self._runtime(host)
        runtime.mkdir(parents=True)
        run("mount", "-t", "tmpfs", "-o", f"mode=700,size={memory + 64}m",
            self.lab.namespace, str(runtime))  # fmt: skip
        disks = self.lab.disks(host)
        # A fixed MAC address keeps the other hosts' ARP caches valid after a restart.
        mac = "02:00:" + ip_address(host.address).packed[-4:].hex(":")
        names = ",".join(f"ubd{letters[disk.name]}:{disk.name}" for disk in disks)
        options = self._folder(host) / _KERNEL_OPTIONS
        # nice, taskset, the launcher and the kernel exec one another, so the PID survives reboots.
        self._launch(
            host, *_HIGH_PRIORITY, "taskset", "-c", str(self._choose_cpu(host)),
            str(LAUNCH), f"strongbox.kernel={runs.program}", *runs.options,
            f"umid={host.name}", f"uml_dir={runtime}", f"mem={memory}M",
            f"ubda={self._folder(host)}/root.cow,{self.lab.images / image}", "root=/dev/ubda", "rw",
            *(f"ubd{letters[disk.name]}={disk.image}" for disk in disks),
            *(f"{device}={image}" for device, image in self.kept_images(host).items()),
            f"vec0:transport=tap,ifname={tap},depth=64,gro=1,mac={mac}",
            f"hostfs={self._root(host)}", "init=/usr/lib/lab/init", f"strongbox.disks={names}",
            f"systemd.hostname={host.name}", "systemd.show_status=yes", "selinux=0", "quiet",
            "con=null", "ssl=null", "con0=null,fd:1",
            *(options.read_text().split() if options.exists() else ()),
            TMPDIR=str(runtime),
        )  # fmt: skip

    def set_kernel_options(self, host: Host, *options: str) -> None:
        """Extend the kernel's command line, from the next time that the lab starts the host."""
        (self._folder(host) / _KERNEL_OPTIONS).write_text(" ".join(options))

    def cut(self, host: Host) -> None:
        super().cut(host)
        runtime = self._runtime(host)
        if runtime.is_mount():
            run("umount", str(runtime))
        if runtime.is_dir():
            runtime.rmdir()

    def _send_to_console(self, host: Host, *arguments: str) -> str:
        """Send a command to the guest's management console, and return the reply.

        :raises LabError: for an error or no reply.
        """
        socket = self._runtime(host) / host.name / "mconsole"
        # The reply goes to an abstract socket, which is local to the network namespace.
        ask = [*inside(self.lab), "timeout", _ANSWER_S, "uml_mconsole", str(socket), *arguments]
        answer = run(*ask, check=False)
        text = answer.stdout.strip()
        if answer.returncode != 0 or not text.startswith("OK"):
            raise LabError(f"{host.name}: {' '.join(arguments)}: {text or answer.stderr.strip()}")
        return text.removeprefix("OK").strip()

    def stop(self, host: Host) -> None:
        ended = True
        with suppress(LabError):  # it does not run, or has no console yet
            self._send_to_console(host, "cad")
            ended = processes.ended(self._pid(host), _SHUTDOWN_S)
        if not ended:
            raise LabError(
                f"{host.name} does not shut down, see {self.console(host)}: "
                f"python -m lab cut {host.name}"
            )
        self.cut(host)

    def _device(self, host: Host, disk: Disk) -> str:
        self.init_pid(host)
        return f"ubd{self.letters(host, shuffle=False)[disk.name]}"

    def plug(self, host: Host, disk: Disk) -> None:
        device = self._device(host, disk)
        if not self._send_to_console(host, "config", device):
            self._send_to_console(host, "config", f"{device}={disk.image}")

    def plug_image(
        self, host: Host, device: str, image: Path, serial: str, *, keep: bool = False
    ) -> None:
        """Attach any image file to a running host.

        :param device: a free name, ``ubdb`` to ``ubdp``.
        :param keep: also attach it whenever the lab starts the host.
        """
        # Colons, because uml_mconsole takes whatever follows a comma as a path.
        self._send_to_console(host, "config", f"{device}={image}::{serial}")
        if keep:
            (self._folder(host) / f"{device}.kept").write_text(f"{image}::{serial}")

    def kept_images(self, host: Host) -> dict[str, str]:
        """Return ``IMAGE::SERIAL`` by device, for the images that stay attached after a reboot."""
        return {file.stem: file.read_text() for file in self._folder(host).glob("ubd?.kept")}

    def unplug_image(self, host: Host, device: str) -> None:
        """Detach an image from a running host.

        :raises LabError: if the disk is in use or the host is not running.
        """
        self._send_to_console(host, "remove", device)
        (self._folder(host) / f"{device}.kept").unlink(missing_ok=True)

    def unplug(self, host: Host, disk: Disk) -> None:
        device = self._device(host, disk)
        if self._send_to_console(host, "config", device):
            self._send_to_console(host, "remove", device)

    def destroy(self, host: Host) -> None:
        super().destroy(host)
        run(*inside(self.lab), "ip", "link", "delete", tap_name(host.name), check=False)
