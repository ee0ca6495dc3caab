"""Which brokers flush before they acknowledge, and what the plan says when that begins."""

import pytest

from strongbox.roles.kafka.deploy import describe_new_flush
from strongbox.roles.kafka.files import render_server_properties
from strongbox.roles.kafka.host.broker_probe import ObservedBroker, is_acking_from_memory
from tests.support.roles.kafka.files import host, properties

_WEAKER = {"kafka_allow_acks_from_memory": True}


@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"kafka_rack": "a"},  # the broker decides for each partition
        {"kafka_config": {"log.flush.interval.messages": 1}},  # a topic can override it
        {"kafka_config": {"log.flush.interval.messages": 500}},
        {"kafka_config": {"log.flush.interval.ms": 2**63 - 1}},
        {"kafka_config": {"log.flush.scheduler.interval.ms": 5000}},
    ],
)
def test_group_commit_is_on_whatever_the_flush_intervals(settings):
    assert properties(host(**settings))["strongbox.group.commit"] == "true"


def test_only_the_weaker_setting_turns_it_off():
    assert "strongbox.group.commit" not in properties(host(**_WEAKER))


def observe(settings):
    lines = [] if settings is None else render_server_properties(host(**settings)).splitlines()
    return ObservedBroker(acks_from_memory=is_acking_from_memory([*map(bytes.decode, lines)]))


def test_plan_names_the_new_flush_its_cost_and_the_alternatives():
    warning = describe_new_flush(observe(_WEAKER), host())
    for part in ("flush", "throughput", "kafka_rack", "kafka_allow_acks_from_memory"):
        assert part in warning


@pytest.mark.parametrize(("before", "after"), [(None, {}), ({}, {}), (_WEAKER, _WEAKER)])
def test_plan_is_silent_unless_acknowledgements_from_memory_end(before, after):
    assert describe_new_flush(observe(before), host(**after)) == ""
