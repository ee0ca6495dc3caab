"""The operations that start and restart brokers consult the safety checks."""

from dataclasses import replace

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.roles.kafka import operations
from strongbox.roles.kafka.facts import build_cluster_report
from strongbox.roles.kafka.host.partition_state import ReportedCluster, ReportedTopic
from strongbox.roles.kafka.operations import KAFKA
from strongbox.services import lifecycle
from strongbox.services.awaited_services import hosts_awaiting_readiness
from strongbox.services.lifecycle import ensure_service_started, restart_if_outdated
from tests.support.hosts.call_replies import problem
from tests.support.roles.controller.files import host as controller
from tests.support.roles.kafka.operations import (
    ASKED,
    NAMES,
    Run,
    answers,
    brokers,
    described,
    observed,
    outdated,
)

BROKERS = brokers()
FIRST = NAMES[0]
CURRENT = {name: observed(node) for name, node in BROKERS.items()}
OUTDATED = {name: outdated(node) for name, node in BROKERS.items()}
ONE_EMPTY = CURRENT | {FIRST: observed(BROKERS[FIRST], running=False, has_data=False)}


@pytest.fixture(autouse=True)
def _new_run(monkeypatch):
    monkeypatch.setattr(lifecycle, "SETTLES_S", 0.0)


def restart(run, name=FIRST, **options):
    return "\n".join(
        run.commands(name, restart_if_outdated, service=KAFKA, hosts=BROKERS, **options)
    )


@pytest.mark.parametrize("is_migrating", [False, True])
def test_empty_broker_is_formatted_only_in_kraft_mode(is_migrating):
    ensemble = BROKERS[FIRST].ensemble if is_migrating else None
    hosts = {FIRST: replace(BROKERS[FIRST], quorum=controller().quorum, ensemble=ensemble)}
    with Run(answers(ONE_EMPTY)) as run:
        commands = run.commands(FIRST, ensure_service_started, service=KAFKA, hosts=hosts)
    assert ("format_storage" in commands[0]) is not is_migrating


def test_new_log_directory_of_an_empty_broker_is_not_initialised():
    with Run(answers({FIRST: replace(ONE_EMPTY[FIRST], log_dirs=("/former",))})) as run:
        assert run.commands(FIRST, operations.init_new_log_dirs, node=BROKERS[FIRST]) == []


def test_only_one_broker_restarts_in_a_turn():
    with Run(answers(OUTDATED)) as run:
        assert sum("systemctl restart" in restart(run, name, of=NAMES) for name in NAMES) == 1


def test_lagging_replica_blocks_the_restart_but_not_its_plan():
    replies = answers(OUTDATED, described(isr=[1, 2]))
    with Run(replies, executing=False) as run:
        assert "systemctl restart" in restart(run)
    with Run(replies) as run, pytest.raises(OperationError, match="no in-sync replica to spare"):
        restart(run)


def test_broker_that_this_run_has_stopped_is_waited_for_although_it_is_current():
    with Run(answers(CURRENT)) as run:
        assert not restart(run)
        hosts_awaiting_readiness("kafka").add(FIRST)
        assert "broker_readiness" in restart(run)


@pytest.mark.parametrize(("options", "executing"), [({}, True), ({"of": [FIRST]}, False)])
def test_current_broker_is_started_only_in_its_own_turn(options, executing):
    seen = CURRENT | {FIRST: replace(CURRENT[FIRST], enabled=False)}
    with Run(answers(seen), executing=executing) as run:
        assert not restart(run, **options)


def test_batch_stops_only_if_a_broker_outside_it_or_the_caller_reports_the_partitions():
    def explain(reporter):
        replies = {name: {ASKED: problem("down")} for name in NAMES}
        replies[reporter] = {ASKED: described((1, 3, 4), (1, 3, 4), 3)}
        with Run(replies) as run, run.on(FIRST):
            return operations._explain_unsafe_batch_stop(NAMES[:2], BROKERS)

    assert "no broker could report" in explain(NAMES[1])
    assert explain(NAMES[2]) == ""


def test_restart_that_needs_a_skipped_broker_is_refused_before_any_change():
    topic = ReportedTopic("t", 2, 2, [(0, 2, (1, 2, 3), (1, 2))])
    report = build_cluster_report(ReportedCluster(1, [topic], {}))

    def check(skipped, **settings):
        hosts = {name: replace(node, skipped=skipped) for name, node in brokers(**settings).items()}
        with Run({}) as run, run.on(FIRST):
            operations.check_restarts_possible([FIRST], report, hosts)

    check({})  # the third replica may catch up in time
    check({3: "kafka3"}, kafka_allow_unsafe_restart=True)
    with pytest.raises(OperationError, match="without it and the skipped kafka3, t-0"):
        check({3: "kafka3"})
