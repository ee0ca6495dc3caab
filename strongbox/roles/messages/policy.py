"""Builds the KMS and Vault policies that writers and readers of encrypted topics need. Pure."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Sequence

from strongbox.roles.custody.kms_policy import CONTEXT, Policy, check_role, key_statement
from strongbox.roles.custody.vault.policy import path
from strongbox.roles.messages.settings import MessagesSettings

# Lets the libraries look up when their token expires.
_LOOK_AT_OWN = 'path "auth/token/lookup-self" {\n  capabilities = ["read"]\n}\n'


def kms(settings: MessagesSettings, role: Callable[[str, str], str]) -> dict[str, list[Policy]]:
    """Return the policy statements that each KMS message key needs, by the key's ARN.

    :param role: returns an application's IAM role, given a key's ARN and the application's name.
    """
    # Topics with the same roles share a statement, because a policy's size is limited. Patterns do
    # not, as each has its own exclusions.
    topics: dict[str, dict[tuple[str, ...], list[str]]] = {}
    for topic, declared in settings.topics.items():
        for arn in _keys(declared.keys, "aws-kms"):
            # Writers get all keys, because they do not all switch to a new key at once.
            for names, action in (
                (declared.writers, "GenerateDataKey"),
                (declared.readers, "Decrypt"),
            ):
                pattern = topic if topic.endswith("*") else ""
                group = (action, pattern, *sorted(role(arn, name) for name in names))
                topics.setdefault(arn, {}).setdefault(group, []).append(topic)
    by_key: dict[str, list[Policy]] = {}
    for arn, shared in topics.items():
        statements = by_key.setdefault(arn, [])
        for (action, _, *roles), topic_names in shared.items():
            for role_arn in roles:
                check_role(role_arn)
            if roles:
                sid, condition = f"Messages{len(statements) + 1}", _only(settings, topic_names)
                statements.append(key_statement(sid, roles, (f"kms:{action}",), condition))
    return by_key


def vault(settings: MessagesSettings) -> dict[str, str]:
    """Return the text of a Vault policy for each application.

    Vault refuses parameters that a policy does not list. That rules out batch requests, which could
    name other topics.
    """
    paths: dict[str, dict[tuple[str, str], list[str]]] = {}
    for topic, declared in settings.topics.items():
        for key in _keys(declared.keys, "vault"):
            for applications, action in (
                (declared.writers, "encrypt"),
                (declared.readers, "decrypt"),
            ):
                for application in applications:
                    rules = paths.setdefault(application, {})
                    rules.setdefault((action, key), []).append(topic)
    return {
        application: "".join(
            (_LOOK_AT_OWN, *(_path(settings, *path, topics) for path, topics in rules.items()))
        )
        for application, rules in paths.items()
    }


def _path(settings: MessagesSettings, action: str, key: str, topics: Sequence[str]) -> str:
    """Return the Vault policy block that allows an action with a key for the given topics only."""
    # A denial always wins in Vault, so a pattern that covers one of the application's own topics is
    # not denied.
    others = [
        name
        for name in settings.topics
        if any(_has(topic, name) for topic in topics)
        and not any(own == name or _has(name, own) for own in topics)
    ]
    data, denied = (
        [item for name in names for item in _contexts(settings.domain, name)]
        for names in (topics, others)
    )
    return f"{path(action, key, data, denied)}\n"


def _contexts(domain: str, topic: str) -> list[str]:
    """Return the associated data, or globs for it, that the libraries send for a topic or pattern.

    The data is `DOMAIN/TOPIC` in base64, which encodes three bytes as four characters. A pattern's
    prefix may therefore end within a character, and then needs a glob for each possible one.
    """
    text = f"{domain}/{topic.removesuffix('*')}".encode()
    if not topic.endswith("*"):
        return [b64encode(text).decode()]
    prefix_length = -(-len(text) * 4 // 3)  # base64 characters that depend on the text
    next_bytes = (b"", *(bytes([byte]) for byte in b"-.09AZ_az"))
    return sorted(
        {f"{b64encode(text + suffix).decode()[:prefix_length]}*" for suffix in next_bytes}
    )


def _keys(keys: tuple[str, ...], scheme: str) -> list[str]:
    return [key.removeprefix(f"{scheme}:") for key in keys if key.startswith(f"{scheme}:")]


def _has(pattern: str, name: str) -> bool:
    return pattern.endswith("*") and name.startswith(pattern[:-1])


def _only(settings: MessagesSettings, topics: Sequence[str]) -> Policy:
    """Return the KMS policy condition that restricts a statement to the domain and given topics.

    :param topics: topic names, or one pattern.
    """
    equal: Policy = {f"{CONTEXT}:domain": settings.domain}
    value = topics[0] if len(topics) == 1 else list(topics)
    if not topics[0].endswith("*"):
        return {"StringEquals": equal | {f"{CONTEXT}:topic": value}}
    # Like the libraries, exclude topics that have a more specific declaration.
    more_specific = [
        name for name in settings.topics if name != topics[0] and _has(topics[0], name)
    ]
    condition = {"StringEquals": equal, "StringLike": {f"{CONTEXT}:topic": value}}
    return condition | (
        {"StringNotLike": {f"{CONTEXT}:topic": more_specific}} if more_specific else {}
    )
