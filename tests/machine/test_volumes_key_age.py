"""Cryptoperiods of LUKS keys, with real cryptsetup on a loop device and the printed commands."""

import datetime
import json
import os
from dataclasses import replace

import pytest

from strongbox.roles.common.cryptoperiods import today
from strongbox.roles.evidence.model import Outcome
from strongbox.roles.volumes.assets import luks_keys
from strongbox.roles.volumes.keys.reencrypt import Reencryption
from strongbox.roles.volumes.pin import Pin
from strongbox.roles.volumes.token import Purpose
from tests.examples import takes_long
from tests.fake.conftest import ready as ready
from tests.machine.disks import etc_of
from tests.machine.local_keys import cryptsetup, metadata, opens
from tests.machine.test_volumes_key_deploys import VOLUME
from tests.machine.test_volumes_key_deploys import controller as controller
from tests.unit.test_key_age import judged, rotation

pytestmark = [takes_long, pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")]
DUE = ("deploys/rotate_volume_keys.py", "--data", "volumes_rotate=due")
LONG_AGO = str(today() - datetime.timedelta(days=400))


def keys(controller):
    return {key.kind: key for key in luks_keys(controller.volume.keys, controller.header())}


def outcome(controller, kind):
    return judged([keys(controller)[kind]])


def backdate(controller, kind):
    path = etc_of(controller.volume.device) / f"luks/{controller.volume.keys.uuid}.json"
    pin = Pin.from_json(path.read_text())
    purpose = {"machine": Purpose.VOLUME, "recovery": Purpose.RECOVERY}.get(kind)
    identity = pin.of(purpose)[-1].identity if purpose else pin.volume_key
    path.write_text(replace(pin, created={**pin.created, identity: LONG_AGO}).to_json())


def test_keyslot_keys(controller):
    volume = controller.volume
    controller.pyinfra(controller.complete)
    assert "so no key can be due" in controller.pyinfra(*DUE, status=1)
    before = controller.header()
    periods = "{'evidence_cryptoperiod_days': {'machine': 365, 'recovery': 365}, "
    controller.inventory.write_text(controller.inventory.read_text().replace("{", periods, 1))
    controller.pyinfra(controller.complete)
    assert controller.header() == before, "the setting changes neither the header nor the pin"

    # This machine key has no date, as one of an earlier release. One in its token does not count.
    token = metadata(volume.device)["tokens"]["0"] | {"created": str(today())}
    replacing = ("token", "import", "--token-id", "0", "--token-replace", volume.device)
    cryptsetup(*replacing, key=json.dumps(token).encode())
    assert outcome(controller, "machine").outcome is Outcome.UNKNOWN
    controller.pyinfra(*DUE)
    assert not opens(volume.device, volume.first_key)

    for kind, purpose in (("machine", Purpose.VOLUME), ("recovery", Purpose.RECOVERY)):
        backdate(controller, kind)
        old = {it: volume.key(it) for it in Purpose}
        controller.pyinfra(*rotation(outcome(controller, kind)).split()[2:])
        assert outcome(controller, kind).outcome is Outcome.HOLDS
        assert [it for it in Purpose if not opens(volume.device, old[it])] == [purpose]
    before = controller.header()
    controller.pyinfra(*DUE)
    assert controller.header() == before


def test_the_volume_key_and_a_restored_header(controller):
    volume = controller.volume
    controller.pyinfra(controller.complete)
    assert outcome(controller, "volume").outcome is Outcome.UNKNOWN
    for kind in ("volume", "machine", "recovery"):
        backdate(controller, kind)
    old = keys(controller)
    with open(volume.device, "r+b") as file:  # noqa: PTH123
        file.write(os.urandom(32768))
        os.fsync(file.fileno())
    controller.pyinfra("deploys/restore_header.py", "--data", f"volumes_restore={VOLUME}")
    assert keys(controller) == old

    # Without a device mapper the printed command gets this far; its steps then run offline.
    command = rotation(outcome(controller, "volume")).split()[2:]
    assert f"{VOLUME} is not open" in controller.pyinfra(*command, status=1)
    list(Reencryption(volume.life(), offline=True).reach())
    assert outcome(controller, "volume").outcome is Outcome.HOLDS
    new = keys(controller)
    assert [kind for kind in old if old[kind] != new[kind]] == ["volume"]
