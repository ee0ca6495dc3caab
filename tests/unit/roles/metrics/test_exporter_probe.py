"""The state and configuration of a host's node exporter."""

import os
import socket
import subprocess
import sys
import time

import pytest

from strongbox.roles.metrics import files
from strongbox.roles.metrics.host.exporter_probe import ExporterState, probe_exporter
from strongbox.roles.metrics.settings import MetricsSettings

HOST = files.MetricsHost(9100, "kafka-connect", "/srv/connect", (), 0.3, MetricsSettings())


@pytest.fixture
def exporter_state(tmp_path, monkeypatch):
    """Return the exporter's state, given these systemd unit properties."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    file = tmp_path / "host-metrics.service"
    file.touch()
    os.utime(file, (1_800_000_000, 1_800_000_000))

    def tell(port, pid, state="active", since="@1800000000"):
        lines = f"ActiveState={state}\nUnitFileState=enabled\nMainPID={pid}\n"
        (tmp_path / "properties").write_text(f"{lines}ActiveEnterTimestamp={since}\n")
        (tmp_path / "systemctl").write_text(f"#!/bin/sh\ncat {tmp_path}/properties\n")
        (tmp_path / "systemctl").chmod(0o755)
        return probe_exporter("host-metrics", str(file), port)

    return tell


def test_exporter_is_current_if_it_listens_and_started_after_its_unit_was_written(exporter_state):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        words = [sys.executable, "-c", "input()", f"--web.listen-address=:{port}"]
        with subprocess.Popen(words, stdin=subprocess.PIPE) as own:
            assert exporter_state(port, own.pid) == ExporterState(True, True, taken=False)
            assert exporter_state(port, own.pid, since="@1799999999") == ExporterState(
                True, False, taken=False
            )
            own.stdin.close()
        assert exporter_state(port, os.getpid()) == ExporterState(True, True, taken=True)
        assert exporter_state(port, 0, state="inactive") == ExporterState(True, False, taken=True)
    assert exporter_state(port, 0, state="inactive") == ExporterState(True, False, taken=False)


@pytest.mark.parametrize(
    ("zone", "since", "current"),
    [
        ("UTC0", "Sun 2026-10-25 00:45:00 UTC", True),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "Sun 2026-10-25 02:30:00 CEST", False),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "Sun 2026-10-25 02:30:00 CET", True),
        ("<+03>-3", "Sun 2026-10-25 03:44:59 +03", False),
    ],
)
def test_exporter_start_time_is_parsed_in_the_hosts_time_zone(
    exporter_state, tmp_path, zone, since, current
):
    written = 1_792_889_100  # 00:45 UTC, in the night when Europe's summer time ends
    os.utime(tmp_path / "host-metrics.service", (written, written))
    try:
        with (
            pytest.MonkeyPatch.context() as patch,
            socket.create_server(("127.0.0.1", 0)) as server,
        ):
            patch.setenv("TZ", zone)
            time.tzset()
            assert exporter_state(server.getsockname()[1], 0, since=since).current == current
    finally:
        time.tzset()


@pytest.mark.parametrize("known", ["--web.config", "--web.config.file"])
def test_exporter_gets_the_tls_option_of_its_version(tmp_path, monkeypatch, known):
    program = tmp_path / "node_exporter"
    program.write_text(f'#!/bin/sh\ncase "$*" in *{known}=*) echo "$*" ;; *) exit 1 ;; esac\n')
    program.chmod(0o755)
    monkeypatch.setattr(files, "PROGRAM", str(program))
    words = subprocess.check_output(["sh", "-c", files.exporter_command(HOST)], text=True).split()
    assert f"{known}=/etc/strongbox/host-metrics.yml" in words


def test_exporter_unit_sees_only_the_service_folders_it_needs():
    (unit,) = [
        file
        for file in files.render_exporter_files(HOST)
        if file.path.endswith("/host-metrics.service")
    ]
    lines = unit.content.decode().splitlines()
    assert "TemporaryFileSystem=/srv/connect:ro" in lines
    bound = " ".join(line.partition("=")[2] for line in lines if line.startswith("Bind"))
    names = [path.partition("/srv/connect/")[2] for path in bound.split()]
    assert names == ["exporter", "metrics", "data", "logs"]
