"""strongbox's classes with the jars of a patch release that changes what they replace."""

import base64
import re
import subprocess
import zipfile

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_3_PREVIOUS, KAFKA_4
from strongbox.roles.redaction.host.class_digests import probe_class_digests
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.services.replaced_classes import APACHE_CLASSES_OPTION, REPLACED_NAMES
from tests.support.execution.speed import JAVA
from tests.support.execution.thorough import takes_long
from tests.support.local.software import jars
from tests.support.releases.changed_kafka_archive import compile_compression, copy_jars


def make_redactor(release, **options):
    return Redactor(load_redaction_rules(), 2 if release is KAFKA_4 else 1, **options)


def compare(redactor, libs):
    return redactor.describe_hidden_changes(probe_class_digests(str(libs), redactor.originals))


def install(redactor, libs, folder):
    command = redactor.build_install_command("java", str(libs)).replace("/opt/", f"{folder}/")
    sources = base64.b64encode(redactor.build_source_archive()).decode()
    return subprocess.run(["sh", "-c", command], input=sources, capture_output=True, text=True)


@pytest.mark.parametrize(
    "release",
    [KAFKA_3, KAFKA_4, pytest.param(KAFKA_3_PREVIOUS, marks=takes_long)],
    ids=lambda release: release.version,
)
def test_apaches_releases_have_the_known_originals(release):
    redactor = make_redactor(release)
    assert {*probe_class_digests(str(jars(release)), redactor.originals)} == {*redactor.originals}
    assert compare(redactor, jars(release)) == ""


@pytest.mark.parametrize(
    ("release", "changed", "replacement"),
    [
        (KAFKA_3, "common/compress/Compression", "Compression"),
        (KAFKA_3, "common/compress/Compression$Builder", "Compression"),
        (KAFKA_3, "common/config/ConfigTransformer$ConfigVariable", "ConfigTransformer"),
        (KAFKA_3, "common/protocol/ByteBufferAccessor", "ByteBufferAccessor"),
        (KAFKA_3, "common/protocol/Readable", "ByteBufferAccessor"),
        (KAFKA_3, "common/protocol/Writable", "ByteBufferAccessor"),
        (KAFKA_4, "common/compress/Compression$Added", "Compression"),
        (KAFKA_4, "common/compress/GzipCompression", "Compression"),
        (KAFKA_4, "image/ScramDelta", "ScramDelta"),
        (KAFKA_4, "common/protocol/ByteBufferAccessor", ""),
        (KAFKA_4, "common/compress/ZstdCompression", ""),
    ],
    ids=lambda item: getattr(item, "version", item),
)
def test_changed_class_in_any_jar_is_refused_if_a_replacement_would_hide_it(
    tmp_path, release, changed, replacement
):
    libs = copy_jars(jars(release), tmp_path / "libs")
    with zipfile.ZipFile(libs / "a-fix.jar", "w") as jar:
        jar.writestr(f"org/apache/kafka/{changed}.class", "changed")
    refusal = compare(make_redactor(release), libs)
    assert f'kafka_apache_classes = ["{replacement}"]' in refusal if replacement else not refusal
    assert compare(make_redactor(release, apache_classes=(replacement,)), libs) == ""


@pytest.mark.parametrize(
    "release", [KAFKA_4, pytest.param(KAFKA_3, marks=takes_long)], ids=lambda it: it.version
)
@takes_long
def test_replacement_that_lacks_apaches_new_method_is_not_installed(tmp_path, release):
    classes = compile_compression(jars(release), tmp_path / "changed")
    libs = copy_jars(jars(release), tmp_path / "libs", classes)
    refused = install(make_redactor(release), libs, tmp_path)
    assert refused.returncode == 1
    assert "Compression does not fit Kafka's archive (it lacks int windowSize())" in refused.stderr
    assert [*(tmp_path / "strongbox/classes").iterdir()] == []


@takes_long
def test_classes_are_not_installed_if_kafka_reads_batches_without_the_limits(tmp_path):
    class Bypassed(Redactor):
        @property
        def _source_files(self):
            files, name = super()._source_files, "kafka/Compression.java"
            return files | {name: files[name].replace(b"LimitedCodec.around", b"")}

    refused = install(Bypassed(load_redaction_rules(), 2), jars(KAFKA_4), tmp_path)
    assert refused.returncode == 1
    assert "Kafka reads batches without the limits" in refused.stderr


@takes_long
@pytest.mark.parametrize("name", REPLACED_NAMES)
def test_only_the_class_in_kafka_apache_classes_comes_from_kafkas_jar(tmp_path, name):
    redactor = make_redactor(KAFKA_3, apache_classes=(name,))
    assert install(redactor, jars(KAFKA_3), tmp_path).returncode == 0
    folder = redactor.directory.replace("/opt/", f"{tmp_path}/")
    loaded = subprocess.check_output(
        [*JAVA, "-verbose:class", APACHE_CLASSES_OPTION + name,
         "-cp", f"{jars(KAFKA_3)}/*:{folder}", "strongbox.Start", "strongbox.RedactingLayout"],
        text=True,
    )  # fmt: skip
    replaced = [it for it in REPLACED_NAMES if re.search(rf"\.{it} source: (?!file:)", loaded)]
    assert replaced == [it for it in REPLACED_NAMES if it != name]
