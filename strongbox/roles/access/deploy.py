"""Deploy steps for topics, ACLs and quotas. One broker applies them for the whole cluster."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host

from strongbox.engine.operations import host_error, is_host_in_limit, once_per_run
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access.operations import (
    add_missing_acls,
    fetch_access_diff,
    sync_topics_acls_quotas,
)
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.revocation_sync import (
    RevocationContext,
    compare_revocations,
    select_operators,
    sync_revocations,
)

#: By broker name. Deploys of earlier releases pass JSON text.
BrokerConnections = Mapping[str, ServerConnection | str]


def apply_declared_access(wanted: DesiredAccess, questions: BrokerConnections) -> None:
    """Apply the declared topics, ACLs and quotas through the first broker in the run. Call on every
    host.

    :param questions: by broker name, the connection details with which it reaches all brokers.
    """
    name = next(filter(is_host_in_limit, questions), None)
    if name is None:
        raise host_error(
            "--limit excludes every broker, but topics, ACLs and quotas are managed through one: "
            "add one to --limit"
        )
    if host.name == name:
        sync_topics_acls_quotas(
            name="Kafka: topics, ACLs and quotas", question=questions[name], wanted=wanted
        )


def grant_service_acls(of: str, wanted: DesiredAccess, questions: BrokerConnections) -> None:
    """Create the ACLs that a service needs before it starts. Call on every host, once the brokers
    serve.

    :param of: the name of the service, for messages.
    :param questions: as for `apply_declared_access`.
    :raises OperationError: if ACLs are missing and --limit excludes every broker.
    """
    name = next(filter(is_host_in_limit, questions), "")
    if host.name == name:
        add_missing_acls(name=f"Kafka: ACLs of {of}", question=questions[name], wanted=wanted)
    first = next(iter(questions))
    if not name and once_per_run(
        f"missing rights of {of}",
        lambda: fetch_access_diff(first, questions[first], wanted).changes,
    ):
        raise host_error(
            f"--limit excludes every broker, but one must create the ACLs of {of}: add one to "
            "--limit"
        )


def restore_revocation_list_and_acls(
    of: RevocationContext, questions: BrokerConnections, in_kafka: bool = True
) -> None:
    """Sync the local list of revoked principals with Kafka's DENY ACLs, adding to each what only
    the other has.

    Call on every host, once the brokers are up. A run without brokers does nothing.

    :param questions: by broker name, the connection details with which it reaches all brokers.
    :param in_kafka: False to add no ACLs here, because `apply_declared_access` follows and adds
        them.
    """
    if host.name == next(filter(is_host_in_limit, questions), ""):
        sync_revocations(
            name="Kafka: revocations", question=questions[host.name], of=of, in_kafka=in_kafka
        )


def require_complete_revocation_list(of: RevocationContext, questions: BrokerConnections) -> None:
    """Refuse a run without brokers, which cannot restore the revocation list, if that lacks an
    operator. Call on every Connect worker, as these are configured from the list.
    """
    if any(map(is_host_in_limit, questions)):
        return
    first = next(iter(questions))
    _, unlisted = once_per_run(
        "revocation differences",
        lambda: compare_revocations(first, questions[first], of, of.load_revocation_list()),
    )
    if operators := select_operators(unlisted):
        raise host_error(
            f"{operators[0]} is revoked in Kafka, but missing from the revocation list, so this "
            "host would accept it: add a broker to --limit"
        )
