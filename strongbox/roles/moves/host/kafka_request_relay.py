"""Relays Kafka requests from the operator's machine to the brokers, and their responses back.

Runs on a broker, as root: ``python3 -I -c SOURCE CONFIG`` (see `engine.bundler`), where CONFIG
tells `protocol.bootstrap` how to connect. Stdin has the encoded requests by server, in base64:
``{"HOST:PORT": [REQUEST, …]}``. The responses are printed in the same form, with an error text in
place of a failed server's list.
"""

from __future__ import annotations

import base64
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from strongbox.protocol.any_server_query import make_server_connect_function

_AT_ONCE = 16


def main(question: dict[str, Any]) -> None:
    frames = json.loads(sys.stdin.read())

    def relay_to(server: str) -> list[str] | str:
        try:
            with make_server_connect_function(question)(server) as ask:
                return [
                    base64.b64encode(ask(base64.b64decode(frame))).decode()
                    for frame in frames[server]
                ]
        except OSError as error:
            return f"{server}: {getattr(error, 'strerror', None) or error}"

    with ThreadPoolExecutor(_AT_ONCE) as pool:
        print(json.dumps(dict(zip(frames, pool.map(relay_to, frames)))))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]))
