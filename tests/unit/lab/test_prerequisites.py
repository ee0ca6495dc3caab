"""Installing what is missing, and nothing else."""

import os
import shutil
import subprocess
import sys

import pytest

from lab import prerequisites
from lab.state import PROJECT


@pytest.fixture
def machine(monkeypatch):
    """Programs that are there."""
    there = {"apt-get", *prerequisites.PROGRAMS}
    monkeypatch.setattr(shutil, "which", lambda name, path=None: name if name in there else None)
    return there


@pytest.fixture
def apt(monkeypatch, machine):
    """Notes what apt-get was asked; `install` works once `update` has run."""
    asked = []
    monkeypatch.setattr(os, "geteuid", lambda: 0)

    def run(command, **options):
        assert options["env"]["DEBIAN_FRONTEND"] == "noninteractive"
        asked.append(command[1])
        if command[1] == "install" and "update" not in asked:
            return subprocess.CompletedProcess(command, 100, "E: Unable to locate package", None)
        if command[1] == "install":
            machine.update(prerequisites.PROGRAMS)
        return subprocess.CompletedProcess(command, 0, "", None)

    monkeypatch.setattr(subprocess, "run", run)
    return asked


def test_nothing_is_installed_or_printed_when_all_packages_are_present(apt, capsys):
    prerequisites.main()
    assert apt == []
    assert capsys.readouterr().out == ""


def test_package_that_provides_several_missing_programs_is_listed_once(machine):
    machine -= {"ssh", "ssh-keygen", f"{prerequisites.HOST_JAVA_BIN}/javac"}
    assert prerequisites.missing(prerequisites.PROGRAMS) == [
        "openssh-client",
        "default-jdk-headless",
    ]


def test_lab_prerequisites_exclude_packages_that_only_tests_need(machine):
    machine.clear()
    needed = prerequisites.missing(prerequisites.LAB)
    assert {"mmdebstrap", "maven"} <= {*needed}
    assert not {"default-jdk-headless", "dnf", "swtpm"} & {*needed}


def test_vagrant_packages_are_installed_only_when_requested(machine, apt):
    prerequisites.main()
    assert apt == []
    machine.update(prerequisites.VAGRANT.keys() - {"vagrant", "qemu-img"})
    wanted = prerequisites.PROGRAMS | prerequisites.VAGRANT
    assert prerequisites.missing(wanted) == ["vagrant-libvirt", "qemu-utils"]
    machine.update(prerequisites.VAGRANT)
    prerequisites.main(wanted)
    assert apt == []


def test_apt_update_runs_only_after_a_failed_install(machine, apt):
    machine.discard("mvn")
    prerequisites.main()
    assert apt == ["install", "update", "install"]
    machine.discard("mvn")
    prerequisites.main()
    assert apt[3:] == ["install"]


def test_apt_failure_is_reported_with_its_output(machine, monkeypatch):
    machine.discard("mvn")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(
        subprocess, "run",
        lambda command, **_: subprocess.CompletedProcess(command, 100, "E: no network", None),
    )  # fmt: skip
    with pytest.raises(SystemExit, match="E: no network"):
        prerequisites.main()


@pytest.mark.parametrize(("user", "apt_get"), [(1000, True), (0, False)])
def test_missing_packages_are_listed_without_root_or_apt(machine, monkeypatch, user, apt_get):
    machine -= {"mmdebstrap"} if apt_get else {"mmdebstrap", "apt-get"}
    monkeypatch.setattr(os, "geteuid", lambda: user)
    with pytest.raises(SystemExit, match=r"^these Debian packages are needed: mmdebstrap;.*$"):
        prerequisites.main()


def test_script_runs_without_a_virtual_environment(tmp_path):
    """With the interpreter alone: no package of the project, no third-party module."""
    script = tmp_path / "prerequisites.py"
    shutil.copyfile(PROJECT / "lab/prerequisites.py", script)
    code = f"import runpy; runpy.run_path({str(script)!r}, run_name='imported')"
    result = subprocess.run(
        [sys.executable, "-I", "-S", "-c", code], capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
