"""The image cache, without building an image."""

import shutil
import subprocess
from pathlib import Path

import pytest

from lab import disk_image, fetch, image, kernel, software
from lab.nspawn import Nspawn
from lab.state import NSPAWN, Lab, LabError, Plan, plan_hosts


@pytest.fixture
def images(tmp_path):
    return tmp_path / ".lab" / "image"


@pytest.fixture
def commands(monkeypatch):
    """Builds are noted; each makes the folder that its last argument names."""
    noted = []

    def run(command, **_):
        noted.append(command)
        Path(command[-1]).mkdir()
        return subprocess.CompletedProcess(command, 0, "", "")

    monkeypatch.setattr(subprocess, "run", run)
    return noted


def host(images, lab, name, key):
    folder = images.parent / lab / "hosts.d" / name
    folder.mkdir(parents=True)
    image.record(folder).write_text(key)


def test_image_is_built_once_and_then_reused(images, commands):
    messages = []
    assert image.build(images, messages.append) == images / image.key()
    assert [item.name for item in images.iterdir()] == [image.key()]
    assert image.build(images, messages.append) == images / image.key()
    assert len(commands) == len(messages) == 1


def test_changed_package_list_builds_a_new_image_and_removes_the_old_one(
    images, commands, monkeypatch
):
    first = image.build(images, print)
    monkeypatch.setattr(image, "PACKAGES", (*image.PACKAGES, "xfsprogs"))
    second = image.build(images, print)
    assert first != second
    assert any("xfsprogs" in word for word in commands[1])
    assert [item.name for item in images.iterdir()] == [second.name], "nothing used the first"


def test_image_in_use_by_hosts_is_kept(images, commands, monkeypatch):
    first = image.build(images, print)
    host(images, "other", "zk1", first.name)
    monkeypatch.setattr(image, "PACKAGES", (*image.PACKAGES, "xfsprogs"))
    second = image.build(images, print)
    assert first.is_dir()
    assert second.is_dir()


def test_images_of_different_debian_releases_are_kept_side_by_side(images, commands, monkeypatch):
    first = image.build(images, print)
    on_top = images / f"{first.name}-software"
    on_top.mkdir()
    monkeypatch.setenv(image.RELEASE, "13")
    second = image.build(images, print)
    assert {item.name for item in images.iterdir()} == {first.name, on_top.name, second.name}
    assert [words[-2] for words in commands] == ["bookworm", "trixie"]
    asked = [set(word.partition("=")[2].split(",")) for words in commands for word in words
             if word.startswith("--include")]  # fmt: skip
    assert asked[0] - asked[1] == {"openjdk-17-jre-headless"}
    assert asked[1] - asked[0] == {"openjdk-21-jre-headless", "systemd-cryptsetup"}
    image.purge(images, print)
    assert not images.exists()
    monkeypatch.setenv(image.RELEASE, "11")
    with pytest.raises(LabError, match="STRONGBOX_LAB_DEBIAN=11: hosts have Debian 12 or 13"):
        image.build(images, print)


def test_failed_image_build_reports_the_error_and_leaves_no_files(images, monkeypatch):
    def fail(command, **_):
        Path(command[-1]).mkdir()
        return subprocess.CompletedProcess(command, 100, "", "E: no such mirror")

    monkeypatch.setattr(subprocess, "run", fail)
    with pytest.raises(LabError, match="no such mirror"):
        image.build(images, print)
    assert list(images.iterdir()) == []


def test_leftovers_of_an_interrupted_build_are_not_used_as_an_image(images, commands):
    left = images / f"{image.key()}.new"
    left.mkdir(parents=True)
    (left / "half").touch()
    assert not (image.build(images, print) / "half").exists()
    assert not left.exists()


def test_purge_keeps_an_image_that_another_lab_uses(images, commands):
    key = image.build(images, print).name
    (images / "old").mkdir()
    host(images, "one", "zk1", key)
    host(images, "one", "zk2", key)
    messages = []
    image.purge(images, messages.append)
    assert messages == [f"image {key} stays: used by lab one"]
    assert [item.name for item in images.iterdir()] == [key]
    image.record(images.parent / "one/hosts.d/zk1").unlink()
    image.record(images.parent / "one/hosts.d/zk2").unlink()
    image.purge(images, messages.append)
    assert not images.exists()
    image.purge(images, messages.append)


@pytest.fixture
def archives(tmp_path):
    return tmp_path / ".lab" / "dist"


@pytest.fixture
def modules(tmp_path, monkeypatch):
    """Folder with the modules of the installed kernel, on a machine that can fetch no other."""
    modules = tmp_path / "modules"
    (modules / "6.1.0").mkdir(parents=True)
    monkeypatch.setattr(kernel, "INSTALLED_MODULES", modules)

    def gone(folder):
        raise LabError("it is gone from the mirror")

    monkeypatch.setattr(kernel, "_download", gone)
    kafka = tmp_path / "kafka.tgz"
    kafka.touch()
    kafka.with_name("kafka.tgz.sha512").write_text("0" * 128)
    monkeypatch.setattr(fetch, "kafka", lambda archives, say, release: kafka)
    monkeypatch.setattr(
        software, "_make", lambda base, kafka, release, work: (work / "root").mkdir(parents=True)
    )
    monkeypatch.setattr(disk_image, "_make", lambda layers, modules, disk: disk.write_text(layers))
    return modules


def fetched(archives, release):
    """Puts down what unpacking the downloaded kernel leaves."""
    (kernel.folder(archives) / "modules" / release).mkdir(parents=True)


