"""Parses and formats ACLs and quota entities as they are declared, and formats planned changes.

Pure, and runs on hosts too.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from ipaddress import IPv4Address, ip_address, ip_network

from strongbox.operator_io.change import Change, list_unmarked_lines
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.encryption_rules import describe_encryption_rule, is_encryption_rule
from strongbox.roles.access.plan import CLUSTER, AccessChanges, Entity, ObservedAccess, Topic

# The ACL operations of each resource type. Brokers here issue no delegation tokens.
OPERATIONS_OF = {
    "TOPIC": "Read Write Create Describe Delete Alter DescribeConfigs AlterConfigs",
    "GROUP": "Read Describe Delete DescribeConfigs AlterConfigs",
    "TRANSACTIONAL_ID": "Describe Write TwoPhaseCommit",
    "CLUSTER": "Create ClusterAction DescribeConfigs AlterConfigs IdempotentWrite Alter Describe",
}
TOPIC_NAME = re.compile(r"(?!\.{1,2}$)[A-Za-z0-9._-]{1,249}")
_ACL_SYNTAX = re.compile(
    r"([A-Za-z_]+(?: *, *[A-Za-z_]+)*) +([A-Za-z_-]+)"
    r"""(?: +(?!from )(".*"|'.*'|.*?))?(?: +from +(\S+))?"""
)
_QUOTED = re.compile(r"""(["'])(.*)\1""")
# Within a name, these are more likely the rest of a mistyped ACL.
_MISPLACED_ADDRESS = re.compile(
    r"(?i)(?:^|\s)from(?:\W*$|[\s:=].*(?:[\d.:*]|localhost))"
    r"|(?:\s(?:\S*?\W)?|from|[@=])(?:\d+(?:\.\d+){3}|\d+\.[\d.]*\*|[\da-f]*::|(?:[\da-f]+:){7})"
    r"|\s(?:form|fro|frm|fom|on|at|hosts?|ip|--\S+)[\s:=]+(?:\*|localhost|\S+\.\w+)$"
    r"|\sfrom\s+(?:(?:any|all|every)\w*\s+(?:host|address|ip)|\S+\s+(?:or|and)\s)"
    r"|\s(?:form|fro|frm|fom)\s+(?:[a-z-]+\d+|\d+/\d+)$"
)
_MISPLACED_SYNTAX = re.compile(
    r"""^["'`“‘]|["`”’]$|[^\S ]|[\u200b-\u200f\ufeff]|\s(?:#|--|(?i:prefixed|literal)$)"""  # noqa: RUF001
    r"|\s(?:and|or) +(?i:topic|group|transactional.id) "
    rf"|(?:All|{'|'.join(' '.join(OPERATIONS_OF.values()).split())}) +"
    r"(?:topic |group |transactional.id |cluster\b)"
)
ResourcePattern = tuple[str, str, str]  # resource type, name and pattern type


def parse_resource_pattern(kind: str, name: str) -> ResourcePattern:
    """Return the type, name and pattern type of an ACL resource. A trailing ``*`` makes it
    PREFIXED.

    Whitespace around the name is ignored, as Kafka's clients do.
    """
    name = name.strip()
    if kind == "TOPIC" and name != "*" and not TOPIC_NAME.fullmatch(name.removesuffix("*")):
        raise ValueError(
            f"{name[:80]!r} is not a valid topic name, or a prefix followed by '*': use up to 249 "
            "letters, digits, '.', '_' and '-', as in orders or orders-*"
        )
    if not name or "," in name:
        raise ValueError(
            f"{name[:80]!r}: a group or transactional ID needs a name without commas: write "
            "several as a list"
        )
    if "*" in name[:-1]:
        raise ValueError(
            f"{name[:80]!r}: '*' is allowed only at the end of a name, where it makes a prefixed "
            "ACL, such as orders-*"
        )
    if name != "*" and name.endswith("*"):
        return kind, name[:-1], "PREFIXED"
    return kind, name, "LITERAL"


def parse_acls(text: str, principal: str, allows: bool) -> list[Acl]:
    """Parse a text such as ``Read, Describe topic orders-*`` into one ACL per operation.

    :raises ValueError: if the text is invalid; the message shows the correct form.
    """
    match = _ACL_SYNTAX.fullmatch(text.strip())
    kind = match[2].upper().replace("-", "_") if match else ""
    name = _parse_name(match[3] or "", text) if match and kind in OPERATIONS_OF else ""
    has_name = name not in ("", CLUSTER) if kind == "CLUSTER" else bool(name)
    if not match or kind not in OPERATIONS_OF or has_name is (kind == "CLUSTER"):
        raise ValueError(
            f"{text[:80]!r} is not a valid ACL: write OPERATION topic NAME, OPERATION group NAME, "
            "OPERATION transactional-id NAME or OPERATION cluster, such as 'Read, Describe topic "
            "orders-*'"
        )
    valid = {word.lower(): word for word in ("All", *OPERATIONS_OF[kind].split())}
    # `DESCRIBE_CONFIGS`, as Kafka lists it, is `DescribeConfigs`.
    operations = {word.strip().replace("_", "").lower(): word for word in match[1].split(",")}
    for plain, operation in operations.items():
        if plain not in valid:
            raise ValueError(
                f"{text[:80]!r}: {operation.strip()} is not an ACL operation for a {match[2]}: "
                f"use {', '.join(valid.values())}"
            )
    resource, address = (
        parse_resource_pattern(kind, name or CLUSTER),
        _normalize_acl_host(match[4] or "*"),
    )
    return [
        Acl(*resource, principal, address, _to_kafka_operation_name(valid[item]), allows)
        for item in operations
    ]


def _parse_name(name: str, text: str) -> str:
    """Return a resource's name without its quotes.

    A group's name may have any character, so a mistake in the ACL *text* would become part of it.
    """
    if quoted := _QUOTED.fullmatch(name):
        # A name that has both kinds of quotes cannot be written in any other way.
        if {*quoted[2]} & {'"', "'"} == {quoted[1]}:
            raise ValueError(
                f"{text[:80]!r}: the name would be {quoted[2][:80]!r}: put only one name in quotes "
                "and no address, or use the other kind of quotes around it if it is right"
            )
        return quoted[2]
    if _MISPLACED_ADDRESS.search(name):
        raise ValueError(
            f"{text[:80]!r}: the name would be {name[:80]!r}: end each ACL with 'from' and one IP "
            "address or network, or put the name in quotes if it is right"
        )
    if _MISPLACED_SYNTAX.search(name):
        raise ValueError(
            f"{text[:80]!r}: the name would be {name[:80]!r}: write each ACL as a text of its own, "
            "with only the name after the type, or put the name in quotes if it is right"
        )
    return name


def _format_name(name: str) -> str:
    needs_quotes = (
        _MISPLACED_ADDRESS.search(name)
        or _MISPLACED_SYNTAX.search(name)
        or "from" in name.split(" ")
    )
    quote = "'" if '"' in name else '"'
    return f"{quote}{name}{quote}" if needs_quotes else name


def _normalize_network(text: str) -> str:
    try:
        network = ip_network(text, strict=False)
    except ValueError:
        network = None
    # Java takes an IPv4-mapped address for IPv4, so such a network would match no client.
    if network is None or "%" in text or getattr(network.network_address, "ipv4_mapped", None):
        raise ValueError(
            f"{text[:80]!r} after 'from' is not a network: write a single one in each ACL, such as "
            "192.0.2.0/24 or 2001:db8::/32"
        )
    address = ip_address(text.partition("/")[0])
    if address != network.network_address:
        raise ValueError(
            f"{text!r} after 'from' is not the start of a network: write {network} for the "
            f"network, or {address} for that IP address"
        )
    return str(network)


def _normalize_acl_host(text: str) -> str:
    """Validate an ACL's IP address or network. Kafka compares an address as text, so it is
    formatted as Java does.
    """
    if text == "*":
        return text
    if "/" in text:
        return _normalize_network(text)
    try:
        address = ip_address(text)
    except ValueError:
        address = None
    if address is None or "%" in text:
        raise ValueError(
            f"{text[:80]!r} after 'from' is not an IP address or network: write a single one in "
            "each ACL; Kafka matches no host names"
        )
    if isinstance(address, IPv4Address):
        return str(address)
    return str(
        address.ipv4_mapped
        or ":".join(f"{int(part, 16):x}" for part in address.exploded.split(":"))
    )


def _to_kafka_operation_name(operation: str) -> str:
    """Convert an operation such as ``DescribeConfigs`` to Kafka's ``DESCRIBE_CONFIGS``."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", operation).upper()


def format_acls(acls: Iterable[Acl]) -> dict[str, list[str]]:
    """Format ACLs as they are declared, by principal without ``User:``. DENY ACLs begin with
    ``not``.
    """
    grouped: dict[tuple[str, bool, ResourcePattern, str], list[str]] = {}
    for item in sorted(acls):
        key = (item.principal, not item.allows, item[:3], item.host)
        grouped.setdefault(key, []).append(item.operation.title().replace("_", ""))
    by_principal: dict[str, list[str]] = {}
    for (principal, denied, (kind, name, pattern), host), operations in sorted(grouped.items()):
        text = f"{', '.join(operations)} {kind.lower().replace('_', '-')}"
        resource = _format_name(f"{name}*" if pattern == "PREFIXED" else name)
        text += "" if kind == "CLUSTER" else f" {resource}"
        text += "" if host == "*" else f" from {host}"
        by_principal.setdefault(principal.removeprefix("User:"), []).append(
            ("not " if denied else "") + text
        )
    return by_principal


def parse_quota_entity(name: str) -> Entity:
    """Parse a quota entity: ``USER``, ``USER/CLIENT_ID``, ``/CLIENT_ID`` or ``ip:ADDRESS``.

    A ``*`` in place of a name means the default quota.
    """
    if name.startswith("ip:"):
        return (("ip", _parse_entity_name(name[3:])),)
    user, slash, client = name.partition("/")
    return (
        *([("client-id", _parse_entity_name(client))] if slash else []),
        *([("user", _parse_entity_name(user))] if user else []),
    )


def _parse_entity_name(text: str) -> str | None:
    return None if text.strip() == "*" else text.strip()


def format_quota_entity(of: Entity) -> str:
    parts = {kind: "*" if name is None else name for kind, name in of}
    if "ip" in parts:
        return f"ip:{parts['ip']}"
    return parts.get("user", "") + (f"/{parts['client-id']}" if "client-id" in parts else "")


def format_access_changes(changes: AccessChanges, found: ObservedAccess) -> list[str]:
    """Return a line for each planned change: ``+`` for an addition, ``-`` for a removal."""
    return list_unmarked_lines(_list_access_changes(changes, found, {}))


def _list_access_changes(
    changes: AccessChanges, found: ObservedAccess, shortening: Mapping[str, Mapping[str, str]]
) -> list[Change]:
    """:param shortening: by topic, the properties whose change deletes stored records, each with
    the value that is in force now.
    """
    listed = [
        Change(f"+ topic {name}{_format_topic_details(item)}")
        for name, item in changes.topics.items()
    ]
    for name, count in changes.partitions.items():
        current = len(found.topics[name].replicas)
        listed.append(Change(f"+ topic {name}: partitions={count} in place of {current}"))
    for name, settings in changes.settings.items():
        listed += _list_value_changes(
            f"topic {name}", settings, found.topics[name].settings, shortening.get(name, {})
        )
    for sign, acls in (("+", changes.acls), ("-", changes.old_acls)):
        listed += [
            Change(f"{sign} {describe_encryption_rule(rule)}", is_destructive=sign == "-")
            for rule in filter(is_encryption_rule, acls)
        ]
        others = [acl for acl in acls if not is_encryption_rule(acl)]
        listed += [
            Change(f"{sign} {name}: {text}", is_destructive=sign == "-")
            for name, descriptions in format_acls(others).items()
            for text in descriptions
        ]
    for entity, quotas in changes.quotas.items():
        subject = f"quota of {format_quota_entity(entity)}"
        listed += _list_value_changes(subject, quotas, found.quotas.get(entity, {}), {})
    for name in changes.old_topics:
        text, option = f"- topic {name}, with all its messages", f"access_delete_topics={name}"
        listed.append(Change(text, is_destructive=True, approved_by=(option,)))
    return [replace(change, is_cluster_wide=True) for change in listed]


def _format_topic_details(topic: Topic) -> str:
    details = [
        *([f"partitions={topic.partitions}"] if topic.partitions else []),
        *([f"replicas={topic.replicas}"] if topic.replicas else []),
        *(f"{name}={value}" for name, value in topic.settings.items()),
    ]
    return f": {', '.join(details)}" if details else ""


def _list_value_changes(
    subject: str,
    values: Mapping[str, str | float | None],
    current: Mapping[str, str | float],
    shortening: Mapping[str, str],
) -> list[Change]:
    """:param shortening: the values in force that a destructive change replaces. It names even
    an inherited one, so that its approval does not cover the replacement of another value.
    """
    changes = []
    for name, new in values.items():
        former = f"- {subject}: {name}={_format_value(current[name])}" if name in current else ""
        is_notable = _may_weaken_durability(name, current.get(name), new)
        if new is None:
            changes.append(Change(former, is_destructive=name in shortening, is_notable=is_notable))
        else:
            text = f"+ {subject}: {name}={_format_value(new)}"
            if name in shortening and not former:
                former = f"- {subject}: {name}={shortening[name]}, inherited from the brokers"
            changes.append(
                Change(text, former, is_destructive=name in shortening, is_notable=is_notable)
            )
    return changes


def _may_weaken_durability(name: str, old: str | float | None, new: str | float | None) -> bool:
    """None stands for the brokers' default, which is unknown here."""
    if name == "min.insync.replicas":
        return old is None or new is None or int(new) < int(old)
    return name == "unclean.leader.election.enable" and str(new).lower() == "true"


def _format_value(value: str | float) -> str:
    return f"{value:.15g}" if isinstance(value, float) else str(value)
