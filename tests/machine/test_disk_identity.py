"""Hosts that prove their identity with a key on their volume, or the fingerprint on their console.

The volume is a loop device without LUKS. `scenarios/long/test_host_identity.py` has real guests.
"""

import os
import shutil
import socket
import ssl
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from threading import Thread

import pytest
from pyrage.x25519 import Identity

from lab.consoles import read_fingerprint
from strongbox.engine.host.identity_files import ON_ROOT_DISK, generate_identity
from strongbox.engine.host.root_encryption import is_root_encrypted
from tests.fake.conftest import ended, inventory
from tests.support.execution.speed import until
from tests.support.execution.terminal import converse
from tests.support.execution.thorough import takes_long
from tests.support.local.identity import (
    CONFIRM,
    DELIVER,
    REFUSED,
    SUDO,
    operator,
    printed_option,
)

__all__ = ["inventory", "operator"]
LOCKED = "kafka1: it says that it is locked"
_BEGIN = """
from pyinfra import host
from pyinfra.operations import server
from strongbox.engine import host_enrollment, host_identity, run_session
"""
_PIN = """
if host_enrollment.can_be_pinned(host):
    host_enrollment.ensure_host_pinned(mount="/mnt", is_unlock={})
"""
_SECRET = 'server.shell("cat >/run/secret", _stdin="secret")\n'
_LOCK = "run_session.connect_and_lock_hosts()\n"
SITE = _BEGIN + _LOCK + _PIN.format(False) + _SECRET
# The first step stands for the opening of the volume.
UNLOCK = f"""{_BEGIN}
host_identity.allow_unlock_on_ssh_key([host])
{_LOCK}
server.shell("cp /etc/device /run/open || :")
{_PIN.format(True)}{_SECRET}"""
ANY_DEPLOY = f"""{_BEGIN}
from strongbox.runtime.deploy_startup import begin_deploy
begin_deploy()
{_SECRET}"""
LIVE = f"""{_BEGIN}{_LOCK}
from strongbox.runtime.deploy_startup import get_cluster_in_current_phase
from strongbox.wiring.live_hosts import refuse_live_hosts
refuse_live_hosts(get_cluster_in_current_phase())
{_SECRET}"""


def _run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def wait_for_unmounted_device(machine):
    """The process that held a run's lock keeps the volume mounted until it has ended."""
    device = Path(machine.read("etc/device").decode())

    def is_unmounted():
        with suppress(OSError):
            os.close(os.open(device, os.O_EXCL))
            return True

    until(is_unmounted, f"{device} to be unmounted")
    return device


def format_volume(machine):
    _run("mkfs.ext4", "-qF", wait_for_unmounted_device(machine))


def open_volume(machine):
    shutil.copy(machine.folder / "etc/device", machine.folder / "run/open")


@pytest.fixture(autouse=True)
def _volumes(operator):
    if is_root_encrypted():
        pytest.skip("the key would be on this machine's encrypted root disk")
    operator.inventory.everywhere(
        custody_recipients=[str(Identity.generate().to_public())],
        volumes_unencrypted=False,
        volumes_layout={"main": {"device": "/dev/disk/by-id/main", "min_gib": 0, "max_gib": 1}},
    )
    devices = []
    for machine in operator.machines.values():
        (machine.folder / "no-tpm").touch()
        _run("truncate", "-s", "8M", machine.folder / "disk")
        devices.append(_run("losetup", "--find", "--show", machine.folder / "disk"))
        (machine.folder / "etc/device").write_text(devices[-1])
        format_volume(machine)
        open_volume(machine)
    yield
    _run("losetup", "--detach", *devices)


def install(operator):
    output = ended(operator.deploy(code=SITE), 0)
    assert operator.one.take_secret() and operator.two.take_secret()
    return output


def from_console(machine):
    return ("--data", f"{CONFIRM}=kafka1:{read_fingerprint(machine.folder / 'console')}")


def test_first_run_pins_a_key_that_only_the_volume_has(operator):
    ended(operator.deploy("--dry", code=SITE), 0, "pin this host")
    assert not operator.read_identities()
    assert "kafka1 is now pinned, with a key on its volume main" in install(operator)
    assert not any(b"PRIVATE" in content for content in operator.read_identities().values())
    operator.one.boot()
    open_volume(operator.one)  # as on EBS, or with unlocking at boot
    assert "Host identity" not in install(operator)
    (operator.one.folder / "run/open").unlink()  # closed by hand, as before an erasure
    ended(operator.deploy(), 0)
    assert operator.one.take_secret()


