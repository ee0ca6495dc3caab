"""Makes pyinfra connect to hosts as ``ssh`` does.

OpenSSH itself evaluates the SSH configuration and connects through jump hosts. pyinfra alone
supports only part of that configuration, and interprets it differently.
"""

from __future__ import annotations

import os
import re
import signal
import socket
from base64 import b64decode
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial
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
from pyinfra.connectors.ssh_util import load_key_with_certificate
from pyinfra.connectors.sshuserclient import client as ssh_client

from strongbox.engine.ssh import algorithms
from strongbox.engine.ssh.config import (
    DEFAULT_IDENTITY_FILES,
    ResolvedSshConfig,
    SshConfigError,
    explain_failed_negotiation,
    list_hops,
    make_proxy_environment,
    write_ssh_config,
)
from strongbox.engine.ssh.host_key_options import HostKeyVerifier, has_host_key_options
from strongbox.engine.ssh.transport import LimitedTransport
from strongbox.operator_io.child_process import start_child
from strongbox.operator_io.limited_read import read_file

# sshd drops some connections while ten are authenticating (MaxStartups), so concurrent logins at a
# jump host are limited. A connection still pending after this many seconds has logged in there, and
# is waiting for the target host.
_LOGIN_SLOTS, _LOGIN_SLOT_S = BoundedSemaphore(8), 5
_TIMEOUT_S = 20
_PENDING_PROXIES: set[int] = set()  # process groups that have not reached their host
_POLICY = ssh_client.get_missing_host_key_policy
_UNKNOWN = re.compile(r"No \S+ host key is known for (\S+) and you have requested strict checking")


def remember_usual_agent() -> None:
    """Save ``SSH_AUTH_SOCK``, which pyinfra changes while it connects with a host's own agent."""
    OpenSshClient.usual_agent = os.environ.get("SSH_AUTH_SOCK", "")


def kill_pending_proxies() -> None:
    """Kill the proxy commands that are still connecting, since Ctrl-C does not reach their
    sessions.
    """
    for group in tuple(_PENDING_PROXIES):
        _kill_process_group(group)


def _get_host_key_policy(checking: str) -> Any:
    """Return the policy for unknown host keys."""
    policy = _POLICY(checking)  # type: ignore[no-untyped-call]
    return StrictHostKeyPolicy() if isinstance(policy, ssh_client.StrictPolicy) else policy


class StrictHostKeyPolicy(ssh_client.StrictPolicy):
    """Rejects an unknown host key, naming the ``known_hosts`` files that the SSH configuration
    selected.
    """

    def missing_host_key(self, client: Any, hostname: str, key: Any) -> None:
        files = ", ".join(getattr(client.get_host_keys(), "files", ())) or "no file"
        raise SSHException(f"No host key for {hostname} found in known_hosts (looked in {files})")


class LimitedClient(ssh_client.SSHClient):
    """pyinfra's SSH client, with only the weak algorithms that the SSH configuration names."""

    def connect(self, hostname: str, **options: Any) -> None:  # type: ignore[override]
        try:
            super().connect(hostname, **options)  # type: ignore[no-untyped-call]
        except (SSHException, EOFError, OSError) as error:
            transport: Any = self.get_transport()
            if isinstance(transport, LimitedTransport) and (
                explained := transport.explain_failure(error)
            ):
                raise explained from None
            raise

    def list_weak_algorithms(self) -> list[str]:
        """Return the report's lines for the weak algorithms of the host and its bastions."""
        lines = []
        hop: Any = self.get_transport()
        peer = "the host"
        while isinstance(hop, LimitedTransport):
            lines += algorithms.describe_weak_algorithms(
                peer or f"the bastion {hop.alias}", hop.enabled
            )
            # pyinfra reaches a host through a channel of its jump host's transport.
            hop, peer = getattr(hop.sock, "transport", None), ""
        return lines

    def parse_config(
        self,
        hostname: str,
        initial_cfg: dict[str, Any] | None = None,
        ssh_config_file: str | None = None,
        strict_host_key_checking: str | None = None,
    ) -> tuple[Any, ...]:
        """Return the connection parameters for `hostname`, as pyinfra resolves them."""
        parsed: tuple[Any, ...] = super().parse_config(  # type: ignore[no-untyped-call]
            hostname, initial_cfg, ssh_config_file, strict_host_key_checking
        )
        config = ssh_client.get_ssh_config(ssh_config_file)
        values = algorithms.read_algorithms(config.lookup(hostname) if config else {})
        configured = {option: ",".join(names) for option, names in values.items()}
        parsed[1]["transport_factory"] = partial(
            LimitedTransport, alias=hostname, configured=configured
        )
        return parsed


