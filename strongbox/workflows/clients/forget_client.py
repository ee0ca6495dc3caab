"""Removes a client from the list of issued certificates, without revoking it."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_advice
from strongbox.pki import issued_client_certs
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.issued_client_certs import (
    ClientIdentity,
)
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.wiring.shared_role_inputs import (
    external_auth_apps_by_listener,
)


def forget_client(cluster: Cluster, name: str, operator: bool, listener: str) -> None:
    external_listeners = external_auth_apps_by_listener(cluster)
    trust_dir = cluster.any_host.tls.trust_dir
    _remove_from_issued_list(
        cluster.ca_folder, name, operator, listener, external_listeners, trust_dir
    )


def _remove_from_issued_list(
    folder: Path,
    name: str,
    operator: bool,
    listener: str = "",
    external_listeners: Collection[str] = (),
    trust_dir: str | None = None,
) -> None:
    """Remove a client from the list of issued certificates, and print which credentials stay valid.

    :param listener: remove only the entry for this listener; empty for all listeners.
    :param external_listeners: the listeners that accept certificates from external CAs.
    """
    principal = issued_client_certs.format_client_principal(name, operator)
    listener_filter = {"": None, "CLIENT": ""}.get(listener, listener)
    removed = issued_client_certs.load_certs_issued_to_principal(folder, principal, listener_filter)
    try:
        TrustedRecords.locate(folder, trust_dir).delete(name, operator, listener_filter)
    except OSError as error:
        raise OperatorError(
            f"{error.filename}: {error.strerror}; the client's record was not removed: make the CA "
            "directory writable, then run again"
        ) from None
    for identity in removed:
        ClientKeys.locate(folder, trust_dir).allow_generated_key(identity.bundle_name)
        scope = f" for {identity.listener}" if identity.listener else ""
        print_advice(
            f"{principal} was removed from the list of issued certificates{scope}. "
            f"{_describe_remaining_access(identity, external_listeners)}"
        )


def _describe_remaining_access(
    identity: ClientIdentity, external_listeners: Collection[str]
) -> str:
    """Return a sentence on how long a client can still authenticate after its removal from the list
    of issued certificates.
    """
    if identity.operator or identity.is_mtls_application:
        return (
            "Its certificate stays valid until "
            f"{identity.certificate.not_valid_after_utc:%Y-%m-%d}: if somebody else may have the "
            "key, see `strongbox revoke`"
        )
    if identity.listener in external_listeners:
        return (
            "It can authenticate until it is removed from the applications of "
            f"{identity.listener} in kafka_listeners, and `strongbox run site` runs"
        )
    return (
        "This does not remove its password: `strongbox run site` does that, once the user is no "
        "longer in kafka_users"
    )
