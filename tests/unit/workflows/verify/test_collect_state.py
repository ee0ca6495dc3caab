"""The host inspection program, run on folders and processes of this machine."""

import grp
import hashlib
import os
import pwd
import shutil
import struct
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.path_probes import read_path_state
from strongbox.engine.host_calls import host_call
from strongbox.protocol.polling import poll
from strongbox.system.archive_spec import LISTING
from strongbox.workflows.verify.host import collect_state
from strongbox.workflows.verify.host.host_state import (
    Anomalies,
    GuardResult,
    HostStateQuery,
    Memberships,
    SoftwareState,
    TreeRule,
    TreeScan,
    UnitProperties,
    Unreadable,
    ZnodeQuery,
)
from tests.support.hosts.call_replies import call_locally

ROOT = os.geteuid() == 0
# user::rw- user:nobody:r-- group::r-- mask::r-- other::---
ACL = struct.pack("<I", 2) + b"".join(
    struct.pack("<HHi", *entry)
    for entry in ((1, 6, -1), (2, 4, 65534), (4, 4, -1), (16, 4, -1), (32, 0, -1))
)


@pytest.fixture
def folder(tmp_path):
    made = tmp_path / "service"
    made.mkdir(mode=0o700)
    (made / "log").mkdir(mode=0o700)
    for name in ("log/a", "b"):
        (made / name).write_text("x")
        (made / name).chmod(0o600)
    return made


def rule(closed=0o077, pipes=False):
    user, group = pwd.getpwuid(os.geteuid()).pw_name, grp.getgrgid(os.getegid()).gr_name
    return TreeRule([user], [group], closed, pipes)


def odd(folder):
    found = collect_state.scan_folder_tree(str(folder), {str(folder): rule()}, set())
    return {kind: item.paths for kind, item in found.anomalies.items()}


def test_compliant_folder_has_no_anomalies(folder):
    assert collect_state.scan_folder_tree(str(folder), {str(folder): rule()}, set()) == TreeScan(
        4, {}
    )


def test_subfolders_use_their_own_rule_and_managed_paths_are_skipped(folder):
    for path in (folder, folder / "log", folder / "b", folder / "log/a"):
        path.chmod(0o750)
    rules = {str(folder): rule(0o007), str(folder / "log"): rule()}
    found = collect_state.scan_folder_tree(str(folder), rules, {str(folder / "log")})
    assert found == TreeScan(3, {"open": Anomalies(1, [str(folder / "log/a")])})


def test_links_pipes_open_modes_and_setid_bits_are_found_at_any_depth(folder):
    log = folder / "log"
    (log / "link").symlink_to("/etc/passwd")
    os.mkfifo(log / "pipe", 0o600)
    (log / "a").chmod(0o604)
    (folder / "b").chmod(0o2600)
    assert odd(folder) == {
        "link": [f"{log}/link"],
        "special": [f"{log}/pipe"],
        "open": [f"{log}/a"],
        "setid": [f"{folder}/b"],
    }


@pytest.mark.skipif(not ROOT, reason="only root can give files away")
def test_files_with_a_foreign_owner_or_group_are_found(folder):
    os.chown(folder / "b", 65534, 0)
    os.chown(folder / "log/a", 0, 4)
    assert odd(folder) == {"foreign": [f"{folder}/b", f"{folder}/log/a"]}


def test_a_log_that_a_group_can_read_is_found(folder):
    (folder / "log/a").chmod(0o640)
    folder.chmod(0o755)
    assert odd(folder) == {"open": [str(folder), f"{folder}/log/a"]}


def test_posix_acl_on_a_file_is_found(folder):
    try:
        os.setxattr(folder / "b", "system.posix_acl_access", ACL)
    except OSError:
        pytest.skip("this file system has no ACLs")
    # The mask of an ACL replaces the group's permissions.
    assert odd(folder) == {"acl": [f"{folder}/b"], "open": [f"{folder}/b"]}
    assert read_path_state(str(folder / "b")).acl


def test_all_anomalies_are_counted_but_only_20_paths_listed(folder):
    for number in range(50):
        (folder / f"link{number}").symlink_to("x")
    found = collect_state.scan_folder_tree(str(folder), {str(folder): rule()}, set()).anomalies[
        "link"
    ]
    assert found.count == 50
    assert len(found.paths) == 20