class OpenSshClient(LimitedClient):
    """pyinfra's SSH client, configured through ``ssh -G``. The inventory overrides the SSH
    configuration.
    """

    usual_agent = ""
    _known_hosts_file: str | None = None
    # The configuration file, host, user and port of a connection through a proxy.
    _route: tuple[str | None, str, str, int] | None = None

    def connect(self, hostname: str, **options: Any) -> None:  # type: ignore[override]
        # Taken from pyinfra, which would override the files that `parse_config` returns.
        self._known_hosts_file = options.pop("_pyinfra_ssh_known_hosts_file", None)
        super().connect(hostname, **options)

    def parse_config(
        self,
        hostname: str,
        initial_cfg: dict[str, Any] | None = None,
        ssh_config_file: str | None = None,
        strict_host_key_checking: str | None = None,
    ) -> tuple[Any, ...]:
        """Return the connection parameters for `hostname`, as OpenSSH resolves them.

        pyinfra then overrides the result with all of `initial_cfg`, so entries that must not apply
        are removed from `initial_cfg` in place.
        """
        overrides = {} if initial_cfg is None else initial_cfg
        checking = strict_host_key_checking or "yes"
        timeout = overrides.get("timeout") or _TIMEOUT_S
        policy = _get_host_key_policy(checking)
        own_file = self._known_hosts_file
        own_files: tuple[str, ...] = (str(Path(own_file).expanduser()),) if own_file else ()
        with TemporaryDirectory(prefix="strongbox-ssh-") as folder:
            file = write_ssh_config(folder, named=ssh_config_file, known=self._known_hosts_file)
            try:
                resolved = ResolvedSshConfig(
                    file, hostname, overrides.get("username"), overrides.get("port")
                )
            except SshConfigError as reason:
                parsed = self._parse_config_without_ssh(
                    hostname, overrides, ssh_config_file, strict_host_key_checking, reason
                )
                return *parsed[:3], policy, own_files or parsed[4], *parsed[5:]
            name, port = resolved["hostname"], int(resolved["port"])
            config: dict[str, Any] = {"username": resolved["user"], "port": port}
            config["banner_timeout"] = timeout  # a host that hangs still accepts connections
            files, key_type = own_files or _list_known_hosts_files(resolved), ""
            if has_host_key_options(resolved):
                policy = HostKeyVerifier(resolved, files, uses_command=not own_files)
                files, key_type = (), policy.find_known_key_type(_get_known_hosts_name(resolved))
            config["transport_factory"] = partial(
                LimitedTransport,
                alias=hostname,
                configured=resolved.get_changed_algorithms(),
                known_key_type=key_type,
            )
            if command := resolved.build_proxy_command():
                self._route = ssh_config_file, hostname, resolved["user"], port
                config["sock"] = self._start_proxy(command, file, timeout)
        if alias := resolved["hostkeyalias"]:
            # known_hosts lists the alias without a port. paramiko connects to the name that it
            # looks up, so give it an open socket.
            if "sock" not in config:
                config["sock"] = socket.create_connection((name, port), timeout)
            name, config["port"] = alias, 22
            overrides.pop("port", None)
        agent = self._find_agent_socket(resolved)
        config |= self._offer_keys(resolved, agent, overrides)
        return (
            name,
            config,
            resolved["forwardagent"] == "yes",
            policy,
            files,
            int(resolved["serveraliveinterval"]),
            agent,
        )

    def _parse_config_without_ssh(
        self,
        hostname: str,
        overrides: dict[str, Any],
        ssh_config_file: str | None,
        strict_host_key_checking: str | None,
        reason: SshConfigError,
    ) -> tuple[Any, ...]:
        """Return pyinfra's own connection parameters, as ``ssh -G`` has failed for *reason*."""
        logger.debug("pyinfra reads the SSH configuration itself, as %s", reason)
        try:
            return super().parse_config(
                hostname, overrides, ssh_config_file, strict_host_key_checking
            )
        except RecursionError:
            raise SSHException(
                f"the SSH route to {hostname} could not be determined, as {reason}: make "
                f"`ssh -G {hostname}` work on this machine, and check the SSH "
                "configuration for a ProxyJump loop"
            ) from None

    def _start_proxy(self, command: str, config_file: str, timeout: float) -> Any:
        """Return a socket to the host through a proxy command."""
        environment = make_proxy_environment(config_file) | {"SSH_AUTH_SOCK": self.usual_agent}
        return _connect_through_proxy(command, timeout, environment)

    def _find_agent_socket(self, resolved: ResolvedSshConfig) -> str | None:
        (agent,) = resolved.get_option_as_paths("identityagent") or ["SSH_AUTH_SOCK"]
        if agent == "SSH_AUTH_SOCK":
            agent = self.usual_agent or "none"
        return None if agent == "none" else agent

    def _offer_keys(
        self, resolved: ResolvedSshConfig, agent: str | None, overrides: dict[str, Any]
    ) -> dict[str, Any]:
        """Set up the agent, or turn it off in *overrides*. Return paramiko's arguments for the
        key files, unless the inventory names a key.
        """
        files = resolved.get_option_as_paths("identityfile")
        certificates = resolved.get_option_as_paths("certificatefile")
        if agent is None:
            overrides["allow_agent"] = False
        elif overrides.get("allow_agent"):
            only_named_keys = resolved["identitiesonly"] == "yes"
            self._agent = _OrderedAgent(agent, files, certificates, only_named_keys)
        if "pkey" in overrides:
            return {}
        return _make_paramiko_key_arguments(files, certificates)

    def list_weak_algorithms(self) -> list[str]:
        lines = []
        if self._route:  # resolved again, so that only a verification pays for it
            with TemporaryDirectory(prefix="strongbox-ssh-") as folder:
                file = write_ssh_config(folder, self._route[0], None)
                try:
                    command = ResolvedSshConfig(file, *self._route[1:]).build_proxy_command()
                except SshConfigError, SSHException:
                    command = ""
                    lines.append(
                        "ssh_config for the bastions = unknown: It changed during the run."
                    )
                for hop in list_hops(command, make_proxy_environment(file)):
                    enabled = algorithms.read_algorithms(hop.options)
                    lines += algorithms.describe_weak_algorithms(f"the bastion {hop.name}", enabled)
        return lines + super().list_weak_algorithms()

    def _key_from_filepath(self, *arguments: Any) -> PKey:
        try:
            return super()._key_from_filepath(*arguments)  # type: ignore[misc,no-any-return]
        except ValueError as error:  # a DSA key, which paramiko mistakes for RSA
            raise SSHException(
                f"{arguments[0]}: {error}; this SSH private key cannot be used: use an Ed25519, "
                "ECDSA or RSA key"
            ) from None


