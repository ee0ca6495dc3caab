"""Connects to hosts as `ssh` does: OpenSSH says itself what its configuration means, and goes
through jump hosts. pyinfra alone reads a part of that configuration, in a way of its own."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
from base64 import b64decode
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.hazmat.primitives.serialization import ssh as formats
from gevent.lock import BoundedSemaphore
from paramiko import PKey, SSHException
from paramiko.agent import Agent, AgentKey, AgentSSH
from pyinfra import logger
from pyinfra.api.exceptions import PyinfraError
from pyinfra.connectors import ssh
from pyinfra.connectors.ssh_util import load_key_with_certificate
from pyinfra.connectors.sshuserclient import client as ssh_client

from strongbox.running.ssh_config import USUAL, Answer, Unread, configuration

# An SSH server turns some away while ten log in (MaxStartups), so only so many knock at a jump host
# at once. Whoever still waits after these seconds has logged in there, and waits for the host.
_KNOCKING, _KNOCKS_S = BoundedSemaphore(8), 5
_TIMEOUT_S = 20
_UNDERWAY: set[int] = set()  # process groups that have not reached their host
_POLICY = ssh_client.get_missing_host_key_policy
_UNKNOWN = re.compile(r"No \S+ host key is known for (\S+) and you have requested strict checking")


def install() -> None:
    """Has pyinfra connect this way."""
    ssh.SSHClient = Client  # type: ignore[misc]
    ssh_client.get_missing_host_key_policy = _policy
    # pyinfra changes it while a host connects that has an agent of its own.
    Client.usual_agent = os.environ.get("SSH_AUTH_SOCK", "")


def stop() -> None:
    """Ends what is on its way to hosts, as Ctrl-C does not reach it."""
    for group in tuple(_UNDERWAY):
        _end(group)


def _policy(checking: str | None) -> Any:
    """Nobody is asked about a jump host, of which the inventory says nothing."""
    found = _POLICY(checking or "yes")  # type: ignore[no-untyped-call]
    return _Strict() if isinstance(found, ssh_client.StrictPolicy) else found


class _Strict(ssh_client.StrictPolicy):
    """Names the files that were read, as SSH's configuration may have chosen others."""

    def missing_host_key(self, client: Any, hostname: str, key: Any) -> None:
        files = ", ".join(getattr(client.get_host_keys(), "files", ())) or "no file"
        raise SSHException(f"No host key for {hostname} found in known_hosts (looked in {files})")


class Client(ssh_client.SSHClient):
    """pyinfra's. What the inventory says of a host beats OpenSSH's configuration."""

    usual_agent = ""
    _known_hosts_file: str | None = None

    def connect(self, hostname: str, **told: Any) -> None:  # type: ignore[override]
        self._known_hosts_file = told.get("_pyinfra_ssh_known_hosts_file")
        super().connect(hostname, **told)  # type: ignore[no-untyped-call]

    def parse_config(
        self,
        hostname: str,
        initial_cfg: dict[str, Any] | None = None,
        ssh_config_file: str | None = None,
        strict_host_key_checking: str | None = None,
    ) -> tuple[Any, ...]:
        """What pyinfra connects with. It puts all of `initial_cfg` over that, so what must not
        count is taken out there."""
        told = {} if initial_cfg is None else initial_cfg
        checking = strict_host_key_checking or "yes"
        timeout = told.get("timeout") or _TIMEOUT_S
        with TemporaryDirectory(prefix="strongbox-ssh-") as folder:
            file = configuration(folder, ssh_config_file, checking, self._known_hosts_file)
            try:
                said = Answer(file, hostname, told.get("username"), told.get("port"))
            except Unread as reason:
                logger.debug("pyinfra reads the SSH configuration itself, as %s", reason)
                try:
                    return super().parse_config(  # type: ignore[no-any-return,no-untyped-call]
                        hostname, told, ssh_config_file, strict_host_key_checking
                    )
                except RecursionError:
                    raise SSHException(
                        f"the SSH route to {hostname} could not be determined, as {reason}: make "
                        f"`ssh -G {hostname}` work on this machine, and check the SSH "
                        "configuration for a ProxyJump loop"
                    ) from None
            name, port = said["hostname"], int(said["port"])
            config: dict[str, Any] = {"username": said["user"], "port": port}
            if command := said.command():
                config["sock"] = _through(command, timeout, self.usual_agent)
        if alias := said["hostkeyalias"]:
            # Known by that alone, without a port. paramiko would connect to what it looks up.
            if "sock" not in config:
                config["sock"] = socket.create_connection((name, port), timeout)
            name, config["port"] = alias, 22
            told.pop("port", None)
        (agent,) = said.paths("identityagent") or ["SSH_AUTH_SOCK"]
        agent = self.usual_agent or "none" if agent == "SSH_AUTH_SOCK" else agent
        files, certificates = said.paths("identityfile"), said.paths("certificatefile")
        if agent == "none":
            told["allow_agent"] = False
        elif told.get("allow_agent"):
            self._agent = _Agent(agent, files, certificates, said["identitiesonly"] == "yes")
        if "pkey" not in told:
            config |= _keys(files, certificates)
        known = said.paths("userknownhostsfile") + said.paths("globalknownhostsfile")
        return (
            name,
            config,
            said["forwardagent"] == "yes",
            _policy(checking),
            tuple(item for item in known if item != "none"),
            int(said["serveraliveinterval"]),
            None if agent == "none" else agent,
        )

    def _key_from_filepath(self, *told: Any) -> PKey:
        try:
            return super()._key_from_filepath(*told)  # type: ignore[misc,no-any-return]
        except ValueError as error:  # a DSA key, which paramiko takes for one of RSA
            raise SSHException(
                f"{told[0]}: {error}; this SSH private key cannot be used: use an Ed25519, ECDSA "
                "or RSA key"
            ) from None


