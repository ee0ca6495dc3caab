"""Builds the connectors role's input from the declared cluster: plugins, configs and secrets."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

from pydantic_core import from_json

from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text
from strongbox.pki import issued_client_certs, trust_anchor
from strongbox.pki.producer_public_keys import SigningKeyError, signing_key_id
from strongbox.pki.trust_anchor import TrustAnchor, locate_anchor, read_anchor
from strongbox.roles.clients.client_bundle import SIGNING_KEY, ClientCertIssuer
from strongbox.roles.connect.files import USER, ConnectWorker
from strongbox.roles.connectors import mirrors
from strongbox.roles.connectors.connector_config import WorkerContext, offsets_topic_name
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.mirror_starts import MirrorSource
from strongbox.roles.connectors.operations import (
    DeclaredConnectors,
    fetch_newest_secret,
    query_secret_versions,
)
from strongbox.roles.connectors.plan import plan_secret_version
from strongbox.roles.connectors.plugins import EncryptionConverter, PluginArchive
from strongbox.roles.connectors.role import ConnectorsHost
from strongbox.roles.connectors.settings import mirror_connector_names
from strongbox.roles.messages import signing_keys
from strongbox.roles.tls.deploy import authenticate_ca_directory
from strongbox.roles.tls.operations import get_shared_ca_keyring
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.system.archive_spec import (
    ArchiveError,
    ArchiveNeed,
    describe_archive,
    require_archive,
)
from strongbox.wiring import shared_role_inputs
from strongbox.wiring.message_encryption_config import (
    ApplicationEncryption,
    has_unrecorded_recipients,
    record_recipients,
    register_writer_signing_key,
)


def build_connect_worker(cluster: Cluster, node: DeclaredHost) -> ConnectWorker:
    """Return the name, address and directories of one Kafka Connect worker."""
    assert node.connect is not None
    common = node.common
    return ConnectWorker(
        node.name, common.hostname, node.connect.port, cluster.name, common.base_dir
    )


def build_connect_workers(cluster: Cluster) -> dict[str, ConnectWorker]:
    return {
        name: build_connect_worker(cluster, node) for name, node in cluster.connect_workers.items()
    }


def _build_present_workers(cluster: Cluster) -> dict[str, ConnectWorker]:
    workers = build_connect_workers(cluster).items()
    return {name: item for name, item in workers if name not in cluster.excluded_down_hosts}


def resolve_plugin_archives(
    cluster: Cluster, need: ArchiveNeed = ArchiveNeed.FILE
) -> dict[str, PluginArchive]:
    """Return the archive of each declared Connect plugin, by its name in connect_plugins.

    :raises SettingsError: if an archive or its digest is needed and cannot be found.
    """
    archives = {}
    for name, plugin in cluster.connector_settings.plugins.items():
        try:
            resolved = describe_archive(plugin.archive, plugin.archive_sha512, holds=".")
            require_archive(resolved, need)
        except ArchiveError as error:
            raise SettingsError(f"connect_plugins: {name}: {error}") from None
        archives[name] = PluginArchive(
            resolved.source,
            resolved.sha512,
            holds=".",
            plugin=name,
            allow_missing_classes=plugin.allow_missing_classes,
        )
    return archives


def encryption_converter_to_compile(
    cluster: Cluster, node: DeclaredHost
) -> EncryptionConverter | None:
    """Return the message encryption converter that a worker must compile.

    The result is None if no connector is encrypted, or a declared plugin has the converter.
    """
    if not any(item.encrypted for item in cluster.all_connectors.values()):
        return None
    if any(
        item.has_encryption_converter
        for item in resolve_plugin_archives(cluster, ArchiveNeed.NOTHING).values()
    ):
        return None
    return EncryptionConverter(
        node.common.java, shared_role_inputs.resolve_node_archive(node).libs_directory
    )


def plugin_problems(cluster: Cluster, need: ArchiveNeed = ArchiveNeed.FILE) -> list[str]:
    """Return an error line if a plugin's archive or digest cannot be found.

    It is also an error if a connector uses an AWS KMS key and no plugin can have a converter for
    it.
    """
    try:
        declared = resolve_plugin_archives(cluster, need).values()
    except SettingsError as error:
        return [str(error)]
    on_aws = sorted(
        name
        for topic in cluster.message_encryption_settings.topics.values()
        if any(key.startswith("aws-kms:") for key in topic.keys)
        for name, item in cluster.all_connectors.items()
        if item.encrypted and name in (*topic.writers, *topic.readers)
    )
    if on_aws and not any(
        item.is_url or item.is_absent or item.has_encryption_converter for item in declared
    ):
        return [
            f"connectors: {on_aws[0]} uses an aws-kms key, but the built-in converter has only age "
            "and Vault: declare a build with the AWS SDK in connect_plugins (strongbox help "
            "connect)"
        ]
    return []


def worker_bootstrap_servers(cluster: Cluster) -> list[str]:
    """Return each broker's ``host:port`` on the listener that workers and connectors use."""
    return [
        node.kafka.client_listeners[0].advertised_address(node.common.hostname)
        for node in cluster.brokers.values()
        if node.kafka
    ]