def test_software_record_covers_dangling_and_folder_symlinks(folder, tmp_path):
    for name, target in (("dangling", "nowhere"), ("to-folder", "log"), ("to-file", "b")):
        (folder / name).symlink_to(target)
    record = tmp_path / "record"
    record.write_bytes(subprocess.check_output(["sh", "-c", LISTING], cwd=folder))
    assert collect_state.compare_software(str(folder), str(record), {}).changed == []
    (folder / "dangling").unlink()
    assert collect_state.compare_software(str(folder), str(record), {}).changed == [
        f"{folder}/dangling"
    ]


def test_jar_that_changed_since_its_installation_is_listed_with_its_new_digest(folder, tmp_path):
    for name in ("kept", "changed"):
        (folder / f"{name}.jar").write_text("old")
    (folder / "link.jar").symlink_to("changed.jar")
    record = tmp_path / "record"
    record.write_bytes(subprocess.check_output(["sh", "-c", LISTING], cwd=folder))
    for name in ("changed", "new"):
        (folder / f"{name}.jar").write_text("new")
    digests = {}
    collect_state.compare_software(str(folder), str(record), digests)
    assert {jar.path: jar.sha256 for jar in collect_state.list_jars([folder], digests)} == {
        str(path): hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.glob("*.jar")
    }


def test_software_comparison_finds_changed_files_and_ignores_touched_ones(folder, tmp_path):
    record = tmp_path / "record"
    assert collect_state.compare_software(str(folder), str(record), {}) == SoftwareState(False, [])
    record.write_bytes(subprocess.check_output(["sh", "-c", LISTING], cwd=folder))
    assert collect_state.compare_software(str(folder), str(record), {}) == SoftwareState(True, [])
    (folder / "b").chmod(0o644)
    assert collect_state.compare_software(str(folder), str(record), {}).changed == []
    before = (folder / "b").stat()
    (folder / "b").write_text("y")
    os.utime(folder / "b", ns=(before.st_atime_ns, before.st_mtime_ns))
    (folder / "log/a").unlink()
    (folder / "log/planted.jar").symlink_to("/etc/passwd")
    assert collect_state.compare_software(str(folder), str(record), {}).changed == [
        f"{folder}/b", f"{folder}/log/a", f"{folder}/log/planted.jar",
    ]  # fmt: skip


def test_path_state_does_not_follow_symlinks(folder):
    (folder / "link").symlink_to("b")
    assert read_path_state(str(folder / "link")).kind is PathKind.LINK
    assert read_path_state(str(folder / "b/none")) == PathState(PathKind.ABSENT)


def test_environment_and_undeclared_argument_values_are_not_reported(tmp_path):
    options = [
        "-Dx.password=CANARY", "-XX:ErrorFile=CANARY", "-agentlib:jdwp=CANARY", "--secret=CANARY",
    ]  # fmt: skip
    child = subprocess.Popen(
        [sys.executable, "-c", "import sys; f = open(sys.argv[1], 'w'); print('x', flush=True); "
         "sys.stdin.read()", str(tmp_path / "written"), *options, "-Xmx1g", "CANARY"],
        env={"STORE_PASSWORD": "CANARY"}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    )  # fmt: skip
    try:
        child.stdout.readline()
        found = collect_state.inspect_process(child.pid, ["/srv"], ["-Xmx1g"])
        inside = collect_state.inspect_process(child.pid, [str(tmp_path)], [])
    finally:
        child.communicate()
    assert "STORE_PASSWORD" in found.environment
    assert "CANARY" not in repr(found)
    assert found.arguments[-6:] == [
        "-Dx.password", "-XX:ErrorFile", "-agentlib:", "--secret", "-Xmx1g", "",
    ]  # fmt: skip
    assert str(tmp_path / "written") in found.written
    assert str(tmp_path / "written") not in inside.written
    assert found.private_tmp is False


