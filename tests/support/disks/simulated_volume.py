"""A simulated LUKS volume for testing key operations, including runs that are killed midway."""

import base64
import gzip
import hashlib
import json
import secrets
import shutil
import struct
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any

from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import CustodyError, KeyContext, WrappedKey
from strongbox.engine.call_format import HostCallError
from strongbox.roles.volumes.header_digest_check import CIPHER, pin_of
from strongbox.roles.volumes.keys.step_executor import KeyExecutor, LuksVolume
from strongbox.roles.volumes.luks2_header import LuksHeader, parse_header_copy
from strongbox.roles.volumes.token import Token


class Killed(BaseException):
    """Simulates that the run's process is killed at this point."""


class MemoryCustody:
    """A fake custody that keeps keys in memory, and returns a random ID as the wrapped key."""

    def __init__(self):
        self.kept: dict[str, tuple[bytes, KeyContext]] = {}
        self.unwrapped = 0

    def new_key(self, context):
        key = secrets.token_bytes(64)
        return key, self.wrap(key, context)

    def wrap(self, key, context):
        number = base64.b64encode(secrets.token_bytes(9)).decode()
        self.kept[number] = (key, context)
        return WrappedKey("memory", "1", number)

    def unwrap(self, wrapped, context):
        self.unwrapped += 1
        key, of = self.kept[wrapped.ciphertext]
        if of != context:
            raise CustodyError(f"the key is the {of}")
        return key

    def rotate(self, wrapped, context):
        return self.wrap(self.unwrap(wrapped, context), context)

    def is_current(self, wrapped):
        return True

    def needs_rewrap(self, wrapped, context):
        return not self.is_current(wrapped)

    def describe(self):
        return "memory"


def luks2_metadata(slots, tokens):
    """Return LUKS2 JSON metadata with these (keyslot number, offset) pairs and tokens."""
    area = {"type": "raw", "size": "64", "encryption": CIPHER}
    keyslots = {
        str(slot): {"type": "luks2", "key_size": 64, "area": area | {"offset": str(at)}}
        for slot, at in slots
    }
    return {
        "keyslots": keyslots,
        "tokens": {str(number): token for number, token in sorted(tokens.items())},
        "segments": {"0": {"type": "crypt", "encryption": CIPHER, "offset": "16777216"}},
        "digests": {"0": {"keyslots": [*keyslots], "segments": ["0"], "digest": "AAAA"}},
        "config": {"keyslots_size": "4096"},
    }


def luks2_copy(number, sequence, uuid, metadata):
    """Return the on-disk bytes of the primary (0) or secondary (1) LUKS2 header."""
    magic = (b"LUKS\xba\xbe", b"SKUL\xba\xbe")[number]
    binary = struct.pack(
        ">6sHQQ48s32s64s40s48sQ184s64s3584x",
        magic, 2, 16384, sequence, b"", b"sha256", b"", uuid.encode(), b"", 16384 * number,
        b"", b"",
    )  # fmt: skip
    area = bytearray((binary + json.dumps(metadata).encode()).ljust(16384, b"\0"))
    area[448:480] = hashlib.sha256(area).digest()
    return bytes(area)


@lru_cache(maxsize=1)  # most calls find the header unchanged
def _build_header(sequence, uuid, metadata_json, keys):
    """Return a header's bytes, and the `LuksHeader` that a host reads from them.

    :param keys: the offset and the key of each keyslot.
    """
    metadata = json.loads(metadata_json)
    copies = [luks2_copy(number, sequence, uuid, metadata) for number in (0, 1)]
    image = bytearray(b"".join(copies) + bytes(4096))
    for at, key in keys:
        image[at : at + 64] = hashlib.sha512(key).digest().replace(b"\0", b"1")
    return bytes(image), LuksHeader(
        there=True,
        first=parse_header_copy(copies[0], 0),
        second=parse_header_copy(copies[1], 1),
        claimed=frozenset({uuid}),
        digest=hashlib.sha256(image[:32768]).hexdigest(),
        image=hashlib.sha256(image).hexdigest(),
        signature="crypto_LUKS",
        serial="sim",
    )


