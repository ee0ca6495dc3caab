"""Lets a `BrokerRelay` use a function that exchanges JSON, as in earlier releases."""

from typing import Any

from strongbox.compat.retired.roles_moves_host_kafka_request_relay import send_as_json


class RetiredBrokerRelay:
    def _send_as_json(self: Any, frames: dict[str, list[bytes]]) -> list[list[bytes] | str]:
        return send_as_json(self.run, frames)
