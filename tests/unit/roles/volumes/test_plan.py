"""The rules that protect data: what is formatted, and what never is."""

from __future__ import annotations

import shlex
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.custody.protocol import WrappedKey
from strongbox.roles.volumes.header_digest_check import Pin, PinEntry
from strongbox.roles.volumes.host.block_device import MountPoint, ObservedDisk
from strongbox.roles.volumes.luks2_header import LuksSummary
from strongbox.roles.volumes.plan import (
    CONFIRMABLE,
    MOUNT_OPTIONS,
    SMALLEST,
    DesiredVolume,
    VolumeAction,
    VolumeRefusal,
    VolumeStep,
    VolumeStepReason,
    choose_dm_crypt_flags,
    is_existing_volume,
    is_new_volume_setup,
    list_desired_volumes,
    make_unfinished_volume_label,
    needs_unlocking,
    plan_host_volumes,
    plan_volume,
)
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from strongbox.roles.volumes.settings import Volume, VolumesSettings
from strongbox.roles.volumes.token import ObservedVolumeKeys, Purpose, Token
from tests.support.disks.volumes import (
    CLOSED,
    CONFIRMED,
    DEVICE,
    EBS,
    EBS_VOLUME,
    EMPTY,
    FOREIGN_UUID,
    HOST,
    MOUNT,
    MOUNTED,
    OPEN,
    OPENED,
    OTHER_UUID,
    OURS,
    SERIAL,
    TOKEN,
    UUID,
    VOLUME,
    after,
    with_luks,
)
from tests.support.execution.thorough import examples
from tests.support.roles.volumes.plan import EBS_EMPTY, EBS_READY

VERIFIED = frozenset({EBS})
SETUP = [
    VolumeAction.FORMAT, VolumeAction.OPEN, VolumeAction.MAKE_FILESYSTEM, VolumeAction.FINISH,
    VolumeAction.MOUNT,
]  # fmt: skip
SLOT = frozenset({0})
GONE = ObservedVolumeKeys(frozenset({5}), (TOKEN,))
RECOVERY = Token(0, 1, purpose=Purpose.RECOVERY)
NEW = with_luks(label=make_unfinished_volume_label("main"))


def steps(
    seen: ObservedDisk, confirmed: str = "", volume: DesiredVolume = VOLUME
) -> list[VolumeStep]:
    found = plan_volume(volume, seen, OURS, VERIFIED, confirmed)
    assert not isinstance(found, VolumeRefusal), str(found)
    return found


def refusal(
    seen: ObservedDisk, confirmed: str = "", volume: DesiredVolume = VOLUME
) -> VolumeRefusal:
    found = plan_volume(volume, seen, OURS, VERIFIED, confirmed)
    assert isinstance(found, VolumeRefusal), found
    return found


def actions(
    seen: ObservedDisk, confirmed: str = "", volume: DesiredVolume = VOLUME
) -> list[VolumeAction]:
    return [step.action for step in steps(seen, confirmed, volume)]


def test_an_empty_declared_disk_is_set_up() -> None:
    assert actions(EMPTY) == SETUP
    assert steps(EMPTY)[0].why is VolumeStepReason.EMPTY


def test_a_mounted_volume_is_left_alone() -> None:
    assert steps(MOUNTED) == []


def test_a_closed_volume_is_opened_with_its_token() -> None:
    assert steps(CLOSED) == [
        VolumeStep(VolumeAction.OPEN, VolumeStepReason.CLOSED, TOKEN),
        VolumeStep(VolumeAction.MOUNT, VolumeStepReason.CLOSED),
    ]
    assert needs_unlocking(steps(CLOSED)) and not needs_unlocking(steps(EMPTY))
    assert is_new_volume_setup(steps(EMPTY)) and not is_new_volume_setup(steps(CLOSED))


def test_an_open_volume_is_mounted() -> None:
    assert actions(OPEN) == [VolumeAction.MOUNT]


def test_missing_mount_option_triggers_a_remount() -> None:
    point = replace(MOUNTED.mount_point, options=MOUNT_OPTIONS - {"noexec"})
    assert actions(replace(MOUNTED, mount_point=point)) == [VolumeAction.REMOUNT]


def test_changed_kernel_device_name_does_not_change_the_plan() -> None:
    opened = replace(OPENED, on=("vdq",), filesystem="xfs", mounted=(MOUNT,))
    renamed = replace(MOUNTED, kernel="vdq", mapping=opened)
    assert steps(renamed) == []
    assert actions(replace(CLOSED, kernel="vdq")) == actions(CLOSED)


@pytest.mark.parametrize(
    "seen", [NEW, with_luks(label=make_unfinished_volume_label("main"), keys=ObservedVolumeKeys())]
)
def test_volume_with_an_unfinished_setup_label_is_formatted_again(seen: ObservedDisk) -> None:
    assert actions(seen) == SETUP
    assert steps(seen)[0].why is VolumeStepReason.INTERRUPTED


def test_mapping_left_open_by_an_interrupted_setup_is_closed_first() -> None:
    seen = replace(NEW, mapping=OPENED, holders=("dm-0",), exclusive=False)
    assert actions(seen) == [VolumeAction.CLOSE, *SETUP]


def test_mounted_volume_with_an_unfinished_label_is_finished_not_reformatted() -> None:
    assert MOUNTED.luks is not None
    luks = replace(MOUNTED.luks, label=make_unfinished_volume_label("main"))
    assert actions(replace(MOUNTED, luks=luks)) == [VolumeAction.FINISH]
    point = replace(MOUNTED.mount_point, options=frozenset())
    without = replace(MOUNTED, luks=luks, mount_point=point)
    assert actions(without) == [VolumeAction.FINISH, VolumeAction.REMOUNT]