def _encrypt_root_disk(machine):
    """Have the machine's /sys show its root file system on dm-crypt."""
    mounts = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    *_, number = (fields[2] for fields in mounts if fields[4] == "/")
    (mapping := machine.folder / "block" / number / "dm").mkdir(parents=True)
    (mapping / "uuid").write_text("CRYPT-LUKS2-0-root\n")
    machine.install("sudo", SUDO.replace('exec "$@"', 'mount -B block /sys/dev/block; exec "$@"'))


@takes_long
def test_key_on_an_encrypted_root_disk_needs_no_console_and_has_no_substitute(operator):
    _encrypt_root_disk(operator.one)
    assert "kafka1 is now pinned, with a key on its encrypted root disk" in install(operator)
    operator.one.boot()
    ended(operator.deploy(code=UNLOCK), 0)
    assert operator.one.take_secret() and not operator.one.read("console")

    # Another machine has the SSH key, and says that its root disk is encrypted.
    operator.inventory.all["volumes_unlock_on_ssh_key"] = True
    key = operator.one.folder / "etc/strongbox/host-identity.pem"
    key.write_bytes(generate_identity(ON_ROOT_DISK))
    for code in (UNLOCK, SITE):
        assert LOCKED not in operator.refuses(f"kafka1: {REFUSED}", code=code)


def test_locked_host_needs_the_fingerprint_on_its_console_once(operator):
    install(operator)
    pin = operator.pin.read_text()
    operator.one.boot()
    output = operator.refuses(LOCKED, f"{CONFIRM}=kafka1:FINGERPRINT")
    option = from_console(operator.one)
    shown = option[1].partition(":")[2]
    assert shown not in output and shown.replace("-", "") not in output
    ended(operator.deploy(*option), 0)
    assert operator.one.take_secret()
    ended(operator.deploy(code=UNLOCK), 0)
    assert operator.one.take_secret() and operator.pin.read_text() == pin

    operator.one.boot()  # as a copy of its root disk does
    operator.refuses(LOCKED)
    operator.refuses("does not have the key of the fingerprint that you gave", options=option)


@takes_long
def test_run_asks_for_the_fingerprint_on_a_terminal(operator):
    install(operator)
    operator.one.boot()
    operator.refuses(LOCKED)
    line = operator.one.read("console").decode().strip()
    question = "Fingerprint of kafka1, or Enter to stop"
    code, shown = converse(
        [sys.executable, "-m", "pyinfra", "cluster.py", "own.py", "-y"],
        [(question, "yes"), (question, "0" * 24), (question, line)],
        cwd=operator.folder, env=os.environ | {"HOME": str(operator.folder), "XDG_STATE_HOME": ""},
    )  # fmt: skip
    assert code == 0 and "does not have the key of that fingerprint" in shown, shown
    assert operator.one.take_secret()


@takes_long
def test_weaker_setting_waives_the_proof_only_until_the_volume_is_open(operator):
    install(operator)
    operator.one.boot()
    operator.refuses(LOCKED, code=UNLOCK)
    operator.inventory.all["volumes_unlock_on_ssh_key"] = True
    operator.refuses(LOCKED, code=SITE)
    ended(operator.deploy(code=UNLOCK), 0)
    assert operator.one.take_secret()
    operator.one.boot()
    format_volume(operator.one)
    operator.refuses("unlocked on its SSH key, and then did not prove", code=UNLOCK)


@takes_long
def test_new_volume_gets_the_key_from_memory_or_a_new_one_after_the_console(operator):
    install(operator)
    pin = operator.pin.read_text()
    format_volume(operator.one)
    assert "store the key" in install(operator) and operator.pin.read_text() == pin
    operator.one.boot()
    format_volume(operator.one)
    open_volume(operator.one)
    operator.refuses(LOCKED, code=SITE)
    ended(operator.deploy(*from_console(operator.one), code=SITE), 0, "in place of sha256")
    operator.one.boot()
    open_volume(operator.one)
    install(operator)


