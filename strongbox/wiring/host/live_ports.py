"""Finds out from one host whether another one serves TLS."""

from __future__ import annotations

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

_ANSWER_S = 5


def _speaks_tls(server: tuple[str, int]) -> bool:
    """A proxy may accept a connection for a host that is down, so that alone shows nothing."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with socket.create_connection(server, _ANSWER_S) as plain, context.wrap_socket(plain):
            return True
    except ssl.SSLError as error:
        return "ALERT" in (error.reason or "")  # it demands a certificate, or another key exchange
    except OSError:
        return False


def list_live_ports(hostname: str, ports: list[int]) -> list[int]:
    with ThreadPoolExecutor() as pool:
        answers = pool.map(_speaks_tls, [(hostname, port) for port in ports])
        return [port for port in ports if next(answers)]
