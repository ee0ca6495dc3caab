"""Volume operations: the host commands, the custody calls, and where the key may appear."""

from __future__ import annotations

import base64
import hashlib
import json
import struct
from dataclasses import replace
from typing import Any

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.custody.protocol import KeyContext
from strongbox.roles.volumes import files, operations
from strongbox.roles.volumes.host.block_device import CRYPTTAB, FSTAB, ObservedVolumes
from strongbox.roles.volumes.luks2_header import AREA, HEADER, parse_luks_summary
from strongbox.roles.volumes.names import luks_uuid
from strongbox.roles.volumes.operations import (
    check_all_volumes_unlocked,
    find_pending_header_writes,
)
from strongbox.roles.volumes.plan import VolumeAction
from strongbox.roles.volumes.token import Token
from tests.support.disks.volumes import CLOSED, EMPTY, MOUNTED, SERIAL
from tests.support.roles.volumes.operations import (
    NAME,
    SETTINGS,
    WRAPPED,
    Keys,
    Run,
    host_reply,
)

UUID = luks_uuid("payments", "kafka1.example", "main")
CONTEXT = KeyContext("payments", "kafka1.example", "main", "volume")
TOKEN = Token(0, 1, WRAPPED)


def luks_header(label: str, *, uuid: str = UUID, damage: int | None = None) -> bytes:
    """Both copies of a LUKS2 header, as cryptsetup writes them."""
    metadata = {"keyslots": {"0": {}}, "tokens": {"0": json.loads(TOKEN.to_json())}}
    body = json.dumps(metadata).encode().ljust(AREA - HEADER, b"\0")
    copies = []
    for number, magic in enumerate((b"LUKS\xba\xbe", b"SKUL\xba\xbe")):
        head = struct.pack(
            ">6sHQQ48s32s64s40s48sQ184s64s", magic, 2, AREA, 3, label.encode(), b"sha256",
            b"salt", uuid.encode(), b"", number * AREA, b"", b"",
        ).ljust(HEADER, b"\0")  # fmt: skip
        digest = hashlib.sha256(head + body).digest()
        head = head[:448] + digest.ljust(64, b"\0") + head[512:]
        copies.append(head + body)
    if damage is not None:
        copies[damage] = copies[damage].replace(b"keyslots", b"KEYSLOTS")
    return b"".join(copies)


EXT4 = replace(EMPTY, blkid=0, type="ext4", signatures=("0x438 ext4",))


BLOCK = "replace_managed_block"
SETUP = [
    "format_luks_volume",
    "open_luks_volume",
    "make_filesystem_on_luks",
    "label_volume_as_provisioned",
    "mount_volume",
]


def arguments(command: Any) -> tuple[Any, ...]:
    (call,) = command.calls
    return call.arguments


def scripts(commands: list[Any]) -> list[str]:
    return [command.calls[0].function.__name__ for command in commands]


@pytest.mark.parametrize("rivals", [(), ("vdc",)])
def test_volume_in_use_gets_a_warning_if_its_link_is_shared(rivals, caplog) -> None:
    with Run(replace(MOUNTED, rivals=rivals), executing=False) as run:
        run.commands()
    assert ("is a name of several disks" in caplog.text) == bool(rivals)


def test_an_empty_disk_is_set_up_with_a_new_key_on_stdin_only() -> None:
    with Run(EMPTY) as run:
        disable, *commands = run.commands()
    # A service whose data was on the previous disk must not start automatically.
    assert "systemctl disable --quiet kafka" in disable.get_raw_value()
    assert scripts(commands) == SETUP
    assert [*arguments(commands[3])] == [
        "/dev/disk/by-id/main",
        UUID,
        "strongbox-main",
        "strongbox-main",
        "xfs",
    ]
    assert run.keys.asked == [("new", CONTEXT)]
    secret = base64.b64encode(run.keys.key).decode()
    request, *secrets_given = arguments(commands[0])
    assert secrets_given == [run.keys.key, TOKEN.to_json()]
    assert arguments(commands[1])[-1] == run.keys.key
    for command in commands:
        for text in (command.get_raw_value(), command.get_masked_value(), repr(command.calls)):
            assert secret not in text and run.keys.key.hex() not in text
    assert (request.why, request.device) == ("empty", "/dev/disk/by-id/main")
    assert all(command.limit_s >= 24 * 3600 for command in commands)


