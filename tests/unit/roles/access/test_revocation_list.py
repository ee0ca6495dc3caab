"""The revocation list, and the probe for the super users of a running server."""

import re
import subprocess
from pathlib import Path

import pytest

from strongbox.engine import bundler
from strongbox.migrations.revocations import move_revocations
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access import revocation_list
from strongbox.roles.access.host import super_users as probe
from strongbox.roles.access.host.super_users import SuperUsers
from strongbox.roles.access.plan import (
    DesiredAccess,
    ObservedAccess,
    plan_access_changes,
    revocation_acls,
)
from strongbox.roles.access.revocation_list import FILE, RevocationListError
from strongbox.wiring.access import desired_access_state
from tests.support.pki.ca_directory import anchor_of
from tests.support.roles.access.settings import cluster
from tests.support.roles.kafka.files import file, host

DENIED = frozenset(revocation_acls("User:billing"))
ALLOWED = Acl("TOPIC", "orders", "LITERAL", "User:billing", "*", "READ", True)


@pytest.fixture
def declared(tmp_path):
    return cluster(tls_ca_dir=str(tmp_path / "ca"))


def test_symlinked_revocation_list_is_refused(tmp_path):
    (tmp_path / "passphrase").write_text("Zm9vYmFyYmF6cXV4\n")
    (tmp_path / FILE).symlink_to("passphrase")
    with pytest.raises(RevocationListError, match="is a symbolic link"):
        revocation_list.update(tmp_path, tmp_path, add=["billing"])
    assert (tmp_path / FILE).is_symlink()


@pytest.mark.parametrize("deleted", [*({acl} for acl in sorted(DENIED)), DENIED])
def test_deleted_deny_acls_are_restored_and_the_others_stay(declared, deleted):
    revocation_list.update(declared.ca_folder, anchor_of(declared.ca_folder), add=["billing"])
    changes = plan_access_changes(
        ObservedAccess(acls=DENIED - deleted), desired_access_state(declared)
    )
    assert (changes.acls, changes.old_acls) == (sorted(deleted), [])


@pytest.mark.parametrize("content", [b"", b"orders\n", b"# billing\n", b"-billing\n", b"\xff\0"])
def test_emptied_or_damaged_revocation_list_removes_no_deny_acl(declared, content):
    declared.ca_folder.mkdir(parents=True)
    (declared.ca_folder / FILE).write_bytes(content)
    assert not plan_access_changes(
        ObservedAccess(acls=DENIED), desired_access_state(declared)
    ).old_acls
    assert revocation_list.load(
        declared.ca_folder, anchor_of(declared.ca_folder)
    ).find_unlisted_revoked_principals(DENIED, ()) == ["billing"]


def test_older_list_with_an_invalid_line_stays_and_is_reported(tmp_path):
    (older := tmp_path / revocation_list.FILE).write_text("billing\nUser:orders, bills\n")
    move_revocations(tmp_path, tmp_path / "trust")
    listed = revocation_list.load(tmp_path, tmp_path / "trust")
    assert (listed.path, listed.principals, listed.invalid) == (older, {"billing"}, (2,))


def test_server_wildcard_and_malformed_entries_in_the_list_are_invalid_and_yield_no_acls(tmp_path):
    lines = ["broker@cluster", "controller@cluster", "*", "User:*", "<<<<<<< HEAD", "billing"]
    (tmp_path / "revoked-clients").mkdir()
    (tmp_path / "revoked-clients/principals.list").write_text("\n".join(lines))
    listed = revocation_list.load(tmp_path, tmp_path)
    assert (listed.deny_acls, listed.invalid) == (DENIED, (1, 2, 3, 4, 5))
    planted = [
        acl
        for name in ("User:broker@cluster", "User:*", "Group:a")
        for acl in revocation_acls(name)
    ]
    assert listed.find_unlisted_revoked_principals(planted, ()) == []


def test_every_kind_of_principal_can_be_added_to_the_list(tmp_path):
    names = {"billing", "Scram_user.1", "monitor@operators", "anna.o'neil+x@example.com"}
    revocation_list.update(tmp_path, tmp_path, add=names)
    revocation_list.update(tmp_path, tmp_path, remove=["billing"])
    listed = revocation_list.load(tmp_path, tmp_path)
    assert (listed.principals, listed.invalid) == (names - {"billing"}, ())


def test_list_of_an_earlier_release_counts_and_does_not_undo_a_lift(tmp_path):
    anchor = tmp_path / "trust"
    (tmp_path / FILE).write_text("billing\nshop\n")
    assert revocation_list.load(tmp_path, anchor).principals == {"billing", "shop"}
    revocation_list.update(tmp_path, anchor, remove=["billing"])
    assert revocation_list.load(tmp_path, anchor).principals == {"shop"}
    assert [*tmp_path.iterdir()] == [anchor]


def test_declared_deny_acl_is_not_reported_as_an_unlisted_revocation(tmp_path):
    assert (
        revocation_list.load(tmp_path, tmp_path).find_unlisted_revoked_principals(DENIED, DENIED)
        == []
    )


def test_unreadable_revocation_list_raises_an_error(tmp_path):
    (tmp_path / FILE).mkdir()
    with pytest.raises(RevocationListError, match="Is a directory: make it a readable file"):
        revocation_list.load(tmp_path, tmp_path)


def test_lifting_a_revocation_removes_only_its_deny_acls():
    lift = DesiredAccess(lifted=DENIED)
    found = ObservedAccess(acls=frozenset({*DENIED, ALLOWED, *revocation_acls("User:orders")}))
    assert plan_access_changes(found, lift).old_acls == sorted(DENIED)


@pytest.mark.parametrize("is_earlier_release", [False, True])
def test_probe_reports_the_super_users_that_the_running_process_started_with(
    tmp_path, monkeypatch, is_earlier_release
):
    """With a broker's own files, and the command by which its unit records them."""
    node = host()
    for name in ("server.properties", "log4j.properties", "kafka.service"):
        text = file(node, name).content.decode()
        text = re.sub(rf"{node.layout.config}|/etc/systemd/system", str(tmp_path), text)
        if is_earlier_release:
            text = text.replace("; grep -av ^TimeoutStartSec= ", " ")
        (tmp_path / name).write_text(text)
    unit, config = tmp_path / "kafka.service", tmp_path / "server.properties"
    (record,) = re.findall(r"\{ echo unit .*?\| sha256sum", unit.read_text())
    at_start = subprocess.check_output(["sh", "-c", record], text=True).split()[0]
    state = {"ActiveState": "active"}
    monkeypatch.setattr(probe, "read_unit_properties", lambda *_: state)
    monkeypatch.setattr(probe, "read_startup_digests", lambda _: {"config": at_start})

    def asked():
        return probe.probe_super_users("kafka", str(unit), str(config))

    assert asked() == SuperUsers(["User:broker@cluster", "User:admin@operators"])
    config.write_text(config.read_text().replace(";User:admin@operators", ""))
    assert asked() == SuperUsers(outdated=True)
    state["ActiveState"] = "inactive"
    assert asked() == SuperUsers(["User:broker@cluster"])
    config.write_text(f"{config.read_text()}\nstrongbox.refuses=false\n")
    assert asked().exempts_all
    exec(bundler.bundle_program(Path(probe.__file__)), {"__name__": __name__})
