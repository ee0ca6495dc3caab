"""The record of a failed disk lasts until the disk is replaced, and reaches node_exporter."""

import os
import re
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.roles.kafka.host import broker_probe
from strongbox.roles.metrics.host.service_labels import copy_changed_files
from strongbox.services.disk_failure_report import advise_on_disk_failure, describe_disk_failure
from strongbox.services.host import disk_failures
from strongbox.services.host.disk_failures import DiskFailure, locate_records, read_disk_failures
from tests.support.roles.kafka.files import file, host

_SAMPLE = 'strongbox_disk_failure_timestamp_seconds{folder="/a",device="b",error="c"} 60\n'


@pytest.fixture
def records(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_failures, "locate_records", lambda unit: f"{tmp_path}/{unit}")
    (tmp_path / "kafka").mkdir()
    return tmp_path / "kafka"


def test_record_is_read(records):
    (records / "a.prom").write_text(f"# HELP\n{_SAMPLE}")
    assert read_disk_failures() == (DiskFailure("kafka", "a.prom", "/a", "b", "c", 60),)


def test_damaged_or_linked_record_still_counts(records):
    (records / "a.prom").touch()
    (records / "secret").write_text(_SAMPLE)
    (records / "b.prom").symlink_to("secret")
    expected = "kafka had an I/O error on a disk that its server.log or dmesg names"
    assert [*map(describe_disk_failure, read_disk_failures())] == [expected] * 2


def test_report_of_hung_disks_that_outlasted_its_broker_is_ignored_and_removed(records):
    (records / "hung.prom").write_text('strongbox_disk_hung{folder="/a",device="b"} 1\n')
    assert read_disk_failures() == ()
    unit = file(host(), "kafka.service").content.decode()
    for hook in ("ExecStartPre", "ExecStopPost"):
        assert f"\n{hook}=-/bin/rm -f {locate_records('kafka')}/hung.prom\n" in unit


@pytest.mark.parametrize("is_hung", [False, True])
def test_broker_with_a_hung_disk_counts_as_silent_even_if_it_accepts(monkeypatch, is_hung):
    state = {"running": True, "disk_failures": (DiskFailure("kafka", "a", is_hung=is_hung),)}
    monkeypatch.setattr(broker_probe, "read_common_service_state", lambda *_: state)
    monkeypatch.setattr(broker_probe, "query_running_broker", lambda *_: (True, (), ""))
    assert broker_probe.probe_broker("kafka", [], "/absent", [], ("", 0, "", "")).silent is is_hung


def test_reply_cannot_have_another_file_removed():
    fix = advise_on_disk_failure(DiskFailure("kafka", "../../etc/a; b"))
    assert fix.endswith("sudo rm '/var/lib/strongbox-kafka/a; b'")


def test_start_removes_only_the_record_of_a_folder_that_is_newer(records, tmp_path):
    volumes = [str(tmp_path / name) for name in ("replaced", "same", "missing", "sound")]
    node = replace(host(), data_volumes=volumes)
    replaced, same, missing, sound = node.log_dirs
    for folder in (replaced, same, sound):
        Path(folder).mkdir(parents=True)
    if subprocess.check_output(["stat", "-c", "%W", same]) == b"0\n":
        pytest.skip("this file system has no creation times")
    files = {folder: Path(path) for folder, path in node.disk_failure_records.items()}
    for folder in (replaced, same, missing):
        files[folder].touch()
    os.utime(files[replaced], (time.time() - 60,) * 2)
    unit = file(node, "kafka.service").content.decode()
    for script in re.findall(r"(?m)^ExecStartPre=-/bin/sh -c '(.*)'$", unit):
        subprocess.run(["sh", "-c", script.replace("$$", "$").replace("%%", "%")], check=True)
    assert {*records.iterdir()} == {files[same], files[missing]}


def test_shared_hosts_exporter_gets_the_records_beside_the_metrics(tmp_path):
    for name in ("metrics", "metrics-disks", "served"):
        (tmp_path / name).mkdir()
    (tmp_path / "metrics-disks/a.prom").write_text(_SAMPLE)
    copy_changed_files(tmp_path / "served", {"zookeeper": f"{tmp_path}/metrics*"})
    assert '{service="zookeeper",folder="/a"' in (tmp_path / "served/zookeeper.a.prom").read_text()
