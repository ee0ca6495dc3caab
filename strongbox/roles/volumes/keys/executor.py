"""Executes the key management steps of `plan` on one LUKS volume, through any script runner."""

from __future__ import annotations

import base64
import gzip
import hashlib
import hmac
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from pydantic import TypeAdapter, ValidationError

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.custody import recovery_key
from strongbox.roles.custody.key_backup_file import Head
from strongbox.roles.custody.key_backups import Records
from strongbox.roles.custody.protocol import Custody, CustodyAway, CustodyError
from strongbox.roles.volumes.files import VolumeKeys
from strongbox.roles.volumes.keys import pinning, plan, trust
from strongbox.roles.volumes.keys.plan import Change, Goal, Step
from strongbox.roles.volumes.luks2 import Header, read_backup
from strongbox.roles.volumes.pin import BACKUP, Pin, Pinned, key_fingerprint, token_entry
from strongbox.roles.volumes.scripts import WRONG_KEY, Runner, Script, ScriptError, key_line, run
from strongbox.roles.volumes.token import KeysSeen, Purpose, Token

ERRORS = (CustodyError, OperatorError)
_HEADERS = TypeAdapter(dict[str, Header])


def look(runner: Runner, volume: VolumeKeys) -> Header:
    return _read(volume, run(runner, Script("keys-look", (volume.device,))))


def _read(volume: VolumeKeys, said: Sequence[str]) -> Header:
    try:
        return _HEADERS.validate_json("".join(said))[volume.device]
    except ValidationError:
        raise OperatorError(
            f"the host's report on the LUKS header of {volume.device} cannot be parsed: run again; "
            "if it happens again, this is a bug in strongbox: report it"
        ) from None


def keys_seen(volume: VolumeKeys, found: Header, records: Records) -> KeysSeen:
    """Authenticate the header, and return the volume's keys according to it and the key backups.
    Unwraps no key.

    :raises OperatorError: if the device is not this volume, or its header is damaged or not
        authentic.
    """
    check(volume, found)
    assessed = trust.assess(volume, found, records)
    observed = _with_records(found.keys, volume, records, assessed.pin)
    if adoption := assessed.adoption:
        tokens = tuple(token for token in observed.tokens if token not in adoption.tokens)
        set_aside = {(head.context.purpose, head.epoch) for head in adoption.records}
        escrowed = frozenset(
            epoch for epoch in observed.escrowed if (Purpose.RECOVERY, epoch) not in set_aside
        )
        backups = frozenset(epoch for epoch in observed.backups if (BACKUP, epoch) not in set_aside)
        image = f"{observed.image}~" if adoption.tokens else observed.image
        return replace(observed, tokens=tokens, escrowed=escrowed, backups=backups, image=image)
    return observed


def formatted(volume: VolumeKeys, records: Records) -> KeysSeen:
    """Return the key state that formatting will leave, including any key backups of the volume's
    previous disk.
    """
    seen = KeysSeen(frozenset({0}), (Token(0, 1),), image="formatted")
    return _with_records(seen, volume, records, Pin())


def _with_records(seen: KeysSeen, volume: VolumeKeys, records: Records, pin: Pin) -> KeysSeen:
    """Return *seen* with the epochs and digests from the volume's key backups and pin."""
    backups = trust.header_backups(volume, records)
    escrowed = frozenset(item.epoch for item in trust.recovery_keys(volume, records))
    # A backup that is not pinned, such as a rewrapped one, is replaced.
    is_pinned = backups and records.digest(backups[0]) in {item.digest for item in pin.of(BACKUP)}
    return replace(
        seen,
        escrowed=escrowed,
        backups=frozenset(item.epoch for item in backups),
        backup=backups[0].sha256 if is_pinned else "",
        pinned=pin.epochs,
        announced={str(purpose): pin.newest(purpose) for purpose in (*Purpose, BACKUP)},
        unproven=escrowed - {item.epoch for item in pin.of(Purpose.RECOVERY) if item.fingerprint},
    )


def check(volume: VolumeKeys, found: Header) -> None:
    """Raise `OperatorError` unless the header is this volume's, is intact, and shows no unfinished
    re-encryption.
    """
    check_disk(volume, found)
    plan.check(found.requirements, found.whole, volume.name)


