"""Runs the prechecks of all hosts before any change, and reports all failures in one error."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyinfra import host, inventory
from pyinfra.api.exceptions import OperationError
from pyinfra.context import ctx_host

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.skipped_hosts import format_skip_advice
from strongbox.roles.kafka.deploy import check_scram_passwords
from strongbox.roles.volumes.operations import (
    check_all_volumes_unlocked,
    had_locked_volume_at_planning,
    has_volume_with_data,
)
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.prechecks import hybrid_key_exchange_precheck
from strongbox.wiring.prechecks.local_inputs import find_damaged_archives
from strongbox.wiring.prechecks.metadata_version_precheck import (
    refuse_archives_below_metadata_version,
)

_UNCHANGED = "Nothing was changed."


def run_prechecks(cluster: Cluster) -> None:
    """Raise one OperationError that lists the failed prechecks of all hosts in the run.

    Call on every host while the run is planned.
    """
    _precheck_host_once(
        cluster, host.name
    )  # hosts do this in parallel; then one of them combines the results
    if failures := once_per_run("obstacles", lambda: _collect_all_failures(cluster)):
        raise OperationError("\n    ".join([*failures, _UNCHANGED]))


def _collect_all_failures(cluster: Cluster) -> list[str]:
    """Return the error lines of all hosts' prechecks and of the cluster-wide ones."""
    names = sorted(filter(is_host_in_limit, cluster.nodes))
    failures = [line for name in names for line in _precheck_host_once(cluster, name)]
    failures += find_damaged_archives(cluster)
    context = get_host_context(cluster, host.name)
    for check in (
        partial(check_scram_passwords, context.brokers),
        partial(hybrid_key_exchange_precheck.refuse_key_exchange_lockouts, context),
        partial(refuse_archives_below_metadata_version, context),
    ):
        failures += _capture_error_lines(check)
    return failures + _find_unusable_volumes(cluster)


def _find_unusable_volumes(cluster: Cluster) -> list[str]:
    """Return the error lines for locked and damaged volumes, with how to skip their hosts."""
    volumes = get_host_context(cluster, host.name).volumes_of_all_hosts
    lines = _capture_error_lines(partial(check_all_volumes_unlocked, volumes))
    # A disk that is refused on a new host is a mistake in the inventory, and no outage.
    if lines and any(has_volume_with_data(name, volumes) for name in volumes):
        names = [name for name in volumes if had_locked_volume_at_planning(name, volumes)]
        lines[-1] += format_skip_advice(cluster, get_run_options().deploys, names)
    return lines


def _precheck_host_once(cluster: Cluster, name: str) -> list[str]:
    return once_per_run(f"obstacles of {name}", lambda: _precheck_host(cluster, name))


def _precheck_host(cluster: Cluster, name: str) -> list[str]:
    """Run one host's prechecks and return their error lines."""
    with ctx_host.use(inventory.get_host(name)):
        return [
            line
            for check in get_host_context(cluster, name).prechecks
            for line in _capture_error_lines(check)
        ]


def _capture_error_lines(check: Callable[[], object]) -> list[str]:
    """Run a precheck and return the lines of its OperationError; empty if it passes."""
    try:
        check()
    except OperationError as error:
        return [line for line in str(error).split("\n    ") if line != _UNCHANGED]
    return []
