"""Real servers report a broker that the inventory lacks, also once it has stopped."""

from lab.dist.__main__ import KAFKA_3
from strongbox.engine.host_calls import host_call
from strongbox.protocol.any_server_query import ServerConnection, fetch_quorum, query_any_server
from strongbox.roles.kafka.host.partition_state import BrokerAccess, read_broker_members
from strongbox.workflows.verify.cluster_members import _compare_brokers, _compare_quorum
from tests.support.execution.speed import JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.simulated_calls import local_host
from tests.support.local.access import HEAP, NAME
from tests.support.local.local_cluster import LocalCluster


@takes_long
def test_undeclared_broker_is_found_while_it_runs_or_holds_replicas(tmp_path):
    with LocalCluster(tmp_path, KAFKA_3) as cluster:
        cluster.start_controller()
        first, second = (
            cluster.start_broker(number, {}, options=[JAVA[1]], kafka_heap=HEAP)
            for number in (1, 2)
        )
        cluster.create_topics(first, ["declared"])
        cluster.create_topics(second, ["undeclared"])
        config = cluster.client_config(first, "INTERNAL", "ssl")
        stores = config["ssl.key.location"], config["ssl.ca.location"]
        brokers = ServerConnection((config["bootstrap.servers"],), *stores)
        controllers = brokers.to(f"{NAME}:{cluster._port}")
        call = host_call(read_broker_members, BrokerAccess(1, brokers, controllers.servers))

        def find_in_metadata(*declared):
            seen = call.run_on(local_host())
            return "".join(_compare_brokers(seen, dict.fromkeys(declared, NAME)).findings)

        def find_in_quorum(*declared):
            seen = query_any_server(controllers, fetch_quorum)
            return "".join(_compare_quorum(seen, [1001], declared).findings)

        until(lambda: find_in_metadata(1).startswith(f"broker 2 at {NAME}:"), "the broker", 1)
        until(lambda: find_in_quorum(1).startswith("node 2 replicates"), "the observer")
        assert find_in_metadata(1, 2) == find_in_quorum(1, 2) == ""
        second.process.terminate()
        until(lambda: "2 is down or fenced, holds replicas" in find_in_metadata(1), "fencing", 1)
        until(lambda: not find_in_quorum(1), "the observer's end")
        assert find_in_metadata(1, 2) == ""
