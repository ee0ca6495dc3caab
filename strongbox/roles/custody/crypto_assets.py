"""Lists the age, AWS KMS, Vault or KMIP keys that wrap volume keys, for the report of cryptographic
keys (key inventory).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cache

from strongbox.compliance.crypto_assets import KeyAsset, KeyKind
from strongbox.compliance.cryptoperiods import DATES_SETTING
from strongbox.roles.custody import age_identity
from strongbox.roles.custody.key_inventory_entries import (
    InventoryKeyUse,
    make_age_key_entry,
    make_key_service_key_entry,
    make_kms_key_entry,
    make_vault_key_entry,
)
from strongbox.roles.custody.settings import CUSTODIANS, CustodySettings

_FORMER = InventoryKeyUse("former wrapping key", "only unwraps machine keys and key backups")
_REWRAP = (
    "run `strongbox custody rewrap -i INVENTORY` and `pyinfra INVENTORY "
    "deploys/rotate_volume_keys.py`"
)


@cache  # hosts share their custody settings, so query the key service once
def list_wrapping_keys(settings: CustodySettings, ask: bool) -> tuple[KeyAsset, ...]:
    """Return key inventory entries for the current and previous wrapping keys.

    :param ask: whether to query the key service for the date of the current key.
    """
    use = InventoryKeyUse(
        "wrapping key", "wraps machine keys and key backups", KeyKind.WRAPPING, ask
    )
    return (
        *_KEY_LISTERS.get(settings.kind, _list_unknown_backend_keys)(settings, use),
        *_list_previous_keys(settings),
    )


def _list_age_keys(settings: CustodySettings, use: InventoryKeyUse) -> Iterator[KeyAsset]:
    rotation = (
        f"create an identity with `{age_identity.CREATE_IDENTITY_COMMAND}`, replace the recipient "
        f"in custody_recipients, add the new one to {DATES_SETTING}, then "
        "run `pyinfra INVENTORY deploys/rotate_volume_keys.py --data volumes_rotate=all` with "
        "both the old and the new identity in custody_identity_file"
    )
    for recipient in settings.recipients:
        yield make_age_key_entry(use, recipient, "custody_recipients", rotation)


def _list_kms_keys(settings: CustodySettings, use: InventoryKeyUse) -> Iterator[KeyAsset]:
    yield make_kms_key_entry(use, settings.kms_key, settings.kms_endpoint)


def _list_vault_keys(settings: CustodySettings, use: InventoryKeyUse) -> Iterator[KeyAsset]:
    yield make_vault_key_entry(
        use, settings.vault_key_path, settings.vault_address, settings.vault_client
    )


def _list_kmip_keys(settings: CustodySettings, use: InventoryKeyUse) -> Iterator[KeyAsset]:
    from strongbox.roles.custody.kmip.custody import KmipCustody

    def fetch_key_date(key: KeyAsset) -> KeyAsset:
        custody = CUSTODIANS[settings.kind].create_key_wrapper(settings)
        assert isinstance(custody, KmipCustody)
        return replace(key, created=custody.fetch_key_creation_date())

    rotation = (
        "create a key on the KMIP server, set custody_kmip_key to it, add the old one to "
        f"custody_kmip_old_keys, then {_REWRAP}"
    )
    yield make_key_service_key_entry(
        use, settings.kmip_key, _describe_kmip_servers(settings), rotation, fetch_key_date
    )


def _describe_kmip_servers(settings: CustodySettings) -> str:
    return f"KMIP server {', '.join(settings.kmip_servers)}"


def _list_unknown_backend_keys(
    settings: CustodySettings, use: InventoryKeyUse
) -> Iterator[KeyAsset]:
    """Yield a key inventory entry, without a creation date, for a key-wrapping backend that this
    module does not know.
    """
    key = make_key_service_key_entry(
        use, settings.kind, settings.create_key_wrapper().describe(), ""
    )
    yield replace(key, date_error=f"custody_kind = {settings.kind!r} does not report dates")


def _list_previous_keys(settings: CustodySettings) -> Iterator[KeyAsset]:
    """Yield inventory entries for the previous wrapping keys, which only unwrap."""
    for arn in settings.kms_old_keys:
        yield make_kms_key_entry(_FORMER, arn)
    for key in settings.vault_old_keys:
        yield make_vault_key_entry(_FORMER, key, settings.vault_address, settings.vault_client)
    for key in settings.kmip_old_keys:
        yield make_key_service_key_entry(_FORMER, key, _describe_kmip_servers(settings), "")
    if settings.kind != "local" and (settings.identity_file or settings.identity_command):
        yield from _list_age_keys(settings, _FORMER)


_KEY_LISTERS: dict[str, Callable[[CustodySettings, InventoryKeyUse], Iterable[KeyAsset]]] = {
    "local": _list_age_keys,
    "aws-kms": _list_kms_keys,
    "vault": _list_vault_keys,
    "kmip": _list_kmip_keys,
}
