"""The controller-specific steps of starts and restarts, and operations on the KRaft quorum."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change, should_print_changes
from strongbox.engine.commands import Commands
from strongbox.engine.file_plan import ManagedFile, NodeRefusal
from strongbox.engine.host_calls import CallCommand, HostCall, host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.operator_io.change import Change
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.protocol.kafka_api import MIN_ISR, ObservedQuorum
from strongbox.roles.controller import restart_safety
from strongbox.roles.controller.facts import make_controller_probe, make_quorum_probe
from strongbox.roles.controller.files import (
    ControllerHost,
    expected_start_digests,
    render_controller_files,
)
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.services.broker_controller_common import ADMIN_LIMIT_S, QuorumAccess
from strongbox.services.dynamic_settings import describe_controller_setting, describe_unread
from strongbox.services.dynamic_settings_report import report_dynamic_settings
from strongbox.services.host.quorum_admin import (
    apply_cluster_min_isr,
    make_quorum_dynamic,
    remove_from_voters,
    require_kafka_4_4_controllers,
    unregister_departed,
    wait_until_voter,
)
from strongbox.services.lifecycle import (
    ServiceLifecycle,
    poll_until_no_problem,
)
from strongbox.services.restart_order import ONE_AT_A_TIME
from strongbox.services.systemd_commands import ReadinessCheck

Controllers = Mapping[str, ControllerHost]


def make_readiness_check(node: ControllerHost) -> ReadinessCheck:
    """Return the check that a controller is a caught-up voter."""
    return lambda wait: host_call(wait_until_voter, wait, node.settings.port, node.quorum.client)


def _change_quorum(call: HostCall[None], *shown: int) -> CallCommand:
    return CallCommand(call.within(ADMIN_LIMIT_S).labelled(*map(str, shown)))


def first_quorum_status(seen: Iterable[ObservedController]) -> ObservedQuorum | None:
    """Return the first quorum status among the observed controllers; None if none has one."""
    return next((item.quorum for item in seen if item.quorum), None)


def find_active_controller(controllers: Controllers) -> str | None:
    """Return the host of the active controller; None if it is unknown."""
    quorum = first_quorum_status(
        CONTROLLER.observe_host_state(name, controllers) for name in controllers
    )
    names = {node.settings.id: name for name, node in controllers.items()}
    return names.get(quorum.leader) if quorum else None


def fetch_quorum_status(name: str, quorum: QuorumAccess) -> ObservedQuorum | None:
    """Query the quorum's current status from the named host; None if no active controller
    answers.
    """
    return make_quorum_probe(quorum).run_on(inventory.get_host(name))


def check_metadata_lag(name: str, unit: str, quorum: QuorumAccess) -> list[str]:
    """Return a finding if a broker or controller lags behind the metadata log; else an empty list.

    :param name: the node's host.
    :raises OperationError: if no active controller was found.
    """

    unknown = "no active controller was found"

    def find_problem() -> str:
        status = fetch_quorum_status(name, quorum)
        if status is None:
            return unknown
        follows = status.is_node_caught_up(quorum.node, bool(quorum.own))
        return (
            ""
            if follows
            else f"the node lags behind the metadata log: restart {unit}, {ONE_AT_A_TIME}"
        )

    # A busy node may lag for a moment, as may all after an election.
    finding = poll_until_no_problem(
        find_problem, condition=f"{unit} to catch up with the metadata log"
    )
    if finding == unknown:
        raise OperationError(finding)
    return [finding] if finding else []


def _find_stop_refusal(
    name: str, controllers: Controllers, restarts: bool = True
) -> NodeRefusal | None:
    """Return why the quorum cannot do without this controller now; None if it can.

    :param restarts: True for a restart, which also needs all brokers to have caught up; False
        before the start of an empty controller.
    """
    node = controllers[name]
    if restarts and len(node.declared) == 1:
        return None
    # A host that was offline may have no certificate that the controllers accept, so the other
    # hosts are tried too.
    query_hosts = (name, *sorted(controllers.keys() - {name}))
    status = next(
        filter(None, (fetch_quorum_status(item, controllers[item].quorum) for item in query_hosts)),
        None,
    )
    others = status.voters if status and node.quorum.with_others else ()
    declared = {*node.declared, *(item.id for item in others)}
    refusal = restart_safety.find_quorum_loss_refusal(
        status, name, node.settings.id, declared, node.quorum.can_remove_controllers, node.skipped
    )
    ids = [*node.declared, *node.skipped]
    return refusal or (
        restart_safety.find_lagging_broker_refusal(status, name, ids)
        if status and restarts
        else None
    )


def _format_controller_storage(controllers: Controllers, after_others: bool) -> Commands:
    """Format the storage of a controller that has no data.

    Only the first controller of a new cluster is formatted as a voter: a second one would form
    another cluster.
    """
    # The other controllers must be able to remove this one from the voters and add it again.
    if after_others and (
        refusal := poll_until_no_problem(lambda: _find_stop_refusal(host.name, controllers, False))
    ):
        raise OperationError(str(replace(refusal, verb="started")))
    observed = {
        name: CONTROLLER.observe_host_state(name, controllers, now=True) for name in controllers
    }
    node = controllers[host.name]
    is_new = not node.quorum.with_others and not any(item.has_data for item in observed.values())
    if is_new and (len(controllers) < len(node.declared) or host.name != min(controllers)):
        raise OperationError(
            f"{host.name}: not started, as the first controller, which bootstraps the cluster, has "
            "no data yet: run again with all controllers, without --limit and --exclude"
        )
    yield CallCommand(node.quorum.format_storage_call(node, node.properties, is_new, node.ensemble))


def is_running_enabled_or_has_data(seen: ObservedController) -> bool:
    """Return whether a controller is running, is enabled or has data."""
    return seen.running or seen.enabled or seen.has_data


@operation()
def remove_controller_config(node: ControllerHost) -> Commands:
    """Delete the controller's configuration file, without stopping its process."""
    if (
        CONTROLLER.observe_fresh_if_change_due(
            node, lambda observed: observed.port is not None
        ).port
        is None
    ):
        host.noop("it has no configuration")
        return
    report_change("remove the controller's configuration")
    yield StringCommand(f"rm -f {node.properties}")


