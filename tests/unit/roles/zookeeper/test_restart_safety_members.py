import socket
import ssl
import threading
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.pki.keystores import StoreType
from strongbox.roles.zookeeper import unsafe_changes
from strongbox.roles.zookeeper.host import server_probe
from strongbox.roles.zookeeper.host.server_probe import EnsemblePeer, ObservedZookeeper
from strongbox.roles.zookeeper.restart_safety import DOWN, ServerMode, ServerState
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from tests.support.execution.speed import HANGS_S
from tests.support.roles.kafka import partition_state

stores = partition_state.stores
PEERS = {number: EnsemblePeer(f"zk{number}.test", 2888, 3888) for number in (1, 2, 3)}
LEADER = ServerState(ServerMode.LEADER, synced=True, synced_followers=2, quorum_size=3)
FOLLOWER = ServerState(ServerMode.FOLLOWER, synced=True)
SILENT = ServerState(ServerMode.SILENT)
# Every server runs with a configuration that differs from the declared one.
STATES = {"zk1": FOLLOWER, "zk2": LEADER, "zk3": FOLLOWER}
ALL_DOWN = dict.fromkeys(STATES, DOWN)


def declared(number, **settings):
    data = {"zookeeper_id": number, "zookeeper_archive": "kafka.tgz", **settings}
    return ZookeeperSettings.load(data)


def member(number, **settings):
    """Return a server's declared settings, and its observed ID and default ports."""
    seen = ObservedZookeeper(
        running=True, enabled=True, started_with={}, stores="", has_data=True,
        id=number, client_port=2182, peers=PEERS,
    )  # fmt: skip
    return declared(number, **settings), seen


def new(number):
    """Return a server without configuration or data."""
    return declared(number), ObservedZookeeper(
        running=False, enabled=False, started_with={}, stores=""
    )


def stopped(of):
    return {name: (settings, replace(seen, running=False)) for name, (settings, seen) in of.items()}


def ensemble(**settings):
    return {f"zk{number}": member(number, **settings) for number in (1, 2, 3)}


def problems(of, states):
    settings, seen = ({name: pair[at] for name, pair in of.items()} for at in (0, 1))
    return unsafe_changes.find_unsafe_ensemble_changes(seen, settings, states)


@pytest.fixture
def unit(monkeypatch):
    """The observed state of the service: it runs with the current stores."""
    state = {"running": True, "enabled": True}
    monkeypatch.setattr(server_probe, "read_common_service_state", lambda *_: state)
    return state


def test_probe_reads_id_ports_peers_and_data_state_from_the_files(tmp_path, monkeypatch, unit):
    (tmp_path / "zoo.cfg").write_text(
        "secureClientPort=2182\nserver.1=zk1.test:2888:3888\n"
        "server.12=[fd00::1]:2889:3889:observer;2181\n"
    )
    (tmp_path / "myid").write_text("3\n")
    (tmp_path / "version-2").mkdir()
    (tmp_path / "version-2/log.1").touch()
    monkeypatch.setattr(
        server_probe, "query_zookeeper_status", lambda *asked: f"Mode: follower, {' '.join(asked)}"
    )
    config, asked = str(tmp_path / "zoo.cfg"), ("zk3", "2182", "")
    seen = server_probe.probe_zookeeper("zookeeper", ["key", "trust"], config, str(tmp_path), asked)
    assert (seen.id, seen.client_port) == (3, 2182)
    assert seen.peers == {1: PEERS[1], 12: EnsemblePeer("[fd00::1]", 2889, 3889)}
    assert (seen.running, seen.has_data, seen.silent) == (True, True, False)
    assert seen.answer == "Mode: follower, zk3 2182  key trust"
    unit["running"] = False
    fresh = server_probe.probe_zookeeper("zookeeper", ["key", "trust"], "/none", "/none", asked)
    assert (fresh.id, fresh.client_port, fresh.peers) == (None, None, {})
    assert (fresh.has_data, fresh.silent, fresh.answer) == (False, False, "")


@contextmanager
def server(stores, heard):
    """A server that echoes each command on the yielded port, and closes."""
    using = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    folder = Path(stores.internal.keystore).parent
    using.load_cert_chain(folder / "server.pem")
    using.load_verify_locations(folder / "trusted.pem")
    using.verify_mode = ssl.CERT_REQUIRED

    def serve():
        with suppress(OSError):
            while True:
                raw, _ = waits.accept()
                with suppress(OSError), using.wrap_socket(raw, server_side=True) as peer:
                    heard.append(peer.recv(9))
                    peer.sendall(b"Mode: " + heard[-1] + b"secret CANARY\nzk_peer_state\tleading\n")

    with socket.create_server(("127.0.0.1", 0)) as waits:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield waits.getsockname()[1]
        waits.shutdown(socket.SHUT_RDWR)
        thread.join(HANGS_S)


