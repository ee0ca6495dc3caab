"""Lists the declared connections to key services and identity providers, for the cryptographic
inventory.
"""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlsplit

from strongbox.compliance.crypto_assets import ProtocolAsset, make_asset_id
from strongbox.custody.aws_kms import region_from_arn
from strongbox.inventory.cluster import Cluster, DeclaredHost

#: The purpose of a connection, and its server as a URL or a description.
Connection = tuple[str, str]


def list_outbound_connections(cluster: Cluster) -> Iterator[ProtocolAsset]:
    """Yield an entry for each use of a server. Nothing connects, so no suite is known."""
    connections = [
        *(item for node in cluster.nodes.values() for item in _list_volume_key_services(node)),
        *_list_ca_services(cluster),
        *_list_message_key_services(cluster),
        *_list_identity_providers(cluster),
    ]
    for purpose, server in dict.fromkeys(connections):
        url = urlsplit(server)
        is_plain = url.scheme == "http"
        if url.netloc:  # without a user name or password
            server = f"{url.scheme}://{url.netloc.rpartition('@')[2]}"
        yield ProtocolAsset(
            id=make_asset_id("outbound", f"{purpose} {server}"),
            name="HTTP without TLS" if is_plain else "TLS",
            purpose=purpose,
            place=f"outbound to {server}",
            is_on_host=False,
            is_observed=False,
            family="other" if is_plain else "tls",
        )


def _describe_kms(region: str, endpoint: str) -> str:
    return endpoint or f"AWS KMS in {region}"


def _list_volume_key_services(node: DeclaredHost) -> Iterator[Connection]:
    for server in node.custody.list_endpoints():
        yield "wraps and unwraps the keys of volumes", server.description or server.url
    if node.ebs.volumes:
        yield "manages EBS volumes and their key", f"AWS EC2 and KMS in {node.ebs.region}"


def _list_ca_services(cluster: Cluster) -> Iterator[Connection]:
    tls = cluster.any_host.tls
    for service in tls.ca_key_services:
        if service.vault:
            yield "signs with the CA keys", service.address
        elif service.aws_kms:
            yield "signs with the CA keys", _describe_kms(service.aws_kms, service.endpoint)
    if tls.external_signer and tls.external_signer.vault:
        yield "has the external CA sign certificates", tls.external_signer.address


def _list_message_key_services(cluster: Cluster) -> Iterator[Connection]:
    settings, purpose = cluster.message_encryption_settings, "wraps and unwraps data keys"
    for key in (key for topic in settings.topics.values() for key in topic.keys):
        scheme, _, name = key.partition(":")
        if scheme == "aws-kms":
            yield purpose, _describe_kms(region_from_arn(name), settings.aws_endpoint)
        elif scheme == "vault":
            yield purpose, settings.operator_connection().address


def _list_identity_providers(cluster: Cluster) -> Iterator[Connection]:
    if not cluster.kafka:
        return
    for listener in cluster.kafka.client_listeners:
        if provider := listener.provider:
            yield f"brokers fetch the OIDC signing keys of {listener.name}", provider.keys
            yield f"clients fetch OIDC tokens for {listener.name}", provider.tokens
