"""Decides whether a KRaft controller may start or restart, and which ones start last. Pure."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Collection, Mapping
from enum import Enum

from strongbox.engine.file_plan import NodeRefusal, majority_size
from strongbox.protocol.kafka_api import UNREGISTER_MIN_LEVEL, ObservedQuorum
from strongbox.services.host.service_state import ServiceState
from strongbox.services.release_lines import list_lines


class QuorumRefusalReason(Enum):
    """Why a controller may not be restarted or started now."""

    NO_LEADER = "no active controller was found"
    TOO_FEW_IN_STEP = "without it, too few caught-up voters would be left for a majority"
    STRANGER = "a KRaft voter is not in the inventory"
    BROKERS_BEHIND = (
        "some brokers lag behind the metadata log, and may have lost contact with the controllers"
    )
    DATA_MISSING = "a majority of the controllers has lost its data"
    LEFT_OUT = "no controller in this run has any data, but those that are left out may"
    ALL_EMPTY = "no controller has any data, but the brokers do"


def has_running_majority(quorum: ObservedQuorum, stopped: Collection[int]) -> bool:
    """Return whether a majority of the voters is left without the controller IDs in *stopped*.

    An active controller that has lost its majority still reports itself as the leader, for 1.5
    times ``controller.quorum.fetch.timeout.ms``.
    """
    running = [item for item in quorum.voters if item.id not in stopped]
    return len(running) >= majority_size(len(quorum.voters))


def select_controllers_to_start_last(
    states: Mapping[str, ServiceState],
    has_leader: bool,
    brokers_have_data: bool = False,
    size: int | None = None,
) -> list[str] | NodeRefusal:
    """Return the controllers that start only once the others serve, or a refusal to start.

    These are the controllers without data, except for the one that bootstraps a new cluster. Kafka
    makes an empty controller a voter only when a majority admits it, so empty ones never outvote
    the others. But if a majority has lost its data, a start would wait forever, so it is refused.

    :param has_leader: the quorum has an active controller, and a majority of its voters runs.
    :param brokers_have_data: whether any broker has partitions, which a new cluster would not know.
    :param size: the total number of controllers, if some are outside this run and so not in
        *states*.
    """
    with_data = sorted(name for name, item in states.items() if item.has_data or item.running)
    empty = sorted(states.keys() - with_data)
    if has_leader or not empty:
        return empty
    refused = ", ".join(empty)
    if not with_data and brokers_have_data:
        return NodeRefusal(
            refused,
            QuorumRefusalReason.ALL_EMPTY,
            "a new cluster would know none of their topics, and the brokers would delete them. If "
            "the brokers use ZooKeeper, put the group zookeepers back into the inventory "
            "(strongbox help kraft-migration). If not, restore the controllers' data folders from "
            "a backup or mount their volumes. To start from scratch, empty the brokers' data "
            "folders too",
            "started",
        )
    if not with_data and size is not None and size > len(states):
        return NodeRefusal(
            refused, QuorumRefusalReason.LEFT_OUT, "run again with all controllers", "started"
        )
    # An enabled unit shows that the controller once had data. A rebuilt host has no unit, but data
    # on brokers shows it too: brokers start only after all controllers are voters.
    lost = [name for name in empty if states[name].enabled or brokers_have_data]
    if with_data and lost and len(with_data) < majority_size(len(with_data) + len(lost)):
        return NodeRefusal(
            ", ".join(lost),
            QuorumRefusalReason.DATA_MISSING,
            f"only {', '.join(with_data)} still has data, which is not a quorum; restore the data "
            "folders from a backup or mount their volumes. If these controllers are new and never "
            f"had data, first start {', '.join(with_data)}: sudo systemctl start kafka-controller",
            "started",
        )
    return empty if with_data else empty[1:]


def find_quorum_loss_refusal(
    known: ObservedQuorum | None,
    target: str,
    node: int,
    declared: Collection[int],
    forgets: bool = True,
    skipped: Collection[int] = (),
) -> NodeRefusal | None:
    """Return why stopping the controller on host *target* would endanger the KRaft quorum; None if
    it is safe.

    :param known: the quorum's status; None if there is no active controller.
    :param node: the controller ID of *target*.
    :param declared: the IDs of all controllers in the inventory.
    :param forgets: the Kafka release can unregister a controller, as 4.4 can. Affects only the
        advice in the message.
    :param skipped: the IDs of nodes that count as down, even if they have caught up.
    """
    if known is None:
        return NodeRefusal(
            target,
            QuorumRefusalReason.NO_LEADER,
            "check that a majority of the controllers is running, and that they can reach each "
            "other",
        )
    voters = known.voters
    if remedy := advise_on_undeclared_voters(known, declared, forgets):
        return NodeRefusal(target, QuorumRefusalReason.STRANGER, remedy)
    # A controller with a new disk is listed twice until its old entry is removed from the voters.
    if node not in {item.id for item in voters} or len(voters) == 1:
        return None
    left = [item for item in voters if item.id not in {node, *skipped} and known.is_caught_up(item)]
    if len(left) < majority_size(len(voters)):
        return NodeRefusal(
            target,
            QuorumRefusalReason.TOO_FEW_IN_STEP,
            f"{len(left)} would be left, {majority_size(len(voters))} of {len(voters)} are needed; "
            f"run again when the others have caught up{' and none is skipped' if skipped else ''}",
        )
    return None


def advise_on_undeclared_voters(
    known: ObservedQuorum, declared: Collection[int], forgets: bool = True
) -> str:
    """Return instructions for restoring or removing undeclared voters, one at a time; empty if
    none.

    :param forgets: the release can unregister a controller, as 4.4 can. Before that, a removed
        controller counts forever as one without newer features, which blocks the upgrade.
    """
    undeclared = [item for item in known.voters if item.id not in declared]
    if not undeclared:
        return ""
    names = ", ".join(str(item.id) for item in undeclared)
    if not forgets:
        return (
            f"put {names} back into the inventory, on new hosts if the old ones are lost: Kafka "
            "before 4.4 cannot unregister a controller, and a removed one would block the upgrade. "
            "Remove them after that upgrade is finalised (strongbox help kraft-migration)"
        )
    # A controller must be down when it is removed from the voters, or it would rejoin.
    if len({item.id for item in known.voters} & {*declared}) < majority_size(len(known.voters)):
        return (
            f"put {names} back into the inventory, as the remaining voters are not a majority: "
            "only a minority can be removed at a time, so three controllers is the fewest that a "
            "quorum can shrink to"
        )
    # The directory ID in Kafka's notation.
    directory = urlsafe_b64encode(bytes.fromhex(undeclared[0].directory)).decode().rstrip("=")
    return (
        f"put {names} back into the inventory or, to remove it, stop controller {undeclared[0].id} "
        "permanently (sudo systemctl disable --now kafka-controller) and run this on a broker, "
        "repeating it if there is no new leader yet (NotLeaderOrFollowerException): sudo kafka-cli "
        f"metadata-quorum remove-controller --controller-id {undeclared[0].id} "
        f"--controller-directory-id {directory}"
    )


def find_departed_controllers(
    known: ObservedQuorum | None, declared: Collection[int], old: Collection[int] = ()
) -> list[int]:
    """Return the IDs of controllers that have left the cluster and can be unregistered.

    :param old: the controllers of an adopted cluster. Kafka lists only those whose listener has the
        same name as that of the new controllers.
    """
    if known is None or known.level < UNREGISTER_MIN_LEVEL:
        return []
    return sorted({*known.gone, *old} - {*declared})


def finalise_upgrade_command(known: ObservedQuorum) -> str:
    """Return the command that finalises metadata.version at the line that the controllers run.

    It is empty if no supported line that they can read has a higher level.
    """
    readable = (candidate for candidate in list_lines() if candidate.metadata_level <= known.newest)
    line = max(readable, key=lambda candidate: candidate.metadata_level, default=None)
    if not line or not 0 < known.level < line.metadata_level:
        return ""
    return f"sudo kafka-cli features upgrade --release-version {line.name}"


def find_lagging_broker_refusal(
    known: ObservedQuorum, target: str, controllers: Collection[int]
) -> NodeRefusal | None:
    """Refuse a controller's restart if a broker lags behind the metadata log; else return None.

    Such a broker may have lost contact with the controllers, and each restart could cut off more.

    :param controllers: the IDs that are not counted: of controllers, which may still be observers,
        and of brokers that are known to be down.
    """
    caught_up = {item.id for item in known.observers if known.is_caught_up(item)}
    stale = sorted({item.id for item in known.observers} - caught_up - set(controllers))
    if not stale:
        return None
    return NodeRefusal(
        target,
        QuorumRefusalReason.BROKERS_BEHIND,
        f"restart broker {', '.join(map(str, stale))}, one at a time: sudo systemctl restart kafka",
    )
