"""Which hosts get strongbox's connector, and which commands it leaves to pyinfra."""

from contextlib import closing

from pyinfra.api import Config, Inventory, State, StringCommand
from pyinfra.connectors.local import LocalConnector
from pyinfra.connectors.ssh import SSHConnector

from strongbox.engine.run_state import get_connection_state
from strongbox.engine.ssh.connector import StrongboxConnector, use_ssh_channel
from tests.support.hosts.ssh_host import SshHost


def test_only_the_given_ssh_host_changes_its_connector():
    inventory = State(Inventory((["ours", "theirs", "@local"], {})), Config()).inventory
    for name in ("ours", "ours", "@local"):
        use_ssh_channel(inventory.get_host(name))
    assert [type(it.connector) for it in inventory] == [
        StrongboxConnector, SSHConnector, LocalConnector,
    ]  # fmt: skip


def test_subclass_of_another_project_keeps_its_methods():
    class Theirs(SSHConnector):
        def run_shell_command(self, *_, **__):
            return "theirs"

    (host,) = State(Inventory((["a"], {})), Config()).inventory
    host.connector = Theirs(host.state, host)
    get_connection_state(host).is_channel_used = lambda: False
    use_ssh_channel(host)
    assert isinstance(host.connector, StrongboxConnector)
    assert host.connector.run_shell_command(StringCommand("true")) == "theirs"


def test_command_of_another_project_is_not_framed(tmp_path):
    with closing(SshHost(tmp_path / "host", login="echo welcome")) as server:
        run = server.host.connector.run_shell_command
        assert run(StringCommand("echo a"))[1].stdout_lines == ["a"]
        get_connection_state(server.host).is_channel_used = lambda: False
        assert run(StringCommand("echo a"))[1].stdout_lines == ["welcome", "a"]
