"""Migrate from ZooKeeper to KRaft, one phase per run.

Does what deploys/site.py does, with the cluster in its next phase, and waits until that phase is
complete. migrate_rollback rolls back one phase. See `strongbox help migration`.

Examples:
    pyinfra INVENTORY deploys/migrate_to_kraft.py
    pyinfra INVENTORY deploys/migrate_to_kraft.py --data migrate_rollback=True
"""

from dataclasses import replace
from functools import partial

from pyinfra import host

from strongbox.deploys import site
from strongbox.engine.operations import in_run, once, refuse
from strongbox.roles.adoption.plan import Phase as Adoption
from strongbox.roles.controller import deploy as controller
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.migration import deploy as migration
from strongbox.roles.migration.plan import Phase
from strongbox.runtime.session import begin
from strongbox.wiring import site as declared
from strongbox.wiring.migration import standing


def migrate_to_kraft() -> None:
    cluster = begin()
    if not all(map(in_run, cluster.nodes)):
        raise refuse("a migration works on all hosts, so --limit and --exclude cannot be used")
    if cluster.left:  # finish a run that was killed
        site(cluster)  # type: ignore[operator]
        return
    joins = cluster.kafka and cluster.kafka.joins
    if joins and joins.phase < Adoption.CLOSED:
        raise refuse(
            "the old cluster's plaintext ports are still open: first finish the takeover with "
            "deploys/adopt.py"
        )
    host_site = declared(cluster, host.name)
    brokers_serve = partial(kafka.all_serve, host_site.brokers, host_site.stores_usable)
    phase = migration.next_phase(partial(standing, cluster, brokers_serve), cluster.shared.migrate)
    timeout_s = max(node.settings.start_timeout_s for node in host_site.brokers.values())
    if phase < cluster.phase and cluster.phase >= Phase.HYBRID:
        restart = controller.restart_of_active(host_site.controllers)
        ensemble = host_site.controller.ensemble if host_site.controller else None
        migration.copy_anew(restart, ensemble, timeout_s)
    next_cluster = once("cluster after", lambda: replace(cluster, migration=phase))
    site(next_cluster)  # type: ignore[operator]
    migration.prove(bool(host_site.asks_zookeeper), partial(standing, next_cluster), timeout_s)
