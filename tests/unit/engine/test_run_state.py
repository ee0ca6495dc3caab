"""What a run remembers belongs to that run, or to one of its hosts."""

import pytest
from pyinfra.api import Config, Inventory, State
from pyinfra.context import ctx_state

from strongbox.engine.operations import once_per_run
from strongbox.engine.run_state import get_connection_state, get_run_state


def test_second_run_in_a_process_computes_its_own_values():
    for number in (1, 2):
        with ctx_state.use(State()):
            assert once_per_run("key", lambda number=number: number) == number
            assert once_per_run("key", lambda: None) == number


def test_each_host_has_a_state_of_its_own():
    first, second = State(Inventory((["a", "b"], {})), Config()).inventory
    get_connection_state(first).last_version = "1"
    assert [get_connection_state(it).last_version for it in (first, second)] == ["1", None]


def test_misspelt_field_is_an_error():
    with pytest.raises(AttributeError):
        get_run_state(State()).is_outdated = True
