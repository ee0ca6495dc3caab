"""Builds the access role's input, such as topics, ACLs and quotas, from the declared cluster."""

from __future__ import annotations

from strongbox.engine import fact_cache
from strongbox.engine.fact_cache import Question
from strongbox.inventory.cluster import Cluster
from strongbox.roles.access.host import super_users as probe
from strongbox.roles.access.host.super_users import SuperUsers
from strongbox.roles.access.plan import Wanted
from strongbox.roles.access.revocation_sync import Revocations
from strongbox.roles.access.role import Access
from strongbox.roles.access.settings import Application
from strongbox.roles.connect.files import PRINCIPAL, rights
from strongbox.roles.kafka.commands import question
from strongbox.services.kafka_node import CONTROLLER_PRINCIPAL
from strongbox.wiring.hosts import site


def questions(cluster: Cluster) -> dict[str, str]:
    """Return, by broker name, the input that a program on that broker needs to query all
    brokers.
    """
    brokers = site(cluster, next(iter(cluster.brokers))).brokers
    return {name: question(node) for name, node in brokers.items()}


def noting(cluster: Cluster) -> dict[str, str]:
    """Return the path of the file in which each broker and controller records its
    clients, by name.
    """
    host_site = site(cluster, next(iter(cluster.brokers)))
    return {
        name: node.layout.uses
        for nodes in (host_site.brokers, host_site.controllers)
        for name, node in nodes.items()
    }


def super_users(cluster: Cluster) -> frozenset[str]:
    """Return the super user principals, except those of a cluster that is being taken over."""
    assert cluster.kafka is not None
    return frozenset([CONTROLLER_PRINCIPAL, *cluster.kafka.super_user_names])


def super_user_probes(cluster: Cluster) -> dict[str, Question[SuperUsers]]:
    """Return the probe for the super users that each broker and controller runs with, by name."""
    host_site = site(cluster, next(iter(cluster.brokers)))
    return {
        name: fact_cache.question(
            probe.super_users,
            node.layout.service,
            f"/etc/systemd/system/{node.layout.service}.service",
            node.properties,
            blank=SuperUsers(),
        )
        for nodes in (host_site.brokers, host_site.controllers)
        for name, node in nodes.items()
    }


def of_workers(cluster: Cluster) -> Wanted:
    """Return the ACLs that Kafka Connect workers need before the first one starts."""
    return Wanted(acls=frozenset(Application(may=(*rights(cluster.name),)).rights(PRINCIPAL)))


def wanted(cluster: Cluster) -> Wanted:
    """Return the declared topics, ACLs and quotas, and the DENY ACLs of the revocation list."""
    return _part(cluster).in_force


def revocations(cluster: Cluster) -> Revocations:
    return _part(cluster).revocations


def _part(cluster: Cluster) -> Access:
    return site(cluster, next(iter(cluster.brokers))).part(Access)