def test_planning_does_not_call_custody() -> None:
    for seen in (EMPTY, CLOSED):
        with Run(seen, executing=False) as run:
            (command,) = run.commands()
        assert command.get_raw_value() == "true"
        assert run.keys.asked == []


def test_mounted_volume_needs_no_command_and_no_custody_call() -> None:
    with Run(MOUNTED) as run:
        assert run.commands() == []
        check_all_volumes_unlocked({NAME: run.volumes()})
    assert run.keys.asked == []


@pytest.mark.parametrize(("is_urgent", "has_key"), [(True, True), (True, False), (False, True)])
def test_only_an_urgent_run_accepts_an_authentic_volume_under_reencryption(
    monkeypatch, is_urgent, has_key
) -> None:
    monkeypatch.setattr(operations, "is_urgent_run", lambda: is_urgent)
    copy, config = MOUNTED.header.first, {"requirements": {"mandatory": ["online-reencrypt-v2"]}}
    copy = replace(copy, metadata=copy.metadata | {"config": config})
    seen = replace(
        MOUNTED,
        header=replace(MOUNTED.header, first=copy, second=None),
        mapping=replace(MOUNTED.mapping, on=("dm-3",), has_key_of={UUID: has_key}),
    )
    with Run(seen) as run:
        if is_urgent and has_key:
            assert run.commands(set_up=False) == []
        else:
            with pytest.raises(OperationError, match="re-encrypted" if has_key else "key"):
                run.commands(set_up=False)


def test_a_closed_volume_is_opened_with_its_own_key() -> None:
    with Run(CLOSED) as run:
        commands = run.commands(set_up=False)
        assert scripts(commands) == ["open_luks_volume", "mount_volume"]
        assert arguments(commands[0])[3][:2] == ["--allow-discards", "--perf-no_read_workqueue"]
        with pytest.raises(OperationError, match=r"strongbox run unlock"):
            check_all_volumes_unlocked({NAME: run.volumes()})
    assert run.keys.asked == [("unwrap", CONTEXT)]


def test_volume_stays_closed_when_custody_is_unavailable() -> None:
    refused = pytest.raises(OperationError, match=r"kafka1: volume 'main' stays closed: KMS")
    with Run(CLOSED, keys=Keys(away=True)) as run, refused:
        run.commands(set_up=False)


def test_unlock_does_not_format_an_empty_disk() -> None:
    with Run(EMPTY) as run:
        assert run.commands(set_up=False) == []
    assert run.keys.asked == []


def test_refused_volume_stops_the_run_and_names_its_host() -> None:
    with Run(EXT4) as run, pytest.raises(OperationError) as error:
        check_all_volumes_unlocked({NAME: run.volumes()})
    assert str(error.value).startswith(f"{NAME}: volume 'main': /dev/disk/by-id/main holds a file")


@pytest.mark.parametrize("executing", [True, False])
def test_a_refusal_names_host_volume_and_device(executing: bool) -> None:
    with Run(EXT4, executing=executing) as run, pytest.raises(OperationError) as error:
        run.commands()
    assert "kafka1: volume 'main': /dev/disk/by-id/main holds a file system (ext4)" in str(
        error.value
    )
    assert f"--data volumes_wipe_confirm=kafka1.example:{SERIAL}" in str(error.value)
    assert run.keys.asked == []


def test_uninspected_host_stops_the_run() -> None:
    refused = pytest.raises(OperationError, match="was not inspected")
    with Run(ObservedVolumes({})) as run, refused:
        run.commands()


