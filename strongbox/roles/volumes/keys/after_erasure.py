"""pyinfra operations that follow an erasure: they remove boot entries, and store its record."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import make_probe_query, query_fresh_before_change
from strongbox.engine.host_calls import host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.roles.volumes.erasure_log import ErasureLog, format_signing_command
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.host.enabled_units import list_enabled_services
from strongbox.roles.volumes.host.volume_setup import replace_managed_block
from strongbox.roles.volumes.keys import crypto_erase
from strongbox.roles.volumes.keys.erasure_record import complete_record
from strongbox.roles.volumes.keys.operations import observe_luks_headers
from strongbox.roles.volumes.keys.script_runner import make_key_action_command
from strongbox.roles.volumes.keys.step_executor import KeyExecutor
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.operations import (
    _drop_luks_lines,
    observe_volumes,
)
from strongbox.roles.volumes.plan import DesiredVolume
from strongbox.roles.volumes.scripts import build_volume_step_command


@operation()
def remove_boot_entries(volume: LuksVolume, keys: VolumesHost) -> Commands:
    """Remove an erased volume from fstab and crypttab, and disable the services that need it. With
    ``volumes_decommission``, do so for all volumes of the host.

    deploys/site.py restores both when it formats a new disk.
    """
    observed = observe_volumes(keys)
    header = observed.get_disk(volume.volume).header
    if keys.settings.decommission:
        erased = keys.desired_volumes
        subject = "all volumes"
        blocks: dict[str, list[str]] = {
            path: [] for path, lines in observed.blocks.items() if lines
        }
    elif _may_be_on_another_disk(volume, header, keys):
        host.noop("the volume is on another disk")
        return
    else:
        erased = [item for item in keys.desired_volumes if item.name == volume.volume]
        subject = volume.name
        blocks = _drop_luks_lines(observed.blocks, erased)
    enabled_units = _find_enabled_units(erased)

    if not enabled_units and not blocks:
        host.noop("no boot entry is left")
    if enabled_units:
        report_change(f"disable {', '.join(enabled_units)}")
    for path in blocks:
        report_change(f"{path}: remove the entries of {subject}")

    if enabled_units:
        services = [f"{unit}.service" for unit in enabled_units]
        yield StringCommand("systemctl disable --quiet", *services)
    for path, lines in blocks.items():
        yield build_volume_step_command(host_call(replace_managed_block, path, lines), path)


def _find_enabled_units(volumes: Sequence[DesiredVolume]) -> list[str]:
    """Ask the host which of the services that use these volumes start at boot."""
    units = sorted({unit.removesuffix("*") for volume in volumes for unit in volume.units})
    probe = make_probe_query(list_enabled_services, units, on_new_host=list[str]())
    enabled = require_fact(query_fresh_before_change(probe), "the enabled services")
    return [unit for unit in units if unit in enabled]


def _may_be_on_another_disk(volume: LuksVolume, found: LuksHeader, keys: VolumesHost) -> bool:
    are_its_keys = crypto_erase.do_keys_belong_to_disk(volume, found, keys.key_backup_store)
    # Planning cannot test the disk's data. At execution, the erasure has emptied the pin, or not.
    return state.is_executing if are_its_keys is None else not are_its_keys


@operation()
def store_erasure_record(volume: LuksVolume, keys: VolumesHost, log: ErasureLog) -> Commands:
    """Complete and sign the record of this run's erasure, or of an interrupted one."""
    headers = observe_luks_headers(host.name, keys)
    record = log.find_newest(volume.name, headers[volume].serial)
    if state.is_executing:
        unerased = [
            item.name
            for item, header in headers.items()
            if not crypto_erase.is_header_erased(item, header)
        ]
        for step in _list_steps_for_host(keys, unerased):
            add_next_step(step)
    if not record or record.finished:
        is_erased = crypto_erase.is_volume_erased(volume, headers[volume], keys.key_backup_store)
        if state.is_executing or is_erased:
            host.noop("no erasure record is unfinished")
            return
        record = None

    def store(_: KeyExecutor) -> Iterator[str]:
        assert record  # None only during planning
        complete = complete_record(record, volume, keys)
        folder = log.finish(complete)
        yield (
            f"serial number {complete.serial or 'unknown'}, LUKS UUID {complete.luks_uuid}, "
            f"erased at {complete.finished}"
        )
        if log.lacks_signing_key:
            add_next_step(
                "have an operator with a signing key check and sign the erasure record: "
                + format_signing_command(folder)
            )
        add_next_step(
            f"{keys.commit_reminder}, and archive the erasure record {folder}, which lists the "
            "copies of keys that may remain"
        )

    if log.lacks_signing_key and not state.is_executing:
        host.log(
            "evidence_signing_key is not set, so the erasure record must be signed afterwards",
            logger.warning,
        )
    report_change(f"{volume.name}: store the erasure record in {log.folder}")
    yield make_key_action_command(volume, keys, store)


def _list_steps_for_host(keys: VolumesHost, unerased: list[str]) -> Iterator[str]:
    """Yield what is left to do about the host.

    :param unerased: its LUKS volumes that still have keys.
    """
    if keys.settings.decommission and unerased:
        yield f"erase the other disks of {keys.hostname}: {', '.join(unerased)}"
    elif keys.settings.decommission:
        yield (
            f"if the cluster stays, remove {keys.hostname} from the inventory, then revoke its "
            "certificates: strongbox run site"
        )
    if keys.settings.unlock != "boot":
        return
    if keys.settings.decommission:
        yield f"revoke the access of {keys.hostname} to the key service: {keys.revocation()}"
    elif not unerased:
        yield (
            f"{keys.hostname} keeps its access to the key service, for a new disk. If it gets "
            "none, run again with the serial number and --data volumes_decommission=True"
        )
