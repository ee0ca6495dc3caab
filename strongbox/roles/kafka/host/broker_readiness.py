"""Tests whether this host's broker serves and is in sync. Runs on the host."""

from __future__ import annotations

from dataclasses import dataclass, replace

from strongbox.engine.host.probe_helpers import is_port_listening, read_file_lines
from strongbox.protocol.connection import load_truststore, make_tls_client_context, open_transport
from strongbox.roles.kafka.host.broker_probe import parse_listener_ports
from strongbox.roles.kafka.host.partition_state import (
    BrokerAccess,
    count_isrs_to_join,
    has_joined_all_isrs,
    measure_lagging_replicas,
)
from strongbox.services.host.readiness import NotReadyError, StartWait, wait_until_ready

_HANDSHAKE_S = 5


@dataclass(frozen=True)
class TlsListener:
    """One of the broker's listeners, and the stores for a handshake with it.

    :param trusted: the stores that may vouch for its certificate.
    :param password: the path of the stores' password file; empty for PEM stores.
    :param keystore: the client certificate to present, if any.
    :param configuration: for the listener CLIENT, the path of server.properties. Its port there
        replaces *port*, as a deploy may start the broker before a new port is applied.
    """

    name: str
    port: int
    trusted: tuple[str, ...]
    password: str = ""
    keystore: str = ""
    configuration: str = ""


def are_listeners_serving(listeners: list[TlsListener]) -> bool:
    """Return whether each listener completes a TLS handshake that verifies its host name."""
    configured = map(_with_configured_port, listeners)
    return all(is_port_listening(item.port) and _completes_handshake(item) for item in configured)


def _with_configured_port(listener: TlsListener) -> TlsListener:
    lines = read_file_lines(listener.configuration) if listener.configuration else []
    return replace(listener, port=parse_listener_ports(lines).get("CLIENT", listener.port))


def _completes_handshake(listener: TlsListener) -> bool:
    try:
        tls = make_tls_client_context(listener.keystore, listener.keystore and listener.password)
        for store in listener.trusted:
            load_truststore(tls, store, listener.password)
        with open_transport(listener.name, listener.port, tls, _HANDSHAKE_S):
            return True
    except OSError:
        return False


def is_broker_ready(listeners: list[TlsListener], access: BrokerAccess) -> bool:
    """Return whether the broker serves, and is in the ISR of all its partitions."""
    return are_listeners_serving(listeners) and has_joined_all_isrs(access)


def wait_until_broker_ready(
    wait: StartWait, listeners: list[TlsListener], access: BrokerAccess
) -> None:
    wait_until_ready(wait, lambda: _require_ready(listeners, access))


def _require_ready(listeners: list[TlsListener], access: BrokerAccess) -> bool:
    """Test what `is_broker_ready` tests, and raise NotReadyError with what is missing."""
    for index, listener in enumerate(listeners):
        if not are_listeners_serving([listener]):
            # Once any listener serves, log recovery is over.
            raise NotReadyError("a listener completes no TLS handshake", is_recovered=index > 0)
    remaining = count_isrs_to_join(access)
    if remaining is None:
        raise NotReadyError("it does not report itself as a live broker", is_recovered=True)
    if remaining:
        raise NotReadyError(
            f"partitions not in sync: {remaining}",
            remaining,
            lambda: measure_lagging_replicas(access),
        )
    return True
