"""Host probes, run on this machine. They change only the tests' own files."""

import getpass
import mmap
import os
import subprocess
from pathlib import Path

import pytest

from strongbox.engine.file_plan import ManagedDirectory
from strongbox.roles.hardening import facts, operations
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.host import kernel_probe
from strongbox.roles.hardening.host.heap_dump_readiness_probe import probe_heap_dump_state
from strongbox.roles.hardening.host.kernel_probe import SwapArea, probe_kernel_state
from strongbox.roles.hardening.host.permissions_probe import find_wrong_permission_files
from strongbox.roles.hardening.settings import HardeningSettings

PROC = Path("/proc/sys")


def test_sysctls_are_read_and_absent_ones_omitted():
    seen = probe_kernel_state(["vm.max_map_count", "kernel.no_such_thing"], ["no-such.target"])
    assert seen.sysctl == {"vm.max_map_count": (PROC / "vm/max_map_count").read_text().strip()}
    assert seen.available_kib > 0
    assert seen.masked == frozenset()


def test_unreadable_sysctl_raises_instead_of_counting_as_absent():
    with pytest.raises(PermissionError):
        probe_kernel_state(["net.ipv4.route.flush"], [])  # write-only


def test_indented_swap_line_in_fstab_is_found_and_disabled(tmp_path, monkeypatch):
    fstab, crypttab = tmp_path / "fstab", tmp_path / "crypttab"
    fstab.write_text("# /dev/a none swap\n /dev/b none swap sw 0 0\n/dev/c / ext4\n")
    crypttab.write_text("\tb /dev/b /dev/urandom swap\n#c /dev/c /dev/urandom\nd /dev/d /key\n")
    monkeypatch.setattr(kernel_probe, "_FSTAB", fstab)
    monkeypatch.setattr(kernel_probe, "_CRYPTTAB", crypttab)
    seen = probe_kernel_state([], [])
    assert (seen.fstab, seen.random) == ((" /dev/b none swap sw 0 0",), {"b"})
    command = str(operations._build_fstab_swap_disabler()).replace("/etc/fstab", str(fstab))
    subprocess.run(["sh", "-c", command.replace("systemctl", ": systemctl")], check=True)
    assert probe_kernel_state([], []).fstab == ()
    assert fstab.read_text().count("\n") == 3


@pytest.mark.parametrize("cipher", ["cipher_null-ecb", "null", "capi:ecb(cipher_null)-null"])
def test_crypttab_entry_with_the_null_cipher_does_not_count_as_encrypted(
    tmp_path, monkeypatch, cipher
):
    crypttab = tmp_path / "crypttab"
    crypttab.write_text(
        f"a /dev/a /dev/urandom swap,cipher={cipher}\nb /dev/b /dev/urandom cipher=aes-xts\n"
    )
    monkeypatch.setattr(kernel_probe, "_CRYPTTAB", crypttab)
    assert probe_kernel_state([], []).random == {"b"}


def test_swap_areas_are_resolved_to_their_backing_devices(tmp_path, monkeypatch):
    monkeypatch.setattr(kernel_probe, "_BLOCK", tmp_path)
    for path, text in {
        "dm-0/dm/name": "swap", "dm-0/dm/uuid": "CRYPT-PLAIN-swap", "zram0/backing_dev": "none",
        "zram1/backing_dev": "/dev/sdb",
    }.items():  # fmt: skip
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(f"{text}\n")
    table = ("/dev/dm-0 partition 100 12 -2", "/swapfile file 100 0 -3",
             "/dev/zram0 partition 100 0 5", "/dev/zram1 partition 100 0 5")  # fmt: skip
    assert [*map(kernel_probe.parse_swap_line, table)] == [
        SwapArea("/dev/dm-0", 12, "swap", "CRYPT-PLAIN-swap"), SwapArea("/swapfile", 0),
        SwapArea("/dev/zram0", 0, memory=True), SwapArea("/dev/zram1", 0),
    ]  # fmt: skip


def test_only_a_symlink_to_dev_null_masks_a_unit(tmp_path):
    (tmp_path / "masked").symlink_to("/dev/null")
    (tmp_path / "other").symlink_to("/etc/passwd")
    assert [
        kernel_probe.is_unit_masked(tmp_path / name) for name in ("masked", "other", "none")
    ] == [
        True,
        False,
        False,
    ]


def test_last_systemd_drop_in_overrides_earlier_ones(tmp_path, monkeypatch):
    tool = tmp_path / "systemd-analyze"
    tool.write_text(
        "#!/bin/sh\n"
        "echo '# /etc/a\n[Coredump]\n#Storage=external\nStorage=none\nProcessSizeMax=0'\n"
        "echo '\n# /etc/z\n[Coredump]\nStorage = journal '\n"
    )
    tool.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    found = kernel_probe.probe_systemd_config("systemd/coredump.conf")
    assert found == {"Storage": "journal", "ProcessSizeMax": "0"}


