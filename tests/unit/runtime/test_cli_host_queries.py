"""Host queries outside a deploy."""

from tests.support.execution.preloaded import run_preloaded

# Runs in a subprocess, because pyinfra monkey-patches the standard library.
ASK = """
from types import SimpleNamespace
from strongbox.runtime.cli_host_queries import HostConnections, NoResponseError
from paramiko import SSHException

def lose(host):
    raise host.error

for error in (EOFError(), OSError("Bad file"), SSHException("not active")):
    host = SimpleNamespace(connected=True, error=error)
    state = SimpleNamespace(inventory=SimpleNamespace(get_host=lambda _: host))
    try:
        HostConnections(None, state).query("kafka1", lose)
    except NoResponseError as reason:
        print(reason)
"""


def test_lost_ssh_connection_to_one_host_does_not_stop_the_other_queries():
    output = run_preloaded(ASK)
    assert output.count("its SSH connection was lost") == 3
