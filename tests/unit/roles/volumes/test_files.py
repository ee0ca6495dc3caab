"""The volume files on the root disk, and the editing of the managed block in fstab and crypttab."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.host_calls import host_call
from strongbox.roles.volumes import files
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.volume_setup import replace_managed_block
from strongbox.roles.volumes.names import luks_uuid
from strongbox.roles.volumes.settings import Volume, VolumesSettings, describe_volumes_by_uuid
from tests.support.hosts.call_replies import call_locally

EBS = "vol-0123456789abcdef0"


def no_custody() -> Any:
    raise AssertionError("custody was asked")


def host(unlock: str = "operator", **layout: Volume) -> VolumesHost:
    main = Volume(device="/dev/disk/by-id/main", min_gib=9, max_gib=11)
    settings = VolumesSettings(
        layout={"main": main, **layout},
        unlock=unlock,  # type: ignore[arg-type]
    )
    return VolumesHost(
        "payments", "kafka1.example", "/srv/strongbox", settings, no_custody, {}, "kafka", ""
    )


DATA = Volume(device="/dev/disk/by-id/data0", min_gib=9, max_gib=11, filesystem="ext4")
ON_EBS = Volume(
    device="/dev/disk/by-id/ebs", min_gib=9, max_gib=11, encryption="ebs", ebs_volume=EBS
)
UUID = luks_uuid("payments", "kafka1.example", "main")


def test_operator_unlocked_volume_is_not_in_fstab_or_crypttab() -> None:
    assert host("operator").settings == host().settings
    assert files.render_fstab_lines(host("operator")) == []
    assert files.render_crypttab_lines(host("operator"), {"main": False}) == []


def test_boot_unlocked_volumes_get_crypttab_and_fstab_lines() -> None:
    boot = host("boot", data0=DATA)
    rotational = {"main": False, "data0": True}
    assert files.render_crypttab_lines(boot, rotational) == [
        "strongbox-main /dev/disk/by-id/main /run/strongbox/key.sock "
        "luks,_netdev,nofail,headless=true,x-initrd.attach=yes,discard,no-read-workqueue,no-write-workqueue",
        "strongbox-data0 /dev/disk/by-id/data0 /run/strongbox/key.sock "
        "luks,_netdev,nofail,headless=true,x-initrd.attach=yes",
    ]
    options = "noatime,nodev,noexec,nosuid,_netdev,nofail,x-systemd.device-timeout=infinity 0 0"
    assert files.render_fstab_lines(boot) == [
        f"/dev/mapper/strongbox-main /srv/strongbox xfs {options}",
        f"/dev/mapper/strongbox-data0 /srv/strongbox-data0 ext4 {options}",
    ]


def test_ebs_volume_gets_an_fstab_line_with_its_uuid() -> None:
    ebs = host(data0=ON_EBS)
    uuid = luks_uuid("payments", "kafka1.example", "data0")
    assert [line.split()[:3] for line in files.render_fstab_lines(ebs)] == [
        [f"UUID={uuid}", "/srv/strongbox-data0", "xfs"]
    ]


def test_mount_guard_config_lists_every_volume() -> None:
    wanted = files.render_mount_check_files(host(data0=ON_EBS))
    texts = {item.path: item.content for item in wanted if isinstance(item, ManagedFile)}
    assert texts[files.DECLARED].decode().splitlines()[1:] == [
        "luks /srv/strongbox strongbox-main",
        f"ebs /srv/strongbox-data0 {EBS}",
        "pinned strongbox-main",
        f"checked strongbox-main {host().luks_volumes[0].uuid}",
    ]
    assert texts[files.GUARD].startswith(b"#!/bin/sh\n")


def test_unit_requires_the_mounts_of_the_volumes_that_hold_its_folders() -> None:
    node = host(data0=DATA, data1=DATA.model_copy(update={"device": "/dev/loop7"}))
    folders = ["/srv/strongbox/kafka/tls", "/srv/strongbox-data0/kafka"]
    mounts, command = files.get_unit_mounts_and_check_command(node, folders)
    assert mounts == ("/srv/strongbox", "/srv/strongbox-data0")
    assert command == f"{files.GUARD} {' '.join(folders)}"
    plain = VolumesHost(
        "c", "h", "/srv", VolumesSettings(unencrypted=True), no_custody, {}, "kafka", ""
    )
    assert files.get_unit_mounts_and_check_command(plain, folders) == ((), "")


def test_packages_are_needed_only_for_encrypted_volumes() -> None:
    assert files.list_volume_packages(host().settings) == ("cryptsetup-bin", "dmsetup", "xfsprogs")
    assert files.list_volume_packages(VolumesSettings(unencrypted=True)) == ()


def test_volume_descriptions_are_keyed_by_luks_uuid() -> None:
    known = describe_volumes_by_uuid("payments", {"kafka1.example": host().settings})
    assert known == {UUID: "volume 'main' of kafka1.example"}


# The block in fstab and crypttab -----------------------------------------------------------------


@pytest.fixture(autouse=True)
def systemctl_calls(tmp_path_factory, monkeypatch):
    tools = tmp_path_factory.mktemp("tools")
    (tools / "systemctl").write_text(f'#!/bin/sh\necho "$@" >>{tools}/calls\n')
    (tools / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}")
    return tools / "calls"


def put(path: Path, *lines: str, lost: int = 0) -> None:
    call = host_call(replace_managed_block, str(path), lines)
    call_locally(call, "sh", "-c", f'head -c -{lost} | "$@"', "cut")


BEGIN, END = "# strongbox volumes: begin", "# strongbox volumes: end"


def test_managed_block_is_added_changed_and_removed_without_touching_other_lines(
    tmp_path: Path, systemctl_calls
) -> None:
    table = tmp_path / "fstab"
    others = "# by hand\n/dev/sda1 / ext4 defaults 0 1\n\n"
    table.write_text(others)
    table.chmod(0o600)
    put(table, "one", "two")
    assert systemctl_calls.read_text() == "daemon-reload\n"
    assert table.read_text() == f"{others}{BEGIN}\none\ntwo\n{END}\n"
    table.write_text(table.read_text() + "added later\n")
    put(table, "three")
    assert table.read_text() == f"{others}added later\n{BEGIN}\nthree\n{END}\n"
    assert table.stat().st_mode & 0o777 == 0o600
    put(table)
    assert table.read_text() == f"{others}added later\n"
    assert list(tmp_path.iterdir()) == [table]


def test_missing_table_file_is_created(tmp_path: Path) -> None:
    put(tmp_path / "crypttab", "one")
    assert (tmp_path / "crypttab").read_text() == f"{BEGIN}\none\n{END}\n"


@pytest.mark.parametrize(
    "text",
    [f"{BEGIN}\nx\n", f"{END}\nx\n{BEGIN}\n", f"{BEGIN}\n{END}\n{BEGIN}\n{END}\n", f"{END}\n"],
)
def test_unbalanced_block_markers_are_refused(text: str, tmp_path: Path) -> None:
    table = tmp_path / "fstab"
    table.write_text(text)
    with pytest.raises(HostCallError, match="by hand"):
        put(table, "one")
    assert table.read_text() == text
    assert list(tmp_path.iterdir()) == [table]


@pytest.mark.parametrize("lost", [2, 12, 20])
def test_truncated_input_leaves_the_table_unchanged(lost: int, tmp_path: Path) -> None:
    table = tmp_path / "crypttab"
    put(table, "former")
    before = table.read_text()
    with pytest.raises(HostCallError):
        put(table, "one", "two", lost=lost)
    assert table.read_text() == before


def test_symlinked_table_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / "fstab").symlink_to("/etc/fstab")
    with pytest.raises(HostCallError, match="is a symbolic link"):
        put(tmp_path / "fstab", "one")
