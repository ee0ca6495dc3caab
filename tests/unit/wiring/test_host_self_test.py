"""The self-tests of a new host, run with the local machine's programs and with broken ones."""

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.common.host import os_feature_trials, os_restrictions
from strongbox.roles.volumes import scripts
from strongbox.wiring.host.self_test_runner import require_self_tests
from strongbox.wiring.prechecks import host_self_test
from tests.support.hosts.call_replies import call_locally


@pytest.fixture
def tool(tmp_path, monkeypatch):
    """Yield a function that replaces a program on PATH with a shell script."""
    monkeypatch.setattr(os_feature_trials, "_UNIT_FILE", tmp_path / "trial.service")
    monkeypatch.setattr(os_restrictions, "_UNITS", tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}:/usr/sbin")

    def put(name, script):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    with tempfile.TemporaryDirectory(dir="/dev/shm") as tmpfs:
        monkeypatch.setattr(os_feature_trials, "_WORK", Path(tmpfs, "work"))
        yield put


def old_stat(tool):
    """Simulate the stat of coreutils 8.32, which prints a question mark for an unknown format."""
    real = shutil.which("stat")
    tool("stat", f'case $2 in *%H*) echo "?d:?d" ;; *) exec {real} "$@" ;; esac')


def test_start_guard_self_test_passes_without_coreutils_9(tool):
    old_stat(tool)
    assert os_feature_trials.run_self_tests([host_self_test.start_guard_self_test()]) == []


def test_start_guard_self_test_fails_if_the_guard_needs_a_newer_stat(tool, monkeypatch):
    old_stat(tool)
    newer = scripts.read_start_guard_script().replace(
        b"    # As major", b"number=$(stat -c %Hd:%Ld .)\n#"
    )
    monkeypatch.setattr(
        scripts, "read_start_guard_script", lambda: newer.replace(b"number=$((", b": $((0)) #")
    )
    (line,) = os_feature_trials.run_self_tests([host_self_test.start_guard_self_test()])
    assert line.startswith("the start guard failed: ") and "(?d:?d)" in line


@pytest.mark.skipif(not shutil.which("cryptsetup", path="/usr/sbin"), reason="no cryptsetup")
def test_cryptsetup_self_test_reports_an_unsupported_option(tool):
    assert os_feature_trials.run_self_tests([host_self_test.cryptsetup_self_test()]) == []
    refuses = "*--token-type*) echo '--token-type: unknown option' >&2; exit 1 ;;"
    tool("cryptsetup", f'case "$*" in {refuses} esac')
    (line,) = os_feature_trials.run_self_tests([host_self_test.cryptsetup_self_test()])
    assert "--token-type: unknown option. To fix it, install cryptsetup 2.4" in line


def test_all_self_test_failures_are_listed_and_temporary_files_are_removed(tool, tmp_path):
    tool("systemctl", '[ "$1" != start ]')
    tool("journalctl", 'case "$*" in *--follow*) echo no merge >&2; exit 1 ;; esac; echo step USER')
    os_feature_trials._WORK.mkdir()  # left behind by a killed run
    with pytest.raises(CallError) as failure:
        require_self_tests([
            host_self_test.required_programs_self_test(["sh", "no-such", "nor-this"]),
            host_self_test.start_guard_self_test(),
            host_self_test.java_sandbox_self_test("kafka", "/usr/bin/java"),
        ], "kafka")  # fmt: skip
    programs, sandbox, journal, _ = str(failure.value).splitlines()
    assert "not installed: no-such nor-this" in programs
    assert sandbox.startswith("Java in the service's sandbox failed: step USER")
    assert journal.startswith("the audit log's journal query failed: ") and "no merge" in journal
    assert not os_feature_trials._WORK.exists() and not (tmp_path / "trial.service").exists()


def test_journal_self_test_runs_through_a_host_call_and_reports_failure(tool):
    call = host_call(require_self_tests, [], "kafka")
    tool("journalctl", """echo '{"SYSLOG_FACILITY": "4"}'""")
    assert call_locally(call) is None
    tool("journalctl", "echo no merge >&2; exit 1")
    with pytest.raises(HostCallError, match="journal query failed: no merge; journalctl exited"):
        call_locally(call)


def test_sandbox_self_test_passes_if_systemd_denies_starting_the_test_unit(tool):
    tool("systemctl", "echo Access denied >&2; exit 4")
    assert (
        os_feature_trials.run_self_tests(
            [host_self_test.java_sandbox_self_test("kafka", "/usr/bin/java")]
        )
        == []
    )


def test_sandbox_self_test_fails_if_systemd_cannot_load_the_unit(tool):
    script = "case $1 in show) echo bad-setting ;; *) echo has a bad setting >&2; exit 1 ;; esac"
    tool("systemctl", script)
    tool("journalctl", "true")
    (line,) = os_feature_trials.run_self_tests(
        [host_self_test.java_sandbox_self_test("kafka", "/usr/bin/java")]
    )
    assert "has a bad setting" in line


def test_sandbox_self_test_ignores_drop_in_paths_that_do_not_exist_yet(tool, tmp_path):
    (tmp_path / "kafka.service.d").mkdir()
    text = "[Service]\nReadWritePaths=/srv/x/tiered\nExecPaths=/srv/x/native\nRuntimeDirectory=x\n"
    (tmp_path / "kafka.service.d/own.conf").write_text(text)
    sandbox = host_self_test.java_sandbox_self_test("kafka", "/usr/bin/java")
    assert os_feature_trials.render_test_unit(sandbox).endswith(sandbox.service)


def test_test_unit_takes_only_the_sandbox_directives_of_a_drop_in(tool, tmp_path):
    (tmp_path / "kafka.service.d").mkdir()
    text = "[Service]\nPrivateUsers=no\nExecStart=\nExecStartPre=/bin/false\n"
    (tmp_path / "kafka.service.d/own.conf").write_text(text)
    sandbox = host_self_test.java_sandbox_self_test("kafka", "/usr/bin/java")
    assert "\nPrivateUsers=yes\n" in sandbox.service
    assert os_feature_trials.render_test_unit(sandbox).endswith(
        f"{sandbox.service}PrivateUsers=no\n"
    )


@pytest.mark.parametrize(
    ("own", "other", "message"),
    [
        ("10.0.0.1", "10.0.0.2", ""),
        ("127.0.1.1", "192.0.2.2", ""),
        ("", "", "cannot resolve a.test b.test"),
        ("10.0.0.1", "127.0.1.1", "b.test resolves to 127.0.1.1, which is a.test"),
        ("10.0.0.2", "10.0.0.2", "a.test resolves to 10.0.0.2, which is b.test"),
    ],
)
def test_names_must_resolve_and_not_to_another_host(tool, own, other, message):
    tool("getent", f'[ $2 = a.test ] && it={own} || it={other}; [ "$it" ] && echo "$it  STREAM $2"')
    names = {"a.test": ["10.0.0.1"], "b.test": ["10.0.0.2"]}
    trial = host_self_test._name_resolution_self_test("a.test", names)
    failures = "".join(os_feature_trials.run_self_tests([trial]))
    assert message in failures and bool(message) == bool(failures)
