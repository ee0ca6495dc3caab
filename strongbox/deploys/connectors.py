"""Apply the declared Kafka Connect connectors.

Run it after `strongbox run site`, which installs plugins and issues certificates, and
`strongbox run access`, which creates the connectors' ACLs. Prints additions (+) and removals (-).
Undeclared connectors are deleted, which needs approval. See `strongbox help connect`.

Example:
    strongbox run connectors
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.connect.files import USER
from strongbox.roles.connectors.deploy import apply_declared_connectors
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context
from strongbox.wiring.access import build_broker_connections
from strongbox.wiring.connectors import load_declared_connectors, rest_connection_by_worker

NEEDS = DeployNeeds(kafka=True, worker=True, repeat_after_skip=True)


def connectors() -> None:
    cluster = begin_deploy()
    apply_declared_connectors(
        rest_connection_by_worker(cluster),
        USER,
        lambda: load_declared_connectors(
            cluster, lambda name: get_host_context(cluster, name).certificates
        ),
        build_broker_connections(cluster),
    )
