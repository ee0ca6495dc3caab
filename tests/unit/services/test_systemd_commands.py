"""A service's state, and the commands that start it. See test_readiness.py for the wait."""

import os
import shlex
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.engine.host.path_probes import open_nofollow
from strongbox.services.host import service_state
from strongbox.services.host.service_state import read_common_service_state
from strongbox.services.java_service import keystores_digest_command
from strongbox.services.systemd_commands import (
    daemon_reload_command,
    start_unit_commands,
    wait_for_keystore_reload_command,
)
from tests.support.execution.speed import until
from tests.support.services.commands import tool

# A fake `date` whose time jumps by years, to show that the wait does not use the wall clock.
SET_CLOCK = '#!/bin/sh\nexec /bin/date --date="$(shuf -i 1-9 -n 1) years" "$@"\n'


def test_keystore_reload_wait_survives_a_restart_of_the_service(tmp_path):
    """At a restart, systemd deletes and recreates the service's folder in /run."""
    folder, waits = tmp_path / "run", tmp_path / "waits"
    folder.mkdir()
    command = wait_for_keystore_reload_command("kafka", f"touch {waits}; echo new", 60)
    script = str(command).replace("/run/strongbox-kafka", str(folder))
    (tmp_path / "date").write_text(SET_CLOCK)
    (tmp_path / "date").chmod(0o755)
    path = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    with subprocess.Popen(["sh", "-c", script], stderr=subprocess.PIPE, text=True, env=path) as run:
        until(waits.exists, "the wait")
        folder.rmdir()
        folder.mkdir()
        (folder / "stores").write_text("renewed new\n")
        assert run.wait() == 0, run.stderr and run.stderr.read()


def _wait_for_reload(folder, monkeypatch, state, ticks=0, loaded_at=10_000):
    """Run the wait on a clock that gains 10 s, and a thread that gains *ticks*, with each pause."""
    stat, uptime = folder / "7/task/8/stat", folder / "uptime"
    stat.parent.mkdir(parents=True)
    tool(folder, monkeypatch, "echo 7")
    pause = f"""t=-10; sleep() {{
        t=$((t + 10)); echo $t.0 >{uptime}
        echo "8 (strongbox-store) {state} 1 1 1 0 -1 0 0 0 0 0 $((t / 10 * {ticks})) 0" >{stat}
        [ $t -lt {loaded_at} ] || echo renewed new >{folder}/stores
    }}; sleep; """
    script = str(wait_for_keystore_reload_command("kafka", "echo new", 30))
    script = script.replace("/run/strongbox-kafka", str(folder)).replace("/proc", str(folder))
    result = subprocess.run(
        ["sh", "-c", pause + script], capture_output=True, text=True, check=False
    )
    return result, float(uptime.read_text())


@pytest.mark.parametrize(("state", "ticks"), [("R", 0), ("S", 20)])
def test_keystore_reload_wait_continues_while_the_service_loads(
    tmp_path, monkeypatch, state, ticks
):
    result, waited = _wait_for_reload(tmp_path, monkeypatch, state, ticks, loaded_at=120)
    assert (result.returncode, waited) == (0, 120), result.stderr


@pytest.mark.parametrize(
    ("state", "seconds", "seen"),
    [
        ("S", 30, "it is not loading any"),
        ("T", 30, "it is frozen"),
        ("R", 600, "it is still load"),
    ],
)
def test_keystore_reload_timeout_says_what_was_last_seen(
    tmp_path, monkeypatch, state, seconds, seen
):
    result, waited = _wait_for_reload(tmp_path, monkeypatch, state, ticks=1)
    assert (result.returncode, waited) == (1, seconds)
    assert f"it gives no reason. Last seen: {seen}" in result.stderr


def test_systemctl_failure_raises_instead_of_meaning_a_stopped_service(tmp_path, monkeypatch):
    tool(tmp_path, monkeypatch, "echo 'Failed to get properties: Connection timed out' >&2; exit 1")
    with pytest.raises(subprocess.CalledProcessError):
        read_common_service_state("kafka", [], [])


