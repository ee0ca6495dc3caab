"""The check service.isolation, with real accounts, processes and file modes."""

import grp
import os
import pwd
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from strongbox.roles.common.host import key_access
from strongbox.roles.common.key_isolation import evaluate_key_access

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="it changes the user")
NOBODY, SERVICE = pwd.getpwnam("nobody"), grp.getgrnam("daemon").gr_gid


@pytest.fixture
def key():
    """A key that only its service's group may read, in a folder that anyone may enter."""
    folder = Path(tempfile.mkdtemp(dir="/tmp"))
    folder.chmod(0o755)
    (folder / "key").touch(0o640)
    os.chown(folder / "key", 0, SERVICE)
    yield folder / "key"
    shutil.rmtree(folder)


def check(monkeypatch, key, pid=0, account="nobody"):
    monkeypatch.setattr(key_access, "read_unit_properties", lambda *_: {"MainPID": str(pid)})
    forbidden = {account: [str(key)]}
    return evaluate_key_access(forbidden, key_access.probe_key_access(forbidden))


def test_key_that_only_its_service_can_read_passes(monkeypatch, key):
    result = check(monkeypatch, key)
    assert result.evidence and not (result.findings or result.unknown)


def test_key_that_another_account_can_read_is_a_finding(monkeypatch, key):
    os.chown(key, 0, NOBODY.pw_gid)
    (finding,) = check(monkeypatch, key).findings
    assert finding.startswith(f"the account nobody can read {key}")


@pytest.mark.parametrize("is_hidden", [False, True])
def test_process_in_the_services_group_passes_only_if_its_mounts_hide_the_key(
    monkeypatch, key, is_hidden
):
    hide = f"mount -t tmpfs none {key.parent} && " * is_hidden
    become = f"setpriv --reuid={NOBODY.pw_uid} --regid={NOBODY.pw_gid} --groups={SERVICE}"
    command = ["unshare", "--mount", "sh", "-c", f"{hide}exec {become} cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        os.write(process.stdin.fileno(), b"ready\n")
        assert process.stdout.readline() == b"ready\n"
        result = check(monkeypatch, key, process.pid)
    assert "nobody and its process" in str(result.evidence)
    assert [line.partition(":")[0] for line in result.findings] == [
        f"the process of nobody.service can read {key}"
    ] * (not is_hidden)


def test_missing_key_or_account_is_unknown(monkeypatch, key):
    assert "does not exist" in check(monkeypatch, key, account="no-such-account").unknown[0]
    key.unlink()
    assert "does not exist" in check(monkeypatch, key).unknown[0]
