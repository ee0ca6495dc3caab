"""TLS 1.3 over a command's stdin and stdout, which sudo or a bastion may record.

Run as a program, this is the host's end of a call over SSH. It reads the code in clear, so that a
recording shows what ran, then receives the calls and sends the reply through TLS.
"""

from __future__ import annotations

import base64
import binascii
import os
import ssl
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from strongbox.engine.host.probe_dispatcher import answer_calls
from strongbox.engine.host.probe_helpers import T  # not bundled, so hosts need not import typing

_PREFIX = b"tls:"
# A line stays below PIPE_BUF, so that another process's output cannot split it.
_BYTES_PER_LINE = 3000
_LENGTH_BYTES = 8


class TlsTunnel:
    """One end of a TLS connection whose records travel as lines of base64.

    Lines without the prefix, such as the output of a login script's background job, are skipped.

    :param read_line: returns the next line, or None at the end of the stream.
    """

    def __init__(
        self,
        context: ssl.SSLContext,
        read_line: Callable[[], bytes | None],
        write_lines: Callable[[list[bytes]], None],
    ) -> None:
        self._read_line, self._write_lines = read_line, write_lines
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)
        self._complete(self._tls.do_handshake)

    def send(self, message: bytes) -> None:
        self._complete(
            lambda: self._tls.write(len(message).to_bytes(_LENGTH_BYTES, "big") + message)
        )

    def receive(self) -> bytes:
        """Return the next message whole.

        :raises EOFError: if the stream ends first.
        """
        return self._read(int.from_bytes(self._read(_LENGTH_BYTES), "big"))

    def _read(self, count: int) -> bytes:
        data = bytearray()
        while len(data) < count:
            part = self._complete(partial(self._tls.read, min(count - len(data), 1 << 16)))
            if not part:
                raise EOFError
            data += part
        return bytes(data)

    def _complete(self, operation: Callable[[], T]) -> T:
        """Repeat a TLS operation, with more input each time, until it succeeds."""
        while True:
            try:
                result = operation()
            except ssl.SSLWantReadError:
                self._flush()
                self._feed()
            else:
                self._flush()
                return result

    def _flush(self) -> None:
        parts = iter(lambda: self._outgoing.read(_BYTES_PER_LINE), b"")
        self._write_lines([_PREFIX + base64.b64encode(part) + b"\n" for part in parts])

    def _feed(self) -> None:
        line = self._read_line()
        if line is None:
            raise EOFError
        _, prefix, encoded = line.rpartition(_PREFIX)
        if prefix:
            with suppress(binascii.Error):
                self._incoming.write(base64.b64decode(encoded.rstrip(), validate=True))


def main() -> None:
    answer_through_tunnel()


def answer_through_tunnel(identity: str = "") -> None:
    """Answer the calls on stdin.

    :param identity: a file with a certificate to present, and its key.
    """
    # SSH has authenticated the operator, so its certificate is not checked.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    if identity:
        context.load_cert_chain(identity)
    stdout = os.fdopen(os.dup(1), "wb")

    def write_lines(lines: list[bytes]) -> None:
        for line in lines:
            stdout.write(line)
            stdout.flush()

    sources = sys.stdin.buffer.readline()
    tunnel = TlsTunnel(context, lambda: sys.stdin.buffer.readline() or None, write_lines)
    tunnel.send(answer_calls(sources, tunnel.receive()))


if __name__ == "__main__":
    main()
