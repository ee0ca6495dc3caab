"""Says for each kind of data how it is encrypted and who has access, for the report. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from strongbox.compliance.crypto_assets import Asset, AssetListing, KeyAsset, KeyKind, ProtectedData
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.text import abbreviate
from strongbox.roles.access.host.read_access import ReadAccess
from strongbox.roles.access.topic_readers import group_topics_by_readers
from strongbox.roles.messages.crypto_assets import is_entry_of_message_key
from strongbox.roles.messages.evidence import topics_allowing_plaintext
from strongbox.roles.messages.former_holders import FormerHolders
from strongbox.roles.messages.recipients_without_reader import Leftover, find_leftovers
from strongbox.roles.messages.settings import EncryptedTopic
from strongbox.wiring.host_context import HostContext
from strongbox.workflows.verify.topic_access import TopicAccess

_ROOT = "root on a running host"
_FORMERLY_ENCRYPTED = "End to end, from when the topic was in messages_topics"
_Access = dict[str, tuple[str, ...]]


def list_protected_data(
    context: HostContext,
    topics: TopicAccess | None,
    disk_keys: Sequence[Asset],
    message_keys: Sequence[Asset],
    certificates: Sequence[Asset],
) -> AssetListing:
    """Return the kinds of data that a host lists, given its entries in the key inventory.

    :param topics: None unless this host lists what is cluster-wide.
    """
    disks = _describe_disks(context, disk_keys)
    if topics is None:
        return AssetListing(data=(disks,))
    return AssetListing(
        data=(
            *_describe_encrypted_topics(topics, message_keys),
            *_describe_formerly_encrypted_topics(topics),
            *_describe_other_topics(context.cluster, topics),
            disks,
            _describe_traffic(certificates),
        )
    )


def _list_holders(assets: Iterable[Asset]) -> tuple[str, ...]:
    keys = (asset for asset in assets if isinstance(asset, KeyAsset))
    return (*dict.fromkeys(holder for key in keys for holder in key.holders),)


def _name_topics(names: Sequence[str]) -> str:
    return f"{'Topics' if names[1:] else 'Topic'} {abbreviate(names)}"


def _describe_encrypted_topics(
    topics: TopicAccess, assets: Sequence[Asset]
) -> Iterator[ProtectedData]:
    """Yield one entry for all topics that have the same keys, writers, readers and plaintext."""
    settings = topics.known.settings
    last_days, leftovers = topics_allowing_plaintext(settings), find_leftovers(topics.known)
    groups: dict[tuple[EncryptedTopic, tuple[Leftover, ...]], list[str]] = {}
    for name, topic in settings.topics.items():
        readers = topics.known.list_active(name)
        alike = EncryptedTopic(keys=topic.keys, writers=topic.writers, readers=readers)
        alike = alike.model_copy(update={"clear_until": last_days.get(name, "")})
        groups.setdefault((alike, (*leftovers.get(name, ()),)), []).append(name)
    former: dict[str, dict[str, FormerHolders]] = {}
    for name, holders in topics.former.items():
        former.setdefault(settings.find_declaration_name(name), {})[name] = holders

    def list_entries(keys: Sequence[str]) -> list[Asset]:
        return [it for it in assets if any(is_entry_of_message_key(settings, k, it) for k in keys)]

    for (topic, left), declared in groups.items():
        # An earlier age key opens only its stored records, which say who its recipients are.
        in_force = [topic.keys[0], *(key for key in topic.keys if not key.startswith("age:"))]
        access: _Access = {
            "readers": topic.readers,
            "writers": topic.writers,
            "key holders": _list_holders(list_entries(in_force)),
        }
        if left:
            access["no longer a reader"] = (*map(_describe_leftover, left),)
        access |= _describe_former_holders(
            {name: it for own in declared for name, it in former.get(own, {}).items()}
        )
        if topics.problem:
            access["former key holders"] = (f"unknown: {topics.problem}",)
        if topic.clear_until:
            access["also"] = (
                f"for the plaintext that it accepts until {topic.clear_until}: super users, "
                f"whoever has an ACL to read it, and {_ROOT}",
            )
        names = [name for own in declared for name in (own, *settings.topics[own].mirrors)]
        yield ProtectedData(
            name=_name_topics(names),
            keys=(*(key.name for key in list_entries(topic.keys)),),
            access=access,
            encryption=f"End to end, with {topic.keys[0]}",
            topics=(*names,),
        )


def _describe_leftover(leftover: Leftover) -> str:
    names = (" and " if leftover.recipient else " or ").join(leftover.readers)
    return f"{names} (can still decrypt new records)"


def _describe_former_holders(by_topic: Mapping[str, FormerHolders]) -> _Access:
    """Return who can open some of these topics' stored records, and what is unknown about that."""

    def locate(texts: Iterable[tuple[str, str]], where: str) -> tuple[str, ...]:
        topics: dict[str, list[str]] = {}
        for text, topic in texts:
            topics.setdefault(text, []).append(topic)
        return (*(f"{text} ({where} {abbreviate(names, 5)})" for text, names in topics.items()),)

    certain = ((who, name) for name, it in by_topic.items() for who in it.certain)
    possible = ((who, name) for name, it in by_topic.items() for who in it.possible)
    unread = ((it.unread, name) for name, it in by_topic.items() if it.unread)
    access = {
        "former key holders": locate(certain, "can decrypt records stored in"),
        "possibly also": locate(possible, "may have records in"),
        "not read completely": locate(unread, "in"),
    }
    return {relation: texts for relation, texts in access.items() if texts}


