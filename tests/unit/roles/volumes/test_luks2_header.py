"""Parsing of LUKS headers and the refusals that follow from them, without a disk."""

from __future__ import annotations

import gzip
import tracemalloc
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host.probe_dispatcher import to_json_value
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.header_digest_check import HeaderMismatchError, Pin, check_header
from strongbox.roles.volumes.keys import crypto_erase, header_restore, plan, reencrypt
from strongbox.roles.volumes.keys.header_restore import HeaderRemedy
from strongbox.roles.volumes.keys.step_executor import (
    check_header_ready_for_changes,
    fetch_luks_header,
)
from strongbox.roles.volumes.luks2_header import LuksHeader, parse_header_backup, parse_header_copy
from strongbox.roles.volumes.token import Purpose
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.execution.thorough import examples
from tests.support.hosts.call_replies import answer, call_locally
from tests.support.roles.volumes.keys_executor import copy_complete_volume, in_memory, run


@pytest.fixture
def volume() -> Iterator[SimulatedVolume]:
    with in_memory() as folder:
        yield copy_complete_volume(folder)


@pytest.fixture
def header(volume: SimulatedVolume) -> LuksHeader:
    return fetch_luks_header(volume.run, volume.keys)


def test_intact_header_is_parsed_with_keyslots_and_uuid(
    volume: SimulatedVolume, header: LuksHeader
) -> None:
    assert header.is_intact
    assert header.keyslots_and_tokens.keyslots == {0, 1}
    assert header.claimed == {volume.keys.uuid}
    check_header_ready_for_changes(volume.keys, header)


def test_missing_device_is_refused(volume: SimulatedVolume) -> None:
    with pytest.raises(OperatorError, match="does not exist"):
        check_header_ready_for_changes(volume.keys, LuksHeader())


def replying(output):
    """Returns a runner whose host prints this text."""
    return lambda call: call_locally(call, "sh", "-c", 'cat >/dev/null; printf %s "$0"', output)


@pytest.mark.parametrize("lines", [[], ["{"], answer({"there": "perhaps"}), answer(1)])
def test_incomplete_or_malformed_reply_is_refused(volume, lines):
    with pytest.raises(OperatorError, match=r"^local: (the reply is incomplete|unexpected output)"):
        fetch_luks_header(replying("\n".join(lines)), volume.keys)


@pytest.mark.parametrize("text", [b"\xff", b"[]", b'{"keyslots": 1}', b'{"config": []}'])
def test_malformed_metadata_from_a_host_is_not_authentic(volume, header, text):
    copy = to_json_value(header.first) | {"metadata_json": text}
    lines = answer(to_json_value(header) | {"first": copy, "second": copy})
    with pytest.raises(OperatorError, match="its metadata is not that of a LUKS2 volume"):
        replace(volume.make_executor(), runner=replying("\n".join(lines))).fetch_header_and_keys()


@pytest.mark.parametrize("cuts", [1, 2, 3])
def test_read_with_a_truncated_reply_is_tried_three_times(volume, header, cuts):
    runners = iter([*[replying('{"answer": {"$bytes": "H4sI')] * cuts, volume.run])
    executor = replace(volume.make_executor(), runner=lambda call: next(runners)(call))
    if cuts < 3:
        assert executor.fetch_header_backup(header) == volume.image()
    else:
        with pytest.raises(OperatorError, match=r"local: the reply is incomplete.*run again"):
            executor.fetch_header_backup(header)


def test_token_removal_with_a_truncated_reply_is_not_retried(volume, header):
    runners = iter([replying("")])
    executor = replace(volume.make_executor(), runner=lambda call: next(runners)(call))
    with pytest.raises(OperatorError, match="incomplete; remove_token may not have finished"):
        executor.remove_luks_token(header, 0)


def test_header_read_is_not_retried_after_an_error_from_the_host(volume):
    refusals = [HostCallError("the reply is incomplete", "CallError")]

    def runner(_call):
        raise refusals.pop()

    with pytest.raises(OperatorError):
        fetch_luks_header(runner, volume.keys)


