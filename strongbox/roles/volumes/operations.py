"""pyinfra operations that format, open and mount volumes. Start at `ensure_volumes_mounted`.

`plan` decides each volume's steps, and so when a disk is formatted. `step_commands` turns the
steps into calls of `host.volume_setup`, which inspects the disk again before it changes it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import report_change, report_changes, should_print_changes, show_diff
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, read_cached_or_recheck, require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, query_fresh_before_change
from strongbox.engine.file_operations import _predict_path
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.host_calls import host_call
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import is_urgent_run
from strongbox.operator_io.change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes import files, growth, plan
from strongbox.roles.volumes.facts import make_volumes_probe
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.host.block_device import CRYPTTAB, FSTAB, ObservedDisk, ObservedVolumes
from strongbox.roles.volumes.host.online_growth import grow_filesystem, grow_mapping
from strongbox.roles.volumes.host.volume_setup import is_substituted, replace_managed_block
from strongbox.roles.volumes.keys import header_authentication
from strongbox.roles.volumes.keys.header_pin_update import _describe_discarded_keys
from strongbox.roles.volumes.plan import (
    DesiredVolume,
    VolumeAction,
    VolumeRefusal,
    VolumeStep,
    VolumeStepReason,
)
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from strongbox.roles.volumes.scripts import build_volume_step_command
from strongbox.roles.volumes.step_commands import build_step_commands, unwrap_machine_key
from strongbox.services.host.service_state import NEARLY_FULL, measure_disk_usage

#: The steps for a volume, or the message that refuses it.
StepsOrRefusal = list[VolumeStep] | str

#: For a change after which the key backups have another volume key.
OLDER_SNAPSHOTS = (
    "its older snapshots then open only with their own LUKS header: they become unreadable without "
    "the age identity or wrapping key of their time (see `strongbox help backup`)"
)

_CLOSED = (
    "existing volumes are closed, so their data cannot be read: run `strongbox run unlock` first"
)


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
    disks = {item.name: looked.get_disk(item.name) for item in volumes.desired_volumes}
    plans = plan.plan_host_volumes(
        volumes.desired_volumes,
        _drop_outdated_pins(volumes, disks),
        volumes.volumes_by_uuid,
        verified_ebs=looked.verified_ebs,
        confirmed=volumes.settings.wipe_confirm,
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


def _drop_outdated_pins(
    volumes: VolumesHost, disks: Mapping[str, ObservedDisk]
) -> dict[str, ObservedDisk]:
    """Return the disks, without the pins of those that look substituted only as the pin is old.

    Header authentication then decides about these disks, and no confirmation wipes them.
    """
    result = dict(disks)
    for volume in volumes.luks_volumes:
        disk = disks[volume.volume]
        if is_substituted(disk, volume.uuid) and _is_pin_outdated(volumes, volume, disk):
            result[volume.volume] = replace(disk, header=replace(disk.header, pins={}))
    return result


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
        repairs = sum(step.action is VolumeAction.REPAIR for step in steps)
        pin_step = VolumeStep(VolumeAction.PIN, VolumeStepReason.UNPINNED)
        return [*steps[:repairs], pin_step, *steps[repairs:]]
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
    plans_by_host = once_per_run(
        "volumes", lambda: {name: _get_cached_volume_plans(name, hosts) for name in sorted(hosts)}
    )
    refused = [
        f"{name}: {volume_plan}"
        for name, by_volume in plans_by_host.items()
        for volume_plan in by_volume.values()
        if isinstance(volume_plan, str)
    ]
    if refused:
        raise OperationError("\n    ".join([*refused, "Nothing was changed."]))
    locked = [name for name in sorted(hosts) if had_locked_volume_at_planning(name, hosts)]
    if locked:
        advice = _CLOSED
        if confirmed := hosts[locked[0]].settings.wipe_confirm:  # or unlock refuses that disk
            option = plan.format_wipe_option(confirmed)
            advice = advice.replace("strongbox run unlock", f"strongbox run unlock {option}")
        raise OperationError(f"{', '.join(locked)}: {advice}")


def had_locked_volume_at_planning(name: str, hosts: Hosts) -> bool:
    """Return whether the named host had an existing but locked volume, or one that cannot be used
    safely, when the run was planned.
    """
    return any(
        isinstance(volume_plan, str) or plan.needs_unlocking(volume_plan)
        for volume_plan in _get_cached_volume_plans(name, hosts).values()
    )


def has_volume_with_data(name: str, hosts: Hosts) -> bool:
    """Return whether the named host had a volume that is set up when the run was planned."""
    return any(
        isinstance(volume_plan, list) and plan.is_existing_volume(volume_plan)
        for volume_plan in _get_cached_volume_plans(name, hosts).values()
    )


def has_volume_to_set_up(name: str, hosts: Hosts) -> bool:
    """Return whether the named host had a new or replaced disk when the run was planned."""
    return any(
        isinstance(volume_plan, list) and plan.is_new_volume_setup(volume_plan)
        for volume_plan in _get_cached_volume_plans(name, hosts).values()
    )


def is_new_host_of_known_volumes(hosts: Hosts) -> bool:
    """Return whether the current host knows none of its volumes, although the folder knows one."""
    volumes = hosts[host.name]
    observed = _get_cached_volumes(volumes, host.name)
    disks = [observed.get_disk(volume.volume) for volume in volumes.luks_volumes]
    if has_volume_with_data(host.name, hosts) or any(disk.header.pins for disk in disks):
        return False
    with suppress(OperatorError):  # the steps for the keys report a damaged backup
        return any(
            header_authentication.list_header_backups(volume, volumes.key_backup_store)
            for volume in volumes.luks_volumes
        )
    return False


def find_volume_deviations(name: str, hosts: Hosts) -> list[str]:
    """Return one line for each volume of the named host that differs from the declaration."""
    findings = []
    for volume, volume_plan in _get_cached_volume_plans(name, hosts).items():
        if isinstance(volume_plan, str):
            findings.append(volume_plan)
        elif volume_plan:
            findings.append(f"volume {volume!r}: {'; '.join(map(str, volume_plan))}")
    if hosts[name].settings.unencrypted:
        return findings
    return [*findings, *find_size_deviations(hosts[name], _get_cached_volumes(hosts[name], name))]


def find_size_deviations(volumes: VolumesHost, looked: ObservedVolumes) -> list[str]:
    """Return a line for each disk that has not its declared size, or that its volume does not
    fill.
    """
    growing = [
        f"volume {name!r} does not fill its disk: run `strongbox run site`, which grows it"
        for name in _plan_growth_of_volumes(volumes, looked)
    ]
    return [*_list_size_mismatches(volumes, looked), *growing]


def _list_size_mismatches(volumes: VolumesHost, observed: ObservedVolumes) -> list[str]:
    return [
        line
        for item in volumes.desired_volumes
        for line in growth.list_size_mismatches(item, observed.get_disk(item.name))
    ]


def _list_shared_links(volumes: VolumesHost, observed: ObservedVolumes) -> list[str]:
    """Return a warning for each volume in use whose link may lead elsewhere after a reboot."""
    warnings = []
    for volume in volumes.desired_volumes:
        disk = observed.get_disk(volume.name)
        if disk.rivals:
            detail = f"now {disk.kernel}, also {', '.join(disk.rivals)}"
            warnings.append(str(VolumeRefusal(VolumeRefusalReason.SHARED_LINK, volume, detail)))
    return warnings


def check_disks_are_large_enough(volumes: VolumesHost) -> None:
    """Stop the run during planning if a volume of the current host cannot get its declared size."""
    observed = _get_cached_volumes(volumes, host.name)
    for item in volumes.desired_volumes:
        if problem := growth.explain_missing_growth(item, observed.get_disk(item.name)):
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
    """Return the current host's volumes whose LUKS header this run will write or pin first, with
    the action.

    The action is FORMAT, REPAIR or PIN, or LOOK if the host cannot be probed yet. Until then, those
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
    # If a volume has several of these actions, the last one counts.
    actions = (VolumeAction.PIN, VolumeAction.LOOK, VolumeAction.REPAIR, VolumeAction.FORMAT)
    return {
        name: action
        for name, volume_steps in steps.items()
        for action in actions
        if action in {step.action for step in volume_steps}
    }


