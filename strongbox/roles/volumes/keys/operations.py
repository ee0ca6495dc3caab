"""Runs the steps of a volume's keys on its host.

The steps need answers from the host and keys from custody, one after the other, and a header backup
comes back. So they run inside one function of pyinfra's, through the connection of the host, and
nothing of what travels there is printed at any verbosity.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import TypeVar

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.roles.common.operations import Commands, known, refuse, settled, showing_changes
from strongbox.roles.common.readings import forget, read
from strongbox.roles.volumes.files import VolumeKeys, VolumesHost
from strongbox.roles.volumes.host.disk import Looked
from strongbox.roles.volumes.keys import erase as erasing
from strongbox.roles.volumes.keys import plan, reencrypt, restore
from strongbox.roles.volumes.keys.life import ERRORS, Life, formatted, keys_seen
from strongbox.roles.volumes.keys.pinning import pin_steps
from strongbox.roles.volumes.keys.plan import Goal
from strongbox.roles.volumes.keys.reencrypt import Reencryption
from strongbox.roles.volumes.keys.rehearse import rehearse
from strongbox.roles.volumes.keys.runner import Act, key_command, on_host, with_volume
from strongbox.roles.volumes.luks2 import Header
from strongbox.roles.volumes.operations import question
from strongbox.roles.volumes.plan import Action
from strongbox.roles.volumes.token import KeysSeen, Purpose

__all__ = ["on_host"]  # where deploys of earlier releases import it from
T = TypeVar("T")
_done = "done: {}".format


def observe(name: str, keys: VolumesHost) -> dict[VolumeKeys, Header]:
    """The headers of the host of that name, as they are now."""
    if not keys.volumes:
        return {}
    looked = _looked(name, keys)
    return {volume: _header(volume, looked) for volume in keys.volumes}


def _looked(name: str, keys: VolumesHost) -> Looked:
    return known(read(question(keys), name), f"the LUKS headers on {name}")


def _header(volume: VolumeKeys, looked: Looked) -> Header:
    found = looked.of(volume.volume)
    if found.unknown:
        raise refuse(
            f"the LUKS header of {volume.name} could not be read: {found.unknown[0]}; check "
            f"{volume.device} on the host with `cryptsetup luksDump`, then run again"
        )
    return found.header


def deviations(name: str, keys: VolumesHost) -> list[str]:
    """What is missing or too much in the headers of the host of that name, one line each."""
    return [
        f"volume {volume.volume!r}: {item}"
        for volume, header in observe(name, keys).items()
        for item in header_deviations(volume, header, keys)
    ]


def header_deviations(volume: VolumeKeys, header: Header, keys: VolumesHost) -> list[str]:
    """Returns what check ``volumes.keys`` reports for one volume. Unwraps no key."""
    found = (
        []
        if header.whole
        else ["one copy of its LUKS header is damaged: run deploys/site.py, which repairs it"]
    )
    try:
        seen, goal, steps = planned(volume, header, keys, frozenset())
        pinning = pin_steps(volume, header, keys.records)
    except ERRORS as error:
        return [*found, str(error)]
    return [*found, *plan.notes(seen, goal), *pinning, *map(str, steps)]


def _does(
    volume: VolumeKeys, keys: VolumesHost, steps: Iterable[plan.Step | str], act: Act
) -> Commands:
    forget()
    if showing_changes():
        for step in steps:
            host.log(f"{volume.name}: {step}")
    yield key_command(volume, keys, act)


def _decided(volume: VolumeKeys, keys: VolumesHost, decide: Callable[[Header], T]) -> T:
    """From the volume's header as it is now; stops the run when nothing may be changed."""
    try:
        return decide(_header(volume, _looked(host.name, keys)))
    except ERRORS as error:
        raise refuse(with_volume(volume, error)) from None


