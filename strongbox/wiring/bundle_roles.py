"""Decides whether a principal gets a reader's bundle, and finds bundles that its ACLs outdate."""

from __future__ import annotations

from strongbox.inventory.cluster import Cluster
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.roles.access.producer_ids import may_get_producer_id
from strongbox.roles.access.settings import PrincipalAcls


def is_declared_reader(cluster: Cluster, principal: str) -> bool | None:
    """Return whether brokers refuse a principal a producer ID; None if its ACLs do not say.

    :param principal: an application, a user, an operator, or a domain of people. Those share a
        bundle, so a domain is a reader only if all of them are.
    """
    if cluster.kafka and cluster.kafka.joins:
        return None  # brokers enforce no ACLs until the end of a takeover
    domains = cluster.kafka.all_oidc_email_domains if cluster.kafka else ()

    def uses_bundle(name: str) -> bool:
        return name == principal or (principal in domains and name.endswith(f"@{principal}"))

    if cluster.kafka and any(map(uses_bundle, cluster.kafka.super_user_names)):
        return False
    declared = cluster.access_settings.acls
    of_everybody = declared.get("*", PrincipalAcls()).to_kafka_acls("*")
    users = [declared[name].to_kafka_acls(name) for name in filter(uses_bundle, declared)]
    if not any(acl.allows for acls in users for acl in acls):
        return None
    return not any(may_get_producer_id(acls | of_everybody) for acls in users)


def find_role_change(cluster: Cluster, client: ClientIdentity) -> str:
    """Return why a client's bundle does not fit its declared ACLs; empty if it does."""
    is_reader = is_declared_reader(cluster, client.principal)
    if is_reader is None or is_reader == bool(client.options.role):
        return ""
    if is_reader:
        return "it may not write, so its bundle gives librdkafka's admin clients a fatal error"
    return "it may write now, which its bundle does not let librdkafka do"
