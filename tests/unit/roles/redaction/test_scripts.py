"""The scripts that a unit starts a service with."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from strongbox.roles.redaction import redactor_sources
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.services.log4j_redaction import RedactedLogConfig
from tests.support.execution.speed import HANGS_S, until

SCRIPTS = Path(redactor_sources.__file__).parent / "scripts"
DIGEST = "5" * 64


@pytest.fixture
def logs(tmp_path):
    (tmp_path / "run").mkdir()
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs"


def launch(logs, script):
    return subprocess.Popen(
        ["sh", str(SCRIPTS / "launch.sh"), str(logs), "sh", "-c", script],
        env=os.environ | {"RUNTIME_DIRECTORY": str(logs.parent / "run")},
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    )  # fmt: skip


def until_it_has(path, text):
    until(lambda: path.exists() and path.read_text() == text, f"{text!r} in {path}", every_s=0.01)


def test_service_output_goes_to_a_rotated_console_log(logs):
    for word in ("first", "second", "third"):
        process = launch(logs, f"echo {word}; echo $$ >&2")
        # The shell execs the service, so that systemd knows its PID.
        assert process.communicate(timeout=HANGS_S)[0] == ""
        until_it_has(logs / "console.log", f"{word}\n{process.pid}\n")
    assert (logs / "console.log.1").read_text().startswith("second\n")
    assert sorted(path.name for path in logs.iterdir()) == ["console.log", "console.log.1"]


def test_console_log_keeps_shutdown_output_and_is_size_limited(logs):
    process = launch(logs, "trap 'echo last; exit' TERM; echo up; while :; do sleep 0.01; done")
    until_it_has(logs / "console.log", "up\n")
    os.kill(process.pid, signal.SIGTERM)
    until_it_has(logs / "console.log", "up\nlast\n")
    process.wait(HANGS_S)

    launch(logs, "trap '' PIPE; head -c 30000000 /dev/zero || :; echo x || :").wait(HANGS_S)
    assert (logs / "console.log").stat().st_size <= 20_000_000


def test_the_newest_crash_reports_are_kept(logs):
    for number in range(30):
        for kind in ("hs_err", "replay"):
            report = logs / f"{kind}_pid{number}.log"
            report.touch()
            os.utime(report, (number, number))
    (logs / "server.log").touch()
    launch(logs, "true").wait(HANGS_S)
    kept = {path.name for path in logs.iterdir()} - {"console.log", "server.log"}
    assert kept == {f"{kind}_pid{n}.log" for kind in ("hs_err", "replay") for n in range(20, 30)}


def check_redaction(logs, pid, path=os.environ["PATH"], script=SCRIPTS / "check-redaction.sh"):
    return subprocess.Popen(
        ["sh", str(script), DIGEST, str(logs.parent / "log4j.properties")],
        env=os.environ | {"RUNTIME_DIRECTORY": str(logs.parent / "run"), "MAINPID": str(pid),
                          "PATH": path},
        stderr=subprocess.PIPE, text=True,
    )  # fmt: skip


@pytest.fixture
def appenders(logs):
    path = logs.parent / "log4j.properties"
    log = RedactedLogConfig("kafka", "/opt/x", DIGEST, {}, 1, 1)
    path.write_text(f"{log.appender('file', '/x')}\n{log.appender('authorizer', '/y')}\n")
    return path


@pytest.mark.usefixtures("appenders")
def test_start_waits_until_every_appender_confirms_redaction(logs):
    record = logs.parent / "run/started-with"
    before = f"config {DIGEST}\nappender-file {DIGEST}\nappender-authorizer {'4' * 64}\n"
    record.write_text(before)
    waiting = check_redaction(logs, os.getpid())
    with pytest.raises(subprocess.TimeoutExpired):
        waiting.wait(0.5)
    assert record.read_text() == before
    with record.open("a") as file:
        file.write(f"appender-authorizer {DIGEST}\n")
    assert waiting.wait(HANGS_S) == 0
    assert record.read_text().endswith(f"\nredaction {DIGEST}\n")


@pytest.mark.parametrize("text", [None, "", "log4j.rootLogger=INFO\n"])
def test_a_service_without_any_appender_is_refused(logs, text):
    (logs.parent / "run/started-with").write_text(f"config {DIGEST}\n")
    if text is not None:
        (logs.parent / "log4j.properties").write_text(text)
    assert check_redaction(logs, os.getpid()).wait(HANGS_S) == 1


@pytest.mark.parametrize(
    ("log4j", "ours", "plain"),
    [
        (1, "strongbox.RedactingLayout", "org.apache.log4j.PatternLayout"),
        (2, "RedactedFile", "RollingFile"),
    ],
)
def test_an_appender_that_does_not_redact_is_refused_without_waiting(logs, log4j, ours, plain):
    redactor = redactor_sources.Redactor((), log4j)
    script = logs.parent / "prove"
    script.write_bytes(redactor._source_files["prove"])
    log = redactor.make_log4j_config("kafka", RedactionSettings())
    config = logs.parent / "log4j.properties"
    (logs.parent / "run/started-with").write_text(f"appender-a {DIGEST}\nappender-b {DIGEST}\n")
    config.write_text(f"{log.appender('a', '/x')}\n{log.appender('b', '/y')}\n")
    assert check_redaction(logs, os.getpid(), script=script).wait(HANGS_S) == 0

    (logs.parent / "run/started-with").write_text(f"appender-a {DIGEST}\n")
    config.write_text(f"{log.appender('a', '/x')}\n{log.appender('b', '/y').replace(ours, plain)}")
    output = check_redaction(logs, os.getpid(), script=script).communicate(timeout=HANGS_S)[1]
    assert f"the appender b in {config} does not redact" in output


def test_start_failure_names_a_full_disk(logs):
    """On a full disk, Java exits before it logs anything."""
    df = logs.parent / "df"
    df.write_text('#!/bin/sh\necho "Avail Mounted on"; case $* in *" /srv/logs/"*) '
                  'echo "9999999 /run"; echo "  0 /srv" ;; esac\n')  # fmt: skip
    df.chmod(0o755)
    log = RedactedLogConfig("kafka", "/opt/x", DIGEST, {}, 1, 1)
    (logs.parent / "log4j.properties").write_text(log.appender("file", "/srv/logs/server.log"))
    (logs.parent / "run/started-with").touch()
    service = subprocess.Popen(["true"])
    service.wait()
    output = check_redaction(logs, service.pid, path=f"{logs.parent}:/usr/bin:/bin").communicate()[
        1
    ]
    assert output.endswith("redacts its log: /srv is full, see `strongbox help operations`\n")


def _minds_the_end(pid):
    """Return whether the process has installed its SIGTERM handler."""
    status = Path(f"/proc/{pid}/status").read_text()
    caught = int(status.partition("SigCgt:")[2].split()[0], 16)
    return bool(caught >> (signal.SIGTERM - 1) & 1)


@pytest.mark.usefixtures("appenders")
@pytest.mark.parametrize("ended", [True, False])
def test_start_fails_if_the_service_exits_or_times_out_before_confirming(logs, ended):
    (logs.parent / "run/started-with").write_text(f"config {DIGEST}\n")
    service = subprocess.Popen(["sleep", "600"])
    waiting = check_redaction(logs, service.pid)
    if ended:
        service.kill()
        service.wait()
    else:
        until(lambda: _minds_the_end(waiting.pid), "its handler", every_s=0.01)
        waiting.terminate()  # as systemd does after TimeoutStartSec
    why = (
        "Java ended first, see console.log beside the log"
        if ended
        else "it had not set up its log when the start timed out or was cancelled"
    )
    output = f"stopped, as it has not shown that it redacts its log: {why}\n"
    assert waiting.communicate(timeout=HANGS_S)[1] == output
    assert waiting.returncode == 1
    service.kill()
    service.wait()
