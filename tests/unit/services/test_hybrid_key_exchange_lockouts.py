"""Hybrid key exchange: settings, probes, and the check that no peer is locked out."""

import socket
import struct
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import count

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.settings import SettingsError
from strongbox.protocol import tls_hello
from strongbox.roles.clients.standalone.check_key_exchange import requires_hybrid_key_exchange
from strongbox.services.host import hybrid_support_probe
from strongbox.services.host.hybrid_support_probe import ClientHybridSupport, ProcessKeyExchange
from strongbox.services.hybrid_key_exchange_lockouts import KeyExchangePeer, find_hybrid_lockouts
from strongbox.workflows.verify import evaluate, tls_port_checks
from strongbox.workflows.verify.host import peer_tls_port_scan
from strongbox.workflows.verify.model import HostInspection
from tests.support.execution.speed import HANGS_S
from tests.support.roles.clients.check_connection import check, made
from tests.support.roles.clients.check_connection import cluster as cluster
from tests.support.verification import outcomes as outcomes_support
from tests.support.verification import wire
from tests.support.verification.port_scan import scan_target
from tests.support.verification.wire import LISTENER, answer, outcomes

ALL, OLD_JAVA = ClientHybridSupport(True, True, True), ClientHybridSupport(False, True, True)
CLASSICAL, OFFERS = ProcessKeyExchange(True), ProcessKeyExchange(True, True)
SERVES = {"internal": "INTERNAL", "client": "CLIENT"}
X25519, MLKEM = 0x001D, 0x11EC


def broker(*hybrid, process=OFFERS, clients=ALL, **more):
    return KeyExchangePeer(
        "/java", SERVES, hybrid, ("internal", "controller"), process, clients, **more
    )


def worker(process=OFFERS, clients=ALL, **more):
    return KeyExchangePeer("/java", uses=("client",), process=process, clients=clients, **more)


def requiring(*names):
    return ProcessKeyExchange(True, True, names)


CONTROLLER = KeyExchangePeer(
    "/java", {"controller": "CTL"}, ["controller"], ["controller"], OFFERS, ALL
)
SERVING = broker("client", process=requiring("client"))


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        (broker("internal"), broker("internal", process=CLASSICAL), "would lock it out"),
        (broker("client"), worker(CLASSICAL, in_run=False), "would lock it out"),
        (CONTROLLER, broker(process=CLASSICAL), "with CTL = 'hybrid' would lock it out"),
        (broker("client"), broker("client", clients=OLD_JAVA), "/java (common_java) has no"),
        (
            SERVING,
            worker(ProcessKeyExchange(), ClientHybridSupport(None, True, True)),
            "does not run",
        ),
        (
            SERVING,
            KeyExchangePeer("/java", clients=ClientHybridSupport(False, False, True)),
            "python3 has no",
        ),
        (
            SERVING,
            worker(clients=ClientHybridSupport(True, True, False), installs=True),
            "openssl has no",
        ),
        (broker(process=requiring("internal")), broker(clients=OLD_JAVA), "still require it"),
        (
            broker(process=requiring("client")),
            worker(ProcessKeyExchange(), OLD_JAVA),
            "still require it",
        ),
        (
            broker("client"),
            worker(ProcessKeyExchange(), in_run=False),
            "stopped and outside --limit",
        ),
    ],
)
def test_requiring_hybrid_key_exchange_is_refused_if_a_peer_supports_only_classical(
    first, second, message
):
    (line,) = find_hybrid_lockouts({"a": first, "b": second})
    assert line.startswith("b: ") and message in line


@pytest.mark.parametrize(
    "peers",
    [
        [
            broker(
                "internal",
                process=ProcessKeyExchange(),
                clients=ClientHybridSupport(),
                installs=True,
            )
        ]
        * 2,
        [broker("client", process=CLASSICAL)] * 2,
        [broker("internal", process=requiring("internal")), broker("internal")],
        [broker("internal"), worker(CLASSICAL, OLD_JAVA)],
        [SERVING, worker(CLASSICAL)],
        [broker(process=requiring("client")), worker(CLASSICAL, OLD_JAVA)],
        [broker(clients=OLD_JAVA)] * 2,
        [SERVING, worker(ProcessKeyExchange(), in_run=False)],
        [SERVING, worker(CLASSICAL, in_run=False)],
    ],
    ids=[
        "new",
        "no peer uses it",
        "killed half way",
        "unaffected worker",
        "repair by Java",
        "repair by any",
        "last step back",
        "stopped later",
        "locked out before",
    ],
)
def test_change_that_locks_no_host_out_is_allowed(peers):
    assert find_hybrid_lockouts(dict(zip("ab", peers, strict=True))) == []


