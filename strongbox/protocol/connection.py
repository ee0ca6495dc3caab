"""Opens TLS or plaintext connections to Kafka and ZooKeeper, and exchanges length-prefixed frames.

Runs on hosts too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

import os
import re
import socket
import ssl
import struct
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

# X509_V_FLAG_PARTIAL_CHAIN, for which older Pythons have no name.
PARTIAL_CHAIN = ssl.VerifyFlags(0x80000)
_NO_CHECK_TIME = 0x200000

_OPENSSL_S, _CONNECT_S = 20, 5


def make_tls_client_context(keystore: str = "", password: str = "") -> ssl.SSLContext:
    """Return a TLS client context that presents the keystore's certificate, if any, and verifies no
    server.

    :param keystore: PEM, or PKCS#12 with a password.
    :param password: the path of the password file.
    :raises OSError: if a file cannot be read, or has the wrong format.
    """
    tls_context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls_context.check_hostname, tls_context.verify_mode = False, ssl.CERT_NONE
    if password:
        pem = _pkcs12_to_pem(keystore, password)
        with in_memory_pem_path(pem) as chain, in_memory_pem_path(pem) as key:
            tls_context.load_cert_chain(chain, key)
    elif keystore:
        Path(keystore).stat()  # so that an error names it
        tls_context.load_cert_chain(keystore)
    return tls_context


def create_memory_file(name: str) -> int:
    """Return the descriptor of a new, empty file in memory that no child process inherits."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    import ctypes  # portable builds of Python, such as conda's, lack the function

    handle: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), 1)  # MFD_CLOEXEC
    if handle < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return handle


@contextmanager
def in_memory_pem_path(pem: bytes, file: str = "") -> Iterator[str]:
    """Yield a path to PEM data that is held in memory, as OpenSSL reads keys only from files.

    :param file: the path to yield on systems without memfd. Without it they get a pipe, which can
        be read only once.
    """
    if sys.platform != "linux":
        if file:
            yield file
            return
        read_end, write_end = os.pipe()
        try:
            with os.fdopen(write_end, "wb") as pipe:
                pipe.write(pem)
            yield f"/dev/fd/{read_end}"
        finally:
            os.close(read_end)
        return
    memory = create_memory_file("identity")
    try:
        os.write(memory, pem)
        yield f"/proc/self/fd/{memory}"
    finally:
        os.close(memory)


def load_truststore(made: ssl.SSLContext, truststore: str, password: str = "") -> None:
    """Make a TLS context verify each server's certificate against a truststore, and its host name.

    :raises OSError: if a file cannot be read, or has the wrong format.
    """
    if password:
        made.load_verify_locations(cadata=_pkcs12_to_pem(truststore, password, "-nokeys").decode())
    else:
        Path(truststore).stat()
        made.load_verify_locations(truststore)
    # Like Java, accept a trusted certificate that is not a root.
    made.verify_flags |= PARTIAL_CHAIN
    made.verify_mode, made.check_hostname = ssl.CERT_REQUIRED, True


def trust_own_certificate(context: ssl.SSLContext, keystore: str, password: str = "") -> None:
    """Make a TLS context accept only the keystore's own certificate, whatever its chain.

    Trusting the whole keystore would admit every certificate of the CAs in that chain.

    :raises OSError: if a file cannot be read, or has the wrong format.
    """
    pem = _pkcs12_to_pem(keystore, password, "-nokeys") if password else Path(keystore).read_bytes()
    own = re.search(rb"-+BEGIN CERTIFICATE-[\s\w+/=-]*?-END CERTIFICATE-+", pem)
    if not own:
        raise OSError(f"{keystore} has no certificate: run `strongbox run site`")
    context.load_verify_locations(cadata=own[0].decode())
    # OpenSSL would check the dates of the presented chain, although nothing relies on it.
    context.verify_flags |= PARTIAL_CHAIN | _NO_CHECK_TIME
    context.verify_mode, context.check_hostname = ssl.CERT_REQUIRED, True


def _pkcs12_to_pem(store: str, password: str, *options: str) -> bytes:
    command = ["openssl", "pkcs12", "-in", store, "-nodes", "-passin", f"file:{password}"]
    try:
        result = subprocess.run(
            [*command, *options], capture_output=True, check=False, timeout=_OPENSSL_S
        )
    except subprocess.TimeoutExpired as error:
        raise OSError(str(error)) from None
    if result.returncode:
        reason = result.stderr.decode(errors="replace").strip().partition("\n")[0][:200]
        raise OSError(
            f"openssl cannot read {store} ({reason or f'exit code {result.returncode}'}): the "
            "keystore is missing or damaged, or its password is wrong; run `strongbox run site`"
        )
    return result.stdout


@contextmanager
def open_transport(
    name: str, port: int, using: ssl.SSLContext | None, patience_s: float
) -> Iterator[Callable[[bytes], bytes]]:
    """Connect to a server, and yield a function that sends a request frame and returns the
    response.

    The function adds and removes the length prefixes.

    :param using: the TLS context; None for a plaintext port.
    :param patience_s: the timeout for each response, once connected.
    :raises OSError: and so does the function.
    """
    with socket.create_connection((name, port), _CONNECT_S) as raw:
        raw.settimeout(patience_s)
        if using is None:
            yield partial(exchange_frame, raw)
            return
        with using.wrap_socket(raw, server_hostname=name) as secure:
            yield partial(exchange_frame, secure)


def exchange_frame(connection: socket.socket, frame: bytes) -> bytes:
    connection.sendall(struct.pack(">i", len(frame)) + frame)
    (size,) = struct.unpack(">i", _receive_bytes(connection, 4))
    return _receive_bytes(connection, size)


def _receive_bytes(connection: socket.socket, count: int) -> bytes:
    received = bytearray()
    while len(received) < count:
        chunk = connection.recv(min(count - len(received), 1 << 20))
        if not chunk:
            raise OSError(
                "the server closed the connection in the middle of its response: see its log"
            )
        received += chunk
    return bytes(received)
