"""Says for each kind of data which keys protect it and who has access, for the report."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from strongbox.compliance.crypto_assets import Asset, AssetListing, KeyAsset, KeyKind, ProtectedData
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.access.plan import find_revocation_acls
from strongbox.roles.messages.crypto_assets import is_entry_of_message_key
from strongbox.roles.messages.evidence import topics_allowing_plaintext
from strongbox.roles.messages.settings import EncryptedTopic, MessagesSettings
from strongbox.wiring.access import desired_access_state
from strongbox.wiring.host_context import HostContext

_ROOT = "root on a running host"


def list_protected_data(
    context: HostContext,
    disk_keys: Sequence[Asset],
    message_keys: Sequence[Asset],
    certificates: Sequence[Asset],
) -> AssetListing:
    """Return the kinds of data that a host lists, given its entries in the key inventory."""
    disks = _describe_disks(context, disk_keys)
    if not context.lists_cluster_assets:
        return AssetListing(data=(*disks,))
    cluster = context.cluster
    topics = [*_describe_encrypted_topics(cluster.message_encryption_settings, message_keys)]
    gaps: tuple[str, ...] = ()
    try:
        topics += _describe_other_topics(cluster)
    except OperatorError as error:
        gaps = (f"the readers of topics could not be listed: {error}",)
    return AssetListing(gaps=gaps, data=(*topics, *disks, _describe_traffic(certificates)))


def _list_holders(assets: Iterable[Asset]) -> tuple[str, ...]:
    keys = (asset for asset in assets if isinstance(asset, KeyAsset))
    return (*dict.fromkeys(holder for key in keys for holder in key.holders),)


def _describe_encrypted_topics(
    settings: MessagesSettings, assets: Sequence[Asset]
) -> Iterator[ProtectedData]:
    """Yield one entry for all topics that have the same keys, writers, readers and plaintext."""
    last_days = topics_allowing_plaintext(settings)
    names: dict[EncryptedTopic, list[str]] = {}
    for name, topic in settings.topics.items():
        alike = EncryptedTopic(keys=topic.keys, writers=topic.writers, readers=topic.readers)
        alike = alike.model_copy(update={"clear_until": last_days.get(name, "")})
        names.setdefault(alike, []).extend([name, *topic.mirrors])
    for topic, alike_names in names.items():
        keys = [
            asset
            for asset in assets
            if any(is_entry_of_message_key(settings, key, asset) for key in topic.keys)
        ]
        access = {
            "readers": topic.readers,
            "writers": topic.writers,
            "key holders": _list_holders(keys),
        }
        if any(key.startswith("age:") for key in topic.keys):
            access["for older records"] = ("whoever was a recipient when they were written",)
        if topic.clear_until:
            access["also"] = (
                f"for the plaintext that it accepts until {topic.clear_until}: super users, and "
                "whoever can read the disks or the network traffic",
            )
        yield ProtectedData(
            f"{'Topics' if alike_names[1:] else 'Topic'} {', '.join(alike_names)}",
            (*(key.name for key in keys),),
            access,
        )


def _describe_other_topics(cluster: Cluster) -> Iterator[ProtectedData]:
    """Yield the entry for the topics that brokers can read, and so all whom ACLs allow."""
    if cluster.kafka is None:
        return
    acls = desired_access_state(cluster).acls
    revoked = {acl.principal for acl in find_revocation_acls(acls)}
    settings = cluster.message_encryption_settings
    readers = set()
    for acl in acls:
        may_read = acl.kind == "TOPIC" and acl.allows and acl.operation in ("READ", "ALL")
        topics = f"{acl.name}*" if acl.pattern == "PREFIXED" else acl.name
        if may_read and acl.principal not in revoked and not settings.find_topic_settings(topics):
            readers.add(acl.principal.removeprefix("User:"))
    brokers = [node.kafka for node in cluster.brokers.values() if node.kafka]
    everyone = ["anyone who reaches a port of the old cluster"] if cluster.joins else []
    yield ProtectedData(
        "Topics without message encryption",
        (),
        {
            "readers of one or more": (*sorted(readers),),
            "super users": (*sorted({name for it in brokers for name in it.super_user_names}),),
            "also": (*everyone, "whoever can read the disks or the network traffic"),
        },
    )


def _describe_disks(context: HostContext, assets: Sequence[Asset]) -> Iterator[ProtectedData]:
    volumes = context.node.volumes
    if volumes.unencrypted:
        access = {"hosts": (context.name,), "readers": ("whoever has one of their disks", _ROOT)}
        yield ProtectedData("Unencrypted disks", (), access)
        return
    at_boot = ("a host itself, when it boots",) if context.boot_unlock_config else ()
    yield ProtectedData(
        "Data volumes",
        (*(asset.name for asset in assets),),
        {"key holders": _list_holders(assets), "also": (*at_boot, _ROOT)},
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
    )
