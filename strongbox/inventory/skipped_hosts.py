"""The rules for which deploys can do without a host. Pure."""

from __future__ import annotations

from collections.abc import Collection

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.file_plan import majority_size
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.deploy_target import list_target_hosts
from strongbox.operator_io.suggested_commands import (
    format_option,
    format_run_command,
)


def find_reasons_not_to_skip(
    cluster: Cluster, deploys: Collection[DeployNeeds], names: Collection[str]
) -> list[str]:
    """Return why the deploys cannot do without the named hosts; empty if they can.

    Rules that depend on the hosts' state are checked later, while the run is planned.
    """
    reasons = [
        f"`{it.command}` needs all hosts, as {it.all_hosts}" for it in deploys if it.all_hosts
    ]
    if not cluster.nodes.keys() - names:
        return [*reasons, "no host would be left"]
    has_phases = cluster.is_migrating_to_kraft or cluster.joins
    if has_phases and any(it.configures_services for it in deploys):
        reasons.append(
            "`strongbox run site` needs all hosts during a migration or takeover, as it reads the "
            "phase from them"
        )
    if any(it.kafka for it in deploys):
        reasons += _find_missing_services(cluster, names)
    if any(it.worker for it in deploys) and {*names} >= cluster.connect_workers.keys() > set():
        reasons.append("no Connect worker would be left")
    return reasons + [
        f"{name} is the host that `{it.command}` is to work on"
        for it in deploys
        for name in list_target_hosts(cluster, it)
        if name in names
    ]


def format_skip_advice(
    cluster: Cluster, deploys: Collection[DeployNeeds], names: Collection[str]
) -> str:
    """Return the end of a refusal: how to skip the named hosts too, or why that is not possible.

    If the operator has skipped no host, only a deploy's need of all hosts is worth saying.
    """
    skipped = sorted({*names, *cluster.excluded_down_hosts})
    if reasons := find_reasons_not_to_skip(cluster, deploys, skipped):
        if cluster.excluded_down_hosts:
            return f". Hosts cannot be skipped here: {reasons[0]}"
        return f". {reasons[0]}" if any(it.all_hosts for it in deploys) else ""
    return f". To skip hosts that stay down: {format_option('skip_hosts', ','.join(skipped))}"


def format_catch_up_step(
    cluster: Cluster, deploys: Collection[DeployNeeds], is_essential: bool = False
) -> str:
    """Return the commands that bring the hosts that these deploys skipped up to date."""
    repeated = [
        it.name
        for it in deploys
        if it.repeat_after_skip or (is_essential and it.name == "rotate_certs")
    ]
    return format_return_step(cluster.excluded_down_hosts, *repeated)


def format_return_step(names: Collection[str], *repeated: str) -> str:
    """Return what to run when hosts are back: unlock, which names any further step.

    :param repeated: the deploys whose absence unlock cannot see.
    """
    skipped, needed = sorted(names), ("unlock", *repeated)
    commands = " && ".join(map(format_run_command, needed))
    return f"when {', '.join(skipped)} {'is' if len(skipped) == 1 else 'are'} back: {commands}"


def _find_missing_services(cluster: Cluster, names: Collection[str]) -> list[str]:
    reasons = []
    if cluster.brokers and not cluster.brokers.keys() - names:
        reasons.append("no broker would be left")
    # Which quorum is in use during a migration or takeover, only the hosts know.
    voters = cluster.zookeepers or cluster.controllers
    is_known = voters and not (cluster.is_migrating_to_kraft or cluster.joins)
    if is_known and len(voters.keys() - names) < majority_size(len(voters)):
        reasons.append(f"Kafka accepts no change without a majority of {', '.join(voters)}")
    return reasons
