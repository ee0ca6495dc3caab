"""Apply the declared topics, ACLs and quotas.

Prints additions (+) and removals (-). Undeclared ACLs and quotas are kept unless access_complete
lists their kind. A topic is deleted only if access_delete_topics names it. See `strongbox help
topics-acls-quotas`.

Examples:
    pyinfra INVENTORY deploys/access.py --dry
    pyinfra INVENTORY deploys/access.py --data access_delete_topics=bills
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.operations import once_per_run
from strongbox.roles.access.deploy import apply_declared_access, restore_revocation_list_and_acls
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.services.broker_confirmation import Confirmation, require_confirmations
from strongbox.wiring.access import (
    build_broker_connections,
    desired_access_state,
    load_cluster_revocations,
)

NEEDS = DeployNeeds(kafka=True)


def access() -> None:
    cluster = begin_deploy()
    revoked = once_per_run("revocations", lambda: load_cluster_revocations(cluster))
    connections = build_broker_connections(cluster)
    deferred: list[Confirmation] = []
    restore_revocation_list_and_acls(revoked, connections, in_kafka=False, deferred=deferred)
    wanted = once_per_run("declared access", lambda: desired_access_state(cluster))
    apply_declared_access(wanted, connections, deferred)
    require_confirmations(deferred)
