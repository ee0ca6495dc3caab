"""Lists the keys of message encryption for the key inventory."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

from strongbox.compliance.crypto_assets import AES_256_GCM, Algorithm, Asset, KeyAsset, KeyKind
from strongbox.compliance.cryptoperiods import DATES_SETTING
from strongbox.custody.age import list_holder_names
from strongbox.custody.aws_kms import make_kms_key_entry
from strongbox.custody.key_inventory_entries import (
    InventoryKeyUse,
    make_age_key_entry,
    make_vault_key_entry,
)
from strongbox.custody.settings import CustodySettings
from strongbox.custody.vault.client import VaultClient
from strongbox.operator_io.text import abbreviate
from strongbox.pki.producer_public_keys import (
    key_dates_file_path,
    read_signing_key_dates,
    signing_key_id,
)
from strongbox.roles.clients.client_bundle import SIGNING_KEY
from strongbox.roles.messages import signing_keys
from strongbox.roles.messages.settings import MessagesSettings


def list_message_keys(
    settings: MessagesSettings, custody: CustodySettings, has_cryptoperiod: bool
) -> Iterator[KeyAsset]:
    """Yield key inventory entries for the topics' keys.

    Only the first key of a topic encrypts, so only that one has a cryptoperiod, and its key service
    is asked for its date.

    :param has_cryptoperiod: without one, a service that has failed is not asked again, so that a
        verification without access to it does not wait for each key.
    """
    client = cache(partial(_make_vault_client, settings, custody))
    encrypting = {topic.keys[0] for topic in settings.topics.values()}
    errors: dict[str, str] = {}  # by scheme
    for key in dict.fromkeys(key for topic in settings.topics.values() for key in topic.keys):
        topics = abbreviate([name for name, topic in settings.topics.items() if key in topic.keys])
        if key not in encrypting:
            use = InventoryKeyUse("message key", f"only unwraps data keys of {topics}")
            yield from _inventory_entries_for_key(settings, custody, key, use, client)
            continue
        scheme = key.partition(":")[0]
        ask = has_cryptoperiod or scheme not in errors
        purpose = f"wraps the data keys of {topics}"
        use = InventoryKeyUse("message key", purpose, KeyKind.MESSAGE, ask)
        for entry in _inventory_entries_for_key(settings, custody, key, use, client):
            if entry.date_error:
                errors.setdefault(scheme, f"not asked, as its service gave no date for {entry.id}")
            yield entry if ask else replace(entry, date_error=errors[scheme])
    if settings.topics:
        yield KeyAsset(
            id="message-data-keys",
            name="data keys",
            purpose="encrypt records; each writer takes a new one within 30 hours",
            place="the session header of each record",
            is_on_host=False,
            is_observed=False,
            algorithm=AES_256_GCM,
            protection="the topic's message key",
        )


def is_entry_of_message_key(settings: MessagesSettings, key: str, entry: Asset) -> bool:
    scheme, _, name = key.partition(":")
    if scheme == "age":  # a recipient can belong to several keys
        return entry.name == f"{_name_age_key(key)} {entry.id}"
    return entry.id == (
        settings.operator_connection().namespaced(name) if scheme == "vault" else name
    )


def _name_age_key(key: str) -> str:
    return f"message key {key} for"


def _inventory_entries_for_key(
    settings: MessagesSettings,
    custody: CustodySettings,
    key: str,
    use: InventoryKeyUse,
    client: Callable[[], VaultClient],
) -> Iterator[KeyAsset]:
    """Yield the key inventory entries for one message encryption key: one for a KMS or Vault key,
    and one per recipient for a key of the `age` encryption tool.
    """
    scheme, _, name = key.partition(":")
    if scheme == "aws-kms":
        yield make_kms_key_entry(use, name, settings.aws_endpoint)
    elif scheme == "vault":
        connection = settings.operator_connection()
        yield make_vault_key_entry(use, connection.namespaced(name), connection.address, client)
    else:
        rotation = (
            "have each reader create an identity with `python -m strongbox_messages reader FILE`, "
            "replace the recipients in messages_age_recipients, add them to "
            f'{DATES_SETTING}, then update the writers: see "Rotate a key" in '
            "`strongbox help messages`. Readers need the old identity too, until the old records "
            "are deleted"
        )
        recipients, use = settings.age_recipients[name], replace(use, name=_name_age_key(key))
        for recipient in recipients:
            names = list_holder_names(recipients, recipient) or custody.name_holders(recipient)
            yield make_age_key_entry(use, recipient, names, "messages_age_recipients", rotation)


def _make_vault_client(settings: MessagesSettings, custody: CustodySettings) -> VaultClient:
    """Return a Vault client with the operator's login: the applications' token is not available
    here.
    """
    connection = settings.operator_connection()
    if connection.address == custody.vault_address.rstrip("/"):
        return custody.vault_client()
    return connection.make_client("messages_vault_", alternative="write a token to that file")


def list_writer_signing_keys(
    settings: MessagesSettings,
    folder: Path,
    commands: Mapping[str, str],
    connectors: Mapping[str, str],
) -> Iterator[KeyAsset]:
    """Yield key inventory entries for the signing keys that readers accept.

    A writer signs with its newest key.

    :param folder: ``issued`` in the CA directory.
    :param commands: writer -> the command that renews its bundle.
    :param connectors: connector -> the directory of its secrets on the workers.
    """
    for writer in sorted({name for topic in settings.topics.values() for name in topic.writers}):
        dates = read_signing_key_dates(folder, writer)
        command = commands.get(writer, f"strongbox clients issue -i INVENTORY {writer}")
        location = "client bundle"
        rotation = f"delete {SIGNING_KEY} from the bundle, if it is here, then run `{command}`"
        if writer in connectors:
            location = "the connector's secrets on the workers"
            rotation = (
                f"as root on every worker, run `rm -f {connectors[writer]}/*/{SIGNING_KEY}`, then "
                "run `strongbox run connectors`. Readers refuse its new records until they have "
                "new settings: see `strongbox help key-inventory`"
            )
        for index, public in enumerate(signing_keys.list_accepted_public_keys(folder, writer)):
            key_id = signing_key_id(public)
            yield KeyAsset(
                id=key_id,
                name=f"{'former ' if index else ''}signing key of {writer}",
                purpose="still accepted by readers" if index else "signs encrypted records",
                place=location,
                is_on_host=False,
                algorithm=Algorithm("ECDSA P-256", "signature"),
                material="private-key",
                protection="file permissions" if writer in connectors else "the application",
                kind=None if index else KeyKind.SIGNING,
                created=dates.get(key_id),
                date_file=str(key_dates_file_path(folder, writer)),
                rotation=rotation,
            )
