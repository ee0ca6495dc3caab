"""Waiting for a software TPM, for several test files."""

import socket
from pathlib import Path

from tests.support.execution.speed import HANGS_S, until

_GET_CAPABILITY = (1).to_bytes(4)


def wait_for_tpm(control: Path) -> None:
    """Wait until swtpm answers on its control socket, which it does once its state is saved."""

    def answers() -> bool:
        with socket.socket(socket.AF_UNIX) as connection:
            if connection.connect_ex(str(control)):
                return False
            connection.settimeout(HANGS_S)
            connection.sendall(_GET_CAPABILITY)
            return bool(connection.recv(8))

    until(answers, "a TPM", every_s=0.01)