def test_header_backup_that_decompresses_to_over_64_mib_is_refused(volume, header):
    packed = gzip.compress(bytes(65 << 20), 1) * 16
    tracemalloc.start()
    try:
        with pytest.raises(OperatorError, match="is larger than 64 MiB and was not saved"):
            replace(volume.make_executor(), runner=lambda _: packed).fetch_header_backup(header)
        assert tracemalloc.get_traced_memory()[1] < 256 << 20
    finally:
        tracemalloc.stop()


@given(at=st.integers(min_value=0, max_value=32767), value=st.integers(1, 255))
@examples(60)
def test_changed_byte_invalidates_only_the_header_copy_that_contains_it(
    at: int, value: int
) -> None:
    assume(not 480 <= at % 16384 < 512)  # room for a longer checksum, which nothing reads
    with in_memory() as folder:
        image = bytearray(SimulatedVolume.formatted(Path(folder)).image())
        image[at] ^= value
        # A byte behind the text of the metadata counts too, as the checksum covers it.
        assert (parse_header_copy(bytes(image[:16384]), 0) is None) == (at < 16384)
        assert (parse_header_copy(bytes(image[16384:32768]), 1) is None) == (at >= 16384)


def test_header_backup_without_key_material_is_invalid(volume: SimulatedVolume) -> None:
    image = bytearray(volume.image())
    assert parse_header_backup(bytes(image)) is not None
    image[32768 : 32768 + 64] = bytes(64)
    assert parse_header_backup(bytes(image)) is None
    assert parse_header_backup(bytes(image[:32768])) is None
    assert parse_header_backup(b"") is None


def test_one_damaged_header_copy_is_repaired_and_two_need_a_restore(
    volume: SimulatedVolume, header: LuksHeader
) -> None:
    decide = header_restore.choose_header_remedy
    assert decide(volume.keys, replace(header, first=None), volume.records) is HeaderRemedy.REPAIR
    assert decide(volume.keys, replace(header, second=None), volume.records) is HeaderRemedy.REPAIR
    lost = replace(header, first=None, second=None, claimed=frozenset(), signature="")
    assert decide(volume.keys, lost, volume.records) is HeaderRemedy.RESTORE
    assert decide(volume.keys, header, volume.records) is HeaderRemedy.RESTORE
    for bad, message in (
        (replace(lost, signature="xfs"), "holds xfs now"),
        (replace(header, claimed=frozenset({"0000"})), "it is another disk"),
        (replace(lost, there=False), "does not exist"),
    ):
        with pytest.raises(OperatorError, match=message):
            decide(volume.keys, bad, volume.records)
    volume.records.delete_volume_backups(volume.keys.make_encryption_context("header"))
    with pytest.raises(OperatorError, match="no header backup"):
        decide(volume.keys, lost, volume.records)


def test_intact_header_is_not_restored(volume: SimulatedVolume) -> None:
    with pytest.raises(OperatorError, match="is intact"):
        header_restore.recover_luks_header(volume.make_executor())
    assert not {"repair_header", "restore_header"} & {*volume.scripts}


@pytest.mark.parametrize("purpose", Purpose)
def test_header_from_before_a_rotation_is_refused_once_the_new_key_has_its_token(
    volume, header, purpose
):
    goal = plan.compute_target_key_epochs(header.keyslots_and_tokens, frozenset({purpose}))
    for step in volume.make_executor().run_key_steps_until_done(goal):
        if step.change is plan.KeyChange.BIND:
            break
    pin = Pin.from_json(volume.pins[volume.keys.uuid])
    assert pin.find_entry(purpose, 1), "the old key is still pinned, so only its epoch is wrong"
    with pytest.raises(HeaderMismatchError, match="from before a key rotation"):
        check_header(header.metadata, pin)


@pytest.mark.parametrize(
    ("confirmed", "message"),
    [
        (False, "is not the header backup that the host has pinned"),
        (True, "from before a key rotation"),
    ],
)
def test_backup_with_a_retired_key_is_not_restored(volume, confirmed, message):
    outdated, context = volume.image(), volume.keys.make_encryption_context("header")
    run(volume, frozenset({Purpose.VOLUME}))
    volume.records.save_header_backup(context, volume.keys.uuid, 99, outdated)
    volume.keys = replace(volume.keys, confirmed=confirmed)
    with pytest.raises(OperatorError, match=message):
        header_restore.recover_luks_header(volume.make_executor())
    assert "restore_header" not in volume.scripts


