"""What a patch release of Kafka needs: its own classes, its new properties and its folder."""

import io
import json
import tarfile
import zipfile

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.connectors.plugins import EncryptionConverter
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.services.cve_advisories import list_cves_with_apache_classes
from strongbox.services.start_trial import build_start_trial
from strongbox.system.archive_spec import describe_archive
from strongbox.wiring import get_host_context
from strongbox.wiring.prechecks.replaced_class_precheck import _digest_local_classes
from strongbox.wiring.shared_role_inputs import archive_problems, build_log_redactor
from strongbox.workflows.verify.verification_inputs import list_weaker_settings
from tests.support.wiring.clusters import declare_cluster

KRAFT = ("controllers", "brokers", "connect")
COMPRESSION, GZIP = "common/compress/Compression", "common/compress/GzipCompression"
CHANGED = {COMPRESSION: "1" * 16, GZIP: "2" * 16, "image/ScramDelta": "4" * 16}


def declare(folder, release="4.4.1", groups=KRAFT, **settings):
    return declare_cluster(folder, release, groups, {"volumes_unencrypted": True, **settings})


def make_trial(cluster, host):
    here = get_host_context(cluster, host)
    return build_start_trial(here.service_role_input, here.service_role.files)


def write_archive(path, **files):
    with tarfile.open(path, "w:gz") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(f"k/{name}")
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))


def test_each_archive_gets_its_own_classes_and_converter(tmp_path):
    """ZooKeeper and workers too, although they run no replaced class."""
    cluster = declare(tmp_path, "3.9.3", ("zookeepers", "brokers", "connect"))
    for name in ("zookeepers1", "brokers1", "connect1"):
        redactor = build_log_redactor(cluster.nodes[name])
        assert redactor.directory.endswith(f"-{'0' * 16}")
        assert bool(redactor.originals) is (name == "brokers1")
    assert (
        EncryptionConverter("java", "/a").directory != EncryptionConverter("java", "/b").directory
    )


def test_review_holds_only_for_the_digests_that_the_refusal_printed():
    refusal = Redactor((), 2).describe_hidden_changes(CHANGED)
    printed = json.loads(refusal.partition("kafka_reviewed_classes = ")[2].split(" instead")[0])
    reviewed = Redactor((), 2, reviewed=tuple(printed.items()))
    assert reviewed.describe_hidden_changes(CHANGED) == ""
    assert reviewed.directory != Redactor((), 2).directory
    again = reviewed.describe_hidden_changes(CHANGED | {GZIP: "3" * 16})
    assert "has a changed GzipCompression, and" in again
    removed = reviewed.describe_hidden_changes({GZIP: "2" * 16, "image/ScramDelta": "4" * 16})
    assert "has a changed Compression, and" in removed


def test_only_the_jars_in_libs_of_a_local_archive_are_compared(tmp_path):
    jar = io.BytesIO()
    with zipfile.ZipFile(jar, "w") as content:
        content.writestr("org/apache/kafka/common/compress/Compression.class", "changed")
    for folder, count in (("libs", 1), ("examples", 0)):
        write_archive(tmp_path / folder, **{f"{folder}/a.jar": jar.getvalue()})
        assert len(_digest_local_classes(str(tmp_path / folder), *CHANGED)) == count


@pytest.mark.parametrize("host", ["controllers1", "brokers1"])
def test_apache_classes_reach_the_process_and_the_report(tmp_path, host):
    cluster = declare(tmp_path, kafka_apache_classes="Compression")
    assert "-Dstrongbox.apache.classes=Compression" in make_trial(cluster, host).java
    (line,) = (it for it in list_weaker_settings(cluster.nodes[host]) if "classes" in it)
    assert line.startswith("kafka_apache_classes = Compression: ")
    assert "CVE-2026-108106" in line


@pytest.mark.parametrize(
    ("name", "cve"),
    [
        ("Compression", "CVE-2026-114349"),
        ("ConfigTransformer", "CVE-2026-112375"),
        ("ByteBufferAccessor", "CVE-2026-111108"),
    ],
)
def test_apache_class_reopens_its_cve_where_kafka_has_no_fix(name, cve):
    (line,) = list_cves_with_apache_classes("3.9.3", [name])
    assert cve in line and f"remove {name} from kafka_apache_classes" in line
    assert list_cves_with_apache_classes("4.4.1", [name]) == []


