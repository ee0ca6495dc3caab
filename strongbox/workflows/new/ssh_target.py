"""Reaches a host with OpenSSH before there is an inventory, to get its key or to run a script."""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import re
import secrets
import shlex
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from strongbox.engine.ssh.config import (
    ResolvedSshConfig,
    SshConfigError,
    explain_failed_negotiation,
    make_proxy_environment,
    write_ssh_config,
)
from strongbox.operator_io.child_process import OutputLimitError, is_hangup_ignored, run_until_exit
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.progress import waiting_for
from strongbox.operator_io.text import escape_unprintable

_TARGET = re.compile(
    r"(?:(?P<user>\w[\w.@-]*)@)?(?:(?P<name>\w[\w.-]*)|\[(?P<ipv6>[0-9a-fA-F:.]+)\])"
    r"(?::(?P<port>[1-9]\d{0,4}))?",
    re.ASCII,
)
_LIMIT_S, _MAX_BYTES = 60, 1 << 20
# These override the operator's configuration, for the host but not for a bastion. A shared
# connection would skip the check of the host's key.
_OPTIONS = (
    "ControlPath=none", "UpdateHostKeys=no", "CheckHostIP=no", "VerifyHostKeyDNS=no",
    "NoHostAuthenticationForLocalhost=no", "ForwardAgent=no", "ClearAllForwardings=yes",
    "RemoteCommand=none", "RequestTTY=no", "LogLevel=ERROR", "ConnectTimeout=20",
)  # fmt: skip


class UnknownHostKeyError(OperatorError):
    """No ``known_hosts`` file has a key for the host."""


@dataclass(frozen=True)
class HostKey:
    """The key that a host presents, which nobody has confirmed yet.

    :param line: its line for a ``known_hosts`` file.
    """

    line: str

    @property
    def kind(self) -> str:
        return self.line.split()[1]

    @property
    def console_command(self) -> str:
        """The command that prints the fingerprint of the host's key of this type."""
        kind = next((name for name in ("ecdsa", "rsa") if name in self.kind), "ed25519")
        return f"ssh-keygen -lf /etc/ssh/ssh_host_{kind}_key.pub"

    @property
    def fingerprint(self) -> str:
        digest = hashlib.sha256(base64.b64decode(self.line.split()[2])).digest()
        return f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"


