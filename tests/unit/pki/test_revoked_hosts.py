"""Only the trust anchor supplies the revocations of hosts and connectors."""

import fcntl

import pytest

from strongbox.pki import revoked_certificates, revoked_hosts
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.host.run_lock import is_locked
from strongbox.roles.tls.revocation_plan import RevocationScope, plan_revocations
from tests.support.pki.crls import NOW

_TIME = int(NOW.timestamp())
_BROKER = RevocationEntry("CN=kafka4,OU=brokers,O=pay", "", _TIME, ("0",))
_SHOP = "CN=shop,OU=clients,O=pay"


@pytest.fixture
def scope(tmp_path):
    return RevocationScope(
        "pay", tmp_path, tmp_path / "trust", ["a", "b"], ["a", "b"], ["a", "b"],
        worker_subject="CN=connect,OU=clients,O=pay", connector_subjects=[_SHOP],
    )  # fmt: skip


def _plan(scope, *lines):
    return plan_revocations(scope, {"a": HostRevocations(tuple(map(str, lines)))}, NOW)


@pytest.mark.parametrize("rule", ["serial a1", "before 2020-01-01T00:00:00Z except 0"])
@pytest.mark.parametrize(
    "subject",
    [
        *revoked_hosts.list_own_subjects("pay", "kafka2"),
        f"{_BROKER.subject} ",
        "CN=connect,OU=clients,O=pay",
        _SHOP,
    ],
)
def test_hosts_entry_is_reported_but_neither_copied_nor_stops_a_run(scope, rule, subject):
    plan = _plan(scope, f"{rule} {subject}")
    assert (plan.entries, plan.unlisted, plan.problems) == (set(), set(), [])
    (warning,) = plan.stale
    assert "is revoked on a, but not in this folder" in warning


def test_anchored_entry_reaches_every_host_but_not_the_folders_list(scope):
    deleted = RevocationEntry("CN=old,OU=clients,O=pay", "", _TIME, ("0",))
    revoked_hosts.add_revoked_host(scope.anchor, "kafka4", [_BROKER])
    revoked_hosts.add_revoked_host(scope.anchor, "kafka4", [deleted])
    earlier = RevocationEntry(_BROKER.subject, "", _TIME - 9, ("1",))  # never committed
    plan = _plan(scope, _BROKER, deleted, earlier)
    assert (plan.unlisted, plan.problems, plan.stale) == (set(), [], [])
    assert plan.plan_host("b", HostRevocations())[0] == ["lacks 2 certificate revocations"]
    # An earlier release copies the entries that look like clients' into the folder's list.
    (scope.folder / revoked_certificates.FILE).write_text(f"{deleted}\n")
    assert _plan(scope).problems == []


def test_planted_entries_do_not_displace_the_anchors(scope):
    revoked_hosts.add_revoked_host(scope.anchor, "kafka4", [_BROKER])
    plan = _plan(scope, *(f"serial {it:x} CN={'x' * 1900}" for it in range(1, 2500)))
    assert plan.entries == {_BROKER}


@pytest.mark.parametrize(
    ("text", "is_damaged"),
    [
        ("<<<<<<< HEAD\n=======\n{}\n>>>>>>> theirs\n", False),
        ("{}\nnonsense\n", True),
        ("{}\nbefore 2999-01-01T00:00:00Z except 0 CN=x\n", True),
    ],
)
def test_damaged_list_keeps_its_valid_entries(scope, text, is_damaged):
    folder = scope.anchor / revoked_hosts.KIND
    folder.mkdir(parents=True)
    (folder / "kafka4.list").write_text(text.format(_BROKER))
    plan = _plan(scope)
    assert (plan.entries, bool(plan.problems)) == ({_BROKER}, is_damaged)
    (folder / "a.list").mkdir()
    plan = _plan(scope)
    assert plan.entries == {_BROKER} and "the list of a is unreadable" in plan.problems[0]


def test_running_deploy_is_found_by_its_lock(tmp_path):
    file = tmp_path / "lock"
    assert not is_locked(str(file))
    with file.open("w") as lock:
        assert not is_locked(str(file))
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert is_locked(str(file))