def test_erase_target_must_match_exactly_one_disk_by_serial_or_uuid(
    volume: SimulatedVolume, header: LuksHeader
) -> None:
    other = replace(volume.keys, host="zk2")
    theirs = replace(header, serial="sim2", claimed=frozenset({other.uuid}))
    found = {volume.keys: header, other: theirs}
    assert crypto_erase.find_volume_to_erase("sim", found) == volume.keys
    assert crypto_erase.find_volume_to_erase("sim2", found) == other
    assert crypto_erase.find_volume_to_erase(other.uuid, found) == other
    for confirm, message in (
        ("", "nothing is erased"),
        ("x", "not the disk of"),
        ("main", "not the disk of"),
    ):
        with pytest.raises(OperatorError, match=message):
            crypto_erase.find_volume_to_erase(confirm, found)
    # The declared volume is not on the disk, or not certainly.
    for doubtful in (
        replace(theirs, claimed=frozenset()),
        replace(theirs, claimed=header.claimed),
        replace(theirs, claimed=theirs.claimed | header.claimed),
        replace(theirs, second=None),
    ):
        with pytest.raises(OperatorError, match="erased disk by its serial"):
            crypto_erase.find_volume_to_erase(other.uuid, {other: doubtful})
        assert crypto_erase.find_volume_to_erase("sim2", {other: doubtful}) == other
    with pytest.raises(OperatorError, match="several disks"):
        crypto_erase.find_volume_to_erase("sim", {volume.keys: header, other: header})


def test_open_or_foreign_disk_is_not_erased(volume: SimulatedVolume, header: LuksHeader) -> None:
    for bad, message in (
        (replace(header, holders=("dm-0",)), "is open"),
        (replace(header, signature="ext4"), "holds ext4"),
        (replace(header, claimed=frozenset({"0000"})), "it is another disk"),
    ):
        with pytest.raises(OperatorError, match=message):
            crypto_erase.check_safe_to_erase(volume.keys, bad)
    crypto_erase.check_safe_to_erase(volume.keys, header)
    assert not crypto_erase.is_volume_erased(volume.keys, header, volume.records)


def test_disk_is_not_erased_if_it_no_longer_has_the_confirmed_serial(volume):
    with pytest.raises(OperatorError, match="nothing was erased"):
        crypto_erase.crypto_erase_volume(volume.make_executor(), "another-serial")
    assert "erase_luks_header" not in volume.scripts


@pytest.mark.parametrize("is_replaced", [False, True])
def test_erase_keeps_the_backups_and_pin_only_if_another_disk_has_replaced_this_one(
    volume, is_replaced
):
    uuid, context = volume.keys.uuid, volume.keys.make_encryption_context("header")
    if is_replaced:
        volume.pins[uuid] = replace(Pin.from_json(volume.pins[uuid]), volume_key="new").to_json()
    requests = []
    volume._erase_luks_header = lambda serial, unpin="": requests.append((serial, unpin))
    crypto_erase.crypto_erase_volume(volume.make_executor(), "sim")
    assert requests == [("sim", "" if is_replaced else uuid)]
    assert bool(volume.records.list_header_backups(context)) is is_replaced
    assert bool(volume.records.list_recovery_keys(context)) is is_replaced


def test_volume_counts_as_erased_only_once_its_key_backups_are_deleted(volume):
    erased = LuksHeader(there=True, pins={volume.keys.uuid: Pin().to_json()})
    assert not crypto_erase.is_volume_erased(volume.keys, erased, volume.records)
    volume.records.delete_volume_backups(volume.keys.make_encryption_context("header"))
    assert crypto_erase.is_volume_erased(volume.keys, erased, volume.records)


def test_closed_volume_is_not_reencrypted(volume: SimulatedVolume, header: LuksHeader) -> None:
    with pytest.raises(OperatorError, match="is not open"):
        reencrypt.describe_reencryption_steps(volume.keys, header)
    opened = reencrypt.describe_reencryption_steps(volume.keys, replace(header, holders=("dm-0",)))
    assert opened[0] == reencrypt.BACKUP
