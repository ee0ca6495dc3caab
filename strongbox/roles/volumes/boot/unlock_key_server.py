#!/usr/bin/python3 -I
"""Unwraps a volume's machine key at boot and passes it to the unit that opens the volume.

Installed as strongbox-key-service. Runs on hosts, as root, with Python's standard library. systemd
starts one instance for each connection to /run/strongbox/key.sock and passes the connection as
standard input. The peer's address ends with the name of the mapping to open (crypttab(5)). The
wrapped key is in a LUKS2 token on the disk itself. Each kind of key service (custody) provides
modules that unwrap it for this host. No key is unwrapped for a header that does not match its pin
(`strongbox.roles.volumes.header_digest_check`).

While the key service is unreachable, denies access or cannot use its key, this program retries and
lets the unit wait: exiting without a key would fail the mount, and nothing would start it
again. It writes one line to the journal each time the reason changes.

It refuses by closing the connection, which `open_at_boot` honours and systemd-cryptsetup does not.

Exit codes: 0 key delivered, or systemd-cryptsetup stopped waiting; 1 refused.
"""

from __future__ import annotations

import argparse
import ctypes
import fcntl
import hashlib
import importlib
import json
import os
import random
import re
import select
import socket
import stat
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

CONFIG = "/etc/strongbox/key-service.json"
MODULES = "/usr/local/lib/strongbox-custody.zip"
IDENTITY = "identity"  # the credential's name in the systemd unit
#: Records that the key service rejected the host credential; shared by the instances for all
#: volumes.
REFUSED = "/run/strongbox/refused"
# Vault locks a client out after five failed logins, by default for 15 minutes after the last one.
_REFUSED_S = 16 * 60
_PEER = re.compile(rb"\0[0-9a-f]{1,16}/cryptsetup/([A-Za-z0-9_.-]{1,64})")
_MCL_CURRENT, _MCL_FUTURE = 1, 2

T = TypeVar("T")


class KeyRequestRefusedError(Exception):
    """The key cannot be delivered, and retrying would not help. The message is one line with the
    fix.
    """


class KeyUnavailableError(Exception):
    """The key cannot be delivered now, but a retry may succeed. The same cause always gives the
    same message.
    """


class ClientDisconnectedError(Exception):
    """systemd-cryptsetup has closed the connection and no longer waits for the key."""


@dataclass(frozen=True)
class BootVolume:
    """The name and block device of a volume that is unlocked at boot."""

    name: str
    device: str


@dataclass(frozen=True)
class KeyServiceConfig:
    """The configuration of the boot unlock service, read from ``/etc/strongbox/key-service.json``.

    :param volumes: the volumes, by device-mapper name.
    :param custody: the key service's Python module, scheme and settings, used to unwrap keys.
    :param retry_first_s: the first retry delay; it doubles with each failure.
    :param pins: overrides the directory with the trusted digests of the LUKS headers.
    :param declared: overrides the path of the host's list of volumes.
    """

    cluster: str
    host: str
    volumes: Mapping[str, BootVolume]
    custody: Mapping[str, Any]
    retry_first_s: float
    retry_max_s: float
    pins: str = ""
    declared: str = ""


def log_to_journal(level: int, text: str) -> None:
    """Write one line to the journal, with the priority as a ``<N>`` prefix (sd-daemon(3))."""
    print(f"<{level}>{text}", file=sys.stderr, flush=True)


ERROR, WARNING, INFO = 3, 4, 6


