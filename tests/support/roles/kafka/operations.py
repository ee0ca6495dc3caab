"""A simulated run of operations on brokers, for several test files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from pyinfra.api import Config, Inventory, State
from pyinfra.api.connect import connect_all
from pyinfra.api.state import StateStage
from pyinfra.context import ctx_config, ctx_host, ctx_inventory, ctx_state

from strongbox.engine import approval
from strongbox.engine.fact_cache import clear_fact_cache
from strongbox.engine.settings import CommonSettings
from strongbox.roles.kafka.files import expected_start_digests
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.host.partition_state import ReportedCluster, ReportedTopic
from strongbox.roles.kafka.layout import BrokerHost
from tests.support.hosts.call_replies import answer, problem
from tests.support.roles.kafka.files import PEM, host

NAMES = [f"@fake/kafka{number}" for number in (1, 2, 3)]
STORES = "0" * 64
ASKED = "read_partition_state"


def described(
    replicas: Sequence[int] = (1, 2, 3), isr: Sequence[int] = (1, 2, 3), leader: int | None = 2
) -> list[str]:
    """A host's reply for a cluster with one partition."""
    return answer(ReportedCluster(1, [ReportedTopic("t", 2, 2, [(0, leader, replicas, isr)])], {}))


def broker(number: int, **settings: Any) -> BrokerHost:
    common = CommonSettings(cluster="payments", hostname=f"kafka{number}.example.test")
    return host(PEM, common, kafka_broker_id=number, **settings)


def brokers(**settings: Any) -> dict[str, BrokerHost]:
    return {name: broker(number, **settings) for number, name in enumerate(NAMES, 1)}


def observed(node: BrokerHost, **more: Any) -> ObservedBroker:
    """Return the state of a responsive broker that is as declared and has data."""
    values: dict[str, Any] = {
        "running": True, "enabled": True, "has_data": True, "stores": STORES,
        "started_with": {**expected_start_digests(node), "stores": STORES},
        "broker_id": node.settings.broker_id, "internal_port": node.settings.internal_port,
    }  # fmt: skip
    return ObservedBroker(**{**values, **more})


@dataclass
class Run:
    """Three recorded brokers; ``answers`` is what commands print, by a part of the command."""

    answers: dict[str, dict[str, Any]]
    limit: list[str] | None = None
    executing: bool = True

    def __enter__(self) -> Run:
        data = {"fake_delay": 0.0, "fake_delay_jitter": 0.0}
        nobody = {"estimate_resync": problem("nobody serves")}
        hosts = [
            (name, {**data, "fake_responses": nobody | self.answers.get(name, {})})
            for name in NAMES
        ]
        inventory = Inventory((hosts, {}))
        self.state = State(inventory, Config())
        if self.limit is not None:
            self.state.limit_hosts = [inventory.get_host(name) for name in self.limit]
        self.state.current_stage = StateStage.Connect
        self.stack = ExitStack()
        self.stack.enter_context(ctx_state.use(self.state))
        self.stack.enter_context(ctx_inventory.use(inventory))
        self.stack.enter_context(ctx_config.use(self.state.config.copy()))
        connect_all(self.state)
        self.state.is_executing = self.executing
        # There is no plan, so an operator confirms each destructive change as it turns up.
        approval._get_approval().ask = lambda _changes: ""
        return self

    def __exit__(self, *_error: object) -> None:
        self.stack.close()

    def on(self, name: str) -> Any:
        return ctx_host.use(self.state.inventory.get_host(name))

    def commands(self, name: str, operation: Any, **arguments: Any) -> list[str]:
        with self.on(name):
            # pyinfra's state is one object for the whole process, and so is what was read before.
            clear_fact_cache()
            return [str(item.get_raw_value()) for item in operation._inner(**arguments)]

    def asked(self, name: str) -> list[str]:
        found: list[str] = self.state.inventory.get_host(name).connector.executed_commands
        return found


def answers(
    seen: Mapping[str, ObservedBroker], partitions: Sequence[str] = ()
) -> dict[str, dict[str, Any]]:
    return {
        name: {
            ASKED: partitions or described(),
            "broker_probe.probe_broker": answer(item),
        }
        for name, item in seen.items()
    }


def outdated(node: BrokerHost, **more: Any) -> ObservedBroker:
    return observed(node, started_with={"config": "1" * 64, "stores": STORES}, **more)
