"""pyinfra operations that change, test, restore or erase the keys of a LUKS volume.

The steps alternate between host commands and unwrapping keys, and a header backup is sent back.
They therefore run inside one pyinfra FunctionCommand, over the host's connection, and none of that
traffic is printed at any verbosity.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change, report_changes, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, read_cached_or_recheck, require_fact
from strongbox.engine.fact_cache import query_fresh_before_change
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.operator_io.change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.problem import Problem
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.host.trusted_header_digests import write_rotation_requests
from strongbox.roles.volumes.keys import crypto_erase, header_restore, losses, plan, reencrypt
from strongbox.roles.volumes.keys.erasure_record import build_unfinished_record
from strongbox.roles.volumes.keys.header_pin_update import describe_header_pin_update
from strongbox.roles.volumes.keys.plan import KeyGoal
from strongbox.roles.volumes.keys.recovery_drill import run_recovery_drill
from strongbox.roles.volumes.keys.reencrypt import Reencryption
from strongbox.roles.volumes.keys.reencryption_wait import (
    follow_reencryption,
    wait_for_earlier_reencryption,
)
from strongbox.roles.volumes.keys.script_runner import (
    KeyAction,
    format_volume_error,
    make_key_action_command,
)
from strongbox.roles.volumes.keys.step_executor import (
    KEY_STEP_ERRORS,
    KeyExecutor,
    assess_volume_keys,
    predict_keys_after_format,
)
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.operations import OLDER_SNAPSHOTS, make_volume_state_probe
from strongbox.roles.volumes.plan import VolumeAction, VolumeRefusal, is_open_with_other_key
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from strongbox.roles.volumes.token import ObservedVolumeKeys, Purpose

_done = "done: {}".format
_REMOVALS = (plan.KeyChange.KILL, plan.KeyChange.FORGET)
_PRINT_AGAIN = (
    "printed copies of the replaced recovery keys open nothing now: print the new ones with "
    "`strongbox custody recover HOST VOLUME`"
)


def observe_luks_headers(name: str, keys: VolumesHost) -> dict[LuksVolume, LuksHeader]:
    """Return the current LUKS header of each volume on the named host."""
    if not keys.luks_volumes:
        return {}
    observed = _probe_host_volumes(name, keys)
    return {volume: _require_readable_header(volume, observed) for volume in keys.luks_volumes}


def _probe_host_volumes(name: str, keys: VolumesHost) -> ObservedVolumes:
    return require_fact(
        query_fresh_before_change(make_volume_state_probe(keys), name),
        f"the LUKS headers on {name}",
    )


def _require_readable_header(volume: LuksVolume, observed: ObservedVolumes) -> LuksHeader:
    disk = observed.get_disk(volume.volume)
    if disk.unknown:
        raise host_error(
            f"the LUKS header of {volume.name} could not be read: {disk.unknown[0]}; check "
            f"{volume.device} on the host with `cryptsetup luksDump`, then run again"
        )
    return disk.header


def find_header_deviations(volume: LuksVolume, header: LuksHeader, keys: VolumesHost) -> list[str]:
    """Return one line for each problem with a volume's LUKS header, keys or key backups. Unwraps no
    key.

    These are the findings of the check ``volumes.keys``.
    """
    findings: list[str] = []
    if not header.is_intact:
        damage = (
            "one copy of its LUKS header is damaged: run `strongbox run site`, which repairs it"
        )
        findings.append(Problem(damage, names_its_fix=True))
    try:
        observed, goal, steps = plan_volume_keys(volume, header, keys, frozenset())
        pinning = describe_header_pin_update(volume, header, keys.key_backup_store)
    except KEY_STEP_ERRORS as error:
        names_its_fix = isinstance(error, plan.KeyRepairNeededError)
        return [*findings, Problem(str(error), names_its_fix=names_its_fix)]
    return [*findings, *plan.describe_unknown_keyslots(observed, goal), *pinning, *map(str, steps)]


def _log_and_run_key_steps(
    volume: LuksVolume,
    keys: VolumesHost,
    steps: Iterable[plan.KeyStep | str],
    act: KeyAction,
    approved_by: tuple[str, ...] = (),
    lost: Iterable[str] = (),
    is_routine: bool = False,
) -> Commands:
    """Report the changes, with *approved_by* and *is_routine* as in `Change`, and make them.

    :param lost: the destructive changes that *steps* do not show.
    """
    changes = []
    for step in steps:
        removes_key = isinstance(step, plan.KeyStep) and step.change in _REMOVALS
        changes.append(Change(f"{volume.name}: {step}", is_destructive=removes_key))
    changes += [Change(f"{volume.name}: {line}", is_destructive=True) for line in lost]
    report_changes([replace(it, approved_by=approved_by, is_routine=is_routine) for it in changes])
    yield make_key_action_command(volume, keys, act)


def _call_with_current_header[T](
    volume: LuksVolume, keys: VolumesHost, decide: Callable[[LuksHeader], T]
) -> T:
    """Call *decide* with the volume's current LUKS header and return its result. An error stops the
    run.
    """
    try:
        return decide(_require_readable_header(volume, _probe_host_volumes(host.name, keys)))
    except KEY_STEP_ERRORS as error:
        raise host_error(format_volume_error(volume, error)) from None


def plan_volume_keys(
    volume: LuksVolume,
    found: LuksHeader,
    keys: VolumesHost,
    rotate: frozenset[Purpose],
    before: VolumeAction | None = None,
) -> tuple[ObservedVolumeKeys, KeyGoal, list[plan.KeyStep]]:
    """Return a LUKS volume's current keys, its desired keys, and the key changes that lead there.

    :param before: FORMAT or REPAIR if this run does that to the header first; the plan then starts
        from the predicted result.
    :raises OperatorError: if the keys must not be changed.
    """
    if before is VolumeAction.FORMAT:
        observed = predict_keys_after_format(volume, keys.key_backup_store)
    else:
        header = found.repaired_header if before is VolumeAction.REPAIR else found
        observed = assess_volume_keys(volume, header, keys.key_backup_store)
    goal = plan.compute_target_key_epochs(
        observed,
        rotate,
        get_keyslots_confirmed_for_removal(volume, keys),
        keys.settings.get_extra_keyslots(volume.volume),
    )
    return observed, goal, list(plan.plan_all_key_steps(observed, goal))


def get_keyslots_confirmed_for_removal(volume: LuksVolume, keys: VolumesHost) -> frozenset[int]:
    """Return the volume's keyslots whose removal the operator confirmed with
    ``volumes_keyslot_confirm``.
    """
    name, _, slot = keys.settings.keyslot_confirm.rpartition("/")
    return frozenset({int(slot)}) if name == volume.name and slot.isdigit() else frozenset()


@operation()
def reconcile_volume_keys(
    volume: LuksVolume,
    keys: VolumesHost,
    rotate: frozenset[Purpose] = frozenset(),
    set_up: VolumeAction | None = None,
    is_routine: bool = False,
) -> Commands:
    """Give a volume the keys and key backups that it lacks, rotate the requested keys, and finish
    interrupted changes.

    + set_up: what the run does to the header first: FORMAT, REPAIR, PIN, or LOOK if not yet known
    + is_routine: a scheduled rotation, which removes the keys that it has replaced without approval
    """
    # At execution time the earlier step has already happened, so only the actual header counts.
    before = None if state.is_executing else set_up
    if before is VolumeAction.LOOK:
        text = f"{volume.name}: create its keys and key backups"
        report_change(Change(text, depends_on_run=True))
        yield StringCommand("true")
        return

    def decide(
        observed_volumes: ObservedVolumes,
    ) -> tuple[ObservedVolumeKeys, KeyGoal, list[plan.KeyStep | str]]:
        header = _require_readable_header(volume, observed_volumes)
        observed, goal, steps = plan_volume_keys(volume, header, keys, rotate, before)
        if before is VolumeAction.FORMAT:
            return observed, goal, [*steps]
        # The step that repairs a header also pins it, if it has no pin.
        is_pinned_earlier = before in (VolumeAction.PIN, VolumeAction.REPAIR)
        store = keys.key_backup_store
        pinning = describe_header_pin_update(volume, header, store, is_pinned_earlier)
        return observed, goal, [*pinning, *steps]

    def act(executor: KeyExecutor) -> Iterable[str]:
        add_next_step(keys.commit_reminder)
        yield from executor.fetch_and_pin_header()
        yield from map(_done, executor.run_key_steps_until_done(goal))
        if 0 < _get_recovery_epoch(observed) < goal.epochs[Purpose.RECOVERY]:
            add_next_step(_PRINT_AGAIN)

    try:
        observed_volumes = read_cached_or_recheck(
            make_volume_state_probe(keys),
            "the LUKS headers",
            lambda cached: bool(decide(cached)[2]),
        )
        observed, goal, steps = decide(observed_volumes)
    except KEY_STEP_ERRORS as error:
        raise host_error(format_volume_error(volume, error)) from None
    if should_print_changes():
        for note in plan.describe_unknown_keyslots(observed, goal):
            host.log(f"{volume.name}: {note}", logger.warning)
    if not steps:
        host.noop("keys and key backups are up to date")
        return
    options = ["volumes_rotate"]
    if volume.name in keys.settings.header_confirm.split(","):
        options.append("volumes_header_confirm")
    if goal.kill:
        options.append("volumes_keyslot_confirm")
    if set_up is VolumeAction.FORMAT:  # the wiped disk's key backups go with it
        options.append("volumes_wipe_confirm")
    yield from _log_and_run_key_steps(volume, keys, steps, act, (*options,), is_routine=is_routine)


def _get_recovery_epoch(observed: ObservedVolumeKeys) -> int:
    """Return the epoch of the current recovery key, or 0 if there is none."""
    token = observed.get_current_token(Purpose.RECOVERY)
    return token.epoch if token else 0


@operation()
def record_rotation_requests(epochs: Mapping[str, int]) -> Commands:
    """Write the host's records of the keys that this run is to replace."""
    yield CallCommand(host_call(write_rotation_requests, epochs))


