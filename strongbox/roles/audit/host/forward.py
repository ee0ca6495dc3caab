"""Sends a host's audit records to the company's SIEM over TLS, and loses none.

Runs on hosts, as a user of its own: ``python3 -I THIS CONFIG``

The files are the queue: nothing is copied into another. RELP acknowledges each record. Plain syslog
(RFC 5425) acknowledges none, so what is younger than `_AGAIN_S` is sent again after a break. The
place up to which all has arrived is written over in its file, as a full disk takes no new one.
Certificates are read for each connection, and a renewed one begins the next.
"""

from __future__ import annotations

import fcntl
import json
import os
import random
import re
import signal
import socket
import ssl
import sys
import termios
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from strongbox.roles.audit.host.journal import record_journal
from strongbox.roles.audit.host.trail import Place, Places, read_places, unsent

_AGAIN_S, _ANSWERS_S, _LOOKS_S, _CLOSES_S = 10, 30, 1, 2
_PARTIAL_CHAIN = 0x80000  # has no name in Python 3.9
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 1, 60
_MOST, _WINDOW = 500, 128
_PLACES_SIZE = 4096
_LONGEST_HEAD = 64
# Number, command, length; data follow unless there are none.
_ANSWER = re.compile(rb"\d+ (\w+) (\d{1,6})([ \n])")

Batch = Sequence[tuple[Place, bytes]]


class Refused(OSError):
    """The receiver does not do what its protocol has."""


def framed(line: bytes, host: str) -> bytes:
    """As RFC 5424 has it: facility 10 (security), severity 5 (notice)."""
    stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    return f"<85>1 {stamp} {host} strongbox - audit - ".encode() + line


class Relp:
    """https://github.com/rsyslog/librelp/blob/master/doc/relp.html: each record is answered."""

    def __init__(self, connection: ssl.SSLSocket, host: str) -> None:
        self.connection, self.host, self.number, self.held = connection, host, 0, b""
        self.open: deque[Place | None] = deque()
        self._send(b"open", b"relp_version=0\nrelp_software=strongbox\ncommands=syslog", None)
        list(self._answers(0))

    def _send(self, command: bytes, data: bytes, place: Place | None) -> None:
        self.number = self.number % 999_999_999 + 1
        self.connection.sendall(b"%d %s %d %s\n" % (self.number, command, len(data), data))
        self.open.append(place)

    def _answers(self, most: int) -> Iterator[Place]:
        """Reads until no more than so many are missing; gives the places that arrived."""
        while len(self.open) > most:
            command, data = self._answer()
            if command != b"rsp":
                raise Refused(
                    "the receiver closed the RELP session: see the log of the SIEM in audit_siem"
                )
            if not data.startswith(b"200"):
                raise Refused(
                    f"the receiver rejected an event: {data[:200].decode(errors='replace')}; see "
                    "the log of the SIEM in audit_siem"
                )
            place = self.open.popleft()
            if place:
                yield place

    def _answer(self) -> tuple[bytes, bytes]:
        while True:
            found = _ANSWER.match(self.held)
            if found:
                end = found.end() + int(found[2])
                if found[3] == b"\n" or len(self.held) > end:
                    data = self.held[found.end() : end]
                    self.held = self.held[end + (found[3] == b" ") :]
                    return found[1], data
            elif len(self.held) > _LONGEST_HEAD:
                raise Refused(
                    "the receiver does not speak RELP: correct the port in audit_siem, or use "
                    "syslog:// for a SIEM without RELP"
                )
            self.held += received(self.connection)

    def records(self, batch: Batch) -> Iterator[Place]:
        """Sends them; gives the places up to which all has arrived."""
        for place, line in batch:
            self._send(b"syslog", framed(line, self.host), place)
            if len(self.open) >= _WINDOW:
                yield from self._answers(_WINDOW // 2)
        yield from self._answers(0)

    def close(self) -> None:
        """End the session, which the receiver would otherwise log as broken."""
        self.connection.sendall(b"%d close 0\n" % (self.number % 999_999_999 + 1))
        self._answer()


class Syslog:
    """RFC 5425: octets counted."""

    def __init__(self, connection: ssl.SSLSocket, host: str) -> None:
        self.connection, self.host = connection, host
        self.young: deque[tuple[float, Batch]] = deque()

    def records(self, batch: Batch) -> Iterator[Place]:
        for _, line in batch:
            data = framed(line, self.host)
            self.connection.sendall(b"%d %s" % (len(data), data))
        if batch:
            self.young.append((time.monotonic(), batch))
        self.connection.settimeout(0)
        with suppress(ssl.SSLWantReadError):
            while True:  # what it says means nothing, but that it is there
                received(self.connection)
        self.connection.settimeout(_ANSWERS_S)
        waiting = fcntl.ioctl(self.connection.fileno(), termios.TIOCOUTQ, b"\0" * 4)
        while self.young and not any(waiting) and time.monotonic() - self.young[0][0] > _AGAIN_S:
            yield from (place for place, _ in self.young.popleft()[1])


def received(connection: ssl.SSLSocket) -> bytes:
    got = connection.recv(1 << 16)
    if not got:
        raise Refused(
            "the receiver hung up: check that the SIEM in audit_siem is running and trusts this "
            "host's client certificate"
        )
    return got


@contextmanager
def connected(config: dict[str, Any]) -> Iterator[Relp | Syslog]:
    to, trusted, identity = config["receiver"], config["trusted"], config["identity"]
    context = ssl.create_default_context(cafile=trusted or None)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # The same result with every Python: 3.13 would refuse a CA without keyUsage, and earlier ones
    # a CA that is not a root.
    context.verify_flags |= _PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(identity)
    plain = socket.create_connection((to["host"], to["port"]), timeout=_ANSWERS_S)
    with closing(plain):
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _ANSWERS_S * 1000)
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        with context.wrap_socket(plain, server_hostname=to["host"]) as connection:
            kind = Relp if to["kind"] == "relp" else Syslog
            link = kind(connection, config["host"])
            yield link
            connection.settimeout(_CLOSES_S)
            with suppress(OSError):  # the receiver may close first
                if isinstance(link, Relp):
                    link.close()
            with suppress(OSError):
                connection.unwrap()  # sends close_notify (RFC 5425, 4.4)


