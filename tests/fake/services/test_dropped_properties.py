"""pyinfra does not merge dictionaries, so a run warns of the properties that a host loses."""

import pytest

from tests.fake.conftest import ended

SHARED = {"log.retention.hours": 720, "num.partitions": 6}


@pytest.fixture
def run(inventory, pyinfra, tmp_path):
    path = tmp_path / "deploy.py"
    path.write_text("from strongbox.runtime.deploy_startup import begin_deploy\nbegin_deploy()\n")
    inventory.all["kafka_config"] = SHARED
    return lambda *options: ended(pyinfra(inventory, str(path), "--dry", *options), 0)


def test_host_kafka_config_that_replaces_the_groups_gives_a_warning(inventory, run):
    for name in ("kafka1", "kafka2"):
        inventory.data(name)["kafka_config"] = {"broker.rack": name, "num.partitions": 6}
    assert run().count(
        "@fake/kafka1, @fake/kafka2: the kafka_config of the host replaces that of the group all, "
        "so these properties are not set: log.retention.hours. Repeat them in the kafka_config of "
        "the host\n"
    ) == 1  # fmt: skip


def test_kafka_config_on_the_command_line_that_replaces_the_groups_gives_a_warning(run):
    output = run("--data", 'kafka_config={"num.partitions": 3}')
    assert "@fake/kafka3: the kafka_config of --data replaces that of the group all" in output
    assert "zk1" not in output


def test_no_warning_when_only_values_are_overridden(inventory, run):
    inventory.data("kafka1")["kafka_config"] = SHARED | {"log.retention.hours": 24}
    assert "kafka_config" not in run()


def test_harmful_property_gives_one_warning_before_any_host_is_contacted(inventory, pyinfra):
    inventory.all["kafka_config"] = {"log.cleaner.enable": False}
    result = pyinfra(inventory, "deploys/site.py", "--dry")
    assert (result.stdout + result.stderr).count("log.cleaner.enable = false ends all") == 1
