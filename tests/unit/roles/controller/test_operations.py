"""Controller operations, run with pyinfra's state against recorded hosts."""

import re
from dataclasses import replace
from importlib import import_module
from unittest.mock import MagicMock

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.engine.fact_cache import clear_fact_cache
from strongbox.engine.run_state import get_run_state
from strongbox.protocol.kafka_api import ObservedQuorum, QuorumReplica
from strongbox.roles.controller import deploy, operations
from strongbox.roles.controller.files import expected_start_digests
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.roles.controller.operations import CONTROLLER
from strongbox.services import lifecycle
from strongbox.services.lifecycle import (
    ServiceLifecycle,
    ensure_service_started,
    restart_if_outdated,
)
from tests.support.hosts.call_replies import answer
from tests.support.roles.controller.files import COMMON, host
from tests.support.roles.kafka.operations import NAMES, Run

STORES = "f" * 64
CONTROLLERS = {
    name: replace(
        host(controller_id=1000 + number),
        common=COMMON.model_copy(update={"hostname": f"c{number}.example.test"}),
    )
    for number, name in enumerate(NAMES, 1)
}
WELL = ObservedQuorum(1003, [QuorumReplica(node, "a", 1000) for node in (1001, 1002, 1003)], [])


def observed_controller(name, quorum=WELL, running=True, data=True, is_queryable=True, **other):
    """Return a host's observed state.

    :param other: overrides of the digests that its controller was started with.
    """
    return ObservedController(
        running=running, enabled=data, stores=STORES, has_data=data, is_queryable=is_queryable,
        started_with={**expected_start_digests(CONTROLLERS[name]), "stores": STORES, **other},
        quorum=quorum if running else None,
    )  # fmt: skip


def of(seen):
    """Return the hosts' replies, including those to quorum queries."""
    return {
        name: {
            "controller_probes.probe_controller": answer(item),
            "controller_probes.probe_quorum": answer(item.quorum),
        }
        for name, item in seen.items()
    }


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(lifecycle, "SETTLES_S", 0.0)


def quorum_change(command):
    """The function that a command calls, with its labels."""
    return re.search(r"quorum_admin\.(\w+( \d+)*)", command)[1]


def started(name, texts, after_others=False):
    with Run(of(texts)) as run:
        return run.commands(
            name,
            ensure_service_started,
            service=CONTROLLER,
            hosts=CONTROLLERS,
            after_others=after_others,
        )


def test_first_controller_bootstraps_the_quorum_and_the_others_join_it():
    none = {name: observed_controller(name, None, running=False, data=False) for name in NAMES}
    format_, begin, _wait = started(NAMES[0], none)
    assert "--standalone" in format_ and "systemctl start kafka-controller" in begin
    with pytest.raises(
        OperationError, match=r"kafka2: not started, as the first controller, .* has no"
    ):
        started(NAMES[1], none)
    alone = ObservedQuorum(1001, [QuorumReplica(1001, "a", 1000)], [])
    one = none | {NAMES[0]: observed_controller(NAMES[0], alone)}
    format_, *_ = started(NAMES[1], one, after_others=True)
    assert "--no-initial-controllers" in format_