class Sender:
    """
    :ivar arrived: the place up to which all has, of each folder.
    """

    def __init__(self, config: dict[str, Any]) -> None:
        self.config, self.file = config, Path(config["places"])
        self.arrived: Places = read_places(self.file)
        self.pause_s: float = _FIRST_PAUSE_S
        self.is_connected = self.is_stopping = False

    def stop(self, *_: object) -> None:
        """Handle SIGTERM: exit, after closing the connection between two events."""
        self.is_stopping = True
        if not self.is_connected:
            sys.exit(0)

    def _keep(self, reason: str = "") -> None:
        """Always of the same size: written over, it needs no room on the disk."""
        text = json.dumps({"arrived": self.arrived, "reason": reason[:1000]}).encode()
        descriptor = os.open(self.file, os.O_WRONLY | os.O_CREAT, 0o640)
        try:
            os.pwrite(descriptor, text.ljust(_PLACES_SIZE), 0)
        finally:
            os.close(descriptor)

    def _shown(self) -> list[tuple[int, int]]:
        """Which files a connection begins with."""
        files = filter(None, (self.config["identity"], self.config["trusted"]))
        return [(found.st_ino, found.st_mtime_ns) for found in map(os.stat, files)]

    def once(self) -> None:
        """Send until a certificate is renewed or the unit is stopped."""
        shown = self._shown()
        with connected(self.config) as link:
            self.is_connected = True
            self._keep()
            sent = dict(self.arrived)
            while shown == self._shown() and not self.is_stopping:
                batch = [
                    item
                    for folder in self.config["folders"].values()
                    for item in unsent(folder, sent.get(folder), _MOST)
                ]
                for folder, name, at in link.records(batch):
                    self.arrived[folder] = (name, at)
                    self._keep()  # each, as whoever begins anew sends all others again
                    self.pause_s = _FIRST_PAUSE_S
                sent.update({folder: (name, at) for (folder, name, at), _ in batch})
                if not batch:
                    time.sleep(_LOOKS_S)

    def forever(self) -> None:
        reason = ""
        while not self.is_stopping:
            try:
                self.once()
                continue
            except OSError as error:  # those of TLS too
                said = " ".join(str(error).split())
            finally:
                self.is_connected = False
            if self.is_stopping:
                return
            if said != reason:
                to = self.config["receiver"]
                print(f"<4>{to['host']}:{to['port']}: {said}; retrying")
                sys.stdout.flush()
                reason = said
            with suppress(OSError):
                self._keep(said)
            # Hosts that lost the receiver together must not come back to it together.
            time.sleep(self.pause_s * random.uniform(0.5, 1))
            self.pause_s = min(2 * self.pause_s, _LONGEST_PAUSE_S)


def main() -> None:
    config = json.loads(Path(sys.argv[1]).read_bytes())
    threading.Thread(target=record_journal, args=(config,), daemon=True).start()
    if config["receiver"]:
        sender = Sender(config)
        signal.signal(signal.SIGTERM, sender.stop)
        sender.forever()
    else:
        signal.pause()


if __name__ == "__main__":
    main()