@pytest.mark.parametrize("stores", [StoreType.PEM, StoreType.PKCS12], indirect=True)
def test_status_query_verifies_the_server_host_name(stores):
    store, heard = stores.internal, []
    files = store.password, store.keystore, store.truststore
    with server(stores, heard) as port:
        both = "Mode: srvr\nzk_peer_state\tleading\nMode: mntr\nzk_peer_state\tleading"
        assert server_probe.query_zookeeper_status("localhost", port, *files) == both
        assert server_probe.query_zookeeper_status("127.0.0.1", port, *files) == ""
    assert heard == [b"srvr\n", b"mntr\n"]
    assert server_probe.query_zookeeper_status("localhost", port, *files) == ""


def test_unchanged_ensemble_has_no_problems_running_or_stopped():
    assert problems(ensemble(), STATES) == []
    assert problems(stopped(ensemble()), ALL_DOWN) == []


def test_port_change_is_refused_while_any_server_runs():
    for key in ("zookeeper_client_port", "zookeeper_quorum_port", "zookeeper_election_port"):
        changed = ensemble(**{key: 7000})
        found = problems(changed, STATES)
        assert len(found) == 1
        assert found[0].startswith(f"zk1, zk2, zk3: {key} is 7000, but zoo.cfg has ")
        assert "stop the brokers (sudo systemctl stop kafka) and then ZooKeeper on" in found[0]
        # Nothing answers on the new port, which must not count as stopped.
        assert problems(changed, dict.fromkeys(STATES, SILENT)) == found
        assert problems(stopped(changed), ALL_DOWN) == []
        one_runs = {**stopped(changed), "zk2": changed["zk2"]}
        assert problems(one_runs, {**ALL_DOWN, "zk2": SILENT}) == found


def test_port_mismatch_is_ignored_once_a_server_runs_as_declared():
    """A file that was edited by hand, or left by an abandoned run, is corrected."""
    altered = replace(member(9)[1], client_port=7000)
    files = {**ensemble(), "zk1": (declared(1), altered)}
    states = {**STATES, "zk1": replace(SILENT, as_declared=True)}
    assert problems(files, states) == []
    assert problems(files, {**STATES, "zk2": replace(LEADER, as_declared=True)}) == []
    assert len(problems(files, STATES)) == 2


def test_server_id_change_is_refused_while_the_host_has_data():
    changed = {**ensemble(), "zk1": (declared(4), member(1)[1])}
    (found,) = problems(changed, STATES)
    assert found.startswith("zk1: zookeeper_id is 4, but the host has the data of server 1")
    assert "Set it back to 1." in found
    assert "remove version-2 from its data folder" in found
    down = {**changed, "zk1": stopped(changed)["zk1"]}
    assert problems(down, {**STATES, "zk1": DOWN}) == [found]
    assert problems(stopped(changed), ALL_DOWN) == []


def test_changed_id_may_be_reverted_while_the_leader_runs_as_declared():
    """The others still run with the ids that are declared again."""
    changed = {**ensemble(), "zk1": (declared(1), member(4)[1])}
    others = {**STATES, "zk2": replace(LEADER, as_declared=True)}
    assert problems(changed, others) == []
    assert len(problems(changed, STATES)) == 1


def test_replacement_server_must_reuse_the_lost_servers_id():
    there = {"zk1": member(1), "zk2": member(2)}
    states = {"zk1": FOLLOWER, "zk2": LEADER, "zk4": DOWN}
    (found,) = problems({**there, "zk4": new(4)}, states)
    assert found.startswith(
        "zk4: zookeeper_id is 4, but the ensemble still has server 3 (zk3.test)"
    )
    assert "give the new host its zookeeper_id (3) and an empty data folder" in found
    assert problems({**there, "zk4": new(3)}, states) == []


def test_ensemble_may_shrink_only_while_stopped():
    (two, three) = problems({"zk1": member(1)}, {"zk1": SILENT})
    assert two.startswith("server 2 (zk2.test) is not in the inventory, but is a member of the")
    assert three.startswith("server 3 (zk3.test)")
    assert "systemctl disable --now zookeeper" in two
    assert problems(stopped({"zk1": member(1)}), {"zk1": DOWN}) == []


def test_running_ensemble_may_grow():
    five = {**ensemble(), "zk4": new(4), "zk5": new(5)}
    assert problems(five, {**STATES, "zk4": DOWN, "zk5": DOWN}) == []
