"""Broker operations, run with pyinfra's state and --limit against recorded hosts."""

from __future__ import annotations

import base64
import json
import shlex
import subprocess
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.engine.call_codec import decode_reply
from strongbox.engine.fact_cache import clear_fact_cache
from strongbox.engine.next_steps import collect_next_steps
from strongbox.protocol.polling import poll
from strongbox.roles.kafka import deploy, operations
from strongbox.roles.kafka.facts import ClusterReport, build_cluster_report
from strongbox.roles.kafka.files import expected_start_digests
from strongbox.roles.kafka.host import broker_readiness
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.host.partition_state import (
    ReportedCluster,
    ReportedTopic,
    read_partition_state,
)
from strongbox.roles.kafka.host.topic_sizes import TopicRetention, TopicSize
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.operations import KAFKA, find_unsafe_broker_changes
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.kafka.shell_commands import list_checked_listeners
from strongbox.services import awaited_services, lifecycle
from strongbox.services.awaited_services import require_services_checked
from strongbox.services.host.readiness import StartWait
from strongbox.services.lifecycle import (
    ensure_keystores_loaded,
    ensure_service_started,
    restart_if_outdated,
)
from strongbox.services.restart_order import TurnCandidate
from tests.support.hosts.call_replies import answer, problem
from tests.support.roles.kafka.operations import (
    ASKED,
    NAMES,
    STORES,
    Run,
    answers,
    broker,
    brokers,
    described,
    observed,
    outdated,
)


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "SETTLES_S", 0.0)


@pytest.fixture
def nodes() -> Iterator[dict[str, BrokerHost]]:
    yield brokers()


def refused(seen: Mapping[str, ObservedBroker], of: dict[str, BrokerHost], **run: Any) -> list[str]:
    with Run({}, **run):
        return find_unsafe_broker_changes(seen, of)


def test_new_and_unchanged_brokers_are_not_refused(nodes: dict[str, BrokerHost]) -> None:
    assert refused({name: observed(node) for name, node in nodes.items()}, nodes) == []
    new = {
        name: ObservedBroker(running=False, enabled=False, started_with={}, stores="")
        for name in nodes
    }
    assert refused(new, nodes) == []


def test_broker_id_that_differs_from_the_data_folder_is_refused(
    nodes: dict[str, BrokerHost],
) -> None:
    seen = {name: observed(node) for name, node in nodes.items()}
    seen[NAMES[1]] = observed(nodes[NAMES[1]], broker_id=7, running=False)
    (message,) = refused(seen, nodes)
    assert message.startswith("@fake/kafka2: kafka_broker_id is 2, but its data folder belongs to")
    assert "broker 7" in message and "set it back to 7" in message
    assert refused(seen, nodes, limit=[NAMES[0]]) == []


