"""Lost connections and the output of a run, for several test files."""

import os
import threading

import paramiko


class Lost(paramiko.ServerInterface):
    """An SSH server that drops the connection as soon as a channel is opened."""

    def check_auth_password(self, username, password):
        return paramiko.AUTH_SUCCESSFUL

    def check_channel_request(self, kind, chanid):
        self.transport.close()
        return paramiko.OPEN_SUCCEEDED

    def serve(self, server, key):
        self.transport = paramiko.Transport(server.accept()[0])
        self.transport.add_server_key(key)
        self.transport.start_server(threading.Event(), self)


def _read(terminal):
    try:
        return os.read(terminal, 4096)
    except OSError:  # the terminal's other end was closed
        return b""
