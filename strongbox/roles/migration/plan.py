"""Determines the current and the next phase of a migration from ZooKeeper to KRaft. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from strongbox.engine import file_plan
from strongbox.services.host.zookeeper_migration_state import ZookeeperMigrationState


class MigrationPhase(file_plan.ProcedurePhase):
    """A phase of the migration from ZooKeeper to KRaft. All but the last can be rolled back."""

    ZOOKEEPER = (
        0,
        "ZooKeeper keeps the metadata, and the controllers stay stopped until you run `strongbox "
        "run migrate-to-kraft`",
    )
    CONTROLLERS = 1, "the controllers are running and wait for the brokers"
    HYBRID = 2, "a KRaft controller is active, and the brokers are still connected to ZooKeeper"
    KRAFT = 3, "the brokers run in KRaft mode, and the controllers still write to ZooKeeper"
    FINAL = (
        4,
        "no node uses ZooKeeper: remove the group zookeepers (or kafka_joins) from the inventory",
    )


#: The properties that show which phase a host is configured for.
PROPERTIES = ("process.roles", "broker.id", "zookeeper.metadata.migration.enable")


def node_migration_phase(properties: Mapping[str, str]) -> MigrationPhase:
    """Return the migration phase that a broker's or controller's properties are written for."""
    hybrid = PROPERTIES[2] in properties
    match properties.get("process.roles"):
        case "controller":
            return MigrationPhase.CONTROLLERS if hybrid else MigrationPhase.FINAL
        case "broker":
            return MigrationPhase.KRAFT
    return MigrationPhase.HYBRID if hybrid else MigrationPhase.ZOOKEEPER


def cluster_migration_phase(
    controllers: Collection[MigrationPhase], brokers: Collection[MigrationPhase]
) -> MigrationPhase:
    """Return the cluster's phase in the ZooKeeper-to-KRaft migration: the most advanced one that
    any node is configured for, as nodes differ after an interrupted run.

    A rollback to ZooKeeper begins by removing the controllers' configurations: once all are gone,
    it can only be finished, so the phase is ``ZOOKEEPER``. Brokers that already run in KRaft mode
    cannot roll back that way; with no controller configured, their phase is ``FINAL``.
    """
    furthest = max(brokers, default=MigrationPhase.ZOOKEEPER)
    if controllers:
        return max(furthest, *controllers)
    return MigrationPhase.ZOOKEEPER if furthest <= MigrationPhase.HYBRID else MigrationPhase.FINAL


def needs_zookeeper(found: Collection[MigrationPhase], is_lost: bool = False) -> bool:
    """Return whether a cluster with KRaft controllers is still migrating, and so must keep
    ZooKeeper.

    Without ZooKeeper, the controllers would end the migration at their next restart, even with
    incomplete metadata.

    :param is_lost: the operator wants to end it that way, which is safe once all brokers run in
        KRaft mode.
    """
    needing = {
        MigrationPhase.ZOOKEEPER if is_lost else MigrationPhase.CONTROLLERS,
        MigrationPhase.HYBRID,
    }
    return bool(needing & {*found})


@dataclass(frozen=True)
class MigrationStatus:
    """The observed progress of a cluster's migration to KRaft.

    :param name: the cluster's name.
    :param unsettled: the hosts that are not yet ready with the current phase's configuration.
    :param brokers: the IDs of the declared brokers.
    :param serves: every partition can be read and written.
    """

    name: str
    phase: MigrationPhase
    known: ZookeeperMigrationState
    unsettled: Sequence[str]
    brokers: Collection[int]
    serves: bool = True


def explain_incomplete_phase(of: MigrationStatus) -> str:
    """Return why the migration's current phase is not complete; empty if it is."""
    zookeeper = of.known
    if of.unsettled:
        return f"{', '.join(of.unsettled)}: not ready with the configuration of this phase"
    if of.phase is MigrationPhase.ZOOKEEPER and zookeeper.left:
        return "ZooKeeper still has the KRaft migration state"
    if of.phase is MigrationPhase.HYBRID and not (zookeeper.copied and zookeeper.decides):
        return "the controllers have not copied ZooKeeper's metadata yet: see their server.log"
    if of.phase is MigrationPhase.KRAFT and zookeeper.brokers:
        return f"brokers {', '.join(map(str, zookeeper.brokers))} are still connected to ZooKeeper"
    return ""


