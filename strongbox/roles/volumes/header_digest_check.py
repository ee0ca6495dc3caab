"""Authenticates a LUKS2 header against its pin, a file of trusted digests on the host's root disk.

LUKS2 does not authenticate its header, and anyone can wrap a key for age recipients. The pin
therefore lists, by digest, what a run may trust: the volume key and cipher, the wrapped keys in the
tokens, and the key backups on the operator's machine. Keys and backups are pinned before they are
written, so what an interrupted run leaves behind is authentic. A pin holds no secret.

Runs on hosts too, with Python 3.9's standard library.
"""

from __future__ import annotations

import datetime
import hashlib
import hmac
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from strongbox.roles.volumes.token import ObservedVolumeKeys, Purpose, Token, seen

#: Has one pin for each volume, ``UUID.json``, the dates of its keys, ``UUID.dates``, and the check
#: value of its volume key, ``UUID.check``.
PIN_DIR = "/etc/strongbox/luks"
#: Lists the volumes that were set up on a host. Releases with pins add ``pinned MAPPING``, and
#: those with key check values ``checked MAPPING UUID``.
DECLARED = "/etc/strongbox/volumes"
CIPHER, CIPHER_KEY_BYTES = "aes-xts-plain64", 64
#: The purpose of a pinned header backup.
BACKUP = "header"
#: The purpose of an entry that retires all keys up to its epoch: the next run replaces them.
RETIRED = "retired"
#: Accepts any next volume key. It is never stored.
ANY_KEY = "*"
_PIN_FORMAT = 1
# From v2 on, cryptsetup authenticates the parameters of a re-encryption (CVE-2021-4122).
_REENCRYPTION = re.compile(r"online-reencrypt-v[2-9]")


class HeaderMismatchError(ValueError):
    """A LUKS header does not match its pin (the trusted digests stored on the host), or is one that
    strongbox would never write. The message says what differs.
    """


@dataclass(frozen=True, order=True)
class PinEntry:
    """The digests by which a host trusts one machine key, recovery key or LUKS header backup.

    :param digest: the digest of the wrapped key in the token, or of the file in the key backups.
    :param fingerprint: identifies the content, and survives rewrapping. A key gets one once
        strongbox has generated it or seen it open a keyslot; only then may it be added to a
        keyslot.
    """

    purpose: str
    epoch: int
    digest: str = ""
    fingerprint: str = ""

    @property
    def stable_key_id(self) -> str:
        """A stable identifier of the key: a machine key's digest, or a recovery key's fingerprint,
        which survives rewrapping.
        """
        return self.digest if self.purpose == Purpose.VOLUME else self.fingerprint

    @property
    def backup_key_id(self) -> str:
        """An identifier that the header alone yields: a new host has no fingerprints."""
        return f"recovery-{self.epoch}" if self.purpose == Purpose.RECOVERY else self.stable_key_id


