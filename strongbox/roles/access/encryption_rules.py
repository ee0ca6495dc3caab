"""The rules with which brokers keep plaintext out of encrypted topics. Pure; runs on hosts too.

A rule is a DENY ACL that matches no client, so Kafka stores it and brings it to every broker,
before the ALLOW ACLs of the same run. EncryptedTopics.java reads it. Its resource is no topic, as
MirrorMaker copies those ACLs, and as they close a topic under ``allow.everyone.if.no.acl.found``.
"""

from __future__ import annotations

from strongbox.protocol.kafka_api import Acl

_KIND, _PREFIX = "TRANSACTIONAL_ID", "strongbox-encrypted:"


def build_encryption_rule(name: str, source: str, clear_until: str) -> Acl:
    """Return the rule for a topic or pattern.

    :param source: the topic that it mirrors, or else *name*.
    :param clear_until: the last day on which it may get plaintext, or "".
    """
    principal = ":".join(filter(None, ("EncryptedTopic", source, clear_until)))
    return Acl(_KIND, _PREFIX + name, "LITERAL", principal, "*", "WRITE", False)


def is_encryption_rule(acl: Acl) -> bool:
    return acl.kind == _KIND and acl.name.startswith(_PREFIX)


def describe_encryption_rule(rule: Acl) -> str:
    """Return a rule as a line of a plan, without its sign."""
    name = rule.name.removeprefix(_PREFIX)
    source, _, clear_until = rule.principal.partition(":")[2].partition(":")
    text = f"topic {name}: brokers accept only encrypted messages"
    if source != name:
        text += f" of {source}"
    return f"{text} after {clear_until}" if clear_until else text
