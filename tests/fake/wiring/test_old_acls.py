"""A takeover lifts the ACLs that the old brokers enforce only with an approval."""

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.services.host.java_switch_probe import JavaState
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded.revocations import JOINS

TRY = """
from pyinfra import host
from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.wiring import get_host_context
from strongbox.wiring.prechecks.host_self_test import self_test_new_host

connect_and_lock_hosts()
self_test_new_host(get_host_context(get_run_state().cluster, host.name))
"""
ROOT, UNIT = "/srv/strongbox/kafka", "/etc/systemd/system/kafka.service"


@pytest.mark.parametrize(
    ("has_authorizer", "has_joined", "is_marked"),
    [(True, False, True), (False, False, False), (True, True, False)],
)
def test_joining_brokers_with_an_authorizer_is_destructive(
    inventory, pyinfra, tmp_path, has_authorizer, has_joined, is_marked
):
    del inventory.groups["zookeepers"]
    replies = {
        "path_probes.probe_paths": answer(dict.fromkeys((ROOT, UNIT), PathState(PathKind.ABSENT))),
        "java_switch_probe.inspect_java": answer(JavaState(True)),
        "dpkg-query": [END],
        ".probe_old_authorizer": answer(has_authorizer),
        ".probe_broker": answer(ObservedBroker(joins=has_joined)),
    }
    inventory.everywhere(kafka_joins=JOINS, fake_responses=replies)
    (tmp_path / "try.py").write_text(TRY)
    output = ended(pyinfra(inventory, str(tmp_path / "try.py"), "--dry"), 0)
    marked = [line for line in output.splitlines() if "the old brokers enforce ACLs" in line]
    assert any("(destructive)" in line for line in marked) is is_marked
