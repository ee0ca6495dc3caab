"""Finds the operator's files that Git must leave out, as they hold secrets, or must keep."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io import git
from strongbox.pki.trust_anchor import locate_anchor

_SETTINGS = (
    "audit_identity", "common_sudo_password_file", "custody_identity_file",
    "custody_kmip_private_key", "custody_vault_secret_id_file", "custody_vault_token_file",
    "evidence_signing_key", "ssh_key", "tls_passphrase_file", "volumes_unlock_identity",
)  # fmt: skip
# The prefixes of the settings that are dictionaries, and the keys in them that name such a file.
_DICTIONARIES = ("connectors", "kafka_users", "messages_", "tls_")
_KEYS = ("pin_file", "secret_id_file", "sha256_file", "sha512_file", "token_file")
# Bundles ignore themselves, except those of early releases, and files that were added by force.
# A delivery command that takes ~ or $HOME literally copies them into a folder of that name.
_BUNDLES = ("clients/*", "metrics", "mirror/*/*", "[~$]*/**")
_IN_BUNDLES = (
    "identity.pem", "keystore.p12", "keystore.pem", "own.p12", "own.pem", "password", "writer.pem",
)  # fmt: skip
_SHARED = (
    ".gitattributes", ".github/workflows/kafka.yml", ".gitignore", ".gitlab-ci.yml", "ci/run",
    "config.py", "deploys/*.py", "dist/*.sha512", "known_hosts", "report_signers",
    "requirements.lock", "requirements.txt",
)  # fmt: skip


def keep_secrets_out_of_git(cluster: Cluster, hosts: Iterable[Any], only_warn: bool) -> None:
    """Make Git ignore the current folder's secrets, and report those that it tracks.

    Also warns of the opposite: files that other clones need, and that Git ignores.

    :param hosts: pyinfra's hosts, whose data names the files.
    :param only_warn: for a command that only reads, or is needed in an emergency.
    """
    names = set()
    for host in hosts:
        if node := cluster.nodes.get(host.name):
            names |= {
                name.replace("{host}", hostname)
                for name in _list_declared_files(host.data.dict())
                for hostname in (node.common.hostname, node.volumes.host or node.common.hostname)
            }
    # Unlike pathlib, these raise nothing for an unknown user or an unreadable folder.
    paths = [*map(Path, filter(os.path.isfile, map(os.path.expanduser, names)))]
    if cluster.any_host.unit:  # with single roles, the folders are another project's
        paths += list_secret_paths(Path())
        if cluster.any_host.hardening.heap_dump:  # the manual has it copied here after the run
            services = (it for node in cluster.nodes.values() for it in node.per_service)
            paths += [Path(f"{it.unit}.hprof") for it in services]
    git.ignore_secrets(Path(), paths)
    git.refuse_tracked_secrets(Path(), paths, only_warn)
    shared = [cluster.ca_folder, locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)]
    shared += {Path(node.custody.records_dir) for node in cluster.nodes.values()}
    # Without CAs, this may be the temporary folder of `strongbox new`.
    if cluster.any_host.unit and os.path.lexists(cluster.ca_folder):
        shared += list_shared_paths(Path())
    git.warn_of_ignored_files(Path(), shared)


def list_shared_paths(folder: Path) -> list[Path]:
    """Return what every clone of a cluster's folder needs, at the default places."""
    own = (f"{it}/{folder.resolve().name}.py" for it in ("inventories", "group_data"))
    fixed = [folder / it for it in ("ca", "ca-trust", "custody", "group_data/all.py", *own)]
    return [*fixed, *(path for pattern in _SHARED for path in folder.glob(pattern))]


def list_secret_paths(folder: Path) -> list[Path]:
    """Return where a cluster's folder has secrets, whatever its settings are."""
    files = (bundle / name for it in _BUNDLES for bundle in folder.glob(it) for name in _IN_BUNDLES)
    return [folder / git.SECRETS, *folder.glob("*.hprof"), *filter(os.path.isfile, files)]


def _list_declared_files(data: Mapping[str, Any]) -> Iterator[str]:
    for key, value in data.items():
        if key in _SETTINGS and value:
            yield str(value)
        elif key.startswith(_DICTIONARIES):
            yield from _list_nested_files(value, _KEYS)


def _list_nested_files(value: object, keys: tuple[str, ...]) -> Iterator[str]:
    if isinstance(value, list | tuple):
        value = dict(enumerate(value))
    if not isinstance(value, Mapping):
        return
    for key, item in value.items():
        if key in keys and isinstance(item, str | Path):
            yield str(item)
        else:
            yield from _list_nested_files(item, (*keys, "file") if key == "secrets" else keys)
