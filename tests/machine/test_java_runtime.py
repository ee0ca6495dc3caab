"""Real Java runtimes with fewer modules are refused, and the required ones are enough."""

import shutil
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.engine.host_calls import host_call
from strongbox.services.host.java_switch_probe import JavaState, inspect_java
from strongbox.wiring.prechecks.java_change_precheck import JAVA_MODULES
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.local.local_cluster import LocalCluster
from tests.support.local.software import jars

FULL = Path(shutil.which("java") or "java").resolve()


def inspect(java, needs_keytool=False):
    return call_locally(host_call(inspect_java, str(java), [*JAVA_MODULES], needs_keytool))


def write_launcher(folder, script):
    (folder / "java").touch(0o755)
    (folder / "java").write_text(f"#!/bin/sh\n{script}\n")
    return folder / "java"


def test_java_of_the_distribution_is_accepted():
    assert inspect(FULL, needs_keytool=True) == JavaState(True)


def test_jre_without_the_compiler_is_refused_with_the_fix(tmp_path):
    modules = "java.se,jdk.crypto.ec,jdk.unsupported,jdk.zipfs"
    java = write_launcher(tmp_path, f'exec {FULL} --limit-modules {modules} "$@"')
    (defect,) = inspect(java).defects
    assert defect.startswith("lacks the module jdk.compiler: set common_java to a full JDK")


def test_link_without_keytool_is_refused_only_for_pkcs12(tmp_path):
    (java := tmp_path / "java").symlink_to(FULL)
    assert inspect(java) == JavaState(True)
    (defect,) = inspect(java, needs_keytool=True).defects
    assert f"has no {tmp_path}/keytool" in defect


@pytest.mark.parametrize(
    "script", ["echo java.base@11.0.24", "echo Unrecognized option: --list-modules >&2; exit 1"]
)
def test_older_java_is_refused(tmp_path, script):
    (defect,) = inspect(write_launcher(tmp_path, script)).defects
    assert defect.startswith("is older than Java 17")


def test_missing_or_broken_java_does_not_run(tmp_path):
    assert inspect(tmp_path / "java") == JavaState()
    assert inspect(write_launcher(tmp_path, "exit 1")) == JavaState()


@takes_long
@pytest.mark.parametrize("release", [KAFKA_3, KAFKA_4], ids=lambda release: release.version)
def test_runtime_with_only_the_required_modules_compiles_and_serves(release, tmp_path):
    modules, java = ",".join([*JAVA_MODULES, "jdk.crypto.ec"]), tmp_path / "jre/bin/java"
    subprocess.run(["jlink", "--add-modules", modules, "--output", tmp_path / "jre"], check=True)
    assert inspect(java, needs_keytool=True) == JavaState(True)
    (source := tmp_path / "Uses.java").write_text("class Uses { kafka.Kafka server; }")
    compiler = [java, "-m", "jdk.compiler/com.sun.tools.javac.Main", "--source", "17"]
    path = ":".join(map(str, jars(release).glob("kafka_2*.jar")))
    subprocess.run([*compiler, "-proc:none", "-cp", path, source], check=True)
    with LocalCluster(tmp_path, release, str(java)) as cluster:
        cluster.start_controller()
        broker = cluster.start_broker(1, {"SCRAM": {"auth": "scram"}})
        cluster.create_topics(broker, ["orders"])
        errors = []
        for listener, protocol in (("CLIENT", "ssl"), ("SCRAM", "sasl_ssl")):
            producer = Producer(cluster.client_config(broker, listener, protocol))
            producer.produce("orders", b"record", on_delivery=lambda error, _: errors.append(error))
            producer.flush(HANGS_S)
        assert errors == [None, None]
    logs = [*tmp_path.glob("*/console"), *tmp_path.rglob("server.log")]
    assert [it for it in logs if "NoClassDefFoundError" in it.read_text()] == []
