"""Turns one volume's planned steps into calls of `host.volume_setup`, with the keys that they need.

Nothing is decided here: `plan` has chosen the steps. Use this only at execution, as it creates and
unwraps keys.
"""

from __future__ import annotations

from pyinfra import host, logger

from strongbox.custody.protocol import CustodyError
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes import plan
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedDisk
from strongbox.roles.volumes.host.volume_setup import (
    OPEN_OPTIONS,
    FormatRequest,
    close_half_provisioned_volume,
    format_luks_volume,
    label_volume_as_provisioned,
    make_filesystem_on_ebs,
    make_filesystem_on_luks,
    mount_volume,
    open_luks_volume,
    repair_luks_header_copy,
)
from strongbox.roles.volumes.keys.script_runner import make_key_action_command
from strongbox.roles.volumes.keys.step_executor import KeyExecutor
from strongbox.roles.volumes.plan import DesiredVolume, VolumeAction, VolumeStep, VolumeStepReason
from strongbox.roles.volumes.scripts import build_volume_step_command
from strongbox.roles.volumes.token import Token

RECOVERY_KEY_ADVICE = (
    "A printed recovery key opens a volume too: see 'Open a volume with the recovery key' in "
    "`strongbox help volume-keys`"
)
_STAYS_CLOSED = "stays closed"
#: The only reasons to format a disk, as `FormatRequest.why` names them. The host checks each again.
_FORMAT_REASONS = {
    VolumeStepReason.EMPTY: "empty",
    VolumeStepReason.INTERRUPTED: "interrupted",
    VolumeStepReason.WIPE_CONFIRMED: "wipe",
}


def build_step_commands(
    volumes: VolumesHost, volume: DesiredVolume, disk: ObservedDisk, steps: list[VolumeStep]
) -> Commands:
    """Yield one command for each of a volume's steps."""
    device, filesystem = volume.settings.device, volume.settings.filesystem
    uuid, mapping = volume.uuid, volume.mapping
    unfinished_label = plan.make_unfinished_volume_label(volume.name)
    key = b""  # the machine key, once a step has created or unwrapped it
    call: HostCall[None]
    for step in steps:
        match step.action:
            case VolumeAction.REPAIR:
                call = host_call(repair_luks_header_copy, device, uuid)
            case VolumeAction.PIN:
                luks = next(item for item in volumes.luks_volumes if item.volume == volume.name)
                yield make_key_action_command(luks, volumes, KeyExecutor.fetch_and_pin_header)
                continue
            case VolumeAction.CLOSE:
                call = host_call(
                    close_half_provisioned_volume, device, uuid, unfinished_label, mapping
                )
            case VolumeAction.FORMAT:
                key, token = _generate_machine_key(volumes, volume)
                if uuid not in disk.header.pins:
                    _keep_former_key_backups(volumes, volume)
                request = _make_format_request(volume, disk, step.why)
                call = host_call(format_luks_volume, request, key, token.to_json())
            case VolumeAction.AUTHENTICATE:
                key = unwrap_machine_key(
                    volumes, volume, step.token, outcome="cannot be authenticated"
                )
                call = host_call(open_luks_volume, device, uuid, mapping, [], key)
            case VolumeAction.OPEN:
                key = key or unwrap_machine_key(volumes, volume, step.token, outcome=_STAYS_CLOSED)
                flags = plan.choose_dm_crypt_flags(volume.settings, disk.rotational)
                options = [OPEN_OPTIONS[flag] for flag in flags]
                call = host_call(open_luks_volume, device, uuid, mapping, options, key)
            case VolumeAction.MAKE_FILESYSTEM if volume.is_luks:
                call = host_call(
                    make_filesystem_on_luks,
                    device,
                    uuid,
                    unfinished_label,
                    mapping,
                    filesystem,
                    key,
                )
            case VolumeAction.MAKE_FILESYSTEM:
                call = host_call(make_filesystem_on_ebs, device, uuid, filesystem)
            case VolumeAction.MOUNT | VolumeAction.REMOUNT:
                source = f"/dev/mapper/{mapping}" if volume.is_luks else device
                call = host_call(mount_volume, volume.name, source, volume.mount, filesystem, uuid)
            case VolumeAction.FINISH:
                label = volume.luks_label
                call = host_call(
                    label_volume_as_provisioned, device, uuid, label, mapping, filesystem
                )
            case _:
                continue
        yield build_volume_step_command(call, device)


def _make_format_request(
    volume: DesiredVolume, disk: ObservedDisk, why: VolumeStepReason
) -> FormatRequest:
    return FormatRequest(
        why=_FORMAT_REASONS[why],
        device=volume.settings.device,
        uuid=volume.uuid,
        label=plan.make_unfinished_volume_label(volume.name),
        mapping=volume.mapping,
        serial=disk.serial,
        min_bytes=round(volume.settings.min_gib * plan.GIB),
        max_bytes=round(volume.settings.max_gib * plan.GIB),
    )


def _keep_former_key_backups(volumes: VolumesHost, volume: DesiredVolume) -> None:
    """Keep the key backups that a new disk's will replace. On a host that never had the volume,
    nobody has confirmed that its former disk is given up.
    """
    try:
        context = volumes.make_machine_key_wrap_context(volume.name)
        paths = volumes.key_backup_store.copy_backups_aside(context)
    except OperatorError as error:
        raise host_error(f"volume {volume.name!r} was not formatted: {error}") from None
    if paths:
        host.log(
            f"volume {volume.name!r} had another disk, whose key backups are kept as .unused-* in "
            f"{paths[0].parent}: delete them once that disk and its snapshots are gone",
            logger.warning,
        )


def _generate_machine_key(volumes: VolumesHost, volume: DesiredVolume) -> tuple[bytes, Token]:
    try:
        key, wrapped = volumes.custody().new_key(volumes.make_machine_key_wrap_context(volume.name))
    except CustodyError as error:
        raise host_error(
            f"volume {volume.name!r}: its machine key could not be created: {error}"
        ) from None
    return key, Token(slot=0, epoch=1, wrapped=wrapped)


def unwrap_machine_key(
    volumes: VolumesHost, volume: DesiredVolume, token: Token | None, outcome: str
) -> bytes:
    """Return the machine key that a LUKS token holds in wrapped form.

    :param outcome: what an error says of the volume, such as ``stays closed``.
    """
    assert token is not None and token.wrapped is not None
    try:
        return volumes.custody().unwrap(
            token.wrapped, volumes.make_machine_key_wrap_context(volume.name)
        )
    except CustodyError as error:
        advice = f". {RECOVERY_KEY_ADVICE}" if outcome == _STAYS_CLOSED else ""
        raise host_error(f"volume {volume.name!r} {outcome}: {error}{advice}") from None
