"""Lists the wrapping keys of each kind of custody for the key inventory."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cache

from strongbox.compliance.crypto_assets import Key, KeyKind
from strongbox.compliance.cryptoperiods import DATES_SETTING
from strongbox.roles.custody import age_identity
from strongbox.roles.custody.inventory_entries import Use, age_key, kms_key, service_key, vault_key
from strongbox.roles.custody.settings import CUSTODIANS, CustodySettings

_FORMER = Use("former wrapping key", "only unwraps machine keys and key backups")
_REWRAP = (
    "run `strongbox custody rewrap -i INVENTORY` and `pyinfra INVENTORY "
    "deploys/rotate_volume_keys.py`"
)


@cache  # hosts share their custody settings, so query the key service once
def wrapping_keys(settings: CustodySettings, ask: bool) -> tuple[Key, ...]:
    """Return key inventory entries for the current and previous wrapping keys.

    :param ask: whether to query the key service for the date of the current key.
    """
    use = Use("wrapping key", "wraps machine keys and key backups", KeyKind.WRAPPING, ask)
    return (*_BY_KIND.get(settings.kind, _unknown)(settings, use), *_former(settings))


def _age(settings: CustodySettings, use: Use) -> Iterator[Key]:
    rotation = (
        f"create an identity with `{age_identity.MAKE}`, replace the recipient in custody_recipients, "
        f"add the new one to {DATES_SETTING}, then "
        "run `pyinfra INVENTORY deploys/rotate_volume_keys.py --data volumes_rotate=all` with "
        "both the old and the new identity in custody_identity_file"
    )
    for recipient in settings.recipients:
        yield age_key(use, recipient, "custody_recipients", rotation)


def _kms(settings: CustodySettings, use: Use) -> Iterator[Key]:
    yield kms_key(use, settings.kms_key, settings.kms_endpoint)


def _vault(settings: CustodySettings, use: Use) -> Iterator[Key]:
    yield vault_key(use, settings.vault_key_path, settings.vault_address, settings.vault_client)


def _kmip(settings: CustodySettings, use: Use) -> Iterator[Key]:
    from strongbox.roles.custody.kmip.custody import KmipCustody

    def fetch_key_date(key: Key) -> Key:
        custody = CUSTODIANS[settings.kind].custody(settings)
        assert isinstance(custody, KmipCustody)
        return replace(key, created=custody.key_date())

    rotation = (
        "create a key on the KMIP server, set custody_kmip_key to it, add the old one to "
        f"custody_kmip_old_keys, then {_REWRAP}"
    )
    yield service_key(use, settings.kmip_key, _kmip_service(settings), rotation, fetch_key_date)


def _kmip_service(settings: CustodySettings) -> str:
    return f"KMIP server {', '.join(settings.kmip_servers)}"


def _unknown(settings: CustodySettings, use: Use) -> Iterator[Key]:
    """Yield an undated inventory entry for a kind of custody that this module does not know."""
    key = service_key(use, settings.kind, settings.custody().describe(), "")
    yield replace(key, date_error=f"custody_kind = {settings.kind!r} does not report dates")


def _former(settings: CustodySettings) -> Iterator[Key]:
    """Yield inventory entries for the previous wrapping keys, which only unwrap."""
    for arn in settings.kms_old_keys:
        yield kms_key(_FORMER, arn)
    for key in settings.vault_old_keys:
        yield vault_key(_FORMER, key, settings.vault_address, settings.vault_client)
    for key in settings.kmip_old_keys:
        yield service_key(_FORMER, key, _kmip_service(settings), "")
    if settings.kind != "local" and (settings.identity_file or settings.identity_command):
        yield from _age(settings, _FORMER)


_BY_KIND: dict[str, Callable[[CustodySettings, Use], Iterable[Key]]] = {
    "local": _age,
    "aws-kms": _kms,
    "vault": _vault,
    "kmip": _kmip,
}