def check_disk(volume: VolumeKeys, found: Header) -> None:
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
class Life:
    """Carries out key changes on one LUKS volume, and updates its pin and key backups.

    :param warn: called with a message when a step has to skip a test.
    """

    volume: VolumeKeys
    runner: Runner
    custody: Custody
    records: Records
    warn: Callable[[str], None] = lambda _: None

    def look(self) -> tuple[Header, KeysSeen]:
        header = look(self.runner, self.volume)
        return header, keys_seen(self.volume, header, self.records)

    def reach(self, goal: Goal | None = None) -> Iterator[Step]:
        """Execute key management steps until the goal is reached, and yield each one when it is
        done.

        After a failure at any point, the volume still has a recoverable key, and the same call
        resumes the work.

        :param goal: by default, add only what the volume lacks.
        :raises OperatorError, CustodyError: if a step fails.
        """
        header = look(self.runner, self.volume)
        check(self.volume, header)
        header = self.authenticated(header)
        observed = keys_seen(self.volume, header, self.records)
        goal = goal or plan.goal(observed)
        while (step := plan.next_step(observed, goal)) is not None:
            expected = plan.after(observed, step)
            header = self._do(step, header, observed)
            check(self.volume, header)
            header = self.authenticated(header)
            observed = keys_seen(self.volume, header, self.records)
            if _outline(observed) != _outline(expected):
                raise OperatorError(
                    f"after the step {str(step)!r} the header of {self.volume.device} is not as "
                    "expected; another program may be changing it: make sure that no other deploy "
                    "or cryptsetup command is working on that disk, then run again"
                )
            yield step

    def authenticate(self) -> list[str]:
        """Read and authenticate the LUKS header, update its pin, and return messages for the
        operator.
        """
        header = look(self.runner, self.volume)
        check_disk(self.volume, header)
        return pinning.update_pin(self, header)[1]

    def authenticated(self, found: Header) -> Header:
        """Authenticate a header that was just read, update its pin, and return the header with the
        new pin.
        """
        return pinning.update_pin(self, found)[0]

    def pin(self, found: Header) -> Pin:
        return trust.stored_pin(self.volume, found) or Pin()

    def store_pin(self, found: Header, pin: Pin) -> Header:
        """Write the pin to the host if it has changed, and return the header with that pin."""
        if pin == trust.stored_pin(self.volume, found):
            return found
        self.run("keys-pin", found, self.volume.uuid, text=(pin.to_json(),))
        return replace(found, pins={**found.pins, self.volume.uuid: pin.to_json()})

    def key_of(self, token: Token) -> bytes:
        """Unwrap and return the key of a LUKS token. A recovery key comes from the key backups."""
        wrapped = token.wrapped or self._record_of(token).wrapped
        return self.custody.unwrap(wrapped, self.volume.context(token.purpose))

    def pinned_key(self, found: Header, token: Token) -> bytes:
        """Unwrap the key of a LUKS token, and reject a backed-up recovery key that does not match
        its pinned fingerprint.
        """
        key, entry = self.key_of(token), self.pin(found).entry(token.purpose, token.epoch)
        # The pin has the digest of a token's wrapped key, but a key backup may have been rewrapped.
        if token.wrapped is None and entry and entry.fingerprint:
            fingerprint = key_fingerprint(key, self.volume.uuid, token.purpose, token.epoch)
            if not hmac.compare_digest(fingerprint, entry.fingerprint):
                raise trust.replaced_record(self._record_of(token).path)
        return key

    def _record_of(self, token: Token) -> Head:
        for record in trust.recovery_keys(self.volume, self.records):
            if record.epoch == token.epoch:
                return record
        raise OperatorError(
            f"the recovery key of epoch {token.epoch} is not in the key backups on this machine: "
            "get the latest key backups from version control"
        )

    def prove(self, found: Header, token: Token) -> None:
        """Raise `ScriptError` unless the token's key opens its keyslot (any keyslot, if the token
        names none).
        """
        self.run("keys-prove", found, "" if token.slot is None else str(token.slot), keys=(token,))

    def opens(self, found: Header, token: Token) -> bool:
        """Return whether the token's key opens its keyslot. Errors other than a wrong key are
        raised.
        """
        try:
            self.prove(found, token)
        except ScriptError as error:
            if error.status == WRONG_KEY:
                return False
            raise
        return True

    def backup(self, found: Header) -> bytes:
        lines = self.run("keys-header", found)
        try:
            image = gzip.decompress(base64.b64decode("".join(lines), validate=True))
        except (ValueError, OSError, EOFError) as error:
            raise OperatorError(
                f"the header backup of {self.volume.device} is damaged: it was corrupted on its "
                "way from the host and was not saved; run again"
            ) from error
        if hashlib.sha256(image).hexdigest() != found.image or read_backup(image) is None:
            raise OperatorError(
                f"the header backup of {self.volume.device} is incomplete: it does not match the "
                "header on the host and was not saved; run again"
            )
        return image

    def proven(self, found: Header) -> Pin:
        """Test both keys against their keyslots, and return the pin with the recovery key's
        fingerprint added.

        A header that these keys do not open must not replace a good backup.
        """
        pin = self.pin(found)
        for token in filter(None, map(found.keys.current, Purpose)):
            if not self.opens(found, token):
                raise OperatorError(
                    f"the {token.purpose.label} of {self.volume.name} does not open keyslot "
                    f"{token.slot}, so the header is not backed up: restore it with "
                    f"deploys/restore_header.py --data volumes_restore={self.volume.name}"
                )
            if token.purpose is Purpose.RECOVERY:
                pin = pin.adding(pinning.fingerprinted(self, pin, token))
        return pin

    def put_backup(self, found: Header, pin: Pin, epoch: int) -> Header:
        """Pin and store a backup of the LUKS header, and return the header with its new pin."""

        def pin_backup(head: Head, digest: str) -> None:
            nonlocal found
            found = self.store_pin(found, pin.adding(Pinned(BACKUP, epoch, digest, head.sha256)))

        context = self.volume.context(BACKUP)
        self.records.put_header(context, self.volume.uuid, epoch, self.backup(found), pin_backup)
        return self.authenticated(found)

    def remove_token(self, found: Header, number: int) -> Header:
        return self._change("keys-token", found, "remove", str(number))

    def _do(self, step: Step, found: Header, seen: KeysSeen) -> Header:
        """Execute one key management step, and return the resulting header with its pin."""
        token = step.token
        match step.change:
            case Change.ESCROW:
                return self._escrow(found, token.epoch)
            case Change.STAGE:
                return self._stage(found, token, plan.authority(seen))
            case Change.ADD:
                return self._add(found, token, plan.authority(seen))
            case Change.BIND:
                text = (replace(token, staged=False).to_json(),)
                slots = str(token.id), str(token.slot)
                return self._change("keys-token", found, "write", *slots, text=text, keys=(token,))
            case Change.KILL:
                slots = str(step.number), str(token.slot)
                return self._change("keys-kill", found, *slots, keys=(token,))
            case Change.REMOVE_TOKEN:
                self._check_retired(found, seen, step.number)
                return self.remove_token(found, step.number)
            case Change.BACKUP:
                pin = self.pin(found)
                if found.image not in pin.backed_up():
                    pin = self.proven(found)
                return self.put_backup(found, pin, plan.backup_epoch(seen))
            case Change.FORGET:
                newest = seen.current(Purpose.RECOVERY)
                context = self.volume.context(BACKUP)
                self.records.forget_before(context, max(seen.backups, default=0), BACKUP)
                if newest:
                    self.records.forget_before(context, newest.epoch, Purpose.RECOVERY)
                return found

    def _escrow(self, found: Header, epoch: int) -> Header:
        key, purpose = recovery_key.generate().passphrase, Purpose.RECOVERY
        fingerprint = key_fingerprint(key, self.volume.uuid, purpose, epoch)

        def pin_recovery_key(_: Head, digest: str) -> None:
            nonlocal found
            entry = Pinned(str(purpose), epoch, digest, fingerprint)
            found = self.store_pin(found, self.pin(found).adding(entry).dating(entry.identity))

        self.records.put_recovery(
            self.volume.context(purpose), self.volume.uuid, epoch, key, pin_recovery_key
        )
        return found

    def _stage(self, found: Header, token: Token, by: Token) -> Header:
        """Announce the next key in a LUKS token. A machine key is generated, wrapped and pinned
        here.

        :param by: the token of an existing key, which authorizes the change.
        """
        if token.purpose is Purpose.VOLUME:
            # Fail first if this operator cannot unwrap, so that not even the pin changes.
            self.key_of(by)
            # The plaintext key is discarded here: the next step unwraps it from the token.
            key, wrapped = self.custody.new_key(self.volume.context(token.purpose))
            token = replace(token, wrapped=wrapped)
            fingerprint = key_fingerprint(key, self.volume.uuid, token.purpose, token.epoch)
            entry = replace(token_entry(token), fingerprint=fingerprint)
            found = self.store_pin(found, self.pin(found).adding(entry).dating(entry.identity))
        slots, text = (str(token.id), str(by.slot)), (token.to_json(),)
        return self._change("keys-token", found, "stage", *slots, text=text, keys=(by,))

    def _add(self, found: Header, token: Token, by: Token) -> Header:
        entry = self.pin(found).entry(token.purpose, token.epoch)
        if entry is None or not entry.fingerprint:
            raise trust.NotAuthenticError(
                f"LUKS token {token.id} of {self.volume.device} names a new {token.purpose.label} "
                "that cannot be authenticated, as the host has no record that strongbox created "
                "it. The key is not in use yet: remove the token on the host with cryptsetup token "
                f"remove --token-id {token.id} {self.volume.device}, and run again"
            )
        kdf = "pbkdf2" if token.purpose is Purpose.VOLUME else "argon2id"
        return self._change("keys-add", found, str(by.slot), str(token.slot), kdf, keys=(by, token))

    def _check_retired(self, found: Header, seen: KeysSeen, number: int) -> None:
        """Raise `OperatorError` if a replaced key still opens a keyslot. Called before its token is
        removed.
        """
        old = next((token for token in seen.tokens if token.id == number), None)
        current = old and seen.current(old.purpose)
        if not old or not current or old.epoch >= current.epoch:
            return
        try:
            key = self.key_of(old)
        except CustodyAway:
            raise
        except ERRORS as error:
            # A lost key is a reason to rotate. Its own keyslot is gone, and any other is reported.
            self.warn(f"the old {old.purpose.label} was not tested against the keyslots: {error}")
            return
        slots = map(str, sorted(seen.keyslots))
        script = Script("keys-opened", (self.volume.device, found.digest, *slots), (key_line(key),))
        if opened := "".join(run(self.runner, script)).split():
            raise OperatorError(
                f"the old {old.purpose.label} of {self.volume.name} still opens keyslot "
                f"{opened[0]}, so the rotation is not complete: run deploys/rotate_volume_keys.py "
                f"--data volumes_keyslot_confirm={self.volume.name}/{opened[0]}"
            )

    def _change(
        self,
        name: str,
        found: Header,
        *rest: str,
        text: tuple[str, ...] = (),
        keys: tuple[Token, ...] = (),
    ) -> Header:
        """Run a host script that changes the LUKS header, and return the new header."""
        return _read(self.volume, self.run(name, found, *rest, text=text, keys=keys))

    def run(
        self,
        name: str,
        found: Header,
        *rest: str,
        text: tuple[str, ...] = (),
        keys: tuple[Token, ...] = (),
    ) -> Sequence[str]:
        """Run a key script on the host, and return its output lines. It refuses any header other
        than *found*.

        :param text: lines for its stdin.
        :param keys: tokens whose unwrapped keys follow on stdin. The error names them if a key is
            wrong.
        """
        stdin = (*text, *(key_line(self.pinned_key(found, token)) for token in keys))
        script = Script(name, (self.volume.device, found.digest, *rest), stdin)
        try:
            return run(self.runner, script)
        except ScriptError as error:
            # During a re-encryption no other key opens the volume, so do not advise removing the
            # token.
            if error.status != WRONG_KEY or not keys or found.requirements or "go-on" in rest:
                raise
            named = " or ".join(
                f"LUKS token {token.id} ({token.purpose.label}, epoch {token.epoch})"
                for token in keys
            )
            other_key = (
                "have the recovery key"
                if keys[-1].purpose is Purpose.VOLUME
                else "the machine key still opens the volume"
            )
            raise ScriptError(
                f"{error}: {named} does not match that keyslot; nothing was changed. Restore the "
                "header: pyinfra INVENTORY deploys/restore_header.py --data "
                f"volumes_restore={self.volume.name}. Only if you changed that keyslot yourself "
                f"and {other_key}, remove the token on the host instead (cryptsetup token remove "
                f"--token-id {keys[-1].id} {self.volume.device}), and run again",
                WRONG_KEY,
            ) from None


def _outline(seen: KeysSeen) -> KeysSeen:
    """Return the key state without the digests, wrapped keys and pin data that the plan cannot
    predict.
    """
    tokens = tuple(replace(token, wrapped=None) for token in seen.tokens)
    backup = "" if seen.backup != seen.image else "current"
    return replace(
        seen, tokens=tokens, image="", backup=backup, pinned={}, announced={}, unproven=frozenset()
    )
