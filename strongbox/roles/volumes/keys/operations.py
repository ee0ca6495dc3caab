"""pyinfra operations that change, test, restore or erase the keys of a LUKS volume.

The steps alternate between host commands and unwrapping keys, and a header backup is sent back.
They therefore run inside one pyinfra FunctionCommand, over the host's connection, and none of that
traffic is printed at any verbosity.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import TypeVar

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.fact_cache import forget, read
from strongbox.engine.operations import Commands, known, refuse, settled, showing_changes
from strongbox.roles.volumes.files import VolumeKeys, VolumesHost
from strongbox.roles.volumes.host.disk import Looked
from strongbox.roles.volumes.keys import erase as erasing
from strongbox.roles.volumes.keys import plan, reencrypt, restore
from strongbox.roles.volumes.keys.executor import ERRORS, Life, formatted, keys_seen
from strongbox.roles.volumes.keys.pinning import pin_steps
from strongbox.roles.volumes.keys.plan import Goal
from strongbox.roles.volumes.keys.recovery_drill import rehearse
from strongbox.roles.volumes.keys.reencrypt import Reencryption
from strongbox.roles.volumes.keys.runner import Act, key_command, on_host, with_volume
from strongbox.roles.volumes.luks2 import Header
from strongbox.roles.volumes.operations import question
from strongbox.roles.volumes.plan import Action
from strongbox.roles.volumes.token import KeysSeen, Purpose

__all__ = ["on_host"]  # where deploys of earlier releases import it from
T = TypeVar("T")
_done = "done: {}".format


def observe(name: str, keys: VolumesHost) -> dict[VolumeKeys, Header]:
    """Return the current LUKS header of each volume on the named host."""
    if not keys.volumes:
        return {}
    observed = _looked(name, keys)
    return {volume: _header(volume, observed) for volume in keys.volumes}


def _looked(name: str, keys: VolumesHost) -> Looked:
    return known(read(question(keys), name), f"the LUKS headers on {name}")


def _header(volume: VolumeKeys, looked: Looked) -> Header:
    disk = looked.of(volume.volume)
    if disk.unknown:
        raise refuse(
            f"the LUKS header of {volume.name} could not be read: {disk.unknown[0]}; check "
            f"{volume.device} on the host with `cryptsetup luksDump`, then run again"
        )
    return disk.header


def deviations(name: str, keys: VolumesHost) -> list[str]:
    """Return one line for each missing or unexpected key or key backup of the named host's LUKS
    volumes.
    """
    return [
        f"volume {volume.volume!r}: {item}"
        for volume, header in observe(name, keys).items()
        for item in header_deviations(volume, header, keys)
    ]


def header_deviations(volume: VolumeKeys, header: Header, keys: VolumesHost) -> list[str]:
    """Return one line for each problem with a volume's LUKS header, keys or key backups. Unwraps no
    key.

    These are the findings of the check ``volumes.keys``.
    """
    findings = (
        []
        if header.whole
        else ["one copy of its LUKS header is damaged: run deploys/site.py, which repairs it"]
    )
    try:
        observed, goal, steps = planned(volume, header, keys, frozenset())
        pinning = pin_steps(volume, header, keys.records)
    except ERRORS as error:
        return [*findings, str(error)]
    return [*findings, *plan.notes(observed, goal), *pinning, *map(str, steps)]


def _does(
    volume: VolumeKeys, keys: VolumesHost, steps: Iterable[plan.Step | str], act: Act
) -> Commands:
    forget()
    if showing_changes():
        for step in steps:
            host.log(f"{volume.name}: {step}")
    yield key_command(volume, keys, act)


def _decided(volume: VolumeKeys, keys: VolumesHost, decide: Callable[[Header], T]) -> T:
    """Call *decide* with the volume's current LUKS header and return its result. An error stops the
    run.
    """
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
    """Return a volume's observed key state, the goal, and the steps that lead to it.

    :param before: what this run does to the header before these steps.
    :raises OperatorError: if the keys must not be changed.
    """
    if before is Action.FORMAT:
        observed = formatted(volume, keys.records)
    else:
        header = found.repaired if before is Action.REPAIR else found
        observed = keys_seen(volume, header, keys.records)
    goal = plan.goal(
        observed,
        rotate,
        confirmed_keyslots(volume, keys),
        keys.settings.extra_keyslots_of(volume.volume),
    )
    return observed, goal, list(plan.steps(observed, goal))


def confirmed_keyslots(volume: VolumeKeys, keys: VolumesHost) -> frozenset[int]:
    """Return the volume's keyslots whose removal the operator confirmed with
    ``volumes_keyslot_confirm``.
    """
    name, _, slot = keys.settings.keyslot_confirm.rpartition("/")
    return frozenset({int(slot)}) if name == volume.name and slot.isdigit() else frozenset()


@operation()
def changed_keys(
    volume: VolumeKeys,
    keys: VolumesHost,
    rotate: frozenset[Purpose] = frozenset(),
    set_up: Action | None = None,
) -> Commands:
    """Give a volume the keys and key backups that it lacks, rotate the requested keys, and finish
    interrupted changes.

    + set_up: what the run does to the header first: FORMAT, REPAIR, or LOOK if not yet known
    """
    # At execution time the earlier step has already happened, so only the actual header counts.
    before = None if state.is_executing else set_up
    if before is Action.LOOK:
        yield StringCommand("true")  # the volume's own operation reports this
        return

    def decide(looked: Looked) -> tuple[KeysSeen, Goal, list[plan.Step | str]]:
        header = _header(volume, looked)
        observed, goal, steps = planned(volume, header, keys, rotate, before)
        pinning = [] if before is Action.FORMAT else pin_steps(volume, header, keys.records)
        return observed, goal, [*pinning, *steps]

    def act(life: Life) -> Iterable[str]:
        yield from life.authenticate()
        yield from map(_done, life.reach(goal))

    try:
        looked = settled(question(keys), "the LUKS headers", lambda looked: bool(decide(looked)[2]))
        observed, goal, steps = decide(looked)
    except ERRORS as error:
        raise refuse(with_volume(volume, error)) from None
    if showing_changes():
        for note in plan.notes(observed, goal):
            host.log(f"{volume.name}: {note}", logger.warning)
    if not steps:
        host.noop("keys and key backups are up to date")
        return
    yield from _does(volume, keys, steps, act)


@operation()
def reencrypted_volume(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Re-encrypt all data of a volume with a new volume key, or resume an interrupted
    re-encryption.
    """
    steps = _decided(volume, keys, partial(reencrypt.steps, volume))
    steps[:0] = _decided(volume, keys, lambda found: pin_steps(volume, found, keys.records))
    yield from _does(volume, keys, steps, lambda life: map(_done, Reencryption(life).reach()))


