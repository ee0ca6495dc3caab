"""The topic size program of earlier releases: ``python3 -c THIS QUESTION FOLDER…``."""

from __future__ import annotations

import json
import sys
from typing import Any

from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.kafka.host.topic_sizes import find_largest_topics


def main(question: dict[str, Any], *folders: str) -> None:
    found = find_largest_topics(ServerConnection.of(question), [*folders])
    print(json.dumps([(item.name, item.size, item.settings) for item in found]))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