def build_connectors_host(
    cluster: Cluster, node: DeclaredHost, checker: str = ""
) -> ConnectorsHost | None:
    """Return the connectors role's input for a host; None if it is not a Connect worker.

    :param checker: the worker that checks the connectors; by default the first.
    """
    if node.unit != USER:
        return None
    rest_inputs = rest_connection_by_worker(cluster)
    checker = checker or next(iter(rest_inputs), "")
    return ConnectorsHost(
        worker=build_connect_worker(cluster, node),
        names=[*cluster.all_connectors],
        plugins=lambda: [*resolve_plugin_archives(cluster, ArchiveNeed.NOTHING).values()],
        connection=rest_inputs[node.name] if node.name == checker else None,
        configs=lambda: build_connector_configs(cluster, {}),
        converter=lambda: encryption_converter_to_compile(cluster, node),
    )


def rest_connection_by_worker(cluster: Cluster) -> dict[str, WorkerConnection]:
    """Return, by worker name, the input of the program that calls Connect's REST API there."""
    all_workers = _build_present_workers(cluster)
    servers = [item.server for item in all_workers.values()]
    return {
        name: WorkerConnection(item.server, servers, item.keystore_base_path("rest"), item.secrets)
        for name, item in all_workers.items()
    }


def build_worker_context(cluster: Cluster) -> WorkerContext:
    """Return what connector configurations need from their workers: group, paths and brokers."""
    name, first = next(iter(build_connect_workers(cluster).items()))
    node = cluster.nodes[name]

    def stores(connector: str) -> tuple[str, str]:
        store_paths = shared_role_inputs.node_keystore_paths(
            node, first.keystore_base_path(f"connector-{connector}")
        )
        return store_paths.keystore, store_paths.truststore

    names = {
        name.lower()
        for item in cluster.brokers.values()
        for name in (item.common.hostname, *item.common.addresses, *item.tls.extra_names)
    }
    store_type = cluster.any_host.tls.store_type.upper()
    return WorkerContext(
        first.group, first.secrets, stores, store_type, worker_bootstrap_servers(cluster), names
    )


