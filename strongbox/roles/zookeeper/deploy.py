"""Deploy steps for ZooKeeper: configure all servers, start stopped ones, then restart in turn."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pyinfra.api.exceptions import OperationError

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.file_plan import NodeRefusal
from strongbox.engine.operations import once_per_run
from strongbox.roles.zookeeper import restart_safety, unsafe_changes
from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.roles.zookeeper.operations import (
    ZOOKEEPER,
    Ensemble,
    count_skipped_servers_as_down,
    derive_server_states,
    find_zookeeper_stop_blockers,
    list_skipped_servers,
)
from strongbox.services.lifecycle import (
    FindCertificateMismatch,
    HostPredicate,
    poll_until_no_problem,
)

configure, restart_all = ZOOKEEPER.configure, ZOOKEEPER.restart_all
reload_certificates, reload_on_current_host = (
    ZOOKEEPER.reload_certificates,
    ZOOKEEPER.reload_certs_on_current_host,
)


def start_and_roll_zookeepers(
    ensemble: Ensemble,
    brokers_have_data: Callable[[], bool],
    stores_due: HostPredicate,
    find_mismatch: FindCertificateMismatch,
) -> None:
    """Start stopped servers, then restart outdated ones, the leader last. Call on every host."""
    observed, states = _observe_ensemble(ensemble)
    _check_changes_are_safe(observed, states, ensemble)
    start_stopped(ensemble, brokers_have_data, lambda _: False, restart_follows=True)
    ZOOKEEPER.rolling_restart(ensemble, stores_due, find_mismatch)


def has_leader(ensemble: Ensemble) -> bool:
    """Return whether the ZooKeeper ensemble has a leader."""
    return ZOOKEEPER.leader(ensemble) is not None


def start_stopped(
    ensemble: Ensemble,
    brokers_have_data: Callable[[], bool],
    closed: HostPredicate,
    *,
    restart_follows: bool = False,
) -> None:
    """Start the stopped ZooKeeper servers, those with data first. Call on every host.

    :param brokers_have_data: returns whether any broker has partitions, which an empty ensemble
        would not know. Called only if no server has data.
    """
    observed, states = _observe_ensemble(ensemble, closed)
    has_data = {name: item.has_data for name, item in observed.items()}
    start_last = restart_safety.select_zookeepers_to_start_last(
        states,
        has_data,
        not any(has_data.values()) and brokers_have_data(),
        size=len(next(iter(ensemble.values())).members),
    )
    if isinstance(start_last, NodeRefusal):
        raise OperationError(str(start_last))
    ZOOKEEPER.start_stopped(ensemble, start_last, closed, restart_follows=restart_follows)


def _observe_ensemble(
    ensemble: Ensemble, closed: HostPredicate = lambda _: False
) -> tuple[Mapping[str, ObservedZookeeper], Mapping[str, restart_safety.ServerState]]:
    """Return each server's probe result and its state in the quorum, as of planning."""
    observed = ZOOKEEPER.observe_all(ensemble, closed)
    return observed, once_per_run(
        "ensemble's states", lambda: derive_server_states(observed, ensemble)
    )


def _check_changes_are_safe(
    observed: Mapping[str, ObservedZookeeper],
    states: Mapping[str, restart_safety.ServerState],
    ensemble: Ensemble,
) -> None:
    """Raise OperationError if the declared changes or the restarts would break the ensemble.

    Runs during planning, before anything is changed.
    """
    declared = {name: node.settings for name, node in ensemble.items()}
    skipped = list_skipped_servers(ensemble)
    problems = unsafe_changes.find_unsafe_ensemble_changes(observed, declared, states, skipped)
    everyone = count_skipped_servers_as_down(states, ensemble)
    larger = restart_safety.find_undeclared_server_refusal(
        everyone, ", ".join(sorted(states)), "changed"
    )
    # A skipped server may be the leader, if only its SSH server is down.
    if (
        larger
        and skipped
        and larger.reason is restart_safety.EnsembleRefusalReason.LEADER_ELSEWHERE
    ):
        larger = None
    if larger and not problems:
        problems = [str(larger)]
    # A server that is not serving may be started first; the health check before each restart then
    # applies.
    elif not problems and all(item.role in restart_safety.SERVING for item in states.values()):
        outdated = [
            name
            for name in observed
            if is_host_in_limit(name) and ZOOKEEPER.needs_restart(observed[name], ensemble[name])
        ]
        if any(restart_safety.find_quorum_risk_of_stopping(everyone, name) for name in outdated):
            problems = poll_until_no_problem(
                lambda: find_zookeeper_stop_blockers(outdated, ensemble)
            )
    if problems:
        raise OperationError("\n    ".join([*problems, "Nothing was changed."]))
