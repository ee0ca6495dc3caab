"""Builds the shell commands that query and change a running broker. Pure."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from strongbox.engine import bundler
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.services.broker_controller_common import keystore_credential_paths
from strongbox.services.java_service import StoreFilePaths
from strongbox.services.jvm_option_validation import port_listening_command

_ANSWER_S, _ASK_S = 5, 120
_LOGINS_S = 900  # a hundred logins take only seconds
_ASK, _USERS, _LARGEST = (
    Path(__file__).parent / f"host/{name}.py"
    for name in ("partition_state", "scram_users", "topic_sizes")
)


def build_broker_connection(host: BrokerHost) -> ServerConnection:
    """Return how this broker's host connects to the brokers, its own first."""
    return ServerConnection(tuple(host.bootstrap_servers), **_tls_stores_for_broker_queries(host))


def build_broker_connection_json(host: BrokerHost) -> str:
    """Return the JSON argument that tells host programs how to connect to the brokers."""
    return json.dumps({
        "broker": host.settings.broker_id,
        "quorum": list(host.quorum.servers) if host.quorum and host.is_kraft_mode else [],
        "servers": host.bootstrap_servers,
        **_tls_stores_for_broker_queries(host),
    })  # fmt: skip


def _tls_stores_for_broker_queries(host: BrokerHost) -> dict[str, str]:
    """Return the keystore and truststore for querying brokers; none while brokers of an adopted
    plaintext cluster remain.
    """
    return keystore_credential_paths(
        None if host.settings.has_adopted_cluster_brokers else host.stores.internal
    )


def build_scram_program_argument(host: BrokerHost) -> str:
    """Return the JSON argument of `roles/kafka/host/scram_users.py`. The broker needs a SCRAM
    listener.
    """
    listener = host.settings.scram_listeners[0]
    store = host.stores.stores_by_listener_name[listener.name]
    return json.dumps({
        "host": host.common.hostname,
        "servers": host.bootstrap_servers,
        "login": listener.port,
        "shown": [store.keystore, store.password],
        **_tls_stores_for_broker_queries(host),
        "complete": host.settings.users_complete,
    })  # fmt: skip


def scram_users_command(host: BrokerHost, step: str) -> str:
    """Return the root shell command that tests or sets the SCRAM passwords on its stdin.

    :param step: ``look`` to test them, ``set`` to set them.
    """
    return bundler.bundled_program_command(
        _USERS, _LOGINS_S, build_scram_program_argument(host), step
    )


def partition_state_command(host: BrokerHost, until: str = "") -> str:
    """Return the root shell command that prints the state of all partitions, within two minutes.

    :param until: ``in`` or ``out``, to test the broker's ISR membership instead of printing; see
        `roles/kafka/host/partition_state.py`.
    """
    return bundler.bundled_program_command(
        _ASK, _ASK_S, build_broker_connection_json(host), *([until] if until else [])
    )


def largest_topics_command(host: BrokerHost) -> str:
    """Return the root shell command that prints the largest topics on the broker's disks."""
    return bundler.bundled_program_command(
        _LARGEST, _ASK_S, build_broker_connection_json(host), *host.log_dirs
    )


def listeners_ready_command(host: BrokerHost) -> str:
    """Return a root shell command that succeeds once the INTERNAL and CLIENT listeners serve.

    It does a TLS handshake and verifies the broker's host name, within 5 seconds per listener.
    """
    internal, client = host.stores.internal, host.stores.client
    # The broker has no client certificate, so it aborts and logs the second handshake. That happens
    # only once, as the listeners open together.
    port, client_port = host.settings.internal_port, host.settings.client_port
    return (
        f"{port_listening_command(port)} && "
        f"{_tls_handshake_test_command(host, internal, port, _client_cert_options(internal))} && "
        f"{_tls_handshake_test_command(host, client, client_port, vouching=(client.keystore,))}"
    )


def _client_cert_options(store: StoreFilePaths) -> str:
    """Return the ``openssl s_client`` options that present the store's certificate."""
    options = f" -cert {store.keystore} -key {store.keystore}"
    return f"{options} -pass file:{store.password}" if store.password else options


def _tls_handshake_test_command(
    host: BrokerHost, store: StoreFilePaths, port: int, own: str = "", vouching: Sequence[str] = ()
) -> str:
    """Return a shell command that succeeds if a verified TLS handshake with the port does.

    :param own: the options that present a client certificate.
    :param vouching: further stores to trust, as the listener's certificate may come from a CA that
        only its clients trust.
    """
    name, files = host.common.hostname, (store.truststore, *vouching)
    s_client = (
        f"timeout {_ANSWER_S} openssl s_client -connect {name}:{port} -servername {name} "
        f"-verify_return_error -verify_hostname {name}{own} -partial_chain"
    )
    # s_client cannot read a PKCS#12 truststore, so the CAs are piped in, never written to a file.
    trusted = (
        " ".join(
            f"openssl pkcs12 -in {file} -nokeys -passin file:{store.password} 2>/dev/null;"
            for file in files
        )
        if store.password
        else f"sed -n '/-BEGIN CERT/,/-END CERT/p' {' '.join(files)};"
    )
    return f"{{ {trusted} }} | {s_client} -CAfile /dev/fd/3 3<&0 </dev/null >/dev/null 2>&1"
