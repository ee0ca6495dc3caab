"""Cryptoperiods of LUKS keys, with real cryptsetup on a loop device and the printed commands."""

import ast
import datetime
import json
import os
import re
import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.custody.crypto_assets import list_wrapping_keys
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.settings import CustodySettings
from strongbox.roles.volumes.crypto_assets import list_luks_key_inventory_entries
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.roles.volumes.keys.reencrypt import Reencryption
from strongbox.roles.volumes.token import Purpose
from tests.support.execution.thorough import takes_long
from tests.support.key_services.custody import bao as bao
from tests.support.key_services.custody import kmip_settings
from tests.support.key_services.vault import ROOT
from tests.support.local.disks import etc_of
from tests.support.local.local_keys import cryptsetup, metadata, opens
from tests.support.local.released_data import FORMAT_5
from tests.support.local.volumes_key import VOLUME
from tests.support.local.volumes_key import controller as controller
from tests.support.verification.cbom import validated
from tests.support.verification.crypto_assets import AES_128, AES_256, server
from tests.support.verification.key_age import THEN, judged, rotation
from tests.support.verification.port_scan import identities as identities
from tests.support.verification.port_scan import listener
from tests.unit.conftest import platform as platform

pytestmark = [takes_long, pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")]
DUE = ("deploys/rotate_volume_keys.py", "--data", "volumes_rotate=due")
LONG_AGO = str(today_utc() - datetime.timedelta(days=400))


def keys(controller):
    return {
        key.kind: key
        for key in list_luks_key_inventory_entries(controller.volume.keys, controller.header())
    }


def outcome(controller, kind):
    return judged([keys(controller)[kind]])


def pin_path(volume):
    return etc_of(volume.device) / f"luks/{volume.keys.uuid}.json"


def backdate(controller, kind):
    path = pin_path(controller.volume)
    pin = Pin.from_json(path.read_text())
    purpose = {"machine": Purpose.VOLUME, "recovery": Purpose.RECOVERY}.get(kind)
    identity = pin.list_entries(purpose)[-1].stable_key_id if purpose else pin.volume_key
    dates = path.with_suffix(".dates")
    dates.write_text(json.dumps(json.loads(dates.read_text()) | {identity: LONG_AGO}))


def test_keyslot_keys_are_rotated_only_when_due(controller):
    volume = controller.volume
    controller.pyinfra(controller.complete)
    no_periods = ("--data", "evidence_cryptoperiod_days={}")
    assert "so no key can be due" in controller.pyinfra(*DUE, *no_periods, status=1)
    before = controller.header()
    periods = "{'evidence_cryptoperiod_days': {'machine': 365, 'recovery': 365}, "
    controller.inventory.write_text(controller.inventory.read_text().replace("{", periods, 1))
    controller.pyinfra(controller.complete)
    assert controller.header() == before, "the setting changes neither the header nor the pin"

    # As with an earlier release, this machine key has no date. A date in its token is ignored.
    token = metadata(volume.device)["tokens"]["0"] | {"created": str(today_utc())}
    replacing = ("token", "import", "--token-id", "0", "--token-replace", volume.device)
    cryptsetup(*replacing, key=json.dumps(token).encode())
    assert outcome(controller, "machine").outcome is CheckOutcome.UNKNOWN
    controller.pyinfra(*DUE)
    assert not opens(volume.device, volume.first_key)

    for kind, purpose in (("machine", Purpose.VOLUME), ("recovery", Purpose.RECOVERY)):
        backdate(controller, kind)
        old = {it: volume.key(it) for it in Purpose}
        controller.run_printed(rotation(outcome(controller, kind)))
        assert outcome(controller, kind).outcome is CheckOutcome.HOLDS
        assert [it for it in Purpose if not opens(volume.device, old[it])] == [purpose]
    before = controller.header()
    controller.pyinfra(*DUE)
    assert controller.header() == before


def test_volume_key_age_is_tracked_through_reencryption_and_header_restore(controller):
    volume = controller.volume
    controller.pyinfra(controller.complete)
    assert outcome(controller, "volume").outcome is CheckOutcome.UNKNOWN
    for kind in ("volume", "machine", "recovery"):
        backdate(controller, kind)
    old = keys(controller)
    with open(volume.device, "r+b") as file:  # noqa: PTH123
        file.write(os.urandom(32768))
        os.fsync(file.fileno())
    controller.pyinfra("deploys/restore_header.py", "--data", f"volumes_restore={VOLUME}")
    assert keys(controller) == old

    # Without device-mapper, the printed command stops here, so the test re-encrypts offline.
    command = rotation(outcome(controller, "volume"))
    assert f"{VOLUME} is not open" in controller.run_printed(command, status=1)
    list(Reencryption(volume.make_executor(), offline=True).run_to_completion())
    assert outcome(controller, "volume").outcome is CheckOutcome.HOLDS
    new = keys(controller)
    assert [kind for kind in old if old[kind] != new[kind]] == ["volume"]


def test_key_dates_are_stored_outside_the_pin_and_damaged_ones_do_not_block_unlock(controller):
    """The boot program of an earlier release refuses a pin with unknown fields."""
    path = pin_path(controller.volume)
    controller.pyinfra(controller.complete)
    assert keys(controller)["recovery"].created == today_utc()
    (stored,) = FORMAT_5.iterdir()
    assert json.loads(path.read_text()).keys() == json.loads(stored.read_text()).keys()
    for damaged in ("", "[]", json.dumps({Pin.from_json(path.read_text()).volume_key: 7})):
        path.with_suffix(".dates").write_text(damaged)
        assert [key.created for key in keys(controller).values()] == [None] * 3
    assert "done:" not in controller.pyinfra(controller.complete)


def settings_of(controller):
    return ast.literal_eval(controller.inventory.read_text().partition(" = ")[2])[0][1]


def declare(controller, **settings):
    data = {name: it for name, it in (settings_of(controller) | settings).items() if it is not None}
    controller.inventory.write_text(f"zookeepers = [('@local', {data!r})]\n")


def custody_of(controller):
    data = settings_of(controller).items()
    own = {name.removeprefix("custody_"): it for name, it in data if name.startswith("custody_")}
    return CustodySettings(**own)


def wrapping(controller):
    list_wrapping_keys.cache_clear()
    dates = settings_of(controller).get("evidence_key_dates", {})
    dates = {key: datetime.date.fromisoformat(day) for key, day in dates.items()}
    return judged(list_wrapping_keys(custody_of(controller), ask=True), dates=dates)


def commands_in(steps):
    return re.findall(r"`(.*?)`", steps)


def assert_only_the_declared_custody_is_needed(controller):
    settings = custody_of(controller)
    custody = settings.create_key_wrapper()
    volume = replace(
        controller.volume, custody=custody, records=KeyBackupStore(settings.records_dir, custody)
    )
    assert all(opens(volume.device, volume.key(purpose)) for purpose in Purpose)
    context = volume.keys.make_encryption_context("")
    assert volume.records.is_current(context)
    assert all(
        volume.records.decrypt_header(context, it.path)
        for it in volume.records.list_header_backups(context)
    )
    assert wrapping(controller).outcome is CheckOutcome.HOLDS


def test_overdue_age_recipient_is_replaced_by_the_printed_commands(controller, tmp_path):
    _, old = settings_of(controller)["custody_recipients"]
    declare(controller, custody_recipients=[old], evidence_key_dates={old: LONG_AGO})
    controller.pyinfra(controller.complete)
    create, rotate = commands_in(rotation(wrapping(controller)))
    file = tmp_path / "new.age"
    new = re.search(r"age1\w+", controller.run_printed(create.replace("FILE", str(file))))[0]
    declare(controller, custody_recipients=[new], evidence_key_dates={new: str(today_utc())})
    with (tmp_path / "age").open("a") as both:
        both.write(file.read_text())
    controller.run_printed(rotate)
    declare(controller, custody_identity_file=str(file))
    assert_only_the_declared_custody_is_needed(controller)


def test_overdue_kmip_key_is_replaced_by_the_printed_commands(controller, platform, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", THEN.timestamp)
        platform.create("volumes")
    declare(controller, **kmip_settings(platform))
    controller.pyinfra("deploys/rotate_volume_keys.py")
    declare(controller, custody_recipients=None, custody_identity_file=None)
    commands = commands_in(rotation(wrapping(controller)))
    declare(controller, custody_kmip_key=platform.create("next"), custody_kmip_old_keys=["volumes"])
    for command in commands:
        controller.run_printed(command)
    declare(controller, custody_kmip_old_keys=None)
    assert_only_the_declared_custody_is_needed(controller)


def test_keys_move_from_vault_to_age_by_the_steps_of_the_manual(controller, bao):
    def move():
        controller.run_printed("strongbox custody rewrap -i INVENTORY")
        controller.pyinfra("deploys/rotate_volume_keys.py")

    recipients = settings_of(controller)["custody_recipients"]
    identity = settings_of(controller)["custody_identity_file"]
    vault = {
        "custody_vault_address": bao.address,
        "custody_vault_key": "transit/kafka",
        "custody_vault_ca_file": str(bao.ca),
        "custody_vault_token_command": f"echo {ROOT}",
    }
    controller.pyinfra(controller.complete)
    declare(controller, custody_kind="vault", **vault)
    move()
    declare(controller, custody_recipients=None, custody_identity_file=None)
    assert_only_the_declared_custody_is_needed(controller)

    declare(
        controller,
        custody_kind=None,
        custody_recipients=recipients,
        custody_identity_file=identity,
        custody_vault_old_keys=["transit/kafka"],
        evidence_key_dates=dict.fromkeys(recipients, str(today_utc())),
    )
    move()
    declare(controller, custody_vault_old_keys=None, **dict.fromkeys(vault))
    assert_only_the_declared_custody_is_needed(controller)


@pytest.mark.parametrize("controller", ["localhost"], indirect=True)
def test_verify_reports_an_overdue_recovery_key_and_the_cbom_reflects_its_rotation(
    controller, identities, tmp_path
):
    """Runs deploys/verify.py on this machine. A local TLS server stands in for ZooKeeper."""

    def verified(*ciphers):
        served.context = server(identities, *ciphers)
        controller.pyinfra("deploys/verify.py", status=1)  # no service is installed
        folder = max(tmp_path.glob("evidence/*/*"))
        report = json.loads((folder / "report.json").read_text())
        (claim,) = [it for it in report["claims"] if it["id"] == "keys.age"]
        old = [it["evidence"] for it in claim["answers"] if it["outcome"] == "finding"]
        components = validated((folder / "cbom.json").read_text())["components"]
        return old, {it["bom-ref"]: it for it in components}

    controller.pyinfra(controller.complete)
    backdate(controller, "recovery")
    periods = {"recovery": 365}
    declare(controller, evidence_cryptoperiod_days=periods, evidence_dir=str(tmp_path / "evidence"))
    served = SimpleNamespace(wrap_socket=lambda *a, **k: served.context.wrap_socket(*a, **k))
    with listener(served) as target:
        declare(controller, zookeeper_client_port=target.port)
        ((finding,),), before = verified(AES_256)
        assert finding.startswith(f"recovery key of main was created on {LONG_AGO}")
        controller.run_printed(finding.partition("Rotate it: ")[2])
        old, after = verified(AES_256, AES_128)
    assert old == []
    changed = {ref for ref in {*before, *after} if before.get(ref) != after.get(ref)}
    assert sorted(ref.partition("-")[0] for ref in changed) == [
        "key/recovery", "key/recovery", "protocol/tls",
    ]  # fmt: skip