class _Agent(Agent):
    """Hands out keys in ssh's order: first those that the configuration names. A server hears of
    few before it ends the connection."""

    def __init__(
        self, path: str, files: Collection[str], certificates: Collection[str], only: bool
    ) -> None:
        AgentSSH.__init__(self)
        names = [file.removesuffix(".pub") for file in files]
        public = [f"{name}{end}" for name in names for end in (".pub", "-cert.pub")]
        self._named, self._only = set(_public([*public, *certificates])), only
        agent = socket.socket(socket.AF_UNIX)
        try:
            agent.connect(path)
            self._connect(agent)  # type: ignore[attr-defined]
        except (OSError, SSHException):  # as good as none
            agent.close()

    def get_keys(self) -> tuple[AgentKey, ...]:
        keys = super().get_keys()
        named = [key for key in keys if key.blob in self._named]
        others = [key for key in keys if key.blob not in self._named]
        return tuple(named if self._only and named else named + others)


def _public(files: Collection[str]) -> Iterator[bytes]:
    for file in files:
        with suppress(OSError, ValueError, IndexError):
            yield b64decode(Path(file).read_text().split()[1])


def _keys(files: Collection[str], certificates: Collection[str]) -> dict[str, Any]:
    """Those that a configuration names, as paramiko takes them."""
    found: dict[str, Any] = {}
    usual = [str(Path.home() / ".ssh" / name) for name in USUAL]
    there = [file for file in files if Path(file).is_file() and not file.endswith(".pub")]
    for certificate in certificates:
        for file in there:
            with suppress(PyinfraError, SSHException, OSError, ValueError):
                key = load_key_with_certificate(
                    file, certificate_filename=certificate, allow_prompt=False
                )
                if _signed(certificate) == key.get_base64():
                    found.setdefault("pkey", key)
    # OpenSSH lists all the usual ones when none is named.
    named = [file for file in there if file not in usual] if {*usual[:3]} <= {*files} else there
    return found | ({"key_filename": named} if named else {})


def _signed(certificate: str) -> str:
    """The public key that it is about."""
    identity = formats.load_ssh_public_identity(Path(certificate).read_bytes())
    key = identity.public_key() if isinstance(identity, formats.SSHCertificate) else identity
    return key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).split()[1].decode()


class _Way(socket.socket):
    """A program's standard input and output."""

    setsockopt = None  # type: ignore[assignment]  # it has none of TCP's


def _through(command: str, timeout: float, agent: str) -> _Way:
    """
    Connected by a program, once the host has said its first word.

    :raises SSHException: with what the program says, when that does not come.
    """
    ours, theirs = socket.socketpair()
    os.set_blocking(theirs.fileno(), True)
    way, end = _Way(fileno=ours.detach()), theirs.fileno()
    with TemporaryFile() as errors:
        with _KNOCKING:
            with theirs:
                # In a session of its own it has no terminal on which it could ask.
                program = subprocess.Popen(
                    f"exec {command}",
                    shell=True,
                    stdin=end,
                    stdout=end,
                    stderr=errors,
                    env=os.environ | {"SSH_AUTH_SOCK": agent},
                    start_new_session=True,
                )
                _UNDERWAY.add(program.pid)
            begun = _speaks(way, min(timeout, _KNOCKS_S))
        if begun is None:
            begun = _speaks(way, timeout)
        _UNDERWAY.discard(program.pid)
        if begun:
            return way
        way.close()
        _end(program.pid)
        program.wait()
        size = os.fstat(errors.fileno()).st_size
        words = os.pread(errors.fileno(), size, 0).decode(errors="replace").splitlines()
    words = [line.strip(" .") for line in words if not line.startswith("no such identity: ")]
    silent = (
        f"no response within {timeout:g} s"
        if begun is None
        else "the proxy command exited without a message"
    )
    told = "; ".join(words[-4:]).replace(":; ", ": ") or silent
    told = _UNKNOWN.sub(r"No host key for \1 found in known_hosts", told)
    raise SSHException(f"through the jump host or proxy: {told}")


def _end(group: int) -> None:
    with suppress(OSError):  # none is left
        os.killpg(group, signal.SIGKILL)


def _speaks(way: _Way, timeout: float) -> bool | None:
    """Whether anything comes; None when it was only waited for."""
    way.settimeout(timeout)
    try:
        return bool(way.recv(1, socket.MSG_PEEK))
    except TimeoutError:
        return None
    except OSError:
        return False
