"""Parses and writes the LUKS2 tokens in which a volume carries its own wrapped key.

A host has no other key state. A token as ``cryptsetup token export`` prints it::

    {"type": "strongbox", "keyslots": ["1"], "epoch": "3",
     "scheme": "age", "key_id": "…", "ciphertext": "…"}

The recovery key's token has the type ``strongbox-recovery`` and no wrapped key: that key is
escrowed in the key backups on the operator's machine, under the same epoch. A staged token
announces a key before it is added::

    {"type": "strongbox-next", "keyslots": [], "purpose": "volume", "slot": "2", "epoch": "4",
     "scheme": "age", "key_id": "…", "ciphertext": "…"}
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from strongbox.custody.protocol import CustodyError, WrappedKey
from strongbox.roles.volumes.names import RECOVERY_TOKEN_TYPE, TOKEN_TYPE

STAGED_TOKEN_TYPE = "strongbox-next"  # noqa: S105
_EPOCH = re.compile(r"[1-9][0-9]{0,17}")
KEYSLOTS = 32  # the number of keyslots in a LUKS2 header


class Purpose(str, Enum):
    """The two kinds of keyslot key: the machine key (``volume``) and the recovery key."""

    VOLUME = "volume"
    RECOVERY = "recovery"
    __str__ = str.__str__

    @property
    def display_name(self) -> str:
        return "machine key" if self is Purpose.VOLUME else "recovery key"


_TYPES = {Purpose.VOLUME: TOKEN_TYPE, Purpose.RECOVERY: RECOVERY_TOKEN_TYPE}
_PURPOSES = {kind: purpose for purpose, kind in _TYPES.items()}


class TokenError(ValueError):
    """A strongbox LUKS2 token is malformed."""


@dataclass(frozen=True)
class Token:
    """A strongbox LUKS2 token, which ties a machine key or recovery key to its keyslot.

    :param slot: the keyslot that its key opens, None if the token names none. During a
        re-encryption the key has two keyslots, for the old and the new volume key, and needs both
        to open the volume; this is the new one, which stays. For a staged token, it is the keyslot
        that the key will get.
    :param epoch: counts key changes from 1, and never decreases.
    :param wrapped: the wrapped key, in a machine key's token.
    :param id: the token's number in the header.
    :param staged: the token announces a key that may not have been added yet.
    """

    slot: int | None
    epoch: int
    wrapped: WrappedKey | None = None
    purpose: Purpose = Purpose.VOLUME
    id: int = 0
    staged: bool = False

    def to_json(self) -> str:
        """Return the token as one line of JSON, for ``cryptsetup token import``."""
        slots = [] if self.slot is None else [str(self.slot)]
        head: dict[str, Any] = {"type": _TYPES[self.purpose], "keyslots": slots}
        if self.staged:
            head = {"type": STAGED_TOKEN_TYPE, "keyslots": []}
            head |= {"purpose": str(self.purpose), "slot": str(self.slot)}
        head["epoch"] = str(self.epoch)
        return json.dumps(head | (self.wrapped.as_dict() if self.wrapped else {}))


def parse_luks_token(data: Mapping[str, Any], number: int = 0) -> Token | None:
    """Parse a strongbox LUKS2 token. Return None for another program's token.

    :param number: the token's number in the header.
    :raises TokenError: if a strongbox token is malformed.
    """
    kind = data.get("type")
    staged = kind == STAGED_TOKEN_TYPE
    if not staged and kind not in _TYPES.values():
        return None
    damaged = f"its LUKS token {number} of type {kind} is damaged"
    slots, epoch = data.get("keyslots"), data.get("epoch")
    if not isinstance(slots, list) or len(slots) > 2 or not _EPOCH.fullmatch(str(epoch)):
        raise TokenError(f"{damaged} (its keyslots or epoch field is missing or invalid)")
    try:
        purpose = Purpose(data["purpose"]) if staged else _PURPOSES[str(kind)]
        wrapped = WrappedKey.from_dict(data) if purpose is Purpose.VOLUME else None
        slot = max(map(int, [data["slot"]] if staged else slots), default=None)
    except CustodyError as error:
        raise TokenError(f"{damaged} ({error})") from None
    except (KeyError, TypeError, ValueError):
        fields = "purpose or slot" if staged else "keyslots"
        raise TokenError(f"{damaged} (its {fields} field is missing or invalid)") from None
    if staged and slot not in range(KEYSLOTS):
        raise TokenError(f"{damaged} (its slot field is not a keyslot from 0 to {KEYSLOTS - 1})")
    return Token(slot, int(str(epoch)), wrapped, purpose, number, staged)


@dataclass(frozen=True)
class ObservedVolumeKeys:
    """The state of a volume's keys according to its LUKS header, key backups and pin (the host's
    trusted header digests).

    An epoch is a key's rotation counter; a purpose is machine key or recovery key.

    :param tokens: the valid strongbox tokens.
    :param damaged: the error for each malformed strongbox token, by token id.
    :param others: keyslots that other programs' tokens name.
    :param other_tokens: the ids of those tokens.
    :param image: digest of the header with its key material.
    :param escrowed: epochs of the recovery keys in the key backups.
    :param backups: epochs of the header backups, each at least the machine key's epoch at that
        time.
    :param backup: the value of `image` when the newest header backup was taken; empty if there is
        none.
    :param pinned: by purpose, the epoch that the pin records as reached.
    :param announced: by purpose, the highest epoch in the pin, whether it was reached or not.
    :param unproven: epochs of escrowed recovery keys of unknown origin, which must not be added to
        a keyslot.
    :param retired: the keys up to this epoch must be replaced, as their header was only confirmed.
    """

    keyslots: frozenset[int] = frozenset()
    tokens: tuple[Token, ...] = ()
    damaged: Mapping[int, str] = field(default_factory=dict)
    others: frozenset[int] = frozenset()
    other_tokens: frozenset[int] = frozenset()
    image: str = ""
    escrowed: frozenset[int] = frozenset()
    backups: frozenset[int] = frozenset()
    backup: str = ""
    pinned: Mapping[str, int] = field(default_factory=dict)
    announced: Mapping[str, int] = field(default_factory=dict)
    unproven: frozenset[int] = frozenset()
    retired: int = 0

    def list_tokens(self, purpose: Purpose) -> list[Token]:
        """Return the tokens of the machine key or the recovery key, the newest epoch first."""
        matching = [token for token in self.tokens if token.purpose is purpose]
        return sorted(matching, key=lambda token: (-token.epoch, token.id))

    def bound(self, purpose: Purpose) -> list[Token]:
        """Return the tokens of the machine key or recovery key that are in use (not just announcing
        a key) and whose keyslot exists, the newest first.
        """
        unstaged = [token for token in self.list_tokens(purpose) if not token.staged]
        return [token for token in unstaged if token.slot in self.keyslots]

    def get_current_token(self, purpose: Purpose) -> Token | None:
        return next(iter(self.bound(purpose)), None)

    @property
    def machine_key_token(self) -> Token | None:
        return self.get_current_token(Purpose.VOLUME)

    def list_staged_tokens(self, purpose: Purpose) -> list[Token]:
        return [token for token in self.list_tokens(purpose) if token.staged]

    @property
    def unknown_keyslots(self) -> frozenset[int]:
        """The keyslots that no strongbox token names. Other programs' tokens do not count, as
        anyone can write one.
        """
        return frozenset(self.keyslots - {token.slot for token in self.tokens})

    def get_highest_epoch(self, purpose: Purpose) -> int:
        """Return the highest epoch (rotation counter) that the machine key or the recovery key is
        known to have had.
        """
        epochs = [token.epoch for token in self.list_tokens(purpose)]
        if purpose is Purpose.RECOVERY:
            epochs += self.escrowed
        elif not epochs:
            epochs += self.backups
        return max([*epochs, self.pinned.get(purpose, 0)])

    @property
    def never_had_recovery_key(self) -> bool:
        """Whether neither the header nor the host's record of trusted keys shows that this disk
        ever had a recovery key.

        A recovery key in the key backups then belongs to the volume's previous disk, or to a run
        that was killed before announcing it, and is not added to this disk. A re-encryption removes
        the recovery keyslot but leaves its token, so it does not make this true.
        """
        return not (
            self.list_tokens(Purpose.RECOVERY) or self.damaged or Purpose.RECOVERY in self.pinned
        )


def seen(metadata: Mapping[str, Any], image: str = "") -> ObservedVolumeKeys:
    """Return the keyslots and tokens in a LUKS2 header's metadata, without the state of the key
    backups.
    """
    tokens: list[Token] = []
    damaged: dict[int, str] = {}
    others: set[int] = set()
    other_tokens: set[int] = set()
    raw_tokens = metadata.get("tokens")
    for number, data in raw_tokens.items() if isinstance(raw_tokens, dict) else ():
        try:
            token = parse_luks_token(data, int(number))
        except TokenError as error:
            damaged[int(number)] = str(error)
            continue
        if token is None:
            other_tokens.add(int(number))
            others |= {int(slot) for slot in data.get("keyslots", ())}
        else:
            tokens.append(token)
    return ObservedVolumeKeys(
        keyslots=frozenset(int(slot) for slot in metadata.get("keyslots", {})),
        tokens=tuple(sorted(tokens, key=lambda token: token.id)),
        damaged=damaged,
        others=frozenset(others),
        other_tokens=frozenset(other_tokens),
        image=image,
    )
