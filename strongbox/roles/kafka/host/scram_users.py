"""Finds the SCRAM credentials that differ from the declared ones, and sets them.

Runs on a broker, which receives salted passwords only. Brokers reveal neither a password nor its
hash, so only a login shows whether one is set.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from strongbox.engine.host.probe_helpers import CallError
from strongbox.operator_io.change import Change, describe_unapproved
from strongbox.operator_io.text import escape_unprintable
from strongbox.protocol.any_server_query import (
    PATIENCE_S,
    ServerConnection,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import (
    make_tls_client_context,
    open_transport,
    trust_own_certificate,
)
from strongbox.protocol.kafka_api import (
    BROKER,
    ScramCredential,
    ScramUserKey,
    alter_scram_users,
    fetch_configs,
    fetch_scram_users,
)
from strongbox.protocol.polling import poll
from strongbox.protocol.scram import REFUSED, scram_login
from strongbox.services.host.own_broker import (
    BrokerReport,
    confirm_through_own_broker,
    is_own_port_open,
    reach_metadata_source,
)

_SETTLES_S, _PAUSE_S = 60.0, 0.2
_NO_SUCH_MECHANISM = 33
_NOT_CONTROLLER = 41


@dataclass(frozen=True)
class ScramTarget:
    """Where a broker's host tests and changes SCRAM credentials.

    :param connection: to the brokers, its own first.
    :param listener: the broker's own SCRAM listener, and that listener's keystore.
    :param complete: users that are not declared are removed. A takeover keeps them.
    :param untouched: declared users whose credentials are left as they are.
    """

    connection: ServerConnection
    listener: ServerConnection
    complete: bool = False
    untouched: tuple[str, ...] = ()


@dataclass(frozen=True)
class ScramDiff:
    """The user and mechanism of each credential to set, and of each to remove."""

    to_set: list[ScramUserKey]
    to_remove: list[ScramUserKey]


def is_login_accepted(
    listener: ServerConnection, slot: ScramUserKey, password: ScramCredential | str
) -> bool:
    """Return whether this broker accepts a login for a user and SCRAM mechanism.

    :raises OSError: if the broker cannot be reached.
    """
    name, mechanism = slot
    host, _, port = listener.servers[0].rpartition(":")
    tls = make_tls_client_context(listener.keystore, listener.password)
    # No other server may get the login, whichever CA signed the certificate.
    trust_own_certificate(tls, listener.keystore, listener.password)
    with open_transport(host, int(port), tls, PATIENCE_S) as ask:
        try:
            scram_login(ask, name, mechanism, password)
        except ProtocolError as error:
            if error.code == REFUSED:
                return False
            why = str(error)
            if error.code == _NO_SUCH_MECHANISM:
                why = f"the listener accepts only {why}"
            raise ProtocolError(
                f"the {mechanism} login of {name} at {host}:{port} could "
                f"not be tested: {why}; check that this broker listens on that port, and see its "
                "server.log",
                error.code,
            ) from None
    return True


def compare_credentials(
    target: ScramTarget, wanted: Mapping[ScramUserKey, ScramCredential | str]
) -> ScramDiff:
    """Return how the cluster's SCRAM credentials differ from the wanted ones.

    :raises OSError, ProtocolError: if the broker cannot be queried.
    """
    with make_server_connect_function(target.connection)(target.connection.servers[0]) as ask:
        existing = fetch_scram_users(ask)
    to_set = [
        slot
        for slot, credential in wanted.items()
        # Failed logins are logged, so credentials that do not exist are not tried.
        if slot not in existing or not is_login_accepted(target.listener, slot, credential)
    ]
    declared_users = {name for name, _ in wanted}
    to_remove = [
        slot
        for slot in sorted(existing - wanted.keys())
        if slot[0] not in target.untouched and (target.complete or slot[0] in declared_users)
    ]
    return ScramDiff(to_set, to_remove)


def send_credential_changes(
    connection: ServerConnection,
    gone: Sequence[ScramUserKey],
    new: Mapping[ScramUserKey, ScramCredential],
) -> None:
    """Remove and set SCRAM credentials, trying each broker until the active controller accepts.

    :raises OSError, ProtocolError: if the controller refuses, or none is found in time.
    """
    if new and not connection.uses_tls:
        raise ProtocolError("the brokers still use a plaintext port: finish the takeover first")
    deadline = time.monotonic() + _SETTLES_S
    while True:
        for server in connection.servers:
            try:
                with make_server_connect_function(connection)(server) as ask:
                    return alter_scram_users(ask, gone, new)
            except (OSError, ProtocolError) as error:
                is_retriable = isinstance(error, OSError) or error.code == _NOT_CONTROLLER
                if not is_retriable or time.monotonic() > deadline:
                    raise
        time.sleep(_PAUSE_S)


def batch_without_repeated_users(slots: Iterable[ScramUserKey]) -> list[list[ScramUserKey]]:
    """Split credentials into the fewest batches in which no user occurs twice, as Kafka requires.

    Each user's credentials keep their order, so that no password is removed before its replacement
    is set.
    """
    parts: list[dict[str, ScramUserKey]] = []
    for slot in slots:
        part = next((part for part in parts if slot[0] not in part), None)
        if part is None:
            parts.append(part := {})
        part[slot[0]] = slot
    return [list(part.values()) for part in parts]


def _list_credential_changes(diff: ScramDiff) -> list[Change]:
    changes = []
    for verb, slots in (("set", diff.to_set), ("remove", diff.to_remove)):
        for name, mechanism in slots:
            text = escape_unprintable(f"{verb} the password of {name} for {mechanism}")
            changes.append(Change(text, is_destructive=verb == "remove", is_cluster_wide=True))
    return changes


def apply_credentials(
    target: ScramTarget,
    wanted: Mapping[ScramUserKey, ScramCredential],
    approved: Sequence[str] | None = None,
) -> None:
    """Set and remove SCRAM credentials as declared, and wait until this broker reflects that.

    :param approved: see `describe_unapproved`.
    :raises OSError, ProtocolError: if the broker refuses.
    :raises CallError: if a removal is not approved.
    """
    diff = compare_credentials(target, wanted)
    if refusal := describe_unapproved(_list_credential_changes(diff), approved):
        raise CallError(refusal)
    for part in batch_without_repeated_users([*diff.to_set, *diff.to_remove]):
        new = {slot: wanted[slot] for slot in part if slot in wanted}
        send_credential_changes(target.connection, [slot for slot in part if slot not in new], new)
    for _ in poll(_SETTLES_S, _PAUSE_S):
        if compare_credentials(target, wanted) == ScramDiff([], []):
            return
    raise ProtocolError(
        f"the broker accepted the change, but it had not taken effect after {_SETTLES_S:g} "
        "s: check the broker's server.log, then run again"
    )


def set_credentials(
    target: ScramTarget,
    wanted: Mapping[ScramUserKey, ScramCredential],
    approved: Sequence[str] | None = None,
) -> None:
    """Call `apply_credentials`, and word its errors for the operator."""
    try:
        apply_credentials(target, wanted, approved)
    except (OSError, ProtocolError) as error:
        reason = getattr(error, "strerror", None) or error
        raise CallError(f"the SCRAM passwords were not set: {reason}") from None


def confirm_credentials(
    target: ScramTarget, wanted: Mapping[ScramUserKey, ScramCredential], broker_id: int, wait_s: int
) -> BrokerReport:
    """Wait until this host's own broker has the wanted credentials, and none that were removed."""
    own = target.connection.to(target.connection.servers[0])

    def is_current() -> bool:
        if not wanted or is_own_port_open(target.listener):
            return compare_credentials(target, wanted) == ScramDiff([], [])
        # A broker outside --limit may have no SCRAM listener yet, and then accepts no password.
        settings = query_any_server(own, lambda ask: fetch_configs(ask, BROKER, str(broker_id)))
        if any(".scram-sha-" in item.name for item in settings):
            raise ProtocolError(
                f"it has a SCRAM listener, but not yet at {target.listener.servers[0]}: to open "
                "it, run `strongbox run site` on all hosts"
            )
        return True

    # A login is tested only on the broker's own host, so an unlisted one has to be connected.
    return confirm_through_own_broker(target.connection, is_current, reach_metadata_source, wait_s)
