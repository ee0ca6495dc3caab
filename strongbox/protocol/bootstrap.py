"""Connects to a cluster's servers with a node's own certificate, and queries the first that
responds.

Runs on hosts, see `engine.bundler`. Brokers are reached on their INTERNAL listener. The
*question* argument names the ``servers``, this host's own first, and for TLS the keystore and
truststore: see `roles.kafka.commands.question`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any, TypeVar

from strongbox.protocol.connection import context, conversation, trust
from strongbox.protocol.kafka_api import Ask as Ask  # re-exported
from strongbox.protocol.kafka_api import (
    FrameError,
    Metadata,
    SeenQuorum,
    describe_cluster,
    describe_log_dirs,
    describe_quorum,
    metadata,
    on_disk,
    quorum,
)

BROKER_PRINCIPAL = "broker@cluster"
PATIENCE_S = 30.0
# Prefix of the empty topics that test whether brokers reach one another. Health checks ignore them.
TRIED = "strongbox-reach-"
Answer = TypeVar("Answer")


def identified(question: dict[str, Any]) -> Callable[[str], AbstractContextManager[Ask]]:
    """Return a function that connects to a ``host:port`` with this host's keystore and truststore.

    :raises OSError: if the stores cannot be read.
    """
    password, tls_context = question["password"], None
    if question["keystore"]:
        tls_context = context(question["keystore"], password)
        trust(tls_context, question["truststore"], password)

    def connect_to(server: str) -> AbstractContextManager[Ask]:
        name, port = server.rsplit(":", 1)
        return conversation(name, int(port), tls_context, PATIENCE_S)

    return connect_to


def first_answer(question: dict[str, Any], of: Callable[[Ask], Answer]) -> Answer:
    """Run the query *of* against each server in turn, and return the first successful result.

    :raises OSError: if all fail, with each one's reason.
    """
    connect_to, problems = identified(question), []
    for server in question["servers"]:
        try:
            with connect_to(server) as ask:
                return of(ask)
        except (OSError, FrameError) as error:
            problems.append(f"{server}: {getattr(error, 'strerror', None) or error}")
    raise OSError("; ".join(problems))


def active(ask: Ask) -> SeenQuorum:
    """Fetch the KRaft quorum's state from the active controller, or through a KRaft broker.

    :raises FrameError: if the server is neither.
    """
    return quorum(ask(describe_quorum()))


def cluster(ask: Ask) -> Metadata:
    """Fetch the brokers and partitions from a broker, without the topics of connectivity tests.

    :raises FrameError: also if the broker has no metadata yet. Right after its own start, or the
        controller's, it may report no partitions although it has some on disk.
    """
    reported = metadata(ask(describe_cluster()))
    used = [item for item in reported.partitions if not item.topic.startswith(TRIED)]
    if not reported.brokers or (
        not reported.partitions and on_disk(ask(describe_log_dirs(old=True)), old=True)
    ):
        raise FrameError(
            "the broker has not received the cluster's metadata yet (it may still be starting)"
        )
    return replace(reported, partitions=used)
