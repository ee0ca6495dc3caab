"""Typed host calls, run in a local subprocess."""

import pytest
from pyinfra.api import State

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import CallCommand, host_call
from tests.support.engine.host_functions import Colour, Order, Point, echo, fail, sleep
from tests.support.hosts.call_replies import call_locally

ORDER = Order(b"\0\xff", Colour.RED, (Point(1, 2),), {3: frozenset({"a"})}, "\udc80 é")


def test_arguments_and_results_keep_their_types():
    assert call_locally(host_call(echo, ORDER)) == ORDER


def test_logged_command_names_the_function_but_contains_no_code_or_argument():
    command = CallCommand(host_call(fail, "hunter2").labelled("data 1"))
    assert "host_functions.fail 'data 1'" in command.get_raw_value()
    shown = f"{command.get_raw_value()} {command.connector_arguments} {command.calls}"
    assert "hunter2" not in shown and "def " not in shown


def test_failure_names_the_host_and_escapes_terminal_controls():
    with pytest.raises(HostCallError) as raised:
        call_locally(host_call(fail, "disk \x1b[2Jbusy"))
    assert (str(raised.value), raised.value.kind) == (r"local: disk \x1b[2Jbusy", "BusyError")


def test_the_host_ends_a_call_at_its_time_limit():
    with pytest.raises(HostCallError, match=r"^local: no result within the time limit of 1 s$"):
        call_locally(host_call(sleep, 3600).within(1))


def test_argument_that_cannot_be_serialized_is_refused_before_sending():
    with pytest.raises(TypeError, match="a State cannot be sent to a host"):
        call_locally(host_call(echo, State()))
