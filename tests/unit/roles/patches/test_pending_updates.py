"""`host.updates` judges the software that runs, not only the installed packages."""

import os

import pytest

from strongbox.roles.patches import checks, evidence
from strongbox.roles.patches.host import pending_updates
from strongbox.roles.patches.host.pending_updates import PendingUpdates


@pytest.mark.parametrize(
    "installed", [PendingUpdates(kernel="6.1.0-9"), PendingUpdates(stale=True)]
)
def test_installed_update_stays_pending_until_it_is_running(monkeypatch, installed):
    def find_overdue(found, *before):
        monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: found)
        check = evidence.OverdueUpdatesCheck("kafka1", "java", "kafka", 30, lambda: before)
        return check.find_overdue_updates()

    assert not find_overdue(installed)
    (finding,) = find_overdue(installed, "missing since 2020-01-01: a")
    assert "strongbox run patch-hosts" in finding
    assert find_overdue(installed, finding)
    assert not find_overdue(PendingUpdates(), finding)


@pytest.fixture
def check(tmp_path, monkeypatch):
    """Returns the result for a host that runs kernel 6.1.0-9-amd64, and has these files."""
    monkeypatch.setattr(pending_updates, "_ROOT", tmp_path)
    monkeypatch.setattr(pending_updates, "is_using_replaced_libraries", lambda _: False)
    monkeypatch.setattr(pending_updates, "list_kernels_installed_since_boot", list)
    uname = os.uname_result(("Linux", "a", "6.1.0-9-amd64", "", "x86_64"))
    monkeypatch.setattr(pending_updates.os, "uname", lambda: uname)

    def run(files, *before):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        found = pending_updates.find_pending_updates("kafka", "", "java")
        monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: found)
        declared = evidence.OverdueUpdatesCheck("kafka1", "java", "kafka", 30, lambda: before)
        return checks.check_updates.judge(declared)

    return run


@pytest.mark.parametrize("path", ["boot/vmlinuz-{}", "usr/lib/modules/{}/vmlinuz"])
def test_kernel_update_stays_pending_after_a_reboot_into_an_older_kernel(check, path):
    before = "missing since 2020-01-01: linux-image-amd64"
    releases = ("6.1.0-8-amd64", "6.1.0-9-amd64", "6.1.0-11-rt-amd64")
    assert not check({path.format(release): "" for release in releases}, before).findings
    (finding,) = check({path.format("6.1.0-10-amd64"): ""}, before).findings
    assert "the boot into kernel 6.1.0-10-amd64" in finding and "boot loader" in finding


@pytest.mark.parametrize(
    ("mapping", "pids", "is_pending"),
    [
        ("r-xp 0 08:01 7 /usr/lib/libssl.so.3 (deleted)", "7", True),
        ("r-xp 0 08:01 7 /usr/lib/libssl.so.3", "7", False),
        ("r--p 0 08:01 7 /usr/lib/locale/locale-archive (deleted)", "7", False),
        ("r-xp 0 08:01 7 /usr/lib/libssl.so.3 (deleted)", "7\t1", False),
    ],
    ids=["replaced", "current", "no code", "in a container"],
)
def test_restart_of_any_unit_with_a_replaced_library_is_pending(check, mapping, pids, is_pending):
    process = {
        "proc/7/maps": f"1-2 {mapping}\n",
        "proc/7/status": f"Name:\tsshd\nNSpid:\t{pids}\n",
        "proc/7/cgroup": "0::/system.slice/ssh.service\n",
    }
    first = check(process)
    assert not first.findings and ("the restart of ssh.service" in first.evidence) == is_pending
    later = check({}, "missing since 2020-01-01: the restart of ssh.service")
    assert ["--patch-reboot" in line for line in later.findings] == [True] * is_pending
