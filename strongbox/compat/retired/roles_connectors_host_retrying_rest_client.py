"""The JSON forms in which earlier releases exchanged data with a Connect worker."""

from __future__ import annotations

import json
from collections.abc import Collection

from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection, mask_secrets_in


def to_masked_json(answer: object, secrets: Collection[str]) -> str:
    return json.dumps(mask_secrets_in(answer, secrets))


def parse_worker_connection(text: str) -> WorkerConnection:
    return WorkerConnection(**json.loads(text))
