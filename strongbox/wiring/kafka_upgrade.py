"""Names the clients that an upgrade to Kafka 4 would lock out, from the brokers' usage records."""

from __future__ import annotations

from collections.abc import Iterable

from pyinfra import host, inventory, logger

from strongbox.engine.operations import in_run, once
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.text import few
from strongbox.roles.access.operations import UsesNoted
from strongbox.roles.access.usage import Use, of_applications, when
from strongbox.roles.kafka import old_clients
from strongbox.roles.kafka.facts import runs_kafka_3_question
from strongbox.roles.kafka.operations import KAFKA
from strongbox.wiring.access import super_users
from strongbox.wiring.hosts import site


def locked_out(cluster: Cluster, uses: Iterable[Use]) -> list[str]:
    """Return a line for each application and library that Kafka 4 will or may reject.

    :param uses: the brokers' usage records. A controller does not learn a client's library.
    """
    assert cluster.kafka is not None
    scram = {item.name for item in cluster.kafka.with_passwords}
    # Keep each client's latest record, so that an upgraded client counts with its new library.
    latest = {
        (use.place, use.listener): use
        for use in sorted(of_applications(uses, super_users(cluster)))
    }
    affected: dict[tuple[str, str], list[Use]] = {}
    for use in latest.values():
        library = "".join(filter(str.isprintable, use.library))
        if problem := old_clients.problem(library, use.listener in scram):
            affected.setdefault((use.application, problem), []).append(use)
    return [
        f"{name} (from {few(sorted({use.address for use in client_uses}), 3)}, last seen "
        f"{when(max(client_uses).last)}) {problem}"
        for (name, problem), client_uses in sorted(affected.items())
    ]


def warn_of_locked_out(cluster: Cluster) -> None:
    """Warn of clients that Kafka 4 would reject, if this run restarts a Kafka 3 broker as Kafka 4.

    Call on every host while the run is planned. The warnings are printed once.
    """
    brokers = site(cluster, host.name).brokers
    if not brokers or any(node.release.zookeeper for node in brokers.values()):
        return
    observed = KAFKA.look(brokers)
    to_restart = [
        name for name in filter(in_run, brokers) if KAFKA.outdated(observed[name], brokers[name])
    ]

    def warn() -> None:
        runs_kafka_3 = (
            runs_kafka_3_question(brokers[name]).of(inventory.get_host(name)) for name in to_restart
        )
        if not any(runs_kafka_3):
            return
        uses: list[Use] = []
        for name, node in brokers.items():
            broker_host = inventory.get_host(name)
            if usage := broker_host.get_fact(UsesNoted, file=node.layout.uses, _ignore_errors=True):
                uses += usage.uses
            else:
                logger.warning(
                    f"{name}: has no record of its clients, so some that Kafka 4 locks out may "
                    "not be named: see `strongbox help upgrade-kafka`"
                )
        for line in locked_out(cluster, uses):
            logger.warning(line)

    once("clients that Kafka 4 locks out", warn)