def load_config(path: str) -> KeyServiceConfig:
    """Read the service's JSON configuration.

    :raises KeyRequestRefusedError: if the file is missing, damaged, another user's, or accessible
        to others.
    """
    try:
        with Path(path).open("rb") as file:
            status = os.fstat(file.fileno())
            if status.st_uid != os.geteuid() or stat.S_IMODE(status.st_mode) & 0o077:
                raise KeyRequestRefusedError(
                    f"{path} has the wrong owner or is accessible to others: chown it to root, "
                    "chmod 600"
                )
            data = json.loads(file.read())
        return KeyServiceConfig(
            cluster=str(data["cluster"]),
            host=str(data["host"]),
            volumes={
                str(mapping): BootVolume(str(item["name"]), str(item["device"]))
                for mapping, item in data["volumes"].items()
            },
            # Earlier releases supported only AWS KMS, and named no module.
            custody=data.get("custody")
            or {
                "scheme": "aws-kms",
                "module": "strongbox.custody.kms_unwrap_on_host",
                "settings": data,
            },
            retry_first_s=float(data.get("retry_first_s", 0.25)),
            retry_max_s=float(data.get("retry_max_s", 15)),
            pins=str(data.get("pins", "")),
            declared=str(data.get("declared", "")),
        )
    except OSError as error:
        raise KeyRequestRefusedError(
            f"{path}: {error.strerror}: run `strongbox run site`, which installs this "
            "configuration of the boot unlock service"
        ) from None
    except (KeyError, TypeError, ValueError, AttributeError):
        raise KeyRequestRefusedError(
            f"{path} is damaged: run `strongbox run site`, which rewrites this configuration of "
            "the boot unlock service"
        ) from None


def get_requested_dm_name(connection: socket.socket) -> str:
    """Return the name of the device-mapper mapping that systemd-cryptsetup wants to open.

    :raises KeyRequestRefusedError: if the peer is not root, or not systemd-cryptsetup.
    """
    credentials = connection.getsockopt(
        socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i")
    )
    pid, uid, _ = struct.unpack("3i", credentials)
    if uid != os.geteuid():
        raise KeyRequestRefusedError(
            f"user {uid} asked for a key: only root may request machine keys; if this is "
            f"unexpected, investigate that user's process {pid}, which sent the request"
        )
    address = connection.getpeername()
    peer_match = _PEER.fullmatch(address) if isinstance(address, bytes) else None
    if not peer_match:
        raise KeyRequestRefusedError(
            "the request names no volume: only systemd-cryptsetup may request a key; to open a "
            "volume by hand, run `strongbox run unlock`"
        )
    return peer_match[1].decode()


def read_luks_metadata(device: str) -> Any:
    """Return the JSON metadata of the device's LUKS2 header.

    :raises KeyUnavailableError: if the device does not exist or cannot be read.
    """
    # cryptsetup waits for a concurrent writer, so a half-written header is never read.
    command = ["cryptsetup", "luksDump", "--dump-json-metadata", "--", device]
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C"}
    try:
        output = subprocess.run(
            command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, timeout=60,
            check=True,
        ).stdout  # fmt: skip
        return json.loads(output)
    except (OSError, subprocess.SubprocessError, ValueError) as error:
        if not Path(device).exists():
            raise KeyUnavailableError(
                f"{device} does not exist: attach the disk, or correct its device in "
                "volumes_layout and run `strongbox run site`"
            ) from None
        said = (getattr(error, "stderr", None) or b"").decode(errors="replace") or str(error)
        # It may quote the header, which is not authenticated yet.
        reason = re.sub(r"[^!-~]+", " ", said).strip()[:200]
        raise KeyUnavailableError(
            f"the LUKS2 header of {device} cannot be read ({reason}): check the disk with dmesg "
            f"and `cryptsetup luksDump {device}`; `strongbox run restore-header` restores a "
            "damaged header"
        ) from None


