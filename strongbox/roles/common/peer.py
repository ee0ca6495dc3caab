"""Talks to Kafka and ZooKeeper, over TLS as somebody who has a keystore.

Runs on hosts too, see `roles.common.programs`: Python's standard library only.
"""

from __future__ import annotations

import os
import socket
import ssl
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

# X509_V_FLAG_PARTIAL_CHAIN, for which older Pythons have no name.
PARTIAL_CHAIN = ssl.VerifyFlags(0x80000)

_OPENSSL_S, _CONNECT_S = 20, 5


def context(keystore: str = "", password: str = "") -> ssl.SSLContext:
    """One that shows the keystore's certificate, if there is one, and accepts everybody.

    :param keystore: PEM, or PKCS#12 with a password.
    :param password: path of the file that holds it.
    :raises OSError: when a file cannot be read, or is none of its kind.
    """
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname, made.verify_mode = False, ssl.CERT_NONE
    if password:
        with in_memory(_pem(keystore, password)) as pem:
            made.load_cert_chain(pem)
    elif keystore:
        Path(keystore).stat()  # so that an error names it
        made.load_cert_chain(keystore)
    return made


@contextmanager
def in_memory(pem: bytes, file: str = "") -> Iterator[str]:
    """A path for OpenSSL, which reads keys from files only.

    :param file: for systems that have no files in memory; without it they get a pipe, which can
        be read once.
    """
    if not hasattr(os, "memfd_create"):
        if file:
            yield file
            return
        there, end = os.pipe()
        try:
            with os.fdopen(end, "wb") as pipe:
                pipe.write(pem)
            yield f"/dev/fd/{there}"
        finally:
            os.close(there)
        return
    memory = os.memfd_create("identity", os.MFD_CLOEXEC)
    try:
        os.write(memory, pem)
        yield f"/proc/self/fd/{memory}"
    finally:
        os.close(memory)


def trust(made: ssl.SSLContext, truststore: str, password: str = "") -> None:
    """From now on only servers are accepted that one of the truststore's certificates vouches for.

    :raises OSError: when a file cannot be read, or is none of its kind.
    """
    if password:
        made.load_verify_locations(cadata=_pem(truststore, password, "-nokeys").decode())
    else:
        Path(truststore).stat()
        made.load_verify_locations(truststore)
    # As Java does, which asks for no root.
    made.verify_flags |= PARTIAL_CHAIN
    made.verify_mode, made.check_hostname = ssl.CERT_REQUIRED, True


def _pem(store: str, password: str, *options: str) -> bytes:
    command = ["openssl", "pkcs12", "-in", store, "-nodes", "-passin", f"file:{password}"]
    try:
        said = subprocess.run(
            [*command, *options], capture_output=True, check=False, timeout=_OPENSSL_S
        )
    except subprocess.TimeoutExpired as error:
        raise OSError(str(error)) from None
    if said.returncode:
        raise OSError(
            f"openssl cannot read {store}: the keystore is missing or damaged, or its password is "
            "wrong; run deploys/site.py"
        )
    return said.stdout


@contextmanager
def conversation(
    name: str, port: int, using: ssl.SSLContext | None, patience_s: float
) -> Iterator[Callable[[bytes], bytes]]:
    """A function that sends a frame and returns its answer, both without their length in front.

    :param using: None for a port without TLS.
    :param patience_s: seconds for each answer once there is a connection.
    :raises OSError: and so does the function.
    """
    with socket.create_connection((name, port), _CONNECT_S) as raw:
        raw.settimeout(patience_s)
        if using is None:
            yield partial(ask_over, raw)
            return
        with using.wrap_socket(raw, server_hostname=name) as secure:
            yield partial(ask_over, secure)


def ask_over(connection: socket.socket, frame: bytes) -> bytes:
    connection.sendall(struct.pack(">i", len(frame)) + frame)
    (size,) = struct.unpack(">i", _exactly(connection, 4))
    return _exactly(connection, size)


def _exactly(connection: socket.socket, count: int) -> bytes:
    received = bytearray()
    while len(received) < count:
        some = connection.recv(min(count - len(received), 1 << 20))
        if not some:
            raise OSError(
                "the server closed the connection in the middle of its response: see its log"
            )
        received += some
    return bytes(received)