def test_hosts_without_hybrid_support_are_reported_in_one_line_that_suggests_debian_13():
    old = ClientHybridSupport(False, False, False)
    (line,) = find_hybrid_lockouts(
        {"a": broker("internal", clients=old), "b": replace(CONTROLLER, clients=old)}
    )
    assert line.startswith("a, b: ") and "use Debian 13" in line


def test_hybrid_lockout_is_reported_for_a_classical_host_outside_the_limit():
    peers = {
        "a": broker("internal", process=requiring("internal")),
        "b": broker("internal", process=CLASSICAL),
        "c": broker("internal", process=CLASSICAL, in_run=False),
    }
    (line,) = find_hybrid_lockouts(peers)
    assert line.startswith("c: ") and "would lock it out" in line
    assert find_hybrid_lockouts(peers | {"c": peers["b"]}) == []


def test_probe_reads_the_key_exchange_that_a_running_service_recorded(tmp_path):
    assert (
        hybrid_support_probe.probe_process_key_exchange("kafka", str(tmp_path))
        == ProcessKeyExchange()
    )
    (tmp_path / "strongbox-kafka").mkdir()
    assert hybrid_support_probe.probe_process_key_exchange("kafka", str(tmp_path)) == CLASSICAL
    for name in ("hybrid-offered", "hybrid-required-client", "stores"):
        (tmp_path / "strongbox-kafka" / name).touch()
    assert hybrid_support_probe.probe_process_key_exchange("kafka", str(tmp_path)) == requiring(
        "client"
    )


def test_hybrid_support_of_a_program_is_read_from_its_client_hello():
    for groups, expected in (((X25519,), False), ((X25519, MLKEM), True)):
        hello = tls_hello.build_client_hello(0x0303, (0x1302,), "localhost", groups)
        send = "import socket, sys; s = socket.create_connection(sys.argv[1].split(':')); "
        send += f"s.sendall({hello!r}); s.recv(1)"
        assert (
            hybrid_support_probe.program_offers_hybrid_kex(sys.executable, "-S", "-c", send)
            is expected
        )
    assert hybrid_support_probe.program_offers_hybrid_kex("false") is None
    assert hybrid_support_probe.program_offers_hybrid_kex("/nonexistent/java") is None
    listed = subprocess.run(["openssl", "list", "-kem-algorithms"], capture_output=True, check=True)
    assert hybrid_support_probe.probe_clients_for_hybrid_kex("false").openssl is (
        b"X25519MLKEM768" in listed.stdout
    )


KRAFT = ("controllers", "brokers")
DECLARED = {"kafka_internal_key_exchange": "hybrid", "controller_key_exchange": "hybrid"}


def test_only_listeners_declared_as_hybrid_require_hybrid_key_exchange(tmp_path):
    added = {"SAFE": {"port": 9095, "key_exchange": "hybrid"}}
    hosts = outcomes_support.hosts(tmp_path, KRAFT, kafka_listeners=added, **DECLARED)

    def hybrid_lines(name):
        files = (item.content for item in hosts[name].managed if isinstance(item, ManagedFile))
        return [line.decode() for line in b"\n".join(files).splitlines() if b"HybridTls" in line]

    lines = {name: hybrid_lines(name) for name in ("brokers1", "controllers1")}
    line = "listener.name.{}.ssl.engine.factory.class=strongbox.HybridTls{}".format
    assert lines == {
        "brokers1": [line("internal", "$OfPeers"), line("safe", "")],
        "controllers1": [line("controller", "$OfPeers")],
    }
    ports = {it.port: it.protocols for it in hosts["brokers1"].listeners if it.hybrid}
    assert ports == {9093: ("TLSv1.3",), 9095: ("TLSv1.3",)}
    assert (
        hosts["brokers1"].broker.properties["listener.name.safe.ssl.enabled.protocols"] == "TLSv1.3"
    )


@pytest.mark.parametrize("setting", DECLARED)
def test_hybrid_only_cluster_listeners_are_refused_with_zookeeper(tmp_path, setting):
    with pytest.raises(SettingsError, match=f"{setting} = 'hybrid' is refused with ZooKeeper"):
        outcomes_support.hosts(tmp_path, ("zookeepers", *KRAFT), **{setting: "hybrid"})