def _get_known_hosts_name(resolved: ResolvedSshConfig) -> str:
    if resolved["hostkeyalias"] or resolved["port"] == "22":
        return resolved["hostkeyalias"] or resolved["hostname"]
    return f"[{resolved['hostname']}]:{resolved['port']}"


def _list_known_hosts_files(resolved: ResolvedSshConfig) -> tuple[str, ...]:
    files = resolved.get_option_as_paths("userknownhostsfile")
    files += resolved.get_option_as_paths("globalknownhostsfile")
    return tuple(file for file in files if file != "none")


class _OrderedAgent(Agent):
    """An ssh-agent client that offers the configured keys first, as ``ssh`` does.

    The order matters because a server disconnects after a few rejected keys.
    """

    def __init__(
        self, path: str, files: Collection[str], certificates: Collection[str], only: bool
    ) -> None:
        AgentSSH.__init__(self)
        names = [file.removesuffix(".pub") for file in files]
        public = [f"{name}{end}" for name in names for end in (".pub", "-cert.pub")]
        self._named, self._only = set(_read_public_key_blobs([*public, *certificates])), only
        agent = socket.socket(socket.AF_UNIX)
        try:
            agent.connect(path)
            self._connect(agent)  # type: ignore[attr-defined]
        except OSError, SSHException:  # treat it as an agent without keys
            agent.close()

    def get_keys(self) -> tuple[AgentKey, ...]:
        keys = super().get_keys()
        named = [key for key in keys if key.blob in self._named]
        others = [key for key in keys if key.blob not in self._named]
        return tuple(named if self._only and named else named + others)


