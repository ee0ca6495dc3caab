"""Deploy steps for connectors. Every worker gets the secrets; one applies the configurations."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.operations import barrier, once_per_run
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.connectors.host.retrying_rest_client import WorkerConnection
from strongbox.roles.connectors.mirror_starts import find_unsafe_mirror_starts
from strongbox.roles.connectors.operations import (
    DeclaredConnectors,
    apply_connector_diff,
    query_connector_diff,
    query_written_topics,
    record_age_recipients,
    record_signing_key_use,
    record_signing_keys,
    remove_unused_secrets,
    write_connector_secrets,
)


def apply_declared_connectors(
    workers: Mapping[str, WorkerConnection],
    group: str,
    read: Callable[[], DeclaredConnectors],
    brokers: Mapping[str, ServerConnection],
) -> None:
    """Distribute the connectors' secrets, apply their configurations, and remove old secrets.

    Call on every host.

    :param workers: by worker name, the details with which its program reaches the REST API.
    :param group: the Unix group that may read the secrets.
    :param read: returns the declared connectors, with the secrets from the operator's machine.
    :param brokers: by broker name, how its host connects to all brokers.
    """
    if not workers:
        raise host_error(
            "the inventory has no Kafka Connect workers: add hosts to the group connect"
        )
    if excluded := [name for name in workers if not is_host_in_limit(name)]:
        raise host_error(
            f"--limit leaves out {', '.join(excluded)}, but every worker needs all secrets: run "
            "without --limit"
        )
    declared = once_per_run("declared connectors", read)
    first = next(iter(workers))
    diff = once_per_run("connectors", lambda: query_connector_diff(first, workers[first], declared))
    refused = diff.refused or once_per_run(
        "starts of mirrors",
        lambda: find_unsafe_mirror_starts(
            declared.mirrors, declared.places, diff, partial(query_written_topics, brokers)
        ),
    )
    if refused:
        raise OperationError("\n".join([*refused, "    Nothing was changed."]))
    # Before any worker has a key: one that is not recorded could as well have been removed. A run
    # that is killed in between leaves a public key marked as unused, which the next run removes.
    if host.name == first:
        record_signing_keys(name="Connectors: signing keys", declared=declared)
    if declared.unrecorded:
        barrier(name="wait for all hosts: keys are recorded", label="keys are recorded")
    if host.name in workers:
        folder = workers[host.name].secrets
        write_connector_secrets(
            name="Connectors: secrets", folder=folder, group=group, declared=declared
        )
    barrier(name="wait for all hosts: secrets are in place", label="secrets are in place")
    if host.name == first:
        if record := declared.record_recipients:
            record_age_recipients(name="Connectors: age recipients", record=record)
        if declared.unused:
            record_signing_key_use(name="Connectors: signing keys are in use", declared=declared)
        apply_connector_diff(
            name="Connectors: configuration",
            connection=workers[first],
            declared=declared,
            diff=diff,
        )
    barrier(name="wait for all hosts: connectors run", label="connectors run")
    if host.name in workers:
        remove_unused_secrets(
            name="Connectors: remove old secrets",
            folder=folder,
            group=group,
            numbers=declared.numbers,
        )
