"""strongbox's subclass of pyinfra's SSH connector, which has all patches of pyinfra's SSH code."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from typing import Any

from paramiko import SSHException
from pyinfra.api.command import StringCommand
from pyinfra.connectors import ssh
from pyinfra.connectors.sshuserclient import client as pyinfra_client
from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.engine import ssh_channel
from strongbox.engine.call_format import BaseCallCommand
from strongbox.engine.pyinfra_patches import allow_ssh_login_in_fips_mode, patch, require
from strongbox.engine.run_state import get_connection_state


class StrongboxConnector(ssh.SSHConnector):
    """Sends commands and uploads through `ssh_channel`.

    pyinfra's connector takes a login message for a command's output, sends stdin in clear through
    sudo, and puts a sudo password on the command line.
    """

    @staticmethod
    def install_client() -> None:
        """Make all connections of this process as ``ssh`` does. Single roles do not call this."""
        # Only now, as its classes must derive from the socket that gevent has patched.
        from strongbox.engine.ssh import client, known_hosts

        # pyinfra's reads only part of OpenSSH's configuration.
        patch(ssh, "SSHClient", client.OpenSshClient)
        # For the jump hosts that it reaches without OpenSSH, it offers SHA-1, MD5 and CBC, and
        # chooses a policy of its own.
        patch(pyinfra_client, "SSHClient", client.LimitedClient)
        patch(pyinfra_client, "get_missing_host_key_policy", lambda _: client.StrictHostKeyPolicy())
        # By default, it trusts the first key that it sees.
        patch(ssh.connector_data_meta["ssh_strict_host_key_checking"], "default", "yes")
        # It trusts keys marked @revoked.
        patch(pyinfra_client, "get_host_keys", known_hosts.load_known_hosts)
        allow_ssh_login_in_fips_mode()
        client.remember_usual_agent()

    def name_host_if_disconnected(self) -> None:
        """Turn the open connection's EOFError into SSHException.

        pyinfra names the host for the latter, but treats the former as an internal error.
        """
        transport = require(self.client, "get_transport")()
        patch(transport, "open_channel", partial(_open_channel, require(transport, "open_channel")))

    def run_shell_command(
        self,
        command: StringCommand,
        print_output: bool = False,
        print_input: bool = False,
        **options: Any,
    ) -> tuple[bool, CommandOutput]:
        # Calls are always strongbox's, and never need the options that rule out a frame.
        if not isinstance(command, BaseCallCommand):
            run_unframed = super().run_shell_command
            if not get_connection_state(self.host).is_channel_used():
                return run_unframed(command, print_output, print_input, **options)
            if ssh_channel.list_unframed_options(options):
                if reason := ssh_channel.explain_unframed_refusal(self.host, options):
                    return False, CommandOutput([OutputLine("stderr", reason)])
                return run_unframed(StringCommand(command), print_output, print_input, **options)
        return ssh_channel.run_command(self.host, command, print_output, print_input, options)

    def _put_file(self, filename_or_io: Any, remote_location: str) -> None:
        if get_connection_state(self.host).is_channel_used():
            ssh_channel.upload_file(self.host, filename_or_io, remote_location)
        else:
            super()._put_file(filename_or_io, remote_location)  # type: ignore[no-untyped-call]


def _open_channel(open_channel: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    try:
        return open_channel(*arguments, **options)
    except EOFError:
        raise SSHException("the SSH connection was closed by the host or the network") from None


def use_ssh_channel(host: Any) -> None:
    """Make an SSH host's connector a `StrongboxConnector`. Other hosts stay as they are.

    It changes its class, as in another project pyinfra has connected before strongbox is called.
    """
    connector = getattr(host, "connector", None)
    if isinstance(connector, ssh.SSHConnector) and not isinstance(connector, StrongboxConnector):
        for overridden in ("run_shell_command", "_put_file"):
            require(ssh.SSHConnector, overridden)
        connector.__class__ = _derive_connector(type(connector))


@cache
def _derive_connector(base: type) -> type[StrongboxConnector]:
    """Return `StrongboxConnector`, combined with a project's own subclass if it has one."""
    if base is ssh.SSHConnector:
        return StrongboxConnector
    return type(base.__name__, (StrongboxConnector, base), {})
