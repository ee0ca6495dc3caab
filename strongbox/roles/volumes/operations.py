"""pyinfra operations that format, open and mount volumes by running the plan's steps."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.compat_support.former_argument_names import accepts_former_args
from strongbox.engine.fact_cache import (
    HostQuery,
    get_cached_or_query,
    query_fresh_before_change,
)
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.host_calls import HostCall, HostCallError, host_call
from strongbox.engine.operations import (
    Commands,
    _predict_path,
    _report_changes,
    host_error,
    once_per_run,
    read_cached_or_recheck,
    report_change,
    require_fact,
    should_print_changes,
    show_diff,
)
from strongbox.engine.run_options import is_urgent_run
from strongbox.operator_io._change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.custody.protocol import CustodyError
from strongbox.roles.volumes import files, growth, plan
from strongbox.roles.volumes.facts import make_volumes_probe
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.host.block_device import CRYPTTAB, FSTAB, ObservedDisk, ObservedVolumes
from strongbox.roles.volumes.host.online_growth import grow_filesystem, grow_mapping
from strongbox.roles.volumes.host.volume_setup import (
    OPEN_OPTIONS,
    FormatRequest,
    close_half_provisioned_volume,
    format_luks_volume,
    is_substituted,
    label_volume_as_provisioned,
    make_filesystem_on_ebs,
    make_filesystem_on_luks,
    mount_volume,
    open_luks_volume,
    repair_luks_header_copy,
    replace_managed_block,
)
from strongbox.roles.volumes.keys import header_authentication
from strongbox.roles.volumes.keys.script_runner import make_key_action_command
from strongbox.roles.volumes.keys.step_executor import KeyExecutor
from strongbox.roles.volumes.plan import (
    DesiredVolume,
    VolumeAction,
    VolumeRefusal,
    VolumeStep,
    VolumeStepReason,
)
from strongbox.roles.volumes.scripts import build_volume_step_command
from strongbox.roles.volumes.token import Token
from strongbox.services.host.service_state import NEARLY_FULL, measure_disk_usage

#: The steps for a volume, or the message that refuses it.
StepsOrRefusal = list[VolumeStep] | str
_WHY = {
    VolumeStepReason.EMPTY: "empty",
    VolumeStepReason.INTERRUPTED: "interrupted",
    VolumeStepReason.WIPE_CONFIRMED: "wipe",
}

#: For a change after which the key backups have another volume key.
OLDER_SNAPSHOTS = (
    "its older snapshots then open only with their own LUKS header: they become unreadable without "
    "the age identity or wrapping key of their time (see `strongbox help backup`)"
)

_CLOSED = (
    "existing volumes are closed, so their data cannot be read: run pyinfra INVENTORY "
    "deploys/unlock.py first"
)


@accepts_former_args(keys="volumes")
def make_volume_state_probe(volumes: VolumesHost) -> HostQuery[ObservedVolumes]:
    return make_volumes_probe(volumes)


def observe_volumes(volumes: VolumesHost) -> ObservedVolumes:
    """Probe the current host and return the state of its volumes."""
    return require_fact(
        query_fresh_before_change(make_volume_state_probe(volumes)), "the state of the volumes"
    )


def plan_or_refuse_volumes(
    volumes: VolumesHost, looked: ObservedVolumes
) -> dict[str, StepsOrRefusal]:
    """Return the actions that get each volume of a host mounted, or the reason to leave it
    untouched, by volume name.
    """
    if looked.blind:
        return {
            item.name: [VolumeStep(VolumeAction.LOOK, VolumeStepReason.NO_PYTHON)]
            for item in volumes.desired_volumes
        }
    wanted, confirmed = volumes.desired_volumes, volumes.settings.wipe_confirm
    disks = {item.name: looked.get_disk(item.name) for item in wanted}
    # Header authentication decides about these disks, and no confirmation wipes them.
    unpinned = {
        it.volume: replace(disk, header=replace(disk.header, pins={}))
        for it in volumes.luks_volumes
        if is_substituted(disk := disks[it.volume], it.uuid) and _is_pin_outdated(volumes, it, disk)
    }
    plans = plan.plan_host_volumes(
        wanted, disks | unpinned, volumes.ours, looked.verified_ebs, confirmed
    )
    results: dict[str, StepsOrRefusal] = {
        name: item.describe() if isinstance(item, VolumeRefusal) else item
        for name, item in plans.items()
    }
    for volume in volumes.luks_volumes:
        steps, disk = results[volume.volume], disks[volume.volume]
        if is_urgent_run() and plan.is_serving_during_reencryption(volume.uuid, disk):
            results[volume.volume] = []
        elif isinstance(steps, list) and disk.luks and disk.luks.uuid == volume.uuid:
            try:
                results[volume.volume] = _verify_header_and_add_pin_step(
                    volumes, volume, disk, steps
                )
            except OperatorError as error:
                results[volume.volume] = f"volume {volume.volume!r}: {error}"
    return results


def _is_pin_outdated(volumes: VolumesHost, volume: LuksVolume, disk: ObservedDisk) -> bool:
    """Return whether the operator or a header backup vouches for a header that the pin lacks."""
    with suppress(OperatorError):
        backups = header_authentication.list_header_backups(volume, volumes.key_backup_store)
        if any(backup.sha256 == disk.header.image for backup in backups):
            return True
    return volume.confirmed


def _verify_header_and_add_pin_step(
    volumes: VolumesHost, volume: LuksVolume, disk: ObservedDisk, steps: list[VolumeStep]
) -> list[VolumeStep]:
    """Authenticate a disk whose header has the volume's UUID, and return its planned actions,
    adding one that records the header's digests as trusted if the host has none.

    :raises OperatorError: if the header or the key backups are not authentic.
    """
    if VolumeStep(VolumeAction.FORMAT, VolumeStepReason.WIPE_CONFIRMED) in steps:
        return steps
    if any(step.action is VolumeAction.FORMAT for step in steps):
        header_authentication.check_volume_never_used(volume, disk.header, volumes.key_backup_store)
    elif header_authentication.needs_first_header_pin(
        volume, disk.header, volumes.key_backup_store
    ):
        at = sum(step.action is VolumeAction.REPAIR for step in steps)
        return [*steps[:at], VolumeStep(VolumeAction.PIN, VolumeStepReason.UNPINNED), *steps[at:]]
    return steps


def plan_volume_steps_or_abort(
    volumes: VolumesHost, looked: ObservedVolumes
) -> dict[str, list[VolumeStep]]:
    """Return the actions (such as format, open, mount) that each volume needs, by name. Stop the
    run if any volume cannot be used safely.
    """
    results = plan_or_refuse_volumes(volumes, looked)
    refusals = [result for result in results.values() if isinstance(result, str)]
    if refusals:
        raise host_error("; ".join(refusals))
    return {name: result for name, result in results.items() if not isinstance(result, str)}


Hosts = Mapping[str, VolumesHost]


def check_all_volumes_unlocked(hosts: Hosts) -> None:
    """Stop the run during planning if a volume of any host is locked or cannot be used safely.

    Data on a locked volume must not be mistaken for lost data. All hosts are checked, even with
    ``--limit``: what may start on one host depends on the data of the others.
    """
    # All hosts probe their own volumes in parallel first; the results are then combined.
    _get_cached_volume_plans(host.name, hosts)
    answers = once_per_run(
        "volumes", lambda: {name: _get_cached_volume_plans(name, hosts) for name in sorted(hosts)}
    )
    refused = [
        f"{name}: {answer}"
        for name, by_volume in answers.items()
        for answer in by_volume.values()
        if isinstance(answer, str)
    ]
    if refused:
        raise OperationError("\n    ".join([*refused, "Nothing was changed."]))
    locked = [name for name in sorted(hosts) if had_locked_volume_at_planning(name, hosts)]
    if locked:
        advice = _CLOSED
        if confirmed := hosts[locked[0]].settings.wipe_confirm:  # or unlock refuses that disk
            option = plan.format_wipe_option(confirmed)
            advice = advice.replace("deploys/unlock.py", f"deploys/unlock.py {option}")
        raise OperationError(f"{', '.join(locked)}: {advice}")


def had_locked_volume_at_planning(name: str, hosts: Hosts) -> bool:
    """Return whether the named host had an existing but locked volume, or one that cannot be used
    safely, when the run was planned.
    """
    return any(
        isinstance(answer, str) or plan.needs_unlocking(answer)
        for answer in _get_cached_volume_plans(name, hosts).values()
    )


def has_volume_with_data(name: str, hosts: Hosts) -> bool:
    """Return whether the named host had a volume that is set up when the run was planned."""
    return any(
        isinstance(answer, list)
        and (
            plan.needs_unlocking(answer)
            or all(it.action is VolumeAction.AUTHENTICATE for it in answer)
        )
        for answer in _get_cached_volume_plans(name, hosts).values()
    )


def has_volume_to_set_up(name: str, hosts: Hosts) -> bool:
    """Return whether the named host had a new or replaced disk when the run was planned."""
    return any(
        isinstance(answer, list) and plan.is_new_volume_setup(answer)
        for answer in _get_cached_volume_plans(name, hosts).values()
    )


def find_volume_deviations(name: str, hosts: Hosts) -> list[str]:
    """Return one line for each volume of the named host that differs from the declaration."""
    findings = []
    for volume, answer in _get_cached_volume_plans(name, hosts).items():
        if isinstance(answer, str):
            findings.append(answer)
        elif answer:
            findings.append(f"volume {volume!r}: {'; '.join(map(str, answer))}")
    if hosts[name].settings.unencrypted:
        return findings
    return [*findings, *find_size_deviations(hosts[name], _get_cached_volumes(hosts[name], name))]


def find_size_deviations(volumes: VolumesHost, looked: ObservedVolumes) -> list[str]:
    """Return a line for each disk that has not its declared size, or that its volume does not
    fill.
    """
    growing = [
        f"volume {name!r} does not fill its disk: run deploys/site.py, which grows it"
        for name in _plan_growth_of_volumes(volumes, looked)
    ]
    return [*_list_size_mismatches(volumes, looked), *growing]


def _list_size_mismatches(volumes: VolumesHost, looked: ObservedVolumes) -> list[str]:
    return [
        line
        for item in volumes.desired_volumes
        for line in growth.list_size_mismatches(item, looked.get_disk(item.name))
    ]


def _list_shared_links(volumes: VolumesHost, looked: ObservedVolumes) -> list[str]:
    """Return a warning for each volume in use whose link may lead elsewhere after a reboot."""
    reason = plan.VolumeRefusalReason.SHARED_LINK
    return [
        str(VolumeRefusal(reason, item, f"now {disk.kernel}, also {', '.join(disk.rivals)}"))
        for item in volumes.desired_volumes
        if (disk := looked.get_disk(item.name)).rivals
    ]


def check_disks_are_large_enough(volumes: VolumesHost) -> None:
    """Stop the run during planning if a volume of the current host cannot get its declared size."""
    looked = _get_cached_volumes(volumes, host.name)
    for item in volumes.desired_volumes:
        if problem := growth.explain_missing_growth(item, looked.get_disk(item.name)):
            raise OperationError(f"{host.name}: {problem}\n    Nothing was changed.")


def _get_cached_volumes(volumes: VolumesHost, name: str) -> ObservedVolumes:
    return require_fact(
        get_cached_or_query(make_volume_state_probe(volumes), name),
        f"the state of the volumes of {name}",
    )


def _get_cached_volume_plans(name: str, hosts: Hosts) -> dict[str, StepsOrRefusal]:
    """Return the actions that get each volume of the named host mounted, or the reason to leave it
    untouched, computed once per run.
    """
    volumes = hosts[name]
    if volumes.settings.unencrypted:
        return {}
    return once_per_run(
        f"volumes of {name}",
        lambda: plan_or_refuse_volumes(volumes, _get_cached_volumes(volumes, name)),
    )


def find_pending_header_writes(volumes: VolumesHost) -> dict[str, VolumeAction]:
    """Return the current host's volumes whose LUKS header this run will write first, with the
    action.

    The action is FORMAT or REPAIR, or LOOK if the host cannot be probed yet. Until then, those
    disks do not show which keys they will have.
    """
    if volumes.settings.unencrypted:
        return {}
    steps = plan_volume_steps_or_abort(
        volumes,
        require_fact(
            get_cached_or_query(make_volume_state_probe(volumes)), "the state of the volumes"
        ),
    )
    return {
        name: action
        for name, volume_steps in steps.items()
        for action in (VolumeAction.LOOK, VolumeAction.REPAIR, VolumeAction.FORMAT)
        if action in {step.action for step in volume_steps}
    }


@operation()
def ensure_volumes_mounted(
    volumes: VolumesHost, set_up: bool = True, predicted: VolumesHost | None = None
) -> Commands:
    """Format, open and mount each declared volume as needed, and update fstab and crypttab.

    A disk is formatted only if it is certainly empty or its wipe was confirmed; see
    `roles.volumes.plan`. Keys are created or unwrapped only at execution, never during planning.

    + set_up: whether new volumes may be set up; otherwise only existing ones are opened
    + predicted: replaces *volumes* during planning, if an earlier step changes the headers
    """
    if predicted and not state.is_executing:
        volumes = predicted
    observed = read_cached_or_recheck(
        make_volume_state_probe(volumes),
        "the state of the volumes",
        lambda seen: (
            any(plan_volume_steps_or_abort(volumes, seen).values())
            or bool(_find_fstab_crypttab_changes(volumes, seen))
        ),
    )
    steps, blocks = (
        plan_volume_steps_or_abort(volumes, observed),
        _find_fstab_crypttab_changes(volumes, observed),
    )
    if should_print_changes():
        mismatches = _list_size_mismatches(volumes, observed)
        for line in (*mismatches, *_list_shared_links(volumes, observed)):
            host.log(line, logger.warning)
    new = [name for name, volume_steps in steps.items() if plan.is_new_volume_setup(volume_steps)]
    if not set_up:
        blocks = {}
        for name in new:
            why = "is to be formatted" if volumes.settings.wipe_confirm else "was never set up"
            host.log(f"volume {name!r} {why}: skipped; run deploys/site.py for it")
            steps[name] = []
    if not any(steps.values()) and not blocks:
        host.noop("volumes are mounted")
        return
    _report_changes(_list_volume_changes(volumes, observed, steps, blocks))
    if should_print_changes():
        _log_planned_changes(volumes, observed, steps, blocks)
    if not state.is_executing:
        for item in volumes.desired_volumes:
            if set_up and item.name in new:  # the root of its new file system
                _predict_path(ManagedDirectory(item.mount, "root", "root", "755"))
        yield StringCommand("true")  # planning only needs to know that something will change
        return
    if set_up and any(map(plan.needs_unlocking, steps.values())):
        raise host_error(_CLOSED)  # a host without python3 could not report this earlier
    if set_up and new and volumes.unit:
        # Otherwise the service would start unchecked at the next boot, on an empty volume.
        for unit in (volumes.unit, *volumes.further_units):
            yield StringCommand(
                f"! systemctl is-enabled --quiet {unit} 2>/dev/null || "
                f"systemctl disable --quiet {unit}"
            )
    interim_blocks = _drop_fstab_lines_of_new_volumes(volumes, observed, steps)
    for path, lines in interim_blocks.items():
        yield _build_fstab_crypttab_command(path, lines)
    for volume in volumes.desired_volumes:
        yield from _build_volume_step_commands(
            volumes, volume, observed.volumes[volume.name], steps[volume.name]
        )
    blocks |= {
        path: lines
        for path, lines in _render_fstab_crypttab_blocks(volumes, observed).items()
        if path in interim_blocks
    }
    for path, lines in blocks.items():
        yield _build_fstab_crypttab_command(path, lines)
    opened = [it.mount for it in volumes.desired_volumes if plan.needs_unlocking(steps[it.name])]
    if opened:
        _warn_of_full_volumes(opened)


def _warn_of_full_volumes(mounts: list[str]) -> None:
    """Report volumes that were closed when the run measured the others."""
    with suppress(HostCallError):  # a warning must not keep the services from starting
        for mount, percent in host_call(measure_disk_usage, mounts).run_on(host).items():
            if percent >= NEARLY_FULL:
                line = (
                    f"{mount} is {percent}% full: see 'Add disk space' in `strongbox help volumes`"
                )
                host.log(line, logger.warning)


def _plan_growth_of_volumes(
    volumes: VolumesHost, looked: ObservedVolumes
) -> dict[str, list[growth.GrowthStep]]:
    """Return the steps of each usable volume that has to grow, by name."""
    if not any(map(growth.may_have_to_grow, looked.volumes.values())):
        return {}
    plans = plan_or_refuse_volumes(volumes, looked)
    return {
        item.name: steps
        for item in volumes.desired_volumes
        if not isinstance(plans[item.name], str)
        and (steps := growth.plan_growth(item, looked.get_disk(item.name)))
    }


@operation()
def ensure_volumes_fill_disks(volumes: VolumesHost) -> Commands:
    """Grow each mounted volume whose disk has been enlarged to its declared size."""
    observed = read_cached_or_recheck(
        make_volume_state_probe(volumes),
        "the state of the volumes",
        lambda seen: bool(_plan_growth_of_volumes(volumes, seen)),
    )
    plans = _plan_growth_of_volumes(volumes, observed)
    if not plans:
        host.noop("no volume has to grow")
        return
    for name, steps in plans.items():
        for step in steps:
            report_change(f"volume {name!r}: {step}")
    if not state.is_executing:
        yield StringCommand("true")  # no key is unwrapped during planning
        return
    for item in volumes.desired_volumes:
        seen, device = observed.get_disk(item.name), item.settings.device
        target = device, item.uuid, item.mapping if item.is_luks else "", seen.size
        for step in plans.get(item.name, ()):
            if step.layer is growth.Layer.MAPPING:
                token = seen.luks.keys.machine_key_token if seen.luks else None
                key = _unwrap_machine_key(volumes, item, token, "cannot grow")
                call = host_call(grow_mapping, *target, key)
            else:
                call = host_call(grow_filesystem, *target, item.mount, item.settings.filesystem)
            yield build_volume_step_command(call, device)


def _list_volume_changes(
    volumes: VolumesHost,
    observed: ObservedVolumes,
    steps: Mapping[str, list[VolumeStep]],
    blocks: Mapping[str, list[str]],
) -> list[Change]:
    changes = []
    for item in volumes.desired_volumes:
        lines = plan.describe_volume_steps(item, steps[item.name], observed.get_disk(item.name))
        for step, line in zip(steps[item.name], lines, strict=True):
            changes.append(
                Change(
                    line,
                    is_destructive=step.destroys_data,
                    is_notable=step.action in (VolumeAction.FORMAT, VolumeAction.LOOK),
                    depends_on_run=step.action is VolumeAction.LOOK,
                )
            )
    return changes + [Change(f"{path}: update the entries of the volumes") for path in blocks]


def _log_planned_changes(
    volumes: VolumesHost,
    looked: ObservedVolumes,
    steps: Mapping[str, list[VolumeStep]],
    blocks: Mapping[str, list[str]],
) -> None:
    for volume in volumes.luks_volumes:
        if any(step.action is VolumeAction.FORMAT for step in steps[volume.volume]):
            with suppress(OperatorError):  # the steps for the keys report a damaged backup
                if header_authentication.list_header_backups(volume, volumes.key_backup_store):
                    host.log(
                        f"{volume.name} gets a new volume key; {OLDER_SNAPSHOTS}", logger.warning
                    )
    if state.config.DIFF:
        for path, lines in blocks.items():
            show_diff(path, looked.blocks.get(path, []), lines)


def _find_fstab_crypttab_changes(
    volumes: VolumesHost, looked: ObservedVolumes
) -> dict[str, list[str]]:
    """Return the desired lines of strongbox's block in fstab and crypttab, for each file where they
    differ.
    """
    lines = _render_fstab_crypttab_blocks(volumes, looked)
    return {path: new for path, new in lines.items() if new != looked.blocks.get(path, [])}


def _render_fstab_crypttab_blocks(
    volumes: VolumesHost, looked: ObservedVolumes
) -> dict[str, list[str]]:
    """Return the desired lines of strongbox's block in fstab and crypttab, by file path."""
    rotational = {
        item.name: looked.get_disk(item.name).rotational for item in volumes.desired_volumes
    }
    return {
        FSTAB: files.render_fstab_lines(volumes),
        CRYPTTAB: files.render_crypttab_lines(volumes, rotational),
    }


