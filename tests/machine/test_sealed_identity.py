"""A host's credential for the key service, sealed by systemd-creds with a software TPM."""

from __future__ import annotations

import os
import socket
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
from pyinfra.api.command import StringCommand

from strongbox.engine.host.path_probes import read_path_state
from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.settings import SettingsError
from strongbox.roles.volumes.boot import files, open_at_boot, operations
from strongbox.roles.volumes.settings import VolumesSettings
from tests.support.local.tpm import wait_for_tpm

SECRET = b"what custody knows the host by"
CONTROL = ".ctrl"  # the suffix of the control socket that systemd's TPM library expects


@contextmanager
def tpm(folder: Path) -> Iterator[dict[str, str]]:
    """Run swtpm with its state in *folder*; yield an environment in which systemd uses it."""
    folder.mkdir(exist_ok=True)
    sock = folder / "sock"
    with subprocess.Popen(
        ["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={folder}",
         "--server", f"type=unixio,path={sock}", "--ctrl", f"type=unixio,path={sock}{CONTROL}",
         "--flags", "not-need-init,startup-clear"],
        stdout=subprocess.DEVNULL,
    ) as server:  # fmt: skip
        try:
            wait_for_tpm(Path(f"{sock}{CONTROL}"))
            yield os.environ | {"SYSTEMD_TPM2_DEVICE": f"swtpm:path={sock}"}
        finally:
            server.terminate()


def opened(sealed: Path, environment: dict[str, str]) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(
        ["systemd-creds", "decrypt", "--name=identity", str(sealed), "-"],
        env=environment, capture_output=True, check=False,
    )  # fmt: skip


def seal(here, environment, content, pcrs=files.UNBOUND_PCRS):
    """Run the operation's commands with *here* as /etc/strongbox; return whether there were any."""
    identity = here.with_name("credential")
    identity.unlink(missing_ok=True)
    if content:
        identity.touch(mode=0o600)
        identity.write_bytes(content)
    service = files.BootUnlockConfig("payments", "zk1", {}, Mock(), str(identity), pcrs=pcrs)

    def read_states(paths):
        return {path: read_path_state(str(here / Path(path).name)) for path in paths}

    def make_call(call):  # the login to the key service is a mock
        with patch.dict(os.environ, environment):
            call.function(*call.arguments)
        return StringCommand("true")

    with patch.multiple(
        operations, get_path_states=read_states, host=Mock(), report_change=Mock(),
        CallCommand=make_call,
        write_file_command=lambda it: StringCommand(f"cat >{it.path}", _stdin=it.content.decode()),
    ), patch.object(files, "make_credential_trial_call"):  # fmt: skip
        commands = [*operations.install_key_service_credential._inner(service)]
    for command in commands:
        subprocess.run(
            ["sh", "-c", command.get_raw_value().replace("/etc/strongbox", str(here))],
            input=command.connector_arguments.get("_stdin", ""), text=True, env=environment,
            capture_output=True, check=True,
        )  # fmt: skip
    return bool(commands)


def extend_pcr(folder, number):
    """Send TPM2_PCR_Extend, with an empty password and one SHA-256 digest."""
    body = struct.pack(">IIIIHBHIH32x", 0x182, number, 9, 0x40000009, 0, 0, 0, 1, 0x0B)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(folder / "sock"))
        connection.sendall(struct.pack(">HI", 0x8002, 6 + len(body)) + body)
        assert connection.recv(64)[6:10] == bytes(4)


def test_tpm_sealed_credential_is_bound_to_the_chosen_pcrs(tmp_path):
    here, own = tmp_path / "etc", tmp_path / "own"
    sealed = here / "key-service.tpm2"
    with tpm(own) as environment:
        assert seal(here, environment, SECRET)
        (here / "key-service.pcrs").unlink()  # as an earlier release left it
        assert not seal(here, environment, None)
        extend_pcr(own, 7)
        assert seal(here, environment, None, (0, 7))
        assert not seal(here, environment, None, (0, 7))
        assert not seal(here, environment, SECRET, (0, 7))
        assert opened(sealed, environment).stdout == SECRET
        extend_pcr(own, 7)
        assert opened(sealed, environment).returncode != 0
        with pytest.raises(subprocess.CalledProcessError) as failure:
            seal(here, environment, None)
        assert "does not release the host credential" in failure.value.stderr
    with tpm(own) as environment:  # without a resource manager, a failure leaks a TPM session
        assert seal(here, environment, SECRET)
        assert opened(sealed, environment).stdout == SECRET