@operation()
def stop_and_wipe_controller(node: ControllerHost) -> Commands:
    """Stop and disable the controller, and empty its data directory."""
    observed = CONTROLLER.observe_fresh_if_change_due(node, is_running_enabled_or_has_data)
    if not is_running_enabled_or_has_data(observed):
        host.noop("the controller is stopped and has no data")
        return
    report_change(Change("stop the controller and empty its data folder", is_destructive=True))
    if observed.running or observed.enabled:  # a reinstalled host has data, but no unit
        yield StringCommand(f"systemctl disable --quiet --now {node.layout.service}")
    yield StringCommand(f"find {node.layout.data} -mindepth 1 -delete")


@operation()
def enable_dynamic_quorum(quorum: QuorumAccess) -> Commands:
    """Upgrade kraft.version of a static quorum, so that voters can be added."""
    if any(item.directory.strip("0") for item in require_quorum_status(host.name, quorum).voters):
        host.noop("the quorum is already dynamic")
        return
    report_change(
        Change(
            "upgrade kraft.version, so that voters can be added",
            is_destructive=True,
            is_cluster_wide=True,
        )
    )
    yield _change_quorum(host_call(make_quorum_dynamic, quorum.client))


@operation()
def remove_voters(
    quorum: QuorumAccess, new_ids: Collection[int], old: Collection[int], remove_new: bool
) -> Commands:
    """Remove the adopted cluster's old controllers from the KRaft voters, or else the new ones.

    + new_ids: the IDs of the new controllers
    + old: the IDs of the old controllers, as far as they are known
    + remove_new: remove the new controllers instead of the old ones
    """
    status = require_quorum_status(host.name, quorum)
    voters = {item.id for item in status.voters}
    to_remove = sorted(voters & {*new_ids} if remove_new else voters - {*new_ids})
    if (
        behind := []
        if remove_new
        else [id_ for id_ in sorted(new_ids) if not status.is_node_caught_up(id_, True)]
    ):
        raise OperationError(
            f"controllers {', '.join(map(str, behind))} are not voters yet, or lag behind the "
            "metadata log: run `strongbox run site` first. Nothing was changed"
        )
    if old and (undeclared := {*to_remove} - {*new_ids, *old}):
        raise OperationError(
            f"controllers {', '.join(map(str, sorted(undeclared)))} are voters, but are neither in "
            "kafka_joins nor in the inventory: add old controllers to `controllers` in kafka_joins "
            "(ID@HOST:PORT), and new ones to the inventory's group controllers. Nothing was changed"
        )
    if not to_remove:
        host.noop("there are no voters to remove")
        return
    report_change(
        Change(
            f"remove {', '.join(map(str, to_remove))} from the voters",
            is_destructive=True,
            is_cluster_wide=True,
            approved_by=() if remove_new else ("adopt_finalise",),
        )
    )
    if not remove_new:
        yield _change_quorum(
            host_call(require_kafka_4_4_controllers, quorum.client, to_remove), *to_remove
        )
    yield _change_quorum(host_call(remove_from_voters, quorum.client, to_remove), *to_remove)