def _drop_fstab_lines_of_new_volumes(
    volumes: VolumesHost, looked: ObservedVolumes, steps: Mapping[str, list[VolumeStep]]
) -> dict[str, list[str]]:
    """Return strongbox's fstab and crypttab lines without those of volumes about to be set up, for
    each file that this changes.

    Such lines remain from a replaced disk, and match the new one too. After a reboot during the
    setup, they would open and mount a volume that may still be formatted again.
    """
    new_sources = {
        source
        for item in volumes.desired_volumes
        if item.is_luks and plan.is_new_volume_setup(steps[item.name])
        for source in (item.mapping, f"/dev/mapper/{item.mapping}")
    }
    filtered = {
        path: [line for line in lines if line.split(" ")[0] not in new_sources]
        for path, lines in looked.blocks.items()
    }
    return {path: lines for path, lines in filtered.items() if lines != looked.blocks[path]}


def _build_volume_step_commands(
    volumes: VolumesHost, item: DesiredVolume, seen: ObservedDisk, steps: list[VolumeStep]
) -> Commands:
    key: bytes | None = None  # of a volume that is formatted in this run
    device, uuid, mapping = item.settings.device, item.uuid, item.mapping
    kind, new_label = item.settings.filesystem, plan.make_unfinished_volume_label(item.name)
    call: HostCall[None]
    for step in steps:
        match step.action:
            case VolumeAction.REPAIR:
                call = host_call(repair_luks_header_copy, device, uuid)
            case VolumeAction.PIN:
                volume = next(keys for keys in volumes.luks_volumes if keys.volume == item.name)
                yield make_key_action_command(volume, volumes, KeyExecutor.fetch_and_pin_header)
                continue
            case VolumeAction.CLOSE:
                call = host_call(close_half_provisioned_volume, device, uuid, new_label, mapping)
            case VolumeAction.FORMAT:
                key, token = _generate_machine_key(volumes, item)
                if uuid not in seen.header.pins:
                    _keep_former_key_backups(volumes, item)
                request = FormatRequest(
                    _WHY[step.why], device, uuid, new_label, mapping, seen.serial,
                    min_bytes=round(item.settings.min_gib * plan.GIB),
                    max_bytes=round(item.settings.max_gib * plan.GIB),
                )  # fmt: skip
                call = host_call(format_luks_volume, request, key, token.to_json())
            case VolumeAction.AUTHENTICATE:
                key = _unwrap_machine_key(volumes, item, step.token, "cannot be authenticated")
                call = host_call(open_luks_volume, device, uuid, mapping, [], key)
            case VolumeAction.OPEN:
                key = key or _unwrap_machine_key(volumes, item, step.token)
                flags = plan.choose_dm_crypt_flags(item.settings, seen.rotational)
                options = [OPEN_OPTIONS[flag] for flag in flags]
                call = host_call(open_luks_volume, device, uuid, mapping, options, key)
            case VolumeAction.MAKE_FILESYSTEM if item.is_luks:
                call = host_call(
                    make_filesystem_on_luks, device, uuid, new_label, mapping, kind, key or b""
                )
            case VolumeAction.MAKE_FILESYSTEM:
                call = host_call(make_filesystem_on_ebs, device, uuid, kind)
            case VolumeAction.MOUNT | VolumeAction.REMOUNT:
                source = f"/dev/mapper/{mapping}" if item.is_luks else device
                call = host_call(mount_volume, item.name, source, item.mount, kind, uuid)
            case VolumeAction.FINISH:
                label = item.luks_label
                call = host_call(label_volume_as_provisioned, device, uuid, label, mapping, kind)
            case _:
                continue
        yield build_volume_step_command(call, device)


