import pytest

from strongbox.engine.facts import END
from strongbox.roles.kafka.config_precheck import ConfigCheckFact

NOISE = ["[0.004s][info][gc] Using G1", "log4j:WARN No appenders could be found for logger"]


@pytest.mark.parametrize(
    ("said", "why"),
    [
        ([], ""),
        (NOISE, ""),  # it was ended before it came to a verdict
        (
            [
                *NOISE,
                'Exception in thread "main" org.apache.kafka.common.config.ConfigException: '
                "Invalid value 0 for configuration log.roll.hours: Value must be at least 1",
                "\tat org.apache.kafka.common.config.ConfigDef.parseValue(ConfigDef.java:540)",
                "\t... 3 more",
            ],
            "Invalid value 0 for configuration log.roll.hours: Value must be at least 1",
        ),
        (
            ["Error occurred during initialization of VM", "Multiple garbage collectors selected"],
            "Error occurred during initialization of VM Multiple garbage collectors selected",
        ),
    ],
)
def test_what_kafka_says_is_one_line(said, why):
    assert ConfigCheckFact().process([*said, "", END]) == why


def test_a_connection_that_ended_gives_no_verdict():
    assert ConfigCheckFact().process(NOISE) is None