def planned(
    volume: VolumeKeys,
    found: Header,
    keys: VolumesHost,
    rotate: frozenset[Purpose],
    before: Action | None = None,
) -> tuple[KeysSeen, Goal, list[plan.Step]]:
    """
    :param before: what will be done to the header before these steps are.
    :raises OperatorError: when nothing may be changed.
    """
    if before is Action.FORMAT:
        seen = formatted(volume, keys.records)
    else:
        header = found.repaired if before is Action.REPAIR else found
        seen = keys_seen(volume, header, keys.records)
    goal = plan.goal(
        seen,
        rotate,
        confirmed_keyslots(volume, keys),
        keys.settings.extra_keyslots_of(volume.volume),
    )
    return seen, goal, list(plan.steps(seen, goal))


def confirmed_keyslots(volume: VolumeKeys, keys: VolumesHost) -> frozenset[int]:
    name, _, slot = keys.settings.keyslot_confirm.rpartition("/")
    return frozenset({int(slot)}) if name == volume.name and slot.isdigit() else frozenset()


@operation()
def changed_keys(
    volume: VolumeKeys,
    keys: VolumesHost,
    rotate: frozenset[Purpose] = frozenset(),
    set_up: Action | None = None,
) -> Commands:
    """
    Gives a volume all keys and records that it must have, and finishes what was begun.

    + set_up: what the run does to the volume's header before, FORMAT or REPAIR, or LOOK
    """
    # When the keys' turn has come, that is done, and only the header itself counts.
    before = None if state.is_executing else set_up
    if before is Action.LOOK:
        yield StringCommand("true")  # it is told of the volume itself
        return

    def decide(looked: Looked) -> tuple[KeysSeen, Goal, list[plan.Step | str]]:
        found = _header(volume, looked)
        seen, goal, steps = planned(volume, found, keys, rotate, before)
        pinning = [] if before is Action.FORMAT else pin_steps(volume, found, keys.records)
        return seen, goal, [*pinning, *steps]

    def act(life: Life) -> Iterable[str]:
        yield from life.authenticate()
        yield from map(_done, life.reach(goal))

    try:
        looked = settled(question(keys), "the LUKS headers", lambda looked: bool(decide(looked)[2]))
        seen, goal, steps = decide(looked)
    except ERRORS as error:
        raise refuse(with_volume(volume, error)) from None
    if showing_changes():
        for note in plan.notes(seen, goal):
            host.log(f"{volume.name}: {note}", logger.warning)
    if not steps:
        host.noop("keys and key backups are up to date")
        return
    yield from _does(volume, keys, steps, act)


@operation()
def reencrypted_volume(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Gives a volume a new volume key and writes all its data anew, or goes on with that."""
    steps = _decided(volume, keys, partial(reencrypt.steps, volume))
    steps[:0] = _decided(volume, keys, lambda found: pin_steps(volume, found, keys.records))
    yield from _does(volume, keys, steps, lambda life: map(_done, Reencryption(life).reach()))


@operation()
def restored_header(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Puts a damaged header back from the newest sealed backup, and proves that the machine key
    opens."""
    action = _decided(volume, keys, lambda found: restore.decide(volume, found, keys.records))

    def act(life: Life) -> Iterable[str]:
        remedy, tested = restore.restore(life)
        done = "repaired" if remedy is restore.Remedy.REPAIR else "restored from its backup"
        yield f"the LUKS header was {done}, and {tested}"

    yield from _does(volume, keys, [action.value], act)


@operation()
def erased_volume(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Makes a volume unreadable for ever and forgets its records."""
    if _decided(volume, keys, lambda found: erasing.done(volume, found, keys.records)):
        host.noop(f"{volume.name} is erased")
        return
    _decided(volume, keys, partial(erasing.check, volume))
    steps = ["erase the LUKS header with all keyslots, and delete the key backups"]
    yield from _does(volume, keys, steps, lambda life: [erasing.erase(life)])


@operation()
def tried_keys(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Opens a volume's keyslots and its header's backup, and notes in the records who did."""
    yield key_command(volume, keys, lambda life: rehearse(life, keys.records_dir))


def opened_again(keys: VolumesHost) -> Commands:
    """Proves that custody has the machine key of each volume, before the host closes them."""

    def prove(life: Life) -> Iterable[str]:
        header, seen = life.look()
        life.prove(header, plan.authority(seen))
        return ()

    for volume in keys.volumes:
        yield key_command(volume, keys, prove)
