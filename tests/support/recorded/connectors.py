"""Simulated Connect workers and connectors, for several test files."""

from dataclasses import replace

import pytest

from strongbox.operator_io.change import Change
from strongbox.roles.connectors.host.reconcile import ConnectorDiff
from tests.support.hosts import call_replies
from tests.support.pki.tls import canary

CONNECTORS = "deploys/connectors.py"
SHOP = {"class": "a.Source", "produces": ["shop.*"]}


@pytest.fixture
def workers(inventory, tmp_path):
    """Add two workers and a connector that has a secret; return the secret."""
    secret = tmp_path / "password"
    secret.touch(0o600)
    secret.write_text(canary())
    inventory.groups["connect"] = [
        (f"@fake/connect{number}", {"common_hostname": f"connect{number}"}) for number in (1, 2)
    ]
    source = SHOP | {"secrets": {"password": {"file": str(secret)}}}
    software = {"kafka_archive": str(inventory.archive), "kafka_archive_sha512": "0" * 128}
    inventory.everywhere(connectors={"shop-db": source}, **software)
    answer(inventory)
    return secret.read_text()


def replies(**results):
    """Recorded replies, by the name of the host function."""
    return {f".{name}": "\n".join(call_replies.answer(value)) for name, value in results.items()}


def answer(inventory, kept=(1, 1), there=(), **changed):
    """Set the workers' replies.

    :param kept: the version of the secret on each worker.
    :param there: the connectors that the workers list.
    """
    diff = replace(ConnectorDiff([], [], {}, [], 1), **changed)
    diff = replace(diff, pending=diff.pending or [*map(Change, diff.changes)])
    for number, latest in enumerate(kept, 1):
        inventory.data(f"connect{number}")["fake_responses"] = replies(
            probe_secret_versions={"shop-db": {"all": [latest], "same": [latest]}},
            probe_unused_secrets=[],
            compare_connectors=diff,
            list_connectors=there,
        )
