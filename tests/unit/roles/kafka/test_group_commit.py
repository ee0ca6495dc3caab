"""Which brokers flush before they acknowledge, and what the plan says when that begins."""

import re

import pytest

from strongbox.roles.kafka.deploy import describe_new_flush
from strongbox.roles.kafka.files import render_server_properties
from strongbox.roles.kafka.host.broker_probe import ObservedBroker, parse_durability
from tests.support.roles.kafka.files import host, properties

_WEAKER = {"kafka_allow_acks_from_memory": True}
_INTERVAL, _SCHEDULER = "log.flush.interval.ms", "log.flush.scheduler.interval.ms"
_NEVER = 2**63 - 1
_RELEASED = """\
# A record is on disk before it is acknowledged, unless its replicas are in three racks.
strongbox.group.commit=true
broker.rack={}
"""


@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"kafka_rack": "a"},
        {"kafka_config": {"log.flush.interval.messages": 1}},  # a topic can override it
        {"kafka_config": {"log.flush.interval.messages": 500}},
        {"kafka_config": {"log.flush.interval.ms": 2**63 - 1}},
        {"kafka_config": {"log.flush.scheduler.interval.ms": 5000}},
    ],
)
def test_group_commit_is_on_whatever_the_flush_intervals(settings):
    found = properties(host(**settings))
    assert found["strongbox.group.commit"] == "true"
    assert "strongbox.flushes.per.second" not in found


@pytest.mark.parametrize(
    "config",
    [
        {},
        {"log.flush.interval.messages": _NEVER},
        {_SCHEDULER: 5000},
        {_INTERVAL: 0},
        {_INTERVAL: 600_000, _SCHEDULER: 600_000},
    ],
)
def test_weaker_setting_replaces_it_with_a_periodic_flush(config):
    node = host(**_WEAKER, kafka_config=config)
    found = properties(node)
    assert "strongbox.group.commit" not in found
    assert found["strongbox.flushes.per.second"] == "100"
    for name, default in ((_INTERVAL, _NEVER), (_SCHEDULER, 1000)):
        assert found[name] == str(config.get(name, default))
        assert render_server_properties(node).decode().count(f"\n{name}=") == 1


@pytest.mark.parametrize(
    ("name", "value", "settings"),
    [
        *((_SCHEDULER, value, _WEAKER) for value in (_NEVER, 600_001, 0, -1)),
        *((_INTERVAL, value, _WEAKER) for value in (_NEVER - 1, 600_001, -1)),
        ("log.initial.task.delay.ms", _NEVER, _WEAKER),
        (_SCHEDULER, _NEVER, {}),
    ],
)
def test_interval_that_ends_the_periodic_flush_is_named(name, value, settings):
    (line,) = host(**settings, kafka_config={name: value}).settings.find_endless_flush_intervals()
    assert re.search(f"{name} = {value}, .* rarely or never: remove it", line)


@pytest.mark.parametrize("config", [{}, {_INTERVAL: _NEVER}, {_INTERVAL: 1000, _SCHEDULER: 1000}])
def test_intervals_that_keep_a_periodic_flush_are_not_named(config):
    assert host(**_WEAKER, kafka_config=config).settings.find_endless_flush_intervals() == []


def render(racks, **settings):
    return [render_server_properties(host(**settings, kafka_rack=it)).decode() for it in racks]


def describe(configurations, **settings):
    """Return the plan's warning for the first of the brokers that have these configurations."""
    observed = {
        str(number): ObservedBroker(
            internal_port=9093 if text else None, **parse_durability(text.splitlines())
        )
        for number, text in enumerate(configurations)
    }
    return describe_new_flush(
        "0", observed, dict.fromkeys(observed, host(kafka_rack="z", **settings))
    )


@pytest.mark.parametrize(
    "before",
    [
        render("a", **_WEAKER),
        [*map(_RELEASED.format, "abc")],
        [_RELEASED.format("a"), *render("bc")],  # the others were upgraded with --limit
        [*map(_RELEASED.format, "ab"), ""],
    ],
    ids=["weaker setting", "three racks", "last of three racks", "skipped host"],
)
def test_plan_names_the_new_flush_and_the_setting(before):
    for part in ("flush", "three racks", "throughput", "kafka_allow_acks_from_memory"):
        assert part in describe(before)
    assert describe(before, **_WEAKER) == ""


@pytest.mark.parametrize(
    "before",
    [
        [""],
        render("abc"),
        [*map(_RELEASED.format, "aab")],
        [*map(_RELEASED.format, ["", "a", "b"])],
    ],
    ids=["new host", "upgraded", "two racks", "two racks and none"],
)
def test_plan_is_silent_unless_acknowledgements_from_memory_end(before):
    assert describe(before) == ""
