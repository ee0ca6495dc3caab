"""Turns ACLs that exist in Kafka into entries of ``access_acls``. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from strongbox.operator_io.declarations import format_declaration
from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.acl_format import format_acls, parse_acls
from strongbox.roles.access.settings import PrincipalAcls, validate_acl_principals


def describe_how_to_keep_acls(acls: Collection[Acl], declared: Mapping[str, PrincipalAcls]) -> str:
    """Return the declaration that keeps these undeclared ACLs, and name those that none can keep.

    :param declared: access_acls. An entry that is printed replaces the one there.
    """
    lines = []
    if entries := build_acl_entries(acls, declared):
        lines += [
            "the plan removes ACLs that are not declared. To keep them, add or replace these "
            "entries in your present declaration:",
            format_declaration("access_acls", entries),
        ]
    others = format_acls(acl for acl in acls if not _is_declarable(acl))
    if texts := [f"{name}: {text}" for name in others for text in others[name]]:
        lines.append(
            escape_unprintable(
                f"access_acls cannot express these ACLs, so declare what should replace them: "
                f"{abbreviate(texts)}"
            )
        )
    return "\n".join(lines)


def build_acl_entries(
    acls: Collection[Acl], declared: Mapping[str, PrincipalAcls]
) -> dict[str, dict[str, object]]:
    """Return each principal's declared entry with its *acls* added, as far as they can be."""
    declarable = [acl for acl in acls if _is_declarable(acl)]
    entries: dict[str, dict[str, object]] = {}
    for name, texts in format_acls(declarable).items():
        entry = declared.get(name, PrincipalAcls()).model_dump(mode="json", exclude_defaults=True)
        for text in texts:
            key = "may_not" if text.startswith("not ") else "may"
            entry.setdefault(key, []).append(text.removeprefix("not "))
        entries[name] = entry
    return entries


def _is_declarable(acl: Acl) -> bool:
    """Return whether an entry of access_acls gives exactly this ACL."""
    ((name, (text,)),) = format_acls([acl]).items()
    text = text.removeprefix("not ")
    try:
        entry = PrincipalAcls(may=(text,)) if acl.allows else PrincipalAcls(may_not=(text,))
        validate_acl_principals({name: entry})
        return parse_acls(text, f"User:{name}", acl.allows) == [acl]
    except ValueError:
        return False
