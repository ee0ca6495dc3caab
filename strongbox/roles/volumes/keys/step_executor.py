"""Executes planned changes to one LUKS volume's keyslots, tokens and key backups by calls to
its host.
"""

from __future__ import annotations

import hashlib
import hmac
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

from strongbox.custody import recovery_key_format
from strongbox.custody.key_backup_file import KeyBackupMetadata
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import Custody, CustodyAway, CustodyError
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import (
    BACKUP,
    RETIRED,
    Pin,
    PinEntry,
    compute_key_fingerprint,
    list_dates_for_backup,
    make_pin_entry_for_token,
)
from strongbox.roles.volumes.host.block_device import MAX_HEADER_BACKUP, MIB
from strongbox.roles.volumes.host.luks_keyslots import (
    add_key,
    list_keyslots_opened_by_key,
    read_header,
    read_header_backup,
    remove_key,
    remove_token,
    store_header_pin,
    verify_key,
    write_token,
)
from strongbox.roles.volumes.keys import header_authentication, header_pin_update, plan
from strongbox.roles.volumes.keys.plan import KeyChange, KeyGoal, KeyStep
from strongbox.roles.volumes.luks2_header import LuksHeader, parse_header_backup
from strongbox.roles.volumes.scripts import (
    WRONG_KEY,
    Runner,
    ScriptError,
    run_key_call,
    run_key_query,
)
from strongbox.roles.volumes.token import ObservedVolumeKeys, Purpose, Token

KEY_STEP_ERRORS = (CustodyError, OperatorError)
_GZIP = 16 + zlib.MAX_WBITS


def fetch_luks_header(runner: Runner, volume: LuksVolume) -> LuksHeader:
    return run_key_query(runner, host_call(read_header, volume.device))


def assess_volume_keys(
    volume: LuksVolume, found: LuksHeader, records: KeyBackupStore
) -> ObservedVolumeKeys:
    """Authenticate the header, and return the volume's keys according to it and the key backups.
    Unwraps no key.

    :raises OperatorError: if the device is not this volume, or its header is damaged or not
        authentic.
    """
    check_header_ready_for_changes(volume, found)
    assessed = header_authentication.assess_header_trust(volume, found, records)
    observed = _add_key_backup_state(found.keyslots_and_tokens, volume, records, assessed.pin)
    if adoption := assessed.adoption:
        tokens = tuple(token for token in observed.tokens if token not in adoption.tokens)
        set_aside = {(backup.context.purpose, backup.epoch) for backup in adoption.records}
        escrowed = frozenset(
            epoch for epoch in observed.escrowed if (Purpose.RECOVERY, epoch) not in set_aside
        )
        backups = frozenset(epoch for epoch in observed.backups if (BACKUP, epoch) not in set_aside)
        image = f"{observed.image}~" if adoption.tokens else observed.image
        return replace(observed, tokens=tokens, escrowed=escrowed, backups=backups, image=image)
    return observed


def predict_keys_after_format(volume: LuksVolume, records: KeyBackupStore) -> ObservedVolumeKeys:
    """Return the key state that formatting will leave, including any key backups of the volume's
    previous disk.
    """
    observed = ObservedVolumeKeys(frozenset({0}), (Token(0, 1),), image="formatted")
    return _add_key_backup_state(observed, volume, records, Pin())