@operation()
def reencrypt_luks_volume(volume: LuksVolume, keys: VolumesHost) -> Commands:
    """Re-encrypt all data of a volume with a new volume key, or resume an interrupted
    re-encryption.
    """
    store = keys.key_backup_store

    def describe(found: LuksHeader) -> tuple[list[str], list[str]]:
        steps = reencrypt.describe_reencryption_steps(volume, found)
        pinning = describe_header_pin_update(volume, found, store)
        return [*pinning, *steps], losses.list_reencryption_losses(volume, found, store)

    steps, lost = _call_with_current_header(volume, keys, describe)
    if should_print_changes():
        host.log(f"{volume.name} gets a new volume key; {OLDER_SNAPSHOTS}", logger.warning)

    def act(executor: KeyExecutor) -> Iterable[str]:
        add_next_step(keys.commit_reminder)
        target = inventory.get_host(host.name)
        wait_for_earlier_reencryption(target, volume)
        follow = partial(follow_reencryption, target, volume)
        return map(_done, Reencryption(executor, follow=follow).run_to_completion())

    yield from _log_and_run_key_steps(
        volume, keys, steps, act, ("volumes_reencrypt_confirm",), lost
    )


@operation()
def restore_luks_header(volume: LuksVolume, keys: VolumesHost) -> Commands:
    """Repair a damaged LUKS header or restore it from the newest backup, then test the
    machine key.
    """
    disk = _probe_host_volumes(host.name, keys).get_disk(volume.volume)
    if is_open_with_other_key(volume.uuid, disk):
        desired = next(item for item in keys.desired_volumes if item.name == volume.volume)
        refusal = VolumeRefusal(VolumeRefusalReason.OTHER_KEY, desired)
        raise host_error(f"no header is restored: {refusal}")
    action = _call_with_current_header(
        volume,
        keys,
        lambda found: header_restore.choose_header_remedy(volume, found, keys.key_backup_store),
    )

    def act(executor: KeyExecutor) -> Iterable[str]:
        remedy, tested = header_restore.recover_luks_header(executor)
        done = (
            "repaired"
            if remedy is header_restore.HeaderRemedy.REPAIR
            else "restored from its backup"
        )
        yield f"the LUKS header was {done}, and {tested}"

    lost = []
    if action is header_restore.HeaderRemedy.RESTORE:
        backup = losses.name_newest_header_backup(volume, keys.key_backup_store)
        lost = [f"for {backup}, discard {losses.describe_replaced_header(disk.header)}"]
    yield from _log_and_run_key_steps(volume, keys, [action.value], act, ("volumes_restore",), lost)