def authenticate_luks_header(metadata: Any, volume: BootVolume, config: KeyServiceConfig) -> None:
    """Raise `KeyRequestRefusedError` unless the LUKS header matches the trusted digests stored on
    the root disk.

    A volume from an older release, which stored no digests, is accepted.
    """
    pin = importlib.import_module("strongbox.roles.volumes.header_digest_check")
    names = importlib.import_module("strongbox.roles.volumes.names")
    path = Path(
        config.pins or pin.PIN_DIR,
        f"{names.luks_uuid(config.cluster, config.host, volume.name)}.json",
    )
    declared = Path(config.declared or pin.DECLARED)
    try:
        if path.exists():
            pin.check_header(metadata, pin.Pin.from_json(path.read_text(errors="replace")))
        elif declared.exists() and pin.must_be_pinned(
            declared.read_text(errors="replace").splitlines(), names.mapping(volume.name)
        ):
            raise pin.HeaderMismatchError(f"its trusted digests are missing: {path} was removed")
        else:
            pin.pin_of(metadata)
    except pin.HeaderMismatchError as error:
        raise KeyRequestRefusedError(
            f"the LUKS header of {volume.device} is not authentic: {error}; run `strongbox run "
            "unlock`, which prints the fix"
        ) from None


def read_wrapped_machine_keys(volume: BootVolume, config: KeyServiceConfig) -> list[Any]:
    """Authenticate the volume's LUKS header and return its wrapped machine keys, the newest first.

    During a key rotation there are two, and each opens the volume.

    :raises KeyUnavailableError: if the header cannot be read.
    :raises KeyRequestRefusedError: if the header is not authentic or has no wrapped key.
    """
    token = importlib.import_module("strongbox.roles.volumes.token")
    metadata = read_luks_metadata(volume.device)
    authenticate_luks_header(metadata, volume, config)
    wrapped_keys = [item.wrapped for item in token.seen(metadata).bound(token.Purpose.VOLUME)]
    if not wrapped_keys:
        raise KeyRequestRefusedError(
            f"{volume.device} has no wrapped key in its LUKS2 tokens: use `strongbox run unlock`, "
            "which opens the volume or prints the fix"
        )
    return wrapped_keys


def make_key_unwrapper(config: KeyServiceConfig) -> Callable[[BootVolume], bytes]:
    """Return a function that unwraps a volume's machine key through the configured key service.

    That function raises `KeyUnavailableError` if a retry may help, and `KeyRequestRefusedError` if
    it would not.
    """
    sys.path.insert(0, config.custody.get("modules", MODULES))
    protocol = importlib.import_module("strongbox.custody.protocol")
    module = importlib.import_module(config.custody["module"])
    identity = Path(os.environ.get("CREDENTIALS_DIRECTORY", ""), IDENTITY)
    scheme = config.custody["scheme"]

    def unwrap_with_login_limit(volume: BootVolume) -> bytes:
        if not identity.exists():
            return unwrap_machine_key(volume)
        return call_unless_recently_rejected(
            partial(unwrap_machine_key, volume),
            protocol.LoginRefused,
            Path(config.custody.get("refused", REFUSED)),
            hashlib.sha256(identity.read_bytes()).hexdigest(),
        )

    def create_custody() -> Any:
        try:
            return module.at_boot(config.custody["settings"], str(identity))
        except (KeyError, TypeError, ValueError):
            raise KeyRequestRefusedError(
                "the configuration of the boot unlock service is damaged: run `strongbox run site`"
            ) from None

    def unwrap_machine_key(volume: BootVolume) -> bytes:
        context = protocol.KeyContext(config.cluster, config.host, volume.name, "volume")
        usable = [
            wrapped
            for wrapped in read_wrapped_machine_keys(volume, config)
            if wrapped.scheme == scheme
        ]
        if not usable:
            raise KeyRequestRefusedError(
                f"{volume.device}: its machine key was not wrapped with {scheme}: run `strongbox "
                "run unlock` now, then `strongbox run rotate-volume-keys`"
            )
        reasons = []
        for wrapped in usable:
            try:
                custody = create_custody()
                key: bytes = custody.unwrap(wrapped, context)
            except protocol.LoginRefused:
                raise
            except protocol.CustodyError as error:
                reasons.append(str(error))
            else:
                return key
        # The platform's administrator can fix any of these errors, except a token of another
        # volume.
        raise KeyUnavailableError(reasons[0])

    return unwrap_with_login_limit


