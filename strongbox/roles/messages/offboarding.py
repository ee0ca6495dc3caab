"""Lists the access to message keys that an application keeps when Kafka shuts it out. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator

from strongbox.custody.age import get_named_recipients
from strongbox.custody.kms_requests import format_kms_cli_options
from strongbox.custody.vault.connection import VaultConnection
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.messages.files import topics_read_by, topics_written_by
from strongbox.roles.messages.kms_vault_policies import build_message_vault_policies
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.roles.messages.vault_setup import message_policy_name

_POLICY_COMMAND = "strongbox messages policy -i INVENTORY"


def describe_access_after_revocation(
    cluster: str, settings: MessagesSettings, name: str, acls: Iterable[Acl]
) -> list[str]:
    """Return lines on what a revoked application may still hold; none if it had no message key.

    :param acls: Kafka's ACLs, which show its topics if it was already removed from the settings.
    """
    own = [acl for acl in acls if acl.principal == f"User:{name}"]
    reads, writes = topics_read_by(settings, name), topics_written_by(settings, name)
    first = ["first remove it from messages_topics, or the steps below grant its access again"]
    held = _list_held_access(
        cluster,
        settings,
        name,
        reads={*reads, *_list_topics(settings, own, "READ")},
        writes={*writes, *_list_topics(settings, own, "WRITE")},
        keeps_vault_policy=False,
    )
    return _format_list(name, [*held], first if reads or writes else [])


def describe_access_after_acl_removal(
    cluster: str, settings: MessagesSettings, removed: Collection[Acl]
) -> list[str]:
    """Return a text for each former reader or writer of an encrypted topic, on what it may still
    hold.
    """
    policies, texts = build_message_vault_policies(settings), []
    for principal in sorted({acl.principal for acl in removed}):
        name, own = (
            principal.removeprefix("User:"),
            [a for a in removed if a.principal == principal],
        )
        held = _list_held_access(
            cluster,
            settings,
            name,
            reads=_list_topics(settings, own, "READ") - {*topics_read_by(settings, name)},
            writes=_list_topics(settings, own, "WRITE") - {*topics_written_by(settings, name)},
            keeps_vault_policy=name in policies,
        )
        if lines := _format_list(name, [*held], []):
            texts.append("\n    ".join(lines))
    return texts


def _list_topics(settings: MessagesSettings, acls: Iterable[Acl], operation: str) -> set[str]:
    """Return the names in messages_topics for which these ACLs allow an operation."""
    allowed = {
        f"{acl.name}*" if acl.pattern == "PREFIXED" else acl.name
        for acl in acls
        if (acl.kind, acl.operation, acl.allows) == ("TOPIC", operation, True)
    }
    return allowed & settings.topics.keys()


def _format_list(name: str, held: list[str], first: list[str]) -> list[str]:
    if not held:
        return []
    return [f"{name} may still hold the following, which no ACL withdraws:"] + [
        f"  {line}" for line in (*first, *held)
    ]


def _list_held_access(
    cluster: str,
    settings: MessagesSettings,
    name: str,
    *,
    reads: Collection[str],
    writes: Collection[str],
    keeps_vault_policy: bool,
) -> Iterator[str]:
    """Yield a line for each credential or permission, with the way to withdraw it.

    :param reads: the topics that it must no longer read; likewise *writes*.
    :param keeps_vault_policy: it still needs Vault for other topics.
    """
    keys = sorted({key for topic in (*reads, *writes) for key in settings.topics[topic].keys})
    vault_keys = ", ".join(key for key in keys if key.startswith("vault:"))
    if vault_keys and keeps_vault_policy:
        yield f"too wide a Vault policy for {vault_keys}: `{_POLICY_COMMAND} | sh`"
    elif vault_keys:
        yield from _list_vault_access(
            message_policy_name(cluster, name), settings, name, vault_keys
        )
    for key in keys:
        scheme, _, key_id = key.partition(":")
        read = sorted(topic for topic in reads if key in settings.topics[topic].keys)
        if scheme == "aws-kms":
            yield _describe_kms_access(key_id)
        elif scheme == "age" and read:
            yield _describe_age_identity(settings, name, key, read)
    if readers := {it for topic in writes for it in settings.topics[topic].readers} - {name}:
        yield (
            f"a signing key that the readers of {', '.join(sorted(writes))} accept. Once they have "
            f"read its records, which they then refuse: {describe_update(readers)}"
        )


def _list_vault_access(
    policy: str, settings: MessagesSettings, name: str, keys: str
) -> Iterator[str]:
    """Yield the application's Vault policy and login.

    Vault reports success for deleting what does not exist, so each command first reads it.
    """
    connection = settings.operator_connection()

    def select(namespace: str) -> str:
        address = shlex.quote(connection.address)
        in_namespace = f" VAULT_NAMESPACE={shlex.quote(namespace)}" if namespace else ""
        return f"export VAULT_ADDR={address}{in_namespace}"

    server = select(connection.namespace.strip("/"))
    yield (
        f"a Vault policy for {keys}: `{server}; vault policy read {policy} >/dev/null && "
        f"vault policy delete {policy}`"
    )
    if settings.vault_role_id:
        login = VaultConnection(namespace=connection.namespace, approle=settings.vault_approle)
        namespace, mount = login.approle_location
        role = f"auth/{mount}/role/{policy}"
        yield (
            f"an AppRole with its secret IDs: `{select(namespace)}; vault read {role} >/dev/null "
            f"&& vault delete {role}`"
        )
    else:
        file = settings.vault_token_file.replace("{name}", name)
        yield (
            f"a Vault token, unless others share it. On its machines: `{server}; "
            f'VAULT_TOKEN="$(cat {file})" vault token revoke -self`'
        )


def _describe_kms_access(arn: str) -> str:
    options = f"{format_kms_cli_options(arn)} --policy-name default"
    return (
        f"its IAM role's permission in the policy of {arn}: `aws kms get-key-policy {options} "
        "--query Policy --output text >key.json`, replace the statements Messages… in that file "
        f"with those of `{_POLICY_COMMAND}`, then `aws kms put-key-policy {options} --policy "
        "file://key.json`"
    )


def _describe_age_identity(
    settings: MessagesSettings, name: str, key: str, topics: Collection[str]
) -> str:
    key_id = key.removeprefix("age:")
    held = f"an age identity for {key}, which will always decrypt the records written so far"
    sharing = {other: it for other, it in settings.topics.items() if key in it.keys}
    if any(name in it.readers for other, it in sharing.items() if other not in topics):
        return (
            f"{held}. It needs that key for other topics, so give {', '.join(topics)} a new one: "
            'see "Move a topic to another key" in `strongbox help messages`'
        )
    recipient = get_named_recipients(settings.age_recipients[key_id]).get(name, "its recipient")
    writers = {writer for it in sharing.values() for writer in it.writers} - {name}
    update = f", then {describe_update(writers)}" if writers else ""
    return f"{held}. Make sure that messages_age_recipients no longer has {recipient}{update}"


def describe_update(applications: Iterable[str]) -> str:
    """Return the instruction that gives applications their current settings."""
    return "restart " + ", and ".join(
        f"{name} with `strongbox messages settings -i INVENTORY {name} >messages.properties`"
        for name in sorted(applications)
    )