def test_group_members_include_primary_and_supplementary_members(monkeypatch):
    def account(name, group):
        return pwd.struct_passwd((name, "x", 990, group, "", "/", "/bin/sh"))

    accounts = [account("kafka", 990), account("bob", 990), account("carol", 100)]
    groups = [
        grp.struct_group(("kafka", "x", 990, ["alice", "kafka"])),
        grp.struct_group(("docker", "x", 991, ["kafka"])),
    ]
    monkeypatch.setattr(pwd, "getpwall", lambda: accounts)
    monkeypatch.setattr(pwd, "getpwnam", lambda name: accounts[0])
    monkeypatch.setattr(grp, "getgrall", lambda: groups)
    monkeypatch.setattr(grp, "getgrgid", lambda number: groups[number - 990])
    monkeypatch.setattr(os, "getgrouplist", lambda name, group: [990, 991])
    assert collect_state.inspect_account("kafka") == Memberships(["alice", "bob"], ["docker"])


@pytest.mark.skipif(not ROOT, reason="only root can take groups")
def test_process_groups_exclude_the_primary_group():
    with subprocess.Popen(["sleep", "60"], group=65534, extra_groups=[65534, 4]) as child:
        found = collect_state.inspect_process(child.pid, ["/srv"], [])
        child.kill()
    assert found.groups == [grp.getgrgid(4).gr_name]


def test_znode_acls_are_collected_recursively_up_to_a_limit(monkeypatch):
    there = {"/k": ["acl", "data"], "/k/acl": ["Cluster"], "/k/acl/Cluster": ["kafka"],
             "/k/acl/Cluster/kafka": [], "/k/data": ["more"]}  # fmt: skip

    def text(value):
        return struct.pack(">i", len(value)) + value.encode()

    def answer(frame):
        _, kind, size = struct.unpack(">iii", (frame + bytes(12))[:12])
        path = frame[12 : 12 + size].decode() if kind in (6, 8) else ""
        if path not in there:
            return struct.pack(">iqi", 1, 1, -101)
        if kind == 8:
            return struct.pack(">iqii", 1, 1, 0, len(there[path])) + b"".join(
                text(name) for name in there[path]
            )
        grant = text("digest") + text("super:CANARY")
        return struct.pack(">iqiii", 1, 1, 0, 1, 31) + grant + bytes(68)

    @contextmanager
    def conversation(*_):
        yield answer

    monkeypatch.setattr(collect_state, "open_transport", conversation)
    asked = ZnodeQuery("zk1", 2182, "", "", ["/k", "/k/none"], ["/k/acl", "/k/data"], most=9)
    found = collect_state.collect_znode_acls(asked)
    assert list(found.acls) == [
        "/k", "/k/acl", "/k/acl/Cluster", "/k/acl/Cluster/kafka", "/k/data",
    ]  # fmt: skip
    assert found.acls["/k"] == [(31, "digest", "")]
    assert found.more is False
    assert collect_state.collect_znode_acls(replace(asked, most=2)).more is True


def test_pipes_are_anomalies_unless_the_folder_rule_allows_them(folder):
    os.mkfifo(folder / "log/pipe", 0o600)
    os.mkfifo(folder / "pipe", 0o600)
    rules = {str(folder): rule(), str(folder / "log"): rule(pipes=True)}
    found = collect_state.scan_folder_tree(str(folder), rules, set()).anomalies
    assert found == {"special": Anomalies(1, [str(folder / "pipe")])}


def test_a_heap_dump_is_found(folder):
    (folder / "heap-dump").mkdir(mode=0o700)
    (folder / "log/java_pid7.hprof").touch(mode=0o600)
    assert odd(folder) == {"dump": [f"{folder}/heap-dump", f"{folder}/log/java_pid7.hprof"]}


def test_listening_sockets_are_listed_with_their_address():
    import socket

    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        found = [item for item in collect_state.list_open_sockets() if item.port == port]
    assert [(item.protocol, item.address) for item in found] == [("tcp", "127.0.0.1")]


@pytest.mark.parametrize(("last", "found"), [("renewed {}\n", []), ("refused {} bad\n", ["bad"])])
def test_reload_of_keystores_is_awaited_until_it_has_a_result(tmp_path, monkeypatch, last, found):
    (store := tmp_path / "x.pem").write_text("new")
    digest = collect_state.compute_keystores_digest([str(store)])
    texts = iter([f"refused {'0' * 64} an earlier file\n", last.format(digest)])
    monkeypatch.setattr(collect_state, "read_runtime_file", lambda *_: next(texts))
    monkeypatch.setattr(collect_state, "poll", lambda timeout_s, _pause_s: poll(timeout_s, 0))
    assert collect_state.explain_unloaded_keystores("kafka", [str(store)], 600) == found


