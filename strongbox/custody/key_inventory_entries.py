"""Builds key inventory entries, with dates, for age recipients and for keys in key services.

A key service is contacted only if `InventoryKeyUse.ask` is set, because verification otherwise
needs no credentials. The date of a service's key is that of its newest version, which is the one
that encrypts.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from strongbox.compliance.crypto_assets import AES_256, AES_256_GCM, Algorithm, KeyAsset, KeyKind
from strongbox.custody.protocol import CustodyError

if TYPE_CHECKING:
    from strongbox.custody.vault.client import VaultClient

_NOT_ASKED = "its key service is asked only if the key has a cryptoperiod"


@dataclass(frozen=True)
class InventoryKeyUse:
    """What a key is used for, as the key inventory reports it.

    :param name: the key's label in this use, such as ``wrapping key``.
    :param kind: None for a previous key, which only decrypts.
    :param ask: whether to query the key service for the key's date.
    """

    name: str
    purpose: str
    kind: KeyKind | None = None
    ask: bool = False


FORMER_WRAPPING_KEY = InventoryKeyUse(
    "former wrapping key", "only unwraps machine keys and key backups"
)


def make_age_key_entry(
    use: InventoryKeyUse, recipient: str, names: tuple[str, ...], setting: str, rotation: str
) -> KeyAsset:
    """Return the key inventory entry for an age recipient.

    :param names: those of its holders, if the setting has them.
    :param setting: the name of the setting that lists the recipient.
    """
    return KeyAsset(
        id=recipient,
        name=f"{use.name} {recipient}",
        purpose=use.purpose,
        place=f"age identity, for a recipient in {setting}",
        is_on_host=False,
        is_observed=False,
        algorithm=Algorithm("age (X25519)", "key-agree"),
        material="private-key",
        protection=" and ".join(names) or "its holder",
        holders=names or (f"the unnamed holder of {recipient}",),
        kind=use.kind,
        rotation=rotation,
    )


def make_key_service_key_entry(
    use: InventoryKeyUse,
    key: str,
    service: str,
    rotation: str,
    read: Callable[[KeyAsset], KeyAsset] | None = None,
) -> KeyAsset:
    """Return the key inventory entry for a key in a key service, with its date if `use.ask` is set.

    :param read: queries the service and returns the entry with its date, or raises `CustodyError`.
    """
    declared = KeyAsset(
        id=key,
        name=f"{use.name} {key}",
        purpose=use.purpose,
        place=service,
        is_on_host=False,
        is_observed=False,
        algorithm=AES_256,
        protection="the key service",
        holders=(f"whoever {service} allows to use {key}",),
        kind=use.kind,
        date_error=_NOT_ASKED,
        rotation=rotation,
    )
    if not (use.ask and read):
        return declared
    try:
        return read(replace(declared, is_observed=True, date_error=""))
    except CustodyError as error:
        return replace(declared, date_error=str(error))


def make_vault_key_entry(
    use: InventoryKeyUse, key: str, address: str, client: Callable[[], VaultClient]
) -> KeyAsset:
    """Return the key inventory entry for a Vault transit key.

    :param key: NAMESPACE/MOUNT/NAME, or MOUNT/NAME without namespaces.
    """
    from strongbox.custody.vault.client import VaultError  # slow to import

    mount, _, name = key.rpartition("/")
    path = f"{mount}/keys/{name}"

    def fetch_key_details(found: KeyAsset) -> KeyAsset:
        try:
            data = client().send_request(path)
            created = datetime.datetime.fromtimestamp(
                data["keys"][str(data["latest_version"])], datetime.UTC
            )
        except VaultError as refusal:
            raise CustodyError(
                f"Vault refuses to read {path} ({refusal}): check that the key exists, and give "
                'the token\'s policy capabilities = ["read"] on that path'
            ) from None
        except KeyError, TypeError, ValueError, OverflowError:
            raise CustodyError(
                f"{path} is not a symmetric key of a transit engine: correct the key's name"
            ) from None
        if data.get("imported_key"):
            raise CustodyError(
                "its key material was imported, so it may be older than the Vault key: rotate the "
                "key, or change to a key that Vault generates"
            )
        is_aes = data.get("type") == "aes256-gcm96"
        return replace(
            found,
            created=created.date(),
            algorithm=AES_256_GCM if is_aes else Algorithm(str(data.get("type")), "ae"),
            protection=f"{found.protection}{' (exportable)' if data.get('exportable') else ''}",
        )

    rotation = f"vault write -address={address} -f {path}/rotate"
    return make_key_service_key_entry(use, key, f"Vault at {address}", rotation, fetch_key_details)
