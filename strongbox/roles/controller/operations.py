"""What is the controllers' own in how they start, restart and take over certificates."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.roles.common.frames import MIN_ISR, SeenQuorum
from strongbox.roles.common.jvm import listens_command
from strongbox.roles.common.kafka_node import Quorum
from strongbox.roles.common.lifecycle import Lifecycle, patiently
from strongbox.roles.common.operations import Commands, changing
from strongbox.roles.common.plan import Refusal
from strongbox.roles.controller import plan
from strongbox.roles.controller.facts import SeenController, controller_question, quorum_question
from strongbox.roles.controller.files import ControllerHost, started_with, wanted

Controllers = Mapping[str, ControllerHost]


def ready_command(node: ControllerHost) -> str:
    """Shell command, for root, that succeeds once the controller has a vote and all metadata."""
    return f"{listens_command(node.settings.port)} && {node.quorum.ask_command('in')} 2>/dev/null"


def known(seen: Iterable[SeenController]) -> SeenQuorum | None:
    """What the active controller knows, None when there is none that can be asked."""
    return next((item.quorum for item in seen if item.quorum), None)


def active(controllers: Controllers) -> str | None:
    """The host of the active controller, None when that is not known."""
    found = known(CONTROLLER.observe(name, controllers) for name in controllers)
    names = {node.settings.id: name for name, node in controllers.items()}
    return names.get(found.leader) if found else None


def told(name: str, quorum: Quorum) -> SeenQuorum | None:
    """What the active controller says now to that host, None when there is none to be asked."""
    return quorum_question(quorum).of(inventory.get_host(name))


def deviations(name: str, unit: str, quorum: Quorum) -> list[str]:
    """What a verification finds of a broker or controller that has lost the controllers.

    :param name: of its host.
    :raises OperationError: when none of the controllers could be asked.
    """

    unknown = "no active controller was found"

    def problem() -> str:
        known = told(name, quorum)
        if known is None:
            return unknown
        follows = known.follows(quorum.node, bool(quorum.own))
        return (
            ""
            if follows
            else f"the node lags behind the metadata log: run sudo systemctl restart {unit}"
        )

    # A busy node may lag for a moment, as may all after an election.
    why = patiently(problem, condition=f"{unit} to catch up with the metadata log")
    if why == unknown:
        raise OperationError(why)
    return [why] if why else []


def _refused(name: str, controllers: Controllers, restarts: bool = True) -> Refusal | None:
    node = controllers[name]
    if restarts and len(node.declared) == 1:
        return None
    # One that was away may have no certificate that the others accept, so another host asks.
    asking = (name, *sorted(controllers.keys() - {name}))
    now = next(filter(None, (told(item, controllers[item].quorum) for item in asking)), None)
    others = now.voters if now and node.quorum.with_others else ()
    declared = {*node.declared, *(item.id for item in others)}
    refusal = plan.gate(now, name, node.settings.id, declared, node.quorum.votes)
    ids = [item.settings.id for item in controllers.values()]
    return refusal or (plan.behind(now, name, ids) if now and restarts else None)


def _prepare(controllers: Controllers, after_others: bool) -> Commands:
    """Only the first controller of a new cluster has a vote from the start: another one like it
    would be another cluster."""
    # Beside others its vote is taken and given back to it, which these must be able to do.
    if after_others and (refusal := patiently(lambda: _refused(host.name, controllers, False))):
        raise OperationError(str(refusal))
    seen = {name: CONTROLLER.observe(name, controllers, now=True) for name in controllers}
    node = controllers[host.name]
    is_new = not node.quorum.with_others and not any(item.has_data for item in seen.values())
    if is_new and (len(controllers) < len(node.declared) or host.name != min(controllers)):
        raise OperationError(
            f"{host.name}: not started, as the first controller, which bootstraps the cluster, has "
            "no data yet: run again with all controllers, without --limit and --exclude"
        )
    yield StringCommand(node.quorum.format_command(node, node.properties, is_new, node.ensemble))


def is_there(seen: SeenController) -> bool:
    """Whether a controller runs, will run, or has data that it could go on with."""
    return seen.running or seen.enabled or seen.has_data


@operation()
def not_configured(node: ControllerHost) -> Commands:
    """Takes its configuration away; what runs goes on."""
    if CONTROLLER.settled(node, lambda seen: seen.port is not None).port is None:
        host.noop("it has no configuration")
        return
    changing("remove the controller's configuration")
    yield StringCommand(f"rm -f {node.properties}")


@operation()
def stopped_and_empty(node: ControllerHost) -> Commands:
    """Stops it for good and empties its data folder."""
    seen = CONTROLLER.settled(node, is_there)
    if not is_there(seen):
        host.noop("the controller is stopped and has no data")
        return
    changing("stop the controller and empty its data folder")
    if seen.running or seen.enabled:  # a machine that was installed anew has data, and no unit
        yield StringCommand(f"systemctl disable --quiet --now {node.layout.service}")
    yield StringCommand(f"find {node.layout.data} -mindepth 1 -delete")


@operation()
def voters_may_change(quorum: Quorum) -> Commands:
    """Lets other controllers vote, where the cluster was made for those that it has."""
    if any(item.directory.strip("0") for item in votes(host.name, quorum).voters):
        host.noop("the quorum is already dynamic")
        return
    changing("upgrade kraft.version, so that voters can be added")
    yield StringCommand(quorum.ask_command("open"))


@operation()
def votes_taken(
    quorum: Quorum, ours: Collection[int], old: Collection[int], of_ours: bool
) -> Commands:
    """
    Takes the votes of old controllers, or of ours.

    + old: numbers of these, as far as they are known
    + of_ours: which of both
    """
    known = votes(host.name, quorum)
    voters = {item.id for item in known.voters}
    gone = sorted(voters & {*ours} if of_ours else voters - {*ours})
    if behind := [] if of_ours else [id_ for id_ in sorted(ours) if not known.follows(id_, True)]:
        raise OperationError(
            f"controllers {', '.join(map(str, behind))} are not voters yet, or lag behind the "
            "metadata log: run deploys/site.py first. Nothing was changed"
        )
    if old and (strange := {*gone} - {*ours, *old}):
        raise OperationError(
            f"controllers {', '.join(map(str, sorted(strange)))} are voters, but are neither in "
            "kafka_joins nor in the inventory: add old controllers to `controllers` in kafka_joins "
            "(ID@HOST:PORT), and new ones to the inventory's group controllers. Nothing was changed"
        )
    if not gone:
        host.noop("there are no voters to remove")
        return
    changing(f"remove {', '.join(map(str, gone))} from the voters")
    if not of_ours:
        yield StringCommand(quorum.ask_command(f"upgraded {json.dumps(gone)}"))
    yield StringCommand(quorum.ask_command(json.dumps(gone)))


def votes(name: str, quorum: Quorum) -> SeenQuorum:
    """:raises OperationError: when no controller tells who has one."""
    if found := told(name, quorum):
        return found
    raise OperationError(
        f"{name}: no controller ({', '.join(quorum.servers)}) reports the quorum's voters: check "
        "that the controllers are running and that this host can reach them, then run again"
    )


@operation()
def set_min_isr(controllers: Controllers) -> Commands:
    """
    Gives all brokers the declared `min.insync.replicas`: controllers keep the one that the cluster
    was made with, whatever stands in any file.
    """
    node = controllers[host.name]
    wanted = int(node.of_cluster[MIN_ISR])

    def differs(seen: SeenController) -> bool:
        return bool(seen.quorum and seen.quorum.min_isr not in (None, wanted))

    seen = CONTROLLER.settled(node, differs)
    if not differs(seen):
        host.noop(f"{MIN_ISR} is as declared")
        return
    changing(f"set {MIN_ISR} of all brokers to {wanted}")
    yield StringCommand(node.quorum.ask_command(str(wanted)))


@operation()
def completed(controllers: Controllers) -> Commands:
    """
    Has controllers forgotten that have left, and says how an upgrade of Kafka ends. That has no way
    back, so the operator decides when.
    """
    node = controllers[host.name]

    def gone(seen: SeenController) -> list[int]:
        return plan.left(seen.quorum, node.declared, node.settings.old)

    seen = CONTROLLER.settled(node, lambda seen: bool(gone(seen)))
    if left := gone(seen):
        changing(f"unregister controller {', '.join(map(str, left))}")
        yield StringCommand(node.quorum.ask_command(f"forget {json.dumps(left)}"))
    if state.is_executing and seen.quorum and (command := plan.upgrade(seen.quorum)):
        host.log(
            "metadata.version is not finalised, so the cluster still works as with an older Kafka. "
            f"When you no longer need a rollback, finalise the upgrade on a broker: {command}. "
            "This cannot be undone. If Kafka refuses because of a removed controller, see "
            "`strongbox help adopt`",
            logger.warning,
        )
    if not left:
        host.noop("there is no controller to unregister")


CONTROLLER: Lifecycle[ControllerHost, SeenController] = Lifecycle(
    "Kafka controller",
    wanted=wanted,
    started_with=started_with,
    question=controller_question,
    ready=ready_command,
    refuses=_refused,
    leader=active,
    prepare=_prepare,
)
