"""Resolves the operator's SSH configuration for a host by running ``ssh -G``."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
import socket
import subprocess
import sys
from collections import defaultdict
from contextlib import suppress
from getpass import getuser
from pathlib import Path
from urllib.parse import urlsplit

from paramiko import SSHException

from strongbox.operator_io.text import decode_text

#: OpenSSH's default keys. paramiko looks for the first three itself, if it is allowed to.
DEFAULT_IDENTITY_FILES = (
    "id_rsa",
    "id_ecdsa",
    "id_ed25519",
    "id_dsa",
    "id_ecdsa_sk",
    "id_ed25519_sk",
    "id_xmss",
)
_INCLUDE = re.compile(r"^(\s*include\b[\s=]*)(.*)$", re.IGNORECASE | re.MULTILINE)
_GLOBAL_KNOWN_HOSTS = "/etc/ssh/ssh_known_hosts"
_MAX_JUMPS = 10
_PROXY_SSH = re.compile(r"^(\s*(?i:proxycommand)[ \t=]+(?:exec +)?)((?:/\S*/)?ssh)(?=\s)", re.M)
# ssh takes the first value of an option, so these override the operator's.
_STRICT = ("StrictHostKeyChecking=yes", "NoHostAuthenticationForLocalhost=no")


class SshConfigError(Exception):
    """``ssh -G`` could not resolve a host's configuration. The message gives the reason."""


class ResolvedSshConfig:
    """The effective SSH options for one host, as ``ssh -G`` prints them."""

    def __init__(
        self, file: str, hostname: str, user: str | None = None, port: int | None = None
    ) -> None:
        """Run ``ssh -G`` for `hostname` with the configuration `file`.

        :raises SshConfigError: if ssh is not installed or rejects the configuration.
        """
        options = [*(("-l", user) if user else ()), *(("-p", str(port)) if port else ())]
        try:
            process = subprocess.run(
                ["ssh", "-G", "-F", file, *options, "--", hostname],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="surrogateescape",
                check=False,
            )
        except OSError:
            raise SshConfigError("ssh is not installed on this machine") from None
        if process.returncode:
            raise SshConfigError(f"ssh rejects its configuration: {process.stderr.strip()}")
        self._file, self._hostname = file, hostname
        self._said: dict[str, list[str]] = defaultdict(list)
        for line in process.stdout.splitlines():
            key, _, value = line.partition(" ")
            self._said[key].append(value)

    def __getitem__(self, key: str) -> str:
        """Return the first value of the option `key`, or an empty string if it is not set."""
        return next(iter(self._said.get(key, ())), "")

    def get_option_as_paths(self, key: str) -> list[str]:
        """Return the values of the option `key` as paths, with tokens, variables and ``~``
        expanded.
        """
        values = self._said.get(key, [])
        if key.endswith("knownhostsfile"):  # all in one line
            values = " ".join(values).split()
        expanded = (os.path.expandvars(self._expand_tokens(item)) for item in values)
        return [str(Path(path).expanduser()) for path in expanded]

    def _expand_tokens(self, text: str) -> str:
        """Replace OpenSSH's tokens such as ``%h`` in `text`, which ``ssh -G`` leaves unexpanded."""
        here = socket.gethostname()
        tokens = {
            "%": "%", "h": self["hostname"], "n": self._hostname, "p": self["port"],
            "r": self["user"], "d": str(Path.home()), "u": getuser(), "i": str(os.getuid()),
            "l": here, "L": here.partition(".")[0], "k": self["hostkeyalias"] or self._hostname,
        }  # fmt: skip
        return re.sub("%(.)", lambda token: tokens.get(token[1], token[0]), text)

    def build_proxy_command(self) -> str:
        """Return the proxy command that reaches the host, or an empty string for a direct
        connection.

        For ``ProxyJump``, this is the ``ssh -W`` command that ssh itself would run.

        :raises SSHException: if the jump hosts form a loop.
        """
        if self["proxycommand"] not in ("", "none"):
            return self._expand_tokens(self["proxycommand"])
        if not self["proxyjump"]:
            return ""
        self._check_no_jump_loop()
        *first, last = self._list_jump_hosts()
        user, _, jump_host = last.rpartition("@")
        options = [*(("-J", ",".join(first)) if first else ()), *(("-l", user) if user else ())]
        target = f"[{self['hostname']}]:{self['port']}"
        return shlex.join(["ssh", "-F", self._file, *options, "-W", target, f"ssh://{jump_host}"])

    def _list_jump_hosts(self) -> list[str]:
        return self._expand_tokens(self["proxyjump"]).split(",")

    def _check_no_jump_loop(self) -> None:
        """Raise `SSHException` if the jump hosts form a loop, in which ssh would start itself
        endlessly.
        """
        config = self
        with suppress(SshConfigError):  # ssh reports the error when it connects
            for _ in range(_MAX_JUMPS):
                jump = config._list_jump_hosts()[0]
                if not jump:
                    return
                user, _, jump_host = jump.rpartition("@")
                config = ResolvedSshConfig(self._file, f"ssh://{jump_host}", user)
            name = urlsplit(f"ssh://{jump_host}").hostname
            raise SSHException(
                f"the jump host {name} is configured as its own jump host: put `ProxyJump none` "
                f"under `Host {name}` in the SSH configuration"
            )


