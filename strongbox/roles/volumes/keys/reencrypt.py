"""Gives a volume a new volume key and writes all its data anew under it, while it is in use.

Backups of the header are taken before, once the re-encryption has begun (from then on an older one
would destroy data) and at the end. cryptsetup keeps only the keyslots of the key it is given, so
the recovery key is added again at the end, the same one as before.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.custody.record_file import HEADER
from strongbox.roles.volumes.files import VolumeKeys
from strongbox.roles.volumes.keys import plan, trust
from strongbox.roles.volumes.keys.life import Life, check_disk, look
from strongbox.roles.volumes.luks2 import Header
from strongbox.roles.volumes.pin import HeaderMismatchError, Pin, check_header
from strongbox.roles.volumes.token import Purpose

BEGIN = "create a new volume key, and mark the re-encryption as started in the header"
BACKUP = "back up the LUKS header"
GO_ON = "re-encrypt all data; this takes a long time, and the next run resumes it if interrupted"
FINISH = "add the recovery key again after an earlier re-encryption; run again to start another"


def begun(found: Header) -> bool:
    return any(item.startswith("online-reencrypt") for item in found.requirements)


def ended(found: Header) -> bool:
    """Whether a re-encryption went on without its run, and came to its end: nobody has added the
    recovery key again."""
    if begun(found) or not found.keys.of(Purpose.RECOVERY) or found.keys.bound(Purpose.RECOVERY):
        return False
    # Anyone can remove that keyslot, so the pin has to agree.
    pin = found.pins.get(found.newest.uuid if found.newest else "")
    try:
        return pin is None or check_header(found.metadata, Pin.from_json(pin)).reencrypted
    except HeaderMismatchError:
        return False


def steps(volume: VolumeKeys, found: Header) -> list[str]:
    """What `Reencryption` will do, for people."""
    _check(volume, found)
    if ended(found):
        return [FINISH]
    return [GO_ON] if begun(found) else [BACKUP, BEGIN, BACKUP, GO_ON, BACKUP]


def _check(volume: VolumeKeys, found: Header, offline: bool = False) -> None:
    check_disk(volume, found)
    plan.check((), found.whole, volume.name)
    if not found.holders and not offline:
        raise OperatorError(f"{volume.name} is not open: open it with deploys/unlock.py first")


@dataclass(frozen=True)
class Reencryption:
    """:param offline: work on a volume that is not open, for tests without a device mapper."""

    life: Life
    offline: bool = False

    def reach(self) -> Iterator[str]:
        """Begins or goes on, and yields what was done.

        :raises OperatorError, CustodyError: whenever this ends, the same call goes on from there.
        """
        _check(self.life.volume, look(self.life.runner, self.life.volume), self.offline)
        yield from self.life.authenticate()
        found = self._look()
        if ended(found):
            yield from map(str, self.life.reach())
            yield FINISH
            return
        if not begun(found):
            yield from map(str, self.life.reach())
            found = self._look()
            token = plan.authority(found.keys)
            # The recovery key loses its keyslot, and only its fingerprint can authenticate it then.
            found = self.life.store_pin(found, self.life.proven(found))
            self.life.run(
                "keys-reencrypt",
                found,
                "begin",
                str(token.slot),
                self.life.volume.uuid,
                keys=(token,),
            )
            yield BEGIN
            found = self._look()
        self.life.prove(found, replace(plan.authority(found.keys), slot=None))
        # Whatever is restored from now on must say that it was begun.
        pin, backups = (
            self.life.pin(found),
            trust.header_backups(self.life.volume, self.life.records),
        )
        epoch = max([pin.newest(HEADER), *(item.epoch for item in backups)]) + 1
        found = self.life.put_backup(found, pin, epoch)
        yield BACKUP
        self.life.run("keys-reencrypt", found, "go-on", keys=(plan.authority(found.keys),))
        yield GO_ON
        yield from map(str, self.life.reach())

    def _look(self) -> Header:
        found = look(self.life.runner, self.life.volume)
        _check(self.life.volume, found, self.offline)
        return self.life.authenticated(found)
