"""The host functions that query brokers, against listeners that answer as Kafka does."""

import datetime
import io
import shlex
import struct
import sys
import time
from contextlib import redirect_stdout
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.host.probe_helpers import CallError
from strongbox.pki import certificate_profiles
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.keystores import (
    StoreType,
    build_store_paths,
    encode_pem_keystore,
)
from strongbox.protocol import kafka_api, polling
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import ClusterMetadata, PartitionState
from strongbox.roles.kafka.host import partition_state
from strongbox.roles.kafka.host.broker_readiness import is_broker_ready
from strongbox.roles.kafka.host.partition_state import ReportedCluster
from strongbox.roles.kafka.layout import ListenerStores
from strongbox.roles.kafka.shell_commands import (
    build_broker_access,
    make_in_sync_call,
    make_partition_state_call,
)
from strongbox.services.broker_controller_common import QuorumAccess
from tests.support.execution.speed import nobody
from tests.support.execution.thorough import examples
from tests.support.hosts.call_replies import call_locally
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster
from tests.support.protocol.kafka_api import (
    ACTIVE,
    cluster_answer,
    log_dirs_answer,
    min_isr_answer,
)
from tests.support.roles.kafka.partition_state import (
    AUTHORITIES,
    BOTH,
    CLUSTER_OF_TWO,
    DESCRIBE_CONFIGS,
    DESCRIBE_LOG_DIRS,
    METADATA,
    QUORUM,
    broker,
    first_broker,
)
from tests.support.roles.kafka.partition_state import stores as stores


def at_once(command):
    """Run the host code in this process, and without its pauses."""
    words = shlex.split(command)
    text, *arguments = words[words.index("-c") + 1 :]
    output, code = io.StringIO(), None
    with pytest.MonkeyPatch.context() as patch, redirect_stdout(output):
        patch.setattr(sys, "argv", ["-c", *arguments])
        patch.setattr(time, "sleep", lambda _: None)
        try:
            exec(text, {"__name__": "__main__"})
        except SystemExit as end:
            code = end.code
    return SimpleNamespace(
        returncode=int(bool(code)),
        stdout=output.getvalue(),
        stderr=code if isinstance(code, str) else "",
    )


def ask(stores, ports, until="", controllers=None):
    access = build_broker_access(first_broker(stores, ports, controllers))
    if until == "in":
        return partition_state.has_joined_all_isrs(access)
    if until == "out":
        return partition_state.wait_until_out_of_isrs(access, 0)
    return partition_state.read_partition_state(access)


def problem_of(stores, *ports):
    with pytest.raises(CallError) as raised:
        ask(stores, ports)
    return str(raised.value)


@pytest.mark.parametrize("stores", StoreType, indirect=True)
def test_partition_state_and_controller_are_read_from_a_broker(stores):
    answers = {
        METADATA: cluster_answer(CLUSTER_OF_TWO),
        DESCRIBE_CONFIGS: min_isr_answer({"orders": ("2", 1)}),
    }
    with broker(stores, answers) as port:
        found = call_locally(make_partition_state_call(first_broker(stores, [port])))
    partitions = [(0, 2, [1, 2], [2, 1]), (1, None, [2, 1], [2])]
    assert found == ReportedCluster(2, [("orders", 2, 2, partitions)], {1: "", 2: ""})


@pytest.mark.parametrize(
    ("answer", "expected"),
    [(("2", 4), [None, 2]), (("1", 1), [1, 1]), ((None, 3), None)],
    ids=["the brokers'", "its own", "deleted meanwhile"],
)
def test_topic_and_effective_min_isr_are_reported(stores, answer, expected):
    answers = {
        METADATA: cluster_answer(CLUSTER_OF_TWO),
        DESCRIBE_CONFIGS: min_isr_answer({"orders": answer}),
    }
    with broker(stores, answers) as port:
        found = [[item.own_min_isr, item.min_isr] for item in ask(stores, [port]).topics]
    assert found == ([expected] if expected else [])


NOBODY = {METADATA: cluster_answer(ClusterMetadata({}, -1, []))}
EMPTY = cluster_answer(ClusterMetadata({1: "kafka1:9093"}, -1, []))
# After its own start or the controller's, a broker learns of brokers before partitions.
UNTOLD = {METADATA: EMPTY, DESCRIBE_LOG_DIRS: log_dirs_answer("orders", old=True)}


