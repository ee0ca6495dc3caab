"""proof.disks on hosts with EBS volumes, which a host can read only decrypted."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.workflows.verify import canary_crash_proof
from strongbox.workflows.verify.host import canary_search
from tests.support.hosts.simulated_calls import local_host
from tests.support.verification.outcomes import DISK, EBS, hosts

CANARY = "canary-0123456789abcdef"
DATA, MAIN, ROOT = "vol01234567", "vol0aaaaaaa", "vol0bbbbbbb"
LAYOUT = {"main": DISK | {"ebs_volume": "vol-0aaaaaaa"}, "data": EBS}


@pytest.fixture
def search(tmp_path, monkeypatch):
    """Run the host's program on files in place of disks; return the evidence by outcome."""

    def relocated(path):
        return tmp_path / path[1:] if path.startswith(("/sys", "/dev")) else Path(path)

    def run(call):
        if call.function is not canary_search.search_disks:
            return {}
        return call.function([str(tmp_path / "data")], *call.arguments[1:])

    monkeypatch.setattr(canary_search, "Path", relocated)
    monkeypatch.setattr(canary_search.os, "sync", lambda: None)
    monkeypatch.setattr(Path, "is_block_device", Path.is_file)
    monkeypatch.setattr(canary_crash_proof, "inventory", Mock(get_host=lambda _: local_host(run)))

    def search(*disks, layout=LAYOUT):
        """:param disks: each one's serial number, and whether it has the canary."""
        for folder in ("dev", "data"):
            (tmp_path / folder).mkdir()
        (tmp_path / "data/0.log").write_text(CANARY)
        for number, (serial, has_canary) in enumerate(disks):
            device = tmp_path / f"sys/block/nvme{number}n1/device"
            device.mkdir(parents=True)
            (device / "serial").write_text(f"{serial:20}\n")
            (tmp_path / f"dev/nvme{number}n1").write_text(CANARY * has_canary)
        host = hosts(tmp_path, volumes_layout=layout)["brokers1"]
        return {
            answer.outcome: " ".join(answer.evidence)
            for answer in canary_crash_proof._search_host_for_leaks(host, CANARY, 0, crashed=True)
            if answer.check is canary_crash_proof.DISKS
        }

    return search


def test_disk_search_is_switched_off_for_an_ebs_volume_without_luks(search):
    found = search((ROOT, False), (DATA, True), (MAIN, False))
    assert list(found) == [CheckOutcome.OFF]
    assert "vol-01234567 (/dev/nvme1n1)" in found[CheckOutcome.OFF]


@pytest.mark.parametrize("leaking", [ROOT, MAIN], ids=["the root volume", "LUKS on EBS"])
def test_canary_on_another_disk_is_still_a_finding(search, leaking):
    found = search((DATA, True), (leaking, True))
    assert found[CheckOutcome.FINDING] == "canary found 1 times on /dev/nvme1n1"


def test_duplicate_serial_number_exempts_no_disk(search):
    assert list(search((DATA, True), (DATA, False))) == [CheckOutcome.FINDING]


def test_undeclared_ebs_volume_reported_by_a_host_is_not_exempt_from_the_search(
    search, monkeypatch
):
    monkeypatch.setattr(canary_search, "find_ebs_disks", lambda _: {"/dev/nvme1n1": "vol-other"})
    assert list(search((ROOT, False), (MAIN, True))) == [CheckOutcome.UNKNOWN]


def test_luks_volume_on_ebs_passes_without_the_canary(search):
    found = search((ROOT, False), (MAIN, False), layout={"main": LAYOUT["main"]})
    assert list(found) == [CheckOutcome.HOLDS]
