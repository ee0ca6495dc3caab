"""Real brokers: one that the inventory lacks is asked too, and a cut-off one says so."""

from lab.dist.__main__ import KAFKA_3
from strongbox.engine.host_calls import host_call
from strongbox.protocol import any_server_query
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access.host.reconcile import confirm_access
from strongbox.roles.access.plan import DesiredAccess
from strongbox.services.host.own_broker import BrokerReport, BrokerState, list_registered_brokers
from tests.support.execution.speed import JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.simulated_calls import local_host
from tests.support.local.access import HEAP, NAME
from tests.support.local.local_cluster import LocalCluster


@takes_long
def test_confirmation_covers_unlisted_brokers_and_needs_the_controller(tmp_path, monkeypatch):
    with LocalCluster(tmp_path, KAFKA_3) as cluster:
        started = []
        start = cluster._start
        monkeypatch.setattr(cluster, "_start", lambda *it: started.append(start(*it)))
        cluster.start_controller()
        monkeypatch.setattr(cluster, "_start", start)
        first, second = (
            cluster.start_broker(number, {}, options=[JAVA[1]], kafka_heap=HEAP)
            for number in (1, 2)
        )
        for broker in first, second:
            until(broker.is_started, "the broker's start")
        config = cluster.client_config(first, "INTERNAL", "ssl")
        stores = config["ssl.key.location"], config["ssl.ca.location"]
        connection = ServerConnection((config["bootstrap.servers"],), *stores)
        unlisted = f"{NAME}:{second.ports['INTERNAL']}"
        until(lambda: unlisted in list_registered_brokers(connection), "the second broker")
        call = host_call(confirm_access, connection, DesiredAccess(), 0)
        assert call.run_on(local_host()) == BrokerReport(BrokerState.CURRENT)

        second.process.kill()  # it stays listed, as this cluster fences no broker
        second.process.wait()
        assert call.run_on(local_host()) == BrokerReport(BrokerState.CURRENT, unlisted=(unlisted,))

        started[0].kill()
        started[0].wait()
        monkeypatch.setattr(any_server_query, "PATIENCE_S", 10)
        report = confirm_access(connection, DesiredAccess(), 0)
        assert (report.state, report.is_cut_off) == (BrokerState.CURRENT, True)
