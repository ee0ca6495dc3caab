"""A service that has left a host is stopped and deleted only if its quorum can do without it."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.protocol.kafka_api import ObservedQuorum, QuorumReplica
from strongbox.roles.controller.files import ControllerLayout
from strongbox.roles.zookeeper.files import ZookeeperLayout
from strongbox.services import lifecycle
from strongbox.wiring import departed_services
from strongbox.wiring.departed_services import DepartedService, remove_service, stop_service
from tests.support.roles.kafka.operations import NAMES, Run

ZOOKEEPER = DepartedService("old1", ZookeeperLayout("/srv/strongbox"), True)
FIRST, SECOND, FOURTH = (
    DepartedService(f"old{n}", ControllerLayout("/srv/strongbox"), True, n, f"0{n}")
    for n in (1, 2, 4)
)


def quorum(*voters):
    return ObservedQuorum(voters[0], [QuorumReplica(n, f"0{n}", 1000) for n in voters], [])


@pytest.fixture
def declare(monkeypatch):
    """Return a function that makes a context with controller N on host newN."""
    monkeypatch.setattr(lifecycle, "SETTLES_S", 0.0)

    def declare(
        departed=(),
        ids=(1, 2, 3),
        status=None,
        excluded="",
        zookeepers=(),
        properties=(),
        with_others=False,
    ):
        access = SimpleNamespace(with_others=with_others, votes=True, can_remove_controllers=True)
        controllers = {
            f"new{n}": SimpleNamespace(
                controller=SimpleNamespace(id=n), declared=ids, quorum=access, skipped={}
            )
            for n in ids
        }
        names = {*controllers, *(item.host for item in departed)} - {excluded}
        for name, result in {
            "_list_nodes_in_run": [SimpleNamespace(name=name) for name in names],
            "_list_affected": departed,
            "_explain_new_main_service": "",
            "fetch_quorum_status": status,
            "fetch_server_properties": {"old1": properties},
        }.items():
            monkeypatch.setattr(departed_services, name, lambda *_, result=result: result)
        cluster = SimpleNamespace(controllers=controllers, zookeepers=zookeepers)
        return SimpleNamespace(cluster=cluster, controllers=controllers, ensemble={})

    return declare


@pytest.mark.parametrize(
    ("departed", "cluster", "problem"),
    [
        ([ZOOKEEPER], {"zookeepers": ["zk2"]}, "not in the group zookeepers"),
        ([ZOOKEEPER], {"properties": ["zookeeper.connect"]}, "still uses ZooKeeper"),
        ([replace(FIRST, is_active=False)], {"ids": ()}, "no controller is in use"),
        ([FIRST], {"ids": (1,)}, "is the only one"),
        ([FIRST], {"excluded": "new1"}, "include both hosts"),
        ([FIRST, SECOND], {}, "would be down together"),
        ([FOURTH], {"with_others": True}, "no active controller"),
        ([FOURTH], {"status": quorum(4)}, "the only voter"),
        ([FOURTH], {"status": quorum(1, 2, 3, 4)}, "not in the inventory"),
    ],
)
def test_departure_of_a_needed_server_is_refused(declare, departed, cluster, problem):
    (found,) = departed_services._find_problems(declare(departed, **cluster))
    assert problem in found


@pytest.mark.parametrize(
    ("departed", "cluster"),
    [
        ([ZOOKEEPER], {}),
        ([replace(ZOOKEEPER, is_active=False)], {"zookeepers": ["zk2"], "ids": ()}),
        ([FIRST], {"zookeepers": ["zk2"]}),
        ([FIRST, replace(SECOND, is_active=False)], {}),
        ([FOURTH], {"status": quorum(1, 2, 3)}),
        ([FOURTH], {"status": quorum(1, 2, 3, 9), "with_others": True}),
    ],
)
def test_departure_that_the_quorum_can_spare_is_accepted(declare, departed, cluster):
    assert [*departed_services._find_problems(declare(departed, **cluster))] == []


@pytest.mark.parametrize(
    ("operation", "unsafe", "safe", "command"),
    [
        (stop_service, quorum(1, 2), quorum(1, 2, 3), "systemctl disable"),
        (remove_service, quorum(1, 2, 3), quorum(2, 3), "rm -r"),
    ],
)
def test_quorum_is_checked_again_before_a_controller_is_stopped_or_deleted(
    declare, operation, unsafe, safe, command
):
    def plan(service, status, executing=True):
        with Run({}, executing=executing) as run:
            return run.commands(NAMES[0], operation, here=declare(status=status), service=service)[
                0
            ]

    for status in (None, unsafe):
        with pytest.raises(OperationError, match=r"not stopped|may still be a voter"):
            plan(FIRST, status)
    assert command in plan(FIRST, safe)
    assert command in plan(FIRST, unsafe, executing=False)
    assert command in plan(ZOOKEEPER, None)


def test_controller_moves_in_a_run_of_only_its_two_hosts(declare):
    assert [*departed_services._find_problems(declare([FIRST], ids=(1, 2), excluded="new2"))] == []
