"""The audit forwarder: sends a host's audit events to the SIEM over TLS, at least once.

Runs on hosts, as its own user: ``python3 -I THIS CONFIG``

The log files are the queue; nothing is copied. RELP acknowledges each event. Plain syslog (RFC
5425) acknowledges none, so the latest events (see `SyslogSession.send_events`) are sent again after
a disconnect. The file of delivery offsets is overwritten in place, because a full disk has no room
for a new one. Certificates are read for each connection, and a renewal causes a reconnect.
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

from strongbox.roles.audit.host.journal_recorder import copy_journal_to_audit_log
from strongbox.roles.audit.host.log_files import (
    DeliveryOffsets,
    LogOffset,
    read_delivery_offsets,
    read_lines_after,
)

_RESEND_WINDOW_S, _RESPONSE_TIMEOUT_S, _IDLE_POLL_S, _CLOSES_S = 10, 30, 1, 2
_PARTIAL_CHAIN = 0x80000  # has no name in Python 3.9
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 1, 60
_MOST, _WINDOW = 500, 128
_OFFSETS_FILE_BYTES = 4096
# What a slow receiver's kernel may have acknowledged before it is read: tcp_rmem since Linux 6.16.
_RECEIVE_BUFFER_BYTES = 32 << 20
_LONGEST_HEAD = 64
# A RELP header: transaction number, command and length. Data follows unless the length is 0.
_ANSWER = re.compile(rb"\d+ (\w+) (\d{1,6})([ \n])")

Batch = Sequence[tuple[LogOffset, bytes]]


class SiemProtocolError(OSError):
    """The SIEM rejected an event, closed the connection or violated the protocol."""


def format_syslog_message(line: bytes, host: str) -> bytes:
    """Prefix an event with an RFC 5424 header: facility 10 (security), severity 5 (notice)."""
    stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    return f"<85>1 {stamp} {host} strongbox - audit - ".encode() + line


class RelpSession:
    """Sends events with RELP, which acknowledges each one.

    See https://github.com/rsyslog/librelp/blob/master/doc/relp.html.
    """

    def __init__(self, connection: ssl.SSLSocket, host: str) -> None:
        self.connection, self.host, self.number, self.held = connection, host, 0, b""
        self.open: deque[LogOffset | None] = deque()
        self._send(b"open", b"relp_version=0\nrelp_software=strongbox\ncommands=syslog", None)
        list(self._await_acks(0))

    def _send(self, command: bytes, data: bytes, offset: LogOffset | None) -> None:
        self.number = self.number % 999_999_999 + 1
        self.connection.sendall(b"%d %s %d %s\n" % (self.number, command, len(data), data))
        self.open.append(offset)

    def _await_acks(self, most: int) -> Iterator[LogOffset]:
        """Read responses until at most *most* are outstanding, and yield the acknowledged
        offsets.
        """
        while len(self.open) > most:
            command, data = self._read_response()
            if command != b"rsp":
                raise SiemProtocolError(
                    "the receiver closed the RELP session: see the log of the SIEM in audit_siem"
                )
            if not data.startswith(b"200"):
                raise SiemProtocolError(
                    f"the receiver rejected an event: {data[:200].decode(errors='replace')}; see "
                    "the log of the SIEM in audit_siem"
                )
            offset = self.open.popleft()
            if offset:
                yield offset

    def _read_response(self) -> tuple[bytes, bytes]:
        while True:
            header = _ANSWER.match(self.held)
            if header:
                end = header.end() + int(header[2])
                if header[3] == b"\n" or len(self.held) > end:
                    data = self.held[header.end() : end]
                    self.held = self.held[end + (header[3] == b" ") :]
                    return header[1], data
            elif len(self.held) > _LONGEST_HEAD:
                raise SiemProtocolError(
                    "the receiver does not speak RELP: correct the port in audit_siem, or use "
                    "syslog:// for a SIEM without RELP"
                )
            self.held += receive_or_raise(self.connection)

    def send_events(self, batch: Batch) -> Iterator[LogOffset]:
        """Send a batch of events, and yield the offset of each as it is acknowledged."""
        for offset, line in batch:
            self._send(b"syslog", format_syslog_message(line, self.host), offset)
            if len(self.open) >= _WINDOW:
                yield from self._await_acks(_WINDOW // 2)
        yield from self._await_acks(0)

    def close(self) -> None:
        """End the session, which the receiver would otherwise log as broken."""
        self.connection.sendall(b"%d close 0\n" % (self.number % 999_999_999 + 1))
        self._read_response()


class SyslogSession:
    """Sends events as syslog over TLS with octet counting (RFC 5425), which has no
    acknowledgements.
    """

    def __init__(self, connection: ssl.SSLSocket, host: str) -> None:
        self.connection, self.host = connection, host
        self._sent_bytes = 0
        # For each batch: its time, the bytes sent up to its end, and its last offset in each log.
        self.young: deque[tuple[float, int, list[LogOffset]]] = deque()

    def send_events(self, batch: Batch) -> Iterator[LogOffset]:
        """Send a batch of events, and yield the offsets of earlier ones that now count as
        delivered.

        An event counts as delivered `_RESEND_WINDOW_S` seconds after it was sent, if the TCP send
        queue is empty, or TCP has acknowledged `_RECEIVE_BUFFER_BYTES` beyond it.
        """
        # Before sending, as the queue is never empty just afterwards.
        queue = fcntl.ioctl(self.connection.fileno(), termios.TIOCOUTQ, b"\0" * 4)
        # This includes the overhead of TLS, so it errs towards sending again.
        queued = int.from_bytes(queue, sys.byteorder)
        received = self._sent_bytes - (queued + _RECEIVE_BUFFER_BYTES if queued else 0)
        for _, line in batch:
            data = format_syslog_message(line, self.host)
            self.connection.sendall(b"%d %s" % (len(data), data))
            self._sent_bytes += len(data)
        if batch:
            ends = {offset[0]: offset for offset, _ in batch}
            self.young.append((time.monotonic(), self._sent_bytes, [*ends.values()]))
        self.connection.settimeout(0)
        with suppress(ssl.SSLWantReadError):
            while True:  # discard any data; reading only detects a closed connection
                receive_or_raise(self.connection)
        self.connection.settimeout(_RESPONSE_TIMEOUT_S)
        while (
            self.young
            and self.young[0][1] <= received
            and time.monotonic() - self.young[0][0] > _RESEND_WINDOW_S
        ):
            yield from self.young.popleft()[2]


def receive_or_raise(connection: ssl.SSLSocket) -> bytes:
    """Read from the connection to the SIEM; raise `SiemProtocolError` if it was closed."""
    received = connection.recv(1 << 16)
    if not received:
        raise SiemProtocolError(
            "the receiver hung up: check that the SIEM in audit_siem is running and trusts this "
            "host's client certificate"
        )
    return received


@contextmanager
def open_siem_session(config: dict[str, Any]) -> Iterator[RelpSession | SyslogSession]:
    """Connect to the SIEM with mTLS, yield a RELP or syslog session, and close it cleanly."""
    receiver, trusted, identity = config["receiver"], config["trusted"], config["identity"]
    context = ssl.create_default_context(cafile=trusted or None)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # The same result with every Python: 3.13 would refuse a CA without keyUsage, and earlier ones
    # a CA that is not a root.
    context.verify_flags |= _PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(identity)
    plain = socket.create_connection(
        (receiver["host"], receiver["port"]), timeout=_RESPONSE_TIMEOUT_S
    )
    with closing(plain):
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _RESPONSE_TIMEOUT_S * 1000)
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        with context.wrap_socket(plain, server_hostname=receiver["host"]) as connection:
            kind = RelpSession if receiver["kind"] == "relp" else SyslogSession
            session = kind(connection, config["host"])
            yield session
            connection.settimeout(_CLOSES_S)
            with suppress(OSError):  # the receiver may close first
                if isinstance(session, RelpSession):
                    session.close()
            with suppress(OSError):
                connection.unwrap()  # sends close_notify (RFC 5425, 4.4)


class AuditForwarder:
    """Sends the events in a host's audit logs to the SIEM, and records how far they are delivered.

    :ivar arrived: the delivery offset of each log folder.
    """

    def __init__(self, config: dict[str, Any]) -> None:
        self.config, self.file = config, Path(config["places"])
        self.arrived: DeliveryOffsets = read_delivery_offsets(self.file)
        self.pause_s: float = _FIRST_PAUSE_S
        self.is_connected = self.is_stopping = False

    def stop(self, *_: object) -> None:
        """Handle SIGTERM: exit, after closing the connection between two events."""
        self.is_stopping = True
        if not self.is_connected:
            sys.exit(0)

    def _save_offsets(self, reason: str = "") -> None:
        """Save the delivery offsets and the last error.

        The file has a fixed size and is overwritten in place, so this works on a full disk.
        """
        text = json.dumps({"arrived": self.arrived, "reason": reason[:1000]}).encode()
        descriptor = os.open(self.file, os.O_WRONLY | os.O_CREAT, 0o640)
        try:
            os.pwrite(descriptor, text.ljust(_OFFSETS_FILE_BYTES), 0)
        finally:
            os.close(descriptor)

    def _tls_file_versions(self) -> list[tuple[int, int]]:
        """Return the inode and modification time of the certificate and CA files, to detect a
        renewal.
        """
        files = filter(None, (self.config["identity"], self.config["trusted"]))
        return [(found.st_ino, found.st_mtime_ns) for found in map(os.stat, files)]

    def connect_and_send(self) -> None:
        """Connect and send events until a certificate is renewed or the unit is stopped."""
        versions = self._tls_file_versions()
        with open_siem_session(self.config) as link:
            self.is_connected = True
            self._save_offsets()
            sent = dict(self.arrived)
            while versions == self._tls_file_versions() and not self.is_stopping:
                batch = [
                    item
                    for folder in self.config["folders"].values()
                    for item in read_lines_after(folder, sent.get(folder), _MOST)
                ]
                for folder, name, offset in link.send_events(batch):
                    self.arrived[folder] = (name, offset)
                    # after each event, as a restart resends everything after the offset
                    self._save_offsets()
                    self.pause_s = _FIRST_PAUSE_S
                sent.update({folder: (name, offset) for (folder, name, offset), _ in batch})
                if not batch:
                    time.sleep(_IDLE_POLL_S)

    def run_with_reconnects(self) -> None:
        """Send events until stopped, reconnecting after errors with exponential backoff."""
        reason = ""
        while not self.is_stopping:
            try:
                self.connect_and_send()
                continue
            except OSError as error:  # includes TLS errors
                message = " ".join(str(error).split())
            finally:
                self.is_connected = False
            if self.is_stopping:
                return
            if message != reason:
                receiver = self.config["receiver"]
                print(f"<4>{receiver['host']}:{receiver['port']}: {message}; retrying")
                sys.stdout.flush()
                reason = message
            with suppress(OSError):
                self._save_offsets(message)
            # The jitter keeps hosts that lost the connection together from reconnecting together.
            time.sleep(self.pause_s * random.uniform(0.5, 1))
            self.pause_s = min(2 * self.pause_s, _LONGEST_PAUSE_S)


def main() -> None:
    config = json.loads(Path(sys.argv[1]).read_bytes())
    threading.Thread(target=copy_journal_to_audit_log, args=(config,), daemon=True).start()
    if config["receiver"]:
        sender = AuditForwarder(config)
        signal.signal(signal.SIGTERM, sender.stop)
        sender.run_with_reconnects()
    else:
        signal.pause()


if __name__ == "__main__":
    main()
