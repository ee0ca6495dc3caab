"""A verification notices another file system in a process's own mount namespace."""

import subprocess
from contextlib import contextmanager
from dataclasses import asdict

import pytest

from strongbox.workflows.verify.file_checks import check_folders_encrypted
from strongbox.workflows.verify.host.collect_state import inspect_process
from tests.support.verification.checks import declared, host_state, seen

_OWN_MOUNTS = ("unshare", "--map-root-user", "--mount")
_OTHER = "mount -t tmpfs other"


@contextmanager
def _running(folder, script):
    """Run the script in `base/kafka`, and keep its mounts and files."""
    for name in ("base/kafka/data/a b", "base/kafka/logs", "base/kafka-other", "plain"):
        (folder / name).mkdir(parents=True)
    words = [*_OWN_MOUNTS, "sh", "-ec", f"cd base/kafka; {script}; echo ready; read _"]
    with subprocess.Popen(words, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as it:
        assert it.stdout.readline() == b"ready\n"
        yield it.pid


def _judge(folder, script):
    root = str(folder / "base/kafka")
    with _running(folder, script) as pid:
        process = inspect_process(pid, [root], [])
    result = check_folders_encrypted.judge(
        declared(roots=[root], folders=[root]), host_state(seen() | {"process": asdict(process)})
    )
    return "".join(result.findings).replace(f"{folder}/base/", "")


@pytest.mark.parametrize(
    ("script", "named"),
    [
        (f"{_OTHER} data; exec 3>data/0.log", "kafka/data, kafka/data/0.log,"),
        (f"{_OTHER} ../../plain; mount --bind ../../plain data", "kafka/data,"),
        (f"{_OTHER} 'data/a b'", "kafka/data/a b,"),
        (f"cd ../..; {_OTHER} base; mkdir base/kafka", "kafka,"),
        (f"{_OTHER} ../../plain; touch ../../plain/x logs/x; mount --bind ../../plain/x logs/x",
         "kafka/logs/x,"),
        # The right file system is mounted again, and hides the other one.
        (f"{_OTHER} data; exec 3>data/0.log; mount --bind logs data", "kafka/data/0.log,"),
        (f"{_OTHER} data; exec 3>data/0.log; rm data/0.log; mount --bind logs data",
         "kafka/data/0.log (deleted),"),
        (f"{_OTHER} data; touch data/0.log; exec 3<data/0.log; mount --bind logs data",
         "kafka/data/0.log,"),
    ],
    ids=["over", "bound", "below", "above", "one file", "hidden", "deleted", "read only"],
)  # fmt: skip
def test_other_file_system_in_the_services_folders_is_a_finding(tmp_path, script, named):
    assert f"uses another file system for {named} which" in _judge(tmp_path, script)


def test_sandbox_mounts_and_deleted_files_on_the_volume_are_no_finding(tmp_path):
    script = f"""
        mount --bind data data; mount --bind logs logs; {_OTHER} ../kafka-other
        exec 3>data/0.log 4>logs/old 5<data; rm logs/old"""
    assert _judge(tmp_path, script) == ""


def test_regular_file_below_dev_counts_as_written_outside(tmp_path):
    with _running(tmp_path, f"{_OTHER} /dev/shm; exec 3>/dev/shm/0.log 4>/dev/null") as pid:
        written = inspect_process(pid, [str(tmp_path)], []).written
    assert [path for path in written if path.startswith("/dev/")] == ["/dev/shm/0.log"]
