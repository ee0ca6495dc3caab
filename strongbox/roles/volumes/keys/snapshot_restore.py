"""Opens the volumes of disks that were restored from snapshots, whose LUKS headers may be old.

1. Each old header is replaced with its newest backup, which must decrypt the data, and be listed in
   the trust anchor or in the host's pin.
2. If a backup is not listed, or a volume key has changed since, the run stops until the operator
   confirms those volumes. The next ``deploys/site.py`` replaces their keys.
3. The volumes are opened. No service starts, as its certificates and revocations are old too.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_changes
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import query_fresh_before_change
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.run_options import require_on_command_line
from strongbox.operator_io.change import Change
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.keys import losses
from strongbox.roles.volumes.keys.header_restore import SnapshotHeader, update_header_of_snapshot
from strongbox.roles.volumes.keys.script_runner import make_key_action_command
from strongbox.roles.volumes.keys.step_executor import KeyExecutor
from strongbox.roles.volumes.operations import ensure_volumes_mounted, make_volume_state_probe

_SETTING = "volumes_snapshot_confirm"


def are_disks_restored(volumes: VolumesHost) -> bool:
    """Return whether the operator has confirmed that. Stop the run if the confirmation is wrong."""
    if not (given := volumes.settings.snapshot_confirm):
        return False
    require_on_command_line(_SETTING)
    if given != volumes.cluster:
        raise OperationError(
            f"{_SETTING}: {given!r} is not this cluster's name, which is {volumes.cluster}: check "
            "that this is the right inventory. Nothing was changed"
        )
    return True


def open_restored_volumes(volumes: VolumesHost) -> None:
    """Bring the host's LUKS headers up to date, and open and mount its volumes. Call this on every
    host.
    """
    # pyinfra makes one step of each host's first volume, and so on, so the name cannot say which.
    for volume in volumes.luks_volumes:
        if volume.confirmed:
            add_next_step(
                f"if the former volume key of {volume.name} may have leaked, run `strongbox run "
                f"reencrypt-volumes --volumes-reencrypt-confirm {volume.name}` after `strongbox "
                "run site`"
            )
        _update_header(name="Keys: replace a snapshot's header", volume=volume, keys=volumes)
    barrier(name="wait for all hosts: headers are replaced", label="headers are replaced")
    _require_confirmations(name="Keys: every header is current or confirmed", keys=volumes)
    if not volumes.settings.unencrypted:
        every = {"header_confirm": ",".join(volume.name for volume in volumes.luks_volumes)}
        ensure_volumes_mounted(
            name="Volumes: open and mount",
            volumes=volumes,
            set_up=False,
            predicted=replace(volumes, settings=volumes.settings.model_copy(update=every)),
        )
    add_next_step("once all volumes are open, install and start the services: strongbox run site")
    add_next_step("then follow the remaining steps of the restore in `strongbox help backup`")


def _get_unconfirmed_volumes(outcome: SnapshotHeader) -> list[str]:
    return once_per_run(f"snapshots with the outcome {outcome.name}", list)


@operation()
def _update_header(volume: LuksVolume, keys: VolumesHost) -> Commands:
    def act(executor: KeyExecutor) -> Iterator[str]:
        outcome = update_header_of_snapshot(executor)
        if outcome is SnapshotHeader.REPLACED:
            yield "the LUKS header was replaced, so only the current keys open the volume"
        elif not volume.confirmed:
            _get_unconfirmed_volumes(outcome).append(volume.name)

    observed = query_fresh_before_change(make_volume_state_probe(keys))
    found = require_fact(observed, "the LUKS headers").get_disk(volume.volume).header
    store = keys.key_backup_store
    replacement = (
        f"replace the LUKS header with {losses.name_newest_header_backup(volume, store)}, if it is "
        f"older; that discards {losses.describe_replaced_header(found)}"
    )
    lost = [replacement, *losses.list_kept_header_losses(volume, found, store)]
    report_changes(
        [
            Change(f"{volume.name}: {line}", is_destructive=True, approved_by=(_SETTING,))
            for line in lost
        ]
    )
    yield make_key_action_command(volume, keys, act)


@operation()
def _require_confirmations(keys: VolumesHost) -> Commands:
    without_backup = sorted(_get_unconfirmed_volumes(SnapshotHeader.NO_BACKUP_FITS))
    unlisted = sorted(_get_unconfirmed_volumes(SnapshotHeader.BACKUP_UNLISTED))
    problems = []
    if unlisted:
        problems.append(
            f"{', '.join(unlisted)}: no volume was opened, as the newest header backup is not "
            f"listed in {keys.trust_folder or 'a trust anchor'}, so it may be forged or outdated. "
            f"Get the newest {keys.records_dir} and trust anchor from version control. If an "
            "earlier release wrote the backup, check who committed it; a confirmation restores "
            "it and retires its keys, and you should then re-encrypt the volume."
        )
    if without_backup:
        problems.append(
            f"{', '.join(without_backup)}: no volume was opened, as no header backup fits the "
            "disk. Check that it was made from the snapshot, and that the key backups are the "
            "newest. Confirm it if the snapshot is from before a re-encryption or replacement and "
            "nobody else could write to it, or if it is lost and `strongbox run site` is to "
            "format the empty disk."
        )
    if problems:
        confirmed = ",".join(
            filter(None, [keys.settings.header_confirm, *unlisted, *without_backup])
        )
        command = (
            f"To confirm: strongbox run unlock --volumes-snapshot-confirm {keys.cluster} "
            f"--volumes-header-confirm {confirmed}"
        )
        raise OperationError("\n    ".join([*problems, command]))
    yield from ()
