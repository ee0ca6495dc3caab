"""An operator's machine with systemd, for the renewal timer.

It is a container with a temporary root, this machine's /usr and the clone. The lab's inventory
enters the lab's network from there.
"""

import shlex
import subprocess
import sys
import time
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from uuid import uuid4

from lab import network
from lab.nspawn import Nspawn
from lab.state import PROJECT
from strongbox.roles.tls.host.keystore_probe import MISSED_RENEWALS
from tests.support.execution.speed import HANGS_S, until

UNIT = "strongbox-renew-lab"
_SESSION = {"PATH": "/opt/bin:/usr/bin:/usr/sbin", "HOME": "/root"}
_FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\n",
    "etc/group": "root:x:0:\n",
    "etc/hosts": "127.0.0.1 localhost\n",
    "opt/bin/mail": '#!/bin/sh\n{ echo "$@"; cat; } >/root/mail\n',
    # Restarting the timer makes it elapse.
    "root/soon.conf": "[Timer]\nOnActiveSec=1\nAccuracySec=1\nRandomizedDelaySec=0\n",
}


class OperatorMachine(Nspawn):
    def boot(self):
        lab = self.lab
        self.host, self.folder = replace(lab.hosts()[0], name="ops"), lab.folder / "timer"
        self.variables = {"STRONGBOX_LAB": lab.name, "PYTHONPATH": str(PROJECT)}
        root = self._root(self.host)
        files = _FILES | {"etc/machine-id": f"{uuid4().hex}\n"}
        files["etc/os-release"] = Path("/etc/os-release").read_text()
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
            (root / name).chmod(0o755)
        (root / "usr").mkdir()
        for name in ("bin", "sbin", "lib", "lib64"):
            (root / name).symlink_to(f"usr/{name}")
        shared = {"/usr", sys.base_prefix, sys.prefix, PROJECT, lab.archives.resolve()}
        self._launch(
            self.host, *self._with_machine_id(self.host),
            "systemd-nspawn", "--boot", "--quiet", "--register=no", "--keep-unit",
            "--console=read-only", "--private-network", "--link-journal=no",
            f"--directory={root}", f"--machine={self._machine(self.host)}",
            *(f"--bind-ro={path}" for path in shared), f"--bind={lab.folder}",
            f"--bind-ro={network.namespace_path(lab)}", f"--bind-ro=/dev/null:{lab.passphrase}",
            "systemd.unit=basic.target", "systemd.firstboot=off",
            *(f"systemd.setenv={name}={value}" for name, value in self.variables.items()),
        )  # fmt: skip
        until(self._is_up, "the operator's machine")

    def _is_up(self):
        assert self.is_running(self.host), self.console(self.host).read_text()
        if not self._first(int(self._pid(self.host).read_text().split()[0])):
            return False
        state = self.run("[ -e /root/soon.conf ] && systemctl is-active basic.target")
        return state.returncode == 0

    def run(self, script, **variables):
        script = f"cd {shlex.quote(str(self.folder))} && {script}"
        return subprocess.run(
            ["nsenter", "--all", f"--target={self.init_pid(self.host)}", "sh", "-c", script],
            env=_SESSION | self.variables | variables,
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=HANGS_S, check=False,
        )  # fmt: skip

    def strongbox(self, words, **variables):
        return self.run(f"{sys.executable} -m strongbox {words}", **variables)

    def let_timer_elapse(self):
        """Return the result of the service's run."""

        def show(name):
            return self.run(f"systemctl show -P {name} {UNIT}.service").stdout.strip()

        before = show("InactiveEnterTimestampMonotonic")
        restart = self.run(
            f"install -D -m 644 -t /etc/systemd/system/{UNIT}.timer.d /root/soon.conf && "
            f"systemctl daemon-reload && systemctl restart {UNIT}.timer"
        )
        assert restart.returncode == 0, restart.stderr
        until(lambda: show("InactiveEnterTimestampMonotonic") != before, "the timer's run")
        return show("Result")


@contextmanager
def operator_machine(cluster):
    """Yield a machine with the clone ``timer``, and without the passphrase's file."""
    machine = OperatorMachine(cluster.lab)
    try:
        machine.boot()
        yield machine
    finally:
        machine.destroy(machine.host)


@contextmanager
def renews_certificate(cluster, host):
    """Make the client port's certificate due. The block must renew it."""
    old, fqdn = cluster.served_certificate(host, 9094), cluster.lab.host(host).fqdn
    cluster.ssh(host, f"echo {fqdn} clients {int(time.time())} >{MISSED_RENEWALS}")
    yield
    cluster.ssh(host, f"rm {MISSED_RENEWALS}")
    assert cluster.served_certificate(host, 9094).not_valid_after_utc > old.not_valid_after_utc
