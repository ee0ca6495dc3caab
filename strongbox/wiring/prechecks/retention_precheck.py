"""Adds to the plan what a service no longer keeps once it runs with its declared configuration."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pyinfra import logger

from strongbox.engine.approval import record_or_require_approval
from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.file_plan import ManagedFile, PathKind
from strongbox.engine.host.text_file_probes import probe_properties_file
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import get_path_states
from strongbox.operator_io.change import Change
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.services import log4j_redaction, record_retention
from strongbox.wiring.host_inputs import HostInputs

_MIN_ISR, _REPLICAS = "min.insync.replicas", "default.replication.factor"


def announce_lower_limits(here: HostInputs) -> None:
    """Mark a shorter retention as destructive, and a weaker durability as notable.

    :param here: one of a host's `HostInputs.services`.
    """
    _announce_deleted_logs(here)
    _announce_broker_changes(here)


def _announce_deleted_logs(here: HostInputs) -> None:
    node = here.service_role_input
    path = f"{node.layout.config}/log4j.properties"
    state = get_path_states([path]).get(path)
    declared = [it.sha256 for it in here.service_role.files if isinstance(it, ManagedFile)]
    if state is None or state.kind is not PathKind.FILE or state.sha256 in declared:
        return
    current = _read_properties(path, log4j_redaction.ROTATION_PROPERTIES)
    if logs := node.log.describe_deleted_logs(current):
        warn_of_destructive_change(
            "redaction_log_files, redaction_log_file_mib: with this run, "
            f"{here.service.lifecycle.title} deletes {logs}"
        )


def _announce_broker_changes(here: HostInputs) -> None:
    if (node := here.broker) is None:
        return
    state = here.observe_service()
    is_current = state.running and not here.service.lifecycle.needs_restart(state, node)
    if is_current or not state.with_partitions:
        return
    names = [*record_retention.BROKER_LIMITS, _MIN_ISR, _REPLICAS]
    current = _read_properties(node.properties, names)
    for loss in record_retention.list_broker_losses(current, node.settings.config):
        warn_of_destructive_change(f"kafka_config: with this run, Kafka deletes {loss}")
    if node.settings.allow_acks_from_memory and not state.acks_from_memory:
        _warn_of_notable_change(
            "kafka_allow_acks_from_memory: brokers acknowledge records before they are on disk, so "
            "a power cut can lose them"
        )
    for line in _list_weaker_durability(current, node.settings):
        _warn_of_notable_change(line)


def _list_weaker_durability(current: Mapping[str, str], settings: KafkaSettings) -> list[str]:
    lines = []
    if settings.effective_min_isr < int(current.get(_MIN_ISR, 1)):
        lines.append(
            f"kafka_min_insync_replicas: topics without their own {_MIN_ISR} acknowledge records "
            f"with fewer replicas: {settings.effective_min_isr} (so far: {current[_MIN_ISR]})"
        )
    if settings.default_replication_factor < int(current.get(_REPLICAS, 1)):
        lines.append(
            "kafka_default_replication_factor: new topics get fewer replicas: "
            f"{settings.default_replication_factor} (so far: {current[_REPLICAS]})"
        )
    return lines


def _warn_of_notable_change(what: str) -> None:
    def warn() -> None:
        record_or_require_approval("", [Change(what, is_notable=True, is_cluster_wide=True)])
        logger.warning(what)

    once_per_run(what, warn)


def _read_properties(path: str, names: Iterable[str]) -> dict[str, str]:
    probe = make_probe_query(probe_properties_file, path, [*names], on_new_host=dict[str, str]())
    return require_fact(get_cached_or_query(probe), path)
