"""Builds the probes for the state and health of Connect workers."""

from __future__ import annotations

from collections.abc import Sequence

from strongbox.engine.fact_cache import Question, question
from strongbox.roles.connect.files import ConnectHost
from strongbox.roles.connect.host.worker import SeenWorker as SeenWorker
from strongbox.roles.connect.host.worker import enforced_list, refuses, unwell, worker
from strongbox.roles.connect.rest_access import ENFORCED, LIST


def worker_question(node: ConnectHost) -> Question[SeenWorker]:
    return question(
        worker,
        node.layout.service,
        [*node.store_files],
        node.layout.data,
        node.server,
        [*node.identity],
        blank=SeenWorker(askable=False),
    )


def others_question(node: ConnectHost) -> Question[dict[str, str]]:
    """Return the probe that lists the other workers that are unhealthy, each with the reason."""
    return question(unwell, [*node.others], [*node.identity], blank={})


def refused_question(server: str, identity: Sequence[str]) -> Question[bool | None]:
    """Return the probe for whether a worker's REST API rejects a certificate.

    :param identity: the keystore, truststore and password file of a host that should have no
        access.
    """
    return question(refuses, server, [*identity], blank=None)


def operators_question() -> Question[list[str] | None]:
    return question(enforced_list, ENFORCED, LIST, blank=None)