@pytest.mark.parametrize("early", [NOBODY, UNTOLD], ids=["no broker", "no partition"])
def test_next_broker_is_queried_if_one_is_down_or_has_no_metadata(stores, early):
    """One is down, and one has not received the cluster's metadata yet."""
    new = {METADATA: EMPTY, DESCRIBE_LOG_DIRS: log_dirs_answer(old=True)}
    with nobody() as (_, down):
        with broker(stores, early) as first, broker(stores, new) as second:
            assert ask(stores, [down, first, second]) == ReportedCluster(None, [], {1: ""})
        with broker(stores, early) as first:
            problem = problem_of(stores, down, first)
    assert f"localhost:{down}: Connection refused" in problem
    assert f"localhost:{first}: the broker has not received the cluster's metadata yet" in problem


@pytest.mark.parametrize(
    ("name", "why"),
    [("localhost", "certificate verify failed"), ("kafka2", "certificate is not valid for")],
    ids=["another authority", "another name"],
)
def test_broker_with_an_untrusted_or_mismatched_certificate_is_rejected(
    stores, tmp_path, name, why
):
    now = datetime.datetime.now(datetime.UTC)
    own = Path(stores.internal.keystore).parent
    authorities, keyring = AUTHORITIES[str(own)] if name == "kafka2" else make_cluster(now)
    issuer = authorities.get_host_cert_issuer(CaName.CLUSTER, now)
    other = keyring.issue_certificate(
        certificate_profiles.broker_internal(CLUSTER, name), issuer, YEAR, now
    )
    (tmp_path / "server.pem").write_bytes(encode_pem_keystore(other))
    (tmp_path / "trusted.pem").write_bytes((own / "trusted.pem").read_bytes())
    there = build_store_paths(str(tmp_path / "internal"), StoreType.PEM)
    with broker(ListenerStores(there, there), {METADATA: cluster_answer(CLUSTER_OF_TWO)}) as port:
        assert why in problem_of(stores, port)


def test_missing_keystore_is_reported(stores, tmp_path):
    absent = build_store_paths(str(tmp_path / "internal"), StoreType.PEM)
    assert f"No such file or directory: '{absent.keystore}'" in problem_of(
        ListenerStores(absent, absent), 1
    )


@pytest.mark.parametrize(
    ("isr", "until", "succeeds"),
    [
        ([1, 2], "in", True),
        ([2], "in", False),
        ([1, 2], "out", False),
        ([2], "out", True),
        ([], "out", False),
    ],
)
def test_isr_condition_is_met_only_when_the_broker_is_in_or_out_as_required(
    stores, isr, until, succeeds
):
    known = replace(CLUSTER_OF_TWO, partitions=[PartitionState("orders", 0, 2, [1, 2], isr)])
    with broker(stores, {METADATA: cluster_answer(known)}) as port:
        report = ask(stores, [port], until)
    assert report is succeeds


@pytest.mark.parametrize("until", ["in", "out"])
@pytest.mark.parametrize("early", [NOBODY, UNTOLD], ids=["no broker", "no partition"])
def test_isr_condition_is_not_met_while_no_broker_has_metadata(stores, until, early):
    with broker(stores, early) as port:
        report = ask(stores, [port], until)
    assert report is False


def test_in_sync_state_must_be_confirmed_by_the_broker_itself(stores):
    """Other brokers may not have noticed yet that it was down."""
    known = ClusterMetadata(BOTH, 2, [PartitionState("orders", 0, 2, [1, 2], [1, 2])])
    with broker(stores, NOBODY) as own, broker(stores, {METADATA: cluster_answer(known)}) as other:
        report = ask(stores, [own, other], "in")
    assert report is False


def following(*brokers):
    """Return the active controller's reply when these nodes are caught up and others lag."""
    before, after = ACTIVE.rsplit(b"\1\0\0\3", 1)  # no observers, the end, two nodes
    moment = 0x1A29265DD4D  # the time of the response
    observers = b"".join(
        struct.pack(">i16xqqq", node, 0, moment, moment if node in brokers else 1) + b"\0"
        for node in (1, 2)
    )
    return before + b"\3" + observers + b"\0\0\3" + after


