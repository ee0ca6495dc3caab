"""An SSH server on loopback that runs commands on this machine, with a scripted login and sudo."""

import os
import socket
import subprocess
from contextlib import suppress
from threading import Thread

import paramiko
from pyinfra.api import Config, Inventory, State

from strongbox.engine.run_session import tune_ssh_connection

KEY = paramiko.ECDSAKey.generate()
#: A fake sudo. If the file "password" exists, it asks for that password up to three times. It logs
#: each attempt and command, and records the command's stdin and stdout.
SUDO = r"""#!/bin/bash
while [[ $1 = -* ]]; do
  case $1 in -n) never=1 ;; -p) prompt=${2//%%/%}; shift ;; esac; shift
done
if [ -e password ]; then
  [ -z "$never" ] || { echo 'sudo: a password is required' >&2; exit 1; }
  for try in 1 2 3; do
    printf %s "$prompt" >&2
    IFS= read -r given || { echo abandoned >>attempts; exit 1; }
    echo "$given" >>attempts
    [ "$given" != "$(cat password)" ] || break
    echo 'Sorry, try again.' >&2
  done
fi
echo "$*" >>commands
set -o pipefail
"$@" < <(exec tee -a recording 2>&-) | tee -a recording
"""


def _start(function, *arguments):
    (thread := Thread(target=function, args=arguments, daemon=True)).start()
    return thread


def _copy(read, write, close):
    with suppress(OSError, EOFError, ValueError):
        while data := read(1 << 16):
            write(data)
    close()


def _copy_input(channel, stdin):
    """As sshd does, discard what arrives after the command has closed its stdin."""
    _copy(channel.recv, stdin.write, stdin.close)
    while channel.recv(1 << 16):
        pass


class SshHost(paramiko.ServerInterface):
    """An SSH server with a connected client.

    :ivar host: pyinfra's host for that connection.
    """

    def __init__(self, folder, login="", sudo=SUDO, **data):
        """:param login: shell commands that run before each command, as ~/.bashrc does."""
        self.folder, self.login = folder, login
        folder.mkdir()
        if sudo:
            (folder / "sudo").write_text(sudo)
            (folder / "sudo").chmod(0o755)
        self.host = State(Inventory(([(folder.name, data)], {})), Config()).inventory.get_host(
            folder.name
        )
        with socket.create_server(("127.0.0.1", 0)) as listener:
            ours, theirs = socket.create_connection(listener.getsockname()), listener.accept()[0]
        for end in (ours, theirs):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.server, self.client = paramiko.Transport(theirs), paramiko.Transport(ours)
        self.server.add_server_key(KEY)
        _start(self.server.start_server, None, self)
        self.client.connect(username="deploy", pkey=KEY)
        self.host.connector.client = client = paramiko.SSHClient()
        client._transport = self.client
        self.host.connected = True
        tune_ssh_connection(self.host)

    def read(self, name):
        file = self.folder / name
        return file.read_bytes() if file.exists() else b""

    def close(self):
        self.client.close()
        self.server.close()

    def check_auth_publickey(self, _username, _key):
        return paramiko.AUTH_SUCCESSFUL

    def check_channel_request(self, _kind, _number):
        return paramiko.OPEN_SUCCEEDED

    def check_channel_exec_request(self, channel, command):
        return bool(_start(self._execute, channel, command.decode()))

    def _execute(self, channel, command):
        with subprocess.Popen(
            ["/bin/bash", "--norc", "-c", f"{self.login}\n{command}"], bufsize=0, cwd=self.folder,
            env={"PATH": f"{self.folder}:{os.defpath}"}, stdin=-1, stdout=-1, stderr=-1,
        ) as shell:  # fmt: skip
            _start(_copy_input, channel, shell.stdin)
            errors = _start(_copy, shell.stderr.read, channel.sendall_stderr, shell.stderr.close)
            _copy(shell.stdout.read, channel.sendall, shell.stdout.close)
            errors.join()
            with suppress(OSError, EOFError):
                channel.send_exit_status(shell.wait() % 256)
                channel.shutdown_write()