def _keep_former_key_backups(volumes: VolumesHost, item: DesiredVolume) -> None:
    """Keep the key backups that a new disk's will replace. On a host that never had the volume,
    nobody has confirmed that its former disk is given up.
    """
    try:
        context = volumes.make_machine_key_wrap_context(item.name)
        paths = volumes.key_backup_store.copy_backups_aside(context)
    except OperatorError as error:
        raise host_error(f"volume {item.name!r} was not formatted: {error}") from None
    if paths:
        host.log(
            f"volume {item.name!r} had another disk, whose key backups are kept as .unused-* in "
            f"{paths[0].parent}: delete them once that disk and its snapshots are gone",
            logger.warning,
        )


def _generate_machine_key(volumes: VolumesHost, item: DesiredVolume) -> tuple[bytes, Token]:
    try:
        key, wrapped = volumes.custody().new_key(volumes.make_machine_key_wrap_context(item.name))
    except CustodyError as error:
        raise host_error(
            f"volume {item.name!r}: its machine key could not be created: {error}"
        ) from None
    return key, Token(0, 1, wrapped)


def _unwrap_machine_key(
    volumes: VolumesHost, item: DesiredVolume, token: Token | None, outcome: str = "stays closed"
) -> bytes:
    assert token is not None and token.wrapped is not None
    try:
        return volumes.custody().unwrap(
            token.wrapped, volumes.make_machine_key_wrap_context(item.name)
        )
    except CustodyError as error:
        raise host_error(f"volume {item.name!r} {outcome}: {error}") from None


def _build_fstab_crypttab_command(path: str, lines: list[str]) -> StringCommand:
    return build_volume_step_command(host_call(replace_managed_block, path, lines), path)
