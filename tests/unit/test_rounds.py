"""The safety check that the hosts of a batch share."""

from types import SimpleNamespace

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.roles.common import rounds
from strongbox.roles.common.batches import Placement
from strongbox.roles.common.turns import Server


@pytest.fixture
def batch(monkeypatch):
    made = SimpleNamespace(now=0.0, checked=[], refusal="")
    monkeypatch.setattr(rounds, "time", SimpleNamespace(monotonic=lambda: made.now))
    monkeypatch.setattr(rounds, "state", SimpleNamespace(is_executing=True))
    placement = Placement({"a": set(), "b": set()})
    made.rounds = rounds.Rounds(
        map(Server, "ab"), 2, placement, lambda: placement,
        lambda names: made.checked.append(names) or made.refusal,
    )  # fmt: skip
    return made


def test_a_host_that_stops_later_repeats_the_check_of_the_whole_batch(batch):
    batch.rounds.gate(0)
    batch.rounds.gate(0)
    assert batch.checked == [["a", "b"]]
    batch.now, batch.refusal = rounds.FRESH_S, "a replica fell behind"
    with pytest.raises(OperationError, match="fell behind"):
        batch.rounds.gate(0)
    assert batch.checked == [["a", "b"]] * 2


def test_after_a_refusal_no_host_of_the_batch_stops(batch):
    for batch.refusal in ("a replica fell behind", ""):
        batch.now += 60
        with pytest.raises(OperationError, match="fell behind"):
            batch.rounds.gate(0)
