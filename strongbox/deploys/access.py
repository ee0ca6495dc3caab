"""Apply the declared topics, ACLs and quotas.

Prints additions (+) and removals (-). Undeclared ACLs are removed, which needs approval. A topic is
deleted only if --access-delete-topics names it. See `strongbox help topics-acls-quotas`.

Examples:
    strongbox run access --dry
    strongbox run access --access-delete-topics bills
"""

from functools import partial

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.inventory.cluster import Cluster
from strongbox.roles.access.deploy import apply_declared_access, restore_revocation_list_and_acls
from strongbox.roles.access.operations import _plan_access_of_new_cluster
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.messages.offboarding import describe_access_after_acl_removal
from strongbox.roles.tls.restore_gate import open_restore_gate
from strongbox.runtime.deploy_startup import _has_broker_unit, begin_deploy
from strongbox.services.broker_confirmation import Confirmation, require_confirmations
from strongbox.wiring import get_host_context
from strongbox.wiring.access import (
    build_broker_connections,
    desired_access_state,
    load_cluster_revocations,
)
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.workflows.clients.outdated_bundles import list_bundle_renewal_steps

NEEDS = DeployNeeds(kafka=True)


def access() -> None:
    cluster = begin_deploy()
    desired = once_per_run("declared access", lambda: desired_access_state(cluster))
    if get_run_options().dry and once_per_run("is new", lambda: _is_not_installed(cluster)):
        if host.name == once_per_run("host that lists the access", lambda: host.name):
            _plan_access_of_new_cluster(name="Kafka: topics, ACLs and quotas", wanted=desired)
        return
    revoked = once_per_run("revocations", lambda: load_cluster_revocations(cluster))
    connections = build_broker_connections(cluster)
    deferred: list[Confirmation] = []
    restore_revocation_list_and_acls(revoked, connections, in_kafka=False, deferred=deferred)
    messages = cluster.message_encryption_settings
    advise = partial(describe_access_after_acl_removal, cluster.name, messages)
    apply_declared_access(desired, connections, deferred, cluster.any_host.access.acls, advise)
    for step in once_per_run("bundles to renew", lambda: list_bundle_renewal_steps(cluster)):
        add_next_step(step)
    context = get_host_context(cluster, host.name)
    broker = context.broker if host.name in cluster.brokers else None
    sizes = (
        topic.settings.get("max.message.bytes") for topic in cluster.access_settings.topics.values()
    )
    # Brokers are asked only where a topic's message size decides their limit.
    if broker and broker.record_limit in map(int, filter(None, sizes)):
        kafka.advise_on_pending_record_limit(broker)
    require_confirmations(deferred)
    open_restore_gate("access", build_revocation_scope(cluster), context.certificates)


def _is_not_installed(cluster: Cluster) -> bool:
    """Return whether the cluster is known to have no broker yet, so that none can be asked."""
    if cluster.joins or cluster.excluded_down_hosts or not cluster.brokers:
        return False
    try:
        return not any(map(_has_broker_unit, cluster.brokers))
    except OperationError:  # one host cannot be read, but another broker may answer
        return False
