import re
import socket
import struct
from contextlib import contextmanager
from threading import Thread

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import OF_TOPIC, ClusterMetadata, ConfigEntry, PartitionState
from strongbox.workflows.adopt import existing_cluster
from strongbox.workflows.adopt.compatibility import ExistingBroker
from strongbox.workflows.adopt.existing_cluster import (
    BrokerQueryError,
    ExistingCluster,
    inspect_existing_cluster,
)
from tests.support.protocol.kafka_api import min_isr_answer

OF_BROKERS, BY_DEFAULT = 4, 5


def found(settings, *defaults):
    partitions = [PartitionState("orders", number, 1, [1, 2, 3], [1, 2, 3]) for number in (0, 1)]
    brokers = {
        id_: ExistingBroker("", {}, sizes={("orders", 0): 10 * id_}, defaults=some)
        for id_, some in enumerate(defaults, 1)
    }
    return ExistingCluster(ClusterMetadata({}, 1, partitions), {"orders": settings}, brokers)


def test_inherited_broker_defaults_are_declared_for_a_topic_except_unsafe_ones():
    declaration, left = found([
        ConfigEntry("retention.ms", "-1", OF_BROKERS),
        ConfigEntry("compression.type", "zstd", OF_TOPIC),
        ConfigEntry("flush.ms", str(2**63 - 1), OF_BROKERS),
        ConfigEntry("segment.bytes", "1000", BY_DEFAULT),
        ConfigEntry("min.insync.replicas", "1", OF_BROKERS),
        ConfigEntry("unclean.leader.election.enable", "true", OF_TOPIC),
        ConfigEntry("message.downconversion.enable", "true", OF_BROKERS),
        ConfigEntry("remote.storage.enable", "true", OF_TOPIC),
    ]).render_access_topics_setting()  # fmt: skip
    assert declaration == (
        "access_topics = {\n"
        '    "orders": {"partitions": 2, "replicas": 3, "retention.ms": -1, '
        '"compression.type": "zstd"},\n'
        "}\n"
    )
    unsafe, gone, refused = left
    assert unsafe.startswith(
        "orders: unclean.leader.election.enable = true in the old cluster; the new brokers'"
    )
    assert "message.downconversion.enable" in gone
    assert refused.startswith("orders: remote.storage.enable is refused")


def test_differing_broker_defaults_are_reported_only_if_a_topic_inherits_them():
    differ = {"retention.ms": "1000"}, {"retention.ms": "-1"}
    existing = found([ConfigEntry("segment.ms", "1", OF_TOPIC)], *differ)
    assert existing.render_access_topics_setting()[1] == [
        "retention.ms is 1000 on broker 1, -1 on broker 2: declare the correct value for topics "
        "that do not set it"
    ]
    assert existing.single_replica_total_bytes == 20
    assert (
        found([ConfigEntry("retention.ms", "1", OF_TOPIC)], *differ).render_access_topics_setting()[
            1
        ]
        == []
    )


def test_topic_with_few_replicas_is_declared_with_the_default_replication_factor():
    known = ClusterMetadata({}, 1, [PartitionState("orders", 0, 1, [1, 2], [1, 2])])
    assert ExistingCluster(known, {"orders": []}, {}).render_access_topics_setting() == (
        'access_topics = {\n    "orders": {"partitions": 1},\n}\n',
        ["orders: replication factor 2 in the old cluster; the new brokers' default applies"],
    )


def test_invalid_host_name_is_refused():
    with pytest.raises(BrokerQueryError, match="give a listener"):
        inspect_existing_cluster("kafka1..example:9092")


@pytest.mark.parametrize("address", ["", "a b:1", "kafka1:port", "kafka1:9092/path"])
def test_address_that_is_not_host_and_port_is_refused(address):
    with pytest.raises(BrokerQueryError, match="is not HOST:PORT"):
        inspect_existing_cluster(address)


def test_closed_connection_suggests_a_listener_without_tls():
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        closing = Thread(target=lambda: server.accept()[0].close())
        closing.start()
        with pytest.raises(BrokerQueryError, match=f"{address}: .*: give a listener without TLS"):
            inspect_existing_cluster(address)
        closing.join()


