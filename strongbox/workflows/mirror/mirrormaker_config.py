"""Writes MirrorMaker 2's bundles and configuration, to mirror topics both ways between clusters."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from hashlib import sha256
from itertools import chain
from pathlib import Path

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.printing import print_line
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import abbreviate
from strongbox.roles.access.settings import PrincipalAcls
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.client_bundle import Bundle, BundleClient, ClientCertIssuer
from strongbox.roles.connectors.mirrors import CONSUMER, PRODUCER, REPLICATION_PROPERTIES, TASKS
from strongbox.roles.connectors.settings import mirror_connector_names
from strongbox.wiring.host_context import listener_addresses
from strongbox.wiring.shared_role_inputs import principal_clash_problem
from strongbox.workflows.mirror.cluster_folder import ClusterFolder

MIRROR_CLIENT, _FILE = "mirror", "mirror.properties"
# ACLs are declared in each cluster, not mirrored: a principal that may copy ACLs could grant itself
# any.
MIRROR_ACLS = (
    "Read, Write, Create, Alter, Describe, DescribeConfigs, AlterConfigs topic *",
    "Read, Describe group *",
    "Describe cluster",
)
_SETTINGS = {
    **REPLICATION_PROPERTIES,
    "tasks.max": str(TASKS),  # in each direction
    **{f"{topic}.storage.replication.factor": "-1" for topic in ("config", "offset", "status")},
}
_PER_CLUSTER_SETTINGS = {
    # If MirrorMaker is killed, the records copied since the last flush are duplicated.
    "offset.flush.interval.ms": "10000",
    **{f"consumer.{name}": value for name, value in CONSUMER.items()},
    **{f"producer.{name}": value for name, value in PRODUCER.items()},
    # Idempotence keeps several requests in flight in order, and deduplicates retries.
    "producer.max.in.flight.requests.per.connection": "5",
    "producer.enable.idempotence": "true",
}
_LARGEST, _LARGEST_OF_TOPIC = "message.max.bytes", "max.message.bytes"
_NEVER_COPIED = re.compile(r"(__|\.).*|.*[.-]internal|.*\.replica")


def require_distinct_names_and_topics(first: Cluster, second: Cluster) -> None:
    if first.name == second.name:
        raise OperatorError(
            f"both inventories have common_cluster = {first.name!r}: mirroring needs two clusters "
            "with different names"
        )
    if shared := {*first.access_settings.topics} & {*second.access_settings.topics}:
        raise OperatorError(
            f"access_topics: both clusters have {', '.join(sorted(shared))}: declare a topic only "
            "in the cluster where applications write to it"
        )


def write_mirror_files(
    clusters: Sequence[Cluster],
    folders: Sequence[ClusterFolder],
    out: Path,
    *,
    location: str,
    renew: bool,
) -> None:
    """Write a client bundle for each cluster and MirrorMaker's configuration; say how to run it."""
    # Both clusters are checked before either gets a bundle.
    issuers, servers = {}, {}
    for cluster, folder in zip(clusters, folders, strict=True):
        with folder.entered():
            problem = rewrite_commands(principal_clash_problem(cluster, MIRROR_CLIENT))
        if problem:
            raise OperatorError(problem)
        with folder.entered():
            issuers[cluster.name] = ClientCertIssuer.from_settings(
                cluster.any_host.tls, cluster.name
            )
            servers[cluster.name] = listener_addresses(cluster, "CLIENT")
    properties: list[str] = []
    for cluster, folder in zip(clusters, folders, strict=True):
        parent = (out.absolute() if folder.other else out) / cluster.name
        with folder.entered():
            bundle = client_bundle.create_bundle(
                parent,
                BundleClient(MIRROR_CLIENT),
                issuers[cluster.name],
                bootstrap=servers[cluster.name],
                location=location and f"{location}/{cluster.name}/{MIRROR_CLIENT}",
                renew=renew,
            )
        properties += _render_cluster_properties(cluster, bundle)
    flows = _render_replication_flows(clusters, [*chain(*servers.values())])
    target_dir = bundle.place.removesuffix(f"/{cluster.name}/{MIRROR_CLIENT}")
    atomic_write.write_atomically(out / _FILE, "\n".join([*flows, *properties, ""]).encode())
    print_line(f"{out}: copy it to {target_dir} on the MirrorMaker machine, and run there")
    print_line(f"  bin/connect-mirror-maker.sh {target_dir}/{_FILE}")
    if bundle.in_doubt:
        print_line(f"  {client_bundle.guessed_install_path_warning(out)}")


def print_missing_acls(clusters: Sequence[Cluster]) -> None:
    lacking_acls = [cluster for cluster in clusters if not _has_mirror_acls(cluster)]
    if not lacking_acls:
        return
    verb = "have" if len(lacking_acls) > 1 else "has"
    cluster_names = " and ".join(cluster.name for cluster in lacking_acls)
    print_line(f"  {cluster_names} {verb} to grant MirrorMaker these ACLs in access_acls:")
    denied = [rule for cluster in lacking_acls for rule in _connect_topic_deny_rules(cluster)]
    may_not = f', "may_not": {denied}' if denied else ""
    print_line(f'  "{MIRROR_CLIENT}": {{"may": {[*MIRROR_ACLS]}{may_not}}}')


