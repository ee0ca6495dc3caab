"""The accounts and folders of Kafka as packages, tutorials and Ansible roles install it."""

import os
import pwd
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host_calls import host_call
from strongbox.entry_points.host import private_files, service_probe
from strongbox.entry_points.host.private_files import make_files_private, probe_private_files
from tests.support.hosts.call_replies import call_locally

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="files need other owners")
# Debian's own accounts: the group has several members, as Confluent's has.
USER, PEER, GROUP = "sync", "nobody", "nogroup"
_SHELL = f"""umask 022
own() {{ install -d -o {USER} -g {GROUP} "$@"; }}
data() {{ own $1 $1/t-0; install -m 644 -o {USER} -g {GROUP} /dev/null $1/t-0/0.log; }}
"""


@pytest.fixture(autouse=True)
def folder_of_root(monkeypatch):
    with TemporaryDirectory(dir="/var") as folder:  # anyone can write to a parent of tmp_path
        Path(folder).chmod(0o755)
        monkeypatch.chdir(folder)
        monkeypatch.setattr(private_files, "_INSTALLED", (f"{folder}/etc", f"{folder}/kafka2"))
        yield


def prepare(script, *folders):
    subprocess.run(["sh", "-ec", _SHELL + script], check=True)
    return [str(Path(it).absolute()) for it in folders], USER, GROUP


def can_read(user, path):
    account = [f"--reuid={user}", f"--regid={GROUP}", "--clear-groups"]
    return subprocess.call(["setpriv", *account, "cat", path]) == 0


@pytest.mark.parametrize(
    ("script", "folder"),
    [
        ("data kafka", "kafka"),
        ("data kafka; chmod -R 2777 kafka", "kafka"),
        ("data kafka; chown -R root:root kafka/t-0", "kafka"),
        ("own home; data home/logs", "home/logs"),
        ("install -d -m 775 -g adm log; data log/kafka", "log/kafka"),
        ("mkdir -m 1777 tmp; data tmp/kafka-logs; mkdir -m 700 tmp/kafka-logs/lost+found",
         "tmp/kafka-logs"),
        ("data kafka_2.13; ln -s kafka_2.13 kafka", "kafka"),
        ("data kafka_2.13/logs; ln -s kafka_2.13 kafka", "kafka/logs"),
    ],
)  # fmt: skip
def test_segments_become_private_to_the_user(script, folder):
    arguments, segment = prepare(script, folder), f"{folder}/t-0/0.log"
    assert os.path.realpath(segment) in probe_private_files(*arguments).repairable
    assert can_read(PEER, segment)
    make_files_private(*arguments)
    assert can_read(USER, segment) and not can_read(PEER, segment)
    assert not Path(folder).stat().st_mode & 0o022
    scan = probe_private_files(*arguments)
    assert scan == private_files.FileScan(scan.count) and scan.count >= 3


@pytest.mark.parametrize(
    "script",
    [
        "data kafka2",
        "data kafka2/below",
        "data disk; mkdir kafka2; ln -s ../disk kafka2/further",
        "data disk; ln -s disk/t-0/0.log kafka2",
        "mkdir -m 777 kafka2",
        "data kafka2; chown -R root kafka2",
        "mkdir disk; ln -s disk kafka2",
        "ln -s kafka2 kafka2",
        ": the disk is not mounted",
    ],
)
def test_link_out_of_the_folders_is_reported_and_not_followed(script):
    arguments = prepare(f"own kafka; ln -s ../kafka2 kafka/data; {script}", "kafka")
    make_files_private(*arguments)
    (problem,) = probe_private_files(*arguments).problems
    assert "/kafka/data is a link to /var/" in problem
    assert all(can_read(PEER, it) for it in Path().rglob("0.log"))


def test_links_to_declared_folders_and_to_files_of_root_are_accepted(monkeypatch):
    script = "own kafka log; mkdir etc; touch etc/a etc/b; ln -s ../log ../etc /dev/null kafka"
    arguments = prepare(script, "kafka", "log", "absent")
    scan = probe_private_files(*arguments)
    assert not scan.problems and {Path(it).name for it in scan.left_out} == {"etc", "null"}
    monkeypatch.setattr(private_files, "_MOST_BEHIND_LINK", 3)
    assert probe_private_files(*arguments).problems


