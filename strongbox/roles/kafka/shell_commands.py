"""Builds the calls that query and change a running broker. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.operator_io.secret_source import Secret
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import ScramCredential, ScramUserKey
from strongbox.protocol.scram import derive_credential
from strongbox.roles.kafka.host.broker_readiness import (
    TlsListener,
    is_broker_ready,
    wait_until_broker_ready,
)
from strongbox.roles.kafka.host.partition_state import (
    BrokerAccess,
    BrokerMembers,
    ReportedCluster,
    read_broker_members,
    read_partition_state,
)
from strongbox.roles.kafka.host.scram_users import ScramTarget
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.services.broker_controller_common import keystore_credential_paths
from strongbox.services.host.readiness import StartWait

#: The time limit of one query to the brokers.
QUERY_S = 120


def build_broker_connection(host: BrokerHost) -> ServerConnection:
    """Return how this broker's host connects to the brokers, its own first."""
    return ServerConnection(tuple(host.bootstrap_servers), **_tls_stores_for_broker_queries(host))


def _tls_stores_for_broker_queries(host: BrokerHost) -> dict[str, str]:
    """Return the keystore and truststore for querying brokers; none while brokers of an adopted
    plaintext cluster remain.
    """
    return keystore_credential_paths(
        None if host.settings.has_adopted_cluster_brokers else host.stores.internal
    )


def build_broker_access(host: BrokerHost) -> BrokerAccess:
    controllers = host.quorum.servers if host.quorum and host.is_kraft_mode else ()
    return BrokerAccess(host.settings.broker_id, build_broker_connection(host), tuple(controllers))


def make_partition_state_call(host: BrokerHost) -> HostCall[ReportedCluster]:
    return host_call(read_partition_state, build_broker_access(host)).within(QUERY_S)


def make_members_probe(host: BrokerHost, limit_s: int = QUERY_S) -> HostQuery[BrokerMembers | None]:
    """Return the probe for the brokers that the cluster has."""
    access = build_broker_access(host)
    return make_probe_query(read_broker_members, access, on_new_host=None, limit_s=limit_s)


def list_checked_listeners(host: BrokerHost) -> list[TlsListener]:
    """Return the INTERNAL and CLIENT listeners, which must serve for a broker to be ready."""
    name, internal, client = host.common.hostname, host.stores.internal, host.stores.client
    return [
        TlsListener(
            name,
            host.settings.internal_port,
            trusted=(internal.truststore,),
            password=internal.password,
            keystore=internal.keystore,
        ),
        # This certificate may come from a CA that only the listener's clients trust. The broker has
        # no client certificate for it, so it aborts and logs the handshake.
        TlsListener(
            name,
            host.settings.client_port,
            trusted=(client.truststore, client.keystore),
            password=client.password,
            configuration=host.properties,
        ),
    ]


def make_in_sync_call(host: BrokerHost) -> HostCall[bool]:
    """Return the call that tests once whether the broker serves and is in all its ISRs."""
    listeners, access = list_checked_listeners(host), build_broker_access(host)
    return host_call(is_broker_ready, listeners, access).within(QUERY_S)


def make_readiness_wait(host: BrokerHost, wait: StartWait) -> HostCall[None]:
    """Return the call that waits until the broker serves and is in all its ISRs."""
    listeners, access = list_checked_listeners(host), build_broker_access(host)
    return host_call(wait_until_broker_ready, wait, listeners, access)


def build_scram_target(host: BrokerHost) -> ScramTarget:
    """Return where the broker's host tests and changes credentials."""
    settings, connection = host.settings, build_broker_connection(host)
    login = connection  # without a SCRAM listener, no user is declared and no login is tested
    if settings.scram_listeners:
        listener = settings.scram_listeners[0]
        store = host.stores.stores_by_listener_name[listener.name]
        own = (f"{host.common.hostname}:{listener.port}",)
        login = ServerConnection(own, store.keystore, password=store.password)
    return ScramTarget(
        connection,
        login,
        complete=not settings.plaintext_listener_ports,
        untouched=tuple(settings.users) if settings.is_metadata_exposed else (),
    )


def derive_scram_credentials(
    cluster: str, passwords: Mapping[str, Mapping[str, Secret]]
) -> dict[ScramUserKey, ScramCredential]:
    """Return the salted passwords, which are all that a host receives.

    :param passwords: by user and mechanism.
    """
    return {
        (name, mechanism): derive_credential(cluster, name, mechanism, password.reveal())
        for name, slots in passwords.items()
        for mechanism, password in slots.items()
    }