@dataclass(frozen=True)
class Pin:
    """The trusted digests of one volume's LUKS header, keys and key backups. The empty pin matches
    no header.

    :param volume_key: digest of the header's own digest of the volume key.
    :param next_volume_key: the same for the new key of a re-encryption.
    :param layout: digest of the data segment, the size of the keyslot area and the persistent
        flags.
    :param epochs: for the machine key and the recovery key, the newest epoch (rotation counter)
        that had a keyslot. No older key may be current.
    :param adopted: digest of the header with its key material when a volume that already existed
        was first pinned.
    :param reencrypted: a re-encryption has removed the recovery key's keyslot, and it has not been
        added again.
    :param created: the day (UTC) on which each key was generated, by `PinEntry.stable_key_id` or by
        the digest of a volume key. A key that predates the first pin has none. Hosts store these
        beside the pin.
    """

    volume_key: str = ""
    next_volume_key: str = ""
    layout: str = ""
    epochs: Mapping[str, int] = field(default_factory=dict)
    entries: tuple[PinEntry, ...] = ()
    adopted: str = ""
    reencrypted: bool = False
    created: Mapping[str, str] = field(default_factory=dict)

    def to_json(self) -> str:
        data = {"format": _PIN_FORMAT, **asdict(self)}
        if not self.created:
            del data["created"]
        return json.dumps(data, sort_keys=True)

    @classmethod
    def from_json(cls, text: str) -> Pin:
        """Damaged text gives the empty pin, which matches no header."""
        try:
            data = json.loads(text)
            if data.pop("format") != _PIN_FORMAT:
                return cls()
            return cls(**data | {"entries": tuple(PinEntry(**item) for item in data["entries"])})
        except (AttributeError, KeyError, TypeError, ValueError):
            return cls()

    def find_entry(self, purpose: str, epoch: int) -> PinEntry | None:
        return next((item for item in self.list_entries(purpose) if item.epoch == epoch), None)

    def list_entries(self, purpose: str) -> list[PinEntry]:
        return [item for item in self.entries if item.purpose == purpose]

    def get_newest_epoch(self, purpose: str) -> int:
        """Return the highest epoch among the entries of that purpose; 0 if there is none."""
        return max((item.epoch for item in self.list_entries(purpose)), default=0)

    def get_backed_up_header_digests(self) -> set[str]:
        """Return the digests of the LUKS headers whose backups the host trusts."""
        return {item.fingerprint for item in self.list_entries(BACKUP)}

    def with_entries(self, *entries: PinEntry) -> Pin:
        """Return a copy that also trusts these keys or header backups. Each replaces any entry of
        the same kind and epoch (rotation counter).
        """
        merged = {(item.purpose, item.epoch): item for item in (*self.entries, *entries)}
        return replace(self, entries=tuple(sorted(merged.values())))

    def with_keys_dated_today(self, *identities: str) -> Pin:
        """Return a copy that records today as these keys' creation date."""
        today = datetime.datetime.now(datetime.timezone.utc).date().isoformat()
        return replace(self, created={**self.created, **dict.fromkeys(identities, today)})

    def with_key_creation_dates_from(self, other: Pin) -> Pin:
        """Return a copy with each key's creation date taken from *other*."""
        own = {
            self.volume_key,
            self.next_volume_key,
            *(item.stable_key_id for item in self.entries),
            *(item.backup_key_id for item in self.entries),
        }
        return replace(self, created={key: day for key, day in other.created.items() if key in own})

    def without_entries(self, entries: Iterable[PinEntry]) -> Pin:
        return replace(self, entries=tuple(sorted(set(self.entries) - set(entries))))


def compute_key_fingerprint(key: bytes, uuid: str, purpose: str, epoch: int) -> str:
    """Return an HMAC that binds a key to its volume, purpose (machine or recovery key) and epoch
    (rotation counter).

    It does not help to guess the key, which has at least 256 random bits.
    """
    return hmac.new(key, f"strongbox pin {uuid} {purpose} {epoch}".encode(), "sha256").hexdigest()


def make_pin_entry_for_token(token: Token) -> PinEntry:
    digest = _json_digest(token.wrapped.as_dict()) if token.wrapped else ""
    return PinEntry(str(token.purpose), token.epoch, digest)


def must_be_pinned(declared: Iterable[str], mapping: str) -> bool:
    """Return whether the host's volume list (the lines of `DECLARED`) says that trusted digests
    were stored for the volume's LUKS header, and so must exist.
    """
    return f"pinned {mapping}" in declared


