"""Builds the probes for the state and health of Connect workers."""

from __future__ import annotations

from collections.abc import Sequence

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.connect.files import ConnectHost
from strongbox.roles.connect.host.worker_probes import (
    ObservedWorker,
    find_unhealthy_workers,
    is_rejected_by_rest_api,
    probe_worker,
    read_enforced_rest_access_list,
)
from strongbox.roles.connect.rest_access import ENFORCED, LIST


def make_worker_probe(node: ConnectHost) -> HostQuery[ObservedWorker]:
    return make_probe_query(
        probe_worker,
        node.layout.service,
        [*node.keystore_and_truststore_files],
        node.layout.data,
        node.server,
        [*node.rest_credential_paths],
        node.properties,
        on_new_host=ObservedWorker(is_queryable=False),
    )


def make_other_workers_health_probe(node: ConnectHost) -> HostQuery[dict[str, str]]:
    """Return the probe that lists the other workers that are unhealthy, each with the reason."""
    return make_probe_query(
        find_unhealthy_workers, [*node.others], [*node.rest_credential_paths], on_new_host={}
    )


def make_rest_rejection_probe(server: str, identity: Sequence[str]) -> HostQuery[bool | None]:
    """Return the probe for whether a worker's REST API rejects a certificate.

    :param identity: the keystore, truststore and password file of a host that should have no
        access.
    """
    return make_probe_query(is_rejected_by_rest_api, server, [*identity], on_new_host=None)


def make_rest_access_list_probe() -> HostQuery[list[str] | None]:
    return make_probe_query(read_enforced_rest_access_list, ENFORCED, LIST, on_new_host=None)
