"""The checks and warnings of deploys/site.py before it restarts a service, on recorded hosts."""

import pytest

from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer

DEPLOY = """\
from pyinfra import host
from pyinfra.operations import server
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context
from strongbox.wiring.prechecks import restart_precheck, retention_precheck

restart_precheck.RestartPrecheck._is_software_installed = lambda _: {installed}
restart_precheck.RestartPrecheck._has_own_folders = lambda _: {installed}
check = restart_precheck.RestartPrecheck(get_host_context(begin_deploy(), host.name))
check.try_if_installed()
retention_precheck._announce_deleted_logs = lambda _: None
retention_precheck.announce_lower_limits(check.here)
check.warn_of_sole_broker()
check.try_after_installation()
server.shell(name="write the configuration", commands=["true"])
"""
INSTALL_CLASSES = """\
from pyinfra import host
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.roles.redaction import operations
from strongbox.roles.redaction.deploy import install_log_redactor
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context

operations.get_path_states = lambda paths: dict.fromkeys(paths, PathState(PathKind.ABSENT))
here = get_host_context(begin_deploy(), host.name)
install_log_redactor(here.redactor, here.java, here.archive.libs_directory)
"""
OUTDATED = {"running": True, "has_data": True, "started_with": {"config": "old"}}


@pytest.fixture
def run(inventory, pyinfra, tmp_path):
    def run(*words, installed=True, zookeeper=None, broker=None, error="", retention=None):
        (tmp_path / "step.py").write_text(DEPLOY.format(installed=installed))
        responses = {
            "server_probe.probe_zookeeper": answer(zookeeper or {}),
            "broker_probe.probe_broker": answer(broker or {}),
            "find_config_error": answer(error),
            "probe_properties_file": answer(retention or {}),
        }
        inventory.everywhere(fake_responses=responses)
        return pyinfra(inventory, str(tmp_path / "step.py"), *words)

    return run


@pytest.mark.parametrize(("installed", "how"), [(True, "--dry"), (False, "-y")])
def test_jvm_options_that_would_fail_at_start_stop_the_run_without_showing_secrets(
    run, installed, how
):
    result = run(how, installed=installed, zookeeper=OUTDATED, error="bad: password=CANARY")
    ended(result, 1, "ZooKeeper would not start with the declared zookeeper_jvm_options: bad")
    assert "CANARY" not in result.stdout + result.stderr


def test_dry_run_warns_once_that_a_shorter_log_retention_deletes_records(run):
    broker = OUTDATED | {"with_partitions": ["/srv/strongbox/kafka/data"]}
    result = run("--dry", broker=broker, retention={"log.retention.hours": "720"})
    ended(result, 0, "Kafka deletes records older than 7 days (so far: 30 days)", ", 1 destructive")
    assert (result.stdout + result.stderr).count("Kafka deletes") == 1


def test_dry_run_marks_each_lower_default_of_the_brokers(run):
    broker = OUTDATED | {"with_partitions": ["/srv/strongbox/kafka/data"]}
    former = {"log.cleaner.delete.retention.ms": "2592000000", "offsets.retention.minutes": "43200"}
    ended(
        run("--dry", broker=broker, retention=former), 0, ", 2 destructive",
        "tombstones older than 1 day (so far: 30 days)",
        "the offsets of groups that are idle for 7 days (so far: 30 days)",
    )  # fmt: skip


def test_dry_run_points_out_a_weaker_durability(run):
    broker = OUTDATED | {"with_partitions": ["/srv/strongbox/kafka/data"]}
    former = {"min.insync.replicas": "3", "default.replication.factor": "5"}
    ended(
        run("--dry", broker=broker, retention=former), 0, ", 0 destructive",
        "acknowledge records with fewer replicas: 2 (so far: 3)",
        "new topics get fewer replicas: 3 (so far: 5)",
    )  # fmt: skip


@pytest.mark.parametrize("is_weak", [False, True])
def test_dry_run_points_out_when_acknowledgements_from_memory_begin(run, inventory, is_weak):
    inventory.everywhere(kafka_allow_acks_from_memory=True)
    broker = OUTDATED | {"with_partitions": ["/srv/strongbox/kafka/data"]}
    output = ended(run("--dry", broker=broker | {"acks_from_memory": is_weak}), 0)
    assert ("a power cut can lose them" in output) is not is_weak