@operation()
def restored_header(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Repair a damaged LUKS header or restore it from the newest backup, then test the
    machine key.
    """
    action = _decided(volume, keys, lambda found: restore.decide(volume, found, keys.records))

    def act(life: Life) -> Iterable[str]:
        remedy, tested = restore.restore(life)
        done = "repaired" if remedy is restore.Remedy.REPAIR else "restored from its backup"
        yield f"the LUKS header was {done}, and {tested}"

    yield from _does(volume, keys, [action.value], act)


@operation()
def erased_volume(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Crypto-erase a volume irreversibly, and delete its key backups."""
    if _decided(volume, keys, lambda found: erasing.done(volume, found, keys.records)):
        host.noop(f"{volume.name} is erased")
        return
    _decided(volume, keys, partial(erasing.check, volume))
    steps = ["erase the LUKS header with all keyslots, and delete the key backups"]
    yield from _does(volume, keys, steps, lambda life: [erasing.erase(life)])


@operation()
def tried_keys(volume: VolumeKeys, keys: VolumesHost) -> Commands:
    """Test a volume's keys and header backup, and record which key holder ran the test."""
    yield key_command(volume, keys, lambda life: rehearse(life, keys.records_dir))


def opened_again(keys: VolumesHost) -> Commands:
    """Yield commands that test that each volume's key can be unwrapped and opens it, before the
    host closes them.
    """

    def verify_key(life: Life) -> Iterable[str]:
        header, observed = life.look()
        life.prove(header, plan.authority(observed))
        return ()

    for volume in keys.volumes:
        yield key_command(volume, keys, verify_key)