@pytest.mark.parametrize(
    ("guard", "exposed"), [("true", ""), ("echo plain; echo folder >&2; false", "plain folder")]
)
def test_heap_dump_probe_reports_pid_free_space_and_guard_failure(
    tmp_path, monkeypatch, guard, exposed
):
    (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho {os.getpid()}\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    seen = probe_heap_dump_state("kafka", str(tmp_path), str(tmp_path / "heap-dump"), guard)
    assert (seen.pid, seen.dump, seen.exposed) == (os.getpid(), False, exposed)
    assert seen.free_kib > 0 and seen.process_kib > 0
    assert probe_heap_dump_state("kafka", "/none", str(tmp_path), guard).free_kib == 0
    with (tmp_path / "index").open("w+b") as index:
        index.truncate(1 << 30)
        with mmap.mmap(index.fileno(), 0):
            mapped = probe_heap_dump_state("kafka", "/none", str(tmp_path), guard)
    assert mapped.process_kib - seen.process_kib < 1 << 19, "indexes are not copied"


def found(monkeypatch, user, folder, state, software):
    """Return the files of a service that the probe finds with wrong permissions."""
    monkeypatch.setattr(facts, "SOFTWARE", str(software))
    monkeypatch.setattr(HardenedHost, "state", str(state))
    node = HardenedHost(HardeningSettings(), "", user, [str(folder)], "", "", "")
    return sorted(
        find_wrong_permission_files(
            *facts.make_permissions_probe(node).arguments["asked"].arguments
        )
    )


def test_files_accessible_to_other_users_are_found(tmp_path, monkeypatch):
    user, state = getpass.getuser(), tmp_path / "run"
    folder, software = tmp_path / "data", tmp_path / "software"
    for path in (folder, state):
        path.mkdir(mode=0o700)
    private = folder / "private"
    private.touch(mode=0o600)
    (folder / "link").symlink_to("/etc/passwd")

    def loose():
        return found(monkeypatch, user, folder, state, software)

    assert loose() == []
    for mode in (0o640, 0o604, 0o602, 0o4700, 0o2700):
        private.chmod(mode)
        assert loose() == [str(private)]
    private.chmod(0o600)
    state.chmod(0o755)
    (folder / "a\nb\x1b[2J").touch(mode=0o644)
    assert loose() == [f"{folder}/a?b?[2J", str(state)]
    state.chmod(0o700)
    state.rmdir()
    (folder / "a\nb\x1b[2J").unlink()
    assert loose() == [], "the unit does not run"
    for number in range(3000):
        (folder / f"{number}").touch(mode=0o644)
    assert len(loose()) == 20


@pytest.mark.skipif(os.geteuid() != 0, reason="the software is root's")
def test_software_writable_by_others_is_locked_down_and_verified(tmp_path, monkeypatch):
    root = tmp_path / "software"
    folder, record = root / "dist/0a", tmp_path / "record"
    other = root / "redactor"
    for path in (root, root / "dist", folder, other):
        path.mkdir(0o755)
    (folder / "a.jar").write_text("x")
    monkeypatch.setattr(operations, "SOFTWARE", str(root))
    monkeypatch.setattr(
        operations, "checksum_list_path", lambda path: f"{record}-{Path(path).name}"
    )

    def loose():
        return found(monkeypatch, "root", tmp_path / "none", tmp_path / "none", root)

    def close():
        command = str(operations._build_write_protect_command([str(folder), str(other)]))
        return subprocess.run(["sh", "-c", command], capture_output=True, text=True, check=False)

    for each in (folder, other):
        subprocess.run(["sh", "-c", operations._build_checksum_list_command(str(each))], check=True)
    assert loose() == []
    assert close().returncode == 0
    folder.chmod(0o777)
    os.chown(folder / "a.jar", 65534, 0)
    assert loose() == [str(folder), str(folder / "a.jar")]
    result = close()
    assert (result.returncode, result.stderr, loose()) == (0, "", [])
    folder.chmod(0o777)
    (folder / "planted.jar").write_text("y")
    for _ in range(2):  # it keeps failing until an operator fixes it
        result = close()
        assert (result.returncode, loose()) == (1, [str(folder), str(other)])
        assert f"{folder} was writable by other users and has been modified" in result.stderr
    assert folder.stat().st_mode & 0o777 == 0o755
    (folder / "planted.jar").unlink()
    assert (close().returncode, loose()) == (0, [])


@pytest.mark.skipif(os.geteuid() != 0, reason="gives files to other users")
@pytest.mark.parametrize("owner", ["root", "daemon"], ids=["keys", "audit logs"])
def test_files_with_unknown_owner_ids_are_chowned_to_the_service(tmp_path, owner):
    owners = {"log": (4242, 4242), "marker": (0, 4242), "roots": (0, 0), "linked": (4242, 4242)}
    folder = tmp_path / "folder"
    folder.mkdir()
    for name, ids in owners.items():
        (folder / name).touch(mode=0o640)
        os.chown(folder / name, *ids)
    (tmp_path / "outside").hardlink_to(folder / "linked")
    directory = ManagedDirectory(str(folder), owner, "daemon", "750")
    search = [facts.build_foreign_files_search(directory)]
    assert sorted(find_wrong_permission_files(search)) == [f"{folder}/log", f"{folder}/marker"]
    command = operations.build_take_over_command(directory).get_raw_value()
    subprocess.run(["sh", "-c", command], check=True, env={"PATH": "/usr/bin:/bin"})
    assert find_wrong_permission_files(search) == []
    assert ((folder / "log").owner(), (folder / "log").group()) == (owner, "daemon")
    assert (folder / "roots").stat().st_gid == 0
    assert (tmp_path / "outside").stat().st_uid == 4242
