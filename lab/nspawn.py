"""Hosts as systemd-nspawn containers: real systemd and sshd, the machine's kernel."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from lab import disk_image, fetch, processes, rootfs, software
from lab.driver import HostDriver
from lab.network import BRIDGE, inside, run, veth_name
from lab.state import NSPAWN, Host, LabError

_SHUTDOWN_S = 300.0
_INTERFACE = "host0"
# Measured for one host's systemd. The limit is per user, and all containers share root.
_INOTIFY_EACH = 3
_INOTIFY_LIMIT = Path("/proc/sys/fs/inotify/max_user_instances")
_RUN = Path("/run/systemd/nspawn")
_OVER_ETC = 'mount -t overlay overlay -o "lowerdir=$1:/etc" /etc && shift && exec "$@"'


class Nspawn(HostDriver):
    """Each host's root is an overlay over the shared image, so it costs only what it changes."""

    name = NSPAWN
    own_kernel = False
    boot_s = 1.5

    def _root(self, host: Host) -> Path:
        return self._folder(host) / "root"

    def prepare(self, say: Callable[[str], None], has_zookeeper: bool = True) -> None:
        release = fetch.preinstalled_release(has_zookeeper)
        disks = disk_image.list_current(self.lab.archives)
        software.build(self.lab.images, self.lab.archives, say, release, *disks)

    def _newest(self) -> str:
        return software.name(fetch.preinstalled_release(self.lab.has_zookeeper))

    def check_capacity(self, hosts: Sequence[Host]) -> None:
        limit, taken = int(_INOTIFY_LIMIT.read_text()), processes.inotify_instances()
        needed = taken + len(hosts) * _INOTIFY_EACH
        if needed > limit:
            raise LabError(
                f"{len(hosts)} more hosts need {needed - limit} inotify instances more than this "
                f"machine has left ({taken} of {limit} in use): stop other labs, or "
                f"sysctl fs.inotify.max_user_instances={max(512, 2 * needed)}"
            )

    def _mount(self, host: Host) -> Path:
        folder, root = self._folder(host), self._root(host)
        if not root.is_mount():
            lower = software.layers(self.lab.images, self._image(host))
            for name in ("root", "upper", "work"):
                (folder / name).mkdir(exist_ok=True)
            layers = f"lowerdir={lower},upperdir={folder}/upper,workdir={folder}/work"
            run("mount", "-t", "overlay", self.lab.namespace, "-o", layers, str(root))
        return root

    def _with_machine_id(self, host: Host) -> list[str]:
        """Return the command prefix that provides an /etc/machine-id.

        systemd-nspawn derives the host's MAC addresses from that file and does not start without
        it, but in a container or chroot the file is often empty or missing.
        """
        etc = self._folder(host) / "nspawn-etc"
        etc.mkdir(exist_ok=True)
        digest = hashlib.sha256(self._machine(host).encode()).hexdigest()
        (etc / "machine-id").write_text(f"{digest[:32]}\n")
        unshare = ["unshare", "--mount", "--propagation", "slave"]
        return [*unshare, "sh", "-c", _OVER_ETC, "sh", str(etc)]

    def start(self, host: Host, *, shuffle_disks: bool = False) -> None:
        if self.is_running(host):
            return
        # Clean up after a killed nspawn, or after an `up` that was killed before it recorded the
        # PID.
        self.cut(host)
        root = self._mount(host)
        rootfs.configure(self.lab, host, root, _INTERFACE)
        self._launch(
            host, *self._with_machine_id(host),
            "systemd-nspawn", "--boot", "--quiet", "--register=no",
            "--keep-unit", "--console=read-only", f"--network-bridge={BRIDGE}",
            f"--directory={root}", f"--machine={self._machine(host)}", "systemd.show_status=yes",
        )  # fmt: skip

    def _first(self, launched: int) -> int | None:
        return processes.first_of_namespace(launched)

    def stop(self, host: Host) -> None:
        processes.end_recorded(self._pid(host), _SHUTDOWN_S)
        self.cut(host)

    def cut(self, host: Host) -> None:
        super().cut(host)
        # The kernel removes it with the host's network, but only a moment later.
        link = veth_name(self.lab, host.name)
        run(*inside(self.lab), "ip", "link", "delete", link, check=False)
        # Newer versions of nspawn leave this mount behind.
        exported = _RUN / "unix-export" / self._machine(host)
        if exported.is_mount():
            run("umount", str(exported))
        # A killed nspawn leaves these behind.
        for folder in (exported, _RUN / "propagate" / self._machine(host)):
            with suppress(OSError):
                folder.rmdir()
        if self._root(host).is_mount():
            root = self._root(host).stat()
            (_RUN / f"locks/inode-{root.st_dev}:{root.st_ino}").unlink(missing_ok=True)

    def destroy(self, host: Host) -> None:
        self.cut(host)
        if self._root(host).is_mount():
            run("umount", str(self._root(host)))
        super().destroy(host)