def describe_configured_phase(phase: MigrationPhase, brokers: Collection[MigrationPhase]) -> str:
    """Describe the phase of the ZooKeeper-to-KRaft migration that the hosts are configured for,
    which may not be complete yet.
    """
    if phase is not MigrationPhase.ZOOKEEPER:
        return f"the hosts are configured for run {phase.value} of 4 of the migration to KRaft"
    if any(brokers):
        return "the rollback to ZooKeeper was begun and is not complete"
    return phase.meaning


def format_migration_status(of: MigrationStatus) -> str:
    """Return a line that says whether the configured migration phase is complete."""
    problem = explain_incomplete_phase(of)
    if of.phase is MigrationPhase.ZOOKEEPER:
        return f"not ready for run 1: {problem}" if problem else "ready for run 1"
    if problem:
        return f"run {of.phase.value} was begun and is not complete: {problem}"
    return f"run {of.phase.value} is complete: {of.phase.meaning}"


def next_migration_phase(of: MigrationStatus, back: bool, finalise: str) -> MigrationPhase | str:
    """Return the migration phase that this run should reach, or the reason why it cannot proceed.

    A phase that a killed run began is finished first.
    """
    phase, zookeeper = of.phase, of.known
    if back:
        return _choose_rollback_target_phase(of)
    if of.unsettled or (phase is MigrationPhase.ZOOKEEPER and zookeeper.left):
        return phase
    if problem := explain_incomplete_phase(of):
        return problem
    if phase is MigrationPhase.FINAL:
        return phase
    if not of.serves:
        return (
            "partitions are offline or below min.insync.replicas: wait, or restore the replicas "
            "of those that `sudo kafka-cli topics --describe --under-min-isr-partitions` lists on "
            "a broker. If a topic has too few `replicas` in access_topics, declare more and run "
            "`strongbox run move-partitions`"
        )
    if zookeeper.passwords and phase < MigrationPhase.HYBRID:
        return (
            f"the dynamic configuration of brokers {', '.join(zookeeper.passwords)} contains a "
            "password, which the controllers would store in clear text: remove it with sudo "
            "kafka-cli configs --alter --entity-type brokers --entity-name BROKER --delete-config "
            "SETTING (for <default>, use --entity-default in place of --entity-name)"
        )
    if others := sorted({*zookeeper.brokers} - {*of.brokers}):
        return (
            f"brokers {', '.join(map(str, others))} are connected to ZooKeeper but are not in the "
            "inventory, and the controllers would wait for them: add them to the inventory, or "
            "stop them"
        )
    if phase is MigrationPhase.KRAFT and finalise != of.name:
        return (
            "the last step cannot be undone: when applications have run well for long enough, add "
            f"--data migrate_finalise={of.name}"
        )
    return MigrationPhase(phase + 1)


def _choose_rollback_target_phase(of: MigrationStatus) -> MigrationPhase | str:
    """Return the earlier phase of the ZooKeeper-to-KRaft migration to roll back to, or why a
    rollback is impossible.
    """
    if of.phase is MigrationPhase.FINAL:
        return (
            "rollback is no longer possible: the migration is finalised, and ZooKeeper's metadata "
            "is outdated"
        )
    if of.phase is MigrationPhase.KRAFT:
        return MigrationPhase.HYBRID
    # After a killed run, brokers that are not connected to ZooKeeper yet would be cut off.
    disconnected = set(of.brokers) - set(of.known.brokers)
    return (
        MigrationPhase.HYBRID
        if of.phase is MigrationPhase.HYBRID and disconnected
        else MigrationPhase.ZOOKEEPER
    )