@dataclass(frozen=True)
class _MountPlan:
    """What `ensure_volumes_mounted` has decided to do on one host.

    :param steps: each volume's steps, by its name.
    :param blocks: strongbox's new lines in fstab and crypttab, for each file that needs a change.
    """

    volumes: VolumesHost
    observed: ObservedVolumes
    steps: Mapping[str, list[VolumeStep]]
    blocks: Mapping[str, list[str]]

    @property
    def is_empty(self) -> bool:
        return not any(self.steps.values()) and not self.blocks

    @property
    def new_volumes(self) -> list[DesiredVolume]:
        """The volumes that are set up: formatted, or finished after an interruption."""
        declared = self.volumes.desired_volumes
        return [volume for volume in declared if plan.is_new_volume_setup(self.steps[volume.name])]

    @property
    def closed_volumes(self) -> list[DesiredVolume]:
        """The existing volumes that are opened or mounted."""
        declared = self.volumes.desired_volumes
        return [volume for volume in declared if plan.needs_unlocking(self.steps[volume.name])]


@operation()
def ensure_volumes_mounted(
    volumes: VolumesHost, set_up: bool = True, predicted: VolumesHost | None = None
) -> Commands:
    """Format, open and mount each declared volume as needed, and update fstab and crypttab.

    A disk is formatted only if it counts as empty, its first formatting was interrupted, or its
    wipe was confirmed; see `roles.volumes.plan`. pyinfra calls this twice: to show the plan, and to
    execute it. Keys are created or unwrapped only at execution.

    + set_up: whether new volumes may be set up; otherwise only existing ones are opened
    + predicted: replaces *volumes* during planning, if an earlier step changes the headers
    """
    will_headers_change = predicted is not None and not state.is_executing
    if predicted and will_headers_change:
        volumes = predicted

    # 1. Decide. If any volume is refused, the run stops here.
    observed = _observe_before_mounting(volumes)
    mount_plan = _plan_mounting(volumes, observed)
    _warn_of_sizes_and_links(volumes, observed)
    if not set_up:
        mount_plan = _skip_new_volumes(mount_plan)
    if mount_plan.is_empty:
        host.noop("volumes are mounted")
        return

    # 2. Report.
    report_changes(_list_volume_changes(mount_plan, will_headers_change))
    _log_planned_changes(mount_plan)
    if not state.is_executing:
        _predict_new_mount_points(mount_plan)
        yield StringCommand("true")  # planning only needs to know that something will change
        return

    # 3. Execute.
    if set_up and mount_plan.closed_volumes:
        raise host_error(_CLOSED)  # a host without python3 could not report this earlier
    yield from _execute_mount_plan(mount_plan)


