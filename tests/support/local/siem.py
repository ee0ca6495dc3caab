"""A SIEM for tests: receives audit events by RELP or syslog, over mutual TLS.

``python siem.py relp|syslog PORT IDENTITY TRUSTED OUT [ADDRESS]`` listens on loopback or ADDRESS.
For each event, it appends a line to OUT: the client certificate's common name and serial number,
and the event. A RELP event is acknowledged after that. It prints how each connection ends.
"""

import re
import socket
import ssl
import sys
import threading
from pathlib import Path

_RELP = re.compile(rb"(\d+) (\w+) (\d+)[ \n]")
_SYSLOG = re.compile(rb"(\d+) ")


def frames(connection, pattern, after):
    """Yield each frame's header, as the groups of *pattern*, and its data.

    :param after: the length of the trailer that follows the data.
    """
    held = b""
    while True:
        while found := pattern.match(held):
            end = found.end() + int(found[found.re.groups])
            trailer = 0 if found[0].endswith(b"\n") else after
            if len(held) < end + trailer:
                break
            yield found.groups(), held[found.end() : end]
            held = held[end + trailer :]
        got = connection.recv(1 << 16)
        if not got:
            return
        held += got


def serve(plain, context, kind, file):
    try:
        with context.wrap_socket(plain, server_side=True, suppress_ragged_eofs=False) as connection:
            shown = connection.getpeercert()
            name = dict(pair[0] for pair in shown["subject"])["commonName"]
            prefix = f"{name} {shown['serialNumber']} ".encode()
            if kind == "syslog":
                for _, data in frames(connection, _SYSLOG, 0):
                    file.write(prefix + data + b"\n")
                print("close_notify", flush=True)
                return
            for (number, command, _), data in frames(connection, _RELP, 1):
                answer = b"200 OK"
                if command == b"open":
                    answer += b"\n" + data
                elif command == b"close":
                    print("RELP close", flush=True)
                else:
                    file.write(prefix + data + b"\n")
                connection.sendall(b"%b rsp %d %b\n" % (number, len(answer), answer))
            print("close_notify", flush=True)
    except (OSError, ValueError) as error:
        print(error, flush=True)


def main(kind, port, identity, trusted, out, address="127.0.0.1"):
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=trusted)
    context.verify_mode = ssl.CERT_REQUIRED
    context.options &= ~getattr(ssl, "OP_IGNORE_UNEXPECTED_EOF", 0)
    context.load_cert_chain(identity)
    with (
        Path(out).open("ab", buffering=0) as file,
        socket.create_server((address, int(port))) as own,
    ):
        while True:
            arguments = (own.accept()[0], context, kind, file)
            threading.Thread(target=serve, args=arguments, daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
