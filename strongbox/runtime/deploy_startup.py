"""Starts each deploy: locks the host, loads the declared cluster, and detects how far any KRaft
migration or takeover has got.
"""

from __future__ import annotations

from collections.abc import Collection

from pyinfra import host, inventory, logger
from pyinfra.api.exceptions import OperationError

from strongbox.engine import run_options, run_session
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.file_plan import PathKind
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import get_path_states
from strongbox.engine.run_options import is_essential_run
from strongbox.engine.run_state import get_run_state
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import find_overridden_property_dicts
from strongbox.inventory.skipped_hosts import format_catch_up_step
from strongbox.roles.volumes.unlock_precheck import load_key_holders
from strongbox.runtime.membership_steps import refuse_revoked_hosts
from strongbox.wiring.access import prefetch_revocation_state
from strongbox.wiring.cluster_origin import plan_origin_update
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.live_hosts import refuse_live_hosts
from strongbox.wiring.phases.migration_status import (
    prefetch_migration_phases,
    refuse_zookeeper_removal,
    with_migration_phase,
)
from strongbox.wiring.prechecks.stale_folder import require_current_folder


def begin_deploy(prefetch_all: bool = False) -> Cluster:
    """Lock the current host for this run, refuse an impostor, an outdated folder and a revoked
    host, and return the cluster that the inventory declares.

    :param prefetch_all: read everything that ``deploys/site.py`` needs in the first command.
    """
    run_session.connect_and_lock_hosts()
    once_per_run("dropped properties", _warn_of_overridden_config_dicts)
    options = run_options.get_run_options()
    declared = get_cluster_in_current_phase(options.absent)
    refuse_live_hosts(declared)
    if is_kraft_only := declared.controllers and not declared.has_zookeeper:
        prefetch_migration_phases(declared)
    if prefetch_all:
        prefetch_revocation_state(declared)
    require_current_folder(declared, prefetch_all)
    refuse_revoked_hosts(declared)
    once_per_run("origin", lambda: plan_origin_update(declared))
    if is_kraft_only:
        once_per_run(
            "still needs ZooKeeper", lambda: refuse_zookeeper_removal(declared, get_cached_or_query)
        )
    return declared


def announce_or_refuse_skipping(cluster: Cluster) -> None:
    """Warn that hosts are skipped, and have the run end with how they catch up.

    :raises OperationError: if the run might install a new cluster without them.
    """
    if not cluster.excluded_down_hosts - cluster.lost:
        return
    skipped = ", ".join(sorted(cluster.excluded_down_hosts))
    deploys = run_options.get_run_options().deploys
    if any(it.configures_services for it in deploys):
        brokers = get_host_context(cluster, host.name).brokers
        if brokers and not any(map(_has_broker_unit, brokers)):
            raise OperationError(
                f"{skipped} cannot be skipped, as no other broker is installed: a first "
                "installation needs all hosts, because a skipped one may hold an existing "
                "cluster's data. Nothing was changed"
            )
    logger.warning(f"skipped, and counted as down: {skipped}")
    add_next_step(format_catch_up_step(cluster, deploys, is_essential_run()))


def require_identity_to_unlock(cluster: Cluster, name: str) -> None:
    """Refuse an unlock that lacks its age identity, for a host that says it is locked."""
    if any(deploy.name == "unlock" for deploy in run_options.get_run_options().deploys):
        context = get_host_context(cluster, name)
        if context.volumes.luks_volumes:
            load_key_holders(context.volumes, context.node.custody)


def _has_broker_unit(name: str) -> bool:
    unit = "/etc/systemd/system/kafka.service"
    return get_path_states([unit], name=name)[unit].kind is not PathKind.ABSENT


def _warn_of_overridden_config_dicts() -> None:
    for line in find_overridden_property_dicts(inventory):
        logger.warning(line)


def get_declared_cluster() -> Cluster:
    """Return the cluster that `strongbox.runtime.preflight` has validated for this run."""
    cluster = get_run_state().cluster
    assert isinstance(cluster, Cluster)
    return cluster


def get_cluster_in_current_phase(without: Collection[str] = ()) -> Cluster:
    """Return the declared cluster, with the phase of any KRaft migration or takeover read from the
    hosts.

    :param without: hosts that cannot be inspected.
    """
    declared = get_declared_cluster()
    if declared.joins:
        from strongbox.wiring.phases.takeover_status import with_adoption_phase  # slow to import

        declared = once_per_run("cluster as joined", lambda: with_adoption_phase(declared, without))
    if not declared.is_migrating_to_kraft:
        return declared
    return once_per_run("cluster as found", lambda: with_migration_phase(declared, without))
