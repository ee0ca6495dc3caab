"""Names the clients that an upgrade to Kafka 4 would lock out, from the brokers' usage records."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from pyinfra import host, inventory, logger

from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.operations import once_per_run
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.text import abbreviate
from strongbox.roles.access.client_usage_log import (
    MERGED_ADDRESS,
    filter_application_usage,
    format_utc_minute,
)
from strongbox.roles.access.host.usage_log import UsageRecord
from strongbox.roles.access.operations import fetch_usage_log
from strongbox.roles.kafka import kafka_4_client_compat
from strongbox.roles.kafka.facts import make_is_running_kafka_3_probe
from strongbox.roles.kafka.operations import KAFKA
from strongbox.services.broker_defaults import describe_changed_defaults
from strongbox.services.release_lines import ZOOKEEPER_LINE
from strongbox.wiring.access import declared_super_users
from strongbox.wiring.host_context import get_host_context


def find_incompatible_clients(cluster: Cluster, uses: Iterable[UsageRecord]) -> list[str]:
    """Return a line for each application and library that Kafka 4 will or may reject.

    :param uses: the brokers' usage records. A controller does not learn a client's library.
    """
    assert cluster.kafka is not None
    scram = {item.name for item in cluster.kafka.scram_listeners}
    # Keep each client's latest record, so that an upgraded client counts with its new library.
    # A merged record stands for other clients than one with another library.
    latest = {
        (
            use.principal_address_client_id,
            use.listener,
            use.address == MERGED_ADDRESS and use.library,
        ): use
        for use in sorted(filter_application_usage(uses, declared_super_users(cluster)))
    }
    affected: dict[tuple[str, str], list[UsageRecord]] = {}
    for use in latest.values():
        library = "".join(filter(str.isprintable, use.library))
        if problem := kafka_4_client_compat.find_kafka_4_client_problem(
            library, use.listener in scram
        ):
            affected.setdefault((use.application_name, problem), []).append(use)
    return [
        f"{name} (from {abbreviate(sorted({use.address for use in client_uses}), 3)}, last seen "
        f"{format_utc_minute(max(client_uses).last)}) {problem}"
        for (name, problem), client_uses in sorted(affected.items())
    ]


def warn_of_incompatible_clients(cluster: Cluster) -> None:
    """Warn of rejected clients and changed defaults, if this run upgrades a broker to Kafka 4.

    Call on every host while the run is planned. The warnings are printed once.
    """
    brokers = get_host_context(cluster, host.name).brokers
    if not brokers or any(node.release.zookeeper for node in brokers.values()):
        return
    observed = KAFKA.observe_all(brokers)
    to_restart = [
        name
        for name in filter(is_host_in_limit, brokers)
        if KAFKA.needs_restart(observed[name], brokers[name])
    ]

    def warn() -> None:
        runs_kafka_3 = (
            make_is_running_kafka_3_probe(brokers[name]).run_on(inventory.get_host(name))
            for name in to_restart
        )
        if not any(runs_kafka_3):
            return
        changes = (
            line
            for node in brokers.values()
            for line in describe_changed_defaults(
                ZOOKEEPER_LINE.name, node.release.name, node.settings.config
            )
        )
        for line in dict.fromkeys(changes):
            logger.warning(line)
        uses: list[UsageRecord] = []
        for name, node in brokers.items():
            usage = None
            with suppress(HostCallError):
                usage = fetch_usage_log(inventory.get_host(name), node.layout.uses)
            if usage:
                uses += usage.uses
            else:
                logger.warning(
                    f"{name}: has no record of its clients, so some that Kafka 4 locks out may "
                    "not be named: see `strongbox help upgrade-kafka`"
                )
        for line in find_incompatible_clients(cluster, uses):
            logger.warning(line)

    once_per_run("clients that Kafka 4 locks out", warn)