@takes_long
def test_restored_volume_does_not_bring_a_replaced_key_back(operator):
    install(operator)
    retired = operator.pin.read_text()
    snapshot = wait_for_unmounted_device(operator.one).read_bytes()

    def restore_volume(machine):
        wait_for_unmounted_device(machine).write_bytes(snapshot)

    for replace_volume in (format_volume, restore_volume):
        operator.one.boot()
        replace_volume(operator.one)
        operator.refuses(LOCKED, code=SITE)
        open_volume(operator.one)
        ended(operator.deploy(*from_console(operator.one), code=SITE), 0, "in place of sha256")
        assert operator.one.take_secret() and operator.pin.read_text() != retired
    operator.one.boot()
    open_volume(operator.one)
    install(operator)


@takes_long
def test_host_that_claims_to_be_new_needs_one_confirmation(operator):
    install(operator)
    operator.inventory.all["volumes_unlock_on_ssh_key"] = True
    shutil.rmtree(operator.one.folder / "etc/strongbox")
    operator.one.boot()
    option = printed_option(operator.refuses(f"kafka1: {REFUSED}", code=UNLOCK))
    ended(operator.deploy(*option), 0, "in place of sha256")  # as `ebs`, before it has volumes
    ended(operator.deploy(code=UNLOCK), 0, "store the key")
    operator.one.boot()
    open_volume(operator.one)
    install(operator)
    operator.one.boot()
    operator.refuses(LOCKED, options=option)


@takes_long
def test_folder_without_the_pins_is_no_way_round_them(operator):
    ended(operator.deploy(), 0)  # as the renewal before an upgrade's `site`
    install(operator)
    pin = operator.pin.read_text()
    shutil.rmtree(operator.pin.parent)
    marker = operator.one.folder / "etc/strongbox/host-identity.pinned"
    marker.unlink()  # an impostor denies that it has a pin
    for code in (DELIVER, SITE):
        operator.refuses("kafka2: this folder lacks its pin", "git pull", code=code)
    ended(operator.deploy("--data", f"{CONFIRM}=kafka2", code=SITE), 0)
    assert operator.pin.read_text() == pin and marker.exists()


@takes_long
def test_first_run_uses_a_tpm_unless_it_is_a_copy(operator):
    for machine in operator.machines.values():
        (machine.folder / "no-tpm").unlink()
    assert install(operator).count("with a key sealed by its TPM") == 2
    operator.one.boot()
    ended(operator.deploy(), 0)

    operator.pin.unlink()
    shutil.rmtree(operator.one.folder / "etc/strongbox")
    operator.one.copy_tpm_of(operator.two)
    open_volume(operator.one)
    output = install(operator)
    assert "have copies of one TPM" in output and "with a key on its volume main" in output


@takes_long
def test_renewal_leaves_a_locked_host_out(operator):
    install(operator)
    operator.one.boot()
    operator.one.commands.clear()
    renewal = ("pyinfra", "cluster.py", "strongbox.deploys.rotate_certs.rotate_certs", "-y")
    ended(operator.run(*renewal), 1, "kafka1 says that it is locked, and was left out")
    assert len(operator.one.commands) == 1


@takes_long
def test_renewal_leaves_a_host_with_a_cleared_tpm_out(operator):
    (operator.one.folder / "no-tpm").unlink()
    install(operator)
    operator.one.boot(new_tpm=True)
    operator.one.commands.clear()
    renewal = ("pyinfra", "cluster.py", "strongbox.deploys.rotate_certs.rotate_certs", "-y")
    ended(operator.run(*renewal), 1, f"kafka1 was left out: {REFUSED}")
    assert len(operator.one.commands) == 1


def _serve_tls(listener, identity):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity)
    with suppress(OSError):
        while connection := listener.accept()[0]:
            with suppress(OSError):
                context.wrap_socket(connection, server_side=True).close()


@takes_long
def test_locked_host_whose_service_another_host_reaches_is_refused(operator):
    address = "127.77.1.55"
    (operator.two.folder / "etc/hosts").write_text(f"{address} kafka1.fake.test\n")
    (operator.two.folder / "etc/nsswitch.conf").write_text("hosts: files\n")
    (operator.folder / "served.pem").write_bytes(generate_identity("kafka1"))
    install(operator)
    operator.one.boot()
    operator.refuses(LOCKED)
    option = from_console(operator.one)
    with socket.create_server((address, 9093)) as listener:
        arguments = (listener, operator.folder / "served.pem")
        Thread(target=_serve_tls, args=arguments, daemon=True).start()
        operator.refuses("but kafka2 reaches a service at", options=option, code=ANY_DEPLOY)
        listener.shutdown(socket.SHUT_RDWR)
    ended(operator.deploy(*option, code=LIVE), 0)
    assert operator.one.take_secret()