def _observe_before_mounting(volumes: VolumesHost) -> ObservedVolumes:
    """Return the state of the volumes. It comes from the cache only if that calls for no change."""
    return read_cached_or_recheck(
        make_volume_state_probe(volumes),
        "the state of the volumes",
        lambda cached: not _plan_mounting(volumes, cached).is_empty,
    )


def _plan_mounting(volumes: VolumesHost, observed: ObservedVolumes) -> _MountPlan:
    return _MountPlan(
        volumes,
        observed,
        steps=plan_volume_steps_or_abort(volumes, observed),
        blocks=_find_fstab_crypttab_changes(volumes, observed),
    )


def _warn_of_sizes_and_links(volumes: VolumesHost, observed: ObservedVolumes) -> None:
    if not should_print_changes():
        return
    for line in (*_list_size_mismatches(volumes, observed), *_list_shared_links(volumes, observed)):
        host.log(line, logger.warning)


def _skip_new_volumes(mount_plan: _MountPlan) -> _MountPlan:
    """Return a plan that formats nothing, and leaves fstab and crypttab as they are. Log each
    volume that it leaves out.
    """
    has_confirmation = bool(mount_plan.volumes.settings.wipe_confirm)
    why = "is to be formatted" if has_confirmation else "was never set up"
    steps = dict(mount_plan.steps)
    for volume in mount_plan.new_volumes:
        host.log(f"volume {volume.name!r} {why}: skipped; run `strongbox run site` for it")
        steps[volume.name] = []
    return replace(mount_plan, steps=steps, blocks={})


