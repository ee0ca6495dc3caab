"""Has the operator approve that a takeover lifts the old cluster's ACLs until its last run."""

from __future__ import annotations

from pyinfra import host
from pyinfra.api.operation import operation

from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import make_probe_query, query_uncached
from strongbox.roles.kafka.host.old_authorizer_probe import probe_old_authorizer
from strongbox.wiring.host_context import HostContext
from strongbox.wiring.service_wiring import KAFKA_WIRING

_CHANGE = (
    "the old brokers enforce ACLs, but the new ones do not until run 5: anyone who reaches their "
    "ports can read and change all topics, so first restrict those with your firewall"
)


def announce_lifted_acls(here: HostContext) -> None:
    """Add the step that asks the old brokers, if this host's broker is about to join them."""
    settings = here.node.kafka
    if not (settings and settings.joins and settings.has_adopted_cluster_brokers):
        return
    if not KAFKA_WIRING.lifecycle.observe_host_state(here.name, here.brokers).joins:
        check_old_authorizer(name="Kafka: the old cluster's ACLs", brokers=settings.joins.brokers)


@operation()
def check_old_authorizer(brokers: dict[int, str]) -> Commands:
    """Mark the run as destructive if the old brokers have an authorizer.

    A new host without Python can tell only during the execution, once it has its packages.

    + brokers: their addresses, by ID
    """
    probe = make_probe_query(probe_old_authorizer, brokers, on_new_host=False)
    if require_fact(query_uncached(probe, host.name), "whether the old brokers enforce ACLs"):
        warn_of_destructive_change(_CHANGE)
    host.noop("nothing to do on the host")
    yield from ()