def test_empty_controller_majority_is_not_started_while_brokers_have_data():
    seen = {
        name: observed_controller(name, None, running=False, data=name == NAMES[0])
        for name in NAMES
    }
    with Run(of(seen)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        with pytest.raises(OperationError, match="a majority of the controllers has lost its data"):
            deploy.start_stopped(CONTROLLERS, lambda: True, lambda _: False)


@pytest.mark.parametrize("enabled", [True, False], ids=["lost disks", "rebuilt hosts"])
def test_start_is_refused_if_most_controllers_lost_their_data_even_while_a_leader_remains(
    enabled, monkeypatch
):
    seen = {
        name: replace(observed_controller(name, running=False, data=False), enabled=enabled)
        for name in NAMES
    }
    seen[NAMES[2]] = observed_controller(NAMES[2])
    with Run(of(seen)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        with pytest.raises(OperationError, match="a majority of the controllers has lost its data"):
            deploy.start_stopped(CONTROLLERS, lambda: True, lambda _: False)


def test_new_controllers_start_while_the_running_one_cannot_be_queried_yet(monkeypatch):
    seen = {name: observed_controller(name, None, running=False, data=False) for name in NAMES}
    seen[NAMES[0]] = observed_controller(NAMES[0], None, is_queryable=False)
    begun = []
    monkeypatch.setattr(ServiceLifecycle, "start_stopped", lambda *_, **more: begun.append(more))
    with Run(of(seen)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        deploy.start_stopped(CONTROLLERS, lambda: True, lambda _: False)
    assert begun


def test_controller_with_data_is_never_formatted():
    down = {name: observed_controller(name, None, running=False) for name in NAMES}
    assert not [command for command in started(NAMES[0], down) if "format_storage" in command]


def test_empty_controller_is_not_started_without_a_caught_up_majority():
    lagging = replace(WELL, voters=[*WELL.voters[:2], QuorumReplica(1003, "a", 9000)])
    seen = {name: observed_controller(name, lagging) for name in NAMES}
    seen[NAMES[0]] = observed_controller(NAMES[0], None, running=False, data=False)
    with pytest.raises(OperationError, match="not started, as without it, too few caught-up"):
        started(NAMES[0], seen, after_others=True)


def test_restart_is_refused_without_an_active_controller():
    nobody = {name: observed_controller(name, None, config="0" * 64) for name in NAMES}
    with Run(of(nobody)) as run, pytest.raises(OperationError, match="no active controller"):
        run.commands(NAMES[0], restart_if_outdated, service=CONTROLLER, hosts=CONTROLLERS)


@pytest.mark.parametrize(("kept", "sent"), [(2, False), (None, False), (1, True)])
def test_cluster_min_isr_is_set_only_when_it_differs_from_the_declared_value(kept, sent):
    with Run(
        of({name: observed_controller(name, replace(WELL, min_isr=kept)) for name in NAMES})
    ) as run:
        commands = run.commands(NAMES[0], operations.set_min_isr, controllers=CONTROLLERS)
    assert [*map(quorum_change, commands)] == ["apply_cluster_min_isr 2"] * sent


OLDER = replace(WELL, level=19, newest=33, gone=[7, 1002])


@pytest.mark.parametrize(
    ("known", "sent", "warned"),
    [
        (WELL, [], False),
        (OLDER, [], True),
        (replace(OLDER, level=33), ["unregister_departed 7"], False),
        (replace(OLDER, level=33, gone=[1002]), [], False),  # it is declared, and has lost its disk
    ],
)
def test_metadata_version_upgrade_is_left_to_the_operator_and_departed_nodes_unregistered(
    known, sent, warned, caplog
):
    with Run(of({name: observed_controller(name, known) for name in NAMES})) as run:
        commands = run.commands(
            NAMES[0], operations.unregister_old_controllers, controllers=CONTROLLERS
        )
    assert [*map(quorum_change, commands)] == sent
    upgrade = "sudo kafka-cli features upgrade --release-version 4.4"
    assert (upgrade in caplog.text) is ("`strongbox help adopt`" in caplog.text) is warned


@pytest.mark.parametrize(("level", "sent"), [(33, ["unregister_departed 9"]), (19, [])])
def test_adopted_controllers_are_unregistered_if_the_metadata_version_allows_it(
    level, sent, caplog
):
    """Kafka does not list them. A pending upgrade is reported as well."""
    known, node = replace(WELL, level=level, newest=33), CONTROLLERS[NAMES[0]]
    after = CONTROLLERS | {
        NAMES[0]: replace(node, settings=node.settings.with_old_controller_ids({9, 1002}))
    }
    with Run(of({name: observed_controller(name, known) for name in NAMES})) as run:
        commands = run.commands(NAMES[0], operations.unregister_old_controllers, controllers=after)
    assert [*map(quorum_change, commands)] == sent
    assert ("features upgrade" in caplog.text) == (level < 33)


@pytest.mark.parametrize(
    ("remove_new", "steps"),
    [
        (False, ["require_kafka_4_4_controllers 9", "remove_from_voters 9"]),
        (True, ["remove_from_voters 1001 1002 1003"]),
    ],
)
def test_old_controllers_must_run_kafka_4_4_before_removal_from_the_voters(remove_new, steps):
    """Removing them cannot be rolled back; removing the new controllers needs no check."""
    with_old = replace(WELL, voters=[*WELL.voters, QuorumReplica(9, "a", 1000)])
    quorum = CONTROLLERS[NAMES[0]].quorum
    with Run(of({NAMES[0]: observed_controller(NAMES[0], with_old)})) as run:
        commands = run.commands(
            NAMES[0], operations.remove_voters,
            quorum=quorum, new_ids=[1001, 1002, 1003], old=[9], remove_new=remove_new,
        )  # fmt: skip
    assert [*map(quorum_change, commands)] == steps


def test_site_deploy_rolls_brokers_before_setting_min_isr(monkeypatch):
    steps, site = MagicMock(), import_module("strongbox.deploys.site")
    for name in vars(site).keys() - {"site"}:
        if not name.startswith("_"):  # the stages stay
            monkeypatch.setattr(site, name, getattr(steps, name))
    site.site()
    order = [name for name, *_ in steps.mock_calls]
    assert order.index("kafka.roll_brokers") < order.index(
        "controller.set_min_isr_and_unregister_old"
    )


def test_changing_the_id_or_port_of_an_existing_controller_is_refused():
    other = replace(observed_controller(NAMES[0]), node_id=7, port=9097)
    with Run(of({NAMES[0]: other})) as run, run.on(NAMES[0]):
        seen = CONTROLLER.observe_host_state(NAMES[0], CONTROLLERS)
        first, second = deploy._find_unsafe_changes({NAMES[0]: seen}, CONTROLLERS)
    assert "controller_id is 1001, but its data folder belongs to controller 7" in first
    assert "controller_port cannot change from 9097 to 9096" in second


@pytest.mark.parametrize(("node", "lost"), [(1002, False), (7, True)])
def test_node_that_does_not_follow_the_metadata_log_is_reported(node, lost):
    asked = replace(CONTROLLERS[NAMES[1]].quorum, node=node)
    with Run(of({NAMES[1]: observed_controller(NAMES[1])})):
        found = operations.check_metadata_lag(NAMES[1], "kafka-controller", asked)
    assert bool(found) == lost


def test_briefly_lagging_node_is_not_reported(monkeypatch):
    late = replace(WELL, voters=[WELL.voters[0], QuorumReplica(1002, "a", -1), WELL.voters[2]])
    replies = [None, late, WELL]
    monkeypatch.setattr(operations, "fetch_quorum_status", lambda *_: replies.pop(0))
    monkeypatch.setattr(lifecycle, "SETTLES_S", 60.0)
    monkeypatch.setattr(lifecycle.gevent, "sleep", lambda _: None)
    quorum = replace(CONTROLLERS[NAMES[1]].quorum, node=1002)
    assert operations.check_metadata_lag(NAMES[1], "kafka-controller", quorum) == []


def test_metadata_lag_check_fails_without_an_active_controller():
    silent = of({NAMES[1]: observed_controller(NAMES[1], None)})
    with Run(silent), pytest.raises(OperationError, match="no active controller"):
        operations.check_metadata_lag(NAMES[1], "kafka-controller", CONTROLLERS[NAMES[1]].quorum)


def test_active_controller_restarts_last_even_if_leadership_moves():
    turns, active, computed = [], NAMES[0], {}
    for _ in NAMES:
        leader = CONTROLLERS[active].settings.id
        texts = {name: observed_controller(name, replace(WELL, leader=leader)) for name in NAMES}
        with Run(of(texts)) as run, run.on(NAMES[0]):
            get_run_state().computed = computed  # all turns are of one run
            turns.append(CONTROLLER.host_at_restart_position(CONTROLLERS, NAMES, len(turns)))
        # While the first restarts, one that has not restarted yet becomes active.
        active = next(name for name in reversed(NAMES) if name != turns[0])
    assert turns[1:] == [NAMES[0], active]


def test_unresponsive_controller_is_marked_as_not_serving_for_the_restart_order(monkeypatch):
    candidates = []
    monkeypatch.setattr(
        lifecycle, "choose_next_servers_to_restart", lambda of: candidates.extend(of) or NAMES[:1]
    )
    texts = {name: observed_controller(name, replace(WELL, leader=1001)) for name in NAMES}
    texts[NAMES[2]] = replace(observed_controller(NAMES[2], None), silent=True)
    with Run(of(texts)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        CONTROLLER.host_at_restart_position(CONTROLLERS, NAMES, 0)
    assert [item.name for item in candidates if not item.serves] == [NAMES[2]]


def test_new_controller_id_that_is_already_a_node_id_is_refused():
    """The existing node would be taken for its former disk, and removed from the voters."""
    with pytest.raises(
        OperationError, match=r"controller_id: 1001 is already a node ID .* such as 2001"
    ):
        deploy.prepare_quorum_for_new_voters(None, [1001, 1002, 1003], {1, 1001})


def test_rollback_refuses_to_wipe_only_some_of_the_controllers(monkeypatch):
    """They remain from a run that was killed before it had stopped them."""
    texts = {name: observed_controller(name) for name in NAMES}
    with Run(of(texts), limit=[NAMES[0]]) as run, run.on(NAMES[0]):
        clear_fact_cache()
        with pytest.raises(
            OperationError, match="kafka3: these controllers remain from an unfinished"
        ):
            deploy.stop_and_wipe_controllers(CONTROLLERS)


def test_controller_data_is_wiped_even_without_a_systemd_unit():
    """As on a reinstalled machine that kept its volumes."""
    for unit in (True, False):
        seen = replace(observed_controller(NAMES[0], None, running=False), enabled=unit)
        with Run(of({NAMES[0]: seen})) as run:
            node = CONTROLLERS[NAMES[0]]
            *stops, empties = run.commands(NAMES[0], operations.stop_and_wipe_controller, node=node)
        assert bool(stops) == unit and "-delete" in empties


def test_controllers_that_may_own_the_metadata_are_not_wiped(monkeypatch):
    """As after the last phase, when all machines were reinstalled and kept their volumes."""
    texts = {name: observed_controller(name, None, running=False) for name in NAMES}
    with Run(of(texts)) as run, run.on(NAMES[0]):
        clear_fact_cache()
        with pytest.raises(OperationError, match="remove the group zookeepers from"):
            deploy.stop_and_wipe_controllers(CONTROLLERS, lambda: False)


def test_a_skipped_controller_counts_as_down_although_it_has_caught_up():
    present = {
        name: replace(CONTROLLERS[name], declared=[1001, 1002, 1003], skipped={1003: NAMES[2]})
        for name in NAMES[:2]
    }
    with Run(of({name: observed_controller(name) for name in NAMES})) as run, run.on(NAMES[0]):
        assert "1 would be left, 2 of 3" in str(CONTROLLER.explain_unsafe_stop(NAMES[0], present))


def test_a_restart_that_needs_a_skipped_controller_is_refused_before_any_change():
    present = {
        name: replace(CONTROLLERS[name], declared=[1001, 1002, 1003], skipped={1003: NAMES[2]})
        for name in NAMES[:2]
    }
    with Run({}):
        assert (
            deploy._find_restarts_needing_skipped(
                {it: observed_controller(it) for it in present}, present
            )
            == []
        )
        seen = {name: observed_controller(name, config="0" * 64) for name in present}
        assert f"the skipped {NAMES[2]}" in deploy._find_unsafe_changes(seen, present)[0]


def test_skipped_broker_does_not_block_a_controller_restart_but_defers_raising_min_isr(caplog):
    known = replace(WELL, observers=[QuorumReplica(3, "a", -1)], min_isr=1)
    skipping = {name: replace(node, skipped={3: "kafka3"}) for name, node in CONTROLLERS.items()}
    with (
        Run(of({name: observed_controller(name, known) for name in NAMES})) as run,
        run.on(NAMES[0]),
    ):
        assert CONTROLLER.explain_unsafe_stop(NAMES[0], CONTROLLERS)
        assert not CONTROLLER.explain_unsafe_stop(NAMES[0], skipping)
        run.state.check_for_changes = False
        assert run.commands(NAMES[0], operations.set_min_isr, controllers=skipping) == []
    assert "is not raised to 2 while a broker is skipped" in caplog.text


EMPTY = {name: observed_controller(name, None, running=False, data=False) for name in NAMES}
WITH_OLD = replace(WELL, voters=[*WELL.voters, QuorumReplica(9, "ab", 1000)])
ADOPTING = {
    name: replace(node, quorum=replace(node.quorum, with_others=True))
    for name, node in CONTROLLERS.items()
}


def refusal(known, hosts):
    with (
        Run(of({name: observed_controller(name, known) for name in NAMES})) as run,
        run.on(NAMES[0]),
    ):
        return str(CONTROLLER.explain_unsafe_stop(NAMES[0], hosts) or "")


def test_lagging_broker_blocks_a_restart_but_not_the_start_of_an_empty_controller():
    known = replace(WELL, observers=[QuorumReplica(3, "a", -1)])
    assert "restart broker 3" in refusal(known, CONTROLLERS)
    seen = {name: observed_controller(name, known) for name in NAMES} | {NAMES[0]: EMPTY[NAMES[0]]}
    assert "--no-initial-controllers" in started(NAMES[0], seen, after_others=True)[0]


def test_undeclared_voter_blocks_a_restart_except_during_a_takeover():
    assert "not in the inventory" in refusal(WITH_OLD, CONTROLLERS)
    assert refusal(WITH_OLD, ADOPTING) == ""
    assert "no active controller" in refusal(None, ADOPTING)


def test_sole_controller_restarts_without_a_leader_but_does_not_join_without_one():
    hosts = {NAMES[0]: replace(CONTROLLERS[NAMES[0]], declared=[1001])}
    assert refusal(None, hosts) == ""
    with Run(of(EMPTY)) as run, pytest.raises(OperationError, match="no active controller"):
        run.commands(
            NAMES[0], ensure_service_started, service=CONTROLLER, hosts=hosts, after_others=True
        )


def test_no_cluster_is_bootstrapped_while_other_controllers_may_have_one():
    some = {NAMES[0]: replace(CONTROLLERS[NAMES[0]], declared=[1001, 1002, 1003])}
    with Run(of(EMPTY)) as run:
        with pytest.raises(OperationError, match="run again with all controllers"):
            run.commands(NAMES[0], ensure_service_started, service=CONTROLLER, hosts=some)
        commands = run.commands(
            NAMES[0], ensure_service_started, service=CONTROLLER, hosts=ADOPTING
        )
    assert "--no-initial-controllers" in commands[0]


def test_controller_is_stopped_before_it_is_wiped_and_an_empty_one_is_left_alone():
    running = replace(observed_controller(NAMES[0]), enabled=False)
    for seen, programs in ((running, ["systemctl", "find"]), (EMPTY[NAMES[0]], [])):
        with Run(of({NAMES[0]: seen})) as run:
            commands = run.commands(
                NAMES[0], operations.stop_and_wipe_controller, node=CONTROLLERS[NAMES[0]]
            )
        assert [command.split()[0] for command in commands] == programs


def test_old_voters_are_removed_only_if_they_are_known_and_all_new_ones_vote():
    def remove(new_ids=(1001, 1002, 1003), old=(9,), remove_new=False):
        with Run(of({NAMES[0]: observed_controller(NAMES[0], WITH_OLD)})) as run:
            return run.commands(
                NAMES[0],
                operations.remove_voters,
                quorum=CONTROLLERS[NAMES[0]].quorum,
                new_ids=new_ids,
                old=old,
                remove_new=remove_new,
            )

    with pytest.raises(OperationError, match="1004 are not voters yet"):
        remove(new_ids=[1001, 1002, 1003, 1004])
    with pytest.raises(OperationError, match="9 are voters, but are neither"):
        remove(old=[8])
    assert quorum_change(remove(old=[])[-1]) == "remove_from_voters 9"
    assert remove(new_ids=[1004], remove_new=True) == []