def _list_volume_changes(mount_plan: _MountPlan, will_headers_change: bool) -> list[Change]:
    # Whether a header needs a pin cannot be known before that header is on the disk.
    uncertain = [VolumeAction.LOOK]
    if will_headers_change:
        uncertain.append(VolumeAction.PIN)
    changes = []
    for volume in mount_plan.volumes.desired_volumes:
        steps = mount_plan.steps[volume.name]
        lines = plan.describe_volume_steps(volume, steps, mount_plan.observed.get_disk(volume.name))
        for step, line in zip(steps, lines, strict=True):
            changes.append(
                Change(
                    line,
                    is_destructive=step.destroys_data,
                    is_notable=step.action in (VolumeAction.FORMAT, VolumeAction.LOOK),
                    depends_on_run=step.action in uncertain,
                    approved_by=("volumes_wipe_confirm",),
                )
            )
            if step.action is VolumeAction.PIN and not will_headers_change:
                changes += _list_keys_discarded_by_pin(mount_plan, volume.name)
    for path in mount_plan.blocks:
        changes.append(Change(f"{path}: update the entries of the volumes"))
    return changes


def _list_keys_discarded_by_pin(mount_plan: _MountPlan, name: str) -> list[Change]:
    volumes = mount_plan.volumes
    volume = next(item for item in volumes.luks_volumes if item.volume == name)
    header = mount_plan.observed.get_disk(name).header
    assessed = header_authentication.assess_header_trust(volume, header, volumes.key_backup_store)
    lines = _describe_discarded_keys(assessed.adoption) if assessed.adoption else []
    return [Change(f"volume {name!r}: {line}") for line in lines]


def _log_planned_changes(mount_plan: _MountPlan) -> None:
    """Warn of each volume key that formatting replaces, and show the diffs of fstab and
    crypttab.
    """
    if not should_print_changes():
        return
    volumes = mount_plan.volumes
    for volume in volumes.luks_volumes:
        if any(step.action is VolumeAction.FORMAT for step in mount_plan.steps[volume.volume]):
            with suppress(OperatorError):  # the steps for the keys report a damaged backup
                if header_authentication.list_header_backups(volume, volumes.key_backup_store):
                    host.log(
                        f"{volume.name} gets a new volume key; {OLDER_SNAPSHOTS}", logger.warning
                    )
    if state.config.DIFF:
        for path, lines in mount_plan.blocks.items():
            show_diff(path, mount_plan.observed.blocks.get(path, []), lines)


def _predict_new_mount_points(mount_plan: _MountPlan) -> None:
    """Let later operations plan with the root directory of each new file system."""
    for volume in mount_plan.new_volumes:
        _predict_path(ManagedDirectory(volume.mount, "root", "root", "755"))


def _execute_mount_plan(mount_plan: _MountPlan) -> Commands:
    """Yield the commands of a plan. Each has run before the next is built."""
    volumes, observed = mount_plan.volumes, mount_plan.observed
    if mount_plan.new_volumes:
        yield from _disable_services(volumes)

    interim_blocks = _drop_fstab_lines_of_new_volumes(mount_plan)
    yield from _write_fstab_crypttab_blocks(interim_blocks)

    for volume in volumes.desired_volumes:
        disk = observed.volumes[volume.name]
        yield from build_step_commands(volumes, volume, disk, mount_plan.steps[volume.name])

    final_blocks = dict(mount_plan.blocks)
    for path, lines in _render_fstab_crypttab_blocks(volumes, observed).items():
        if path in interim_blocks:  # put back the lines that were dropped
            final_blocks[path] = lines
    yield from _write_fstab_crypttab_blocks(final_blocks)

    if mount_plan.closed_volumes:
        _warn_of_full_volumes([volume.mount for volume in mount_plan.closed_volumes])


def _disable_services(volumes: VolumesHost) -> Commands:
    """Keep the host's services from starting unchecked at the next boot, on an empty volume."""
    if not volumes.unit:
        return
    for unit in (volumes.unit, *volumes.other_units):
        yield StringCommand(
            f"! systemctl is-enabled --quiet {unit} 2>/dev/null || systemctl disable --quiet {unit}"
        )