def test_disk_image_is_cached_and_rebuilt_when_the_kernel_changes(
    images, archives, commands, modules
):
    first = disk_image.build(images, archives, print)
    assert first.read_text() == f"{images / software.name()}:{images / image.key()}"
    first.write_text("kept")
    assert disk_image.build(images, archives, print).read_text() == "kept"
    (modules / "6.1.0").rename(modules / "6.1.1")
    second = disk_image.build(images, archives, print)
    assert {item.name for item in images.iterdir()} == {
        image.key(), software.name(), second.name,
    }  # fmt: skip
    assert len(commands) == 1, "the image itself is the same"


def test_unavailable_newer_kernel_falls_back_to_the_installed_one_with_a_notice(
    images, archives, commands, modules
):
    messages = []
    disk = disk_image.build(images, archives, messages.append)
    (kernel_line,) = [line for line in messages if "6.1.0" in line]
    assert kernel_line.endswith("it is gone from the mirror")
    assert disk_image.kernel_of(disk.name, archives) == kernel.installed()
    messages.clear()
    assert disk_image.build(images, archives, messages.append) == disk
    assert messages == [], "and it is not asked for again"


def test_hosts_keep_the_kernel_that_matches_the_modules_on_their_disk(
    images, archives, commands, modules
):
    before = disk_image.build(images, archives, print)
    host(images, "one", "zk1", before.name)
    fetched(archives, "7.0.0")
    after = disk_image.build(images, archives, print)
    assert after != before
    assert before.exists()
    assert disk_image.kernel_of(before.name, archives).release == "6.1.0"
    assert disk_image.kernel_of(after.name, archives).release == "7.0.0"
    assert disk_image.kernel_of("0123-4567.ext4", archives).release == "6.1.0", "an older name"
    shutil.rmtree(archives)
    with pytest.raises(LabError, match=r"7\.0\.0 .* lab down"):
        disk_image.kernel_of(after.name, archives)


def test_disk_image_in_use_by_hosts_is_kept_with_its_base_image(
    images, archives, commands, modules, monkeypatch
):
    disk = disk_image.build(images, archives, print)
    host(images, "one", "zk1", disk.name)
    monkeypatch.setattr(image, "PACKAGES", (*image.PACKAGES, "strace"))
    disk_image.build(images, archives, print)
    messages = []
    image.purge(images, messages.append)
    assert messages == [f"image {disk.name} stays: used by lab one"]
    assert {item.name for item in images.iterdir()} == {disk.name, disk.name.partition("-")[0]}


def test_failed_disk_image_build_leaves_no_partial_file(
    images, archives, commands, modules, monkeypatch
):
    def fail(layers, modules, disk):
        disk.write_text("half")
        raise LabError("no space left")

    monkeypatch.setattr(disk_image, "_make", fail)
    with pytest.raises(LabError, match="no space left"):
        disk_image.build(images, archives, print)
    assert {item.name for item in images.iterdir()} == {image.key(), software.name()}


def test_disks_with_kafka_3_and_with_kafka_4_are_kept_side_by_side(
    images, archives, commands, modules, monkeypatch
):
    with_3, layer = disk_image.build(images, archives, print), software.name()
    monkeypatch.setenv(fetch.WITH_KAFKA_4, "1")
    with_4 = disk_image.build(images, archives, print)
    assert {item.name for item in images.iterdir()} == {
        image.key(), layer, software.name(), with_3.name, with_4.name,
    }  # fmt: skip
    assert with_3.read_text() != with_4.read_text()


@pytest.mark.parametrize(
    ("chosen", "quorum", "version"),
    [
        ("", {"zookeepers": 1}, "3.9"),
        ("", {"zookeepers": 0, "controllers": 1}, "4.4"),
        ("", {"zookeepers": 1, "controllers": 1}, "3.9"),
        ("0", {"zookeepers": 0, "controllers": 1}, "3.9"),
        ("1", {"zookeepers": 1}, "4.4"),
    ],
)
def test_new_hosts_have_the_labs_release_preinstalled_unless_another_is_chosen(
    images, commands, modules, monkeypatch, chosen, quorum, version
):
    monkeypatch.setenv(fetch.WITH_KAFKA_4, chosen)
    lab, plan = Lab("unit", images.parent), Plan(NSPAWN, 0, plan_hosts(brokers=1, **quorum))
    Nspawn(lab).prepare(print, plan.has_zookeeper)
    lab.write_plan(plan)
    Nspawn(lab).create(plan.hosts[0])
    (release,) = (it for it in software.RELEASES if it.version.startswith(version))
    assert image.used(images) == {software.name(release): ["unit"]}
    assert (images / software.name(release)).is_dir()


def test_bare_disk_image_has_no_preinstalled_software(
    images, archives, commands, modules,
    monkeypatch
):  # fmt: skip
    full = disk_image.build(images, archives, print)
    monkeypatch.setenv("STRONGBOX_LAB_BARE", "1")
    bare = disk_image.build(images, archives, print)
    assert bare != full
    assert bare.read_text() == str(images / image.key())


@pytest.mark.parametrize("kernels", [(), ("6.1.0", "6.2.0")])
def test_missing_or_ambiguous_uml_kernel_is_reported_with_the_fix(
    images, archives, modules, kernels
):
    (modules / "6.1.0").rmdir()
    for name in kernels:
        (modules / name).mkdir()
    with pytest.raises(LabError, match="apt-get install --no-install-recommends user-mode-linux"):
        disk_image.build(images, archives, print)
    assert not images.exists(), "found out before two minutes of building"