ROLL = """\
from pyinfra import host
from strongbox.roles.kafka import deploy
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context

deploy._check_config_would_start = deploy._check_planned_restarts = lambda *_: None
deploy.roll_brokers(get_host_context(begin_deploy(), host.name).brokers, bool, bool)
"""


@pytest.mark.parametrize(("racks", "count"), [("abc", 1), ("aab", 0)])
def test_upgrade_of_three_racks_names_the_new_flush_once(
    inventory, pyinfra, tmp_path, racks, count
):
    for (_, data), rack in zip(inventory.groups["brokers"], racks, strict=True):
        broker = OUTDATED | {"internal_port": 9093, "exempts_three_racks": True, "rack": rack}
        data["fake_responses"] = {"broker_probe.probe_broker": answer(broker)}
    (deploy := tmp_path / "roll.py").write_text(ROLL)
    output = ended(pyinfra(inventory, str(deploy), "--dry"), 0)
    assert output.count("kafka_allow_acks_from_memory = True") == count


@pytest.mark.parametrize("broker", [OUTDATED | {"internal_port": 9093}, {"internal_port": 9093}])
def test_sole_broker_is_warned_of_only_if_it_restarts(run, inventory, broker):
    del inventory.groups["brokers"][1:]
    inventory.everywhere(kafka_default_replication_factor=1, kafka_min_insync_replicas=1)
    assert ("no redundancy" in ended(run("--dry", broker=broker), 0)) is ("running" in broker)


TRIALS = """\
from pyinfra import host
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context
from strongbox.wiring import host_roles
from strongbox.wiring.prechecks import restart_precheck

host_roles.java_change_precheck.try_new_java = lambda *_: None
host_roles.hybrid_key_exchange_precheck.try_new_tls_clients = lambda _: None
restart_precheck.RestartPrecheck._is_software_installed = lambda _: False
restart_precheck.RestartPrecheck._is_trial_due = lambda it: (
    it.here.node.unit == "kafka" or it.here.name == "@fake/kafka1"
)
get_host_context(begin_deploy(), host.name).get_role(host_roles.SuitabilityHostRole).install()
"""


def test_trial_of_a_service_names_only_its_own_hosts(inventory, pyinfra, tmp_path):
    """ZooKeeper is the first service of kafka1, and Kafka that of the other brokers."""
    archive = {key: it for key, it in inventory.data("zk1").items() if "archive" in key}
    inventory.groups["zookeepers"][0] = ("@fake/kafka1", {"zookeeper_id": 1, **archive})
    (deploy := tmp_path / "trials.py").write_text(TRIALS)
    ended(
        pyinfra(inventory, str(deploy), "--dry"), 0,
        "\nZooKeeper: try the new configuration [@fake/kafka1]\n",
        "\nKafka: try the new configuration [@fake/kafka1 @fake/kafka2 @fake/kafka3]\n",
    )  # fmt: skip


@pytest.mark.parametrize(("installed", "how"), [(True, "--dry"), (False, "-y")])
def test_new_property_is_tried_before_a_first_start_too(run, inventory, installed, how):
    assert run(how, installed=installed, error="no such property").returncode == 0
    inventory.everywhere(kafka_config={"max.nesting": 1}, kafka_new_properties=["max.nesting"])
    ended(run(how, installed=installed, error="no such property"), 1, "no such property")


def test_changed_class_that_only_the_host_can_read_stops_the_run(inventory, pyinfra, tmp_path):
    """As with an archive that the host downloads."""
    (deploy := tmp_path / "classes.py").write_text(INSTALL_CLASSES)
    changed = answer({"common/compress/Compression": "1" * 16})
    inventory.everywhere(fake_responses={"probe_class_digests": changed})
    result = pyinfra(inventory, str(deploy), "-y")
    ended(result, 1, "Kafka's archive has a changed Compression", "kafka_apache_classes")
    assert pyinfra(inventory, str(deploy), "-y", "--limit", "zookeepers").returncode == 0