@dataclass
class SimulatedVolume:
    """An in-memory LUKS volume that answers host calls.

    :param slots: the key that opens each keyslot.
    :param tokens: the JSON of each LUKS token, by ID.
    """

    keys: LuksVolume
    custody: MemoryCustody
    records: KeyBackupStore
    slots: dict[int, bytes] = field(default_factory=dict)
    tokens: dict[int, dict[str, Any]] = field(default_factory=dict)
    sequence: int = 1
    pins: dict[str, str] = field(default_factory=dict)
    declared: tuple[str, ...] = ()
    scripts: list[str] = field(default_factory=list)
    #: Called before and after each change to the volume; may raise `Killed`.
    at: Callable[[str], None] = lambda _: None

    @classmethod
    def formatted(cls, folder):
        custody = MemoryCustody()
        keys = LuksVolume("payments", "zk1", "main", "/dev/disk/by-id/sim")
        volume = cls(keys, custody, KeyBackupStore(folder, custody))
        key, wrapped = custody.new_key(keys.make_encryption_context("volume"))
        volume.slots[0] = key
        volume.tokens[0] = json.loads(Token(0, 1, wrapped).to_json())
        volume.pins[keys.uuid] = pin_of(volume.metadata()).to_json()
        return volume

    def copy(self, folder):
        """Return an independent copy, with its key backups in *folder*."""
        shutil.copytree(self.records._folder, folder, dirs_exist_ok=True)
        custody, slots, tokens, pins = deepcopy((self.custody, self.slots, self.tokens, self.pins))
        records = KeyBackupStore(folder, custody)
        return replace(
            self,
            custody=custody,
            records=records,
            slots=slots,
            tokens=tokens,
            pins=pins,
            scripts=[],
        )

    def make_executor(self):
        return KeyExecutor(self.keys, self.run, self.custody, self.records)

    def metadata(self):
        return luks2_metadata(self._areas(), self.tokens)

    def _areas(self):
        return [(slot, 32768 + 64 * slot) for slot in sorted(self.slots)]

    def image(self):
        return self._read()[0]

    def _read(self):
        keys = tuple((at, self.slots[slot]) for slot, at in self._areas())
        return _build_header(self.sequence, self.keys.uuid, json.dumps(self.metadata()), keys)

    def run(self, call):
        """Simulate a host call. Changes go to the method named after the called function."""
        name = call.function.__name__
        self.scripts.append(name)
        if name == "read_header":
            return self.header()
        _, digest, *rest = call.arguments
        if digest != self._digest():
            raise HostCallError("the header changed", "DiskChangedError")
        if name == "read_header_backup":
            return gzip.compress(self.image(), 1)
        if name == "list_keyslots_opened_by_key":
            return [slot for slot in rest[0] if self.slots.get(slot) == rest[1]]
        self.at(f"before {name}")
        try:
            getattr(self, f"_{name}")(*rest)
            if name in ("store_header_pin", "verify_key"):
                return None
            self.sequence += 1
        finally:
            self.at(f"after {name}")
        return self.header()

    def _digest(self):
        return self._read()[1].digest

    def header(self):
        return replace(self._read()[1], pins=dict(self.pins), declared=self.declared)

    def _store_header_pin(self, uuid, pin):
        self.pins[uuid] = pin.to_json()

    def _verify_key(self, slot, key):
        if self.slots.get(slot) != key:
            raise HostCallError("refused", "WrongKeyError")

    def _add_key(self, slot, new_slot, _kdf, old, new):
        self._verify_key(slot, old)
        assert new_slot not in self.slots
        self.slots[new_slot] = new

    def _remove_key(self, slot, kept, key):
        self._verify_key(kept, key)
        assert slot != kept
        del self.slots[slot]
        for token in self.tokens.values():
            token["keyslots"] = [item for item in token["keyslots"] if item != str(slot)]

    def _remove_token(self, number):
        del self.tokens[number]

    def _write_token(self, number, text, slot, key):
        self._verify_key(slot, key)
        token = json.loads(text)
        assert all(int(named) in self.slots for named in token["keyslots"])
        self.tokens[number] = token