def require_quorum_status(name: str, quorum: QuorumAccess) -> ObservedQuorum:
    """Query the quorum's status from the named host; raise OperationError if none is reported."""
    if status := fetch_quorum_status(name, quorum):
        return status
    raise OperationError(
        f"{name}: no controller ({', '.join(quorum.servers)}) reports the quorum's voters: check "
        "that the controllers are running and that this host can reach them, then run again"
    )


@operation()
def set_min_isr(controllers: Controllers) -> Commands:
    """Set the declared `min.insync.replicas` as the default for all brokers.

    The controllers keep the value with which the cluster was created, whatever the configuration
    files say.
    """
    node = controllers[host.name]
    desired = int(node.of_cluster[MIN_ISR])

    def differs(observed: ObservedController) -> bool:
        return bool(observed.quorum and observed.quorum.min_isr not in (None, desired))

    observed = CONTROLLER.observe_fresh_if_change_due(node, differs)
    if not differs(observed):
        host.noop(f"{MIN_ISR} is as declared")
        return
    is_raised = bool(observed.quorum and (observed.quorum.min_isr or 0) < desired)
    if is_raised and node.skipped.keys() - node.declared:
        if should_print_changes():
            warning = f"{MIN_ISR} is not raised to {desired} while a broker is skipped"
            host.log(f"{warning}, as that could block writes", logger.warning)
        return
    report_change(f"set {MIN_ISR} of all brokers to {desired}")
    yield _change_quorum(host_call(apply_cluster_min_isr, node.quorum.client, desired), desired)


@operation()
def report_controller_dynamic_settings(node: ControllerHost) -> Commands:
    """Report the properties that were set at run time for this controller's ID.

    The brokers report the cluster-wide defaults.
    """

    def describe() -> list[str]:
        observed = CONTROLLER.observe_host_state(host.name, {host.name: node})
        if observed.dynamic_problem:
            return [describe_unread(host.name, observed.dynamic_problem)]
        if not observed.dynamic:
            return []
        (file,) = (
            managed for managed in render_controller_files(node) if managed.path == node.properties
        )
        assert isinstance(file, ManagedFile)
        declared = parse_java_properties(file.content.decode())
        lines = (
            describe_controller_setting(
                name, value, node.settings.id, node.quorum.client.own, declared
            )
            for name, value, _ in sorted(observed.dynamic, key=lambda item: item.name)
        )
        return [*filter(None, lines)]

    yield from report_dynamic_settings(describe)


@operation()
def unregister_old_controllers(controllers: Controllers) -> Commands:
    """Unregister controllers that have left, and warn if metadata.version is not finalised.

    Finalising an upgrade cannot be undone, so it is left to the operator.
    """
    node = controllers[host.name]

    def find_departed(observed: ObservedController) -> list[int]:
        return restart_safety.find_departed_controllers(
            observed.quorum, node.declared, node.settings.old_controller_ids
        )

    observed = CONTROLLER.observe_fresh_if_change_due(
        node, lambda observed: bool(find_departed(observed))
    )
    if departed := find_departed(observed):
        report_change(f"unregister controller {', '.join(map(str, departed))}")
        yield _change_quorum(
            host_call(unregister_departed, node.quorum.client, departed), *departed
        )
    # A skipped host may still have the older release.
    if (
        state.is_executing
        and observed.quorum
        and not node.skipped
        and (command := restart_safety.finalise_upgrade_command(observed.quorum))
    ):
        add_next_step(
            "metadata.version is not finalised, so the cluster still works as with an older Kafka. "
            f"When you no longer need a rollback, finalise the upgrade on a broker: {command}. "
            "This cannot be undone. If Kafka refuses because of a removed controller, see "
            "`strongbox help adopt`"
        )
    if not departed:
        host.noop("there is no controller to unregister")


CONTROLLER: ServiceLifecycle[ControllerHost, ObservedController] = ServiceLifecycle(
    "Kafka controller",
    render_files=render_controller_files,
    expected_start_digests=expected_start_digests,
    make_probe=make_controller_probe,
    ready=make_readiness_check,
    explain_unsafe_stop=_find_stop_refusal,
    leader=find_active_controller,
    prepare=_format_controller_storage,
    has_declared_port=lambda observed, node: observed.port in (None, node.settings.port),
)
