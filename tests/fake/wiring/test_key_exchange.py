"""A run checks all hosts before a listener becomes hybrid-only, and tests new TLS clients."""

from strongbox.engine.host.probe_dispatcher import END
from strongbox.services.host.hybrid_support_probe import ClientHybridSupport, ProcessKeyExchange
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer

DEPLOY = """
from pyinfra import host
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.wiring.prechecks import hybrid_key_exchange_precheck
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
here = get_host_context(get_run_state().cluster, host.name)
once_per_run("lockouts", lambda: hybrid_key_exchange_precheck.refuse_key_exchange_lockouts(here))
hybrid_key_exchange_precheck.try_new_tls_clients(here)
"""
ALL = ClientHybridSupport(True, True, True)


def run(inventory, pyinfra, tmp_path, *options, missing=(), exchange="hybrid", **clients):
    for name in (f"{kind}{number}" for kind in ("zk", "kafka") for number in (1, 2, 3)):
        inventory.data(name)["fake_responses"] = {
            "hybrid_support_probe.probe_process_key_exchange": answer(
                ProcessKeyExchange(running=True)
            ),
            "hybrid_support_probe.probe_clients_for_hybrid_kex": answer(clients.get(name, ALL)),
            "dpkg-query": [*missing, END],
        }
    inventory.everywhere(kafka_client_key_exchange=exchange)
    (tmp_path / "step.py").write_text(DEPLOY)
    return pyinfra(inventory, str(tmp_path / "step.py"), *options)


def test_hybrid_only_listener_warns_once_about_older_clients(inventory, pyinfra, tmp_path):
    output = ended(run(inventory, pyinfra, tmp_path, "--dry"), 0)
    assert output.count("applications without X25519MLKEM768 cannot connect") == 1


def test_host_without_hybrid_support_is_refused_even_outside_the_limit(
    inventory, pyinfra, tmp_path
):
    old = ClientHybridSupport(False, False, False)
    result = run(inventory, pyinfra, tmp_path, "--dry", "--limit", "@fake/kafka1", zk2=old)
    ended(result, 1, "zk2: python3 and openssl have no hybrid key exchange")


def test_default_key_exchange_requires_no_hybrid_support(inventory, pyinfra, tmp_path):
    result = run(inventory, pyinfra, tmp_path, "-y", exchange="any", kafka1=ClientHybridSupport())
    assert "hybrid" not in ended(result, 0)


def test_java_installed_by_the_run_is_then_tested_for_hybrid_key_exchange(
    inventory, pyinfra, tmp_path
):
    new = {
        "missing": ["missing openjdk-21-jre-headless|openjdk-17-jre-headless"],
        "kafka2": ClientHybridSupport(False, True, True),
    }
    ended(run(inventory, pyinfra, tmp_path, "--dry", **new), 0, "test /usr/bin/java, python3")
    ended(run(inventory, pyinfra, tmp_path, "-y", **new), 1, "kafka2: /usr/bin/java (common_java)")
