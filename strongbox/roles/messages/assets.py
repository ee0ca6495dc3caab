"""The keys of message encryption, for the inventory."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path

from strongbox.roles.common.assets import AES_256_GCM, Algorithm, Key, KeyKind
from strongbox.roles.common.text import few
from strongbox.roles.custody.custodian import certificates
from strongbox.roles.custody.service_keys import Use, age_key, kms_key, vault_key
from strongbox.roles.custody.settings import CustodySettings
from strongbox.roles.custody.vault.client import VaultClient
from strongbox.roles.custody.vault.settings import token
from strongbox.roles.messages import signing_keys
from strongbox.roles.messages.settings import MessagesSettings

_TOKEN_FILE = "~/.vault-token"  # noqa: S105


def message_keys(settings: MessagesSettings, custody: CustodySettings, ask: bool) -> Iterator[Key]:
    """List the topics' keys. Only the first key of a topic encrypts, and has a cryptoperiod.

    :param ask: whether to ask key services for their dates.
    """
    client = cache(partial(_vault_client, settings, custody))
    encrypting = {topic.keys[0] for topic in settings.topics.values()}
    for key in dict.fromkeys(key for topic in settings.topics.values() for key in topic.keys):
        topics = few([name for name, topic in settings.topics.items() if key in topic.keys])
        use = Use("message key", f"wraps the data keys of {topics}", KeyKind.MESSAGE, ask)
        if key not in encrypting:
            use = Use("message key", f"only unwraps data keys of {topics}")
        yield from _of_key(settings, key, use, client)
    if settings.topics:
        yield Key(
            id="message-data-keys",
            name="data keys",
            purpose="encrypt records; each writer takes a new one within 30 hours",
            place="the head of each record",
            is_on_host=False,
            is_observed=False,
            algorithm=AES_256_GCM,
            protection="the topic's message key",
        )


def _of_key(
    settings: MessagesSettings, key: str, use: Use, client: Callable[[], VaultClient]
) -> Iterator[Key]:
    scheme, _, name = key.partition(":")
    if scheme == "aws-kms":
        yield kms_key(use, name, settings.aws_endpoint)
    elif scheme == "vault":
        path = f"{settings.vault_namespace.strip('/')}/{name}".lstrip("/")
        yield vault_key(use, path, settings.vault_address, client)
    else:
        then = (
            "update each application with `strongbox messages settings -i INVENTORY NAME`; its "
            "reader needs the old identity too, until the old records are deleted"
        )
        for recipient in settings.age_recipients[name]:
            yield age_key(use, recipient, "messages_age_recipients", then)


def _vault_client(settings: MessagesSettings, custody: CustodySettings) -> VaultClient:
    """The applications' token is not on this machine, so the operator's own login is used."""
    address = settings.vault_address.rstrip("/")
    if address == custody.vault_address.rstrip("/"):
        return custody.vault_client()
    login = partial(token, _TOKEN_FILE, "write a token to that file")
    ca = certificates(settings.vault_ca_file, "messages_vault_ca_file")
    return VaultClient(address, login, ca, "messages_vault_")


def writer_keys(
    settings: MessagesSettings, folder: Path, commands: dict[str, str]
) -> Iterator[Key]:
    """List the signing keys that readers accept. A writer signs with its newest one.

    :param folder: ``issued`` in the CA directory.
    :param commands: by writer, the command that renews its bundle.
    """
    for writer in sorted({name for topic in settings.topics.values() for name in topic.writers}):
        dates = signing_keys.dates(folder, writer)
        rotation = (
            f"delete writer.pem from the bundle, if it is here, then run `{commands[writer]}`"
            if writer in commands
            else "for a connector, delete its signing key on every worker and run "
            "deploys/connectors.py; for an application, issue a new client bundle"
        )
        for index, public in enumerate(signing_keys.accepted(folder, writer)):
            key_id = signing_keys.key_id(public)
            yield Key(
                id=key_id,
                name=f"{'former ' if index else ''}signing key of {writer}",
                purpose="still accepted by readers" if index else "signs encrypted records",
                place="client bundle" if writer in commands else "with the writer",
                is_on_host=False,
                algorithm=Algorithm("ECDSA P-256", "signature"),
                material="private-key",
                protection="the application",
                kind=None if index else KeyKind.SIGNING,
                created=dates.get(key_id),
                rotation=rotation,
            )
