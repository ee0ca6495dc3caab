"""The deploys for volume keys, run by pyinfra on this machine with a loop device as the disk."""

from __future__ import annotations

import base64
import datetime
import os
from dataclasses import replace
from unittest.mock import Mock

import pytest

from strongbox.custody import recovery_drill_log
from strongbox.custody.age_identity import create_age_identity
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.keys.plan import Purpose
from strongbox.roles.volumes.keys.recovery_drill import find_overdue_drills
from strongbox.roles.volumes.keys.rotation_requests import list_unrotated_keys
from strongbox.roles.volumes.keys.step_executor import fetch_luks_header
from tests.support.execution.thorough import takes_long
from tests.support.local.local_keys import local, opens
from tests.support.local.volumes_key import VOLUME, Controller
from tests.support.local.volumes_key import controller as controller

pytestmark = [takes_long, pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")]


def test_key_that_a_rotation_has_not_replaced_yet_is_listed_as_unrotated(
    controller: Controller,
) -> None:
    def unrotated() -> list[Purpose]:
        return list_unrotated_keys(controller.volume.keys, controller.header())

    controller.pyinfra(controller.complete)
    assert unrotated() == []
    identity, rotate = controller.inventory.with_name("age"), "deploys/rotate_volume_keys.py"
    hidden = identity.rename(identity.with_name("hidden"))
    create_age_identity(identity)  # an identity that cannot unwrap any key
    controller.pyinfra(rotate, status=1)
    assert unrotated() == [Purpose.VOLUME]
    hidden.replace(identity)
    controller.pyinfra(rotate)
    assert unrotated() == []


def test_key_rotation_deploy_replaces_keys_and_its_dry_run_changes_nothing(
    controller: Controller,
) -> None:
    volume = controller.volume
    before = controller.header()
    planned = controller.pyinfra(controller.complete, "--dry")
    assert controller.header() == before
    assert not list(volume.records.list_recovery_keys(volume.keys.make_encryption_context("")))
    done = controller.pyinfra(controller.complete)
    steps = [line.split("done: ")[1] for line in done.splitlines() if "done: " in line]
    assert len(steps) == 5
    assert all(f"{VOLUME}: {step}" in planned for step in steps)
    assert "done:" not in controller.pyinfra(controller.complete)

    old = {purpose: volume.key(purpose) for purpose in Purpose}
    rotate = ("deploys/rotate_volume_keys.py", "--data", "volumes_rotate=all")
    before = controller.header()
    planned = controller.pyinfra(*rotate, "--dry", "--diff")
    assert "Key rotation" in planned
    assert controller.header() == before
    shown = controller.pyinfra(*rotate, "-vvv", "--debug")
    new = {purpose: volume.key(purpose) for purpose in Purpose}
    for purpose in Purpose:
        assert not opens(volume.device, old[purpose])
        assert opens(volume.device, new[purpose])
        for key in (old[purpose], new[purpose]):
            assert base64.b64encode(key).decode() not in shown
            assert key.hex() not in shown
            assert not key.isascii() or key.decode() not in shown
    # The output shows facts, but not the header backup in transit ("H4sI" is gzip in base64).
    assert '"keyslots"' in shown
    assert "H4sI" not in shown


def test_key_deploys_refuse_bad_input_and_leave_the_header_unchanged(
    controller: Controller,
) -> None:
    controller.pyinfra(controller.complete)
    before = controller.header()
    for deploy, data, message in (
        ("reencrypt_volumes", "", "not a declared LUKS volume"),
        ("reencrypt_volumes", "volumes_reencrypt_confirm=zk1/none", "not a declared LUKS volume"),
        ("reencrypt_volumes", f"volumes_reencrypt_confirm={VOLUME}", "is not open"),
        ("restore_header", "", "not a declared LUKS volume"),
        ("restore_header", f"volumes_restore={VOLUME}", "is intact"),
        ("erase_volumes", "", "nothing is erased without"),
        ("erase_volumes", "volumes_erase_confirm=other", "not the disk of a declared"),
        ("rotate_volume_keys", "volumes_keyslot_confirm=zk1/none/4", "is not a keyslot of"),
        ("rotate_volume_keys", "volumes_rotate=both", "volumes_rotate"),
        ("rotate_volume_keys", "volumes_restor=zk1/main", "did you mean 'volumes_restore'"),
    ):
        options = ("--data", data) if data else ()
        output = controller.pyinfra(f"deploys/{deploy}.py", *options, status=1)
        assert message in output
        assert "Traceback" not in output
    assert controller.header() == before


def test_key_holder_is_overdue_until_try_keys_has_tested_their_keys(controller: Controller) -> None:
    volume = controller.volume
    controller.pyinfra(controller.complete)
    hosts = VolumesHost(
        volume.keys.cluster, volume.keys.host, "/srv", Mock(header_confirm="", layout={"main": Mock(
            encryption="luks", device=volume.device)}), lambda: volume.custody, {}, "zookeeper",
        str(controller.inventory.parent / "records"),
        trust_folder=str(controller.inventory.parent / "ca-trust" / volume.keys.cluster),
    )  # fmt: skip
    (holder,) = volume.custody.holders()
    assert [
        f"{holder} has not tested its keys yet" in line for line in find_overdue_drills(hosts, 30)
    ] == [True]
    before = controller.header()
    assert "both keys and the header backup passed" in controller.pyinfra("deploys/try_keys.py")
    assert controller.header() == before
    assert find_overdue_drills(hosts, 30) == []
    long_ago = datetime.date(2020, 1, 1)
    recovery_drill_log.record_drill_date(hosts.trust_folder, [holder], volume.keys.name, long_ago)
    assert "since 2020-01-01" in find_overdue_drills(hosts, 30)[0]
    recovery_drill_log.record_drill_date(
        hosts.trust_folder, [holder], volume.keys.name, datetime.date(2099, 1, 1)
    )
    assert "2099-01-01, which is in the future" in find_overdue_drills(hosts, 30)[0]
    # The drill logs do not disturb the listing of key backups.
    assert volume.records.list_backed_up_volumes(volume.keys.cluster)


def test_deploys_restore_a_damaged_header_and_erase_the_volume(controller: Controller) -> None:
    volume = controller.volume
    controller.pyinfra(controller.complete)
    key = volume.key(Purpose.VOLUME)
    with open(volume.device, "r+b") as file:  # noqa: PTH123
        file.write(os.urandom(32768))
        os.fsync(file.fileno())
    refused = controller.pyinfra("deploys/rotate_volume_keys.py", status=1)
    assert "its LUKS header is damaged or missing: restore it" in refused
    restore = ("deploys/restore_header.py", "--data", f"volumes_restore={VOLUME}")
    assert "restore the header from the newest backup" in controller.pyinfra(*restore, "--dry")
    assert not opens(volume.device, key)
    assert "the machine key opens keyslot 0" in controller.pyinfra(*restore)
    assert opens(volume.device, key)

    erase = ("deploys/erase_volumes.py", "--data", f"volumes_erase_confirm={volume.keys.uuid}")
    assert "erase the LUKS header" in controller.pyinfra(*erase, "--dry")
    assert opens(volume.device, key)
    assert "key backups are deleted, but their copies in Git" in controller.pyinfra(*erase)
    assert not opens(volume.device, key)
    assert "erased disk by its serial" in controller.pyinfra(*erase, status=1)
    serial = fetch_luks_header(local, volume.keys).serial
    again = (*erase[:2], f"volumes_erase_confirm={serial}")
    assert "erase the LUKS header" not in controller.pyinfra(*again)


def test_failure_to_unwrap_a_key_leaves_the_header_unchanged(controller: Controller) -> None:
    controller.pyinfra(controller.complete)
    before = controller.header()
    own = str(controller.inventory.parent / "age")
    text = controller.inventory.read_text()
    controller.inventory.write_text(text.replace(repr(own), repr(own[:-3] + "second")))
    output = controller.pyinfra("deploys/rotate_volume_keys.py", status=1)
    assert "second" in output
    assert "Traceback" not in output
    after = controller.header()
    # The request is recorded in a file on the host, so that the rotation shows as unfinished.
    assert list(after.rotation_requests.values()) == [1]
    assert replace(after, rotation_requests={}) == before