@pytest.mark.parametrize("state", ["is-enabled", "is-active", "is-new"])
def test_changed_units_are_reloaded_once_before_the_start(tmp_path, monkeypatch, state):
    """`systemctl enable` also reloads the units, so a new unit needs no daemon-reload."""
    tool(tmp_path, monkeypatch, f'case $1 in {state}) ;; is-*) exit 1 ;; *) echo "$*" ;; esac')
    output = subprocess.check_output(["sh", "-c", daemon_reload_command("kafka")], text=True)
    assert output == "daemon-reload\n" * (state != "is-new")
    begin, _ = start_unit_commands("kafka", "start", "true", 60, "")
    assert str(begin).startswith("systemctl enable --quiet kafka.service && ")


@pytest.mark.parametrize("state", ["activating", "deactivating", "active", "inactive", "failed"])
def test_activating_or_deactivating_unit_counts_as_in_transition(tmp_path, monkeypatch, state):
    tool(tmp_path, monkeypatch, f"echo ActiveState={state}; echo UnitFileState=enabled")
    assert read_common_service_state("kafka", [], [])["under_way"] == state.endswith("ing")


def test_service_state_has_running_enabled_and_the_keystore_digest(tmp_path, monkeypatch):
    tool(tmp_path, monkeypatch, "echo ActiveState=reloading; echo UnitFileState=enabled")
    stores = [str(tmp_path / name) for name in ("a.pem", "it's b.pem")]
    for path in stores:
        Path(path).write_text(path)
    node = SimpleNamespace(keystore_and_truststore_files=[shlex.quote(path) for path in stores])
    as_in_units = subprocess.check_output(["sh", "-c", keystores_digest_command(node)], text=True)
    run = tmp_path / "run"
    run.mkdir()
    (run / "started-with").write_text(f"config {'1' * 64}\nstores {'2' * 64}\nsecret CANARY\n")
    monkeypatch.setattr(
        service_state, "open_nofollow", lambda path: (run / Path(path).name).open("rb")
    )
    monkeypatch.setattr(service_state, "NEARLY_FULL", 0)
    seen = read_common_service_state("kafka", [str(tmp_path), "/none"], stores)
    assert (seen["running"], seen["enabled"], seen["is_queryable"]) == (True, True, True)
    assert seen["stores"] == as_in_units.strip()
    assert seen["started_with"] == {"config": "1" * 64, "stores": "2" * 64}
    used = subprocess.check_output(["df", "--output=pcent,target", tmp_path], text=True).split()
    assert seen["full"] == {used[-1]: int(used[-2].rstrip("%"))}
    (run / "stores").write_text(f"renewed {'3' * 64}\n")
    Path(stores[0]).write_text("")
    seen = read_common_service_state("kafka", [], stores)
    assert (seen["started_with"]["renewed"], seen["is_queryable"]) == ("3" * 64, False)
    Path(stores[0]).unlink()
    assert not read_common_service_state("kafka", [], stores)["is_queryable"]


def test_runtime_file_that_is_not_a_regular_file_reads_as_empty(tmp_path, monkeypatch):
    monkeypatch.setattr(
        service_state, "open_nofollow", lambda path: open_nofollow(str(tmp_path / "there"))
    )
    os.mkfifo(tmp_path / "there")
    assert service_state.read_runtime_file("kafka", "stores") == ""
    (tmp_path / "there").unlink()
    (tmp_path / "there").symlink_to("/etc/passwd")
    assert service_state.read_runtime_file("kafka", "stores") == ""


def test_symlink_does_not_count_in_the_keystores_digest(tmp_path):
    store, link = tmp_path / "a.pem", tmp_path / "b.pem"
    store.write_text("a")
    link.symlink_to(store)
    digest = service_state.compute_keystores_digest
    assert digest([str(store), str(link)]) == digest([str(store)]) != digest([])