def pin_of(metadata: Mapping[str, Any]) -> Pin:
    """Compute the pin (set of trusted digests) that matches this LUKS header as it is now.

    :raises HeaderMismatchError: for a header that strongbox would never write.
    """
    try:
        keys = seen(metadata)
        pin = _digest_volume_keys_and_layout(metadata, keys)
    except HeaderMismatchError:
        raise
    except (AttributeError, KeyError, TypeError, ValueError):
        raise HeaderMismatchError("its metadata is not that of a LUKS2 volume") from None
    epochs = {
        str(token.purpose): token.epoch for token in map(keys.get_current_token, Purpose) if token
    }
    lacks_recovery = bool(keys.list_tokens(Purpose.RECOVERY)) and Purpose.RECOVERY not in epochs
    return replace(pin, epochs=epochs, reencrypted=lacks_recovery).with_entries(
        *map(make_pin_entry_for_token, keys.tokens)
    )


def check_header(metadata: Mapping[str, Any], pin: Pin) -> Pin:
    """Authenticate a LUKS header against its pin (trusted digests), and return the pin updated for
    the key changes that the header has completed.

    Keyslots and tokens of other programs are not pinned: no run uses them, and checks report them.

    :raises HeaderMismatchError: if the header contains a key or layout that is not pinned.
    """
    header_pin = pin_of(metadata)
    check_no_swap_or_rollback(header_pin, pin)
    for token in seen(metadata).tokens:
        entry = pin.find_entry(token.purpose, token.epoch)
        if entry is None or (
            token.wrapped and entry.digest != make_pin_entry_for_token(token).digest
        ):
            raise HeaderMismatchError(
                f"token {token.id} has a {token.purpose.display_name} (epoch {token.epoch}) that "
                "is retired or that strongbox did not write"
            )
    epochs = {**pin.epochs, **header_pin.epochs}
    retired = [
        item
        for item in pin.entries
        if item.epoch < epochs.get(item.purpose, 0)
        and not header_pin.find_entry(item.purpose, item.epoch)
    ]
    has_moved = pin.reencrypted or header_pin.volume_key != pin.volume_key
    advanced = replace(
        header_pin,
        epochs=epochs,
        entries=pin.entries,
        adopted=pin.adopted,
        reencrypted=header_pin.reencrypted and has_moved,
    )
    return advanced.without_entries(retired).with_key_creation_dates_from(pin)


def check_no_swap_or_rollback(found: Pin, known: Pin) -> None:
    """Raise `HeaderMismatchError` if a LUKS header has another volume key or layout than the
    trusted one, or predates a key rotation.

    :param found: the digests of the header on disk.
    :param known: the trusted digests.
    """
    before, after = known.volume_key, known.next_volume_key
    if not before:
        raise HeaderMismatchError(
            "its pin is damaged, or is that of an erased disk (the pin is the host's record of the "
            f"header's digests, in {PIN_DIR})"
        )
    if after == ANY_KEY:
        allowed = [(before, ""), (before, found.next_volume_key)]
    else:
        allowed = [(before, after), (after, "")]
    if (found.volume_key, found.next_volume_key) not in allowed:
        raise HeaderMismatchError("it has another volume key")
    if found.layout != known.layout:
        raise HeaderMismatchError("its data segment or its persistent flags were changed")
    for purpose, epoch in found.epochs.items():
        if epoch < known.epochs.get(purpose, 0):
            raise HeaderMismatchError(
                f"it is from before a key rotation: its {Purpose(purpose).display_name} has epoch "
                f"{epoch}, and epoch {known.epochs[purpose]} has replaced that"
            )


def list_volume_key_digests(metadata: Mapping[str, Any]) -> dict[str, Any]:
    """Return the header's digests of the keys that encrypt its data, by their values in a pin."""
    return {_identify_volume_key(it): it for it in metadata["digests"].values() if it["segments"]}


def has_other_volume_key(metadata: Mapping[str, Any], pin: Pin) -> bool:
    """Return whether the pin has a volume key, and a header of any form lacks it."""
    try:
        keys = set(list_volume_key_digests(metadata))
    except (AttributeError, KeyError, TypeError):
        keys = set()
    return bool(pin.volume_key) and not keys & {pin.volume_key, pin.next_volume_key}