@pytest.mark.parametrize(
    "script",
    [
        "own a a/kafka; touch a/kafka/secret",
        "mkdir a; own b; ln -s ../b a/kafka; touch b/secret",
        "own a/kafka; touch secret; ln secret a/kafka",
        "mkdir -p a/kafka; touch a/kafka/secret",
    ],
)
def test_file_of_root_is_not_given_away_where_the_service_could_have_chosen_it(script):
    arguments = prepare(script, "a/kafka")
    before = Path("a/kafka/secret").stat()
    make_files_private(*arguments)
    assert Path("a/kafka/secret").stat() == before
    (problem,) = probe_private_files(*arguments).problems
    assert "secret belongs to root" in problem


def test_file_of_another_service_in_the_group_is_reported_and_kept():
    arguments = prepare(f"own log; install -o {PEER} /dev/null log/connect.log", "log")
    make_files_private(*arguments)
    shared = probe_private_files(*arguments).shared
    assert shared == [f"{Path.cwd()}/log/connect.log belongs to {PEER}"]


@pytest.mark.parametrize(
    ("owners", "is_private"),
    [("root:daemon", True), ("root:users", False), ("daemon:users", False)],
)
def test_only_the_service_may_write_to_its_folder(owners, is_private):
    folders, *_ = prepare(f"mkdir -m 775 kafka; chown {owners} kafka", "kafka")
    scan = probe_private_files(folders, "daemon", "daemon")
    assert (scan == private_files.FileScan(1)) is is_private


def test_bind_mount_keeps_its_owner_and_a_read_only_one_fails_the_repair():
    arguments = prepare("own kafka kafka/ssl kafka/ro; mkdir ssl; touch ssl/key", "kafka")
    script = 'mount --bind ssl kafka/ssl; mount --bind -r kafka/ro kafka/ro; exec "$@"'
    with_mounts = ["unshare", "--mount", "sh", "-ec", script, "sh"]
    with pytest.raises(HostCallError, match="kafka/ro could not be made private"):
        call_locally(host_call(make_files_private, *arguments), *with_mounts)
    assert Path("ssl").owner() == Path("ssl/key").owner() == "root"


def test_folders_that_are_nested_too_deeply_are_refused():
    with pytest.raises(CallError, match="nested over 200 deep"):
        probe_private_files(*prepare(f"own kafka{'/a' * 200}", "kafka"))


def test_folder_that_is_deleted_during_the_walk_is_skipped():
    prepare("own kafka/a kafka/b")
    walk = private_files._walk("kafka")
    assert next(walk) and next(walk)
    prepare("rmdir kafka/*")
    assert [*walk] == []


def test_link_to_a_locked_volume_is_recognised():
    (folder,), *_ = prepare("ln -s mount/kafka kafka; echo luks $PWD/mount main >volumes", "kafka")
    assert service_probe.probe_folder(folder, GROUP, "volumes", "marker", True).closed_volume


@pytest.mark.parametrize(
    ("unit", "account"),
    [
        ({"User": USER}, (USER, GROUP)),
        ({"User": str(pwd.getpwnam("daemon").pw_uid), "Group": "0"}, ("daemon", "root")),
        ({"User": "61001"}, ("61001", "root")),
        ({}, ("daemon", "daemon")),
        ({"MainPID": "0"}, ("", "")),
        ({"User": "root", "MainPID": str(os.getpid())}, ("", "")),
        ({"User": "absent"}, ("", "")),
        ({"User": USER, "DynamicUser": "yes"}, ("", "")),
    ],
)
def test_account_is_that_of_the_unit_or_else_of_its_process(unit, account):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, user="daemon", group="daemon") as process:
        usual = {"User": "", "Group": "", "DynamicUser": "no", "MainPID": str(process.pid)}
        assert service_probe._find_account(usual | unit) == account
