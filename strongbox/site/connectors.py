"""Connectors of the declared cluster, in the words of their role."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

from strongbox.declared.cluster import Cluster, Node
from strongbox.roles.common.archive import ArchiveError, resolve
from strongbox.roles.common.settings import SettingsError
from strongbox.roles.common.text import decode
from strongbox.roles.connect.files import USER, Worker
from strongbox.roles.connectors import mirrors
from strongbox.roles.connectors.files import Workers
from strongbox.roles.connectors.host.rest import Question
from strongbox.roles.connectors.operations import Declared, held, kept
from strongbox.roles.connectors.part import ConnectorsHost
from strongbox.roles.connectors.plan import number
from strongbox.roles.connectors.plugins import Converter, PluginArchive
from strongbox.roles.connectors.settings import names_of_mirror
from strongbox.roles.messages import signing_keys
from strongbox.roles.tls import identities
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.client_bundle import SIGNING_KEY, Issuer
from strongbox.roles.tls.deploy import open_signing_keys, proven_manifest
from strongbox.roles.tls.leaf import AuthorityName
from strongbox.roles.tls.manifest import Manifest
from strongbox.roles.tls.operations import keyring
from strongbox.site import parts
from strongbox.site.messages import ApplicationMessages, record_signing_key


def worker(cluster: Cluster, node: Node) -> Worker:
    assert node.connect is not None
    common = node.common
    return Worker(node.name, common.hostname, node.connect.port, cluster.name, common.base_dir)


def workers(cluster: Cluster) -> dict[str, Worker]:
    return {name: worker(cluster, node) for name, node in cluster.workers.items()}


def plugins(cluster: Cluster) -> dict[str, PluginArchive]:
    """By the names that they have here.

    :raises SettingsError: when one or its digest cannot be found.
    """
    found = {}
    for name, item in cluster.connectors.plugins.items():
        try:
            resolved = resolve(item.archive, item.archive_sha512, holds=".")
        except ArchiveError as error:
            raise SettingsError(f"connect_plugins: {name}: {error}") from None
        found[name] = PluginArchive(
            resolved.source, resolved.sha512, holds=".", plugin=name,
            allow_missing_classes=item.allow_missing_classes,
        )  # fmt: skip
    return found


def converter(cluster: Cluster, node: Node) -> Converter | None:
    """Return the converter that a worker has to compile: none if no connector is encrypted, or a
    declared plugin has one."""
    if not any(item.encrypted for item in cluster.run_by_workers.values()):
        return None
    if any(item.has_converter for item in plugins(cluster).values()):
        return None
    return Converter(node.common.java, parts.archive(node).libs)


def plugin_problems(cluster: Cluster) -> list[str]:
    """Archives and digests that cannot be found on this machine, and a plugin that is missing."""
    try:
        declared = plugins(cluster).values()
    except SettingsError as error:
        return [str(error)]
    on_aws = sorted(
        name
        for topic in cluster.messages.topics.values()
        if any(key.startswith("aws-kms:") for key in topic.keys)
        for name, item in cluster.run_by_workers.items()
        if item.encrypted and name in (*topic.writers, *topic.readers)
    )
    if on_aws and not any(item.is_url or item.has_converter for item in declared):
        return [
            f"connectors: {on_aws[0]} uses an aws-kms key, but the built-in converter has only age "
            "and Vault: declare a build with the AWS SDK in connect_plugins (strongbox help "
            "connect)"
        ]
    return []


def brokers(cluster: Cluster) -> list[str]:
    """``host:port`` of each at the listener by which workers and their connectors come in."""
    return [
        node.kafka.entrances[0].reached(node.common.hostname)
        for node in cluster.brokers.values()
        if node.kafka
    ]


def host(cluster: Cluster, node: Node) -> ConnectorsHost | None:
    """What the role is told of a host; None of one that is no worker."""
    if node.unit != USER:
        return None
    asked = questions(cluster)
    return ConnectorsHost(
        worker=worker(cluster, node),
        names=[*cluster.run_by_workers],
        plugins=lambda: [*plugins(cluster).values()],
        question=asked[node.name] if node.name == next(iter(asked)) else None,
        configs=lambda: configs(cluster, {}),
        converter=lambda: converter(cluster, node),
    )


def questions(cluster: Cluster) -> dict[str, Question]:
    """What each worker's program needs to know, by name."""
    found = workers(cluster)
    all_of_them = [item.server for item in found.values()]
    return {
        name: Question(item.server, all_of_them, item.store("rest"), item.secrets)
        for name, item in found.items()
    }


def place(cluster: Cluster) -> Workers:
    """What connectors have to know of their workers."""
    name, first = next(iter(workers(cluster).items()))
    node = cluster.nodes[name]

    def stores(connector: str) -> tuple[str, str]:
        found = parts.store(node, first.store(f"connector-{connector}"))
        return found.keystore, found.truststore

    names = {
        name.lower()
        for item in cluster.brokers.values()
        for name in (item.common.hostname, *item.common.addresses, *item.tls.extra_names)
    }
    kind = cluster.shared.tls.store_type.upper()
    return Workers(first.group, first.secrets, stores, kind, brokers(cluster), names)


