import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.engine.fact_cache import clear_fact_cache
from strongbox.engine.host_calls import host_call
from strongbox.roles.kafka import deploy
from strongbox.roles.kafka.files import render_broker_files
from strongbox.services.host.config_check import find_config_error, summarize_config_error
from strongbox.services.start_trial import build_start_trial
from tests.support.hosts.call_replies import call_locally
from tests.support.roles.kafka.operations import NAMES, Run, broker, outdated

NOISE = ["[0.004s][info][gc] Using G1", "log4j:WARN No appenders could be found for logger"]


@pytest.mark.parametrize(
    ("messages", "why"),
    [
        ([], ""),
        (NOISE, ""),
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
def test_kafka_config_error_is_summarized_in_one_line(messages, why):
    assert summarize_config_error("\n".join([*messages, ""])) == why


def test_config_check_fails_on_an_incomplete_reply():
    with Run({NAMES[0]: {"find_config_error": NOISE}}) as run, run.on(NAMES[0]):
        clear_fact_cache()
        with pytest.raises(OperationError, match="find_config_error failed"):
            deploy._check_config_would_start(outdated(broker(1)), broker(1))


def test_config_check_reports_no_error_before_kafka_is_installed():
    trial = build_start_trial(broker(1), render_broker_files(broker(1)))
    assert call_locally(host_call(find_config_error, trial)) == ""