@pytest.mark.parametrize("until", ["", "out"])
def test_broker_with_stale_metadata_is_ignored(stores, until):
    """Its stale metadata does not list broker 1 for the partition yet."""
    answers = [{}, {}]
    with broker(stores, answers[0]) as stale, broker(stores, answers[1]) as fresh:
        both = {1: f"localhost:{stale}", 2: f"localhost:{fresh}"}
        for answer, isr in zip(answers, ([2], [1, 2]), strict=True):
            known = ClusterMetadata(both, 2, [PartitionState("orders", 0, 2, [1, 2], isr)])
            answer |= {
                METADATA: cluster_answer(known),
                DESCRIBE_CONFIGS: min_isr_answer({"orders": ("2", 1)}),
                QUORUM: following(2),
            }
        controllers = QuorumAccess([f"localhost:{fresh}"], stores.internal, 1)
        report = ask(stores, [stale, fresh], until, controllers)
    if until:
        assert report is False
    else:
        assert report.topics[0].partitions[0].isr == [1, 2]


def test_query_fails_if_no_broker_has_current_metadata(monkeypatch):
    monkeypatch.setattr(partition_state, "_PAUSE_S", 0)
    replies = {
        partition_state.fetch_cluster_metadata: CLUSTER_OF_TWO,
        partition_state.fetch_quorum: kafka_api.parse_quorum(following()),
    }
    monkeypatch.setattr(partition_state, "query_any_server", lambda _, of: replies[of])
    with pytest.raises(OSError, match="no reachable broker has caught up"):
        partition_state.select_caught_up_brokers(
            ServerConnection(tuple(BOTH.values())), ("controller:9096",)
        )


def test_combined_broker_and_controller_counts_as_caught_up(monkeypatch):
    """It is a voter, so it is not listed among the observers."""
    both = replace(CLUSTER_OF_TWO, brokers={1001: "old:9092"})
    replies = {
        partition_state.fetch_cluster_metadata: both,
        partition_state.fetch_quorum: kafka_api.parse_quorum(ACTIVE),
    }
    monkeypatch.setattr(partition_state, "query_any_server", lambda _, of: replies[of])
    asked = ServerConnection(("new:9092", "old:9092"))
    assert partition_state.select_caught_up_brokers(asked, ("old:9093",)).servers == ("old:9092",)


def test_the_wait_ends_when_the_broker_has_left_the_isr(stores, monkeypatch):
    def with_isr(*isr):
        partitions = [PartitionState("orders", 0, 2, [1, 2], [*isr])]
        return cluster_answer(replace(CLUSTER_OF_TWO, partitions=partitions))

    answers = {METADATA: with_isr(1, 2)}
    clock = SimpleNamespace(monotonic=lambda: 0, sleep=lambda _: answers.update(left))
    left = {METADATA: with_isr(2)}
    monkeypatch.setattr(polling, "time", clock)
    with broker(stores, answers) as port:
        access = build_broker_access(first_broker(stores, [port]))
        assert partition_state.wait_until_out_of_isrs(access, 1)
    assert answers == left


@pytest.mark.parametrize("stores", StoreType, indirect=True)
def test_a_broker_is_ready_when_both_listeners_serve_and_it_is_in_sync(stores):
    in_sync = replace(CLUSTER_OF_TWO, partitions=CLUSTER_OF_TWO.partitions[:1])
    answers = {METADATA: cluster_answer(in_sync)}
    with broker(stores, answers) as internal:
        with broker(stores, {}) as client:
            node = first_broker(stores, [internal], kafka_client_port=client)
            assert call_locally(make_in_sync_call(node))
            (listener, _), access = make_in_sync_call(node).arguments
            assert not is_broker_ready([replace(listener, name="127.0.0.1")], access)
            answers[METADATA] = cluster_answer(CLUSTER_OF_TWO)
            assert not call_locally(make_in_sync_call(node))
        answers[METADATA] = cluster_answer(in_sync)
        assert not call_locally(make_in_sync_call(node))


IDS = st.integers(1, 4)
PARTITIONS = st.lists(
    st.builds(PartitionState, st.sampled_from("ab"), st.integers(0, 3), IDS,
              st.lists(IDS, unique=True), st.lists(IDS, unique=True))
)  # fmt: skip


@given(PARTITIONS, IDS)
@examples(40)
def test_broker_is_in_sync_only_if_it_is_in_the_isr_of_all_its_partitions(partitions, broker):
    known = ClusterMetadata(BOTH, 1, partitions)
    behind = [item for item in partitions if broker in item.replicas and broker not in item.isr]
    assert partition_state.is_broker_in_sync(known, broker) == (broker in (1, 2) and not behind)
