"""Lists the keys of a LUKS volume with their ages, for the key inventory and to find those due for
rotation. Pure.

Creation dates are stored on the root disk, beside the header's trusted digests, and not in the LUKS
header: write access to the data disk cannot make a key look new, and the header format stays
unchanged. A new root disk gets them from the trust anchor.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from dataclasses import replace

from strongbox.compliance.check_types import InspectionError
from strongbox.compliance.crypto_assets import (
    AES_256_GCM,
    AES_256_XTS,
    Algorithm,
    KeyAsset,
    KeyKind,
    make_asset_id,
)
from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.custody.protocol import KEY_BYTES
from strongbox.roles.volumes.boot.files import BootUnlockConfig
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import (
    CIPHER_KEY_BYTES,
    HeaderMismatchError,
    Pin,
    check_header,
    pin_of,
)
from strongbox.roles.volumes.keys import header_authentication
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.token import Purpose, Token

_ROTATE_DUE = "strongbox run rotate-volume-keys --volumes-rotate due"
_KINDS = {Purpose.VOLUME: KeyKind.MACHINE, Purpose.RECOVERY: KeyKind.RECOVERY}
_RECOVERY_BITS = 256


def list_luks_key_inventory_entries(volume: LuksVolume, header: LuksHeader) -> Iterator[KeyAsset]:
    """Yield an inventory entry for the volume key and for the key of each keyslot.

    :raises InspectionError: if the header is missing or not authentic.
    """
    pin = _verify_header_against_digest(volume, header)
    yield KeyAsset(
        id=make_asset_id("volume", pin.volume_key),
        name=f"volume key of {volume.volume}",
        purpose="encrypts the volume's data",
        place="LUKS2 header",
        algorithm=AES_256_XTS,
        bits=CIPHER_KEY_BYTES * 8,
        protection="the keyslots",
        kind=KeyKind.VOLUME,
        created=_get_key_creation_date(pin, pin.volume_key),
        rotation=f"strongbox run reencrypt-volumes --volumes-reencrypt-confirm {volume.name}",
    )
    for purpose in Purpose:
        for index, token in enumerate(header.keyslots_and_tokens.bound(purpose)):
            key = _make_keyslot_inventory_entry(volume, header, pin, token)
            # After an interrupted rotation the former key still opens the volume.
            yield replace(key, name=f"former {key.name}") if index else key
    for slot in sorted(header.keyslots_and_tokens.unknown_keyslots):
        if header.metadata["keyslots"][str(slot)]["type"] != "reencrypt":
            yield KeyAsset(
                id=make_asset_id("keyslot", f"{volume.uuid} {slot}"),
                name=f"key of keyslot {slot} of {volume.volume}",
                purpose="opens the volume",
                place="unknown",
                algorithm=_get_keyslot_kdf(header, slot),
                protection="not managed by strongbox",
                holders=(f"the unknown holder of keyslot {slot} of {volume.volume}",),
            )


def make_backup_key_inventory_entry(volume: LuksVolume) -> KeyAsset:
    """Return the inventory entry for the key that encrypts the volume's header backup."""
    return KeyAsset(
        id=make_asset_id("backup", volume.uuid),
        name=f"header backup key of {volume.volume}",
        purpose="encrypts the header backup; each backup has a new one",
        place="key backups",
        is_observed=False,
        algorithm=AES_256_GCM,
        protection="the wrapping key",
    )


def find_keys_due_for_rotation(
    volume: LuksVolume, header: LuksHeader, periods: Cryptoperiods, today: datetime.date
) -> frozenset[Purpose]:
    """Return which of the volume's keyslot keys (machine, recovery) are due for rotation."""
    try:
        pin = _verify_header_against_digest(volume, header)
        current = filter(None, map(header.keyslots_and_tokens.get_current_token, Purpose))
        keys = [_make_keyslot_inventory_entry(volume, header, pin, token) for token in current]
        due = {key.kind for key in keys if periods.is_rotation_due(key, today)}
    except InspectionError:  # the rotation refuses this header, or pins it without dates
        due = {kind for kind in _KINDS.values() if kind in periods.days}
    return frozenset(purpose for purpose, kind in _KINDS.items() if kind in due)


def _verify_header_against_digest(volume: LuksVolume, header: LuksHeader) -> Pin:
    """Verify a LUKS header against the trusted digests stored on the host, and return these
    digests.

    If none are stored, they are computed from the header itself.

    :raises InspectionError: if the header is missing or not authentic.
    """
    unlisted = f"the keys of volume {volume.volume!r} cannot be listed"
    if header.newest_intact_copy is None or header.newest_intact_copy.uuid != volume.uuid:
        raise InspectionError(f"{unlisted}: {volume.device} does not have its LUKS header")
    stored = header_authentication.parse_stored_header_pin(volume, header)
    try:
        return check_header(header.metadata, stored) if stored else pin_of(header.metadata)
    except HeaderMismatchError as error:
        raise InspectionError(f"{unlisted}: its LUKS header is not authentic: {error}") from None


def _make_keyslot_inventory_entry(
    volume: LuksVolume, header: LuksHeader, pin: Pin, token: Token
) -> KeyAsset:
    """Return the inventory entry for the machine key or recovery key of a LUKS token."""
    entry, kind = pin.find_entry(token.purpose, token.epoch), _KINDS[token.purpose]
    assert entry is not None and token.slot is not None
    # A new disk starts again at epoch 1, but continues the epochs of the recovery keys.
    identity = entry.digest if token.wrapped else f"{volume.uuid} {token.epoch}"
    return KeyAsset(
        id=make_asset_id(kind, identity),
        name=f"{token.purpose.display_name} of {volume.volume}",
        purpose="opens the volume" if token.wrapped else "opens the volume in an emergency",
        place="LUKS2 token" if token.wrapped else "key backups, and any printed copy",
        algorithm=_get_keyslot_kdf(header, token.slot),
        bits=KEY_BYTES * 8 if token.wrapped else _RECOVERY_BITS,
        protection=f"the wrapping key{f' ({token.wrapped.scheme})' if token.wrapped else ''}",
        holders=() if token.wrapped else ("whoever has a printed recovery key",),
        kind=kind,
        created=_get_key_creation_date(pin, entry.stable_key_id)
        or _get_key_creation_date(pin, entry.backup_key_id),
        rotation=_ROTATE_DUE,
    )


def _get_keyslot_kdf(header: LuksHeader, slot: int) -> Algorithm:
    kdf = header.metadata["keyslots"][str(slot)].get("kdf", {})
    name = "-".join(filter(None, (kdf.get("type", "unknown"), kdf.get("hash"))))
    return Algorithm(name.upper().replace("ARGON2ID", "Argon2id"), "kdf")


def _get_key_creation_date(pin: Pin, identity: str) -> datetime.date | None:
    try:
        return datetime.date.fromisoformat(pin.created.get(identity, ""))
    except ValueError:
        return None


def make_credential_inventory_entry(service: BootUnlockConfig) -> KeyAsset:
    """Return the inventory entry for the credential with which the host logs in to the key service
    at boot.
    """
    return KeyAsset(
        id=make_asset_id("boot", service.host),
        name="host credential",
        purpose="authenticates the host to the key service at boot",
        place=service.sealed_credential_path,
        is_observed=False,
        algorithm=Algorithm(f"{service.custody.scheme} login", "other"),
        material="credential",
        protection="the TPM" if service.sealed_by == "tpm2" else "a key on the root file system",
    )
