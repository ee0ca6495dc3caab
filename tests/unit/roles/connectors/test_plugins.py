"""Plugins are installed as their makers publish them, and compared with Kafka's classes."""

import hashlib
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from strongbox.engine.archive_operations import install_archive_commands
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.roles import connectors
from strongbox.roles.connect.files import render_worker_files
from strongbox.roles.connectors import plugins
from strongbox.roles.connectors.host.kafka_release_probes import (
    find_classes_in_jars,
    probe_kafka_libs_folder,
)
from strongbox.roles.connectors.host.unpack_plugin import install_staged_plugin
from strongbox.roles.connectors.missing_kafka_classes import find_missing_kafka_classes
from strongbox.roles.connectors.plugins import PluginArchive
from tests.support.hosts.call_replies import call_locally
from tests.support.hosts.host_files import written
from tests.support.releases.installed_package import PROJECT
from tests.support.roles.connect.files import host
from tests.support.roles.connectors.plugins import (
    JAR,
    KAFKA,
    MOVED,
    STAYS,
    class_file,
    tarred,
    zipped,
)

PACKED = [
    ("sink.jar", JAR, "plugin.jar"),
    ("download", JAR, "plugin.jar"),
    ("sink.zip", zipped({"sink/manifest.json": "", "sink/lib/a.jar": JAR}), "sink/lib/a.jar"),
    ("sink.zip", zipped({"../a.jar": JAR}), "a.jar"),
    ("flat.tar.gz", tarred({"a.jar": JAR}), "a.jar"),
    ("dot.tar.gz", tarred({"./a.jar": JAR}), "a.jar"),
    ("folder.tar.gz", tarred({"sink/a.jar": JAR}), "a.jar"),
]
IDS = [name for name, *_ in PACKED]


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Runs the commands of an installation under umask 077, and returns the error, if any."""
    monkeypatch.setattr(plugins, "PLUGINS", str(tmp_path / "host"))

    def run(name, content):
        (tmp_path / name).write_bytes(content)
        digest = hashlib.sha512(content).hexdigest()
        plugin = PluginArchive(str(tmp_path / name), digest, holds=".", plugin="sink")
        Path(plugin.staged.directory, "left by a killed run").mkdir(parents=True)
        upload, stage = install_archive_commands(plugin.staged)
        shutil.copyfile(upload.src, upload.dest)
        subprocess.run(["sh", "-c", stage.get_raw_value()], input=b"", check=True)
        folders = plugin.staged.directory, plugin.directory
        try:
            call_locally(host_call(install_staged_plugin, *folders, plugin.is_jar), umask=0o077)
        except HostCallError as error:
            return error.reason
        return ""

    return run


@pytest.mark.parametrize(("name", "content", "arrives"), PACKED, ids=IDS)
def test_jars_are_installed_from_each_archive_format(tmp_path, install, name, content, arrives):
    assert install(name, content) == ""
    (folder,) = tmp_path.glob("host/*/*")
    assert folder.name == "sink" and [*folder.rglob("*.jar")] == [folder / arrives]
    assert (folder / arrives).read_bytes() == JAR
    assert all(path.stat().st_mode & 0o004 for path in (folder, *folder.rglob("*")))


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"<html>", "is not an archive"),
        (JAR[:40], "is damaged"),
        (tarred({"sink/README": b""}), "contains no jar"),
    ],
    ids=["page", "cut", "empty"],
)
def test_invalid_plugin_archive_is_not_installed(tmp_path, install, content, message):
    assert message in install("sink.zip", content)
    assert not [*tmp_path.glob("host/*/*")]


@pytest.mark.parametrize("content", [content for _, content, _ in PACKED], ids=IDS)
def test_kafka_class_that_a_plugin_needs_but_the_release_lacks_is_reported(tmp_path, content):
    (tmp_path / "plugin").write_bytes(content)
    (tmp_path / "kafka").write_bytes(KAFKA)
    assert find_missing_kafka_classes(f"{tmp_path}/plugin", False, f"{tmp_path}/kafka") == [MOVED]


def test_kafka_class_bundled_in_the_plugin_is_not_reported_as_missing(tmp_path):
    own = zipped({f"{MOVED}.class": class_file("org/apache/kafka/common/Other")})
    (tmp_path / "plugin").write_bytes(tarred({"a.jar": JAR, "b.jar": own, "._a.jar": b"macOS"}))
    (tmp_path / "kafka").write_bytes(KAFKA)
    assert find_missing_kafka_classes(f"{tmp_path}/plugin", False, f"{tmp_path}/kafka") == []


def test_probe_finds_the_workers_kafka_libs_and_the_classes_in_them(tmp_path):
    unit = tmp_path / "unit"
    assert probe_kafka_libs_folder(str(unit)) == ""
    unit.write_bytes(written(render_worker_files(host()), "kafka-connect.service").content)
    assert probe_kafka_libs_folder(str(unit)) == f"{host().software}/libs"
    (tmp_path / "a.jar").write_bytes(zipped({f"{MOVED}.class": b""}))
    assert find_classes_in_jars(str(tmp_path), [MOVED, STAYS]) == [MOVED]


def test_bundled_jars_match_the_java_librarys_dependency_version():
    pom = (PROJECT / "libraries/java/pom.xml").read_text()
    (version,) = re.findall(r"<jagged.version>(.*)</", pom)
    jars = (Path(connectors.__file__).parent / "jars").iterdir()
    assert {jar.stem.rpartition("-")[2] for jar in jars} == {version}