def load_declared_connectors(
    cluster: Cluster, stores: Callable[[str], HostCertificates]
) -> DeclaredConnectors:
    """Return the declared connectors, with their secrets read on the operator's machine.

    The workers are queried to give each connector's secrets a version number: unchanged secrets
    keep their number, and changed ones get a number that no worker uses.

    :param stores: returns a host's certificates. A worker's truststores prove a CA directory
        that has no trust anchor yet.
    :raises SettingsError, SecretError, CertificateError: if a setting, a secret or the CA cannot be
        used.
    """
    settings = cluster.connector_settings
    secrets_dir = build_worker_context(cluster).secrets
    secrets = _read_connector_secrets(cluster)
    keys, new_keys = _fetch_or_create_signing_keys(cluster, secrets_dir)
    files = _build_secret_files(secrets, keys)

    first_worker = next(iter(_build_present_workers(cluster)))
    prove_cas = cache(lambda: authenticate_ca_directory(stores(first_worker)))
    if new_keys:
        prove_cas()

    numbers, missing = _plan_secret_versions(cluster, secrets_dir, files)
    as_files = _list_file_secrets(cluster)
    is_encrypting = any(connector.encrypted for connector in cluster.all_connectors.values())
    must_record = is_encrypting and has_unrecorded_recipients(cluster)
    return DeclaredConnectors(
        connectors=build_connector_configs(cluster, numbers, keys, prove_cas),
        numbers=numbers,
        files=files,
        secrets={
            name: {key: text for key, text in values.items() if key not in as_files[name]}
            for name, values in secrets.items()
        },
        unjudged=sorted(name for name in missing if as_files[name]),
        places=load_connector_offsets(settings.offsets, cluster.all_connectors),
        unrecorded={
            name: partial(_publish_connector_signing_key, cluster, name, keys[name])
            for name in sorted(new_keys)
        },
        unused={
            name: partial(_record_signing_key_use, cluster, name, keys[name])
            for name in sorted(keys)
            if name in new_keys or _read_unused_keys(cluster, name)
        },
        mirrors=_list_mirror_sources(cluster),
        record_recipients=partial(record_recipients, cluster) if must_record else None,
    )


def _list_mirror_sources(cluster: Cluster) -> dict[str, MirrorSource]:
    group = build_worker_context(cluster).group
    sources = {}
    for source_cluster, mirror in cluster.connector_settings.mirrors.items():
        name = mirror_connector_names(source_cluster)[0]
        sources[name] = MirrorSource(mirror.topics, offsets_topic_name(group, name))
    return sources


def _read_connector_secrets(cluster: Cluster) -> dict[str, dict[str, str]]:
    """Return the declared secrets in plain text, by connector and name."""
    return {
        name: {key: secret.reveal() for key, secret in connector.read_secrets(name).items()}
        for name, connector in cluster.all_connectors.items()
    }


def _list_file_secrets(cluster: Cluster) -> dict[str, list[str]]:
    """Return, by connector, the names of the secrets that it reads as files."""
    return {
        name: [key for key, source in connector.secrets.items() if source.as_file]
        for name, connector in cluster.all_connectors.items()
    }


def _build_secret_files(
    secrets: Mapping[str, Mapping[str, str]], keys: Mapping[str, bytes]
) -> dict[str, dict[str, str]]:
    """Return what workers store for each connector that has secrets or a signing key."""
    files = {name: dict(values) for name, values in secrets.items() if values}
    for name, key in keys.items():
        files.setdefault(name, {})[SIGNING_KEY] = key.decode()
    return files


def _plan_secret_versions(
    cluster: Cluster, secrets_dir: str, files: Mapping[str, Mapping[str, str]]
) -> tuple[dict[str, int], set[str]]:
    """Return each connector's version number, and the connectors whose version a worker lacks."""
    workers = _build_present_workers(cluster)
    replies = [query_secret_versions(worker, secrets_dir, files) for worker in workers]
    numbers = {}
    missing = set()
    for name in files:
        stored = [reply[name] for reply in replies]
        numbers[name] = plan_secret_version(stored)
        if any(numbers[name] not in versions.same for versions in stored):
            missing.add(name)
    return numbers, missing


def _make_issuer(cluster: Cluster) -> ClientCertIssuer:
    settings = cluster.any_host.tls
    return replace(
        ClientCertIssuer.from_settings(settings, cluster.name),
        keyring=get_shared_ca_keyring(settings),
    )


def _publish_connector_signing_key(cluster: Cluster, writer: str, private: bytes) -> None:
    """Add a connector's new public signing key to the keys that readers accept."""
    issuer = _make_issuer(cluster)
    unused = _read_unused_keys(cluster, writer)
    unused.add(signing_keys.derive_public_signing_key(writer, private))
    trust_anchor.write_list(_locate_anchor(cluster), trust_anchor.UNUSED_KEYS, writer, unused)
    register_writer_signing_key(issuer, writer, private, is_new=True)