def test_disk_with_this_volumes_format_marker_is_formatted_again_as_interrupted() -> None:
    seen = replace(EMPTY, head_zero=False, mark=UUID)
    assert actions(seen) == SETUP
    assert steps(seen)[0].why is VolumeStepReason.INTERRUPTED


@pytest.mark.parametrize(
    "seen",
    [
        replace(EMPTY, head_zero=False, mark=OTHER_UUID),
        replace(EMPTY, mark=OTHER_UUID),
        replace(EMPTY, head_zero=False, tail_zero=False, mark=UUID),
    ],
)
def test_foreign_or_inconsistent_format_marker_is_refused(seen: ObservedDisk) -> None:
    assert refusal(seen).reason is VolumeRefusalReason.DATA_WITHOUT_SIGNATURE


def test_newest_token_with_a_keyslot_is_used_to_open() -> None:
    newer = Token(3, 2, WrappedKey("age", "recipients", "bmV3ZXI="))
    newest = Token(4, 3, WrappedKey("age", "recipients", "bmV3ZXN0"))
    seen = with_luks(keys=ObservedVolumeKeys(frozenset({0, 3}), (newest, newer, TOKEN)))
    assert steps(seen)[0].token == newer


def test_damaged_luks_header_copy_is_repaired_before_the_volume_is_opened() -> None:
    assert actions(with_luks(torn="first")) == [
        VolumeAction.REPAIR,
        VolumeAction.OPEN,
        VolumeAction.MOUNT,
    ]
    assert MOUNTED.luks is not None
    torn = replace(MOUNTED, luks=replace(MOUNTED.luks, torn="second"))
    assert actions(torn) == [VolumeAction.REPAIR]


def test_format_interrupted_between_the_header_copies_starts_over() -> None:
    assert (
        actions(
            with_luks(
                label=make_unfinished_volume_label("main"), torn="second", keys=ObservedVolumeKeys()
            )
        )
        == SETUP
    )


FOREIGN = with_luks(uuid=FOREIGN_UUID, label="backup", keys=ObservedVolumeKeys())
GPT = replace(EMPTY, blkid=0, partition_table="gpt", signatures=("0x200 gpt",))


def holding(type_: str) -> ObservedDisk:
    return replace(EMPTY, blkid=0, type=type_, signatures=(f"0x0 {type_}",), head_zero=None)


def with_pin(seen, pin):
    return replace(seen, header=replace(seen.header, pins={UUID: pin.to_json()}))


def with_key(seen, **has_key_of):
    return replace(seen, mapping=replace(seen.mapping, has_key_of=has_key_of))


OTHER_PIN = Pin("0123456789", entries=(PinEntry("recovery", 1),))


@pytest.mark.parametrize("seen", [EMPTY, replace(EMPTY, mark=UUID), replace(EMPTY, serial="")])
def test_empty_disk_replaces_a_used_volume_only_with_the_printed_confirmation(seen) -> None:
    found = refusal(with_pin(seen, OTHER_PIN))
    assert found.reason is VolumeRefusalReason.ZEROED
    confirmed = str(found).split("volumes_wipe_confirm=")[1].rstrip("`")
    assert steps(with_pin(seen, OTHER_PIN), confirmed) == steps(seen)
    assert steps(with_pin(seen, Pin())) == steps(seen), "an erased volume needs no confirmation"


@pytest.mark.parametrize("seen", [EMPTY, CLOSED], ids=["zeroed", "substituted"])
def test_confirmation_that_replaces_a_volume_works_only_for_its_pinned_key(seen) -> None:
    confirmed = refusal(with_pin(seen, OTHER_PIN), CONFIRMED).confirmation
    assert steps(with_pin(seen, OTHER_PIN), confirmed)[0].action is VolumeAction.FORMAT
    assert refusal(with_pin(seen, replace(OTHER_PIN, volume_key="fedcba")), confirmed)
    wiped = with_pin(replace(EMPTY, head_zero=False), Pin())
    assert steps(wiped, confirmed)[0].why is VolumeStepReason.WIPE_CONFIRMED
    assert refusal(with_pin(wiped, replace(OTHER_PIN, volume_key="fedcba")), confirmed)


def test_advice_covers_the_hosts_other_replaced_and_closed_volumes() -> None:
    seen = {
        name: replace(with_pin(EMPTY, OTHER_PIN), kernel=name, serial=name) for name in ("a", "b")
    } | {"main": CLOSED}
    found = plan_host_volumes([replace(VOLUME, name=name) for name in seen], seen, OURS)
    option = f"--data volumes_wipe_confirm={HOST}:a@01234567,{HOST}:b@01234567"
    for name in "ab":
        assert str(found[name]).endswith(f"unlock {option} && strongbox run site {option}`")


def test_advice_keeps_the_confirmations_of_other_disks() -> None:
    seen = {"main": with_pin(CLOSED, OTHER_PIN)}
    advice = str(plan_host_volumes([VOLUME], seen, OURS, confirmed="kafka2:A,B")["main"])
    confirmed = advice.split("volumes_wipe_confirm=")[1].rstrip("`")
    assert confirmed == f"kafka2:A,B,{CONFIRMED}@01234567"
    assert is_new_volume_setup(plan_host_volumes([VOLUME], seen, OURS, confirmed=confirmed)["main"])


def test_mapping_without_a_check_value_is_authenticated_before_it_is_mounted() -> None:
    actions = [step.action for step in steps(with_key(OPEN, **{OTHER_UUID: True}))]
    assert actions == [VolumeAction.AUTHENTICATE, VolumeAction.MOUNT]
    assert steps(with_key(MOUNTED, **{UUID: True})) == []