def _describe_formerly_encrypted_topics(topics: TopicAccess) -> Iterator[ProtectedData]:
    """Yield an entry for the encrypted records of topics that are no longer declared."""
    settings = topics.known.settings
    former = {it: topics.former[it] for it in topics.former if not settings.find_topic_settings(it)}
    if topics.problem:  # only the history names these topics
        name = "Older records of any topic that has left messages_topics"
        access: _Access = {"former key holders": (f"unknown: {topics.problem}",)}
        yield ProtectedData(name, (), access, _FORMERLY_ENCRYPTED)
    elif former:
        yield ProtectedData(
            name=f"Older records of {abbreviate([*former])}",
            keys=(),
            access=_describe_former_holders(former),
            encryption=_FORMERLY_ENCRYPTED,
            topics=(*former,),
        )


def _describe_other_topics(cluster: Cluster, topics: TopicAccess) -> Iterator[ProtectedData]:
    """Yield an entry for all topics without message encryption that have the same readers."""
    if cluster.kafka is None:
        return
    live, encryption = topics.acls, _describe_basic_encryption(cluster)
    common: _Access = {"super users": _list_super_users(cluster, live)}
    if cluster.joins:
        common["also"] = ("anyone who reaches a port of the old cluster",)
    if isinstance(live, str):
        access = {"readers": (f"unknown: {live}",), **common}
        yield ProtectedData("Topics without message encryption", (), access, encryption)
        return
    names = [name for name in live.topics if not topics.known.settings.find_topic_settings(name)]
    groups = group_topics_by_readers(names, live.acls)
    if names and (live.super_users.exempts_all or cluster.kafka.plaintext_listener_ports):
        groups = {("anyone who can connect, as a takeover enforces no ACLs yet",): sorted(names)}
    for readers, alike in groups.items():
        access = {"readers": readers, **common}
        if plain := [name for name in alike if name not in topics.former]:
            yield ProtectedData(_name_topics(plain), (), access, encryption, (*plain,))
        if mixed := [name for name in alike if name in topics.former]:  # see "Older records"
            title = f"Other records of {abbreviate(mixed)}"
            yield ProtectedData(title, (), access, encryption, (*mixed,))


def _describe_basic_encryption(cluster: Cluster) -> str:
    """Return how the settings have a topic encrypted that applications do not encrypt."""
    places = []
    if not cluster.joins:  # or else the old cluster's brokers may have it too
        places.append("in transit")
        if not any(node.volumes.unencrypted for node in cluster.brokers.values()):
            places.append("at rest")
    if not places:
        return "Not end to end"
    return f"{' and '.join(places).capitalize()}, but not end to end"


def _list_super_users(cluster: Cluster, live: ReadAccess | str) -> tuple[str, ...]:
    """Return the declared super users, and those that the inspected broker still has."""
    brokers = [node.kafka for node in cluster.brokers.values() if node.kafka]
    names = {name for it in brokers for name in it.super_user_names}
    if isinstance(live, str):
        return (*sorted(names),)
    names.update(name.removeprefix("User:") for name in live.super_users.principals)
    outdated = ["any others that a broker was started with"] if live.super_users.outdated else []
    return (*sorted(names), *outdated)


def _describe_disks(context: HostContext, assets: Sequence[Asset]) -> ProtectedData:
    volumes = context.node.volumes
    if volumes.unencrypted:
        access = {"hosts": (context.name,), "readers": ("whoever has one of their disks", _ROOT)}
        return ProtectedData("Unencrypted disks", (), access, "None")
    at_boot = ("a host itself, when it boots",) if context.boot_unlock_config else ()
    return ProtectedData(
        "Data volumes",
        (*(asset.name for asset in assets),),
        {"key holders": _list_holders(assets), "also": (*at_boot, _ROOT)},
        "At rest",
    )


def _describe_traffic(assets: Sequence[Asset]) -> ProtectedData:
    """Return the entry for TLS. Its session keys are not stored, so the CAs' keys decide."""
    keys = [
        asset
        for asset in assets
        if isinstance(asset, KeyAsset) and asset.kind in (KeyKind.CA, KeyKind.PASSWORD)
    ]
    return ProtectedData(
        "Network traffic",
        (*(key.name for key in keys),),
        {
            "readers": ("the two ends of each connection",),
            "also": ("whoever can use a CA's key, by posing as one of them",),
        },
        "In transit, with TLS",
    )
