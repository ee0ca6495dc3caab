"""Lists the age, AWS KMS, Vault or KMIP keys that wrap volume keys, for the report of cryptographic
keys (key inventory).
"""

from __future__ import annotations

from functools import cache

from strongbox.compliance.crypto_assets import KeyAsset, KeyKind
from strongbox.custody.key_inventory_entries import InventoryKeyUse
from strongbox.custody.settings import CustodySettings


@cache  # hosts share their custody settings, so query the key service once
def list_wrapping_keys(settings: CustodySettings, ask: bool) -> tuple[KeyAsset, ...]:
    """Return key inventory entries for the current and previous wrapping keys.

    :param ask: whether to query the key service for the date of the current key.
    """
    use = InventoryKeyUse(
        "wrapping key", "wraps machine keys and key backups", KeyKind.WRAPPING, ask
    )
    return (*settings.list_current_keys(use), *settings.list_former_keys())
