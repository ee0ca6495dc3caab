"""Makes the newest copy of the metadata win, on disks whose snapshots were not simultaneous.

An older majority could elect a leader. The newer nodes would then truncate their logs, but still
load a checkpoint from the part that they discarded. KRaft and ZooKeeper both do that.

1. A leader needs the votes of a majority, and no voter votes for an older log than its own. So the
   oldest voters' copies are deleted until the outdated ones are a minority. In whatever order the
   others then start, a node with the newest log leads. Empty voters start last, and fetch it.
2. A broker's copy is deleted if it is newer than that of every controller.
3. If a majority already runs, its history may have departed from that of the stopped nodes. Their
   copies are deleted.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import is_host_in_limit, require_fact
from strongbox.engine.fact_cache import make_probe_query, query_uncached
from strongbox.engine.file_plan import majority_size
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import barrier, once_per_run
from strongbox.operator_io.change import Change
from strongbox.services.host.metadata_logs import (
    MetadataCopy,
    ObservedLog,
    delete_metadata_log,
    probe_metadata_log,
)

_Logs = Mapping[str, ObservedLog]


@dataclass(frozen=True)
class RestoredQuorum:
    """The nodes that have a copy of one metadata log, by host. Skipped hosts are left out.

    :param title: the voters' service, as in output.
    :param size: the number of voters, including skipped ones.
    :param skipped: the names of the skipped hosts.
    """

    title: str
    size: int
    skipped: Collection[str]
    voters: Mapping[str, MetadataCopy]
    brokers: Mapping[str, MetadataCopy] = field(default_factory=dict)


def keep_newest_metadata(quorum: RestoredQuorum) -> None:
    """Delete the copies that could make nodes disagree. Call on every host, with open volumes."""
    names = sorted({*quorum.voters, *quorum.brokers})
    if excluded := [name for name in names if not is_host_in_limit(name)]:
        add_next_step(
            f"before any service starts, repeat this command with {', '.join(excluded)} too: the "
            "nodes' metadata was not compared, and could end up different"
        )
        return
    for name in sorted(quorum.skipped):
        add_next_step(
            f"when {name} is back, repeat this command before its services start: "
            "its metadata was not compared, and could differ from the other nodes'"
        )
    barrier(name="wait for all hosts: metadata can be read", label="metadata can be read")
    if host.name in quorum.voters:
        _delete_conflicting_copy(
            name=f"{quorum.title}: keep the newest metadata", quorum=quorum, is_voter=True
        )
    if host.name in quorum.brokers:
        _delete_conflicting_copy(
            name="Kafka: keep no metadata that the controllers lack", quorum=quorum, is_voter=False
        )


def _is_serving(voters: _Logs, size: int) -> bool:
    return sum(log.is_running and bool(log.end) for log in voters.values()) >= majority_size(size)


def _list_stopped_copies(logs: _Logs) -> dict[str, tuple[int, int]]:
    return {name: log.end for name, log in logs.items() if log.end and log.is_stopped}


def _select_voters(voters: _Logs, size: int) -> list[str]:
    """Return the voters whose copies are to be deleted."""
    stopped = _list_stopped_copies(voters)
    if _is_serving(voters, size):
        return sorted(stopped)
    ends = {name: log.end for name, log in voters.items() if log.end}
    outdated = [name for name in ends if ends[name] < max(ends.values())]
    surplus = len(outdated) - (majority_size(size) - 1)
    oldest_first = sorted(stopped.keys() & outdated, key=lambda name: (ends[name], name))
    return oldest_first[: max(surplus, 0)]


def _select_brokers(brokers: _Logs, voters: _Logs, size: int) -> list[str]:
    """Return the brokers whose copies are to be deleted."""
    stopped = _list_stopped_copies(brokers)
    if _is_serving(voters, size):
        return sorted(stopped)
    ends = [log.end for log in voters.values() if log.end]
    if len(ends) < majority_size(size):
        return []  # no leader will be elected, and these may be the last copies
    return sorted(name for name, end in stopped.items() if end > max(ends))


def _observe(quorum: RestoredQuorum) -> tuple[_Logs, _Logs]:
    """Return the voters' and the brokers' logs. Stop the run if they are of several clusters."""

    def probe(name: str, copy: MetadataCopy) -> ObservedLog:
        query = make_probe_query(probe_metadata_log, copy, on_new_host=ObservedLog())
        return require_fact(query_uncached(query, name), f"{copy.unit}'s metadata on {name}")

    voters = {name: probe(name, copy) for name, copy in quorum.voters.items()}
    brokers = {name: probe(name, copy) for name, copy in quorum.brokers.items()}
    found = {(log.cluster_id, name) for name, log in (*voters.items(), *brokers.items())}
    if len({cluster_id for cluster_id, _ in found} - {""}) > 1:
        listed = ", ".join(f"{name} has {id_}" for id_, name in sorted(found) if id_)
        raise OperationError(
            f"the disks have different cluster IDs ({listed}): attach disks from one set of "
            "snapshots, then run again. No metadata was deleted"
        )
    return voters, brokers


@operation()
def _delete_conflicting_copy(quorum: RestoredQuorum, is_voter: bool) -> Commands:
    copy = (quorum.voters if is_voter else quorum.brokers)[host.name]
    text = f"delete {copy.unit}'s copy of the metadata, if it conflicts with the other nodes'"
    change = Change(
        text,
        is_destructive=True,
        depends_on_run=not state.is_executing,
        approved_by=("volumes_snapshot_confirm",),
    )
    if not state.is_executing:  # the volumes may be closed
        report_change(change)
        yield StringCommand("true")  # planning only needs to know that something may change
        return
    voters, brokers = once_per_run(f"restored logs of {quorum.title}", lambda: _observe(quorum))
    if is_voter:
        logs, selected = voters, _select_voters(voters, quorum.size)
    else:
        logs, selected = brokers, _select_brokers(brokers, voters, quorum.size)
    if host.name not in selected:
        host.noop("its metadata can stay")
        return
    if not (is_voter or _is_serving(voters, quorum.size)):
        host.log(
            "this broker's snapshot is newer than the controllers': it will delete the topics "
            "that were created in between. If leaders changed in between, replicas may stay out "
            "of sync: check `strongbox status -i INVENTORY` before applications connect",
            logger.warning,
        )
    report_change(change)
    yield CallCommand(host_call(delete_metadata_log, copy, logs[host.name]))
    host.log(f"{copy.unit}'s copy of the metadata was deleted: it fetches one when it starts")
