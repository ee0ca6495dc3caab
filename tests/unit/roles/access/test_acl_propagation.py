"""Selecting a broker with current ACLs, and waiting until every broker enforces a change."""

from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from strongbox.protocol import any_server_query, polling
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access import admin_requests
from strongbox.roles.access.host import acl_propagation
from strongbox.roles.access.host.acl_propagation import (
    UnconfirmedBrokers,
    survey_brokers,
    wait_for_acls,
)
from strongbox.roles.access.plan import DesiredAccess, revocation_acls
from strongbox.services.host import own_broker
from strongbox.services.host.own_broker import BrokerState

DENIED = frozenset(revocation_acls("User:leaked"))
ONE, TWO, THREE = BROKERS = ("kafka1:9093", "kafka2:9093", "kafka3:9093")
NEVER = float("inf")


@pytest.fixture(
    params=[
        pytest.param((DesiredAccess(acls=DENIED), (), DENIED), id="added"),
        pytest.param((DesiredAccess(lifted=DENIED), DENIED, ()), id="deleted"),
    ]
)
def wait(request, monkeypatch):
    """Wait for a change that reaches each broker at a simulated time; return the result and time.

    Brokers in *down_s* refuse connections from that time on.
    """
    wanted, before, after = request.param
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    clock.sleep = lambda seconds: setattr(clock, "now", clock.now + seconds)
    monkeypatch.setattr(polling, "time", clock)
    monkeypatch.setattr(admin_requests, "parse_acls_response", list)

    def run(arrives_s, down_s):
        @contextmanager
        def connect(server):
            if clock.now >= down_s.get(server, NEVER):
                raise ConnectionRefusedError
            yield lambda _: after if clock.now >= arrives_s[server] else before

        monkeypatch.setattr(any_server_query, "make_server_connect_function", lambda _: connect)
        return wait_for_acls(ServerConnection(BROKERS), wanted), round(clock.now)

    return run


def test_lagging_broker_is_waited_for_but_not_one_that_is_down(wait):
    assert wait({ONE: 0, THREE: 20}, {TWO: 0}) == (UnconfirmedBrokers([], [TWO]), 20)


@pytest.mark.parametrize("down_s", [{}, {TWO: 10}], ids=["answers", "stops answering"])
def test_broker_with_the_previous_acls_is_reported_after_a_minute(wait, down_s):
    assert wait({ONE: 0, TWO: NEVER, THREE: 5}, down_s) == (UnconfirmedBrokers([TWO], []), 60)


@pytest.fixture
def reorder(monkeypatch):
    """Reorder the brokers, given what each lists; return the result and the brokers contacted."""
    monkeypatch.setattr(
        own_broker, "parse_metadata", lambda it: SimpleNamespace(brokers=dict(enumerate(it)))
    )

    def run(listed_by):
        contacted = set()

        @contextmanager
        def connect(server):
            contacted.add(server)
            if server not in listed_by:
                raise ConnectionRefusedError
            yield lambda _: listed_by[server]

        monkeypatch.setattr(any_server_query, "make_server_connect_function", lambda _: connect)
        return survey_brokers(ServerConnection(BROKERS)), contacted

    return run


@pytest.mark.parametrize(
    ("listed_by", "expected"),
    [
        pytest.param(dict.fromkeys(BROKERS, BROKERS), BROKERS, id="healthy"),
        pytest.param(
            {ONE: BROKERS, TWO: (TWO, THREE), THREE: (TWO, THREE)},
            (TWO, THREE, ONE),
            id="first cut off",
        ),
        pytest.param(
            {ONE: BROKERS, TWO: BROKERS, THREE: (THREE,)}, (THREE, ONE, TWO), id="two cut off"
        ),
        pytest.param({ONE: BROKERS, THREE: (THREE,)}, (THREE, ONE, TWO), id="cut off and down"),
        pytest.param({ONE: BROKERS}, BROKERS, id="others silent"),
        pytest.param({ONE: BROKERS, TWO: (), THREE: BROKERS}, BROKERS, id="one starting"),
        pytest.param(dict.fromkeys(BROKERS, ("old:9092",)), BROKERS, id="other names"),
    ],
)
def test_broker_that_another_no_longer_lists_is_asked_last(reorder, listed_by, expected):
    survey, _ = reorder(listed_by)
    assert survey.connection.servers == expected
    assert survey.is_isolated == (len(listed_by) == 1)


def test_broker_that_is_known_to_be_down_is_not_contacted(reorder):
    up = (ONE, THREE)
    survey, contacted = reorder(dict.fromkeys(up, up))
    assert (survey.connection.servers, contacted) == ((ONE, THREE, TWO), {*up})


@pytest.mark.parametrize(
    ("listed_by", "lost"),
    [
        pytest.param(dict.fromkeys((ONE, TWO), (ONE, TWO)), 0, id="another is down"),
        pytest.param({ONE: BROKERS}, 2, id="isolated"),
        pytest.param({ONE: BROKERS, TWO: BROKERS}, 1, id="isolated with another"),
        pytest.param({ONE: BROKERS, TWO: (TWO, THREE), THREE: (TWO, THREE)}, 2, id="fenced"),
        pytest.param({ONE: ()}, 1, id="starting"),
    ],
)
def test_peers_that_are_silent_or_have_dropped_a_broker_count_as_lost(reorder, listed_by, lost):
    reorder(listed_by)
    assert own_broker.count_lost_peers(ServerConnection(BROKERS)) == lost


@pytest.mark.parametrize(
    ("pid", "listens", "state"),
    [
        ("0", False, BrokerState.STOPPED),
        ("0", True, BrokerState.SILENT),
        ("7", False, BrokerState.SILENT),
    ],
)
def test_broker_counts_as_stopped_only_without_a_process_and_a_port(
    monkeypatch, pid, listens, state
):
    def is_current():
        raise TimeoutError

    monkeypatch.setattr(own_broker, "read_unit_properties", lambda *_: {"MainPID": pid})
    monkeypatch.setattr(own_broker, "is_port_listening", lambda _: listens)
    assert own_broker.wait_for_own_broker(ServerConnection(BROKERS), is_current, 0).state is state


@pytest.mark.parametrize("rate", [1.0, 2.0])
def test_broker_with_the_same_acls_is_outdated_if_a_quota_differs(monkeypatch, rate):
    user = (("user", "billing"),)
    monkeypatch.setattr(acl_propagation, "fetch_acls", lambda _: DENIED)
    monkeypatch.setattr(acl_propagation, "fetch_quotas", lambda _: {user: {"rate": rate}})
    wanted = DesiredAccess(acls=DENIED, quotas={user: {"rate": 1.0}})
    assert acl_propagation.has_acls_and_quotas(wanted, None) == (rate == 1.0)
