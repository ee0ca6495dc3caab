"""What recorded hosts say."""

import json

from strongbox.engine.facts import END
from strongbox.engine.host.probe_dispatcher import to_json_value


def answer(value):
    """What a host prints for a question that a function answers there."""
    return [json.dumps({"answer": value}, default=to_json_value), END]