def find_lax_jump_host(proxy_command: str) -> str:
    """Return a jump host whose unknown key a plain ``ssh`` command would accept; empty if none."""
    with suppress(OSError, ValueError):  # ssh reports the error when it connects
        program, *words = map(os.path.expanduser, shlex.split(proxy_command))
        for _hop in range(_MAX_JUMPS if Path(program).name == "ssh" else 0):
            said = subprocess.run(
                [program, "-G", *words], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                check=False,
            ).stdout  # fmt: skip
            options: dict[str, str] = dict(re.findall(r"^(\w+) (.*)$", said, re.M))
            if options.get("stricthostkeychecking") in ("accept-new", "false"):
                return options.get("host") or options["hostname"]
            if "proxyjump" not in options:
                break
            first, _, last = options["proxyjump"].rpartition(",")
            file = words[words.index("-F") :][:2] if "-F" in words else []
            words = [*file, *(("-J", first) if first else ()), f"ssh://{last}"]
    return ""


def write_ssh_config(
    folder: str, named: str | None, checking: str, known: str | None, strict: bool = False
) -> str:
    """Write an SSH configuration file of the operator's settings and strongbox's options; return
    its path.

    The options must be in a file, because ssh passes only the file's name to the ssh that it starts
    for a jump host.

    :param named: the configuration file to use instead of the user's and the system's.
    :param checking: the default for ``StrictHostKeyChecking``.
    :param known: an additional ``known_hosts`` file.
    :param strict: refuse unknown keys whatever the operator's settings say, also those of jump
        hosts. Run proxies with `make_proxy_environment`.
    """
    home, passwd_home = str(Path.home()), ""
    with suppress(KeyError):
        passwd_home = pwd.getpwuid(os.getuid()).pw_dir
    copies: dict[Path, Path] = {}
    forced = [*_STRICT] if strict else []
    if known:
        path = Path(known).expanduser().absolute()
        forced.append(f'GlobalKnownHostsFile="{path}" {_GLOBAL_KNOWN_HOSTS}')
    words = shlex.join(f"-o{option}" for option in forced)
    if (ssh := shutil.which("ssh")) and strict:
        _write_ssh_wrapper(Path(folder, "bin"), ssh, words)

    def rewrite_proxy(line: re.Match[str]) -> str:
        # The wrapper alone misses an absolute path, and cannot run in a folder mounted noexec.
        is_usual = ssh and os.path.realpath(line[2]) == os.path.realpath(ssh)
        return f"{line[1]}{'ssh' if is_usual else line[2]} {words.replace('%', '%%')}"

    def copy_config(file: Path) -> Path:
        if file not in copies:
            copies[file] = Path(folder, str(len(copies)))
            text = ""
            with suppress(OSError, ValueError):
                text = decode_text(file.read_bytes(), "surrogateescape")
            text = _INCLUDE.sub(lambda line: rewrite_include(line, file), text)
            text = _PROXY_SSH.sub(rewrite_proxy, text) if strict else text
            # OpenSSH takes the home directory from the passwd entry, not from $HOME.
            text = text if home == passwd_home else text.replace("~/", f"{home}/")
            copies[file].touch(0o600)  # OpenSSH rejects files that others can write
            copies[file].write_text(text, errors="surrogateescape")
        return copies[file]

    def rewrite_include(line: re.Match[str], file: Path) -> str:
        # Search next to the file, as pyinfra does, then where OpenSSH does.
        search_dirs = (file.absolute().parent, Path(home, ".ssh"))
        matches: list[Path] = []
        try:
            patterns = shlex.split(os.path.expandvars(line[2]), comments=True)
        except ValueError:
            return line[0]  # OpenSSH will report the syntax error
        for pattern in patterns:
            names = [str(place / Path(pattern).expanduser())[1:] for place in search_dirs]
            matches += next(filter(None, (sorted(Path("/").glob(name)) for name in names)), [])
        return line[1] + " ".join(f'"{copy_config(item)}"' for item in matches) if matches else ""

    files = [named] if named else ["~/.ssh/config", "/etc/ssh/ssh_config"]
    lines = ["BatchMode yes", *forced]  # never prompt
    lines += [f'Include "{copy_config(Path(file).expanduser())}"' for file in files]
    # Defaults for options that the operator's configuration does not set.
    lines += ["Match all", f"StrictHostKeyChecking {checking}", "ServerAliveInterval 20"]
    if home != passwd_home:
        with suppress(KeyError, OSError):
            lines.append(f"User {getuser()}")
        lines.append(f'UserKnownHostsFile "{home}/.ssh/known_hosts"')
        lines += [f'IdentityFile "{home}/.ssh/{name}"' for name in DEFAULT_IDENTITY_FILES[:3]]
    file = Path(folder, "config")
    file.write_text("\n".join(lines) + "\n")
    return str(file)


def _write_ssh_wrapper(folder: Path, ssh: str, options: str) -> None:
    """Write an ``ssh`` with options, for a ``ProxyCommand``, which reads no file of strongbox."""
    # ssh reaches a jump host by running its own argv[0], which has to be the wrapper again.
    code = "import os, sys; os.execv(sys.argv[1], sys.argv[2:])"
    command = shlex.join([sys.executable, "-ISc", code, ssh, "ssh"])
    # That ssh may itself be a script, which looks for the next one in PATH.
    with suppress(OSError), Path(ssh).open("rb") as program:
        if program.read(2) == b"#!":
            command = shlex.join(["env", f"PATH={os.environ.get('PATH', os.defpath)}", ssh])
    folder.mkdir(0o700, exist_ok=True)
    (folder / "ssh").touch(0o700)
    (folder / "ssh").write_text(f'#!/bin/sh\nexec {command} {options} "$@"\n')


def make_proxy_environment(config_file: str) -> dict[str, str]:
    """Return an environment in which any ``ssh`` checks keys as `write_ssh_config`'s file says."""
    wrappers = Path(config_file).with_name("bin")
    if not wrappers.exists():
        return {**os.environ}
    return os.environ | {"PATH": f"{wrappers}:{os.environ.get('PATH', os.defpath)}"}
