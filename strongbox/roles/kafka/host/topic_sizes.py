"""Reports the largest topics on a broker's disks, with their retention settings.

Runs on the broker's host, even if Kafka is down there: ``python3 -I -c THIS QUESTION FOLDER…``, see
`engine.bundler`. QUESTION is as for `protocol.bootstrap`; any broker can supply the
topics' settings. Prints one line of JSON: a list of name, bytes and settings.
"""

from __future__ import annotations

import json
import re
import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

from strongbox.protocol.any_server_query import query_any_server
from strongbox.protocol.kafka_api import (
    TOPIC,
    ProtocolError,
    describe_configs_request,
    parse_configs_by_resource,
)

_TOPICS_REPORTED = 3
_RETENTION_SETTINGS = ("cleanup.policy", "retention.ms", "retention.bytes")


def measure_topic_sizes(folders: list[str]) -> Counter[str]:
    """Return the bytes that each topic takes in the given log directories."""
    by_topic = Counter[str]()
    for folder in folders:
        for path in Path(folder).glob("*-[0-9]*/"):
            # The directories of deleted, future and stray replicas have an extra suffix.
            topic = re.sub(r"-\d+(\.[0-9a-f]+-(delete|future|stray))?$", "", path.name)
            by_topic[topic] += sum(map(_file_disk_usage, path.iterdir()))
    return by_topic


def _file_disk_usage(file: Path) -> int:
    try:
        return file.stat().st_blocks * 512
    except FileNotFoundError:  # Kafka has just removed it
        return 0


def main(question: dict[str, Any], *folders: str) -> None:
    largest = measure_topic_sizes([*folders]).most_common(_TOPICS_REPORTED)
    retention: dict[str, dict[str, str | None]] = {}
    with suppress(OSError):  # if no broker answers, report the sizes only
        request = describe_configs_request(TOPIC, *(name for name, _ in largest))
        for name, settings in query_any_server(
            question, lambda ask: parse_configs_by_resource(ask(request))
        ).items():
            if not isinstance(settings, ProtocolError):
                retention[name] = {
                    item.name: item.value for item in settings if item.name in _RETENTION_SETTINGS
                }
    print(json.dumps([(name, size, retention.get(name, {})) for name, size in largest]))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