@contextmanager
def answering(answer):
    """Yield the address of a fake broker that sends `answer` in response to the first request."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve():
            with server.accept()[0] as connection:
                connection.recv(1000)
                connection.sendall(struct.pack(">i", len(answer)) + answer)

        thread = Thread(target=serve)
        thread.start()
        yield f"127.0.0.1:{server.getsockname()[1]}"
        thread.join()


# The API list in the ApiVersions response is empty, or has only ApiVersions itself.
@pytest.mark.parametrize("apis", ["00000000", "00000001001200000002"])
def test_broker_older_than_2_4_is_refused_with_advice_to_upgrade(apis):
    older = pytest.raises(BrokerQueryError, match=r"is older than Kafka 2\.4.*: upgrade it first")
    with answering(bytes.fromhex(f"000000010023{apis}")) as address, older:
        inspect_existing_cluster(address)


def test_broker_without_metadata_is_not_taken_for_an_empty_cluster(monkeypatch):
    monkeypatch.setattr(existing_cluster, "_fetch_max_metadata_version", lambda _: 0)
    # No brokers, cluster ID, controller or topics.
    empty = struct.pack(">iiihiii", 1, 0, 0, -1, -1, 0, 0)
    starting = pytest.raises(BrokerQueryError, match="has not received the cluster's metadata")
    with answering(empty) as address, starting:
        inspect_existing_cluster(address)


def test_topics_on_disk_that_are_hidden_from_metadata_are_reported(monkeypatch):
    with_more = found([])
    sizes = {("orders", 0): 1, ("salaries", 0): 1 << 30}
    settings = {"listeners": ConfigEntry("listeners", "PLAINTEXT://:9092", 4)}
    brokers = {1: ExistingBroker("old1:9092", settings, sizes=sizes)}
    monkeypatch.setattr(
        existing_cluster,
        "inspect_existing_cluster",
        lambda _: ExistingCluster(with_more.known, with_more.settings, brokers),
    )
    result = CliRunner().invoke(main, ["adopt", "old1:9092", "--topics"])
    assert result.exit_code == 0 and "salaries: these topics are on the brokers" in result.stderr
    refused = CliRunner().invoke(main, ["adopt", "old1:9092"])
    assert refused.exit_code == 1 and "salaries: these topics are on the brokers" in refused.stderr


def test_topics_that_keep_a_lower_min_insync_replicas_are_reported(monkeypatch):
    own = [ConfigEntry("min.insync.replicas", "1", OF_TOPIC)]
    settings = {"zookeeper.connect": ConfigEntry("zookeeper.connect", "zk1:2181", 4)}
    brokers = {1: ExistingBroker("old1:9092", settings)}
    weak = ExistingCluster(found([]).known, {"orders": own, "clicks": own, "bills": []}, brokers)
    monkeypatch.setattr(existing_cluster, "inspect_existing_cluster", lambda _: weak)
    result = CliRunner().invoke(main, ["adopt", "old1:9092"])
    assert "clicks, orders: the topic-level min.insync.replicas=1 is kept" in result.stderr


@pytest.mark.parametrize(
    ("level", "why"), [(30, ""), (33, "the old controllers would not .*: restart 2")]
)
def test_old_controllers_are_checked_for_accepting_new_voters(monkeypatch, level, why):
    def refuses(_, only_tries):
        assert only_tries
        raise ProtocolError("restart 2")

    monkeypatch.setattr(existing_cluster, "_fetch_max_metadata_version", lambda _: level)
    monkeypatch.setattr(existing_cluster, "upgrade_kraft_version", refuses)
    assert re.fullmatch(why, existing_cluster._explain_new_voter_rejection(bytes))


def test_voter_check_without_the_alter_acl_names_the_missing_acl(monkeypatch):
    def refuses(*_, **__):
        raise ProtocolError("Kafka answers with error 31", 31)

    monkeypatch.setattr(existing_cluster, "_fetch_max_metadata_version", lambda _: 33)
    monkeypatch.setattr(existing_cluster, "upgrade_kraft_version", refuses)
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        with (
            pytest.raises(BrokerQueryError, match="and Alter the cluster"),
            existing_cluster._connect_to_broker(address) as a,
        ):
            existing_cluster._explain_new_voter_rejection(a)


def test_topics_whose_configs_cannot_be_read_are_reported():
    answer = min_isr_answer({"orders": ("2", OF_TOPIC), "salaries": (None, 29)})
    settings = dict(
        existing_cluster._fetch_topic_settings(lambda _: answer, ["orders", "salaries"])
    )
    assert settings.keys() == {"orders"}
    names = ("orders", "salaries", "__consumer_offsets")
    known = ClusterMetadata({}, 1, [PartitionState(topic, 0, 1, [1], [1]) for topic in names])
    assert ExistingCluster(known, settings, {}).unreadable_topics_message.startswith(
        "salaries: these topics"
    )


def test_cluster_authorization_failure_names_the_acl_to_grant():
    denied = struct.pack(">ih", 1, 31)
    with (
        answering(denied) as address,
        pytest.raises(BrokerQueryError, match="allow User:ANONYMOUS"),
    ):
        inspect_existing_cluster(address)
