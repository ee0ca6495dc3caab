#!/usr/bin/python3 -I
"""strongbox-key-service: gives systemd-cryptsetup the key of a volume, unwrapped by custody.

Runs on hosts, as root, with Python's standard library. systemd starts one for each connection to
/run/strongbox/key.sock and hands it over as standard input. The address that the connection comes
from ends with the name of the mapping to open (crypttab(5)). The wrapped key is in a LUKS2 token on
the disk itself. Each kind of custody comes as modules, and unwraps it for this host. No key is
unwrapped for a header that does not match its pin (`strongbox.roles.volumes.pin`).

While custody is away, denies or cannot use its key, it tries again and lets systemd-cryptsetup
wait: ending without a key would make the mount fail, and nothing would start it again. It writes
one line to the journal each time the reason changes.

Exit codes: 0 key delivered, or nobody waits for it any more; 1 refused.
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
IDENTITY = "identity"  # as the unit calls it
#: When custody let nobody in with this host's identity, for the services of its other volumes too.
REFUSED = "/run/strongbox/refused"
# Vault locks who is wrong five times, by default for 15 minutes after the last one.
_REFUSED_S = 16 * 60
_PEER = re.compile(rb"\0[0-9a-f]{1,16}/cryptsetup/([A-Za-z0-9_.-]{1,64})")
_MCL_CURRENT, _MCL_FUTURE = 1, 2

T = TypeVar("T")


class Refused(Exception):
    """No key, and waiting would not change that; one line with what to do."""


class Unavailable(Exception):
    """No key now; trying again may help. The text is the reason, the same for the same cause."""


class Gone(Exception):
    """Nobody waits for the key any more."""


@dataclass(frozen=True)
class Volume:
    name: str
    device: str


@dataclass(frozen=True)
class Config:
    """``/etc/strongbox/key-service.json``.

    :param volumes: mapping name -> volume.
    :param custody: the module that unwraps, of which scheme, and its settings.
    :param retry_first_s: the first wait; each further one is twice as long.
    :param pins: with `declared`, other paths than the usual ones.
    """

    cluster: str
    host: str
    volumes: Mapping[str, Volume]
    custody: Mapping[str, Any]
    retry_first_s: float
    retry_max_s: float
    pins: str = ""
    declared: str = ""


def log(level: int, text: str) -> None:
    """One line to the journal, which takes ``<N>`` for its priority (sd-daemon(3))."""
    print(f"<{level}>{text}", file=sys.stderr, flush=True)


ERROR, WARNING, INFO = 3, 4, 6


def load_config(path: str) -> Config:
    """:raises Refused: when someone else could have written it, or it is not as it should be."""
    try:
        with Path(path).open("rb") as file:
            status = os.fstat(file.fileno())
            if status.st_uid != os.geteuid() or stat.S_IMODE(status.st_mode) & 0o077:
                raise Refused(
                    f"{path} has the wrong owner or is accessible to others: chown it to root, "
                    "chmod 600"
                )
            data = json.loads(file.read())
        return Config(
            cluster=str(data["cluster"]),
            host=str(data["host"]),
            volumes={
                str(mapping): Volume(str(item["name"]), str(item["device"]))
                for mapping, item in data["volumes"].items()
            },
            # Earlier releases knew AWS KMS without a module.
            custody=data.get("custody")
            or {
                "scheme": "aws-kms",
                "module": "strongbox.roles.custody.kms_host",
                "settings": data,
            },
            retry_first_s=float(data.get("retry_first_s", 0.25)),
            retry_max_s=float(data.get("retry_max_s", 15)),
            pins=str(data.get("pins", "")),
            declared=str(data.get("declared", "")),
        )
    except OSError as error:
        raise Refused(
            f"{path}: {error.strerror}: run deploys/site.py, which installs this configuration of "
            "the boot unlock service"
        ) from None
    except (KeyError, TypeError, ValueError, AttributeError):
        raise Refused(
            f"{path} is damaged: run deploys/site.py, which rewrites this configuration of the "
            "boot unlock service"
        ) from None


def asked_for(connection: socket.socket) -> str:
    """The mapping that systemd-cryptsetup wants to open.

    :raises Refused: when the other side is not root's, or not systemd-cryptsetup.
    """
    packed = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    pid, uid, _ = struct.unpack("3i", packed)
    if uid != os.geteuid():
        raise Refused(
            f"user {uid} asked for a key: only root may request machine keys; if this is "
            f"unexpected, investigate that user's process {pid}, which sent the request"
        )
    address = connection.getpeername()
    found = _PEER.fullmatch(address) if isinstance(address, bytes) else None
    if not found:
        raise Refused(
            "the request names no volume: only systemd-cryptsetup may request a key; to open a "
            "volume by hand, run deploys/unlock.py"
        )
    return found[1].decode()


def read_metadata(device: str) -> Any:
    """Returns the metadata of the device's LUKS2 header.

    :raises Unavailable: when the device is not there or cannot be read.
    """
    # A header that is being written is not read half: cryptsetup waits for its writer.
    command = ["cryptsetup", "luksDump", "--dump-json-metadata", "--", device]
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C"}
    try:
        output = subprocess.run(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL, timeout=60, check=True,
        ).stdout  # fmt: skip
        return json.loads(output)
    except (OSError, subprocess.SubprocessError, ValueError):
        if not Path(device).exists():
            raise Unavailable(
                f"{device} does not exist: attach the disk, or correct its device in "
                "volumes_layout and run deploys/site.py"
            ) from None
        raise Unavailable(
            f"the LUKS2 header of {device} cannot be read: check the disk with dmesg and "
            f"`cryptsetup luksDump {device}`; deploys/restore_header.py restores a damaged header"
        ) from None


def authenticate(metadata: Any, volume: Volume, config: Config) -> None:
    """:raises Refused: unless the header matches its pin, or an earlier release left it none."""
    pin = importlib.import_module("strongbox.roles.volumes.pin")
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
        raise Refused(
            f"the LUKS header of {volume.device} is not authentic: {error}; run deploys/unlock.py, "
            "which prints the fix"
        ) from None


def tokens(volume: Volume, config: Config) -> list[Any]:
    """Returns the wrapped machine keys of an authentic header, the latest first.

    While a key is rotated there are two, and each opens the volume.

    :raises Unavailable, Refused:
    """
    token = importlib.import_module("strongbox.roles.volumes.token")
    metadata = read_metadata(volume.device)
    authenticate(metadata, volume, config)
    found = [item.wrapped for item in token.seen(metadata).bound(token.Purpose.VOLUME)]
    if not found:
        raise Refused(
            f"{volume.device} has no wrapped key in its LUKS2 tokens: use deploys/unlock.py, which "
            "opens the volume or prints the fix"
        )
    return found


def unwrapping(config: Config) -> Callable[[Volume], bytes]:
    """What gives the key of a volume.

    It raises `Unavailable` when trying again may help, and `Refused` when it would not.
    """
    sys.path.insert(0, config.custody.get("modules", MODULES))
    protocol = importlib.import_module("strongbox.roles.custody.protocol")
    module = importlib.import_module(config.custody["module"])
    identity = Path(os.environ.get("CREDENTIALS_DIRECTORY", ""), IDENTITY)
    scheme = config.custody["scheme"]

    def by_custody(volume: Volume) -> bytes:
        if not identity.exists():
            return unwrapped(volume)
        return sparingly(
            partial(unwrapped, volume),
            protocol.LoginRefused,
            Path(config.custody.get("refused", REFUSED)),
            hashlib.sha256(identity.read_bytes()).hexdigest(),
        )

    def made() -> Any:
        try:
            return module.at_boot(config.custody["settings"], str(identity))
        except (KeyError, TypeError, ValueError):
            raise Refused(
                "the configuration of the boot unlock service is damaged: run deploys/site.py"
            ) from None

    def unwrapped(volume: Volume) -> bytes:
        context = protocol.KeyContext(config.cluster, config.host, volume.name, "volume")
        usable = [wrapped for wrapped in tokens(volume, config) if wrapped.scheme == scheme]
        if not usable:
            raise Refused(
                f"{volume.device}: its machine key was not wrapped with {scheme}: run "
                "deploys/unlock.py now, then deploys/rotate_volume_keys.py"
            )
        reasons = []
        for wrapped in usable:
            try:
                custody = made()
                key: bytes = custody.unwrap(wrapped, context)
            except protocol.LoginRefused:
                raise
            except protocol.CustodyError as error:
                reasons.append(str(error))
            else:
                return key
        # Whoever runs the platform can mend each of them, but for another volume's token.
        raise Unavailable(reasons[0])

    return by_custody


def sparingly(attempt: Callable[[], T], refusal: type[Exception], note: Path, identity: str) -> T:
    """One attempt at a time on this host, and none soon after custody has refused its identity.

    :param note: a file in which those that come later find that.
    :param identity: a digest of it.
    """
    with note.open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with suppress(ValueError):
            last = json.loads(note.read_text())
            if last["identity"] == identity and time.monotonic() < last["until"]:
                raise Unavailable(last["reason"])
        try:
            return attempt()
        except refusal as error:
            reason = f"{error}; the next login attempt is in {_REFUSED_S // 60} minutes"
            until = time.monotonic() + _REFUSED_S
            with suppress(OSError):
                note.write_text(
                    json.dumps({"identity": identity, "until": until, "reason": reason})
                )
            raise Unavailable(reason) from None


def persist(attempt: Callable[[], T], name: str, config: Config, connection: socket.socket) -> T:
    """Tries until it works; says why not, once for each reason.

    :raises Gone: when the other side has closed the connection.
    """
    reason, failures = "", 0
    while True:
        try:
            result = attempt()
        except Unavailable as error:
            if str(error) != reason:
                log(WARNING, f"{name}: {error}; trying again until it works")
            reason = str(error)
        else:
            if failures:
                log(INFO, f"{name}: unwrapped after {failures} failed attempts")
            return result
        wait_s = min(config.retry_max_s, config.retry_first_s * 2 ** min(failures, 30))
        failures += 1
        poll = select.poll()
        # Only the close of both directions: systemd-cryptsetup shuts its sending one at once.
        poll.register(connection, 0)
        # Hosts that lost KMS together must not come back to it together.
        if poll.poll(wait_s * random.uniform(0.5, 1) * 1000):
            raise Gone


def keep_off_swap() -> None:
    """Best effort here; the unit forbids swap too."""
    if ctypes.CDLL(None, use_errno=True).mlockall(_MCL_CURRENT | _MCL_FUTURE) != 0:
        log(
            WARNING,
            f"memory is not locked: {os.strerror(ctypes.get_errno())}; keys could reach swap: "
            "check LimitMEMLOCK of strongbox-key@.service",
        )


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description="Unwraps the key of a volume.")
    parser.add_argument("--config", default=CONFIG)
    options = parser.parse_args(arguments)
    keep_off_swap()
    name = "?"
    try:
        config = load_config(options.config)
        try:
            connection = socket.socket(fileno=sys.stdin.fileno())
            name = asked_for(connection)
        except OSError:
            raise Refused(
                "standard input is not a socket: only systemd can start this program, through "
                "strongbox-key.socket; to open a volume by hand, run deploys/unlock.py"
            ) from None
        volume = config.volumes.get(name)
        if volume is None:
            raise Refused(
                f"{options.config} has no volume of that name: run deploys/site.py, which updates "
                "that file and /etc/crypttab"
            )
        attempt = partial(unwrapping(config), volume)
        key = persist(attempt, name, config, connection)
        connection.sendall(key)
        connection.shutdown(socket.SHUT_WR)
    except Refused as error:
        log(ERROR, f"{name}: no key: {error}")
        return 1
    except (Gone, BrokenPipeError, ConnectionError):
        log(INFO, f"{name}: systemd-cryptsetup no longer waits for the key")
        return 0
    log(INFO, f"{name}: key delivered")
    return 0


if __name__ == "__main__":
    sys.exit(main())