@contextmanager
def port(*groups, tls12=False, drops=()):
    """A port that answers a ClientHello as Java does, with a HelloRetryRequest or an alert.

    It never completes the handshake.

    :param drops: the numbers of the connections to close unanswered, as at a connection limit.
    """

    def reply(hello):
        listed = tls_hello._find_hello_extension(hello, 1, 10)[2:]
        offered = struct.unpack(f">{len(listed) // 2}H", listed)
        shared = [group for group in offered if group in groups]
        if tls_hello._find_hello_extension(hello, 1, 43) and shared:
            extensions = struct.pack(">4H", 6, 51, 2, shared[0])
        elif tls12 and not tls_hello._find_hello_extension(hello, 1, 43):
            extensions = b"\0\0"
        else:
            return b"\x15\3\3\0\2\2\x0a"
        body = b"\3\3" + bytes(33) + b"\x13\2\0" + extensions
        return b"\x16\3\3" + struct.pack(">HHH", len(body) + 4, 0x0200, len(body)) + body

    def serve():
        with suppress(OSError):
            for number in count(1):
                with server.accept()[0] as client:
                    hello = tls_hello.read_tls_record(client)
                    client.sendall(b"" if number in drops else reply(hello))

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield scan_target(server.getsockname()[1])
        server.shutdown(socket.SHUT_RDWR)
        thread.join(HANGS_S)


@pytest.mark.parametrize(
    ("groups", "tls12", "kind"),
    [
        ((X25519,), False, "classical"),
        ((MLKEM, X25519), False, "offers hybrid"),
        ((MLKEM, 0x0100), False, "offers hybrid"),
        ((MLKEM,), True, "offers hybrid"),
        ((MLKEM,), False, "hybrid only"),
    ],
)
def test_a_hybrid_port_that_answers_a_classical_client_hello_is_a_finding(groups, tls12, kind):
    with port(*groups, tls12=tls12) as target:
        scan = answer() | {
            "group": peer_tls_port_scan.negotiate_preferred_group(target),
            "classical": peer_tls_port_scan.try_classical_key_exchange(target),
        }
    assert tls_port_checks.classify_scanned_key_exchange(*wire.scans(scan)) == kind
    assert outcomes(scan, scan) == {}
    expected = {} if kind == "hybrid only" else {"wire.hybrid": {CheckOutcome.FINDING}}
    assert outcomes(scan, scan, replace(LISTENER, hybrid=True)) == expected


@pytest.mark.parametrize("seen", [{"group": ""}, {"group": "X25519MLKEM768", "classical": None}])
def test_hybrid_check_is_unknown_without_a_handshake_result(seen):
    found = outcomes(answer() | seen, answer() | seen, replace(LISTENER, hybrid=True))
    assert found == {"wire.hybrid": {CheckOutcome.UNKNOWN}}


@pytest.mark.parametrize(("groups", "dropped"), [((MLKEM, X25519), 2), ((MLKEM,), 3)])
def test_dropped_connection_does_not_count_as_refusing_classical_key_exchange(groups, dropped):
    with port(*groups, tls12=dropped == 3, drops=[dropped]) as target:
        scan = answer() | {
            "group": peer_tls_port_scan.negotiate_preferred_group(target),
            "classical": peer_tls_port_scan.try_classical_key_exchange(target),
        }
    assert tls_port_checks.classify_scanned_key_exchange(*wire.scans(scan)) == "offers hybrid"
    found = outcomes(scan, scan, replace(LISTENER, hybrid=True))
    assert found == {"wire.hybrid": {CheckOutcome.UNKNOWN}}


def test_bundle_check_script_does_not_infer_hybrid_only_from_a_dropped_connection():
    with port(MLKEM, X25519, drops=[2]) as target:
        assert not requires_hybrid_key_exchange(f"localhost:{target.port}")


def test_report_names_the_cryptography_that_stays_classical():
    scan = answer() | {"group": "X25519MLKEM768", "classical": ""}
    hosts = wire.hosts(replace(LISTENER, hybrid=True))
    found = evaluate.evaluate_all_checks(
        hosts, {"zk1": HostInspection(wire=wire.scans(scan))}, wire.NOW
    )
    ((line,),) = [it.evidence for it in found if it.check.id == "wire.hybrid"]
    assert all(words in line for words in ("hybrid only", "SSH", "age", "signatures"))


@pytest.mark.skipif(
    hybrid_support_probe.python_offers_hybrid_kex(), reason="needs a Python that is refused"
)
def test_check_py_explains_a_handshake_failure_at_a_hybrid_only_port(cluster, tmp_path):
    with port(MLKEM) as target:
        bundle = made(cluster, tmp_path, target.port)
        code, output = check(bundle, str(bundle / "librdkafka.properties"))
    assert code == 1
    assert "it accepts only hybrid key exchange (X25519MLKEM768), which this Python's" in output
    assert "librdkafka needs OpenSSL 3.5" in output
