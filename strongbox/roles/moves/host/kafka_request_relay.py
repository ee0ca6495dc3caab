"""Relays Kafka requests from the operator's machine to the brokers, and their responses back.

Runs on a broker.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from strongbox.protocol.any_server_query import ServerConnection, make_server_connect_function

_AT_ONCE = 16


def relay_requests(
    connection: ServerConnection, frames: dict[str, list[bytes]]
) -> list[list[bytes] | str]:
    """Send each server its requests. Return, in their order, each one's responses or an error."""

    def relay_to(server: str) -> list[bytes] | str:
        try:
            with make_server_connect_function(connection)(server) as ask:
                return [*map(ask, frames[server])]
        except OSError as error:
            return str(error.strerror or error)

    with ThreadPoolExecutor(_AT_ONCE) as pool:
        return [*pool.map(relay_to, frames)]
