"""Asks the cluster's brokers, over their INTERNAL listener and as one of them.

Runs on hosts, see `roles.common.programs`. A question names ``servers``, the broker of this host
first, and its key and truststore, if they speak TLS: see `roles.kafka.commands.question`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any, TypeVar

from strongbox.roles.common.frames import Ask as Ask  # where others import it from
from strongbox.roles.common.frames import (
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
from strongbox.roles.common.peer import context, conversation, trust

BROKER_PRINCIPAL = "broker@cluster"
PATIENCE_S = 30.0
# Topics that begin so hold nothing, and nobody waits for them: by them brokers try whether they
# reach one another.
TRIED = "strongbox-reach-"
Answer = TypeVar("Answer")


def identified(question: dict[str, Any]) -> Callable[[str], AbstractContextManager[Ask]]:
    """What begins a conversation with a server, ``host:port``.

    :raises OSError: when this host's stores cannot be read.
    """
    password, using = question["password"], None
    if question["keystore"]:
        using = context(question["keystore"], password)
        trust(using, question["truststore"], password)

    def talk(server: str) -> AbstractContextManager[Ask]:
        name, port = server.rsplit(":", 1)
        return conversation(name, int(port), using, PATIENCE_S)

    return talk


def first_answer(question: dict[str, Any], of: Callable[[Ask], Answer]) -> Answer:
    """What the first broker says that can tell.

    :raises OSError: when none can, with each one's reason.
    """
    talk, problems = identified(question), []
    for server in question["servers"]:
        try:
            with talk(server) as ask:
                return of(ask)
        except (OSError, FrameError) as error:
            problems.append(f"{server}: {getattr(error, 'strerror', None) or error}")
    raise OSError("; ".join(problems))


def active(ask: Ask) -> SeenQuorum:
    """What the active controller knows; only that one tells, and brokers that know no ZooKeeper.

    :raises FrameError: by any other.
    """
    return quorum(ask(describe_quorum()))


def cluster(ask: Ask) -> Metadata:
    """
    :raises FrameError: also for a broker that has not been told yet what there is: right after its
        start, or the controller's, it may know of no partition, though some lie on its disks.
    """
    known = metadata(ask(describe_cluster()))
    used = [item for item in known.partitions if not item.topic.startswith(TRIED)]
    if not known.brokers or (
        not known.partitions and on_disk(ask(describe_log_dirs(old=True)), old=True)
    ):
        raise FrameError(
            "the broker has not received the cluster's metadata yet (it may still be starting)"
        )
    return replace(known, partitions=used)
