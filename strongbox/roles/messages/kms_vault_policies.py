"""Builds the KMS and Vault policies that writers and readers of encrypted topics need. Pure."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Sequence

from strongbox.custody.kms_policy import (
    CONTEXT,
    Policy,
    build_key_policy_statement,
    check_role_arn,
)
from strongbox.custody.vault.policy import render_transit_policy_rule
from strongbox.roles.messages.settings import MessagesSettings

# Lets the libraries look up when their token expires.
_LOOKUP_SELF_RULE = 'path "auth/token/lookup-self" {\n  capabilities = ["read"]\n}\n'
# Vault ignores line breaks when it decodes base64, but not when it compares that with a policy.
_WITH_LINE_BREAK = ("*\n*", "*\r*")


def build_message_kms_statements(
    settings: MessagesSettings, role: Callable[[str, str], str]
) -> dict[str, list[Policy]]:
    """Return the policy statements that each KMS message key needs, by the key's ARN.

    :param role: returns an application's IAM role, given a key's ARN and the application's name.
    """
    # Topics with the same roles share a statement, because a policy's size is limited. Patterns do
    # not, as each has its own exclusions.
    topics: dict[str, dict[tuple[str, ...], list[str]]] = {}
    for topic, declared in settings.topics.items():
        for arn in _key_ids_with_scheme(declared.keys, "aws-kms"):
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
                check_role_arn(role_arn)
            if roles:
                sid, condition = (
                    f"Messages{len(statements) + 1}",
                    _kms_condition_for_topics(settings, topic_names),
                )
                statements.append(
                    build_key_policy_statement(sid, roles, (f"kms:{action}",), condition)
                )
    return by_key


def build_message_vault_policies(settings: MessagesSettings) -> dict[str, str]:
    """Return the text of a Vault policy for each application.

    Vault refuses parameters that a policy does not list. That rules out batch requests, which could
    name other topics.
    """
    paths: dict[str, dict[tuple[str, str], list[str]]] = {}
    for topic, declared in settings.topics.items():
        for key in _key_ids_with_scheme(declared.keys, "vault"):
            for applications, action in (
                (declared.writers, "encrypt"),
                (declared.readers, "decrypt"),
            ):
                for application in applications:
                    rules = paths.setdefault(application, {})
                    rules.setdefault((action, key), []).append(topic)
    return {
        application: "".join(
            (
                _LOOKUP_SELF_RULE,
                *(
                    _render_vault_rule_for_topics(settings, *path, topics)
                    for path, topics in rules.items()
                ),
            )
        )
        for application, rules in paths.items()
    }


def _render_vault_rule_for_topics(
    settings: MessagesSettings, action: str, key: str, topics: Sequence[str]
) -> str:
    """Return the Vault policy block that allows an action with a key for the given topics only."""
    # A denial always wins in Vault, so a pattern that covers one of the application's own topics is
    # not denied.
    others = [
        name
        for name in settings.topics
        if any(_matches_pattern(topic, name) for topic in topics)
        and not any(own == name or _matches_pattern(name, own) for own in topics)
    ]
    data = [item for name in topics for item in _vault_associated_data_globs(settings.domain, name)]
    denied = [
        item
        for name in others
        for item in _vault_associated_data_globs(settings.domain, name, to_deny=True)
    ]
    denied += _WITH_LINE_BREAK if denied else ()
    return f"{render_transit_policy_rule(action, key, data, denied)}\n"


def _vault_associated_data_globs(domain: str, topic: str, to_deny: bool = False) -> list[str]:
    """Return the values, or globs, of Vault's ``associated_data`` parameter for a topic or pattern.

    The data is `DOMAIN/TOPIC` in base64, which encodes three bytes as four characters. A pattern's
    prefix may therefore end within a character, and then needs a glob for each possible one.

    :param to_deny: return every spelling. Policies compare the base64 text, but Vault ignores the
        unused bits of its last character.
    """
    allowed_next = b"\0-.09AZ_az" if topic.endswith("*") else b"\0"  # zero is base64's padding
    text = f"{domain}/{topic.removesuffix('*')}".encode()
    length = -(-len(text) * 4 // 3)  # base64 characters that depend on the text
    end = "*" if topic.endswith("*") else "=" * (-length % 4)
    next_bytes = range(256) if to_deny else allowed_next
    return sorted({b64encode(text + bytes([byte])).decode()[:length] + end for byte in next_bytes})


def _key_ids_with_scheme(keys: tuple[str, ...], scheme: str) -> list[str]:
    return [key.removeprefix(f"{scheme}:") for key in keys if key.startswith(f"{scheme}:")]


def _matches_pattern(pattern: str, name: str) -> bool:
    return pattern.endswith("*") and name.startswith(pattern[:-1])


def _kms_condition_for_topics(settings: MessagesSettings, topics: Sequence[str]) -> Policy:
    """Return the KMS policy condition that restricts a statement to the domain and given topics.

    :param topics: topic names, or one pattern.
    """
    equal: Policy = {f"{CONTEXT}:domain": settings.domain}
    value = topics[0] if len(topics) == 1 else list(topics)
    if not topics[0].endswith("*"):
        return {"StringEquals": equal | {f"{CONTEXT}:topic": value}}
    # Like the libraries, exclude topics that have a more specific declaration.
    more_specific = [
        name for name in settings.topics if name != topics[0] and _matches_pattern(topics[0], name)
    ]
    condition = {"StringEquals": equal, "StringLike": {f"{CONTEXT}:topic": value}}
    return condition | (
        {"StringNotLike": {f"{CONTEXT}:topic": more_specific}} if more_specific else {}
    )