@dataclass(frozen=True)
class SshTarget:
    """A host as the operator names it to ``ssh``.

    :param known_hosts: the only file of trusted keys; by default, those of the SSH configuration.
    """

    name: str
    user: str | None = None
    port: int | None = None
    known_hosts: Path | None = None

    @classmethod
    def parse(cls, text: str) -> SshTarget:
        user, at, host = text.rpartition("@")
        with suppress(ValueError):  # as for ssh, an IPv6 address needs brackets only with a port
            ipaddress.IPv6Address(host)
            host = f"[{host}]"
        found = _TARGET.fullmatch(user + at + host)
        if not found or int(found["port"] or 0) > 65535:
            hint = ", with IPv6 as in [2001:db8::1]:22" if host.count(":") > 1 else ""
            raise OperatorError(f"{text!r} is not an SSH host: write [USER@]HOST[:PORT]{hint}")
        return cls(found["name"] or found["ipv6"], found["user"], int(found["port"] or 0) or None)

    def resolve(self) -> ResolvedSshConfig:
        """Return the options that the operator's SSH configuration has for the host."""
        with self._write_config() as file:
            try:
                return ResolvedSshConfig(file, self.name, self.user, self.port)
            except SshConfigError as error:
                raise OperatorError(f"{self.name}: {error}") from None

    def fetch_key(self) -> HostKey:
        """Return the key that the host presents. No credential is sent to it."""
        with TemporaryDirectory() as folder:
            (file := Path(folder, "known_hosts")).touch()
            options = (
                "StrictHostKeyChecking=accept-new",
                *self._list_options_to_trust_only(file),
                "PreferredAuthentications=none",
            )
            output = self._run_ssh(options, "")
            lines = read_file(file).decode().splitlines()
        if not lines:
            raise self._explain_failure(output)
        return HostKey(lines[0])

    def trust(self, key: HostKey) -> Path:
        """Add a confirmed key to the first ``known_hosts`` file, as ssh does; return that file."""
        files = self.resolve().get_option_as_paths("userknownhostsfile")
        file = self.known_hosts or Path(files[0] if files else "none")
        if str(file) in ("none", "/dev/null"):
            raise OperatorError(
                f"{self.name}: your SSH configuration keeps no host keys (UserKnownHostsFile): "
                "give --known-hosts a file, which may be empty"
            )
        file.parent.mkdir(0o700, parents=True, exist_ok=True)
        is_open_line = file.exists() and read_file(file)[-1:] not in (b"", b"\n")
        with file.open("a") as known_hosts:
            known_hosts.write(("\n" if is_open_line else "") + f"{key.line}\n")
        return file

    def run_script(self, script: str) -> str:
        """Run a shell script as the SSH user, and return its output without a login's messages.

        :raises UnknownHostKeyError: before anything is sent.
        """
        options = ["StrictHostKeyChecking=yes"]
        if self.known_hosts:
            options += self._list_options_to_trust_only(self.known_hosts)
        marker = secrets.token_hex(8)
        output = self._run_ssh(
            options, f"echo {marker}; {{\n{script}\n}} </dev/null 2>/dev/null; echo {marker}\n"
        )
        if len(parts := output.split(f"{marker}\n")) == 3:
            return parts[1]
        if re.search(r"No \S+ host key is known", output) and "HAS CHANGED" not in output:
            raise UnknownHostKeyError(str(self._explain_failure(output)))
        raise self._explain_failure(output)

    def _list_options_to_trust_only(self, file: Path) -> list[str]:
        options = [f'UserKnownHostsFile="{file}"', "GlobalKnownHostsFile=none"]
        if self.resolve()["knownhostscommand"]:  # OpenSSH before 8.5 rejects the option
            options.append("KnownHostsCommand=none")
        return options

    @contextmanager
    def _write_config(self) -> Iterator[str]:
        known_hosts = str(self.known_hosts) if self.known_hosts else None
        with TemporaryDirectory(prefix="strongbox-ssh-") as folder:
            yield write_ssh_config(folder, None, known_hosts)

    def _list_destination_words(self) -> list[str]:
        words = ["-l", self.user] if self.user else []
        words += ["-p", str(self.port)] if self.port else []
        return [*words, "--", self.name]

    def _run_ssh(self, options: Sequence[str], stdin: str) -> str:
        words = [word for option in (*_OPTIONS, *options) for word in ("-o", option)]
        self.resolve()  # reports a missing ssh, or a broken configuration
        try:
            with self._write_config() as file, waiting_for(f"{self.name} to answer"):
                # Under nohup, ssh can end its proxy only in its own session. Otherwise, that proxy
                # may need the terminal.
                return run_until_exit(
                    ["ssh", "-F", file, *words, *self._list_destination_words(), "sh"],
                    executable=shutil.which("ssh"),
                    env=make_proxy_environment(file),
                    stdin=stdin.encode(),
                    stderr=subprocess.STDOUT,
                    timeout=_LIMIT_S,
                    max_bytes=_MAX_BYTES,
                    start_new_session=is_hangup_ignored(),
                ).stdout.decode(errors="replace")
        except OutputLimitError:
            return "it prints more than 1 MiB"
        except subprocess.TimeoutExpired:
            return f"it did not answer within {_LIMIT_S} s"

    def _explain_failure(self, output: str) -> OperatorError:
        with self._write_config() as file:
            command = shlex.join(["ssh", "-F", file, *self._list_destination_words()])
            if advice := explain_failed_negotiation(command, output, make_proxy_environment(file)):
                return OperatorError(f"{self.name}: {advice}")
        reason = escape_unprintable(" ".join(" ".join(output.splitlines()[-3:]).split())[-300:])
        return OperatorError(
            f"{self.name}: {reason or 'it printed nothing'}: make `ssh` log in there without a "
            "prompt, then run again (see `strongbox help ssh-and-offline-hosts`)"
        )
