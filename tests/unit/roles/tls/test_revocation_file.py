"""A host's list during a restore, and after it was deleted."""

import shutil

import pytest

from strongbox.roles.tls.host import revocation_file
from strongbox.roles.tls.host.revocation_file import (
    begin_restore,
    extend_host_revocations,
    finish_restore_deploy,
    read_host_revocations,
)
from strongbox.roles.tls.revocation_plan import RevocationScope, plan_revocations
from tests.support.pki.crls import NOW

_ENTRY = "serial a1 CN=orders,OU=clients,O=pay"


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setattr(revocation_file, "_COPY", f"{tmp_path}/{{unit}}")
    return str(tmp_path / "list")


def test_restore_outlasts_other_changes_and_is_reported(file, tmp_path):
    begin_restore(file)
    listed = extend_host_revocations([_ENTRY], [], [], file)
    assert (listed.restore_awaits, listed.is_damaged) == (("site", "access"), False)
    listed = finish_restore_deploy("site", file)
    scope = RevocationScope("pay", tmp_path, tmp_path / "trust", ["b"], ["b"], ["b"])
    assert plan_revocations(scope, {"b": listed}, NOW).stale == [
        "the restore of b is unfinished, so applications are denied: run `strongbox run access`"
    ]
    listed = finish_restore_deploy("access", file)
    assert (listed.restore_awaits, listed.entries) == ((), (_ENTRY,))


def test_running_service_is_not_taken_for_a_restored_one(file, monkeypatch):
    monkeypatch.setattr(revocation_file, "_list_running_units", lambda: ["kafka"])
    begin_restore(file)
    assert not read_host_revocations(file).restore_awaits


def test_missing_list_is_damage_only_if_a_service_has_had_one(file, tmp_path):
    assert not read_host_revocations(file).is_damaged
    begin_restore(file)
    shutil.move(file, tmp_path / "kafka")
    assert read_host_revocations(file).is_damaged
    repaired = extend_host_revocations([], [], [], file)
    assert (repaired.restore_awaits, repaired.is_damaged) == (("site", "access"), False)
