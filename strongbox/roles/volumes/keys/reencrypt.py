"""Re-encrypts all data of a LUKS volume with a new volume key, while the volume is in use.

The header is backed up before the re-encryption, once it has begun (restoring an older backup would
then destroy data), and at the end. cryptsetup keeps only the keyslots of the key that it is given,
so the same recovery key is added again at the end.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from strongbox.custody.key_backup_file import HEADER
from strongbox.engine.host_calls import host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import HeaderMismatchError, Pin, check_header
from strongbox.roles.volumes.host.luks_keyslots import begin_reencryption, resume_reencryption
from strongbox.roles.volumes.keys import header_authentication, plan
from strongbox.roles.volumes.keys.step_executor import (
    KeyExecutor,
    check_device_has_volume_uuid,
    fetch_luks_header,
)
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.scripts import REENCRYPTION_LIMIT_S
from strongbox.roles.volumes.token import Purpose, Token

BEGIN = "create a new volume key, and mark the re-encryption as started in the header"
BACKUP = "back up the LUKS header"
GO_ON = "re-encrypt all data; this takes a long time, and the next run resumes it if interrupted"
FINISH = "add the recovery key again after an earlier re-encryption; run again to start another"


def is_reencryption_in_progress(found: LuksHeader) -> bool:
    return any(item.startswith("online-reencrypt") for item in found.mandatory_requirements)


def needs_recovery_key_readded(found: LuksHeader) -> bool:
    """Return whether a re-encryption completed after its run was interrupted, so that the recovery
    key still lacks a keyslot.
    """
    if (
        is_reencryption_in_progress(found)
        or not found.keyslots_and_tokens.list_tokens(Purpose.RECOVERY)
        or found.keyslots_and_tokens.bound(Purpose.RECOVERY)
    ):
        return False
    # Anyone can remove that keyslot, so the pin has to agree.
    pin = found.pins.get(found.newest_intact_copy.uuid if found.newest_intact_copy else "")
    try:
        return pin is None or check_header(found.metadata, Pin.from_json(pin)).reencrypted
    except HeaderMismatchError:
        return False


def describe_reencryption_steps(volume: LuksVolume, found: LuksHeader) -> list[str]:
    """Return a description of each remaining step of the volume's re-encryption, for display."""
    # A running cryptsetup keeps rewriting one copy of the header after the other.
    is_rewritten = is_reencryption_in_progress(found)
    _check_can_reencrypt(volume, found.repaired_header if is_rewritten else found)
    if needs_recovery_key_readded(found):
        return [FINISH]
    return [GO_ON] if is_reencryption_in_progress(found) else [BACKUP, BEGIN, BACKUP, GO_ON, BACKUP]


def _check_can_reencrypt(volume: LuksVolume, found: LuksHeader, offline: bool = False) -> None:
    check_device_has_volume_uuid(volume, found)
    plan.check_intact_and_not_reencrypting((), found.is_intact, volume.name)
    if not found.holders and not offline:
        raise OperatorError(f"{volume.name} is not open: open it with `strongbox run unlock` first")


@dataclass(frozen=True)
class Reencryption:
    """Carries out or resumes the re-encryption of one LUKS volume.

    :param offline: allow a volume that is not open, for tests without a device mapper.
    :param follow: calls the function that rewrites the data, which may take days.
    """

    executor: KeyExecutor
    offline: bool = False
    follow: Callable[[Callable[[], None]], None] = lambda rewrite: rewrite()

    def run_to_completion(self) -> Iterator[str]:
        """Begin or resume the re-encryption, and yield a description of each completed step.

        :raises OperatorError, CustodyError: if a step fails. The same call resumes from that point.
        """
        _check_can_reencrypt(
            self.executor.volume,
            fetch_luks_header(self.executor.runner, self.executor.volume),
            self.offline,
        )
        yield from self.executor.fetch_and_pin_header()
        header = self._fetch_authenticated_header()
        if needs_recovery_key_readded(header):
            yield from map(str, self.executor.run_key_steps_until_done())
            yield FINISH
            return
        if not is_reencryption_in_progress(header):
            yield from map(str, self.executor.run_key_steps_until_done())
            header = self._fetch_authenticated_header()
            token = plan.select_unlocking_token(header.keyslots_and_tokens)
            # The recovery key loses its keyslot, and only its fingerprint can authenticate it then.
            header = self.executor.write_header_pin_to_host(
                header, self.executor.test_keys_before_header_backup(header)
            )
            self._begin(header, token)
            yield BEGIN
            header = self._fetch_authenticated_header()
        self.executor.check_key_opens_keyslot(
            header, replace(plan.select_unlocking_token(header.keyslots_and_tokens), slot=None)
        )
        # From now on, any backup that is restored must show that the re-encryption has begun.
        pin, backups = (
            self.executor.get_stored_header_pin(header),
            header_authentication.list_header_backups(self.executor.volume, self.executor.records),
        )
        epoch = max([pin.get_newest_epoch(HEADER), *(item.epoch for item in backups)]) + 1
        header = self.executor.store_header_backup(header, pin, epoch)
        yield BACKUP
        token = plan.select_unlocking_token(header.keyslots_and_tokens)
        key = self.executor.unwrap_verified_key(header, token)
        call = host_call(resume_reencryption, self.executor.volume.device, header.digest, key)
        self.follow(lambda: self.executor.run_call(call.within(REENCRYPTION_LIMIT_S)))
        yield GO_ON
        yield from map(str, self.executor.run_key_steps_until_done())

    def _begin(self, header: LuksHeader, token: Token) -> None:
        assert token.slot is not None
        volume, key = self.executor.volume, self.executor.unwrap_verified_key(header, token)
        call = host_call(
            begin_reencryption, volume.device, header.digest, token.slot, volume.uuid, key
        )
        with self.executor.explain_wrong_key(header, token):
            self.executor.run_call(call)

    def _fetch_authenticated_header(self) -> LuksHeader:
        header = fetch_luks_header(self.executor.runner, self.executor.volume)
        _check_can_reencrypt(self.executor.volume, header, self.offline)
        return self.executor.authenticate_and_pin_header(header)
