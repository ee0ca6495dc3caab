"""Only a host that was not reached gets the advice to make it reachable."""

from tests.support.execution.preloaded import run_preloaded

# Runs in a subprocess, because pyinfra monkey-patches the standard library.
_QUERY = """
from types import SimpleNamespace
from strongbox.workflows.revoke import principals
from strongbox.runtime.cli_host_queries import HostConnections, NoResponseError
from strongbox.engine.host_identity import BY_REPEATING, HostIdentityError
from strongbox.services.broker_confirmation import describe_unconfirmed_brokers

def fail(host):
    raise error

inventory = SimpleNamespace(get_host=lambda _: SimpleNamespace(connected=True))
principals.list_kafka_servers = lambda _: {"a": SimpleNamespace(name="a")}
for error in (HostIdentityError({"a": "no proof"}, BY_REPEATING), EOFError()):
    try:
        HostConnections(None, SimpleNamespace(inventory=inventory)).query("a", fail)
    except NoResponseError as reason:
        print(describe_unconfirmed_brokers("the change", {"a": reason}, "--skip-hosts a"))
        print(principals._describe_unchecked_servers(None, {"a": reason}, ()))
"""


def test_failed_tpm_proof_keeps_its_own_advice():
    lines = run_preloaded(_QUERY).splitlines()
    assert ["no proof" in line for line in lines] == [True, True, False, False]
    assert ["make it reachable" in line for line in lines] == [False, False, True, True]
