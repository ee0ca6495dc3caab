"""Whatever happens to a volume's keys, there is always a known one that opens it."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.custody.key_backups import KeyBackupStore
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.roles.volumes.keys import plan
from strongbox.roles.volumes.keys.header_pin_update import describe_header_pin_update
from strongbox.roles.volumes.keys.plan import Purpose
from strongbox.roles.volumes.keys.reencrypt import FINISH, Reencryption
from strongbox.roles.volumes.keys.step_executor import KeyExecutor, predict_keys_after_format
from strongbox.roles.volumes.scripts import ScriptError
from strongbox.roles.volumes.token import TokenError, parse_luks_token
from tests.support.disks.simulated_volume import Killed, SimulatedVolume
from tests.support.execution.thorough import examples
from tests.support.roles.volumes.keys_executor import copy_complete_volume, in_memory, run

BOTH = frozenset(Purpose)
MACHINE, RECOVERY = frozenset({Purpose.VOLUME}), frozenset({Purpose.RECOVERY})


@pytest.fixture
def formatted() -> Iterator[SimulatedVolume]:
    with in_memory() as folder:
        yield SimulatedVolume.formatted(Path(folder))


@pytest.fixture
def volume() -> Iterator[SimulatedVolume]:
    with in_memory() as folder:
        yield copy_complete_volume(folder)


def known_keys(volume: SimulatedVolume) -> dict[int, bytes]:
    """Return the keyslots opened by a key that custody unwraps from a token or a key backup."""
    recoveries = {
        item.epoch: item.wrapped
        for item in volume.records.list_recovery_keys(volume.keys.make_encryption_context(""))
    }
    found = {}
    for data in volume.tokens.values():
        try:
            token = parse_luks_token(data)
        except TokenError:
            continue
        if token is None or token.staged or token.slot is None:
            continue
        wrapped = token.wrapped or recoveries.get(token.epoch)
        if wrapped is None:
            continue
        key = volume.custody.unwrap(wrapped, volume.keys.make_encryption_context(token.purpose))
        if volume.slots[token.slot] == key:
            found[token.slot] = key
    return found


def epochs(volume: SimulatedVolume) -> dict[str, int]:
    found: dict[str, int] = {}
    for data in volume.tokens.values():
        if str(data.get("epoch")).isdigit() and data["type"] != "strongbox-next":
            found[data["type"]] = max(found.get(data["type"], 0), int(data["epoch"]))
    return found


def assert_complete(volume: SimulatedVolume, others: int = 0) -> None:
    assert len(volume.slots) == 2 + others
    assert sorted(token["type"] for token in volume.tokens.values()) == [
        "strongbox", "strongbox-recovery",
    ]  # fmt: skip
    assert len(known_keys(volume)) == 2
    context = volume.keys.make_encryption_context("header")
    assert len(volume.records.list_recovery_keys(context)) == 1
    (backup,) = volume.records.list_header_backups(context)
    assert volume.records.decrypt_header(context, backup.path) == volume.image()


def test_new_volume_gets_a_recovery_key_and_backups_of_key_and_header(
    formatted: SimulatedVolume,
) -> None:
    assert run(formatted)
    assert_complete(formatted)


def test_volume_with_all_keys_in_place_needs_no_change_and_no_unwrap(
    volume: SimulatedVolume,
) -> None:
    asked, before = volume.custody.unwrapped, volume.image()
    assert run(volume) == []
    assert (volume.custody.unwrapped, volume.image()) == (asked, before)


@pytest.mark.parametrize("rotate", [MACHINE, RECOVERY, BOTH])
def test_rotation_replaces_only_the_requested_keyslot_key_or_recovery_key(
    volume: SimulatedVolume, rotate: frozenset[Purpose]
) -> None:
    before, old = epochs(volume), set(volume.slots.values())
    run(volume, rotate)
    assert_complete(volume)
    after = epochs(volume)
    assert after["strongbox"] - before["strongbox"] == (Purpose.VOLUME in rotate)
    assert after["strongbox-recovery"] - before["strongbox-recovery"] == (
        Purpose.RECOVERY in rotate
    )
    assert len(old & set(volume.slots.values())) == 2 - len(rotate)


def test_unknown_keyslot_is_left_alone_and_reported(volume: SimulatedVolume) -> None:
    volume.slots[7] = b"the admin's own key, which nobody told us of"
    for rotate in (frozenset(), BOTH):
        run(volume, rotate)
        assert volume.slots[7] == b"the admin's own key, which nobody told us of"
    _, seen = volume.make_executor().fetch_header_and_keys()
    (note,) = plan.describe_unknown_keyslots(seen, plan.compute_target_key_epochs(seen))
    assert note.startswith("keyslot 7 ")
    assert_complete(volume, others=1)


def test_unknown_keyslot_is_removed_when_it_is_named(volume: SimulatedVolume) -> None:
    volume.slots[7] = b"x" * 64
    run(volume, kill=frozenset({7}))
    assert_complete(volume)


def test_known_keyslot_is_kept_even_if_named_for_removal(volume: SimulatedVolume) -> None:
    before = dict(volume.slots)
    run(volume, kill=frozenset({0, 1}))
    assert volume.slots == before


def test_copy_of_a_current_token_is_removed_without_its_keyslot(volume):
    before = dict(volume.slots)
    volume.tokens[9] = dict(volume.tokens[0])
    _, seen = volume.make_executor().fetch_header_and_keys()
    step = plan.plan_next_key_step(seen, plan.compute_target_key_epochs(seen))
    assert step.change is plan.KeyChange.REMOVE_TOKEN
    run(volume)
    assert volume.slots == before
    assert_complete(volume)


def test_header_is_backed_up_before_the_old_keyslot_is_removed(volume):
    steps = run(volume, MACHINE)
    removal = steps.index("remove keyslot 0, after testing the machine key")
    assert steps[removal - 1] == "back up the LUKS header"


@pytest.mark.parametrize("slot", [0, 1], ids=["machine key", "recovery key"])
def test_header_with_a_corrupt_keyslot_does_not_replace_the_backup(volume, slot):
    intact, context = volume.image(), volume.keys.make_encryption_context("header")
    volume.slots[slot] = b"corrupt"
    with pytest.raises(OperatorError, match=f"keyslot {slot}, so the header is not backed up"):
        run(volume)
    (backup,) = volume.records.list_header_backups(context)
    assert volume.records.decrypt_header(context, backup.path) == intact


def test_key_rotation_keeps_a_keyslot_of_another_program(formatted: SimulatedVolume) -> None:
    formatted.slots[3] = b"y" * 64
    formatted.tokens[5] = {"type": "systemd-recovery", "keyslots": ["3"]}
    run(formatted, BOTH)
    run(formatted, BOTH)
    assert formatted.slots[3] == b"y" * 64
    assert formatted.tokens.pop(5)["type"] == "systemd-recovery"


@pytest.mark.parametrize("ciphertext", ["", "not base64!", "AAA"])
def test_damaged_token_is_replaced_using_the_recovery_key(
    volume: SimulatedVolume, ciphertext: str
) -> None:
    run(volume, MACHINE)
    lost = next(number for number, data in volume.tokens.items() if data["type"] == "strongbox")
    volume.tokens[lost]["ciphertext"] = ciphertext
    run(volume)
    assert len(known_keys(volume)) == 2
    # The lost key's keyslot is now unknown; it is removed when named explicitly.
    _, seen = volume.make_executor().fetch_header_and_keys()
    assert len(seen.unknown_keyslots) == 1
    assert epochs(volume)["strongbox"] >= 2
    run(volume, kill=seen.unknown_keyslots)
    assert_complete(volume)


def test_volume_without_any_known_key_is_refused(formatted: SimulatedVolume) -> None:
    formatted.tokens.clear()
    with pytest.raises(OperatorError, match="no key for the volume is available"):
        run(formatted)
    assert list(formatted.slots) == [0]


def test_recovery_key_without_a_backup_is_refused_until_it_is_rotated(
    volume: SimulatedVolume,
) -> None:
    volume.records.delete_volume_backups(volume.keys.make_encryption_context("recovery"))
    before = volume.image()
    for rotate in (frozenset(), MACHINE):
        with pytest.raises(OperatorError, match="--volumes-rotate recovery"):
            run(volume, rotate)
    assert volume.image() == before
    run(volume, RECOVERY)
    assert_complete(volume)


def test_token_whose_key_does_not_open_its_keyslot_is_refused_without_changes(
    volume: SimulatedVolume,
) -> None:
    volume.slots[0] = b"not the key that the token has"
    before = volume.image()
    _, seen = volume.make_executor().fetch_header_and_keys()
    with pytest.raises(OperatorError, match="token remove --token-id 0 "):
        list(
            volume.make_executor().run_key_steps_until_done(
                plan.compute_target_key_epochs(seen, MACHINE)
            )
        )
    assert volume.image() == before


def test_token_removal_is_not_advised_during_a_reencryption(volume: SimulatedVolume) -> None:
    volume.slots[0] = b"not the key that the token has"
    executor = volume.make_executor()
    found, _ = executor.fetch_header_and_keys()
    config = {"requirements": {"mandatory": ["online-reencrypt-v2"]}}
    copy = replace(found.newest_intact_copy, metadata={**found.metadata, "config": config})
    begun = replace(found, first=copy, second=copy)
    with pytest.raises(OperatorError) as refused:
        executor.check_key_opens_keyslot(begun, found.keyslots_and_tokens.tokens[0])
    assert "token remove" not in str(refused.value)
    assert "restore_header" not in str(refused.value)


def test_header_with_no_free_keyslot_is_refused(formatted: SimulatedVolume) -> None:
    formatted.slots |= {slot: bytes([slot]) * 64 for slot in range(1, 32)}
    with pytest.raises(OperatorError, match="all keyslots of the LUKS header are in use"):
        run(formatted)


def test_header_changed_since_it_was_read_is_not_modified(
    volume: SimulatedVolume,
) -> None:
    _, seen = volume.make_executor().fetch_header_and_keys()
    before = dict(volume.slots), dict(volume.tokens)

    def interfering(call):
        if call.function.__name__ == "write_token":
            volume.sequence += 1
        return volume.run(call)

    executor = KeyExecutor(volume.keys, interfering, volume.custody, volume.records)
    with pytest.raises(ScriptError, match="the header changed"):
        list(executor.run_key_steps_until_done(plan.compute_target_key_epochs(seen, MACHINE)))
    assert (volume.slots, volume.tokens) == before


def test_unexpected_header_change_after_a_step_stops_the_run(
    volume: SimulatedVolume,
) -> None:
    _, seen = volume.make_executor().fetch_header_and_keys()

    def interfering(when: str) -> None:
        if when == "after add_key":
            volume.slots[9] = b"z" * 64

    volume.at = interfering
    with pytest.raises(OperatorError, match="another program may be changing it"):
        list(
            volume.make_executor().run_key_steps_until_done(
                plan.compute_target_key_epochs(seen, MACHINE)
            )
        )
    assert known_keys(volume)


class _Killer:
    """Kills the run at the nth opportunity."""

    def __init__(self, chance: int) -> None:
        self.left = chance

    def __call__(self, _: str) -> None:
        self.left -= 1
        if self.left < 0:
            raise Killed


RUNS = st.lists(
    st.tuples(
        st.sets(st.sampled_from(list(Purpose))).map(frozenset),
        st.integers(min_value=0, max_value=60),
    ),
    min_size=1,
    max_size=4,
)


@given(runs=RUNS, foreign=st.booleans(), damage=st.integers(min_value=0, max_value=8))
@examples(15, most=600)
def test_kill_at_any_point_leaves_a_known_key_and_the_rerun_finishes(
    runs: list[tuple[frozenset[Purpose], int]], foreign: bool, damage: int
) -> None:
    with in_memory() as folder:
        volume = SimulatedVolume.formatted(Path(folder))
        first_key = volume.slots[0]
        if foreign:
            volume.slots[2] = b"f" * 64
        rotated, highest = False, epochs(volume)

        def checked(killer: _Killer) -> None:
            def at(when: str) -> None:
                nonlocal highest
                assert known_keys(volume), when
                now = epochs(volume)
                assert all(now[kind] >= highest[kind] for kind in highest), when
                highest = now
                killer(when)

            volume.at = at
            _hook_records(volume, killer)

        for rotate, chance in runs:
            checked(_Killer(chance))
            try:
                run(volume, rotate)
                rotated |= Purpose.VOLUME in rotate
            except Killed:
                pass
        volume.at = lambda _: None
        _hook_records(volume, _Killer(10**6))
        run(volume)
        assert_complete(volume, others=foreign)
        if rotated:
            assert first_key not in volume.slots.values()
        assert run(volume) == []
        if damage < 2:
            _damage(volume, damage)
            run(volume)
            assert known_keys(volume)


def _killed_at(volume, chance, rotate):
    """Do a run that is killed at that opportunity, unless it finishes before."""
    volume.at = killer = _Killer(chance)
    _hook_records(volume, killer)
    with suppress(Killed):
        run(volume, rotate)
    volume.at = lambda _: None
    _hook_records(volume, volume.at)


def _stored_state(volume):
    """Return all that a later run can read from the host and from the key backups."""
    paths = volume.records._folder.rglob("*")
    return volume.header(), {path: path.is_file() and path.read_bytes() for path in paths}


@pytest.fixture(scope="module")
def rotation_states():
    """Yield the volume that a kill would leave at each opportunity of one rotation, followed by the
    rotated volume. Consecutive opportunities that leave the same state share an object.

    Tests must work on copies.
    """
    with in_memory() as top:
        volume = copy_complete_volume(Path(top, "rotated"))
        states, previous = [], None

        def save_state(_):
            nonlocal previous
            stored = _stored_state(volume)
            if stored == previous:
                states.append(states[-1])
            else:
                states.append(volume.copy(Path(top, str(len(states)))))
                states[-1].at = lambda _: None
            previous = stored

        volume.at = save_state
        _hook_records(volume, save_state)
        run(volume, BOTH)
        volume.at = lambda _: None
        yield [*states, volume]


def test_a_rotation_killed_at_any_step_is_finished_by_the_same_command(rotation_states):
    *killed, _ = rotation_states
    old = set(killed[0].slots.values())
    assert len(killed) > 40
    for state, _ in itertools.groupby(killed):
        with in_memory() as folder:
            volume = state.copy(folder)
            run(volume, BOTH)
            assert_complete(volume)
            assert not old & set(volume.slots.values())
            assert describe_header_pin_update(volume.keys, volume.header(), volume.records) == []


@given(rotation=st.integers(0, 60), adoption=st.integers(0, 12))
@examples(25, most=300)
def test_interrupted_key_rotation_finishes_even_if_pinning_its_header_is_interrupted_too(
    rotation_states, rotation, adoption
):
    old = set(rotation_states[0].slots.values())
    with in_memory() as folder:
        volume = rotation_states[min(rotation, len(rotation_states) - 1)].copy(folder)
        volume.pins, volume.declared = {}, ("luks /srv/strongbox strongbox-main",)
        _killed_at(volume, adoption, BOTH)
        assert known_keys(volume)
        run(volume, BOTH)
        assert_complete(volume)
        assert not old & set(volume.slots.values())
        assert describe_header_pin_update(volume.keys, volume.header(), volume.records) == []


def test_token_of_an_abandoned_rotation_is_refused_after_the_next_rotation(volume):
    for _ in range(2):
        executor = volume.make_executor()
        next(
            executor.run_key_steps_until_done(
                plan.compute_target_key_epochs(executor.fetch_header_and_keys()[1], MACHINE)
            )
        )
    staged = [n for n, token in volume.tokens.items() if token["type"] == "strongbox-next"]
    *_, hidden = [volume.tokens.pop(number) for number in staged]
    run(volume, MACHINE)
    volume.tokens[9] = hidden | {"slot": "9"}
    with pytest.raises(OperatorError, match="that is retired or that strongbox did not write"):
        run(volume)


def test_rotation_warns_if_the_old_recovery_key_has_no_backup_to_test(volume):
    volume.records.delete_volume_backups(volume.keys.make_encryption_context("recovery"))
    warnings = []
    executor = replace(volume.make_executor(), warn=warnings.append)
    list(
        executor.run_key_steps_until_done(
            plan.compute_target_key_epochs(executor.fetch_header_and_keys()[1], RECOVERY)
        )
    )
    assert [line.partition(":")[0] for line in warnings] == [
        "the old recovery key was not tested against the keyslots"
    ]
    assert_complete(volume)


def _hook_records(volume: SimulatedVolume, killer: _Killer) -> None:
    for name in ("save_recovery_key", "save_header_backup", "delete_before_epoch"):
        real = getattr(type(volume.records), name)

        def hooked(*args: object, _real: object = real, **rest: object) -> object:
            killer("before a record")
            result = _real(volume.records, *args, **rest)  # type: ignore[operator]
            killer("after a record")
            return result

        setattr(volume.records, name, hooked)


def _damage(volume: SimulatedVolume, which: int) -> None:
    kind = ("strongbox", "strongbox-recovery")[which]
    for token in volume.tokens.values():
        if token["type"] == kind:
            token["epoch"] = "?"


def test_luks_token_written_before_its_keyslot_contains_no_plaintext_key(
    volume: SimulatedVolume,
) -> None:
    volume.at = lambda when: (
        (_ for _ in ()).throw(Killed()) if when == "after write_token" else None
    )
    with pytest.raises(Killed):
        run(volume, MACHINE)
    staged = next(item for item in volume.tokens.values() if item["type"] == "strongbox-next")
    assert set(staged) == {
        "type", "keyslots", "purpose", "slot", "epoch", "scheme", "key_id", "ciphertext",
    }  # fmt: skip
    assert json.dumps(staged).isascii()


def test_replaced_disk_gets_none_of_the_old_disks_keys(volume: SimulatedVolume) -> None:
    for _ in range(2):
        run(volume, BOTH)
    old = set(volume.slots.values())
    with in_memory() as folder:
        replaced = SimulatedVolume.formatted(Path(folder))
        replaced.custody.kept |= volume.custody.kept
        replaced.records = KeyBackupStore(volume.records._folder, replaced.custody)
        expected = predict_keys_after_format(replaced.keys, replaced.records)
        listed = [
            str(step)
            for step in plan.plan_all_key_steps(expected, plan.compute_target_key_epochs(expected))
        ]
        # The steps planned before the disk is formatted are those done after.
        assert run(replaced) == listed
        assert listed[0] == "create and back up a new recovery key, epoch 4"
        assert not old & set(replaced.slots.values())
        assert_complete(replaced)
        assert run(replaced) == []


def test_recovery_keyslot_dropped_by_a_reencryption_is_added_again_with_the_same_key(
    volume: SimulatedVolume,
) -> None:
    before = dict(volume.slots)
    (slot,) = {0, 1} - {
        token.slot
        for token in volume.make_executor().fetch_header_and_keys()[1].bound(Purpose.VOLUME)
    }
    del volume.slots[slot]
    for token in volume.tokens.values():
        token["keyslots"] = [item for item in token["keyslots"] if item != str(slot)]
    pin = Pin.from_json(volume.pins[volume.keys.uuid])
    volume.pins[volume.keys.uuid] = replace(
        pin, volume_key="the former one", next_volume_key=pin.volume_key
    ).to_json()
    # A run that lost its connection does not start a second reencryption.
    assert (
        list(Reencryption(volume.make_executor(), offline=True).run_to_completion())[-1] == FINISH
    )
    assert set(volume.slots.values()) == set(before.values())
    assert_complete(volume)


def test_rotation_fails_while_the_old_key_opens_another_keyslot(volume):
    old = volume.slots[7] = volume.slots[0]
    with pytest.raises(OperatorError, match="still opens keyslot 7"):
        run(volume, MACHINE)
    run(volume, kill=frozenset({7}))
    assert old not in volume.slots.values()


def test_keys_are_not_changed_during_a_reencryption():
    with pytest.raises(OperatorError, match="a re-encryption is unfinished"):
        plan.check_intact_and_not_reencrypting(("online-reencrypt-v2",), True)


def test_leftover_staged_token_does_not_remove_the_unknown_keyslot_that_it_names(volume):
    run(volume, MACHINE)
    _, seen = volume.make_executor().fetch_header_and_keys()
    leftover = replace(seen.machine_key_token, id=9, slot=7, epoch=1, staged=True)
    seen = replace(seen, keyslots=seen.keyslots | {7}, tokens=(*seen.tokens, leftover))
    step = plan.plan_next_key_step(seen, plan.compute_target_key_epochs(seen, frozenset()))
    assert step == plan.KeyStep(
        plan.KeyChange.REMOVE_TOKEN, number=9, why="its key has been replaced"
    )
