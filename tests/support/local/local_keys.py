"""LUKS volumes on loop devices, with real custody and key backups. Host code runs locally."""

from __future__ import annotations

import json
import os
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import XTS

from strongbox.custody.age import AgeCustody
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.host.block_device import LUKS_DATA_OFFSET
from strongbox.roles.volumes.keys.plan import Purpose
from strongbox.roles.volumes.keys.step_executor import KeyExecutor, LuksVolume
from strongbox.roles.volumes.scripts import Runner
from strongbox.roles.volumes.token import Token
from tests.support.local.disks import Disk, call_on_own_host, etc_of

PBKDF2 = ("--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000")


local = call_on_own_host


def cryptsetup(*arguments: str, key: bytes = b"", status: int = 0) -> str:
    done = subprocess.run(["cryptsetup", *arguments], input=key, capture_output=True)
    assert done.returncode == status, (arguments, done.returncode, done.stderr.decode())
    return done.stdout.decode()


def opens(device: str, key: bytes) -> bool:
    """Whether a key opens any keyslot."""
    done = subprocess.run(
        ["cryptsetup", "open", "--test-passphrase", "--key-file", "-", device],
        input=key,
        capture_output=True,
    )
    assert done.returncode in (0, 1, 2), done.stderr
    return done.returncode == 0


def metadata(device: str) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(cryptsetup("luksDump", "--dump-json-metadata", device))
    return found


def write_filesystem_start(device: str, key: bytes) -> bytes:
    """Write the start of an XFS file system, as dm-crypt would with this keyslot's volume key."""
    dump = cryptsetup("luksDump", "-q", "--dump-master-key", "-d", "-", device, key=key)
    volume_key, plaintext = bytes.fromhex(dump.split("dump:")[1]), b"XFSB" + os.urandom(4092)
    with Path(device).open("r+b") as file:
        file.seek(LUKS_DATA_OFFSET)
        file.write(Cipher(AES(volume_key), XTS(bytes(16))).encryptor().update(plaintext))
        file.flush()
        os.fsync(file.fileno())
    return plaintext


@dataclass
class LocalVolume:
    """A newly formatted volume, which has the keyslot and token of its machine key."""

    keys: LuksVolume
    custody: AgeCustody
    records: KeyBackupStore
    runner: Runner = local
    first_key: bytes = field(default=b"", repr=False)

    @property
    def device(self) -> str:
        return self.keys.device

    def make_executor(self, runner: Runner | None = None) -> KeyExecutor:
        return KeyExecutor(self.keys, runner or self.runner, self.custody, self.records)

    def key(self, purpose: Purpose) -> bytes:
        """Return the current machine or recovery key, unwrapped through custody."""
        _, seen = self.make_executor().fetch_header_and_keys()
        token = seen.get_current_token(purpose)
        assert token is not None
        return self.make_executor().unwrap_token_key(token)


def formatted(disk: Disk, custody: AgeCustody, folder: Path, host: str = "zk1") -> LocalVolume:
    keys = LuksVolume("payments", host, "main", disk.path)
    key, wrapped = custody.new_key(keys.make_encryption_context("volume"))
    cryptsetup(
        "luksFormat", "--batch-mode", "--type", "luks2", "--sector-size", "4096", "--key-size",
        "512", "--hash", "sha256", "--uuid", keys.uuid, *PBKDF2, "--key-file", "-", disk.path,
        key=key,
    )  # fmt: skip
    token = Token(0, 1, wrapped).to_json()
    cryptsetup("token", "import", disk.path, key=token.encode())
    write_filesystem_start(disk.path, key)
    pins = etc_of(disk.path) / "luks"
    pins.mkdir(parents=True, exist_ok=True)
    (pins / f"{keys.uuid}.json").write_text(f"{pin_of(metadata(disk.path)).to_json()}\n")
    return LocalVolume(keys, custody, KeyBackupStore(folder, custody), first_key=key)


__all__ = [
    "LocalVolume",
    "cryptsetup",
    "formatted",
    "local",
    "metadata",
    "opens",
]
