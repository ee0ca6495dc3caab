"""The SBOM of real jars, and the state of the root file system."""

import hashlib
import io
import json
import zipfile

import pytest

from strongbox.compliance.stored_reports import load_stored_reports
from strongbox.engine.host.root_encryption import is_device_encrypted, is_root_encrypted
from strongbox.workflows.verify.host.host_state import Unreadable
from strongbox.workflows.verify.host.jar_listing import list_jars
from strongbox.workflows.verify.model import HostInspection
from strongbox.workflows.verify.report import VerificationReport, store_report
from tests.support.verification.cbom import validated
from tests.support.verification.checks import declared
from tests.support.verification.report import FOUND, NOW, inspected, shown


def make_jar(path, *artifacts):
    path.parent.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(path, "w") as jar:
        for group, name, version in map(str.split, artifacts):
            text = f"#Maven\r\nversion={version}\r\ngroupId={group}\r\nartifactId={name}\r\n"
            jar.writestr(f"META-INF/maven/{group}/{name}/pom.properties", text)


def report_of(**hosts):
    expected = {name: declared(name) for name in hosts}
    return VerificationReport.from_results("payments", expected, hosts, FOUND[2:3], NOW)


@pytest.mark.parametrize(("classes", "comment"), [(0, 65535), (3000, 0), (66000, 1)])
def test_pom_is_found_before_many_classes_or_a_long_comment(tmp_path, classes, comment):
    make_jar(tmp_path / "a.jar", "io.netty netty-common 4.1")
    content = io.BytesIO((tmp_path / "a.jar").read_bytes())
    with zipfile.ZipFile(content, "a") as jar:
        jar.comment = b"x" * comment
        for number in range(classes):
            jar.writestr(zipfile.ZipInfo(f"io/netty/{number}.class"), b"")
    (tmp_path / "a.jar").write_bytes(content.getvalue())
    assert list_jars([tmp_path])[0].artifacts == [("io.netty", "netty-common", "4.1")]


def test_each_jar_and_embedded_library_has_its_package_url(tmp_path):
    libs = tmp_path / "kafka/libs"
    for name in ("kafka_2.13-4.4.0", "connect-api-4.4.0", "zstd-jni-1.5.7-17", "own"):
        make_jar(libs / f"{name}.jar")
    netty = "io.netty netty-common 4.1.125.Final"
    make_jar(libs / "netty-common-4.1.125.Final.jar", netty, "org.jctools jctools-core 4.0.5")
    make_jar(tmp_path / "plugin/lib/kafka-connect-jdbc-4.4.0.jar")
    (libs / "damaged-1.jar").write_text("no zip file")
    host = inspected(jars=list_jars([tmp_path / name for name in ("kafka", "plugin", "absent")]))
    folder = store_report(report_of(kafka1=host, kafka2=host), str(tmp_path / "evidence"))
    sbom = validated((folder / "sbom.json").read_text())
    by_name = {item["name"]: item for item in sbom["components"]}
    assert {name: item.get("purl") for name, item in by_name.items()} == {
        "kafka_2.13": "pkg:maven/org.apache.kafka/kafka_2.13@4.4.0",
        "connect-api": "pkg:maven/org.apache.kafka/connect-api@4.4.0",
        "zstd-jni": "pkg:maven/com.github.luben/zstd-jni@1.5.7-17",
        "netty-common": "pkg:maven/io.netty/netty-common@4.1.125.Final",
        "jctools-core": "pkg:maven/org.jctools/jctools-core@4.0.5",
        "kafka-connect-jdbc": None,
        "own": None,
        "damaged": None,
    }
    assert by_name["damaged"]["hashes"][0]["content"] == hashlib.sha256(b"no zip file").hexdigest()
    assert by_name["own"]["evidence"]["occurrences"] == [
        {"location": f"{name}:{libs}/own.jar"} for name in ("kafka1", "kafka2")
    ]
    (folder / "sbom.json").write_text("{}")
    assert "sbom.json was modified" in load_stored_reports(folder.parent).unread[folder.name]


def test_hosts_whose_jars_are_unknown_are_named():
    made = report_of(
        kafka1=inspected(jars=Unreadable("EIO")), kafka2=HostInspection(problem="down")
    )
    sbom = validated(made.sbom.decode())
    assert sbom["compositions"][0]["aggregate"] == "incomplete"
    assert "kafka1, kafka2" in sbom["metadata"]["properties"][0]["value"]


def test_report_lists_root_file_system_encryption_per_host_without_failing():
    states = {"kafka1": True, "kafka2": False, "kafka3": None, "kafka4": Unreadable("EIO")}
    made = report_of(**{name: inspected(is_root_encrypted=it) for name, it in states.items()})
    assert json.loads(made.as_json())["root_file_systems"] == {
        "encrypted": ["kafka1"],
        "not encrypted": ["kafka2"],
        "unknown": ["kafka3", "kafka4"],
    }
    assert "not encrypted on kafka2" in shown(made)
    assert "<td>not encrypted</td>" in made.as_html("")
    assert made.exit_code == 0


@pytest.mark.parametrize(
    ("below", "expected"),
    [(["luks"], True), (["luks/p1"], True), (["luks", "disk"], False), (["verity"], False),
     (["disk/p1"], False), ([], False)],
)  # fmt: skip
def test_lvm_volume_counts_as_encrypted_only_if_all_its_devices_are(below, expected, tmp_path):
    for name, uuid in {"luks": "CRYPT-LUKS2-1", "verity": "CRYPT-VERITY-1", "lv": "LVM-1"}.items():
        (tmp_path / name / "dm").mkdir(parents=True)
        (tmp_path / name / "dm/uuid").write_text(uuid)
    for name in ("luks", "disk"):
        (tmp_path / name / "p1").mkdir(parents=True)
        (tmp_path / name / "p1/partition").write_text("1")
    (tmp_path / "lv/slaves").mkdir()
    for number, name in enumerate(below):
        (tmp_path / f"lv/slaves/{number}").symlink_to(tmp_path / name)
    assert is_device_encrypted(tmp_path / "lv") is expected


@pytest.mark.parametrize(("device", "expected"), [("254:0", True), ("8:1", False), ("0:31", None)])
def test_root_encryption_is_that_of_the_last_mount_on_root(device, expected, tmp_path, monkeypatch):
    (tmp_path / "sys/dev/block/8:1").mkdir(parents=True)
    (tmp_path / "sys/dev/block/254:0/dm").mkdir(parents=True)
    (tmp_path / "sys/dev/block/254:0/dm/uuid").write_text("CRYPT-LUKS2-1")
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/mountinfo").write_text(
        "1 1 0:2 / / rw - rootfs rootfs rw\n"
        f"25 1 {device} / / rw,relatime shared:1 - ext4 /dev/root rw\n"
        "30 25 8:1 / /boot rw,relatime shared:2 - ext4 /dev/sda1 rw\n"
    )
    monkeypatch.setattr(
        "strongbox.engine.host.root_encryption.Path",
        lambda first, *others: tmp_path.joinpath(first.lstrip("/"), *others),
    )
    assert is_root_encrypted() is expected