def _identify_volume_key(digest: Mapping[str, Any]) -> str:
    return _json_digest(_omit_fields(digest, "keyslots", "segments"))


def _digest_volume_keys_and_layout(metadata: Mapping[str, Any], keys: ObservedVolumeKeys) -> Pin:
    """Validate the header's ciphers and keyslots, and return the digests of its volume keys and
    data layout as a `Pin`.
    """
    segments, config = metadata["segments"], metadata["config"]
    required = config.get("requirements", {}).get("mandatory", [])
    if not all(map(_REENCRYPTION.fullmatch, required)):
        raise HeaderMismatchError(f"it has the unsupported requirements {required!r}")
    for segment in segments.values():
        if (segment["type"], segment.get("encryption")) != ("crypt", CIPHER):
            cipher = segment.get("encryption", "none")
            raise HeaderMismatchError(f"its data cipher is {cipher!r}, not {CIPHER}")
    # A digest without a segment belongs to an unbound keyslot, or to a re-encryption's parameters.
    digests = [item for item in metadata["digests"].values() if item["segments"]]
    _check_keyslot_parameters(metadata["keyslots"], digests, keys)
    (last,) = [
        number
        for number, segment in segments.items()
        if not required or "backup-final" in segment.get("flags", ())
    ]
    digests.sort(key=lambda item: last in item["segments"])
    if len(digests) != (2 if required else 1):
        raise HeaderMismatchError(f"it has {len(digests)} volume keys")
    volume_keys = [*map(_identify_volume_key, digests)]
    layout = _json_digest(
        [_omit_fields(segments[last], "flags"), config.get("flags", []), config["keyslots_size"]]
    )
    return Pin(volume_keys[0], "".join(volume_keys[1:]), layout)


def _check_keyslot_parameters(
    keyslots: Mapping[str, Any], digests: list[Mapping[str, Any]], keys: ObservedVolumeKeys
) -> None:
    """Raise `HeaderMismatchError` for a keyslot with an unexpected cipher, key size, binding or
    priority.

    Any passphrase opens a keyslot with the null cipher, and anyone can add an unbound keyslot.
    """
    for number, keyslot in keyslots.items():
        if number != str(int(number)):  # it would be taken for the keyslot of that number
            raise HeaderMismatchError(f"it has a keyslot with the invalid number {number!r}")
        if keyslot["type"] == "reencrypt":
            continue
        cipher = keyslot["area"]["encryption"]
        if cipher != CIPHER:
            raise HeaderMismatchError(f"keyslot {number!r} has the cipher {cipher!r}, not {CIPHER}")
        is_bound = any(number in item["keyslots"] for item in digests)
        if is_bound and keyslot["key_size"] != CIPHER_KEY_BYTES:
            raise HeaderMismatchError(f"its volume key is not {CIPHER_KEY_BYTES * 8} bits long")
        if all(token.slot != int(number) for token in keys.tokens):
            continue
        if not is_bound:
            raise HeaderMismatchError(f"a token names keyslot {number}, which opens no data")
        if keyslot.get("priority", 1) not in (1, 2):
            raise HeaderMismatchError(f"keyslot {number} is marked to be skipped at unlocking")


def _omit_fields(data: Mapping[str, Any], *names: str) -> dict[str, Any]:
    return {name: value for name, value in data.items() if name not in names}


def _json_digest(data: object) -> str:
    return hashlib.sha256(json.dumps(data, sort_keys=True).encode()).hexdigest()


def list_dates_for_backup(pin: Pin) -> dict[str, str]:
    """Return the keys' creation dates, by `PinEntry.backup_key_id` or a volume key's digest."""
    renamed = {item.stable_key_id: item.backup_key_id for item in pin.entries}
    dates = {key: day for key, day in pin.created.items() if key not in renamed}
    return dates | {renamed[key]: day for key, day in pin.created.items() if key in renamed}
