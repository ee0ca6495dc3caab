"""Works out whom Kafka's ACLs allow to read each topic. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from strongbox.protocol.kafka_api import Acl

_EVERYONE, _ANY_HOST = "User:*", "*"


def group_topics_by_readers(
    topics: Iterable[str], acls: Iterable[Acl]
) -> dict[tuple[str, ...], list[str]]:
    """Return the topics for each set of readers. Super users need no ACL, and are left out."""
    by_resource: dict[tuple[str, str], list[Acl]] = {}
    of_replicas = []
    for acl in acls:
        if acl.kind == "TOPIC" and acl.operation in ("READ", "ALL"):
            by_resource.setdefault((acl.pattern, acl.name), []).append(acl)
        elif acl.kind == "CLUSTER" and acl.operation in ("CLUSTER_ACTION", "ALL"):
            of_replicas.append(acl)
    # Whoever may fetch as a follower does gets every topic, whatever its ACLs.
    replicas = [f"{name} (with ClusterAction)" for name in _list_allowed(of_replicas)]
    groups: dict[tuple[str, ...], list[str]] = {}
    for topic in sorted(topics):
        prefixes = (("PREFIXED", topic[:end]) for end in range(1, len(topic) + 1))
        resources = (("LITERAL", topic), ("LITERAL", "*"), *prefixes)
        matching = [acl for resource in resources for acl in by_resource.get(resource, ())]
        groups.setdefault((*_list_allowed(matching), *replicas), []).append(topic)
    return groups


def _list_allowed(acls: Collection[Acl]) -> list[str]:
    """Describe the principals that have an ALLOW ACL which no DENY ACL overrides completely."""
    denied = {(acl.principal, acl.host) for acl in acls if not acl.allows}
    hosts: dict[str, set[str]] = {}
    for acl in (acl for acl in acls if acl.allows):
        overriding = {
            (who, at) for who in (acl.principal, _EVERYONE) for at in (acl.host, _ANY_HOST)
        }
        if not overriding & denied:
            hosts.setdefault(acl.principal, set()).add(acl.host)
    described = []
    for principal, addresses in sorted(hosts.items()):
        text = principal.removeprefix("User:")
        if principal == _EVERYONE:
            excepted = sorted(who.removeprefix("User:") for who, at in denied if at == _ANY_HOST)
            text = "every principal" + (f" except {' and '.join(excepted)}" if excepted else "")
        if _ANY_HOST not in addresses:
            text += f" from {' or '.join(sorted(addresses))}"
        described.append(text)
    return described
