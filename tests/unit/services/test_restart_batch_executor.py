"""The safety check that the hosts of a batch share."""

from types import SimpleNamespace

import gevent
import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.services import restart_batch_executor
from strongbox.services.restart_batches import ReplicaPlacement
from strongbox.services.restart_order import TurnCandidate


@pytest.fixture
def batch(monkeypatch):
    made = SimpleNamespace(checked=[], refusal="")
    monkeypatch.setattr(restart_batch_executor, "state", SimpleNamespace(is_executing=True))
    placement = ReplicaPlacement({"a": set(), "b": set()})

    def refuses(names):
        made.checked.append(names)
        gevent.idle()
        return made.refusal

    made.rounds = restart_batch_executor.BatchSchedule(
        map(TurnCandidate, "ab"), 2, placement, lambda: placement, refuses
    )
    return made


def test_hosts_that_stop_concurrently_share_one_safety_check(batch):
    def stop():
        assert batch.rounds.hosts_in_step(0)
        batch.rounds.require_safe_to_stop(0)

    gevent.joinall([gevent.spawn(stop) for _ in "ab"], raise_error=True)
    assert batch.checked == [["a", "b"]]


def test_a_host_that_stops_later_repeats_the_check_of_the_whole_batch(batch):
    batch.rounds.require_safe_to_stop(0)
    batch.refusal = "a replica fell behind"
    with pytest.raises(OperationError, match="fell behind"):
        batch.rounds.require_safe_to_stop(0)
    assert batch.checked == [["a", "b"]] * 2


def test_failed_safety_check_blocks_every_later_stop_in_the_batch(batch):
    for batch.refusal in ("a replica fell behind", ""):
        with pytest.raises(OperationError, match="fell behind"):
            batch.rounds.require_safe_to_stop(0)


def schedule_all_at_once(monkeypatch, names, is_known=True, is_executing=True):
    """Plan one batch of these hosts, which then come to share a partition."""
    monkeypatch.setattr(restart_batch_executor, "state", SimpleNamespace(is_executing=is_executing))
    servers = [*map(TurnCandidate, names), TurnCandidate("current", due=False)]
    apart = ReplicaPlacement({server.name: set() for server in servers})
    shared = ReplicaPlacement({name: set(names) - {name} for name in names})
    return restart_batch_executor.BatchSchedule(
        servers, 9, apart, lambda: shared if is_known else None, lambda _: ""
    )


@pytest.mark.parametrize(
    ("options", "batches"),
    [
        ({}, ["a", "b", "", ""]),
        ({"is_known": False}, ["ab", "", "", ""]),
        ({"is_executing": False}, ["ab", "", "", ""]),
    ],
)
def test_batch_is_split_once_its_hosts_are_seen_to_share_a_partition(monkeypatch, options, batches):
    schedule = schedule_all_at_once(monkeypatch, "ab", **options)
    assert ["".join(schedule.hosts_in_step(step)) for step in schedule.steps] == batches


def test_run_fails_if_hosts_are_left_after_the_spare_batches(monkeypatch):
    schedule = schedule_all_at_once(monkeypatch, "abcde")
    with pytest.raises(OperationError, match="d, e: left out"):
        schedule.hosts_in_step(schedule.steps[-1])