def read(cluster: Cluster, stores: Callable[[str], HostCertificates]) -> Declared:
    """With secrets from this machine, and numbers that are free on each worker.

    :param stores: of a host; a worker's truststores are the anchor for writers' keys.
    :raises SettingsError, SecretError, CertificateError:
    """
    settings, at = cluster.connectors, place(cluster)
    connectors = cluster.run_by_workers
    secrets = {
        name: {key: secret.reveal() for key, secret in item.read_secrets(name).items()}
        for name, item in connectors.items()
    }
    files = {name: dict(item) for name, item in secrets.items() if item}
    keys, new = _signing_keys(cluster, at.secrets)
    for name, key in keys.items():
        files.setdefault(name, {})[SIGNING_KEY] = key.decode()
    record = cluster.authority_folder / identities.FOLDER
    first = next(iter(workers(cluster)))
    proven = cache(lambda: proven_manifest(stores(first), AuthorityName.CLIENTS))
    unrecorded = [name for name in keys if not signing_keys.is_recorded(record, name, keys[name])]
    if unrecorded:
        open_signing_keys(stores(first), proven())
    there = [kept(name, at.secrets, USER, files) for name in workers(cluster)]
    numbers = {name: number(item[name] for item in there) for name in files}
    missing = {name for name in files for item in there if numbers[name] not in item[name]["same"]}
    in_files = {
        name: [key for key, source in item.secrets.items() if source.as_file]
        for name, item in connectors.items()
    }
    return Declared(
        connectors=configs(cluster, numbers, keys, proven),
        numbers=numbers,
        files=files,
        secrets={
            name: {key: text for key, text in item.items() if key not in in_files[name]}
            for name, item in secrets.items()
        },
        complete=settings.complete,
        unjudged=sorted(name for name in missing if in_files[name]),
        places=places(settings.places, connectors, settings.as_written("connectors_offsets")),
        unrecorded={
            name: partial(_record, cluster, name, keys[name], name in new) for name in unrecorded
        },
    )


def _record(cluster: Cluster, writer: str, private: bytes, is_new: bool) -> None:
    settings = cluster.shared.tls
    issuer = replace(Issuer.of(settings, cluster.name), keyring=keyring(settings))
    record_signing_key(issuer, writer, private, is_new)


def places(
    folder: str, connectors: Collection[str], key: str = "connectors_offsets"
) -> dict[str, Any]:
    """Where connectors were, from a file ``NAME.json`` for each, as Connect answered elsewhere.

    :param key: the setting that names the folder, for errors.
    :raises SettingsError: when one cannot be used.
    """
    found = {}
    for path in sorted(Path(folder).glob("[!.]*")) if folder else ():
        if path.suffix != ".json":
            raise SettingsError(
                f"{key}: {path} is not named CONNECTOR.json, so its offsets would not be used: "
                "rename it, or move it out of the directory"
            )
        if path.stem not in connectors:
            raise SettingsError(
                f"{key}: {path}: {path.stem} is not a declared connector: name the file after a "
                "declared connector, or move it out of the directory"
            )
        try:
            found[path.stem] = json.loads(decode(path.read_bytes()))
            known = [item["partition"] and item["offset"] for item in found[path.stem]["offsets"]]
        except (OSError, ValueError, TypeError, KeyError):
            known = []
        if not (known and all(known)):
            raise SettingsError(
                f"{key}: {path} contains no valid offsets: stop the connector on the old workers, "
                f"and save their response to GET /connectors/{path.stem}/offsets in this file"
            )
    if folder and not found:
        raise SettingsError(
            f"{key}: {folder} contains no file named CONNECTOR.json: check the path, and save each "
            "connector's response to GET /connectors/CONNECTOR/offsets there, with the connector's "
            "name for CONNECTOR"
        )
    return found


def configs(
    cluster: Cluster,
    numbers: Mapping[str, int],
    signing: Mapping[str, bytes] | None = None,
    proven: Callable[[], Manifest] | None = None,
) -> dict[str, dict[str, str]]:
    """
    :param numbers: of connectors' secrets; see `plan.without_numbers` for who does not know.
    :param signing: keys with which connectors sign, on record or not.
    :param proven: see `ApplicationMessages`.
    """
    at, found = place(cluster), {}
    for name, item in cluster.run_by_workers.items():
        its = numbers.get(name, 0)
        application = ApplicationMessages(cluster, name, signing, proven)
        messages = application.settings(at.folder(name, its))
        if item.encrypted and not messages:
            raise SettingsError(
                f"connectors: {name} is 'encrypted', but is not in the 'writers' or 'readers' of "
                "any topic in messages_topics: see `strongbox help messages`"
            )
        found[name] = at.config(name, item, its, messages)
    for source, mirror in cluster.connectors.mirrors.items():
        for name in names_of_mirror(source):
            found[name] |= mirrors.source(mirror) | mirrors.target(
                cluster.name, at.brokers, at.store_properties(name)
            )
    return found


def _signing_keys(cluster: Cluster, folder: str) -> tuple[dict[str, bytes], set[str]]:
    """Return the key of each connector that writes encrypted messages, and whose key is new."""
    encrypted = [name for name, item in cluster.run_by_workers.items() if item.encrypted]
    writers = [name for name in encrypted if ApplicationMessages(cluster, name).writes]
    found: dict[str, str] = {}
    for name in workers(cluster) if writers else ():
        found |= held(name, folder, USER, writers, SIGNING_KEY)
    keys = {name: found[name].encode() if name in found else signing_keys.new() for name in writers}
    return keys, keys.keys() - found.keys()