def test_host_that_cannot_be_inspected_yet_is_planned_as_unknown_not_new() -> None:
    with Run(ObservedVolumes({}, blind=True), executing=False) as run:
        check_all_volumes_unlocked({NAME: run.volumes()})
        assert find_pending_header_writes(run.volumes()) == {"main": VolumeAction.LOOK}
        (command,) = run.commands()
    assert command.get_raw_value() == "true"
    # At execution time the volume turns out to be closed.
    with Run(CLOSED) as run, pytest.raises(OperationError, match=r"strongbox run unlock"):
        run.commands()


def test_fstab_and_crypttab_lines_follow_the_unlock_mode() -> None:
    settings = SETTINGS.model_copy(update={"unlock": "boot"})
    with Run(MOUNTED) as run:
        commands = run.commands(volumes=run.volumes(settings))
    assert scripts(commands) == [BLOCK, BLOCK]
    assert [arguments(command)[0] for command in commands] == ["/etc/fstab", "/etc/crypttab"]
    with Run(host_reply(MOUNTED, {FSTAB: ["old line"]})) as run:
        (command,) = run.commands()
    assert arguments(command) == (FSTAB, [])


def test_boot_lines_of_a_replaced_disk_are_removed_before_formatting() -> None:
    other = "/dev/mapper/strongbox-data0 /srv/strongbox-data0 xfs noatime,nofail 0 0"
    with Run(EMPTY) as run:
        boot = run.volumes(SETTINGS.model_copy(update={"unlock": "boot"}))
        lines = files.render_fstab_lines(boot), files.render_crypttab_lines(boot, {"main": False})
    blocks = {FSTAB: [lines[0][0], other], CRYPTTAB: [lines[1][0]]}
    with Run(host_reply(EMPTY, blocks)) as run:
        _disable, *commands = run.commands(volumes=boot)
    assert scripts(commands) == [BLOCK, BLOCK, *SETUP, BLOCK, BLOCK]
    assert [arguments(command) for command in (*commands[:2], *commands[-2:])] == [
        ("/etc/fstab", [other]),
        ("/etc/crypttab", []),
        ("/etc/fstab", lines[0]),
        ("/etc/crypttab", lines[1]),
    ]
    # If a run is killed after the first two, the next one writes the lines at its end.
    with Run(EMPTY) as run:
        assert scripts(run.commands(volumes=boot)[1:]) == [*SETUP, BLOCK, BLOCK]


# The header, read without cryptsetup -------------------------------------------------------------


def test_intact_luks2_header_is_summarized_with_uuid_label_and_token() -> None:
    found = parse_luks_summary(luks_header("strongbox-main"))
    assert (found.uuid, found.label, found.keys.keyslots) == (UUID, "strongbox-main", {0})
    assert (found.torn, found.damaged) == ("", "") and found.keys.machine_key_token == TOKEN


@pytest.mark.parametrize(("copy", "torn"), [(0, "first"), (1, "second")])
def test_header_with_one_damaged_copy_is_reported_as_torn(copy: int, torn: str) -> None:
    found = parse_luks_summary(luks_header("strongbox-main", damage=copy))
    assert (found.torn, found.damaged, found.keys.machine_key_token) == (torn, "", TOKEN)


def test_header_with_no_intact_copy_is_reported_as_damaged() -> None:
    for head in (b"", bytes(32768), luks_header("x")[:100], luks_header("x", damage=0)[:AREA]):
        assert parse_luks_summary(head).damaged != ""


def test_header_copies_with_different_uuids_are_reported_as_damaged() -> None:
    mixed = luks_header("x")[:AREA] + luks_header("x", uuid="other")[AREA:]
    assert "different volumes" in parse_luks_summary(mixed).damaged


def test_luks1_header_yields_only_its_uuid() -> None:
    head = b"LUKS\xba\xbe\x00\x01".ljust(168, b"\0") + UUID.encode()
    found = parse_luks_summary(head)
    assert (found.uuid, found.keys.machine_key_token) == (UUID, None)