@operation()
def erase_luks_volume(volume: LuksVolume, keys: VolumesHost, is_revoked: bool = False) -> Commands:
    """Crypto-erase a volume irreversibly, delete its key backups, and begin the erasure record."""
    log = keys.erasure_log

    def inspect(found: LuksHeader) -> tuple[LuksHeader, bool | None] | None:
        if crypto_erase.is_volume_erased(volume, found, keys.key_backup_store):
            return None
        crypto_erase.check_safe_to_erase(volume, found)
        if log:
            log.signing.require_files()
            # Without that setting, erasing works as it did before there were records.
            if keys.settings.decommission and log.lacks_signing_key:
                raise OperatorError(
                    "nothing was erased, as its record could not be signed like the reports: set "
                    "evidence_signing_key (see `strongbox help report-signing`)"
                )
        return found, crypto_erase.do_keys_belong_to_disk(volume, found, keys.key_backup_store)

    if not (inspected := _call_with_current_header(volume, keys, inspect)):
        host.noop(f"{volume.name} is erased")
        return
    found, are_its_keys = inspected

    def begin_record(are_keys_kept: bool) -> None:
        if not log:
            return
        record = crypto_erase.find_interrupted_erasure(volume, found, log)
        if not record or record.was_replaced != are_keys_kept:
            record = build_unfinished_record(volume, found, keys, are_keys_kept)
        log.begin(record)

    def act(executor: KeyExecutor) -> Iterable[str]:
        confirm = keys.settings.erase_confirm
        yield crypto_erase.crypto_erase_volume(
            executor, confirm, log, announce=begin_record, is_revoked=is_revoked
        )

    step = "erase the LUKS header with all keyslots"
    if are_its_keys is not False:
        condition = "" if are_its_keys or volume.confirmed else " if they prove to be this disk's"
        step += (
            f", and delete the key backups{condition}: snapshots of the disk then no longer open "
            "from the folder's current state"
        )
    yield from _log_and_run_key_steps(
        volume, keys, [], act, ("volumes_erase_confirm",), lost=[step]
    )


@operation()
def drill_volume_recovery(volume: LuksVolume, keys: VolumesHost) -> Commands:
    """Test a volume's keys and header backup, and record which key holder ran the test."""

    def act(executor: KeyExecutor) -> Iterable[str]:
        yield from run_recovery_drill(executor, keys.records_dir, keys.trust_folder)
        add_next_step(f"commit the record of this test, in {keys.trust_folder or keys.records_dir}")

    yield make_key_action_command(volume, keys, act)


def verify_volumes_can_reopen(keys: VolumesHost) -> Commands:
    """Yield commands that test that each volume's key can be unwrapped and opens it, before the
    host closes them.
    """

    def verify_key(executor: KeyExecutor) -> Iterable[str]:
        header, observed = executor.fetch_header_and_keys()
        executor.check_key_opens_keyslot(header, plan.select_unlocking_token(observed))
        return ()

    for volume in keys.luks_volumes:
        yield make_key_action_command(volume, keys, verify_key)
