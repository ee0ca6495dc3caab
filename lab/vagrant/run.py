"""Runs Vagrant to start and remove the machines."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from lab import network
from lab.host_logs import LogSource, save_host_logs
from lab.progress import relay_output
from lab.state import PROJECT, LabError, environment
from lab.vagrant import boot, box, declare, machines, plan, probe
from lab.vagrant.libvirt import Libvirt
from lab.vagrant.machines import RecordedMachine

Say = Callable[[str], None]


class Vagrant:
    """The project's machines under libvirt, with all of Vagrant's own files in the lab's folder."""

    def __init__(self, say: Say) -> None:
        self.lab = plan.lab()
        self.libvirt = Libvirt(self.lab)
        self.say = say
        self._chosen = self.lab.folder / "accelerator"
        self._dot = self.lab.folder / "dot"  # what Vagrant knows of the machines

    def environment(self) -> dict[str, str]:
        values = environment() | {
            "VAGRANT_HOME": str(self.lab.folder / "home"),
            "VAGRANT_DOTFILE_PATH": str(self._dot),
            "VAGRANT_DEFAULT_PROVIDER": "libvirt",
            "VAGRANT_NO_COLOR": "1",
            "VAGRANT_CHECKPOINT_DISABLE": "1",
        }
        if self._chosen.exists():
            values.setdefault("STRONGBOX_VAGRANT_ACCELERATOR", self._chosen.read_text())
        return values

    def run(self, *command: str, names: bool = False) -> None:
        """Run the command in the machines' network.

        :param names: make the machines' names resolve.
        :raises LabError: if it fails.
        """
        words = [*self.arguments(names), *command]
        with relay_output() as output:
            result = subprocess.run(
                words, cwd=PROJECT, env=self.environment(), check=False, **output
            )
        if result.returncode != 0:
            raise LabError(f"{' '.join(command[:3])}: exit code {result.returncode}, see above")

    def boot(self, verb: str, name: str) -> None:
        """Run ``vagrant up`` or ``vagrant reload`` for one machine.

        :raises LabError: when the machine does not come up, with the cause from its console.
        """
        console = Path(plan.read(os.environ).consoles) / f"{name}.log"
        command = [*self.arguments(), "vagrant", "--no-tty", verb, name]
        boot.run(command, self.environment(), name, console)

    def ssh(self, made: RecordedMachine, command: str) -> str:
        """Standard output of a command on the machine.

        :raises LabError: when it fails.
        """
        return network.run(*self._ssh_command(made), command).stdout

    def _ssh_command(self, made: RecordedMachine) -> list[str]:
        login = f"{made.user}@{made.address}"
        return [*self.arguments(), *network.ssh(self.lab, Path(made.key), login)]

    def save_logs(self) -> None:
        """Save the logs of each machine that was started, also of one that did not come up."""
        consoles = Path(plan.read(os.environ).consoles)
        logins = {made.name: self._ssh_command(made) for made in machines.read(self.lab.folder)}
        names = sorted({*logins, *(file.stem for file in consoles.glob("*.log"))})
        hosts = [LogSource(name, logins.get(name, ()), consoles / f"{name}.log") for name in names]
        save_host_logs(self.lab, hosts, self.say)

    def arguments(self, names: bool = False) -> list[str]:
        return [*self.libvirt.inside(), *(network.with_names(self.lab) if names else [])]

    def check_internet(self) -> None:
        """
        :raises LabError: when a public box is asked for, and could not be downloaded or used.
        """
        wanted = plan.read(os.environ).box
        if not wanted.file and not self.libvirt.has_internet:
            raise LabError(
                f"the box {wanted.name} needs internet access for itself and its packages, which "
                "only this machine's own libvirt gives: start it (systemctl start libvirtd)"
            )

    def up(self) -> None:
        wanted = plan.read(os.environ)
        self.check_internet()
        folder = box.build(self.lab.boxes, self.say)
        with self.lab.lock(self.say):
            self._choose_accelerator(folder)
            self.libvirt.start()
            where = "a libvirt of their own" if self.libvirt.is_ours else "this machine's libvirt"
            self.say(f"{len(wanted.machines)} machines in {where}")
            for machine in wanted.machines:
                self.boot("up", machine.name)
        self.say(f"they answer: {' '.join(made.name for made in machines.read(self.lab.folder))}")

    def _choose_accelerator(self, folder: Path) -> None:
        """
        :raises LabError: when KVM is asked for and does not work.
        """
        asked = os.environ.get("STRONGBOX_VAGRANT_ACCELERATOR")
        if asked == "qemu" or (not asked and self._chosen.exists()):
            return
        found = probe.accelerator(folder / box.KERNEL, folder / box.INITRD)
        if asked and asked != found:
            raise LabError(
                f"STRONGBOX_VAGRANT_ACCELERATOR is {asked}, but no kernel boots with KVM here: "
                "leave it out for plain emulation"
            )
        self.say(
            "a kernel boots with KVM here"
            if found == "kvm"
            else "no kernel boots with KVM here: plain emulation, which is slow"
        )
        self._chosen.write_text(found)

    def down(self) -> None:
        """Remove the machines, the private libvirt and all files but the box, in any state."""
        with self.lab.lock(self.say):
            # If the private libvirt has ended, so have its machines.
            if self._dot.is_dir() and (self.libvirt.is_ours or not self.libvirt.folder.exists()):
                try:
                    self.run("vagrant", "--no-tty", "destroy", "--force")
                except LabError as error:
                    if not self.libvirt.is_ours:
                        raise
                    self.say(str(error))
            self.libvirt.stop()
            shutil.rmtree(self.lab.folder)
            declare.OPTIONS.unlink(missing_ok=True)
