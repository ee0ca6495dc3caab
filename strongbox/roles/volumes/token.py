"""Tokens of a LUKS2 header, by which a volume carries its own wrapped key: a host has no other key
state.

A token as ``cryptsetup token export`` prints it::

    {"type": "strongbox", "keyslots": ["1"], "epoch": "3",
     "scheme": "age", "key_id": "…", "ciphertext": "…"}

The recovery key's token has the type ``strongbox-recovery`` and no wrapped key: that one is
escrowed in a record on the operator's machine, under the same epoch. A staged token announces a key
before it is added::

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

from strongbox.roles.custody.protocol import CustodyError, WrappedKey
from strongbox.roles.volumes.names import RECOVERY_TOKEN_TYPE, TOKEN_TYPE

STAGED_TOKEN_TYPE = "strongbox-next"  # noqa: S105
_EPOCH = re.compile(r"[1-9][0-9]{0,17}")
KEYSLOTS = 32  # of LUKS2


class Purpose(str, Enum):
    VOLUME = "volume"
    RECOVERY = "recovery"
    __str__ = str.__str__

    @property
    def label(self) -> str:
        return "machine key" if self is Purpose.VOLUME else "recovery key"


_TYPES = {Purpose.VOLUME: TOKEN_TYPE, Purpose.RECOVERY: RECOVERY_TOKEN_TYPE}
_PURPOSES = {kind: purpose for purpose, kind in _TYPES.items()}


class TokenError(ValueError):
    """A token of our type that cannot be read."""


@dataclass(frozen=True)
class Token:
    """
    :param slot: the keyslot that its key opens, None when the token names none. While a volume is
        re-encrypted its key has two, for the old and the new volume key, and opens the volume only
        when it may try both: this is the new one, which stays. Of a staged token: the keyslot that
        its key will have.
    :param epoch: counts key changes from 1, never downwards.
    :param wrapped: the key, in a machine key's token.
    :param id: its number in the header.
    :param staged: announces a key that may not have been added yet.
    """

    slot: int | None
    epoch: int
    wrapped: WrappedKey | None = None
    purpose: Purpose = Purpose.VOLUME
    id: int = 0
    staged: bool = False

    def to_json(self) -> str:
        """One line, as ``cryptsetup token import`` reads it."""
        slots = [] if self.slot is None else [str(self.slot)]
        head: dict[str, Any] = {"type": _TYPES[self.purpose], "keyslots": slots}
        if self.staged:
            head = {"type": STAGED_TOKEN_TYPE, "keyslots": []}
            head |= {"purpose": str(self.purpose), "slot": str(self.slot)}
        head["epoch"] = str(self.epoch)
        return json.dumps(head | (self.wrapped.as_dict() if self.wrapped else {}))


def parse(data: Mapping[str, Any], number: int = 0) -> Token | None:
    """A token of ours, None for one of another type.

    :param number: its own in the header.
    :raises TokenError: for one of ours that is damaged.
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
class KeysSeen:
    """A volume's keys as its header and the records have them.

    :param tokens: ours, that can be read.
    :param damaged: why tokens of ours cannot be read, by id.
    :param others: keyslots that tokens of other programs name, and ids of those tokens.
    :param image: digest of the header with its key material.
    :param escrowed: epochs of the recovery keys in the records.
    :param backups: epochs of the header backups in the records: never below that of the machine
        key at the time.
    :param backup: what `image` was when the newest of them was taken, empty when there is none.
    :param pinned: by purpose, the epoch that the pin says was reached.
    :param announced: by purpose, the highest epoch in the pin, whether it was reached or not.
    :param unproven: epochs of escrowed recovery keys that must not be enrolled, as nothing shows
        who made them.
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

    def of(self, purpose: Purpose) -> list[Token]:
        """Newest key first."""
        found = [token for token in self.tokens if token.purpose is purpose]
        return sorted(found, key=lambda token: (-token.epoch, token.id))

    def bound(self, purpose: Purpose) -> list[Token]:
        """Those whose keyslot is there."""
        named = [token for token in self.of(purpose) if not token.staged]
        return [token for token in named if token.slot in self.keyslots]

    def current(self, purpose: Purpose) -> Token | None:
        return next(iter(self.bound(purpose)), None)

    @property
    def machine(self) -> Token | None:
        return self.current(Purpose.VOLUME)

    def staged(self, purpose: Purpose) -> list[Token]:
        return [token for token in self.of(purpose) if token.staged]

    @property
    def unknown(self) -> frozenset[int]:
        """Keyslots that no token of ours names. Anyone can write a token of another program."""
        return frozenset(self.keyslots - {token.slot for token in self.tokens})

    def top(self, purpose: Purpose) -> int:
        """The highest epoch that a key of this purpose ever had, as far as is known."""
        known = [token.epoch for token in self.of(purpose)]
        if purpose is Purpose.RECOVERY:
            known += self.escrowed
        elif not known:
            known += self.backups
        return max([*known, self.pinned.get(purpose, 0)])

    @property
    def new(self) -> bool:
        """Whether nothing on the disk or in its pin says that it ever had a recovery key.

        One in the records then opens the disk that was the volume before, or was not announced on
        this one before the run was killed: it is not given to this disk. A re-encryption takes the
        keyslot away, but leaves the token.
        """
        return not (self.of(Purpose.RECOVERY) or self.damaged or Purpose.RECOVERY in self.pinned)


def seen(metadata: Mapping[str, Any], image: str = "") -> KeysSeen:
    """What the header has, without what the records have."""
    tokens: list[Token] = []
    damaged: dict[int, str] = {}
    others: set[int] = set()
    other_tokens: set[int] = set()
    found = metadata.get("tokens")
    for number, data in found.items() if isinstance(found, dict) else ():
        try:
            token = parse(data, int(number))
        except TokenError as error:
            damaged[int(number)] = str(error)
            continue
        if token is None:
            other_tokens.add(int(number))
            others |= {int(slot) for slot in data.get("keyslots", ())}
        else:
            tokens.append(token)
    return KeysSeen(
        keyslots=frozenset(int(slot) for slot in metadata.get("keyslots", {})),
        tokens=tuple(sorted(tokens, key=lambda token: token.id)),
        damaged=damaged,
        others=frozenset(others),
        other_tokens=frozenset(other_tokens),
        image=image,
    )