def test_new_property_goes_to_the_trials_of_brokers_and_controllers(tmp_path):
    cluster = declare(
        tmp_path,
        kafka_config={"request.max.nesting": r"a\b", "num.io.threads": 4},
        kafka_new_properties=["request.max.nesting", "unused.name"],
        access_topics={"orders": {"max.nesting": 3}},
        access_new_properties=["max.nesting"],
    )
    assert archive_problems(cluster) == []
    assert cluster.access_settings.topics["orders"].settings == {"max.nesting": "3"}
    for host in ("controllers1", "brokers1"):
        trial = make_trial(cluster, host)
        assert trial.new_properties == ("request.max.nesting",)
        assert rb"request.max.nesting=a\\b" in trial.properties


def test_network_in_an_acl_is_refused_only_on_3_9(tmp_path):
    acls = {"etl": {"may_not": "All topic orders from 192.0.2.0/24"}}
    assert archive_problems(declare(tmp_path, access_acls=acls)) == []
    old = declare(tmp_path, "3.9.3", groups=("zookeepers", "brokers"), access_acls=acls)
    (problem,) = archive_problems(old)
    assert "Kafka 3.9 matches no network, such as 192.0.2.0/24" in problem


def test_property_of_kafka_4_is_accepted_on_3_9_only_as_a_backport(tmp_path):
    settings = {"kafka_config": {"group.streams.max.size": 9}, "groups": ("zookeepers", "brokers")}
    (problem,) = archive_problems(declare(tmp_path, "3.9.3", **settings))
    assert problem.endswith("list it in kafka_new_properties)")
    listed = declare(tmp_path, "3.9.3", kafka_new_properties="group.streams.max.size", **settings)
    assert archive_problems(listed) == []


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("ssl.new.option", "1", "strongbox manages TLS"),
        ("num.io.threads", "many", "must be a whole number"),
        ("new.store.password", "hunter2", "seems to be a secret"),
        ("strongbox.metrics", "/tmp", "is not a setting of a broker"),
        ("a.b=c\nsuper.users", "x", "is not a setting of a broker"),
        ("new.option", "1\nsuper.users=", "line breaks"),
    ],
)
def test_listing_a_property_as_new_lifts_no_other_refusal(tmp_path, name, value, message):
    with pytest.raises(SettingsError, match=message):
        declare(tmp_path, kafka_config={name: value}, kafka_new_properties=[name])


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"kafka_config": {"log.retention.hour": 1}}, "'log.retention.hours'.*kafka_new_prop"),
        ({"access_topics": {"a": {"retentoin.ms": 1}}}, "'retention.ms'.*access_new_properties"),
        ({"kafka_apache_classes": ["Readable"]}, "does not replace 'Readable': choose from"),
        ({"kafka_reviewed_classes": {"Codec": "0" * 16}}, "does not compare 'Codec'"),
        ({"kafka_reviewed_classes": {"Readable": "yes"}}, "needs the digest"),
        ({"kafka_jvm_options": "-Dstrongbox.apache.classes=Compression"}, "kafka_apache_classes"),
    ],
)
def test_invalid_setting_for_a_patch_release_is_refused(tmp_path, settings, message):
    with pytest.raises(SettingsError, match=message):
        declare(tmp_path, **settings)


@pytest.mark.parametrize("zookeeper", ["3.8.4", "3.8.6", "3.8.7"])
def test_kafka_3_has_the_same_folder_with_and_without_its_file(tmp_path, zookeeper):
    file = tmp_path / "kafka_2.13-3.9.3.tgz"
    absent = describe_archive(str(file), "ab" * 64)
    write_archive(file, **{f"libs/zookeeper-{zookeeper}.jar": b""})
    present = describe_archive(str(file), "ab" * 64)
    assert present.directory == absent.directory
    assert bool(present.packed_zookeeper_jars) is (zookeeper == "3.8.4")