def _add_key_backup_state(
    observed: ObservedVolumeKeys, volume: LuksVolume, records: KeyBackupStore, pin: Pin
) -> ObservedVolumeKeys:
    """Return *observed*, completed with which recovery keys and header backups exist and
    which of them the host trusts.
    """
    backups = header_authentication.list_header_backups(volume, records)
    escrowed = frozenset(
        item.epoch for item in header_authentication.list_recovery_key_backups(volume, records)
    )
    # A backup that is not pinned, such as a rewrapped one, is replaced.
    is_pinned = backups and records.backup_sha256(backups[0]) in {
        item.digest for item in pin.list_entries(BACKUP)
    }
    announced = {str(purpose): pin.get_newest_epoch(purpose) for purpose in (*Purpose, BACKUP)}
    listed = header_authentication.get_header_list(volume, records).list_epochs()
    announced[BACKUP] = max([announced[BACKUP], *listed])
    return replace(
        observed,
        escrowed=escrowed,
        backups=frozenset(item.epoch for item in backups),
        backup=backups[0].sha256 if is_pinned else "",
        pinned=pin.epochs,
        announced=announced,
        unproven=escrowed
        - {item.epoch for item in pin.list_entries(Purpose.RECOVERY) if item.fingerprint},
        retired=pin.get_newest_epoch(RETIRED),
    )


def check_header_ready_for_changes(volume: LuksVolume, found: LuksHeader) -> None:
    """Raise `OperatorError` unless the header is this volume's, is intact, and shows no unfinished
    re-encryption.
    """
    check_device_has_volume_uuid(volume, found)
    plan.check_intact_and_not_reencrypting(
        found.mandatory_requirements, found.is_intact, volume.name
    )


def check_device_has_volume_uuid(volume: LuksVolume, found: LuksHeader) -> None:
    """Raise `OperatorError` if the device does not exist or has another volume's LUKS UUID."""
    if not found.there:
        raise OperatorError(
            f"{volume.device} does not exist: attach the disk of {volume.name}, or correct its "
            "device in volumes_layout"
        )
    if found.claimed - {volume.uuid}:
        uuids = " and ".join(sorted(found.claimed))
        raise OperatorError(
            f"{volume.device} has the LUKS UUID {uuids}, but {volume.name} has {volume.uuid}: it "
            "is another disk. Attach the right disk, or correct the device in volumes_layout"
        )


