"""Asks a broker who may read the topics, and which keys open their stored records."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from pyinfra.api.exceptions import PyinfraError

from strongbox.compliance.check_types import InspectionError
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, make_probe_query
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.access.host.read_access import ReadAccess, probe_read_access
from strongbox.roles.messages import checks as messages
from strongbox.roles.messages.former_holders import FormerHolders, find_former_holders
from strongbox.roles.messages.recipients_without_reader import KnownReaders
from strongbox.roles.messages.stored_keys import StoredKeys
from strongbox.wiring.host_context import HostContext
from strongbox.wiring.message_encryption_config import load_known_readers
from strongbox.workflows.verify.deploy import get_inheritance

_NO_BROKER = "no broker could be inspected"


@dataclass(frozen=True)
class TopicAccess:
    """What is known about who can read the topics.

    :param acls: the topics and ACLs in Kafka, or why they are unknown.
    :param former: by topic.
    :param problem: why the cluster folder's knowledge of former readers is missing from *known*.
    """

    known: KnownReaders
    acls: ReadAccess | str
    former: Mapping[str, FormerHolders] = field(default_factory=dict)
    problem: str = ""


def build_message_check_input(context: HostContext) -> messages.CheckInput:
    """Return the input of the checks of encrypted topics, for a broker."""

    def load_readers() -> KnownReaders:
        try:
            return load_known_readers(context.cluster)
        except OperatorError as error:
            raise InspectionError(str(error)) from None

    return messages.CheckInput(
        name=context.name,
        settings=context.cluster.message_encryption_settings,
        tmp=context.service_role_input.layout.tmp,
        declared_topics=context.cluster.access_settings.topics,
        connection=context.broker_admin_connection,
        find_baseline=partial(_find_cluster_baseline, context),
        load_readers=load_readers,
    )


def _find_cluster_baseline(context: HostContext, check: str) -> list[str]:
    """Return a check's baseline, whichever broker ran it last."""
    reports = Path(context.cluster.evidence_dir) / context.cluster.name
    baselines = get_inheritance(reports, context.cluster.any_host.evidence.signing).state.baselines
    return [line for lines in baselines.get(check, {}).values() for line in lines]


def list_topic_probes(context: HostContext) -> list[HostQuery[ReadAccess | None]]:
    """Return the probe of the topics and ACLs if this host answers it, to run it with others."""
    if not (context.lists_cluster_assets and context.broker):
        return []
    unit = context.node.unit
    files = (f"/etc/systemd/system/{unit}.service", context.service_role_input.properties)
    connection = context.broker_admin_connection
    return [make_probe_query(probe_read_access, connection, unit, *files, on_new_host=None)]


def inspect_topic_access(context: HostContext) -> TopicAccess:
    """Return who can read the topics. What cannot be read is unknown, and stops nothing."""
    acls: ReadAccess | str = _NO_BROKER
    for probe in list_topic_probes(context):
        acls = _attempt(partial(_fetch_acls, probe, context.name))
    known = _attempt(partial(load_known_readers, context.cluster))
    if isinstance(known, str):
        declared = KnownReaders(context.cluster.message_encryption_settings, {})
        return TopicAccess(declared, acls, problem=known)
    stored: StoredKeys | str = _NO_BROKER
    if context.broker:
        stored = _attempt(lambda: messages.survey_keys(build_message_check_input(context), known))
    if isinstance(stored, str):
        stored = StoredKeys(problem=stored)
    return TopicAccess(known, acls, find_former_holders(known, stored))


def _fetch_acls(probe: HostQuery[ReadAccess | None], name: str) -> ReadAccess:
    return require_fact(get_cached_or_query(probe, name), "the topics and ACLs")


def _attempt[T](read: Callable[[], T]) -> T | str:
    """Return the result, or why there is none."""
    try:
        return read()
    except (InspectionError, OperatorError, PyinfraError) as error:
        return str(error)
    except Exception as error:  # unexpected output of a host must not end the verification
        return f"{type(error).__name__}: {error}"[:300]