def test_one_configured_broker_marks_the_cluster_as_configured(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    nodes = brokers()
    seen = {name: observed(node, internal_port=None) for name, node in nodes.items()}
    monkeypatch.setattr(lifecycle.ServiceLifecycle, "observe_all", lambda *_: seen)
    assert not deploy.is_any_broker_configured(nodes)
    seen[NAMES[2]] = observed(nodes[NAMES[2]])
    assert deploy.is_any_broker_configured(nodes)


def test_internal_port_change_is_refused_while_any_broker_runs() -> None:
    nodes = brokers(kafka_internal_port=9193)
    seen = {n: observed(node, internal_port=9093, running=False) for n, node in nodes.items()}
    assert refused(seen, nodes) == []
    seen[NAMES[2]] = observed(nodes[NAMES[2]], internal_port=9093)
    (message,) = refused(seen, nodes)
    assert message.startswith(f"{', '.join(NAMES)}: kafka_internal_port cannot change from 9093")
    assert "to 9193 while @fake/kafka3 runs" in message
    assert "systemctl stop kafka" in message
    # A broker stopped for the change is refused too: the others would not find its port.
    assert refused(seen, nodes, limit=[NAMES[0]]) != []


def test_a_folder_with_partitions_that_is_no_longer_declared_is_refused() -> None:
    nodes = {name: replace(node, data_volumes=["/srv/a"]) for name, node in brokers().items()}
    seen = {name: observed(node, log_dirs=("/srv/a/kafka",)) for name, node in nodes.items()}
    both = ("/srv/a/kafka", "/srv/b/kafka")
    seen[NAMES[1]] = observed(nodes[NAMES[1]], log_dirs=both, with_partitions=both)
    (message,) = refused(seen, nodes)
    assert message.startswith("@fake/kafka2: /srv/b/kafka holds partitions")
    seen[NAMES[1]] = observed(nodes[NAMES[1]], log_dirs=both, with_partitions=both[:1])
    assert refused(seen, nodes) == []


@pytest.mark.parametrize(
    ("present", "has_data", "begun"),
    [
        (["a"], True, ["b"]),
        (["a", "b"], True, []),
        (["a", "b"], False, []),  # one has come back empty
        ([], True, []),  # a new machine has the old volumes
    ],
)
def test_meta_properties_is_written_for_an_added_log_dir_but_not_after_data_loss(
    tmp_path: Path, present: Sequence[str], has_data: bool, begun: Sequence[str]
) -> None:
    for name in ("a", "b"):
        (tmp_path / name / "kafka").mkdir(parents=True)
    (tmp_path / "a/kafka/meta.properties").write_text("version=1\ndirectory.id=x\nnode.id=1\n")
    node = replace(broker(1), data_volumes=[f"{tmp_path}/a", f"{tmp_path}/b"])
    folders = tuple(f"{tmp_path}/{name}/kafka" for name in present)
    seen = observed(node, has_data=has_data, log_dirs=folders)
    with Run(answers({NAMES[0]: seen})) as run:
        commands = run.commands(NAMES[0], operations.init_new_log_dirs, node=node)
    for command in commands:
        subprocess.run(shlex.split(command)[-3:], check=True)
    found = tmp_path / "b/kafka/meta.properties"
    assert found.exists() == bool(begun) == bool(commands)
    assert not begun or found.read_text() == "version=1\nnode.id=1\n"


def test_new_data_volume_listed_before_the_one_with_the_metadata_log_is_refused() -> None:
    volumes = {"has_controllers": True, "data_volumes": ["/srv/a", "/srv/b"]}
    nodes = {name: replace(node, **volumes) for name, node in brokers().items()}
    for present, count in (("/srv/a/kafka", 0), ("/srv/b/kafka", 1)):
        seen = {NAMES[0]: observed(nodes[NAMES[0]], has_quorum=True, log_dirs=(present,))}
        found = refused(seen, nodes)
        assert ["would come before" in message for message in found] == [True] * count


def test_removing_the_controllers_of_kraft_brokers_is_refused(nodes: dict[str, BrokerHost]) -> None:
    seen = {name: observed(node, has_quorum=True) for name, node in nodes.items()}
    (message,) = refused(seen, nodes)
    assert message.startswith(f"{', '.join(NAMES)}: these brokers use KRaft controllers, but")
    declared = {name: replace(node, has_controllers=True) for name, node in nodes.items()}
    assert refused(seen, declared) == []


def test_removing_kafka_joins_is_refused_while_brokers_have_data(
    nodes: dict[str, BrokerHost],
) -> None:
    joins = {"brokers": {9: "old:9092"}, "listeners": {"PLAINTEXT": 9092}, "controllers": "old:1"}
    joined = {name: observed(node, joins=True) for name, node in nodes.items()}
    assert refused(joined, brokers(kafka_joins=joins)) == []
    assert "put kafka_joins back" in refused(joined, nodes)[0]
    empty = {name: replace(item, has_data=False) for name, item in joined.items()}
    assert refused(empty, nodes) == []


def start_of(
    item: ObservedBroker, nodes: dict[str, BrokerHost], *, executing: bool = True, **arguments: Any
) -> list[str]:
    seen = {name: observed(node) for name, node in nodes.items()} | {NAMES[0]: item}
    partitions = arguments.pop("partitions", "")
    with Run(answers(seen, partitions), executing=executing) as run:
        return run.commands(
            NAMES[0], ensure_service_started, service=KAFKA, hosts=nodes, **arguments
        )


def test_broker_is_not_started_if_its_unlocked_volumes_are_empty(
    nodes: dict[str, BrokerHost],
) -> None:
    empty = observed(nodes[NAMES[0]], running=False, has_data=False)
    with pytest.raises(
        OperationError, match=r"empty when they were unlocked: run `strongbox run site`"
    ):
        start_of(empty, nodes, was_closed=True)
    full = observed(nodes[NAMES[0]], running=False)
    assert start_of(full, nodes, was_closed=True) != []


def test_healthy_broker_is_not_started_again(nodes: dict[str, BrokerHost]) -> None:
    assert start_of(observed(nodes[NAMES[0]]), nodes) == []


@pytest.mark.parametrize("executing", [True, False])
def test_unresponsive_broker_is_waited_for_not_restarted(
    nodes: dict[str, BrokerHost], executing: bool
) -> None:
    begin, wait = start_of(observed(nodes[NAMES[0]], silent=True), nodes, executing=executing)
    assert "systemctl start kafka.service" in begin
    assert "restart" not in begin
    assert "wait_until_broker_ready" in wait
    assert f"t={StartWait('kafka', 300, '').longest_s};" in wait


def test_unresponsive_outdated_broker_is_left_for_the_rolling_restart(
    nodes: dict[str, BrokerHost],
) -> None:
    assert start_of(outdated(nodes[NAMES[0]], silent=True), nodes) == []


@pytest.mark.parametrize("silent", [False, True])
@pytest.mark.parametrize("executing", [False, True])
def test_disabled_outdated_broker_is_enabled_and_not_waited_for(nodes, silent, executing):
    seen = outdated(nodes[NAMES[0]], enabled=False, silent=silent)
    assert start_of(seen, nodes, executing=executing) == ["systemctl enable --quiet kafka.service"]


@pytest.mark.parametrize(
    ("on_host", "is_outdated", "waits"),
    [
        ({}, True, True),
        ({"is_queryable": False}, True, False),
        ({"internal_port": 19093}, True, False),
        ({"is_queryable": False}, False, True),
    ],
)
def test_broker_started_with_other_ports_or_stores_than_declared_is_not_waited_for(
    nodes, monkeypatch, on_host, is_outdated, waits
):
    node = nodes[NAMES[0]]
    started = outdated(node) if is_outdated else observed(node)
    monkeypatch.setattr(type(KAFKA), "observe_host_state", lambda *_, **__: started)
    unchecked = {}  # pyinfra's state would keep it for the next test
    for module in (lifecycle, awaited_services):
        monkeypatch.setattr(module, "get_unchecked_services", lambda: unchecked)
    with Run(answers({NAMES[0]: observed(node, running=False, **on_host)})) as run:
        steps = collect_next_steps(run.state)
        start, *wait = run.commands(NAMES[0], ensure_service_started, service=KAFKA, hosts=nodes)
        assert run.commands(NAMES[1], require_services_checked) == []
        if waits:
            assert run.commands(NAMES[0], require_services_checked) == []
        else:
            with pytest.raises(OperationError, match="unknown whether Kafka can serve"):
                run.commands(NAMES[0], require_services_checked)
    assert "systemctl start kafka.service" in start and len(wait) == waits
    assert ["not waited for" in step for step in steps] == ([] if waits else [True])


@pytest.mark.parametrize("state", [{"running": False}, {"silent": True}])
@pytest.mark.parametrize("is_unlock", [True, False])
def test_unlock_does_not_wait_for_a_broker_that_lacks_a_store(nodes, monkeypatch, state, is_unlock):
    unchecked, seen = {}, observed(nodes[NAMES[0]], is_queryable=False, **state)
    for module in (lifecycle, awaited_services):
        monkeypatch.setattr(module, "get_unchecked_services", lambda: unchecked)
    with Run(answers({NAMES[0]: seen})) as run:
        steps = collect_next_steps(run.state)
        _start, *wait = run.commands(
            NAMES[0], ensure_service_started, service=KAFKA, hosts=nodes,
            restart_follows=False, needs_stores_to_wait=is_unlock,
        )  # fmt: skip
    assert bool(wait) != is_unlock
    assert unchecked == ({"Kafka": {NAMES[0]}} if is_unlock else {})
    assert ["truststore is missing" in it and "site" in it for it in steps] == [True] * is_unlock


def test_readiness_uses_the_client_port_that_the_host_has(nodes, tmp_path, monkeypatch):
    tried = []
    monkeypatch.setattr(broker_readiness, "is_port_listening", tried.append)
    _, client = list_checked_listeners(nodes[NAMES[0]])
    assert client.configuration == nodes[NAMES[0]].properties
    file = tmp_path / "server.properties"
    file.write_text(
        "listeners=INTERNAL://:9093,CLIENT://:7000,OLD_CLIENT://:7001\n"
        "advertised.listeners=CLIENT://kafka1:7002\n"
    )
    broker_readiness.are_listeners_serving([replace(client, configuration=str(file))])
    assert tried == [7000]


@pytest.mark.parametrize(("ports", "count"), [({}, 0), ({"CLIENT": 9094}, 0), ({"CLIENT": 1}, 1)])
def test_new_client_port_is_followed_by_renewing_bundles(nodes, ports, count):
    with Run({}) as run:
        steps = collect_next_steps(run.state)
        for node in nodes.values():
            deploy._advise_on_new_client_ports(observed(node, ports=ports), node)
    assert ["strongbox clients renew" in step for step in steps] == [True] * count


@pytest.mark.parametrize(("usable", "due"), [(True, False), (False, False), (True, True)])
def test_planning_does_not_wait_for_a_broker_that_cannot_be_probed(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch, usable: bool, due: bool
) -> None:
    silent = observed(nodes[NAMES[0]], silent=True)
    started: list[dict[str, Any]] = []
    monkeypatch.setattr(
        lifecycle, "ensure_service_started", lambda **arguments: started.append(arguments)
    )
    monkeypatch.setattr(lifecycle, "barrier", lambda **_: None)
    with Run(answers(dict.fromkeys(NAMES, silent)), executing=False) as run, run.on(NAMES[0]):
        deploy.start_stopped_brokers(nodes, lambda _: due, lambda _: usable, lambda _: False)
    (arguments,) = started
    assert arguments["is_queryable"] == (usable and not due)
    found = start_of(silent, nodes, executing=False, is_queryable=arguments["is_queryable"])
    assert (found != []) == arguments["is_queryable"]
    assert start_of(silent, nodes, executing=True, is_queryable=arguments["is_queryable"]) != []


def empty(node: BrokerHost) -> ObservedBroker:
    return observed(node, running=False, has_data=False, broker_id=None)


def test_empty_broker_starts_at_once_if_it_is_in_no_isr(
    nodes: dict[str, BrokerHost],
) -> None:
    found = start_of(
        empty(nodes[NAMES[0]]), nodes, after_others=True, partitions=described(isr=(2, 3))
    )
    assert len(found) == 2
    assert "systemctl start" in found[0]


@pytest.mark.parametrize("leaves", [True, False])
def test_empty_broker_starts_only_after_leaving_all_isrs(
    nodes: dict[str, BrokerHost], leaves: bool
) -> None:
    replies = answers({NAMES[0]: empty(nodes[NAMES[0]])})
    replies[NAMES[0]]["wait_until_out_of_isrs"] = answer(leaves)
    arguments = {"service": KAFKA, "hosts": nodes, "after_others": True}
    with Run(replies) as run:
        if leaves:
            begin, _ = run.commands(NAMES[0], ensure_service_started, **arguments)
            assert "systemctl start" in begin
        else:
            with pytest.raises(OperationError, match=r"kafka not started, .* ISR after 300 s"):
                run.commands(NAMES[0], ensure_service_started, **arguments)


@pytest.mark.parametrize("isr", [(1,), ()], ids=["ZooKeeper", "controllers"])
def test_empty_broker_that_was_the_only_in_sync_replica_is_refused(
    nodes: dict[str, BrokerHost], isr: Sequence[int]
) -> None:
    with pytest.raises(OperationError, match=r"it was the only in-sync replica of t-0"):
        start_of(
            empty(nodes[NAMES[0]]), nodes, after_others=True,
            partitions=described(isr=isr, leader=None),
        )  # fmt: skip


def test_empty_broker_is_refused_if_partition_state_is_unavailable(
    nodes: dict[str, BrokerHost],
) -> None:
    seen = {NAMES[0]: empty(nodes[NAMES[0]])}
    replies = answers(seen)
    replies[NAMES[0]][ASKED] = problem("kafka1:9093: timed out")
    with (
        Run(replies) as run,
        pytest.raises(OperationError, match=r"not started, .* kafka1:9093: timed out"),
    ):
        run.commands(
            NAMES[0], ensure_service_started, service=KAFKA, hosts=nodes, after_others=True
        )


def test_restart_refusal_says_why_partition_state_is_unavailable(
    nodes: dict[str, BrokerHost],
) -> None:
    replies = answers({NAMES[0]: outdated(nodes[NAMES[0]])})
    for reply, why in (
        (problem("kafka1:9093: timed out"), "kafka1:9093: timed out"),
        ("", "the reply is incomplete"),
        ("--end--", "the reply is incomplete"),
        ("new", "python3 is not installed"),
    ):
        replies[NAMES[0]][ASKED] = reply
        with Run(replies) as run, pytest.raises(OperationError) as raised:
            run.commands(NAMES[0], restart_if_outdated, service=KAFKA, hosts=nodes)
        message = str(raised.value)
        assert message.startswith("@fake/kafka1: not restarted, as no broker could report")
        assert why in message
        assert "the next run continues with this broker" in " ".join(message.split())


def test_allow_unsafe_restart_skips_the_partition_query() -> None:
    nodes = brokers(kafka_allow_unsafe_restart=True)
    with Run(answers({NAMES[0]: outdated(nodes[NAMES[0]])})) as run:
        begin, _ = run.commands(NAMES[0], restart_if_outdated, service=KAFKA, hosts=nodes)
        assert "systemctl restart kafka.service" in begin
        assert not [command for command in run.asked(NAMES[0]) if ASKED in command]


def planned(
    seen: dict[str, ObservedBroker],
    nodes: dict[str, BrokerHost],
    partitions: Sequence[str],
    limit: Sequence[str] | None = None,
) -> None:
    with Run(answers(seen, partitions), executing=False, limit=limit) as run, run.on(NAMES[0]):
        deploy._check_planned_restarts(seen, nodes, lambda _: True)


def test_active_controller_restarts_last(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = {name: outdated(node) for name, node in nodes.items()}
    with Run(answers(seen, described())) as run, run.on(NAMES[0]):
        turns = [KAFKA.host_at_restart_position(nodes, NAMES, turn) for turn in range(len(NAMES))]
    assert sorted(turns) == NAMES and turns[-1] == NAMES[0]


@pytest.mark.parametrize("under_way", [True, False])
def test_broker_that_systemd_is_starting_is_included_in_the_rolling_restart(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch, under_way: bool
) -> None:
    """Its start may have recorded the configuration that this run replaces."""
    turns: list[list[str]] = []
    monkeypatch.setattr(lifecycle, "restart_if_outdated", lambda of, **_: turns.append(of))
    monkeypatch.setattr(lifecycle, "barrier", lambda **_: None)
    monkeypatch.setattr(lifecycle, "ensure_keystores_loaded", lambda **_: None)
    seen = {name: observed(node) for name, node in nodes.items()}
    seen[NAMES[0]] = observed(nodes[NAMES[0]], running=False, under_way=under_way)
    with Run(answers(seen), executing=False) as run, run.on(NAMES[0]):
        KAFKA.rolling_restart(nodes, lambda _: False)
    assert turns == ([[NAMES[0]]] if under_way else [])


@pytest.mark.parametrize("since", [{"running": False, "under_way": True}, {"silent": True}])
def test_broker_that_crashes_before_its_rolling_restart_is_waited_for(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch, since: dict[str, bool]
) -> None:
    seen = {name: observed(node) for name, node in nodes.items()}
    seen[NAMES[0]] = observed(nodes[NAMES[0]], **since)
    with Run(answers(seen)) as run:
        begin, wait = run.commands(
            NAMES[0], restart_if_outdated, service=KAFKA, hosts=nodes, of=NAMES[:1]
        )
    assert "systemctl start kafka.service" in begin and "wait_until_broker_ready" in wait


def test_broker_stopped_before_its_rolling_restart_stays_down(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = {name: observed(node, running=name != NAMES[0]) for name, node in nodes.items()}
    with Run(answers(seen)) as run:
        assert (
            run.commands(NAMES[0], restart_if_outdated, service=KAFKA, hosts=nodes, of=NAMES[:1])
            == []
        )


def test_broker_that_was_starting_and_became_controller_restarts_last(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = {name: outdated(node) for name, node in nodes.items()}
    starting = outdated(nodes[NAMES[0]], running=False, under_way=True)
    monkeypatch.setattr(
        lifecycle.ServiceLifecycle, "observe_all", lambda *_: seen | {NAMES[0]: starting}
    )
    with Run(answers(seen, described())) as run, run.on(NAMES[0]):
        assert KAFKA.restart_order(nodes, NAMES)[-1] == NAMES[0]


def test_next_broker_to_restart_is_chosen_among_the_given_hosts(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A deploy may restart some brokers first, and others later."""
    seen = {name: outdated(node) for name, node in nodes.items()}
    with Run(answers(seen, described())) as run, run.on(NAMES[0]):
        first = KAFKA.host_at_restart_position(nodes, NAMES, 0)
        others = [name for name in NAMES if name != first]
        assert KAFKA.host_at_restart_position(nodes, others, 0) in others


def test_stopped_broker_is_marked_as_not_serving_for_the_restart_order(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    candidates: list[TurnCandidate[str]] = []
    monkeypatch.setattr(
        lifecycle, "choose_next_servers_to_restart", lambda of: candidates.extend(of) or NAMES[:1]
    )
    seen = {name: observed(node, running=name != NAMES[2]) for name, node in nodes.items()}
    with Run(answers(seen, described()), executing=False) as run, run.on(NAMES[0]):
        KAFKA.host_at_restart_position(nodes, NAMES, 0)
    assert [item.name for item in candidates if not item.serves] == [NAMES[2]]


def test_restart_precheck_covers_only_brokers_within_the_limit(
    nodes: dict[str, BrokerHost],
) -> None:
    seen = {name: outdated(node) for name, node in nodes.items()}
    only_two = described(replicas=(2, 3), isr=(2, 3))
    with pytest.raises(OperationError, match=r"@fake/kafka2: not restarted, as 1 partition"):
        planned(seen, nodes, only_two)
    planned(seen, nodes, only_two, limit=[NAMES[0]])
    with pytest.raises(OperationError, match=r"@fake/kafka3: not restarted, as 1 partition"):
        planned(seen, nodes, only_two, limit=[NAMES[2]])


def test_restart_precheck_uses_the_report_passed_by_the_deploy(
    nodes: dict[str, BrokerHost],
) -> None:
    two = PartitionStatus("t", 0, 2, (2, 3), frozenset({2, 3}), min_isr=2)
    operations.check_restarts_possible(NAMES[:1], ClusterReport([two], 1), nodes)
    with pytest.raises(OperationError, match=r"@fake/kafka2: not restarted, as 1 partition"):
        operations.check_restarts_possible(
            names=NAMES, asked=ClusterReport([two], 1), brokers=nodes
        )


def test_no_host_is_queried_when_no_restart_is_planned(nodes: dict[str, BrokerHost]) -> None:
    seen = {name: observed(node) for name, node in nodes.items()}
    with Run({}, executing=False) as run, run.on(NAMES[0]):
        deploy._check_planned_restarts(seen, nodes, lambda _: True)
        assert [run.asked(name) for name in NAMES] == [[], [], []]


def taken_over(
    nodes: dict[str, BrokerHost],
    stores: str = "f" * 64,
    executing: bool = True,
    change: bool = False,
    seen_as: Mapping[str, Any] | None = None,
) -> list[str]:
    """Return the commands for a broker whose keystores have changed since its start.

    :param seen_as: overrides of its observed state.
    """
    seen = {name: observed(node) for name, node in nodes.items()}
    seen[NAMES[0]] = observed(nodes[NAMES[0]], stores=stores, **(seen_as or {}))
    with Run(answers(seen, described()), executing=executing) as run:
        return run.commands(
            NAMES[0], ensure_keystores_loaded, service=KAFKA, hosts=nodes, stores_change=change,
            find_mismatch=lambda *_: pytest.fail("the process tells what it uses"),
        )  # fmt: skip


def test_new_keystores_cause_a_wait_for_their_reload_instead_of_a_restart(
    nodes: dict[str, BrokerHost],
) -> None:
    (wait,) = taken_over(nodes)
    assert "does not use the certificates on disk" in wait


def test_keystore_reload_is_rechecked_until_the_renewal_is_recorded(
    nodes: dict[str, BrokerHost],
) -> None:
    started = {"started_with": expected_start_digests(nodes[NAMES[0]])}
    assert len(taken_over(nodes, stores=STORES, seen_as=started)) == 1
    # The last reload that the process reports counts, not the stores that it started with.
    started["started_with"] |= {"stores": STORES, "renewed": "e" * 64}
    assert len(taken_over(nodes, stores=STORES, seen_as=started)) == 1
    started["started_with"] |= {"stores": "e" * 64, "renewed": STORES}
    assert not taken_over(nodes, stores=STORES, seen_as=started)


@pytest.mark.parametrize(("silent", "patience_s"), [(True, 300), (False, 30)])
def test_starting_broker_gets_a_longer_keystore_reload_timeout(
    nodes: dict[str, BrokerHost], silent: bool, patience_s: float
) -> None:
    uses, *serves = taken_over(nodes, seen_as={"silent": silent})
    assert f"+ {patience_s})" in uses
    assert ["wait_until_broker_ready" in command for command in serves] == [True] * silent


@pytest.mark.parametrize(
    ("config", "renewed", "needs"),
    [
        ("", {"renewed": STORES}, False),
        ("e" * 64, {"renewed": STORES}, False),
        ("e" * 64, {"renewed": "e" * 64}, True),  # a listener was removed
        ("e" * 64, {}, True),  # an older release started it
    ],
)
def test_restart_is_needed_only_if_the_broker_cannot_reload_its_keystores(
    nodes: dict[str, BrokerHost], config: str, renewed: dict[str, str], needs: bool
) -> None:
    node = nodes[NAMES[0]]
    started = {**expected_start_digests(node), "stores": STORES, **renewed}
    seen = observed(node, started_with=started | ({"config": config} if config else {}))
    assert KAFKA.needs_restart_to_load_keystores(seen, node) is needs


def test_unresponsive_broker_with_current_keystores_is_waited_for(
    nodes: dict[str, BrokerHost],
) -> None:
    silent = {"silent": True}
    (wait,) = taken_over(nodes, stores=STORES, seen_as=silent)
    assert "wait_until_broker_ready" in wait
    assert taken_over(nodes, stores=STORES, seen_as=silent, executing=False) == []


def test_partition_state_is_queried_from_another_host_if_one_is_rejected(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    in_step = PartitionStatus("t", 0, 2, (1, 2, 3), frozenset({1, 2, 3}))
    reports = {
        NAMES[0]: ClusterReport(None, problem="refused"),
        NAMES[1]: ClusterReport([in_step], 1),
    }
    monkeypatch.setattr(
        operations, "fetch_cluster_partition_state", lambda name, _brokers: reports[name]
    )
    operations.require_safe_to_stop(NAMES[0], nodes)
    reports = dict.fromkeys(NAMES, ClusterReport(None, problem="refused"))
    with pytest.raises(OperationError, match="no broker could report"):
        operations.require_safe_to_stop(NAMES[0], nodes)


def test_stop_check_waits_briefly_for_replicas_to_catch_up(
    nodes: dict[str, BrokerHost], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Brokers learn with a delay that the previously restarted one is in sync again."""
    lagging = PartitionStatus("t", 0, 2, (1, 2, 3), frozenset({1, 2}))
    reports = [
        ClusterReport([lagging], 1),
        ClusterReport([replace(lagging, isr=frozenset({1, 2, 3}))], 1),
    ]
    monkeypatch.setattr(lifecycle, "SETTLES_S", 60.0)
    monkeypatch.setattr(lifecycle, "poll", lambda timeout_s, *_: poll(timeout_s, 0))
    monkeypatch.setattr(
        operations, "fetch_cluster_partition_state", lambda _name, _brokers: reports.pop(0)
    )
    operations.require_safe_to_stop(NAMES[0], nodes)
    assert reports == []


def test_nearly_full_disk_is_reported_with_its_largest_topics(nodes: dict[str, BrokerHost]) -> None:
    full = {name: {"/srv/data": 93} for name in NAMES[:2]}
    seen = answers({name: observed(it, full=full.get(name, {})) for name, it in nodes.items()})
    largest = [TopicSize("orders", 3 << 30, TopicRetention("delete", 604800000, -1))]
    seen[NAMES[0]]["find_largest_topics"] = answer(largest)
    seen[NAMES[1]]["find_largest_topics"] = ""  # the query failed
    with Run(seen) as run, run.on(NAMES[0]):
        clear_fact_cache()
        nearly_full = [KAFKA.list_nearly_full_volumes(name, nodes) for name in NAMES]
    assert nearly_full == [
        ["/srv/data is 93% full, and its largest topics are 3 GiB of orders (retention 7 days): "
         "see `strongbox "
         "help outages`"],
        ["/srv/data is 93% full"],
        [],
    ]  # fmt: skip


def test_keystores_are_not_reloaded_when_unchanged(nodes: dict[str, BrokerHost]) -> None:
    assert taken_over(nodes, stores=STORES) == []
    assert taken_over(nodes, stores=STORES, change=True, executing=False) != []


def test_compressed_partition_state_reply_is_rejected_without_decompressing_it(
    nodes: dict[str, BrokerHost],
) -> None:
    """A few kilobytes could take all memory."""
    packed = zlib.compress(b'{"controller": 1, "partitions": []}'.ljust(64 << 20))
    reply = [json.dumps({"zlib": base64.b64encode(packed).decode()}), "--end--"]
    with Run({NAMES[0]: {"python3": reply}}) as run, run.on(NAMES[0]):
        report = operations.fetch_cluster_partition_state(NAMES[0], nodes)
    assert report.partitions is None
    assert report.problem.startswith("@fake/kafka1: unexpected output from the host")


def test_partition_state_reply_fits_100000_partitions_with_the_longest_topic_names() -> None:
    on = [1001, 1002, 1003]
    topics = [ReportedTopic(f"{n:0249}", None, 2, [(0, 1001, on, on)]) for n in range(100_000)]
    line, _ = answer(ReportedCluster(1001, topics, {1001: "a"}))
    report = build_cluster_report(decode_reply(read_partition_state, line))
    assert (len(report.partitions), report.racks) == (100_000, {1001: "a"})
    assert report.partitions[-1] == PartitionStatus(
        f"{99_999:0249}", 0, 1001, tuple(on), frozenset(on), None, 2
    )
