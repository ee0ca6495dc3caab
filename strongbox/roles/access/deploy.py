"""Deploy steps for topics, ACLs and quotas. One broker applies them, and all confirm them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from pyinfra import host, state

from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.operations import once_per_run
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.operations import (
    add_missing_acls,
    fetch_access_diff,
    make_access_confirmation_call,
    sync_topics_acls_quotas,
)
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.revocation_sync import (
    RevocationContext,
    compare_revocations,
    select_operators,
    sync_revocations,
)
from strongbox.roles.access.settings import PrincipalAcls
from strongbox.roles.access.stored_revocations import store_revocations
from strongbox.roles.tls.revocation_plan import RevocationPlan
from strongbox.services.broker_confirmation import (
    Confirmation,
    confirm_on_brokers_of_run,
    query_hosts_of_run,
    rank_brokers,
    require_confirmations,
    select_broker_of_run,
)

#: By broker name.
BrokerConnections = Mapping[str, ServerConnection]


def apply_declared_access(
    wanted: DesiredAccess,
    connections: BrokerConnections,
    deferred: list[Confirmation] | None = None,
    declared_acls: Mapping[str, PrincipalAcls] | None = None,
    advise_on_removal: Callable[[Sequence[Acl]], list[str]] = lambda _: [],
) -> None:
    """Apply the declared topics, ACLs and quotas through one broker. Call on every host.

    :param connections: by broker name, the connection details with which it reaches all brokers.
    :param deferred: see `require_confirmations`.
    :param declared_acls: access_acls, for the advice on how to keep an ACL.
    :param advise_on_removal: returns what the operator must do once some ACLs are removed.
    """
    name = _select_broker(connections)
    if not name:
        raise host_error(
            "--limit excludes every broker, but topics, ACLs and quotas are managed through one: "
            "add one to --limit"
        )
    if host.name == name:
        sync_topics_acls_quotas(
            name="Kafka: topics, ACLs and quotas",
            connection=connections[name],
            wanted=wanted,
            declared=declared_acls or {},
            advise_on_removal=advise_on_removal,
        )
        confirm = partial(_confirm_access, "the topics, ACLs and quotas", wanted, connections)
        require_confirmations([*_get_confirmations_awaiting_acls(), confirm], deferred)


def grant_service_acls(
    of: str,
    wanted: DesiredAccess,
    connections: BrokerConnections,
    deferred: list[Confirmation] | None = None,
) -> None:
    """Create the ACLs that a service needs before it starts. Call on every host, once the brokers
    serve.

    :param of: the name of the service, for messages.
    :param connections: as for `apply_declared_access`.
    :param deferred: see `require_confirmations`.
    :raises OperationError: if ACLs are missing and --limit excludes every broker.
    """
    name = _select_broker(connections)
    if host.name == name:
        add_missing_acls(name=f"Kafka: ACLs of {of}", connection=connections[name], wanted=wanted)
    elif not name and once_per_run(
        f"missing rights of {of}",
        lambda: fetch_access_diff(*_select_broker_to_read(connections), wanted).changes,
    ):
        raise host_error(
            f"--limit excludes every broker, but one must create the ACLs of {of}: add one to "
            "--limit"
        )
    # If --limit excludes every broker, any one host of the run asks them.
    if host.name == (name or once_per_run("host that asks the brokers", lambda: host.name)):
        confirm = partial(_confirm_access, f"the ACLs of {of}", wanted, connections)
        require_confirmations([confirm], deferred)


def restore_revocation_list_and_acls(
    of: RevocationContext,
    connections: BrokerConnections,
    in_kafka: bool = True,
    deferred: list[Confirmation] | None = None,
) -> None:
    """Sync the local list of revoked principals with Kafka's DENY ACLs, adding to each what only
    the other has.

    Call on every host, once the brokers are up. A run without brokers does nothing.

    :param connections: by broker name, the connection details with which it reaches all brokers.
    :param in_kafka: False to add no ACLs here, because `apply_declared_access` follows and adds
        them.
    :param deferred: see `require_confirmations`.
    """
    if host.name == _select_broker(connections):
        sync_revocations(
            name="Kafka: revocations", connection=connections[host.name], of=of, in_kafka=in_kafka
        )
        if not in_kafka and deferred is None:
            deferred = _get_confirmations_awaiting_acls()
        require_confirmations([partial(_confirm_revocations, of, connections)], deferred)


def store_revoked_certificates(
    plan: RevocationPlan, connections: BrokerConnections, has_absent_broker: bool
) -> None:
    """Store the revoked certificates in Kafka's metadata. Call on every host, once brokers serve.

    :param has_absent_broker: a broker's host has not got the plan's CRLs from this run.
    """
    if host.name == _select_broker(connections):
        store_revocations(connections[host.name], plan, has_absent_broker)


def require_complete_revocation_list(of: RevocationContext, connections: BrokerConnections) -> None:
    """Refuse a run without brokers, which cannot restore the revocation list, if that lacks an
    operator. Call on every Connect worker, as these are configured from the list.
    """
    if any(map(is_host_in_limit, connections)):
        return
    _, unlisted = once_per_run(
        "revocation differences",
        lambda: compare_revocations(
            *_select_broker_to_read(connections), of, of.load_revocation_list()
        ),
    )
    if operators := select_operators(unlisted):
        raise host_error(
            f"{operators[0]} is revoked in Kafka, but missing from the revocation list, so this "
            "host would accept it: add a broker to --limit"
        )


def _get_confirmations_awaiting_acls() -> list[Confirmation]:
    """Return those left to `apply_declared_access` by a deploy that has no *deferred* list."""
    return once_per_run("confirmations awaiting ACLs", list)


def _select_broker(connections: BrokerConnections) -> str:
    return select_broker_of_run(connections, connections.__getitem__)


def _select_broker_to_read(connections: BrokerConnections) -> tuple[str, ServerConnection]:
    """Return the best connected broker, whatever --limit says, and its connection."""
    name = rank_brokers(query_hosts_of_run, connections)[0]
    return name, connections[name]


def _confirm_access(
    what: str, desired: DesiredAccess, connections: BrokerConnections, wait_s: int
) -> list[str]:
    return confirm_on_brokers_of_run(
        what,
        connections,
        lambda name, seconds: make_access_confirmation_call(connections[name], desired, seconds),
        wait_s,
    )


def _confirm_revocations(
    context: RevocationContext, connections: BrokerConnections, wait_s: int
) -> list[str]:
    """Confirm the revocation list as it is now, with the lines that this run has added."""
    desired = DesiredAccess(acls=context.required_deny_acls)
    lines = _confirm_access("the revocations", desired, connections, wait_s) if desired.acls else []
    operators = select_operators(sorted(context.load_revocation_list().principals))
    # During planning, the run has yet to configure the workers.
    if operators and context.confirm_on_workers and state.is_executing:
        lines += context.confirm_on_workers(operators)
    return lines