def _warn_of_full_volumes(mounts: list[str]) -> None:
    """Report volumes that were closed when the run measured the others."""
    with suppress(HostCallError):  # a warning must not keep the services from starting
        for mount, percent in host_call(measure_disk_usage, mounts).run_on(host).items():
            if percent >= NEARLY_FULL:
                line = (
                    f"{mount} is {percent}% full: see 'Add disk space' in `strongbox help volumes`"
                )
                host.log(line, logger.warning)


def _find_fstab_crypttab_changes(
    volumes: VolumesHost, observed: ObservedVolumes
) -> dict[str, list[str]]:
    """Return the desired lines of strongbox's block in fstab and crypttab, for each file where they
    differ.
    """
    lines = _render_fstab_crypttab_blocks(volumes, observed)
    return {path: new for path, new in lines.items() if new != observed.blocks.get(path, [])}


def _render_fstab_crypttab_blocks(
    volumes: VolumesHost, observed: ObservedVolumes
) -> dict[str, list[str]]:
    """Return the desired lines of strongbox's block in fstab and crypttab, by file path."""
    rotational = {
        item.name: observed.get_disk(item.name).rotational for item in volumes.desired_volumes
    }
    return {
        FSTAB: files.render_fstab_lines(volumes),
        CRYPTTAB: files.render_crypttab_lines(volumes, rotational),
    }


def _drop_fstab_lines_of_new_volumes(mount_plan: _MountPlan) -> dict[str, list[str]]:
    """Return strongbox's fstab and crypttab lines without those of volumes about to be set up, for
    each file that this changes.

    Such lines remain from a replaced disk, and match the new one too. After a reboot during the
    setup, they would open and mount a volume that may still be formatted again.
    """
    new_luks_volumes = [volume for volume in mount_plan.new_volumes if volume.is_luks]
    return _drop_luks_lines(mount_plan.observed.blocks, new_luks_volumes)


def _drop_luks_lines(
    blocks: Mapping[str, list[str]], volumes: Sequence[DesiredVolume]
) -> dict[str, list[str]]:
    """Return the blocks that name these volumes' mappings, without those lines."""
    mappings = {volume.mapping for volume in volumes}
    sources = mappings | {f"/dev/mapper/{mapping}" for mapping in mappings}
    changed_blocks = {}
    for path, lines in blocks.items():
        kept = [line for line in lines if line.split(" ")[0] not in sources]
        if kept != lines:
            changed_blocks[path] = kept
    return changed_blocks


def _write_fstab_crypttab_blocks(blocks: Mapping[str, list[str]]) -> Commands:
    for path, lines in blocks.items():
        yield build_volume_step_command(host_call(replace_managed_block, path, lines), path)


def _plan_growth_of_volumes(
    volumes: VolumesHost, observed: ObservedVolumes
) -> dict[str, list[growth.GrowthStep]]:
    """Return the steps of each usable volume that has to grow, by name."""
    if not any(map(growth.may_have_to_grow, observed.volumes.values())):
        return {}
    mount_plans = plan_or_refuse_volumes(volumes, observed)
    growth_plans = {}
    for volume in volumes.desired_volumes:
        is_refused = isinstance(mount_plans[volume.name], str)
        if is_refused:
            continue
        if steps := growth.plan_growth(volume, observed.get_disk(volume.name)):
            growth_plans[volume.name] = steps
    return growth_plans


@operation()
def ensure_volumes_fill_disks(volumes: VolumesHost) -> Commands:
    """Grow each mounted volume whose disk has been enlarged to its declared size."""
    observed = read_cached_or_recheck(
        make_volume_state_probe(volumes),
        "the state of the volumes",
        lambda cached: bool(_plan_growth_of_volumes(volumes, cached)),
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
    for volume in volumes.desired_volumes:
        disk, device = observed.get_disk(volume.name), volume.settings.device
        mapping = volume.mapping if volume.is_luks else ""
        target = (device, volume.uuid, mapping, disk.size)
        for step in plans.get(volume.name, ()):
            if step.layer is growth.Layer.MAPPING:
                token = disk.luks.keys.machine_key_token if disk.luks else None
                key = unwrap_machine_key(volumes, volume, token, outcome="cannot grow")
                call = host_call(grow_mapping, *target, key)
            else:
                call = host_call(grow_filesystem, *target, volume.mount, volume.settings.filesystem)
            yield build_volume_step_command(call, device)