def _read_public_key_blobs(files: Collection[str]) -> Iterator[bytes]:
    for file in files:
        with suppress(OSError, ValueError, IndexError):
            yield b64decode(read_file(Path(file)).decode().split()[1])


def _make_paramiko_key_arguments(
    files: Collection[str], certificates: Collection[str]
) -> dict[str, Any]:
    """Return paramiko's ``pkey`` and ``key_filename`` arguments for the configured keys and
    certificates.
    """
    arguments: dict[str, Any] = {}
    default_keys = [str(Path.home() / ".ssh" / name) for name in DEFAULT_IDENTITY_FILES]
    private_keys = [file for file in files if Path(file).is_file() and not file.endswith(".pub")]
    for certificate in certificates:
        for file in private_keys:
            with suppress(PyinfraError, SSHException, OSError, ValueError):
                key = load_key_with_certificate(
                    file, certificate_filename=certificate, allow_prompt=False
                )
                if _read_certificate_public_key(certificate) == key.get_base64():
                    arguments.setdefault("pkey", key)
    # OpenSSH lists all default keys when none is configured.
    named = (
        [file for file in private_keys if file not in default_keys]
        if {*default_keys[:3]} <= {*files}
        else private_keys
    )
    return arguments | ({"key_filename": named} if named else {})


def _read_certificate_public_key(certificate: str) -> str:
    """Return the public key that an SSH certificate file certifies, in base64."""
    identity = formats.load_ssh_public_identity(read_file(Path(certificate)))
    key = identity.public_key() if isinstance(identity, formats.SSHCertificate) else identity
    return key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).split()[1].decode()


class _ProxySocket(socket.socket):
    """A socket connected to the standard input and output of a proxy command."""

    setsockopt = None  # type: ignore[assignment]  # it has none of TCP's


def _connect_through_proxy(
    command: str, timeout: float, environment: dict[str, str]
) -> _ProxySocket:
    """Start the proxy `command`, and return its socket once the host has sent its first byte.

    :raises SSHException: with the command's error output, if the host sends nothing.
    """
    parent_end, child_end = socket.socketpair()
    os.set_blocking(child_end.fileno(), True)
    proxy_socket, child_fd = _ProxySocket(fileno=parent_end.detach()), child_end.fileno()
    with TemporaryFile() as errors:
        with _LOGIN_SLOTS:
            with child_end:
                # In its own session, the command has no terminal on which to prompt.
                program = start_child(
                    ["/bin/sh", "-c", f"exec {command}"],
                    stdin=child_fd,
                    stdout=child_fd,
                    stderr=errors,
                    env=environment,
                    start_new_session=True,
                )
                _PENDING_PROXIES.add(program.pid)
            has_data = _wait_for_first_byte(proxy_socket, min(timeout, _LOGIN_SLOT_S))
        if has_data is None:
            has_data = _wait_for_first_byte(proxy_socket, timeout)
        _PENDING_PROXIES.discard(program.pid)
        if has_data:
            return proxy_socket
        proxy_socket.close()
        _kill_process_group(program.pid)
        program.wait()
        size = os.fstat(errors.fileno()).st_size
        error_lines = os.pread(errors.fileno(), size, 0).decode(errors="replace").splitlines()
    error_lines = [
        line.strip(" .") for line in error_lines if not line.startswith("no such identity: ")
    ]
    if has_data is False:
        with _LOGIN_SLOTS:
            advice = explain_failed_negotiation(command, "\n".join(error_lines), environment)
        error_lines = [advice] if advice else error_lines
    fallback = (
        f"no response within {timeout:g} s"
        if has_data is None
        else "the proxy command exited without a message"
    )
    message = "; ".join(error_lines[-4:]).replace(":; ", ": ") or fallback
    message = _UNKNOWN.sub(r"No host key for \1 found in known_hosts", message)
    raise SSHException(f"through the jump host or proxy: {message}")


def _kill_process_group(group: int) -> None:
    with suppress(OSError):  # it has already exited
        os.killpg(group, signal.SIGKILL)


def _wait_for_first_byte(proxy_socket: _ProxySocket, timeout: float) -> bool | None:
    """Return True if data arrives on the socket, False if it is closed, and None on a timeout."""
    proxy_socket.settimeout(timeout)
    try:
        return bool(proxy_socket.recv(1, socket.MSG_PEEK))
    except TimeoutError:
        return None
    except OSError:
        return False
