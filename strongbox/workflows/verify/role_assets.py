"""Lists the roles' keys, certificates and protocols on a host, for the cryptographic inventory."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial

from strongbox.compliance.crypto_assets import (
    Algorithm,
    Asset,
    AssetListing,
    KeyAsset,
    KeyKind,
    collect_assets,
)
from strongbox.compliance.cryptoperiods import DATES_SETTING
from strongbox.pki import issued_client_certs
from strongbox.roles.audit.crypto_assets import list_siem_assets
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.connectors.crypto_assets import list_connector_assets
from strongbox.roles.kafka.crypto_assets import list_login_assets
from strongbox.roles.messages.crypto_assets import list_message_keys, list_writer_signing_keys
from strongbox.roles.tls.crypto_assets import list_certificate_assets
from strongbox.roles.volumes.crypto_assets import make_credential_inventory_entry
from strongbox.roles.volumes.key_inventory import list_volume_keys
from strongbox.wiring.host_context import HostContext
from strongbox.workflows.verify.key_holders import list_protected_data
from strongbox.workflows.verify.outbound_assets import list_outbound_connections
from strongbox.workflows.verify.ssh_assets import list_ssh_assets
from strongbox.workflows.verify.topic_access import inspect_topic_access


def _list_volume_keys(context: HostContext) -> Iterable[Asset]:
    return list_volume_keys(
        context.name, context.volumes, context.node.custody, context.cryptoperiods.days
    )


def _list_boot_credential(context: HostContext) -> Iterator[Asset]:
    if (boot := context.boot_unlock_config) and boot.custody.by_identity:
        yield make_credential_inventory_entry(boot)


def _list_message_keys(context: HostContext) -> Iterator[Asset]:
    settings, folder = context.cluster.message_encryption_settings, context.cluster.ca_folder
    if not (context.lists_cluster_assets and settings.topics):
        return
    is_dated = KeyKind.MESSAGE in context.cryptoperiods.days
    yield from list_message_keys(settings, context.node.custody, is_dated)
    clients = issued_client_certs.load_issued_cert_records(folder)
    yield from list_writer_signing_keys(
        settings,
        folder=folder / issued_client_certs.FOLDER,
        commands={item.principal: item.command for item in clients},
        connectors=context.connector_secret_dirs,
    )


def _list_certificates(context: HostContext) -> Iterable[Asset]:
    return list_certificate_assets(
        context.certificates, context.key_file_protection_text, context.lists_cluster_assets
    )


def _list_logins(context: HostContext) -> Iterable[Asset]:
    settings = context.cluster.kafka
    return list_login_assets(settings) if settings and context.lists_cluster_assets else ()


def _list_connectors(context: HostContext) -> Iterable[Asset]:
    cluster = context.cluster
    is_listed = context.lists_cluster_assets and cluster.connect_workers
    return list_connector_assets(cluster.connector_settings) if is_listed else ()


def _list_outbound(context: HostContext) -> Iterable[Asset]:
    return list_outbound_connections(context.cluster) if context.lists_cluster_assets else ()


def _list_ca_passphrase(context: HostContext) -> Iterator[Asset]:
    tls = context.cluster.any_host.tls
    if context.lists_cluster_assets and (tls.ca_old_key_files or not tls.ca_key_service):
        yield KeyAsset(
            id="ca-passphrase",
            name="CA passphrase",
            purpose="encrypts the CAs' key files",
            place="with the operators",
            is_on_host=False,
            is_observed=False,
            algorithm=Algorithm("scrypt", "kdf"),
            material="password",
            protection="its holders",
            kind=KeyKind.PASSWORD,
            keeps_id=True,
            rotation='follow "Change the passphrase" in `strongbox help certificates`, and set the '
            f"date of ca-passphrase in {DATES_SETTING}",
        )


def _list_siem(context: HostContext) -> Iterable[Asset]:
    host = context.get_role(AuditHostRole).host
    return list_siem_assets(context.name, host, context.key_file_protection_text)


#: Each is collected by itself, so that one that fails hides no other.
ASSET_SOURCES: dict[str, Callable[[HostContext], Iterable[Asset]]] = {
    "volumes": _list_volume_keys,
    "boot": _list_boot_credential,
    "messages": _list_message_keys,
    "certificates": _list_certificates,
    "logins": _list_logins,
    "passphrase": _list_ca_passphrase,
    "connectors": _list_connectors,
    "outbound": _list_outbound,
    "siem": _list_siem,
    "ssh": lambda context: list_ssh_assets(context.name),
}


@cache
def list_role_assets(here: HostContext) -> AssetListing:
    """Return a host's entries in the cryptographic inventory."""
    found = {name: collect_assets(partial(source, here)) for name, source in ASSET_SOURCES.items()}
    data = list_protected_data(
        here,
        topics=inspect_topic_access(here) if here.lists_cluster_assets else None,
        disk_keys=found["volumes"].assets + found["boot"].assets,
        message_keys=found["messages"].assets,
        certificates=found["certificates"].assets + found["passphrase"].assets,
    )
    return sum(found.values(), AssetListing()) + data