def _locate_anchor(cluster: Cluster) -> Path:
    return locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)


def _read_unused_keys(cluster: Cluster, writer: str) -> set[str]:
    """Return the public keys that a run has recorded, but no connector was configured with."""
    return trust_anchor.read_list(_locate_anchor(cluster), trust_anchor.UNUSED_KEYS, writer)


def _record_signing_key_use(cluster: Cluster, writer: str, private: bytes) -> None:
    """Record that a connector is about to use its key, and remove those of interrupted runs."""
    abandoned = _read_unused_keys(cluster, writer)
    abandoned.discard(signing_keys.derive_public_signing_key(writer, private))
    if abandoned:
        record_dir = cluster.ca_folder / issued_client_certs.FOLDER
        signing_keys.remove_accepted_public_keys(record_dir, writer, abandoned)
        _make_issuer(cluster).directory.update_anchor()
    trust_anchor.write_list(_locate_anchor(cluster), trust_anchor.UNUSED_KEYS, writer, ())


def load_connector_offsets(folder: str, connectors: Collection[str]) -> dict[str, Any]:
    """Load each connector's initial offsets from ``NAME.json``, as exported from other workers.

    :raises SettingsError: if a file cannot be used, or the folder has none.
    """
    if not folder:
        return {}
    key, offsets = "connectors_offsets", {}
    for path in sorted(Path(folder).glob("[!.]*")):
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
            offsets[path.stem] = from_json(decode_text(read_file(path)))
            valid = [item["partition"] and item["offset"] for item in offsets[path.stem]["offsets"]]
        except OSError as error:
            raise SettingsError(
                f"{key}: {path}: {error.strerror}: save only the connector's offsets in this file"
            ) from None
        except ValueError, TypeError, KeyError:
            valid = []
        if not (valid and all(valid)):
            raise SettingsError(
                f"{key}: {path} contains no valid offsets: stop the connector on the old workers, "
                f"and save their response to GET /connectors/{path.stem}/offsets in this file"
            )
    if not offsets:
        raise SettingsError(
            f"{key}: {folder} contains no file named CONNECTOR.json: check the path, and save each "
            "connector's response to GET /connectors/CONNECTOR/offsets there, with the connector's "
            "name for CONNECTOR"
        )
    return offsets


def build_connector_configs(
    cluster: Cluster,
    numbers: Mapping[str, int],
    signing: Mapping[str, bytes] | None = None,
    proven: Callable[[], TrustAnchor] | None = None,
) -> dict[str, dict[str, str]]:
    """Return the Kafka Connect configuration of each declared connector, by name.

    :param numbers: the version number of each connector's secrets, which is part of their path. A
        caller that does not know them compares configurations with `plan.strip_secret_versions`.
    :param signing: the connectors' signing keys, including new ones that readers do not accept yet.
    :param proven: returns the trust anchor, which must list the writers' public signing keys.
    """
    environment, by_name = build_worker_context(cluster), {}
    for name, item in cluster.all_connectors.items():
        secret_number = numbers.get(name, 0)
        application = ApplicationEncryption(cluster, name, signing, proven)
        messages = application.library_settings(environment.secrets_folder(name, secret_number))
        if item.encrypted and not messages:
            raise SettingsError(
                f"connectors: {name} is 'encrypted', but is not in the 'writers' or 'readers' of "
                "any topic in messages_topics: see `strongbox help messages`"
            )
        by_name[name] = environment.render_connector_config(name, item, secret_number, messages)
    for source, mirror in cluster.connector_settings.mirrors.items():
        for name in mirror_connector_names(source):
            by_name[name] |= mirrors.source_cluster_properties(
                mirror
            ) | mirrors.target_cluster_properties(
                cluster.name, environment.brokers, environment.ssl_store_properties(name)
            )
    return by_name


