"""What is done to the keys of volumes that are set up: completed, rotated, restored, erased."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host
from pyinfra.api.exceptions import OperationError
from rich.console import Console
from rich.table import Table

from strongbox.roles.common import cryptoperiods
from strongbox.roles.common.assets import KeyKind
from strongbox.roles.common.operations import barrier, once
from strongbox.roles.volumes.assets import due_purposes
from strongbox.roles.volumes.files import VolumeKeys, VolumesHost
from strongbox.roles.volumes.keys import erase, plan
from strongbox.roles.volumes.keys.life import ERRORS
from strongbox.roles.volumes.keys.operations import (
    changed_keys,
    confirmed_keyslots,
    erased_volume,
    observe,
    planned,
    reencrypted_volume,
    restored_header,
    tried_keys,
)
from strongbox.roles.volumes.keys.reencrypt import begun
from strongbox.roles.volumes.luks2 import Header
from strongbox.roles.volumes.plan import Action
from strongbox.roles.volumes.token import Purpose

Hosts = Mapping[str, VolumesHost]
_ROTATED = {
    "volume": frozenset({Purpose.VOLUME}),
    "recovery": frozenset({Purpose.RECOVERY}),
    "all": frozenset(Purpose),
}


def complete(keys: VolumesHost, set_up: Mapping[str, Action]) -> None:
    """Adds what a volume that was just formatted, or changed, has not: recovery key, escrow, header
    backup. Called when volumes are open.

    :param set_up: what this run does before to the header of a volume, by the volume's name:
        `Action.FORMAT` or `Action.REPAIR`.
    """
    for volume in keys.volumes:
        changed_keys(
            name=f"Keys: complete the keys and key backups of volume {volume.volume}",
            volume=volume,
            keys=keys,
            set_up=set_up.get(volume.volume),
        )


def rotate(hosts: Hosts) -> None:
    """Called by every host: new keys, one host after the other, while services run."""
    mine = hosts[host.name]
    headers = _headers(hosts)
    once("keys: table", lambda: _show(hosts, headers))
    for name in host.loop(sorted(hosts)):  # type: ignore[no-untyped-call]
        if host.name == name:
            for volume in mine.volumes:
                changed_keys(
                    name=f"Keys: rotate the keys of {volume.name}",
                    volume=volume,
                    keys=mine,
                    rotate=_to_rotate(volume, headers[volume], mine),
                )
        barrier(name=f"wait for all hosts: keys of {name} are rotated", label=f"keys of {name}")


def _to_rotate(volume: VolumeKeys, header: Header, keys: VolumesHost) -> frozenset[Purpose]:
    if keys.settings.rotate != "due":
        return _ROTATED[keys.settings.rotate]
    if not keys.cryptoperiods.days.keys() & {KeyKind.MACHINE, KeyKind.RECOVERY}:
        raise OperationError(
            f"volumes_rotate=due: {cryptoperiods.SETTING} has neither 'machine' nor 'recovery', so "
            "no key can be due: set it in group_data (see `strongbox help key-inventory`)"
        )
    return due_purposes(volume, header, keys.cryptoperiods, once("today", cryptoperiods.today))


def reencrypt(hosts: Hosts) -> None:
    """Called by every host: one volume gets a new volume key while it is used."""
    mine = hosts[host.name]
    volume = _named(hosts, mine.settings.reencrypt_confirm, "reencrypt_confirm")
    headers = _headers(hosts)
    elsewhere = [item.name for item in headers if item != volume and begun(headers[item])]
    if elsewhere:
        raise OperationError(
            f"{', '.join(elsewhere)} is being re-encrypted: finish that first, with "
            f"deploys/reencrypt_volumes.py --data volumes_reencrypt_confirm={elsewhere[0]}"
        )
    if volume in mine.volumes:
        reencrypted_volume(name=f"Keys: re-encrypt {volume.name}", volume=volume, keys=mine)


def restore(hosts: Hosts) -> None:
    """Called by every host: one volume gets its header back."""
    mine = hosts[host.name]
    volume = _named(hosts, mine.settings.restore, "restore")
    if volume in mine.volumes:
        restored_header(name=f"Keys: restore header of {volume.name}", volume=volume, keys=mine)


def rehearse(hosts: Hosts) -> None:
    """Called by every host: whoever runs this tries the keys of all its volumes."""
    for volume in hosts[host.name].volumes:
        tried_keys(
            name=f"Keys: test the keys of {volume.name}", volume=volume, keys=hosts[host.name]
        )


def erase_volume(hosts: Hosts) -> None:
    """Called by every host: one volume becomes unreadable for ever."""
    mine = hosts[host.name]
    volume = erase.named(mine.settings.erase_confirm, _headers(hosts))
    if volume in mine.volumes:
        erased_volume(name=f"Keys: erase {volume.name}", volume=volume, keys=mine)


def _headers(hosts: Hosts) -> dict[VolumeKeys, Header]:
    def read(name: str) -> dict[VolumeKeys, Header]:
        return once(f"keys on {name}", lambda: observe(name, hosts[name]))

    # Each host reads its own at the same time as the others; then one puts them together.
    read(host.name)
    return {volume: header for name in sorted(hosts) for volume, header in read(name).items()}


def _named(hosts: Hosts, name: str, setting: str) -> VolumeKeys:
    volumes = {volume.name: volume for keys in hosts.values() for volume in keys.volumes}
    if name not in volumes:
        there = ", ".join(sorted(volumes)) or "none"
        raise OperationError(
            f"volumes_{setting} is {name!r}, which is not a declared LUKS volume: run with --data "
            f"volumes_{setting}=HOST/VOLUME (declared volumes: {there})"
        )
    return volumes[name]


def _show(hosts: Hosts, headers: Mapping[VolumeKeys, Header]) -> bool:
    """Prints what a rotation will do, before any of it is done.

    A refusal of any volume ends the run here.
    """
    table = Table("volume", "current keyslots", "planned steps", title="Key rotation")
    named = set()
    for keys in hosts.values():
        for volume in keys.volumes:
            if confirmed_keyslots(volume, keys):
                named.add(keys.settings.keyslot_confirm)
            try:
                seen, _, steps = planned(
                    volume, headers[volume], keys, _to_rotate(volume, headers[volume], keys)
                )
            except ERRORS as error:
                raise OperationError(f"{volume.name}: {error}") from None
            now = "\n".join(f"{slot}: {what}" for slot, what in plan.by_slot(seen).items())
            table.add_row(volume.name, now, "\n".join(map(str, steps)), end_section=True)
    asked = {keys.settings.keyslot_confirm for keys in hosts.values()} - {"", *named}
    if asked:
        raise OperationError(
            f"volumes_keyslot_confirm: {', '.join(sorted(asked))} is not a keyslot of a declared "
            "volume: use HOST/VOLUME/NUMBER"
        )
    Console(stderr=True).print(table)
    return True