REFUSED = {
    "substituted, open": (with_pin(MOUNTED, OTHER_PIN), VolumeRefusalReason.SUBSTITUTED_OPEN),
    "other key": (with_key(MOUNTED, **{UUID: False}), VolumeRefusalReason.OTHER_KEY),
    "absent": (ObservedDisk(), VolumeRefusalReason.ABSENT),
    "unreadable": (
        replace(EMPTY, unknown=("blkid of /dev/vdb exits with 4",)),
        VolumeRefusalReason.UNREADABLE,
    ),
    "wrong kind": (replace(EMPTY, kind="device-mapper"), VolumeRefusalReason.WRONG_KIND),
    "too large": (replace(EMPTY, size=12 << 30), VolumeRefusalReason.WRONG_SIZE),
    "too small": (replace(EMPTY, size=8 << 30), VolumeRefusalReason.WRONG_SIZE),
    "read-only": (replace(EMPTY, read_only=True), VolumeRefusalReason.READ_ONLY),
    "mapping on another disk": (
        replace(EMPTY, mapping=replace(OPENED, on=("vdc",))),
        VolumeRefusalReason.MAPPING_ELSEWHERE,
    ),
    "mapping of another volume": (
        replace(MOUNTED, mapping=replace(OPENED, uuid="CRYPT-LUKS2-0-strongbox-main")),
        VolumeRefusalReason.MAPPING_ELSEWHERE,
    ),
    "mapping without a disk": (
        replace(CLOSED, mapping=replace(OPENED, on=())),
        VolumeRefusalReason.MAPPING_ELSEWHERE,
    ),
    "header wiped while it is open": (
        replace(EMPTY, mapping=OPENED, holders=("dm-0",), exclusive=False),
        VolumeRefusalReason.HEADER_GONE,
    ),
    "mount point taken": (
        replace(EMPTY, mount_point=MountPoint("mounted", "vdc")),
        VolumeRefusalReason.MOUNT_TAKEN,
    ),
    "files in the mount point": (
        replace(CLOSED, mount_point=MountPoint("full")),
        VolumeRefusalReason.MOUNT_NOT_EMPTY,
    ),
    "mount point behind a link": (
        replace(EMPTY, mount_point=MountPoint("link")),
        VolumeRefusalReason.MOUNT_NOT_A_FOLDER,
    ),
    "mount point unknown": (
        replace(EMPTY, mount_point=MountPoint("?")),
        VolumeRefusalReason.UNREADABLE,
    ),
    "foreign fstab entry": (
        replace(EMPTY, mount_point=MountPoint(conflict=("/etc/fstab",))),
        VolumeRefusalReason.CONFLICT,
    ),
    "mounted": (replace(EMPTY, mounted=("/home",)), VolumeRefusalReason.MOUNTED),
    "swap in use": (replace(EMPTY, swap=True), VolumeRefusalReason.SWAP_IN_USE),
    "held": (replace(EMPTY, holders=("dm-3",)), VolumeRefusalReason.HELD),
    "listed": (replace(EMPTY, listed=("/etc/fstab",)), VolumeRefusalReason.LISTED),
    "open elsewhere": (replace(EMPTY, exclusive=False), VolumeRefusalReason.BUSY),
    "foreign LUKS": (FOREIGN, VolumeRefusalReason.FOREIGN_LUKS),
    "LUKS 1": (replace(FOREIGN, luks=LuksSummary(FOREIGN_UUID)), VolumeRefusalReason.FOREIGN_LUKS),
    "disk of another host": (with_luks(uuid=OTHER_UUID), VolumeRefusalReason.OTHER_VOLUME),
    "file system with the volume's UUID": (
        replace(holding("ext4"), uuid=UUID),
        VolumeRefusalReason.SUBSTITUTED_PLAIN,
    ),
    "disk of another cluster": (with_luks(uuid=FOREIGN_UUID), VolumeRefusalReason.OTHER_CLUSTER),
    "partition table": (GPT, VolumeRefusalReason.PARTITION_TABLE),
    "partitions": (replace(EMPTY, children=("vdb1",)), VolumeRefusalReason.PARTITION_TABLE),
    "backup GPT": (replace(EMPTY, signatures=("0x27ffffe00 gpt",)), VolumeRefusalReason.BACKUP_GPT),
    "file system": (holding("ext4"), VolumeRefusalReason.FILESYSTEM),
    "LVM": (holding("LVM2_member"), VolumeRefusalReason.LVM),
    "RAID member": (holding("linux_raid_member"), VolumeRefusalReason.MD_MEMBER),
    "ZFS member": (holding("zfs_member"), VolumeRefusalReason.SIGNATURE),
    "swap": (holding("swap"), VolumeRefusalReason.SWAP),
    "signature blkid does not know": (
        replace(EMPTY, signatures=("0x8 minix",)),
        VolumeRefusalReason.SIGNATURE,
    ),
    "ambivalent": (replace(EMPTY, blkid=8), VolumeRefusalReason.AMBIVALENT),
    "blkid without an answer": (replace(EMPTY, blkid=None), VolumeRefusalReason.UNREADABLE),
    "blkid fails": (replace(EMPTY, blkid=4), VolumeRefusalReason.UNREADABLE),
    "content not looked at": (replace(EMPTY, tail_zero=None), VolumeRefusalReason.UNREADABLE),
    "data at the beginning": (
        replace(EMPTY, head_zero=False),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "data further on": (
        replace(EMPTY, tail_zero=False),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "header lost": (
        with_luks(uuid="", damaged="no copy is whole"),
        VolumeRefusalReason.DAMAGED_HEADER,
    ),
    "header copies of two volumes": (
        with_luks(damaged="differ"),
        VolumeRefusalReason.DAMAGED_HEADER,
    ),
    "our header under a file system": (
        replace(CLOSED, type="ext4"),
        VolumeRefusalReason.DAMAGED_HEADER,
    ),
    "first copy torn while new": (
        with_luks(label=make_unfinished_volume_label("main"), torn="first"),
        VolumeRefusalReason.DAMAGED_HEADER,
    ),
    "no token": (with_luks(keys=ObservedVolumeKeys()), VolumeRefusalReason.KEY_UNKNOWN),
    "token without its keyslot": (with_luks(keys=GONE), VolumeRefusalReason.KEY_UNKNOWN),
    "damaged token": (
        with_luks(keys=ObservedVolumeKeys(SLOT, damaged={0: "damaged"})),
        VolumeRefusalReason.KEY_UNKNOWN,
    ),
    "only a recovery token": (
        with_luks(keys=ObservedVolumeKeys(SLOT, (RECOVERY,))),
        VolumeRefusalReason.KEY_UNKNOWN,
    ),
    "held by a stranger": (replace(CLOSED, holders=("dm-7",)), VolumeRefusalReason.HELD),
    "new, held by a stranger": (replace(NEW, holders=("dm-7",)), VolumeRefusalReason.HELD),
    "new, named in crypttab": (replace(NEW, listed=("/etc/crypttab",)), VolumeRefusalReason.LISTED),
    "LVM on the open volume": (
        replace(OPEN, mapping=replace(OPENED, holders=("dm-8",))),
        VolumeRefusalReason.HELD,
    ),
    "mounted elsewhere": (
        replace(OPEN, mapping=replace(OPENED, filesystem="xfs", mounted=("/mnt",))),
        VolumeRefusalReason.MOUNTED_ELSEWHERE,
    ),
    "new, mounted elsewhere": (
        replace(NEW, mapping=replace(OPENED, mounted=("/mnt",)), holders=("dm-0",)),
        VolumeRefusalReason.MOUNTED_ELSEWHERE,
    ),
    "no file system any more": (replace(OPEN, mapping=OPENED), VolumeRefusalReason.NO_FILESYSTEM),
    "another file system": (
        replace(OPEN, mapping=replace(OPENED, filesystem="ext4")),
        VolumeRefusalReason.OTHER_FILESYSTEM,
    ),
}


@pytest.mark.parametrize("case", REFUSED)
def test_each_refusal_is_one_line_naming_the_volume_and_the_fix(case: str) -> None:
    seen, reason = REFUSED[case]
    found = refusal(seen)
    assert found.reason is reason
    text = str(found)
    assert "volume 'main'" in text and "{" not in text and "\n" not in text
    assert len(text.split(":", 1)[1]) > 40


@pytest.mark.parametrize("case", REFUSED)
def test_wipe_confirmation_applies_only_to_unused_disks(case: str) -> None:
    seen, reason = REFUSED[case]
    found = plan_volume(VOLUME, seen, OURS, confirmed=CONFIRMED)
    if reason in CONFIRMABLE:
        assert isinstance(found, list) and found[0] == VolumeStep(
            VolumeAction.FORMAT, VolumeStepReason.WIPE_CONFIRMED
        )
        for other in ("another serial", SERIAL, f"{HOST}:", f"kafka2.example:{SERIAL}"):
            assert refusal(seen, other).reason is reason
        assert refusal(replace(seen, serial=""), f"{HOST}:").reason is reason
        assert str(refusal(seen)).endswith(f" --data volumes_wipe_confirm={CONFIRMED}")
        odd = refusal(replace(seen, serial="A 'B'"))
        assert shlex.split(str(odd).split(" --data ")[1]) == [f"volumes_wipe_confirm={HOST}:A 'B'"]
        for use in ({"mounted": ("/x",)}, {"holders": ("dm-1",)}, {"swap": True},
                    {"exclusive": False}, {"read_only": True}):  # fmt: skip
            assert isinstance(
                plan_volume(VOLUME, replace(seen, **use), OURS, confirmed=CONFIRMED), VolumeRefusal
            )
    else:
        assert isinstance(found, VolumeRefusal) and found.reason is reason


def test_wipe_confirmation_never_formats_a_volume_of_this_cluster() -> None:
    for seen in (MOUNTED, OPEN, CLOSED):
        assert VolumeAction.FORMAT not in actions(seen, CONFIRMED)
    assert refusal(with_luks(uuid=OTHER_UUID), CONFIRMED).reason is VolumeRefusalReason.OTHER_VOLUME


def test_disk_too_small_for_the_file_system_is_refused() -> None:
    small = replace(VOLUME, settings=Volume(device=DEVICE, min_gib=0, max_gib=1))
    seen = replace(EMPTY, size=300 << 20)
    assert refusal(seen, volume=small).reason is VolumeRefusalReason.TOO_SMALL


def test_link_of_several_disks_is_refused_unless_it_leads_to_the_volume() -> None:
    refused = refusal(replace(EMPTY, rivals=("vdc",)), CONFIRMED)
    assert f"is a name of several disks ({EMPTY.kernel}, vdc)" in str(refused)
    for seen in (CLOSED, MOUNTED):
        assert steps(replace(seen, rivals=("vdc",))) == steps(seen)


def test_two_volumes_on_one_disk_are_refused() -> None:
    other = replace(VOLUME, name="data0", mount="/srv/strongbox-data0")
    volumes = [VOLUME, other]
    both = plan_host_volumes(volumes, {"main": EMPTY, "data0": EMPTY}, OURS)
    assert {item.reason for item in both.values() if isinstance(item, VolumeRefusal)} == {
        VolumeRefusalReason.SAME_DISK
    }
    part = replace(EMPTY, kernel="vdb1", kind="part")
    whole = replace(EMPTY, children=("vdb1",))
    both = plan_host_volumes(volumes, {"main": whole, "data0": part}, OURS)
    assert all(isinstance(item, VolumeRefusal) for item in both.values())


def test_uninspected_volume_is_refused_as_unreadable() -> None:
    found = plan_host_volumes([VOLUME], {}, OURS)["main"]
    assert isinstance(found, VolumeRefusal) and found.reason is VolumeRefusalReason.UNREADABLE


def test_wipe_confirmation_with_a_duplicate_serial_is_ignored() -> None:
    other = replace(VOLUME, name="data0", mount="/srv/strongbox-data0")
    seen = {"main": FOREIGN, "data0": replace(FOREIGN, kernel="vdc")}
    found = plan_host_volumes([VOLUME, other], seen, OURS, confirmed=CONFIRMED)
    for item in found.values():
        assert isinstance(item, VolumeRefusal) and "wipe_confirm" not in str(item)


def test_verified_ebs_volume_is_formatted_and_mounted_without_luks() -> None:
    assert actions(EBS_EMPTY, volume=EBS_VOLUME) == [
        VolumeAction.MAKE_FILESYSTEM,
        VolumeAction.MOUNT,
    ]
    assert steps(EBS_READY, volume=EBS_VOLUME) == []
    unmounted = replace(EBS_READY, mounted=(), mount_point=MountPoint("empty"))
    assert actions(unmounted, volume=EBS_VOLUME) == [VolumeAction.MOUNT]


@pytest.mark.parametrize(
    ("volume", "mounted", "unmounted"),
    [
        (VOLUME, MOUNTED, OPEN),
        (EBS_VOLUME, EBS_READY, replace(EBS_READY, mounted=(), mount_point=MountPoint("empty"))),
    ],
)
def test_volume_whose_first_mount_was_interrupted_is_mounted_without_requiring_unlock(
    volume, mounted, unmounted
) -> None:
    assert needs_unlocking(steps(replace(unmounted, never_mounted=(OTHER_UUID,)), volume=volume))
    for seen, action in ((unmounted, VolumeAction.MOUNT), (mounted, VolumeAction.REMOUNT)):
        found = steps(replace(seen, never_mounted=(UUID,)), volume=volume)
        assert [step.action for step in found] == [action]
        assert not needs_unlocking(found)


def test_unfinished_ebs_file_system_is_created_again_only_on_an_unused_disk() -> None:
    mounted = replace(EBS_READY, unfinished_filesystem=UUID)
    assert refusal(mounted, volume=EBS_VOLUME).reason is VolumeRefusalReason.MOUNTED
    idle = replace(mounted, mounted=(), exclusive=True, mount_point=MountPoint("empty"))
    assert actions(idle, volume=EBS_VOLUME) == [VolumeAction.MAKE_FILESYSTEM, VolumeAction.MOUNT]


def test_unverified_ebs_volume_is_refused() -> None:
    found = plan_volume(EBS_VOLUME, EBS_READY, OURS)
    assert isinstance(found, VolumeRefusal) and found.reason is VolumeRefusalReason.EBS_UNVERIFIED


@pytest.mark.parametrize(
    ("seen", "reason"),
    [
        (EMPTY, VolumeRefusalReason.EBS_OTHER_DISK),
        (
            replace(
                EBS_READY, uuid=FOREIGN_UUID, mounted=(), exclusive=True, mount_point=MountPoint()
            ),
            VolumeRefusalReason.FILESYSTEM,
        ),
        (replace(EBS_READY, type="ext4"), VolumeRefusalReason.OTHER_FILESYSTEM),
        (replace(EBS_EMPTY, head_zero=False), VolumeRefusalReason.DATA_WITHOUT_SIGNATURE),
        (replace(EBS_EMPTY, mark=UUID), VolumeRefusalReason.DATA_WITHOUT_SIGNATURE),
        (replace(FOREIGN, serial=EBS_EMPTY.serial), VolumeRefusalReason.FOREIGN_LUKS),
        (
            replace(EBS_READY, mount_point=MountPoint(), mounted=("/mnt",)),
            VolumeRefusalReason.MOUNTED_ELSEWHERE,
        ),
        (
            replace(EBS_READY, mount_point=MountPoint(), mounted=(), holders=("dm-1",)),
            VolumeRefusalReason.HELD,
        ),
    ],
)
def test_unexpected_ebs_disk_is_refused_even_with_a_wipe_confirmation(
    seen: ObservedDisk, reason: VolumeRefusalReason
) -> None:
    found = refusal(seen, volume=EBS_VOLUME)
    assert found.reason is reason
    # The script that makes the file system wipes nothing, so no confirmation is offered or counts.
    assert refusal(seen, f"{HOST}:{EBS_EMPTY.serial}", EBS_VOLUME) == found
    assert "wipe_confirm" not in str(found)
    by_hand = f"wipe it by hand: wipefs --all {DEVICE} && blkdiscard --zeroout {DEVICE}"
    assert (by_hand in str(found)) is (reason in CONFIRMABLE)


def test_own_luks_volume_is_not_wiped_to_become_an_ebs_volume() -> None:
    seen = replace(CLOSED, serial=EBS_EMPTY.serial)
    found = plan_volume(EBS_VOLUME, seen, OURS, VERIFIED, f"{HOST}:{EBS_EMPTY.serial}")
    assert isinstance(found, VolumeRefusal) and found.reason is VolumeRefusalReason.OTHER_VOLUME


@pytest.mark.parametrize(
    "given", ["DISK-0001", "Kafka1:DISK", "kafka1:", ":DISK", "k1:A,k2:", "k1:A,K_2:B", 12345, None]
)
def test_wipe_confirmation_without_its_host_is_refused(given: object) -> None:
    layout = {"main": {"device": DEVICE, "min_gib": 1, "max_gib": 2}}
    with pytest.raises(ValueError, match="is not HOST:SERIAL: copy the value from the error"):
        VolumesSettings.model_validate({"layout": layout, "wipe_confirm": given})
    for good in ("", CONFIRMED, "kafka1:/dev/a:b c"):
        found = VolumesSettings.model_validate({"layout": layout, "wipe_confirm": good})
        assert found.wipe_confirm == good


def test_dm_crypt_flags_follow_the_disk_type_and_settings() -> None:
    volume = VOLUME.settings
    assert choose_dm_crypt_flags(volume, rotational=False) == (
        "discard",
        "no-read-workqueue",
        "no-write-workqueue",
    )
    assert choose_dm_crypt_flags(volume, rotational=True) == ()
    forced = volume.model_copy(update={"rotational": False, "discard": False})
    assert choose_dm_crypt_flags(forced, rotational=True) == (
        "no-read-workqueue",
        "no-write-workqueue",
    )
    kept = volume.model_copy(update={"workqueues": True})
    assert choose_dm_crypt_flags(kept, rotational=False) == ("discard",)


def test_desired_volumes_are_sorted_by_mount_point() -> None:
    settings = VolumesSettings(
        layout={
            "data0": Volume(device="/dev/loop1", min_gib=1, max_gib=2),
            "main": Volume(device="/dev/loop0", min_gib=1, max_gib=2),
        }
    )
    found = list_desired_volumes(settings, "payments", "kafka1.example", MOUNT)
    assert [(item.name, item.mount) for item in found] == [
        ("main", MOUNT),
        ("data0", f"{MOUNT}-data0"),
    ]
    assert found[0].uuid == UUID


def test_nested_mount_points_are_refused() -> None:
    def problems(**mounts: str | None) -> list[str]:
        layout = {
            name: Volume(device=f"/dev/loop{number}", min_gib=1, max_gib=2, mount=mount)
            for number, (name, mount) in enumerate(mounts.items())
        }
        return VolumesSettings(layout=layout).find_nested_mount_points(MOUNT)

    assert problems(main=None, data0=None, data1="/data") == []
    for mount in (MOUNT, f"{MOUNT}/data", "/srv"):
        assert len(problems(main=None, data0=mount)) == 1


# Arbitrary observed states

TOKENS = st.sampled_from(
    [
        (),
        (TOKEN,),
        (Token(3, 2, TOKEN.wrapped), TOKEN),
        (RECOVERY,),
        (Token(0, 2, TOKEN.wrapped, staged=True),),
    ]
)
LUKS = st.none() | st.builds(
    LuksSummary,
    uuid=st.sampled_from([UUID, OTHER_UUID, FOREIGN_UUID, ""]),
    label=st.sampled_from(["", "strongbox-main", "strongbox-new-main", "backup"]),
    keys=st.builds(
        ObservedVolumeKeys,
        keyslots=st.sampled_from([frozenset(), SLOT, frozenset({0, 3})]),
        tokens=TOKENS,
        damaged=st.sampled_from([{}, {5: "a token is damaged"}]),
    ),
    torn=st.sampled_from(["", "first", "second"]),
    damaged=st.sampled_from(["", "", "no copy is whole"]),
)
MAPPINGS = st.none() | st.builds(
    replace,
    st.just(OPENED),
    kernel=st.sampled_from(["dm-0", "dm-5"]),
    uuid=st.sampled_from([OPENED.uuid, "CRYPT-LUKS2-0-strongbox-main", "LVM-x"]),
    on=st.sampled_from([("vdb",), ("vdc",), (), ("vdb", "vdc")]),
    holders=st.sampled_from([(), ("dm-8",)]),
    mounted=st.sampled_from([(), (MOUNT,), ("/mnt",)]),
    filesystem=st.sampled_from(["", "xfs", "ext4"]),
)
POINTS = st.builds(
    MountPoint,
    state=st.sampled_from(["absent", "empty", "full", "mounted", "link", "file", "?"]),
    source=st.sampled_from(["", "dm-0", "vdb", "vdc"]),
    options=st.sampled_from([frozenset(), MOUNT_OPTIONS]),
    conflict=st.sampled_from([(), (), ("/etc/fstab",)]),
)


def mostly(usual: object, *others: object) -> st.SearchStrategy[object]:
    """So that combinations that differ from an empty disk in one or two things are common."""
    return st.sampled_from([*[usual] * 6, *others])


SEEN = st.builds(
    ObservedDisk,
    kernel=mostly("vdb", ""),
    kind=mostly("disk", "part", "lvm", "multipath", "loop", "md", "device-mapper", ""),
    size=mostly(10 << 30, 0, 1 << 30, 100 << 30),
    read_only=mostly(False, True),
    rotational=st.booleans(),
    serial=mostly(SERIAL, "", EBS.replace("-", "")),
    children=mostly((), ("vdb1",)),
    holders=mostly((), ("dm-0",), ("dm-7",)),
    mounted=mostly((), ("/home",), (MOUNT,)),
    swap=mostly(False, True),
    listed=mostly((), ("/etc/fstab",)),
    exclusive=mostly(True, False),
    blkid=mostly(2, 0, 8, 4, None),
    type=mostly("", "crypto_LUKS", "xfs", "ext4", "swap", "LVM2_member", "linux_raid_member"),
    partition_table=mostly("", "gpt", "dos"),
    uuid=mostly("", UUID, FOREIGN_UUID),
    signatures=mostly((), ("0x0 xfs",), ("0x27ffffe00 gpt",)),
    head_zero=mostly(True, False, None),
    tail_zero=mostly(True, False, None),
    mark=mostly("", UUID, OTHER_UUID),
    luks=st.none() | LUKS,
    mapping=st.none() | MAPPINGS,
    mount_point=st.just(MountPoint()) | POINTS,
    unknown=mostly((), ("something could not be read",)),
)
VOLUMES = st.sampled_from([VOLUME, EBS_VOLUME])
# Base states, so that complete matches are tried as well as single deviations.
HEADS = st.sampled_from([EMPTY, NEW, CLOSED, OPEN, MOUNTED, EBS_EMPTY, EBS_READY, FOREIGN, GPT])
CHANGES = {
    name: [getattr(seen, name) for seen, _ in REFUSED.values()]
    for name in ObservedDisk.__dataclass_fields__
}


@st.composite
def deviations(draw: st.DrawFn) -> ObservedDisk:
    """Generate a realistic state with up to three fields changed."""
    seen = draw(HEADS)
    for _ in range(draw(st.integers(0, 3))):
        name = draw(st.sampled_from(sorted(CHANGES)))
        seen = replace(seen, **{name: draw(st.sampled_from(CHANGES[name]))})
    return seen


ANY = SEEN | deviations()


def unused(seen: ObservedDisk) -> bool:
    """The rule for an unused disk, restated independently of the planner."""
    return (
        seen.unknown == ()
        and seen.kernel != ""
        and seen.kind in {"disk", "part", "lvm", "multipath", "loop"}
        and 9 << 30 <= seen.size <= 11 << 30
        and not seen.read_only
        and not (seen.mounted or seen.swap or seen.listed)
        and seen.mount_point.state in {"absent", "empty"}
        and not seen.mount_point.conflict
    )


def unmistakably_empty(seen: ObservedDisk) -> bool:
    return (
        unused(seen)
        and seen.exclusive
        and not (seen.children or seen.holders or seen.mapping)
        and seen.blkid == 2
        and (seen.type, seen.partition_table, seen.signatures) == ("", "", ())
        and seen.luks is None
        and seen.tail_zero is True
        and seen.head_zero is True
        and seen.mark == ""
    )


def begun_by_us(seen: ObservedDisk) -> bool:
    """Return whether the header or the marker shows a format that began but was never mounted."""
    luks = seen.luks
    if luks is None:
        return (
            unused(seen) and seen.exclusive and not (seen.holders or seen.mapping)
            and seen.mark == UUID and seen.tail_zero is True and seen.blkid == 2
            and (seen.type, seen.partition_table, seen.signatures) == ("", "", ())
        )  # fmt: skip
    opened = seen.mapping
    return (
        unused(seen)
        and (luks.uuid, luks.label, luks.damaged) == (UUID, "strongbox-new-main", "")
        and luks.torn != "first"
        and (seen.type, seen.blkid, seen.partition_table) == ("crypto_LUKS", 0, "")
        and (
            (opened is None and seen.exclusive and not seen.holders)
            or (
                opened is not None
                and opened.uuid == OPENED.uuid
                and opened.on == (seen.kernel,)
                and not opened.mounted
                and not opened.holders
                and set(seen.holders) <= {opened.kernel}
            )
        )
    )


def confirmed_and_unused(seen: ObservedDisk, confirmed: str) -> bool:
    return (
        unused(seen)
        and seen.exclusive
        and not (seen.holders or seen.mapping)
        and confirmed != ""
        and confirmed == f"{HOST}:{seen.serial}"
        and (seen.luks.uuid if seen.luks else seen.uuid) not in OURS
        and not (seen.luks and seen.luks.damaged)
    )


@examples(200)
@given(ANY, st.sampled_from(["", CONFIRMED]), VOLUMES)
def test_only_an_empty_unfinished_or_confirmed_disk_is_formatted(
    seen: ObservedDisk, confirmed: str, volume: DesiredVolume
) -> None:
    found = plan_volume(volume, seen, OURS, VERIFIED, confirmed)
    if isinstance(found, VolumeRefusal):
        assert "{" not in str(found)
        return
    destroying = [
        step for step in found
        if step.action is VolumeAction.FORMAT
        or (step.action is VolumeAction.MAKE_FILESYSTEM and not volume.is_luks)
    ]  # fmt: skip
    if not destroying:
        assert VolumeAction.MAKE_FILESYSTEM not in {step.action for step in found}
        assert VolumeAction.CLOSE not in {step.action for step in found}
        return
    why = destroying[0].why
    assert len(destroying) == 1
    if why is VolumeStepReason.EMPTY:
        assert unmistakably_empty(seen)
    elif why is VolumeStepReason.INTERRUPTED:
        assert begun_by_us(seen) and volume.is_luks
    else:
        assert why is VolumeStepReason.WIPE_CONFIRMED and confirmed_and_unused(seen, confirmed)
        assert volume.is_luks


@examples(100)
@given(ANY, st.sampled_from(["", CONFIRMED]), VOLUMES, st.data())
def test_plan_converges_even_after_an_interrupted_run(
    seen: ObservedDisk, confirmed: str, volume: DesiredVolume, data: st.DataObject
) -> None:
    found = plan_volume(volume, seen, OURS, VERIFIED, confirmed)
    if isinstance(found, VolumeRefusal):
        return
    for step in found[: data.draw(st.integers(0, len(found)))]:
        seen = after(volume, seen, step)
    again = plan_volume(volume, seen, OURS, VERIFIED, confirmed)
    if isinstance(again, VolumeRefusal):  # an opened volume had other content than declared
        assert again.reason in {
            VolumeRefusalReason.OTHER_FILESYSTEM,
            VolumeRefusalReason.NO_FILESYSTEM,
        }
        return
    for step in again:
        seen = after(volume, seen, step)
    assert plan_volume(volume, seen, OURS, VERIFIED) == []


def rebooted(seen: ObservedDisk) -> ObservedDisk:
    """Return the state after a reboot: closed, as the operator unlocks it."""
    return replace(seen, mapping=None, holders=(), exclusive=True, mount_point=MountPoint("empty"))


@examples(100)
@given(st.lists(st.none() | st.integers(0, len(SETUP)), max_size=6))
def test_volume_that_was_mounted_once_is_never_formatted(runs: list[int | None]) -> None:
    """Runs that are each killed after some steps, with reboots (None) in between."""
    seen, mounted = EMPTY, False
    for cut in runs:
        if cut is None:
            seen = rebooted(seen)
            continue
        for step in steps(seen)[:cut]:
            destroying = (VolumeAction.CLOSE, VolumeAction.FORMAT, VolumeAction.MAKE_FILESYSTEM)
            assert not (mounted and step.action in destroying)
            seen = after(VOLUME, seen, step)
            mounted = mounted or seen.mount_point.state == "mounted"
    for step in steps(seen):
        assert not (mounted and step.action is VolumeAction.FORMAT)
        seen = after(VOLUME, seen, step)
    assert steps(seen) == [] and seen.mount_point.state == "mounted"
    assert seen.luks is not None and seen.luks.label == "strongbox-main"


@examples(100)
@given(ANY, VOLUMES)
def test_disk_with_unknown_state_is_always_refused(
    seen: ObservedDisk, volume: DesiredVolume
) -> None:
    found = plan_volume(
        volume, replace(seen, unknown=("x",)), OURS, VERIFIED, f"{HOST}:{seen.serial}"
    )
    # An open volume that is not authentic is reported first, as Kafka may be writing to it.
    urgent = (VolumeRefusalReason.OTHER_KEY, VolumeRefusalReason.SUBSTITUTED_OPEN)
    if_known = getattr(plan_volume(volume, seen, OURS, VERIFIED), "reason", None)
    assert isinstance(found, VolumeRefusal)
    assert found.reason is (if_known if if_known in urgent else VolumeRefusalReason.UNREADABLE)


@pytest.mark.parametrize(
    ("volume", "seen", "reason"),
    [
        (VOLUME, replace(NEW, blkid=8), "DAMAGED_HEADER"),
        (VOLUME, replace(NEW, partition_table="gpt"), "DAMAGED_HEADER"),
        (VOLUME, replace(CLOSED, mounted=("/mnt",)), "MOUNTED"),
        (VOLUME, replace(CLOSED, luks=None, uuid=""), "UNREADABLE"),
        (VOLUME, replace(with_luks(uuid=OTHER_UUID), uuid=""), "OTHER_VOLUME"),
        (VOLUME, replace(EMPTY, blkid=0, type="xfs", uuid=OTHER_UUID), "OTHER_VOLUME"),
        (EBS_VOLUME, replace(EBS_EMPTY, blkid=8, type="xfs", uuid=UUID), "AMBIVALENT"),
        (
            EBS_VOLUME,
            replace(EBS_EMPTY, blkid=0, type="xfs", uuid=UUID, partition_table="gpt"),
            "PARTITION_TABLE",
        ),
    ],
)
def test_disk_that_may_hold_one_of_the_volumes_is_refused_despite_a_confirmation(
    volume, seen, reason
):
    assert plan_volume(volume, seen, OURS, VERIFIED, CONFIRMED).reason.name == reason


def test_confirmation_of_a_replacement_does_not_wipe_a_file_system():
    seen = replace(EMPTY, blkid=0, type="xfs")
    refusal = plan_volume(VOLUME, seen, OURS, VERIFIED, f"{CONFIRMED}@01234567")
    assert refusal.reason is VolumeRefusalReason.FILESYSTEM


def test_size_limits_are_inclusive_and_apply_only_to_new_disks():
    assert (
        steps(replace(EMPTY, size=9 << 30)) == steps(replace(EMPTY, size=11 << 30)) == steps(EMPTY)
    )
    assert steps(replace(CLOSED, size=20 << 30)) == steps(CLOSED)


def pinned(seen, pin):
    return replace(seen, header=replace(seen.header, pins={UUID: pin.to_json()}))


def test_other_volume_key_is_a_substitution_only_with_the_volumes_uuid_and_mapping():
    foreign = pinned(with_luks(uuid=FOREIGN_UUID), Pin("0" * 64))
    assert plan_volume(VOLUME, foreign, OURS).reason is VolumeRefusalReason.OTHER_CLUSTER
    authentic = replace(MOUNTED, mapping=replace(MOUNTED.mapping, has_key_of={UUID: True}))
    assert steps(pinned(authentic, Pin("0" * 64))) == []


def test_shared_link_is_accepted_if_a_mapping_or_ebs_id_identifies_the_disk():
    for volume, seen in ((EBS_VOLUME, EBS_EMPTY), (VOLUME, replace(OPEN, luks=NEW.luks))):
        assert steps(replace(seen, rivals=("vdc",)), "", volume) == steps(seen, "", volume)


def test_pin_of_a_former_luks_volume_does_not_block_an_empty_ebs_volume():
    seen = pinned(EBS_EMPTY, Pin("0" * 64, entries=(PinEntry(Purpose.RECOVERY, 1),)))
    assert steps(seen, "", EBS_VOLUME) == steps(EBS_EMPTY, "", EBS_VOLUME)


def test_disk_of_the_file_systems_smallest_size_is_formatted():
    volume = replace(VOLUME, settings=Volume(device=DEVICE, min_gib=0.1, max_gib=1))
    assert steps(replace(EMPTY, size=SMALLEST["xfs"]), "", volume) == steps(EMPTY)


@pytest.mark.parametrize(
    ("steps", "exists"),
    [
        ([], True),
        ([(VolumeAction.PIN, VolumeStepReason.UNPINNED)], True),
        ([(VolumeAction.REPAIR, VolumeStepReason.TORN)], True),
        ([(VolumeAction.REMOUNT, VolumeStepReason.OPTIONS)], True),
        ([(VolumeAction.MOUNT, VolumeStepReason.CLOSED)], True),
        ([(VolumeAction.MOUNT, VolumeStepReason.INTERRUPTED)], False),
        ([(VolumeAction.FORMAT, VolumeStepReason.EMPTY)], False),
        ([(VolumeAction.LOOK, VolumeStepReason.NO_PYTHON)], False),
    ],
)
def test_volume_that_only_needs_upkeep_counts_as_existing(steps, exists):
    assert is_existing_volume([VolumeStep(*step) for step in steps]) is exists