def _is_signing_key_replaced(cluster: Cluster, writer: str, private: bytes) -> bool:
    """Whether a newer key follows this accepted one, which readers keep for older messages."""
    public = signing_keys.derive_public_signing_key(writer, private)
    record_dir = cluster.ca_folder / issued_client_certs.FOLDER
    if signing_keys.list_accepted_public_keys(record_dir, writer)[0] != public:
        return True
    # A writer of the CA directory can reorder the keys, but not change the anchor's dates.
    anchor = read_anchor(_locate_anchor(cluster))
    dates = anchor.list_writer_key_dates(writer) if anchor else {}
    own = dates.get(signing_key_id(public))
    return own is not None and own < max(dates.values())


def _is_signing_key_deleted(
    cluster: Cluster, folder: str, writer: str, holders: Collection[str]
) -> bool:
    """Whether a key that *holders* have was deleted on another worker, which starts a rotation.

    A version of the secrets is written whole. So a worker that has the holders' newest one without
    the key had it deleted, whereas a new worker, or one that a run missed, lacks the version.
    """
    workers = _build_present_workers(cluster)
    if workers.keys() <= {*holders}:
        return False
    newest = {
        name: max(query_secret_versions(name, folder, {writer: {}})[writer].all, default=0)
        for name in workers
    }
    held = max(newest[name] for name in holders)
    return any(newest[name] >= held for name in workers if name not in holders)


def _fetch_or_create_signing_keys(
    cluster: Cluster, folder: str
) -> tuple[dict[str, bytes], set[str]]:
    """Return each encrypting connector's signing key, and the connectors whose key is new.

    A key is read from the workers, and generated if none of them has it, or it was deleted on one.

    :raises SigningKeyError: if workers have different keys, as after one has missed a rotation, or
        a key that was replaced, or that readers do not accept.
    """
    encrypted = [name for name, item in cluster.all_connectors.items() if item.encrypted]
    writers = [name for name in encrypted if ApplicationEncryption(cluster, name).writes]
    if not writers:
        return {}, set()
    existing: dict[str, tuple[str, str]] = {}
    holders: dict[str, list[str]] = {}
    for worker in _build_present_workers(cluster):
        for name, key in fetch_newest_secret(worker, folder, USER, writers, SIGNING_KEY).items():
            holders.setdefault(name, []).append(worker)
            first, first_key = existing.setdefault(name, (worker, key))
            if key != first_key:
                # Nothing proves which is newer, and the other may have leaked.
                raise SigningKeyError(
                    f"{first} and {worker} have different signing keys for {name}: replace both, "
                    f"by running `rm -f {folder}/{name}/*/{SIGNING_KEY}` as root on every worker; "
                    "`strongbox help key-inventory` has all steps"
                )
    keys = {
        name: existing[name][1].encode(errors="surrogateescape")
        if name in existing
        else signing_keys.generate_signing_key()
        for name in writers
    }
    record_dir = cluster.ca_folder / issued_client_certs.FOLDER
    for name, (worker, _) in existing.items():
        if not signing_keys.is_public_key_accepted(record_dir, name, keys[name]):
            raise SigningKeyError(
                f"{worker} has a signing key for {name} that {record_dir} does not list: run `git "
                f"pull`. If the key was removed or is unknown, run `rm -f {folder}/{name}/*/"
                f"{SIGNING_KEY}` as root on every worker; `strongbox help key-inventory` has all "
                "steps"
            )
        if _is_signing_key_replaced(cluster, name, keys[name]):
            raise SigningKeyError(
                f"{worker} has a signing key for {name} that a newer one has replaced: run `rm -f "
                f"{folder}/{name}/*/{SIGNING_KEY}` as root on every worker; `strongbox help "
                "key-inventory` has all steps"
            )
    deleted = {
        name for name in existing if _is_signing_key_deleted(cluster, folder, name, holders[name])
    }
    keys |= {name: signing_keys.generate_signing_key() for name in deleted}
    return keys, (keys.keys() - existing.keys()) | deleted
