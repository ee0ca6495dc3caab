"""Deploy steps that complete, rotate, test, restore or erase the keys of existing LUKS volumes."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.compliance import cryptoperiods
from strongbox.compliance.crypto_assets import KeyKind
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.run_options import require_all_hosts, require_on_command_line
from strongbox.roles.volumes.boot.deploy import remove_boot_unlock
from strongbox.roles.volumes.crypto_assets import find_keys_due_for_rotation
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.keys import crypto_erase, plan, rotation_requests
from strongbox.roles.volumes.keys.after_erasure import remove_boot_entries, store_erasure_record
from strongbox.roles.volumes.keys.operations import (
    drill_volume_recovery,
    erase_luks_volume,
    get_keyslots_confirmed_for_removal,
    observe_luks_headers,
    plan_volume_keys,
    reconcile_volume_keys,
    record_rotation_requests,
    reencrypt_luks_volume,
    restore_luks_header,
)
from strongbox.roles.volumes.keys.reencrypt import is_reencryption_in_progress
from strongbox.roles.volumes.keys.step_executor import KEY_STEP_ERRORS
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.plan import VolumeAction
from strongbox.roles.volumes.token import Purpose

Hosts = Mapping[str, VolumesHost]
# By the value of volumes_rotate.
_ROTATED = {
    "machine": frozenset({Purpose.VOLUME}),
    "recovery": frozenset({Purpose.RECOVERY}),
    "all": frozenset(Purpose),
}
# The values of volumes_rotate for scheduled runs. The others replace recovery keys that are not
# due, which makes their printed copies useless, so they count only on the command line.
_SCHEDULED = ("machine", "due")


def ensure_recovery_keys_and_backups(keys: VolumesHost, set_up: Mapping[str, VolumeAction]) -> None:
    """Give each LUKS volume of the host a recovery key, a backup of that key and a header backup,
    where missing.

    Call this once the volumes are open.

    :param set_up: by volume name, what this run does to the LUKS header beforehand, as
        `find_pending_header_writes` returns it.
    """
    # pyinfra makes one step of each host's first volume, and so on, so the name cannot say which.
    for volume in keys.luks_volumes:
        reconcile_volume_keys(
            name="Keys: complete a volume's keys and key backups",
            volume=volume,
            keys=keys,
            set_up=set_up.get(volume.volume),
        )


def rotate_keyslot_keys(hosts: Hosts) -> None:
    """Rotate the keyslot keys of all volumes, one host at a time, while services run. Call this on
    every host.
    """
    this_host = hosts[host.name]
    headers = _read_all_luks_headers(hosts)
    once_per_run(f"keys: table of {[*hosts]}", lambda: _print_rotation_plan(hosts, headers))
    selected = {
        volume: _select_keys_to_rotate(volume, headers[volume], this_host)
        for volume in this_host.luks_volumes
    }
    if requests := rotation_requests.plan_rotation_requests(selected, headers):
        record_rotation_requests(name="Keys: record which keys are to be rotated", epochs=requests)
    for name in host.loop(sorted(hosts)):  # type: ignore[no-untyped-call]
        if host.name == name:
            for volume in this_host.luks_volumes:
                reconcile_volume_keys(
                    name=f"Keys: rotate the keys of {volume.name}",
                    volume=volume,
                    keys=this_host,
                    rotate=selected[volume],
                    is_routine=this_host.settings.rotate in _SCHEDULED,
                )
        barrier(name=f"wait for all hosts: keys of {name} are rotated", label=f"keys of {name}")


def _select_keys_to_rotate(
    volume: LuksVolume, header: LuksHeader, keys: VolumesHost
) -> frozenset[Purpose]:
    if keys.settings.rotate != "due":
        return _ROTATED[keys.settings.rotate]
    if not keys.cryptoperiods.days.keys() & {KeyKind.MACHINE, KeyKind.RECOVERY}:
        raise OperationError(
            f"volumes_rotate=due: {cryptoperiods.SETTING} has neither 'machine' nor 'recovery', so "
            "no key can be due: set it in group_data (see `strongbox help key-inventory`)"
        )
    return find_keys_due_for_rotation(
        volume, header, keys.cryptoperiods, once_per_run("today", cryptoperiods.today_utc)
    )


def reencrypt_confirmed_volume(hosts: Hosts) -> None:
    """Re-encrypt the volume in ``volumes_reencrypt_confirm`` with a new volume key, online. Call
    this on every host.
    """
    this_host = hosts[host.name]
    volume = _find_volume_by_name(hosts, this_host.settings.reencrypt_confirm, "reencrypt_confirm")
    headers = _read_all_luks_headers(hosts)
    in_progress = [
        item.name
        for item in headers
        if item != volume and is_reencryption_in_progress(headers[item])
    ]
    if in_progress:
        raise OperationError(
            f"{', '.join(in_progress)} is being re-encrypted: finish that first, with `strongbox "
            f"run reencrypt-volumes --volumes-reencrypt-confirm {in_progress[0]}`"
        )
    if volume in this_host.luks_volumes:
        reencrypt_luks_volume(name=f"Keys: re-encrypt {volume.name}", volume=volume, keys=this_host)


def restore_selected_luks_header(hosts: Hosts) -> None:
    """Restore the LUKS header of the volume in ``volumes_restore``. Call this on every host."""
    this_host = hosts[host.name]
    volume = _find_volume_by_name(hosts, this_host.settings.restore, "restore")
    require_on_command_line("volumes_restore")
    if volume in this_host.luks_volumes:
        restore_luks_header(
            name=f"Keys: restore header of {volume.name}", volume=volume, keys=this_host
        )


def run_key_recovery_drills(hosts: Hosts) -> None:
    """Test that this operator can use the keys and header backup of each volume. Call this on every
    host.
    """
    for volume in hosts[host.name].luks_volumes:
        drill_volume_recovery(
            name="Keys: test a volume's keys", volume=volume, keys=hosts[host.name]
        )


def erase_volume(hosts: Hosts, revoked: Collection[str]) -> None:
    """Irreversibly crypto-erase the volume in ``volumes_erase_confirm``, remove its boot entries,
    and store the erasure record. Call this on every host.

    :param revoked: the hosts that must get no key.
    """
    this_host = hosts[host.name]
    if this_host.settings.decommission:
        require_on_command_line("volumes_decommission")
    log = this_host.erasure_log
    volume = crypto_erase.find_volume_to_erase(
        this_host.settings.erase_confirm,
        _read_all_luks_headers(hosts),
        log.list_unfinished() if log else (),
    )
    if volume not in this_host.luks_volumes:
        return
    if host.data.get("volumes_header_confirm"):  # ignoring it would keep the key backups
        require_on_command_line("volumes_header_confirm")
    erase_luks_volume(
        name=f"Keys: erase {volume.name}",
        volume=volume,
        keys=this_host,
        is_revoked=host.name in revoked,
    )
    remove_boot_entries(name="Volumes: remove boot entries", volume=volume, keys=this_host)
    if this_host.settings.decommission:
        remove_boot_unlock()
    if log:  # last, as the disk can be given by its UUID only while the record is unfinished
        store_erasure_record(name="Keys: erasure record", volume=volume, keys=this_host, log=log)


def _read_all_luks_headers(hosts: Hosts) -> dict[LuksVolume, LuksHeader]:
    def read(name: str) -> dict[LuksVolume, LuksHeader]:
        return once_per_run(f"keys on {name}", lambda: observe_luks_headers(name, hosts[name]))

    require_all_hosts("it first checks their LUKS headers")
    # All hosts read their own headers in parallel first; the results are then combined.
    read(host.name)
    return {volume: header for name in sorted(hosts) for volume, header in read(name).items()}


def _find_volume_by_name(hosts: Hosts, name: str, setting: str) -> LuksVolume:
    volumes = {volume.name: volume for keys in hosts.values() for volume in keys.luks_volumes}
    if name not in volumes:
        declared = ", ".join(sorted(volumes)) or "none"
        raise OperationError(
            f"volumes_{setting} is {name!r}, which is not a declared LUKS volume: run with --data "
            f"volumes_{setting}=HOST/VOLUME (declared volumes: {declared})"
        )
    return volumes[name]


def _print_rotation_plan(hosts: Hosts, headers: Mapping[LuksVolume, LuksHeader]) -> bool:
    """Print a table of each volume's keyslots and planned rotation steps, before any change.

    If any volume cannot be rotated, this stops the run.
    """
    from rich.console import Console  # slow to import, and only a rotation needs it
    from rich.table import Table

    table = Table("volume", "current keyslots", "planned steps", title="Key rotation")
    matched_confirmations = set()
    for name, keys in hosts.items():
        for volume in keys.luks_volumes:
            if get_keyslots_confirmed_for_removal(volume, keys):
                matched_confirmations.add(keys.settings.keyslot_confirm)
            if not is_host_in_limit(name):
                continue
            try:
                observed, _, steps = plan_volume_keys(
                    volume,
                    headers[volume],
                    keys,
                    _select_keys_to_rotate(volume, headers[volume], keys),
                )
            except KEY_STEP_ERRORS as error:
                raise OperationError(f"{volume.name}: {error}") from None
            current_slots = "\n".join(
                f"{slot}: {what}" for slot, what in plan.describe_keyslots(observed).items()
            )
            table.add_row(volume.name, current_slots, "\n".join(map(str, steps)), end_section=True)
    invalid = {keys.settings.keyslot_confirm for keys in hosts.values()} - {
        "",
        *matched_confirmations,
    }
    if invalid:
        raise OperationError(
            f"volumes_keyslot_confirm: {', '.join(sorted(invalid))} is not a keyslot of a declared "
            "volume: use HOST/VOLUME/NUMBER"
        )
    Console(stderr=True).print(table)
    return True