@dataclass(frozen=True)
class KeyExecutor:
    """Carries out key changes on one LUKS volume, and updates its trusted header digests and key
    backups.

    :param warn: called with a message when a step has to skip a test.
    """

    volume: LuksVolume
    runner: Runner
    custody: Custody
    records: KeyBackupStore
    warn: Callable[[str], None] = lambda _: None

    def fetch_header_and_keys(self) -> tuple[LuksHeader, ObservedVolumeKeys]:
        header = fetch_luks_header(self.runner, self.volume)
        return header, assess_volume_keys(self.volume, header, self.records)

    def run_key_steps_until_done(self, goal: KeyGoal | None = None) -> Iterator[KeyStep]:
        """Change the volume's keyslots, tokens and key backups until they are as desired, and yield
        each step when it is done.

        After a failure at any point, the volume still has a recoverable key, and the same call
        resumes the work.

        :param goal: the desired keys; by default, add only what the volume lacks.
        :raises OperatorError, CustodyError: if a step fails.
        """
        header = fetch_luks_header(self.runner, self.volume)
        check_header_ready_for_changes(self.volume, header)
        header = self.authenticate_and_pin_header(header)
        observed = assess_volume_keys(self.volume, header, self.records)
        goal = goal or plan.compute_target_key_epochs(observed)
        while (step := plan.plan_next_key_step(observed, goal)) is not None:
            expected = plan.simulate_key_step(observed, step)
            header = self._execute_step(step, header, observed)
            check_header_ready_for_changes(self.volume, header)
            header = self.authenticate_and_pin_header(header)
            observed = assess_volume_keys(self.volume, header, self.records)
            if _strip_unpredictable_fields(observed) != _strip_unpredictable_fields(expected):
                raise OperatorError(
                    f"after the step {str(step)!r} the header of {self.volume.device} is not as "
                    "expected; another program may be changing it: make sure that no other deploy "
                    "or cryptsetup command is working on that disk, then run again"
                )
            yield step

    def fetch_and_pin_header(self) -> list[str]:
        """Read and authenticate the LUKS header, update its trusted digests on the host, and return
        messages for the operator.
        """
        header = fetch_luks_header(self.runner, self.volume)
        check_device_has_volume_uuid(self.volume, header)
        return header_pin_update.update_header_pin(self, header)[1]

    def authenticate_and_pin_header(self, found: LuksHeader) -> LuksHeader:
        """Authenticate a LUKS header that was just read, update its trusted digests on the host,
        and return the header with them.
        """
        return header_pin_update.update_header_pin(self, found)[0]

    def get_stored_header_pin(self, found: LuksHeader) -> Pin:
        return header_authentication.parse_stored_header_pin(self.volume, found) or Pin()

    def write_header_pin_to_host(self, found: LuksHeader, pin: Pin) -> LuksHeader:
        """Write the header pin (the trusted digests of the LUKS header) to the host if it has
        changed, and return the header with that pin.
        """
        stored = header_authentication.parse_stored_header_pin(self.volume, found)
        if pin == stored:
            return found
        if stored is None or stored.volume_key != pin.volume_key:  # as on a new root disk
            listed = header_authentication.get_header_list(self.volume, self.records)
            dates = Pin(created={**listed.read_key_dates(), **pin.created})
            pin = pin.with_key_creation_dates_from(dates)
        self.run_call(
            host_call(store_header_pin, self.volume.device, found.digest, self.volume.uuid, pin)
        )
        return replace(found, pins={**found.pins, self.volume.uuid: pin.to_json()})

    def unwrap_token_key(self, token: Token) -> bytes:
        """Unwrap and return the key of a LUKS token. A recovery key comes from the key backups."""
        wrapped = token.wrapped or self._find_recovery_key_backup(token).wrapped
        return self.custody.unwrap(wrapped, self.volume.make_encryption_context(token.purpose))

    def unwrap_verified_key(self, found: LuksHeader, token: Token) -> bytes:
        """Unwrap the key of a LUKS token, and reject a backed-up recovery key that does not match
        the trusted fingerprint stored on the host.
        """
        key, entry = (
            self.unwrap_token_key(token),
            self.get_stored_header_pin(found).find_entry(token.purpose, token.epoch),
        )
        # The pin has the digest of a token's wrapped key, but a key backup may have been rewrapped.
        if token.wrapped is None and entry and entry.fingerprint:
            fingerprint = compute_key_fingerprint(key, self.volume.uuid, token.purpose, token.epoch)
            if not hmac.compare_digest(fingerprint, entry.fingerprint):
                raise header_authentication.make_replaced_backup_error(
                    self._find_recovery_key_backup(token).path
                )
        return key

    def _find_recovery_key_backup(self, token: Token) -> KeyBackupMetadata:
        for record in header_authentication.list_recovery_key_backups(self.volume, self.records):
            if record.epoch == token.epoch:
                return record
        raise OperatorError(
            f"the recovery key of epoch {token.epoch} is not in the key backups on this machine: "
            "get the latest key backups from version control"
        )

    def check_key_opens_keyslot(self, found: LuksHeader, token: Token) -> None:
        """Raise `ScriptError` unless the token's key opens its keyslot (any keyslot, if the token
        names none).
        """
        key = self.unwrap_verified_key(found, token)
        call = host_call(verify_key, self.volume.device, found.digest, token.slot, key)
        with self.explain_wrong_key(found, token):
            run_key_query(self.runner, call)

    def can_key_open_keyslot(self, found: LuksHeader, token: Token) -> bool:
        """Return whether the token's key opens its keyslot. Errors other than a wrong key are
        raised.
        """
        try:
            self.check_key_opens_keyslot(found, token)
        except ScriptError as error:
            if error.status == WRONG_KEY:
                return False
            raise
        return True

    def fetch_header_backup(self, found: LuksHeader) -> bytes:
        call = host_call(read_header_backup, self.volume.device, found.digest)
        packed = run_key_query(self.runner, call)
        try:
            image = zlib.decompressobj(_GZIP).decompress(packed, MAX_HEADER_BACKUP + 1)
        except zlib.error as error:
            raise OperatorError(
                f"the header backup of {self.volume.device} is damaged: it was corrupted on its "
                "way from the host and was not saved; run again"
            ) from error
        if len(image) > MAX_HEADER_BACKUP:
            raise OperatorError(
                f"the header backup of {self.volume.device} is larger than "
                f"{MAX_HEADER_BACKUP // MIB} MiB and was not saved: no LUKS header of strongbox is "
                "that large, so check whether the host is compromised"
            )
        if hashlib.sha256(image).hexdigest() != found.image or parse_header_backup(image) is None:
            raise OperatorError(
                f"the header backup of {self.volume.device} is incomplete: it does not match the "
                "header on the host and was not saved; run again"
            )
        return image

    def test_keys_before_header_backup(self, found: LuksHeader) -> Pin:
        """Test the machine key and the recovery key against their keyslots, and return the trusted
        header digests with the recovery key's fingerprint added.

        A header that these keys do not open must not replace a good backup.
        """
        pin = self.get_stored_header_pin(found)
        for token in filter(None, map(found.keyslots_and_tokens.get_current_token, Purpose)):
            if not self.can_key_open_keyslot(found, token):
                raise OperatorError(
                    f"the {token.purpose.display_name} of {self.volume.name} does not open "
                    f"keyslot {token.slot}, so the header is not backed up: restore it with "
                    f"`strongbox run restore-header --volumes-restore {self.volume.name}`"
                )
            if token.purpose is Purpose.RECOVERY:
                pin = pin.with_entries(
                    header_pin_update.make_pin_entry_with_fingerprint(self, pin, token)
                )
        return pin

    def store_header_backup(self, found: LuksHeader, pin: Pin, epoch: int) -> LuksHeader:
        """Back up the LUKS header and record the backup as trusted, on the host and in the trust
        anchor. Return the header with its updated trusted digests.
        """
        context = self.volume.make_encryption_context(BACKUP)
        # Those of the volume's previous disk. If this run is killed, they must not look outdated.
        if not pin.list_entries(BACKUP) and (old := self.records.list_header_backups(context)):
            pin = pin.with_entries(PinEntry(BACKUP, old[0].epoch))

        def pin_backup(backup: KeyBackupMetadata, digest: str) -> None:
            nonlocal found
            found = self.write_header_pin_to_host(
                found, pin.with_entries(PinEntry(BACKUP, epoch, digest, backup.sha256))
            )
            listed = self.records.get_header_list(context)
            listed.write_key_dates(list_dates_for_backup(pin))
            listed.announce(backup)

        self.records.save_header_backup(
            context, self.volume.uuid, epoch, self.fetch_header_backup(found), pin_backup
        )
        return self.authenticate_and_pin_header(found)

    def remove_luks_token(self, found: LuksHeader, number: int) -> LuksHeader:
        return self.run_call(host_call(remove_token, self.volume.device, found.digest, number))

    def _execute_step(
        self, step: KeyStep, found: LuksHeader, observed: ObservedVolumeKeys
    ) -> LuksHeader:
        """Make one planned change to the keyslots, tokens or key backups, and return the resulting
        LUKS header with its trusted digests.
        """
        token = step.token
        match step.change:
            case KeyChange.ESCROW:
                return self._escrow_new_recovery_key(found, token.epoch)
            case KeyChange.STAGE:
                return self._write_staged_token(found, token, plan.select_unlocking_token(observed))
            case KeyChange.ADD:
                return self._add_staged_key_to_keyslot(
                    found, token, plan.select_unlocking_token(observed)
                )
            case KeyChange.BIND:
                return self._write_token(found, replace(token, staged=False), token)
            case KeyChange.KILL:
                return self._remove_keyslot(found, step.number, token)
            case KeyChange.REMOVE_TOKEN:
                self._check_old_key_revoked(found, observed, step.number)
                return self.remove_luks_token(found, step.number)
            case KeyChange.BACKUP:
                pin = self.get_stored_header_pin(found)
                if found.image not in pin.get_backed_up_header_digests():
                    pin = self.test_keys_before_header_backup(found)
                return self.store_header_backup(
                    found, pin, plan.compute_next_backup_epoch(observed)
                )
            case KeyChange.FORGET:
                newest = observed.get_current_token(Purpose.RECOVERY)
                context = self.volume.make_encryption_context(BACKUP)
                self.records.delete_before_epoch(context, max(observed.backups, default=0), BACKUP)
                if newest:
                    self.records.delete_before_epoch(context, newest.epoch, Purpose.RECOVERY)
                return found

    def _escrow_new_recovery_key(self, found: LuksHeader, epoch: int) -> LuksHeader:
        key, purpose = recovery_key_format.generate_recovery_key().passphrase, Purpose.RECOVERY
        fingerprint = compute_key_fingerprint(key, self.volume.uuid, purpose, epoch)

        def pin_recovery_key(_: KeyBackupMetadata, digest: str) -> None:
            nonlocal found
            entry = PinEntry(str(purpose), epoch, digest, fingerprint)
            found = self.write_header_pin_to_host(
                found,
                self.get_stored_header_pin(found)
                .with_entries(entry)
                .with_keys_dated_today(entry.stable_key_id),
            )

        self.records.save_recovery_key(
            self.volume.make_encryption_context(purpose),
            self.volume.uuid,
            epoch,
            key,
            pin_recovery_key,
        )
        return found

    def _write_staged_token(
        self, found: LuksHeader, token: Token, unlocking_token: Token
    ) -> LuksHeader:
        """Write a LUKS token that announces a new key before it is added to a keyslot. A machine
        key is generated, wrapped and recorded as trusted here.

        :param unlocking_token: the token of an existing key, which authorizes the change.
        """
        if token.purpose is Purpose.VOLUME:
            # Fail first if this operator cannot unwrap, so that not even the pin changes.
            self.unwrap_token_key(unlocking_token)
            # The plaintext key is discarded here: the next step unwraps it from the token.
            key, wrapped = self.custody.new_key(self.volume.make_encryption_context(token.purpose))
            token = replace(token, wrapped=wrapped)
            fingerprint = compute_key_fingerprint(key, self.volume.uuid, token.purpose, token.epoch)
            entry = replace(make_pin_entry_for_token(token), fingerprint=fingerprint)
            found = self.write_header_pin_to_host(
                found,
                self.get_stored_header_pin(found)
                .with_entries(entry)
                .with_keys_dated_today(entry.stable_key_id),
            )
        return self._write_token(found, token, unlocking_token)

    def _write_token(self, found: LuksHeader, token: Token, unlocking_token: Token) -> LuksHeader:
        """Write a LUKS token, provided that the key of *unlocking_token* opens its keyslot."""
        assert token.id is not None and unlocking_token.slot is not None
        device, key = self.volume.device, self.unwrap_verified_key(found, unlocking_token)
        call = host_call(
            write_token, device, found.digest, token.id, token.to_json(), unlocking_token.slot, key
        )
        with self.explain_wrong_key(found, unlocking_token):
            return self.run_call(call)

    def _remove_keyslot(self, found: LuksHeader, slot: int, kept: Token) -> LuksHeader:
        assert kept.slot is not None
        key = self.unwrap_verified_key(found, kept)
        call = host_call(remove_key, self.volume.device, found.digest, slot, kept.slot, key)
        with self.explain_wrong_key(found, kept):
            return self.run_call(call)

    def _add_staged_key_to_keyslot(
        self, found: LuksHeader, token: Token, unlocking_token: Token
    ) -> LuksHeader:
        entry = self.get_stored_header_pin(found).find_entry(token.purpose, token.epoch)
        if entry is None or not entry.fingerprint:
            raise header_authentication.NotAuthenticError(
                f"LUKS token {token.id} of {self.volume.device} names a new "
                f"{token.purpose.display_name} that cannot be authenticated, as the host has no "
                "record that strongbox created it. The key is not in use yet: remove the token on "
                "the host with cryptsetup token "
                f"remove --token-id {token.id} {self.volume.device}, and run again"
            )
        kdf = "pbkdf2" if token.purpose is Purpose.VOLUME else "argon2id"
        assert unlocking_token.slot is not None and token.slot is not None
        old, new = (self.unwrap_verified_key(found, item) for item in (unlocking_token, token))
        device = self.volume.device
        call = host_call(
            add_key, device, found.digest, unlocking_token.slot, token.slot, kdf, old, new
        )
        with self.explain_wrong_key(found, unlocking_token, token):
            return self.run_call(call)

    def _check_old_key_revoked(
        self, found: LuksHeader, observed: ObservedVolumeKeys, number: int
    ) -> None:
        """Raise `OperatorError` if a replaced key still opens a keyslot. Called before its token is
        removed.
        """
        old = next((token for token in observed.tokens if token.id == number), None)
        current = old and observed.get_current_token(old.purpose)
        if not old or not current or old.epoch >= current.epoch:
            return
        try:
            key = self.unwrap_token_key(old)
        except CustodyAway:
            raise
        except KEY_STEP_ERRORS as error:
            # A lost key is a reason to rotate. Its own keyslot is gone, and any other is reported.
            self.warn(
                f"the old {old.purpose.display_name} was not tested against the keyslots: {error}"
            )
            return
        slots = sorted(observed.keyslots)
        call = host_call(list_keyslots_opened_by_key, self.volume.device, found.digest, slots, key)
        if opened := run_key_query(self.runner, call):
            raise OperatorError(
                f"the old {old.purpose.display_name} of {self.volume.name} still opens keyslot "
                f"{opened[0]}, so the rotation is not complete: run `strongbox run "
                f"rotate-volume-keys --volumes-keyslot-confirm {self.volume.name}/{opened[0]}`"
            )

    def run_call[T](self, call: HostCall[T]) -> T:
        """Make a call that changes the volume, once. Raise `ScriptError` if it fails."""
        return run_key_call(self.runner, call)

    @contextmanager
    def explain_wrong_key(self, found: LuksHeader, *keys: Token) -> Iterator[None]:
        """Add the tokens whose keys a call uses, and the remedy, to the error for a wrong key."""
        try:
            yield
        except ScriptError as error:
            # During a re-encryption no other key opens the volume, so do not advise removing the
            # token.
            if error.status != WRONG_KEY or not keys or found.mandatory_requirements:
                raise
            named = " or ".join(
                f"LUKS token {token.id} ({token.purpose.display_name}, epoch {token.epoch})"
                for token in keys
            )
            other_key = (
                "have the recovery key"
                if keys[-1].purpose is Purpose.VOLUME
                else "the machine key still opens the volume"
            )
            raise ScriptError(
                f"{error}: {named} does not match that keyslot; nothing was changed. Restore the "
                f"header: strongbox run restore-header --volumes-restore {self.volume.name}. Only "
                f"if you changed that keyslot yourself and {other_key}, remove the token on the "
                f"host instead (cryptsetup token remove --token-id {keys[-1].id} "
                f"{self.volume.device}), and run again",
                WRONG_KEY,
                error.kind,
            ) from None


def _strip_unpredictable_fields(observed: ObservedVolumeKeys) -> ObservedVolumeKeys:
    """Return a volume's key state without what cannot be predicted (digests, wrapped keys, the
    host's trust records), to compare it with a simulated state.
    """
    tokens = tuple(replace(token, wrapped=None) for token in observed.tokens)
    backup = "" if observed.backup != observed.image else "current"
    return replace(
        observed,
        tokens=tokens,
        image="",
        backup=backup,
        pinned={},
        announced={},
        unproven=frozenset(),
    )
