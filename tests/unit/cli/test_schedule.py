"""The renewal timer's units, and the refusals of `strongbox schedule`. The scenario `maintenance`
runs the timer.
"""

import os
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.cli import schedule
from strongbox.cli.command_group import CliError
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.secret_source import Secret
from strongbox.pki.settings import TlsSettings
from strongbox.workflows import renewal_timer
from strongbox.workflows.renewal_timer import RenewalJob, RenewalTimer

_JOB = RenewalJob(Path('/srv/100% "kafka"'), "inventories/$a b.py", "root", {"PATH": "/a b:/bin"})
_SERVICE = "strongbox-renew-payments.service"


def _render(is_sealed=False, **changes):
    return RenewalTimer("payments").render_units(replace(_JOB, **changes), is_sealed)


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd")
def test_units_pass_systemd_analyze(tmp_path):
    for name, text in _render(pulls=True, metrics_file="/var/lib/a.prom").items():
        (tmp_path / name).write_text(text)
    result = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", *tmp_path.iterdir()],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0 and "strongbox-" not in result.stderr, result.stderr


def test_timer_pulls_only_on_request_and_renews_also_if_that_fails():
    assert "git" not in _render()[_SERVICE].replace(sys.executable, "")
    service = _render(pulls=True)[_SERVICE]
    assert "ExecStartPre=-timeout 300 git pull --ff-only\n" in service
    assert "ExecStart=timeout 300 git pull --ff-only\nExecStopPost" in service


def test_sudo_can_record_nothing_of_the_passphrase(tmp_path, monkeypatch):
    sudo = tmp_path / "sudo"
    sudo.write_text(
        f'#!/bin/sh\ncd {tmp_path}; {{ echo "$@"; cat; }} >>recorded\n'
        '[ "$1" != systemd-creds ] || cat "$4" >sealed\n'
    )
    sudo.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    RenewalTimer("payments").install(_JOB, Secret("kettle and teapot"))
    assert (tmp_path / "sealed").read_text() == "kettle and teapot"
    assert "kettle" not in (tmp_path / "recorded").read_text()


def test_folder_cannot_add_lines_to_the_unit():
    with pytest.raises(OperatorError, match="rename it"):
        _render(folder=Path("/srv/a\nUser=root"))


def test_failed_or_missing_program_is_one_line(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    with pytest.raises(OperatorError, match="no-such-program is not installed"):
        renewal_timer._run_as_root(["no-such-program"])
    with pytest.raises(OperatorError, match=r"failed \(denied\)"):
        renewal_timer._run_as_root(["sh", "-c", "echo denied >&2; exit 1"])


def test_services_credential_replaces_the_folders_passphrase_source(tmp_path, monkeypatch):
    settings = TlsSettings(passphrase_file="ca.pass")
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    assert settings.passphrase_source.file == "ca.pass"
    (tmp_path / "ca-passphrase").touch()
    assert settings.passphrase_source.command == ("systemd-creds", "cat", "ca-passphrase")


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("folder", "cluster's folder|config.py"),
        ("systemd", "does not run systemd"),
        ("sudo", "without sudo"),
        ("git", "leave out --pull"),
    ],
)
def test_unsuitable_machine_or_folder_is_refused(tmp_path, monkeypatch, fault, reason):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(schedule, "_SYSTEMD", tmp_path / ("none" if fault == "systemd" else ""))
    if fault != "folder":
        (tmp_path / "config.py").touch()
    if fault == "sudo":
        if os.geteuid() == 0:
            os.chown(tmp_path, 1000, -1)
        monkeypatch.setattr(os, "geteuid", lambda: 0)
    with pytest.raises(CliError, match=reason):
        schedule._describe_job("inventories/a.py", pull=fault == "git", prometheus=None)


def test_unfinished_ca_rotation_is_refused_before_anything_is_installed(monkeypatch):
    cas = SimpleNamespace(generations=["clients"], is_rotating=lambda _: True)
    monkeypatch.setattr(schedule, "load_cluster_cas", lambda *_: cas)
    cluster = SimpleNamespace(name="payments", any_host=SimpleNamespace(tls=TlsSettings()))
    with pytest.raises(CliError, match="finish it first"):
        schedule._set_up(cluster, None, _JOB)
