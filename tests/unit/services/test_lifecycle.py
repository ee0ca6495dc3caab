"""When a service is started, waited for or restarted, given its state on the host."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.context import ctx_host, ctx_state

from strongbox.engine.file_plan import StartAction
from strongbox.services import lifecycle
from strongbox.services.host.service_state import ServiceState
from strongbox.services.restart_batches import ReplicaPlacement

CURRENT = ServiceState(running=True, enabled=True, has_data=True, started_with={"config": "new"})
OUTDATED = replace(CURRENT, started_with={"config": "old"})
STOPPED = ServiceState(enabled=True, has_data=True)
NODE = SimpleNamespace(
    is_software_known=True,
    layout=SimpleNamespace(service="kafka", logs="/logs"),
    settings=SimpleNamespace(start_timeout_s=300),
    keystore_and_truststore_files=["/keystore"],
)
HOSTS = {"a": NODE}


class Service(lifecycle.ServiceLifecycle):
    def start_and_wait(self, node, verb):
        return [StringCommand(verb), StringCommand("wait")]


class Run:
    """One host's run, whose `events` are the reported changes, health checks and commands."""

    def __init__(self):
        self.events, self.observed = [], CURRENT
        config = SimpleNamespace(PARALLEL=2)
        self.state = SimpleNamespace(is_executing=True, config=config)
        self.host = SimpleNamespace(
            name="a", noop=self.events.append, log=lambda line, _: self.events.append(line)
        )

    def make_service(self, **hooks):
        usual = {
            "render_files": None,
            "ready": None,
            "expected_start_digests": lambda _: {"config": "new"},
            "make_probe": lambda _: None,
            "leader": lambda _: None,
            "explain_unsafe_stop": lambda *_: self.events.append("health check"),
            "prepare": lambda *_: [StringCommand("format")],
        }
        return Service("Kafka", **usual | hooks)

    def __call__(self, operation, observed, hooks=None, **arguments):
        self.observed = observed
        for command in operation._inner(self.make_service(**hooks or {}), HOSTS, **arguments):
            self.events.append(command.get_raw_value())
        return self.events


@pytest.fixture
def run(monkeypatch):
    made = Run()
    monkeypatch.setattr(lifecycle, "SETTLES_S", 0.0)
    monkeypatch.setattr(lifecycle, "report_change", lambda change: made.events.append(str(change)))
    for query in ("read_cached_or_recheck", "get_cached_or_query", "query_uncached"):
        monkeypatch.setattr(lifecycle, query, lambda *_: made.observed)
    with ctx_host.use(made.host), ctx_state.use(made.state):
        yield made


@pytest.mark.parametrize(
    ("observed", "restart_follows", "events"),
    [
        (CURRENT, True, ["Kafka is running"]),
        (STOPPED, True, ["start Kafka", "start", "wait"]),
        (replace(STOPPED, has_data=False), True, ["start Kafka", "format", "start", "wait"]),
        (replace(OUTDATED, silent=True), True, ["Kafka is running"]),
        (
            replace(OUTDATED, silent=True),
            False,
            [StartAction.WAIT.value.format("Kafka"), "start", "wait"],
        ),
        (
            replace(OUTDATED, enabled=False),
            True,
            ["enable Kafka", "systemctl enable --quiet kafka.service"],
        ),
    ],
)
def test_start_leaves_an_outdated_service_to_its_restart(run, observed, restart_follows, events):
    started = run(lifecycle.ensure_service_started, observed, restart_follows=restart_follows)
    assert started == events


def test_service_is_not_started_if_its_opened_volumes_are_empty(run):
    with pytest.raises(OperationError):
        run(lifecycle.ensure_service_started, replace(STOPPED, has_data=False), was_closed=True)
    assert run.events == ["start Kafka"]


def test_service_is_not_started_if_its_disks_would_fill_up(run):
    hooks = {"explain_lack_of_space": lambda *_: "too small"}
    with pytest.raises(OperationError, match="too small"):
        run(lifecycle.ensure_service_started, STOPPED, hooks)
    assert run.events == ["start Kafka"]


@pytest.mark.parametrize(
    ("observed", "events"),
    [
        (OUTDATED, ["health check", "its configuration changed", "restart", "wait"]),
        (CURRENT, ["Kafka runs with the declared configuration"]),
        (STOPPED, ["Kafka runs with the declared configuration"]),
        (replace(STOPPED, under_way=True), ["start Kafka", "start", "wait"]),
    ],
)
def test_only_an_outdated_service_is_restarted_in_its_turn(run, observed, events):
    assert run(lifecycle.restart_if_outdated, observed, of=["a"]) == events


def test_failed_health_check_prevents_the_restart(run):
    with pytest.raises(OperationError, match="out of sync"):
        run(
            lifecycle.restart_if_outdated,
            OUTDATED,
            {"explain_unsafe_stop": lambda *_: "out of sync"},
        )
    assert not run.events


def test_plan_omits_the_restart_of_a_service_that_its_start_restarts(run):
    run.state.is_executing = False
    events = run(
        lifecycle.restart_if_outdated,
        OUTDATED,
        {"choose_start_action": lambda *_: StartAction.RESTART},
    )
    assert events == ["Kafka was already restarted, because it was not ready"]


@pytest.mark.parametrize("renews", [True, False])
def test_only_a_service_that_cannot_report_its_keystores_is_restarted_for_them(run, renews):
    differences = ["an old certificate", ""]
    events = run(
        lifecycle.ensure_keystores_loaded,
        replace(CURRENT, stores="new"),
        {"reloads_keystores": renews},
        stores_change=True,
        find_mismatch=lambda *_: differences.pop(0),
    )
    expected = [] if renews else ["health check", "restart"]
    assert [event for event in events if event in ("health check", "restart")] == expected


def test_batches_are_no_larger_than_pyinfras_pool(run, caplog):
    hosts = dict.fromkeys("abcdef", NODE)
    placement = ReplicaPlacement({name: set() for name in hosts})
    batching = lifecycle.BatchRestartHooks(lambda _: 6, lambda _: placement, lambda *_: "")
    service = run.make_service(batching=batching)
    schedule = service.get_restart_batch_schedule(hosts, hosts, "restart")
    assert [len(batch) for batch in schedule.planned] == [2, 2, 2]
    assert "add --parallel 3" in caplog.text
