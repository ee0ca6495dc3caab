"""The commands that create files and folders, run in a real shell."""

import grp
import os
import pwd
import subprocess
from contextlib import closing

import pytest

from strongbox.engine.file_operations import _merge_path_changes, ensure_files_and_folders
from strongbox.engine.file_plan import (
    ManagedDirectory,
    ManagedFile,
    PathKind,
    PathState,
    plan_path_changes,
)
from strongbox.engine.host.path_probes import probe_paths
from strongbox.protocol.operator_attribution import set_operator_deploy_tag
from strongbox.roles.audit.host.sudo_events import _LONGEST_COMMAND
from tests.support.hosts.call_replies import answer
from tests.support.hosts.ssh_host import SshHost
from tests.support.roles.kafka.operations import NAMES, Run

ME = pwd.getpwuid(os.getuid()).pw_name, grp.getgrgid(os.getgid()).gr_name
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts are written by root")


def commands(wanted):
    """Return the commands that create `wanted` on a host where none of the paths exist."""
    nothing = answer({item.path: PathState(PathKind.ABSENT) for item in wanted})
    with Run({NAMES[0]: {"probe_paths": nothing}}) as made:
        found = made.commands(NAMES[0], ensure_files_and_folders, wanted=wanted)
        assert len(made.asked(NAMES[0])) == 1
        return found


def folders(parent, *names):
    return [ManagedDirectory(f"{parent}/{name}", *ME, "750") for name in names]


def test_consecutive_folders_are_created_by_one_command(tmp_path):
    file = ManagedFile(f"{tmp_path}/a/file", b"text", *ME, "640")
    before, written, after = commands(
        [*folders(tmp_path, "a", "above/b"), file, *folders(tmp_path, "c")]
    )
    assert file.path in written
    subprocess.run(["sh", "-c", before], check=True)
    subprocess.run(["sh", "-c", after], check=True)
    modes = {path.name: path.stat().st_mode & 0o777 for path in tmp_path.rglob("*")}
    assert modes == {"a": 0o750, "above": 0o755, "b": 0o750, "c": 0o750}


def test_folder_command_stops_at_the_first_failure(tmp_path):
    (command,) = commands(folders(tmp_path, "a", "b", "c"))
    (tmp_path / "b").touch()
    with pytest.raises(subprocess.CalledProcessError):
        subprocess.run(["sh", "-c", command], check=True, capture_output=True)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "b"]


def test_commands_for_a_thousand_folders_stay_below_the_argument_size_limit(tmp_path):
    found = commands(folders(tmp_path, *range(1000)))
    assert max(map(len, found)) < 128 << 10
    assert sum(command.count("chmod") for command in found) == 1000


def plan_writes(contents):
    wanted = [ManagedFile(path, content, *ME, "640") for path, content in contents.items()]
    return [*_merge_path_changes(plan_path_changes(wanted, probe_paths([*contents])))]


def write(folder, contents, shell="sh", cut=None):
    """Write the files with one command, and return its exit code and what the folder then has."""
    (command,) = plan_writes({f"/proc/self/cwd/{name}": it for name, it in contents.items()})
    stdin = command.connector_arguments["_stdin"][:cut].encode()
    done = subprocess.run([shell, "-c", command.get_raw_value()], input=stdin, cwd=folder)
    return done.returncode, {it.name: it.read_bytes() for it in folder.iterdir() if it.is_file()}


@as_root
@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_consecutive_files_are_written_by_one_command(tmp_path, shell):
    contents = {"empty": b"", "large": bytes(range(256)) * 4096, "it's $(a) *": b"%s\n", "z": b""}
    assert write(tmp_path, contents, shell) == (0, contents)


@as_root
def test_write_command_stops_at_the_first_failure(tmp_path):
    (tmp_path / "b.strongbox-new").mkdir()
    assert write(tmp_path, {"a": b"1", "b": b"2", "c": b"3"}) == (1, {"a": b"1"})


@as_root
@pytest.mark.parametrize("cut", [-4, -10])
def test_file_whose_content_arrives_incomplete_keeps_its_old_content(tmp_path, cut):
    (tmp_path / "b").write_bytes(b"old")
    assert write(tmp_path, {"a": b"1", "b": b"123456"}, cut=cut) == (1, {"a": b"1", "b": b"old"})


def test_audit_events_name_every_written_file(tmp_path, monkeypatch):
    monkeypatch.setenv("LOGNAME", "anna.lindqvist@corp.example.com")
    paths = [f"/proc/absent/{'x' * length}.conf" for length in range(1, 16)]
    with closing(SshHost(tmp_path / "host")) as server, set_operator_deploy_tag("site.py"):
        for it in plan_writes(dict.fromkeys(paths, b"text")):
            server.host.run_shell_command(it, _sudo=True, **it.connector_arguments)
    lines = server.read("commands").decode().splitlines()
    events = [f"/usr/bin/{it}"[:_LONGEST_COMMAND] for it in lines if it.startswith("env ")]
    assert len(events) == 3
    assert {*paths} <= {*" ".join(events).split()}
