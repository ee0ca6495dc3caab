"""What the Vagrantfile writes down about machines, and what becomes of it."""

import json
import subprocess

import pytest

from lab.state import LabError
from lab.vagrant import declare, identity, machines, plan, probe, prove
from tests.support.lab.vagrant import HOST_KEY, write


def test_no_machines_are_listed_before_the_first_is_created(tmp_path):
    assert machines.read(tmp_path) == []


def test_zookeeper_machines_are_listed_first_and_then_brokers_in_order(tmp_path):
    for name, role, number in (
        ("kafka2", "brokers", 2), ("kafka1", "brokers", 1), ("zk1", "zookeepers", 1),
    ):  # fmt: skip
        # Earlier records have the full name too.
        write(tmp_path, name=name, role=role, number=number, fqdn=f"{name}.vagrant.test")
    assert [made.name for made in machines.read(tmp_path)] == ["zk1", "kafka1", "kafka2"]


def test_a_disk_is_known_by_its_serial_under_either_provider(tmp_path):
    write(tmp_path)
    write(tmp_path, name="kafka2", number=2, provider="virtualbox")
    first, second = machines.read(tmp_path)
    assert first.device(first.disks[0]) == "/dev/disk/by-id/virtio-sb-kafka1-main"
    assert second.device(second.disks[0]) == "/dev/disk/by-id/ata-VBOX_HARDDISK_sb-kafka1-main"


@pytest.mark.parametrize("text", ["", "{", "[]", "{}", '{"disks": [{"name": "main"}]}', "null"])
def test_damaged_machine_file_is_reported_with_the_fix(tmp_path, text):
    file = write(tmp_path)
    file.write_text(text)
    with pytest.raises(LabError, match=r"kafka1\.json cannot be read: make that machine anew"):
        machines.read(tmp_path)


def test_machine_record_with_an_unknown_field_is_refused(tmp_path):
    write(tmp_path, sudo_password="canary")
    with pytest.raises(LabError, match="cannot be read"):
        machines.read(tmp_path)


def test_known_hosts_and_hosts_file_have_an_entry_for_the_machine(tmp_path, monkeypatch):
    lab = plan.Lab("unit", tmp_path)
    write(lab.folder)
    monkeypatch.setattr(declare, "OPTIONS", tmp_path / "@vagrant.json")
    declare.write(lab)
    found = subprocess.run(
        ["ssh-keygen", "-F", "192.168.56.101", "-f", str(lab.known_hosts)],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert found.returncode == 0
    assert HOST_KEY.split()[1] in found.stdout
    assert "192.168.56.101 kafka1.vagrant.test kafka1\n" in lab.etc_hosts.read_text()


def test_secrets_are_created_once_and_readable_only_by_their_owner(tmp_path):
    lab = plan.Lab("unit", tmp_path)
    identity.create(lab)
    files = (lab.passphrase, lab.identity)
    before = [file.read_text() for file in files]
    assert {file.stat().st_mode & 0o777 for file in files} == {0o600}
    assert lab.folder.stat().st_mode & 0o777 == 0o700
    assert "AGE-SECRET-KEY-1" in before[1]
    assert lab.recipient.startswith("age1")
    identity.create(lab)
    assert [file.read_text() for file in files] == before


def test_changed_steps_are_read_from_pyinfras_json_results():
    def results(*success):
        items = [{"name": f"step {n}", "success": hosts} for n, hosts in enumerate(success)]
        return json.dumps({"results": {"operations": items}})

    assert prove.changed(results([], [])) == []
    assert prove.changed(results([], ["zk1"])) == ["step 1"]


@pytest.mark.parametrize("text", ["", "{}", '{"results": {"operations": [{}]}}', "[]", "null"])
def test_unreadable_results_raise_instead_of_meaning_no_change(text):
    with pytest.raises(LabError, match="no results"):
        prove.changed(text)


@pytest.mark.parametrize(
    ("script", "timeout_s", "booted"),
    [
        (f"echo '[ 1.0] {probe.BOOTED}'", 60, True),
        (f"echo '[ 1.0] {probe.BOOTED}'; exit 1", 60, True),
        (f"echo '[ 1.0] {probe.BOOTED}'; exec sleep 300", 60, True),
        ("echo 'Linux version 6.1'", 60, False),
        ("echo 'failed to initialize kvm' >&2; exit 1", 60, False),
        ("exec sleep 300", 0.1, False),
    ],
)
def test_boot_probe_succeeds_only_if_the_kernel_starts_init(script, timeout_s, booted):
    assert probe.prints(["sh", "-c", script], probe.BOOTED, timeout_s) == booted


def test_without_dev_kvm_emulation_is_chosen_without_a_boot_probe(tmp_path, monkeypatch):
    monkeypatch.setattr(probe, "_KVM", tmp_path / "kvm")
    monkeypatch.setattr(probe, "prints", lambda *_: pytest.fail("it was started"))
    assert probe.accelerator(tmp_path, tmp_path) == "qemu"
