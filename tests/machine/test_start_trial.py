"""The configuration check before a restart, with real Java and Kafka and the rendered files."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.engine.host_calls import host_call
from strongbox.services.host.config_check import find_config_error
from strongbox.services.start_trial import build_start_trial
from strongbox.wiring import get_host_context
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.local.software import compiled, jars
from tests.support.wiring.clusters import declare_cluster

PREFIXES = {"zookeepers": "zookeeper", "controllers": "controller", "brokers": "kafka"}
TUNED = "-server -Xms2g -Xmx2G -XX:G1HeapRegionSize=32M -XX:+AlwaysPreTouch -Xmn1g -Dx='a b%'"


@pytest.fixture
def trial(tmp_path):
    def run(release, group, java=None, with_classes=False, **settings):
        groups = ("zookeepers" if release is KAFKA_3 else "controllers", "brokers", "connect")
        prefix = PREFIXES.get(group, group)
        settings = {
            name if "_config" in name or name.startswith("kafka_") else f"{prefix}_{name}": it
            for name, it in settings.items()
        }
        settings["volumes_unencrypted"] = True
        here = get_host_context(
            declare_cluster(tmp_path, release.version, groups, settings), f"{group}1"
        )
        node = here.service_role_input
        check = build_start_trial(node, here.service.lifecycle.render_files(node))
        (folder := tmp_path / "tmp").mkdir()
        if with_classes:
            opt = compiled(here.redactor, jars(release))
            check = replace(check, classes=check.classes.replace("/opt", opt))
        check = replace(
            check,
            java=(java or check.java[0], *check.java[1:]),
            software=str(jars(release).parent),
            user="root",
            folder=str(folder),
            # Use IP addresses, as ZooKeeper would resolve its servers' names.
            properties=check.properties.replace(b"=zookeepers", b"=127.0.0."),
        )
        found = call_locally(host_call(find_config_error, check))
        assert not [*folder.iterdir()]
        return found

    return run


@pytest.mark.parametrize(
    ("release", "group"),
    [
        (KAFKA_3, "zookeepers"),
        (KAFKA_4, "brokers"),
        pytest.param(KAFKA_3, "brokers", marks=takes_long),
        pytest.param(KAFKA_3, "connect", marks=takes_long),
        pytest.param(KAFKA_4, "controllers", marks=takes_long),
        pytest.param(KAFKA_4, "connect", marks=takes_long),
    ],
    ids=lambda item: getattr(item, "version", item),
)
def test_start_trial_accepts_common_jvm_tuning_options(trial, release, group):
    assert trial(release, group, heap="2G", jvm_options=TUNED) == ""


@takes_long
@pytest.mark.parametrize(
    ("release", "group"),
    [
        (KAFKA_3, "zookeepers"),
        *((release, group) for release in (KAFKA_3, KAFKA_4) for group in ("brokers", "connect")),
        (KAFKA_4, "controllers"),
    ],
    ids=lambda item: getattr(item, "version", item),
)
def test_start_trial_passes_with_strongboxs_classes(trial, release, group):
    assert trial(release, group, with_classes=True) == ""


@takes_long
def test_start_trial_loads_strongboxs_classes(trial):
    config = {"replica.selector.class": "strongbox.Rights"}
    found = trial(KAFKA_4, "brokers", with_classes=True, kafka_config=config)
    assert "strongbox.Rights is not a org." in found


@pytest.mark.parametrize("group", ["brokers", pytest.param("controllers", marks=takes_long)])
def test_start_trial_refuses_a_new_property_that_kafka_lacks(trial, group):
    config = {"max.nesting": 1, "num.io.threads": 2}
    found = trial(KAFKA_4, group, kafka_config=config, kafka_new_properties=[*config])
    assert found == "max.nesting is in kafka_new_properties, but this Kafka has no such property"


def test_jvm_start_precheck_passes_on_a_jre_without_jdk_files(trial, tmp_path):
    """Compiling with --release needs ct.sym, which only a JDK is sure to have."""
    installed, home = Path(shutil.which("java")).resolve().parents[1], tmp_path / "runtime"
    for file in (it for part in ("bin", "conf", "lib") for it in (installed / part).rglob("*")):
        copy = home / file.relative_to(installed)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.name in ("java", "libjli.so", "libjava.so", "libjvm.so"):  # these locate JAVA_HOME
            shutil.copy(file, copy)
        elif file.is_file() and file.name != "ct.sym":
            copy.symlink_to(file)
    assert trial(KAFKA_3, "zookeepers", java=str(home / "bin/java")) == ""


def test_valid_jvm_options_do_not_conflict_with_those_of_the_start_precheck(trial):
    options = (
        "--add-exports=java.base/sun.nio.ch=ALL-UNNAMED --enable-preview -XX:+UseSerialGC "
        "-XX:OldSize=512m"
    )
    assert trial(KAFKA_3, "zookeepers", heap="1g", jvm_options=options) == ""


@takes_long
@pytest.mark.parametrize("collector", ["Z", "Parallel"])
def test_start_trial_accepts_other_garbage_collectors(trial, collector):
    assert trial(KAFKA_4, "controllers", jvm_options=[f"-XX:+Use{collector}GC"]) == ""


@pytest.mark.parametrize("group", ["zookeepers", "controllers", "brokers", "connect"])
def test_every_option_that_java_rejects_is_named(trial, group):
    options = "-XX:+UseG2GC -XX:G1NewSizePercent=10 -XX:MaxGCPauseMillis=soon -Xss1k"
    found = trial(KAFKA_3 if group == "zookeepers" else KAFKA_4, group, jvm_options=options)
    for part in ("'UseG2GC'", "'G1NewSizePercent' is experimental", "=soon", "stack size"):
        assert part in found


@takes_long
@pytest.mark.parametrize(
    ("release", "group", "config", "why"),
    [
        (KAFKA_3, "brokers", {"replica.fetch.wait.max.ms": 99999999}, "should always be at least"),
        (KAFKA_3, "brokers",
         {"kafka.metrics.reporters": "kafka.Absent", "replica.selector.class": "java.lang.String"},
         "reporters: Kafka's archive has no class kafka.Absent|String is not a org."),
        (KAFKA_4, "brokers", {"log.roll.ms": 0}, "log.roll.ms"),
        (KAFKA_4, "brokers",
         {"log.cleaner.min.compaction.lag.ms": 9, "log.cleaner.max.compaction.lag.ms": 1},
         "min.compaction.lag.ms"),
        (KAFKA_4, "brokers", {"log.cleaner.dedupe.buffer.size": 1 << 30}, "fit into the heap"),
        (KAFKA_4, "controllers", {"create.topic.policy.class.name": "a.Policy"}, "class a.Policy"),
        (KAFKA_4, "connect", {"value.converter": "example.Avro", "producer.linger.ms": "5s"},
         "example.Avro|producer.linger.ms"),
    ],
    ids=lambda item: getattr(item, "version", None),
)  # fmt: skip
def test_start_trial_reports_config_that_kafka_rejects(trial, release, group, config, why):
    name = "connect_config" if group == "connect" else "kafka_config"
    found = trial(release, group, **{name: config})
    assert all(part in found for part in why.split("|")), found
