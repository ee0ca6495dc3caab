"""Re-encrypts all data of a LUKS volume with a new volume key, while the volume is in use.

The header is backed up before the re-encryption, once it has begun (restoring an older backup would
then destroy data), and at the end. cryptsetup keeps only the keyslots of the key that it is given,
so the same recovery key is added again at the end.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.custody.key_backup_file import HEADER
from strongbox.roles.volumes.files import VolumeKeys
from strongbox.roles.volumes.keys import plan, trust
from strongbox.roles.volumes.keys.executor import Life, check_disk, look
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
    """Return whether a re-encryption completed after its run was interrupted, so that the recovery
    key still lacks a keyslot.
    """
    if begun(found) or not found.keys.of(Purpose.RECOVERY) or found.keys.bound(Purpose.RECOVERY):
        return False
    # Anyone can remove that keyslot, so the pin has to agree.
    pin = found.pins.get(found.newest.uuid if found.newest else "")
    try:
        return pin is None or check_header(found.metadata, Pin.from_json(pin)).reencrypted
    except HeaderMismatchError:
        return False


def steps(volume: VolumeKeys, found: Header) -> list[str]:
    """Return a description of each remaining step of the volume's re-encryption, for display."""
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
    """Carries out or resumes the re-encryption of one LUKS volume.

    :param offline: allow a volume that is not open, for tests without a device mapper.
    """

    life: Life
    offline: bool = False

    def reach(self) -> Iterator[str]:
        """Begin or resume the re-encryption, and yield a description of each completed step.

        :raises OperatorError, CustodyError: if a step fails. The same call resumes from that point.
        """
        _check(self.life.volume, look(self.life.runner, self.life.volume), self.offline)
        yield from self.life.authenticate()
        header = self._look()
        if ended(header):
            yield from map(str, self.life.reach())
            yield FINISH
            return
        if not begun(header):
            yield from map(str, self.life.reach())
            header = self._look()
            token = plan.authority(header.keys)
            # The recovery key loses its keyslot, and only its fingerprint can authenticate it then.
            header = self.life.store_pin(header, self.life.proven(header))
            self.life.run(
                "keys-reencrypt",
                header,
                "begin",
                str(token.slot),
                self.life.volume.uuid,
                keys=(token,),
            )
            yield BEGIN
            header = self._look()
        self.life.prove(header, replace(plan.authority(header.keys), slot=None))
        # From now on, any backup that is restored must show that the re-encryption has begun.
        pin, backups = (
            self.life.pin(header),
            trust.header_backups(self.life.volume, self.life.records),
        )
        epoch = max([pin.newest(HEADER), *(item.epoch for item in backups)]) + 1
        header = self.life.put_backup(header, pin, epoch)
        yield BACKUP
        self.life.run("keys-reencrypt", header, "go-on", keys=(plan.authority(header.keys),))
        yield GO_ON
        yield from map(str, self.life.reach())

    def _look(self) -> Header:
        header = look(self.life.runner, self.life.volume)
        _check(self.life.volume, header, self.offline)
        return self.life.authenticated(header)