def call_unless_recently_rejected(
    attempt: Callable[[], T], refusal: type[Exception], note: Path, identity: str
) -> T:
    """Call *attempt* under a host-wide lock, unless the key service recently rejected the host
    credential.

    :param refusal: the exception that means a rejected login.
    :param note: the lock file, which also records the rejection for later callers.
    :param identity: a digest of the credential.
    :raises KeyUnavailableError: if the login is rejected, or was in the last 16 minutes.
    """
    with note.open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with suppress(ValueError):
            last = json.loads(note.read_text())
            if last["identity"] == identity and time.monotonic() < last["until"]:
                raise KeyUnavailableError(last["reason"])
        try:
            return attempt()
        except refusal as error:
            reason = f"{error}; the next login attempt is in {_REFUSED_S // 60} minutes"
            until = time.monotonic() + _REFUSED_S
            with suppress(OSError):
                note.write_text(
                    json.dumps({"identity": identity, "until": until, "reason": reason})
                )
            raise KeyUnavailableError(reason) from None


def retry_with_backoff(
    attempt: Callable[[], T], name: str, config: KeyServiceConfig, connection: socket.socket
) -> T:
    """Call *attempt* until it no longer raises `KeyUnavailableError`. Log the reason whenever it
    changes.

    :raises ClientDisconnectedError: if systemd-cryptsetup closes the connection meanwhile.
    """
    reason, failures = "", 0
    while True:
        try:
            result = attempt()
        except KeyUnavailableError as error:
            if str(error) != reason:
                log_to_journal(WARNING, f"{name}: {error}; trying again until it works")
            reason = str(error)
        else:
            if failures:
                log_to_journal(INFO, f"{name}: unwrapped after {failures} failed attempts")
            return result
        wait_s = min(config.retry_max_s, config.retry_first_s * 2 ** min(failures, 30))
        failures += 1
        poll = select.poll()
        # Wake only when both directions close: systemd-cryptsetup shuts down its sending side at
        # once.
        poll.register(connection, 0)
        # Jitter, so that hosts that lost the key service together do not all retry together.
        if poll.poll(wait_s * random.uniform(0.5, 1) * 1000):
            raise ClientDisconnectedError


def lock_process_memory() -> None:
    """Try to lock the process's memory so that keys cannot be swapped out. The unit forbids swap
    too.
    """
    if ctypes.CDLL(None, use_errno=True).mlockall(_MCL_CURRENT | _MCL_FUTURE) != 0:
        log_to_journal(
            WARNING,
            f"memory is not locked: {os.strerror(ctypes.get_errno())}; keys could reach swap: "
            "check LimitMEMLOCK of strongbox-key@.service",
        )


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description="Unwraps the key of a volume.")
    parser.add_argument("--config", default=CONFIG)
    options = parser.parse_args(arguments)
    lock_process_memory()
    name = "?"
    try:
        config = load_config(options.config)
        try:
            connection = socket.socket(fileno=sys.stdin.fileno())
            name = get_requested_dm_name(connection)
        except OSError:
            raise KeyRequestRefusedError(
                "standard input is not a socket: only systemd can start this program, through "
                "strongbox-key.socket; to open a volume by hand, run `strongbox run unlock`"
            ) from None
        volume = config.volumes.get(name)
        if volume is None:
            raise KeyRequestRefusedError(
                f"{options.config} has no volume of that name: run `strongbox run site`, which "
                "updates that file and /etc/crypttab"
            )
        attempt = partial(make_key_unwrapper(config), volume)
        key = retry_with_backoff(attempt, name, config, connection)
        connection.sendall(key)
        connection.shutdown(socket.SHUT_WR)
    except KeyRequestRefusedError as error:
        log_to_journal(ERROR, f"{name}: no key: {error}")
        return 1
    except (ClientDisconnectedError, BrokenPipeError, ConnectionError):
        log_to_journal(INFO, f"{name}: systemd-cryptsetup no longer waits for the key")
        return 0
    log_to_journal(INFO, f"{name}: key delivered")
    return 0


if __name__ == "__main__":
    sys.exit(main())