def _has_mirror_acls(cluster: Cluster) -> bool:
    allowed = cluster.access_settings.acls.get(MIRROR_CLIENT, PrincipalAcls()).to_kafka_acls(
        MIRROR_CLIENT
    )
    needed = PrincipalAcls(may=MIRROR_ACLS, may_not=_connect_topic_deny_rules(cluster))
    return needed.to_kafka_acls(MIRROR_CLIENT) <= allowed


def _connect_topic_deny_rules(cluster: Cluster) -> tuple[str, ...]:
    """Return the DENY rules that keep MirrorMaker out of the Connect workers' internal topics.

    A principal that can write to those topics can make the workers run any connector.
    """
    return tuple(f"All topic {name}*" for name in cluster.connect_topic_prefixes)


def find_mirroring_warnings(clusters: Sequence[Cluster]) -> Iterator[str]:
    """Yield a warning for each topic that MirrorMaker would skip, rename or fail to copy."""
    if not any(cluster.access_settings.topics for cluster in clusters):
        yield (
            "access_topics: neither cluster declares a topic, so MirrorMaker copies nothing: "
            "declare each topic in the cluster where applications write to it"
        )
    for source, target in (clusters, reversed(clusters)):
        for name in source.access_settings.topics:
            if _NEVER_COPIED.fullmatch(name):
                yield (
                    f"{name}: MirrorMaker treats this name as an internal topic, and never "
                    "mirrors it"
                )
            elif name.endswith("heartbeats"):
                yield (
                    f"{name}: MirrorMaker names the mirrored topic {source.name}.{name}, and "
                    "never mirrors it back: use a name that does not end in heartbeats"
                )
        limit, lower = (_max_message_bytes(cluster) for cluster in (source, target))
        topics = [
            name
            for name, topic in source.access_settings.topics.items()
            if _LARGEST_OF_TOPIC not in topic.settings
        ]
        if limit > lower and topics:
            yield (
                f"{source.name} accepts messages of up to {limit} bytes, but {target.name} only "
                f"{lower}: the first larger message stops the mirroring. Raise {_LARGEST} in the "
                f"target's kafka_config, or declare {_LARGEST_OF_TOPIC} for {abbreviate(topics)}"
            )


def _max_message_bytes(cluster: Cluster) -> int:
    """Return the cluster's message size limit for topics that set no limit of their own."""
    return int((cluster.kafka.config if cluster.kafka else {}).get(_LARGEST, 1048588))


def reset_resume_offset_files(
    clusters: Sequence[Cluster], folders: Sequence[ClusterFolder], out: Path
) -> dict[str, tuple[str, str]]:
    """Delete the files of MirrorMaker resume offsets that earlier runs wrote, and return where to
    write new ones.

    :return: for each cluster whose Connect workers run the mirror, the offset file's path and the
        command that starts the mirror.
    """
    by_cluster = {}
    for target, source, folder in zip(clusters, reversed(clusters), folders, strict=True):
        file = out / target.name / "places" / f"{mirror_connector_names(source.name)[0]}.json"
        file.unlink(missing_ok=True)
        if source.name in target.connector_settings.mirrors:
            start = folder.format_run("connectors")
            by_cluster[target.name] = str(file.absolute() if folder.other else file), start
    return by_cluster


def _render_cluster_properties(cluster: Cluster, bundle: Bundle) -> Iterator[str]:
    """Yield the lines of mirror.properties with which MirrorMaker connects to `cluster`."""
    for line in read_file(bundle.folder / client_bundle.JAVA).decode().splitlines():
        yield line if line.startswith("#") else f"{cluster.name}.{line}"
    yield from (f"{cluster.name}.{name}={value}" for name, value in _PER_CLUSTER_SETTINGS.items())


def _render_replication_flows(clusters: Sequence[Cluster], servers: Sequence[str]) -> Iterator[str]:
    """Yield the lines of mirror.properties that hold the common settings and both replication
    flows.

    :param servers: the bootstrap servers of both clusters.
    """
    yield f"clusters={','.join(cluster.name for cluster in clusters)}"
    yield from (f"{name}={value}" for name, value in _SETTINGS.items())
    for source, target in (clusters, reversed(clusters)):
        flow = f"{source.name}->{target.name}"
        topics = ",".join(source.access_settings.topics).replace(".", "[.]")
        yield f"{flow}.enabled={'true' if topics else 'false'}"
        yield f"{flow}.topics={topics}"
        # MirrorMaker starts with its stored configuration and reads this file a moment later.
        # Meanwhile a topic whose direction was reversed would be mirrored in a loop, so each
        # configuration gets its own storage topic.
        digest = sha256(" ".join((topics, *servers)).encode()).hexdigest()[:8]
        yield f"{target.name}.config.storage.topic=mm2-configs.{source.name}.{digest}.internal"