def test_credential_of_an_earlier_release_is_bound_to_the_boot_state_and_opens_after_a_reboot(
    tmp_path,
):
    here, own = tmp_path / "etc", tmp_path / "own"
    sealed = here / "key-service.tpm2"
    default = VolumesSettings.load({"volumes_unencrypted": True}).unlock_pcrs
    with tpm(own) as environment:
        extend_pcr(own, 7)  # as the firmware does
        seal(here, environment, SECRET)
        (here / "key-service.pcrs").unlink()
        assert seal(here, environment, None, default)
    with tpm(own) as environment:
        extend_pcr(own, 7)
        assert opened(sealed, environment).stdout == SECRET
    with tpm(own) as environment:  # another system has booted
        assert opened(sealed, environment).returncode != 0


def test_credential_is_not_bound_to_an_extended_pcr_16(tmp_path):
    with tpm(tmp_path / "own") as environment:
        extend_pcr(tmp_path / "own", 16)
        with pytest.raises(CallError, match="tpm2_pcrreset 16"):
            seal(tmp_path / "etc", environment, SECRET)
        assert seal(tmp_path / "etc", environment, SECRET, (7,))


@pytest.mark.parametrize(("pcrs", "is_named"), [((16,), True), ((7,), False)])
def test_failed_unlock_at_boot_names_the_tpms_fault(tmp_path, monkeypatch, pcrs, is_named):
    crypttab = tmp_path / "crypttab"
    crypttab.write_text(f"strongbox-none /dev/null {tmp_path}/strongbox/key.sock luks\n")
    monkeypatch.setattr(open_at_boot, "CRYPTTAB", crypttab)
    monkeypatch.setattr(open_at_boot, "_TPM_CREDENTIAL", tmp_path / "etc/key-service.tpm2", False)
    with tpm(tmp_path / "own") as environment, patch.dict(os.environ, environment):
        seal(tmp_path / "etc", environment, SECRET, pcrs)
        extend_pcr(tmp_path / "own", 16)
        with pytest.raises(SystemExit, match="stays closed") as failure:
            open_at_boot.open_at_boot("strongbox-none")
    assert ("tpm2_pcrreset 16" in str(failure.value)) == is_named


@pytest.mark.parametrize("value", [[], [24], "7;id", [True], "", [7.0]])
def test_invalid_pcr_list_is_refused(value):
    with pytest.raises(SettingsError, match="volumes_unlock_pcrs: must list PCRs"):
        VolumesSettings.load({"volumes_unencrypted": True, "volumes_unlock_pcrs": value})


@pytest.mark.parametrize("used", ["tpm2", "host", ""])
def test_unused_sealed_credential_is_removed_with_the_advice_to_replace_it(tmp_path, used):
    for kind in files.IDENTITIES:
        (tmp_path / f"key-service.{kind}").touch()

    def remove():
        def read_states(paths):
            return {path: read_path_state(str(tmp_path / Path(path).name)) for path in paths}

        advise = Mock()
        with patch.multiple(
            operations, get_path_states=read_states, host=Mock(), report_change=Mock(),
            add_next_step=advise,
        ):  # fmt: skip
            commands = [*operations.remove_unused_credentials._inner(files.IDENTITIES.get(used))]
        for command in commands:
            script = command.get_raw_value().replace("/etc/strongbox", str(tmp_path))
            subprocess.run(["sh", "-c", script], check=True)
        return bool(commands), advise.called

    assert remove() == (True, used == "tpm2")
    assert [path.suffix for path in tmp_path.iterdir()] == [f".{used}"] * bool(used)
    assert remove() == (False, False)


def test_pcrs_are_ignored_without_a_tpm():
    data = {"volumes_unencrypted": True, "volumes_unlock_sealed_by": "host"}
    pcrs = VolumesSettings.load(data | {"volumes_unlock_pcrs": [7]}).unlock_pcrs
    service = files.BootUnlockConfig("payments", "zk1", {}, Mock(), sealed_by="host", pcrs=pcrs)
    assert files.is_bound_to_declared_pcrs(service, read_path_state("/nonexistent"))


@pytest.mark.parametrize("value", [[7, 0], "0,7", "7+0"])
def test_pcrs_are_accepted_as_a_list_or_a_separated_string(value):
    data = {"volumes_unencrypted": True, "volumes_unlock_pcrs": value}
    assert VolumesSettings.load(data).unlock_pcrs == (0, 7)


def test_credential_is_unsealed_only_by_the_tpm_that_sealed_it(tmp_path: Path) -> None:
    here, own, other = tmp_path / "etc", tmp_path / "own", tmp_path / "other"
    with tpm(own) as environment:
        seal(here, environment, SECRET)
    sealed = here / "key-service.tpm2"
    assert {path.suffix for path in here.iterdir()} == {".tpm2", ".pcrs", ".sha256"}
    assert sealed.stat().st_mode & 0o077 == 0
    assert SECRET not in sealed.read_bytes()
    with tpm(own) as environment:
        assert opened(sealed, environment).stdout == SECRET
    with tpm(other) as environment:
        assert opened(sealed, environment).returncode != 0
