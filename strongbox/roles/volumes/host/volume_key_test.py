"""Tests a disk's data and open mapping against the volume keys of an authentic LUKS header.

Runs on hosts, as root. libcryptsetup unlocks the volume keys, and OpenSSL applies them to the first
block. They stay in this process. See `key_check_values` for the test that needs no key.
"""

from __future__ import annotations

import base64
import ctypes
import hashlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.volumes.header_digest_check import CIPHER_KEY_BYTES, list_volume_key_digests
from strongbox.roles.volumes.host.block_device import Disk, WrongKeyError
from strongbox.roles.volumes.host.key_check_values import (
    compute_check_value,
    measure_check_value,
    read_pinned_check_values,
    read_uncached_block,
    write_check_values,
)

_FILESYSTEM_MAGIC = ((0, b"XFSB"), (1080, b"\x53\xef"))


class OtherVolumeKeyError(CallError):
    """A disk's data or open mapping has another volume key than the authentic header."""


@dataclass(frozen=True)
class VolumeKeyTest:
    """What a header's volume keys reveal about a disk.

    :param check_values: the digest of each key, by its check value.
    :param has_filesystem: the first block decrypts to the start of a file system.
    :param is_unwritten: the first block has only zeros.
    """

    check_values: dict[str, str]
    has_filesystem: bool
    is_unwritten: bool
    is_open_with_other_key: bool


def try_volume_keys(disk: Disk, header_path: str, metadata: Any, key: bytes) -> VolumeKeyTest:
    """Test the disk against a header, which has two volume keys during a re-encryption.

    :param metadata: that of the header in the device or file *header_path*, authenticated.
    :param key: the key of one of its keyslots.
    """
    volume_keys = {}
    for name, digest in list_volume_key_digests(metadata).items():
        slots = [slot for slot in digest["keyslots"] if slot in metadata["keyslots"]]
        # The machine key's keyslot comes first, as testing another can take a gigabyte.
        slots.sort(key=lambda slot: metadata["keyslots"][slot]["kdf"]["type"] != "pbkdf2")
        unlocked = _unlock_keyslots(header_path, slots, key)
        matching = (candidate for candidate in unlocked if _matches_digest(candidate, digest))
        volume_keys[name] = next(matching, b"")
    if not all(volume_keys.values()):
        disk.raise_refusal(
            "its key does not unlock the volume key: run `strongbox run restore-header`",
            WrongKeyError,
        )
    segment = metadata["segments"]["0"]
    stored, sector = read_uncached_block(disk.path, int(segment["offset"])), segment["sector_size"]
    plaintexts = [
        _apply_xts(volume_key, stored, sector, encrypt=False) for volume_key in volume_keys.values()
    ]
    values = {
        compute_check_value(text, _apply_xts(volume_key, text, sector, encrypt=True)): name
        for text in plaintexts
        for name, volume_key in volume_keys.items()
    }
    return VolumeKeyTest(
        values,
        any(text.startswith(magic, at) for text in plaintexts for at, magic in _FILESYSTEM_MAGIC),
        not any(stored),
        any(measure_check_value(name) not in values for name in _list_top_mappings(disk)),
    )


def authenticate_open_mapping(disk: Disk, uuid: str, metadata: Any, key: bytes) -> None:
    """Record the check values of the volume's keys, and refuse if it is open with another key.

    :param metadata: that of the disk's header, which matches the pin.
    """
    result = try_volume_keys(disk, disk.path, metadata, key)
    # Without any value, checks could not tell a mapping with another key from an untested one.
    if result.has_filesystem or (
        result.is_open_with_other_key and uuid not in read_pinned_check_values()
    ):
        try:
            write_check_values(uuid, result.check_values)
        except OSError as error:
            if not result.is_open_with_other_key:
                disk.raise_failure("recording its key check value on the root disk", str(error))
    if result.is_open_with_other_key:
        disk.raise_refusal(
            "it is open with another volume key than the pinned one, so whoever has that key can "
            "read what is written to it: stop this host's services now, and see 'Replace a "
            "substituted disk' in strongbox help volume-keys",
            OtherVolumeKeyError,
        )


def _list_top_mappings(disk: Disk) -> Iterator[str]:
    """Yield the disk's holders, looking through the devices that a re-encryption inserts."""
    for name in disk.list_stacked_devices("holders"):
        holder = Disk(f"/dev/{name}")
        if holder.read_sysfs_value("dm/uuid").startswith("CRYPT-SUBDEV-"):
            yield from _list_top_mappings(holder)
        else:
            yield name


def _unlock_keyslots(header_path: str, slots: list[str], key: bytes) -> Iterator[bytes]:
    """Yield the volume key in each of the keyslots that the key opens."""
    library = ctypes.CDLL("libcryptsetup.so.12")
    for slot in slots:
        device, size = ctypes.c_void_p(), ctypes.c_size_t(CIPHER_KEY_BYTES)
        volume_key = ctypes.create_string_buffer(CIPHER_KEY_BYTES)
        status = (
            library.crypt_init(ctypes.byref(device), os.fsencode(header_path))
            or library.crypt_load(device, b"LUKS2", None)
            or library.crypt_volume_key_get(
                device, int(slot), volume_key, ctypes.byref(size), key, ctypes.c_size_t(len(key))
            )
        )
        library.crypt_free(device)
        if status >= 0:
            yield volume_key.raw


def _matches_digest(volume_key: bytes, digest: Any) -> bool:
    """Compare with the authenticated digest, as libcryptsetup has read the header again."""
    salt, expected = base64.b64decode(digest["salt"]), base64.b64decode(digest["digest"])
    return expected == hashlib.pbkdf2_hmac(
        digest["hash"], volume_key, salt, digest["iterations"], len(expected)
    )


def _apply_xts(volume_key: bytes, block: bytes, sector: int, *, encrypt: bool) -> bytes:
    """Encrypt or decrypt a volume's first block as dm-crypt does with aes-xts-plain64."""
    library = ctypes.CDLL("libcrypto.so.3")
    library.EVP_CIPHER_CTX_new.restype = library.EVP_aes_256_xts.restype = ctypes.c_void_p
    cipher = ctypes.c_void_p(library.EVP_aes_256_xts())
    context = ctypes.c_void_p(library.EVP_CIPHER_CTX_new())
    result, output, size = b"", ctypes.create_string_buffer(sector), ctypes.c_int()
    try:
        for at in range(0, len(block), sector):
            tweak = (at // 512).to_bytes(16, "little")
            if not (
                library.EVP_CipherInit_ex(context, cipher, None, volume_key, tweak, int(encrypt))
                and library.EVP_CipherUpdate(
                    context, output, ctypes.byref(size), block[at : at + sector], sector
                )
            ):
                raise CallError("OpenSSL refuses AES-256-XTS: check the providers in openssl.cnf")
            result += output.raw
    finally:
        library.EVP_CIPHER_CTX_free(context)
    return result