def test_keystores_count_as_loaded_only_when_the_process_confirms_it(tmp_path, monkeypatch):
    store, runtime_file = tmp_path / "x.pem", [""]
    store.write_text("new")
    monkeypatch.setattr(collect_state, "read_runtime_file", lambda _unit, _name: runtime_file[0])
    command = f"sha256sum {store} | sha256sum | cut -c1-64"
    there = subprocess.run(["sh", "-c", command], capture_output=True, text=True).stdout.strip()
    explanations = []
    for text in ("", f"renewed {'0' * 64}\nrefused {there} damaged\n", f"renewed {there}\n"):
        runtime_file[0] = text
        explanations.append(collect_state.explain_unloaded_keystores("kafka", [str(store)]))
    assert explanations == [
        ["the process gives no reason: see `strongbox help certificate-rotation`"],
        ["damaged"],
        [],
    ]
    store.write_text("newer, and the process has not seen it")
    assert collect_state.explain_unloaded_keystores("kafka", [str(store)])
    assert collect_state.explain_unloaded_keystores("zookeeper", []) == []


def test_unreadable_part_does_not_hide_the_rest_of_the_host_state(folder):
    query = HostStateQuery(
        unit="no-such-unit", paths=["/etc/passwd"], roots=["/none"], user="root", folders=["/none"],
        guard="echo refused >&2; exit 1", java="/none", software="/none", stores=[],
        trees={str(folder): rule(), str(folder / "log"): rule(), "/none": rule()},
        installed={"/none": "/none"}, command=[], kafka=None, zookeeper=None,
    )  # fmt: skip
    state = call_locally(host_call(collect_state.inspect_host, query))
    assert state.below == {str(folder): TreeScan(4, {})}
    assert state.guard == GuardResult(1, "refused")
    assert state.paths["/etc/passwd"].kind is PathKind.FILE
    assert isinstance(state.versions, Unreadable)


def inspect_running(monkeypatch, pid, user="root", software="/absent"):
    unit = UnitProperties("active", "enabled", str(pid), "no", "", "")
    monkeypatch.setattr(collect_state, "_inspect_unit", lambda _: unit)
    query = HostStateQuery(
        "kafka", user, f"{software}/bin/java", software, [], [], "", [], [], [], {}, {}, None, None,
        with_jars=False,
    )  # fmt: skip
    return collect_state.inspect_host(query)


@pytest.mark.skipif(not ROOT, reason="only root can take groups")
def test_process_that_keeps_the_services_group_counts_as_a_member(monkeypatch):
    group = pwd.getpwnam("daemon").pw_gid
    with subprocess.Popen(
        ["cat"], stdin=subprocess.PIPE, user="nobody", extra_groups=[group]
    ) as it:
        members = inspect_running(monkeypatch, 0, "daemon").account.members
    assert f"the running process {it.pid} of nobody" in members


def test_versions_are_those_of_the_running_process(monkeypatch, tmp_path):
    for name, kafka, java in (("old", "3.9.0", "17.0.1"), ("new", "3.9.2", "17.0.2")):
        for folder in ("libs", "bin"):
            (tmp_path / name / folder).mkdir(parents=True)
        (tmp_path / name / f"libs/kafka_2.13-{kafka}.jar").touch()
        (tmp_path / name / "release").write_text(f'JAVA_VERSION="{java}"')
        shutil.copy("/bin/sh", tmp_path / name / "bin/java")
    with (
        (tmp_path / "old/libs/kafka_2.13-3.9.0.jar").open() as jar,
        subprocess.Popen([tmp_path / "old/bin/java"], stdin=subprocess.PIPE, stdout=jar) as it,
    ):
        found = inspect_running(monkeypatch, it.pid, software=f"{tmp_path}/new").versions
        assert (found.kafka, found.java) == ("3.9.0", "17.0.1")
        (tmp_path / "old/bin/java").unlink()  # as a package upgrade does
        assert (
            inspect_running(monkeypatch, it.pid, software=f"{tmp_path}/new").versions.java is None
        )
