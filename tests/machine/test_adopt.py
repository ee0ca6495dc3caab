"""`strongbox adopt --topics` against a real broker without TLS."""

from __future__ import annotations

from click.testing import CliRunner
from confluent_kafka.admin import NewTopic

from strongbox.cli import main
from strongbox.engine.host_calls import host_call
from strongbox.roles.access.settings import AccessSettings
from strongbox.roles.kafka.host.old_authorizer_probe import probe_old_authorizer
from strongbox.workflows.adopt.compatibility import (
    _describe_old_properties,
    derive_new_broker_settings,
)
from strongbox.workflows.adopt.existing_cluster import inspect_existing_cluster
from tests.machine.conftest import Broker, free_ports
from tests.support.hosts.simulated_calls import local_host


def test_adopt_command_prints_declarations_that_match_the_existing_topics(broker: Broker) -> None:
    own = {"retention.ms": "1000", "cleanup.policy": "compact,delete"}
    broker.create_topics(NewTopic("adopted", 3, 1, config=own), NewTopic("adopted-plain", 1, 1))
    result = CliRunner().invoke(main, ["adopt", "--topics", f"PLAINTEXT://{broker.address}"])
    assert result.exit_code == 0, result.output
    namespace: dict[str, dict[str, object]] = {}
    exec(result.stdout, namespace)
    found = AccessSettings(topics=namespace["access_topics"]).topics  # type: ignore[arg-type]
    assert found["adopted"].partitions == 3
    assert found["adopted"].settings == own
    assert found["adopted-plain"].settings == {}
    # The broker may have topics of other tests.
    (line,) = (
        it for it in result.stderr.splitlines() if ": replication factor 1 in the old cluster" in it
    )
    assert "adopted, adopted-plain" in line


def test_every_property_that_a_real_broker_sets_is_copied_or_named(broker: Broker) -> None:
    brokers = inspect_existing_cluster(broker.address).brokers
    config = derive_new_broker_settings(brokers).get("kafka_config", {})
    notes = "\n".join(_describe_old_properties(brokers))
    assert config["broker.session.timeout.ms"] == "600000"
    assert "super.users: not copied: set kafka_super_users" in notes
    assert "listener.name.guarded.plain.sasl.jaas.config: not copied" in notes
    assert "log.message.timestamp.after.max.ms: Kafka's default changes" in notes
    assert "log.retention.ms" not in notes


def test_authorizer_is_found_behind_a_broker_that_is_down(broker: Broker) -> None:
    down = {2: f"127.0.0.1:{free_ports(1)[0]}"}
    assert host_call(probe_old_authorizer, down | {1: broker.address}).run_on(local_host())
    assert not host_call(probe_old_authorizer, down).run_on(local_host())
