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
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from getpass import getuser
from pathlib import Path
from urllib.parse import urlsplit

from paramiko import SSHException

from strongbox.engine.ssh import algorithms
from strongbox.operator_io.child_process import run_until_exit
from strongbox.operator_io.limited_read import read_file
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
_PROXY_SSH = re.compile(r"^(\s*(?i:proxycommand)[ \t=]+(?:exec +)?)((?:/\S*/)?ssh)([ \t].*)", re.M)
_SHELL_WORD = re.compile(r"""(?:"[^"]*"|'[^']*'|\\.|\S)+""")
_OPTION_WITH_VALUE = re.compile(r"(-[46AaCfGgKkMNnqsTtVvXxYy]*)([BbcDEeFIiJLlmOoPpQRSWw])(.*)")
_ALGORITHM_LINE = re.compile(
    rf'^[ \t]*({algorithms.OPTION_PATTERN})[ \t=]+"?([^\s"#]+)"?', re.IGNORECASE | re.MULTILINE
)
_SECOND_PASS = re.compile(
    r'^\s*(match\b[^#\n]*[\s=]final(?!\S)|canonicalizehostname[\s="]+(yes|true|always))',
    re.IGNORECASE | re.MULTILINE,
)
# Red Hat's system-wide policy lists hmac-sha1 for all hosts. It is a default, and nobody's choice.
_POLICY_FOLDER = "crypto-policies"
_USER_CONFIG = "~/.ssh/config"
_SYSTEM_CONFIG = "/etc/ssh/ssh_config"
_PROPOSAL = re.compile(
    r"KEX algorithms: (.*)\n.*host key algorithms: (.*)\n.*\n.*ciphers stoc: (.*)\n.*\n"
    r".*MACs stoc: (.*)"
)
# All that a failed negotiation leaves if the log level hides its message.
_CLOSED = re.compile(r"(kex_exchange_identification: )?Connection closed by .*")
_PROBE_TIMEOUT_S = 20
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
            process = run_until_exit(["ssh", "-G", "-F", file, *options, "--", hostname])
        except OSError:
            raise SshConfigError("ssh is not installed on this machine") from None
        if process.returncode:
            reason = os.fsdecode(process.stderr).replace("\r\n", "\n").strip()
            raise SshConfigError(f"ssh rejects its configuration: {reason}")
        self._file, self._hostname = file, hostname
        self._options: dict[str, list[str]] = defaultdict(list)
        for line in os.fsdecode(process.stdout).splitlines():
            key, _, value = line.partition(" ")
            self._options[key].append(value)
        self._connection_hash = ""
        if b"%C" in process.stdout:  # it depends on the version of ssh, which expands it here
            words = ["-o", "ControlPath=%C", "-F", file, *options, "--", hostname]
            self._connection_hash = _run_ssh_g("ssh", words).get("controlpath", "")

    def __getitem__(self, key: str) -> str:
        """Return the first value of the option `key`, or an empty string if it is not set."""
        return next(iter(self._options.get(key, ())), "")

    def get_changed_algorithms(self) -> dict[str, str]:
        """Return the values of the algorithm options that differ from strongbox's defaults."""
        enabled = algorithms.read_algorithms({key: self[key] for key in self._options})
        defaults = _read_default_algorithms(shutil.which("ssh"))
        return {
            option: ",".join(names)
            for option, names in enabled.items()
            if names != algorithms.apply_option("", defaults.get(option.lower(), ()))
        }

    def get_option_as_paths(self, key: str) -> list[str]:
        """Return the values of the option `key` as paths, with tokens, variables and ``~``
        expanded.
        """
        values = self._options.get(key, [])
        if key.endswith("knownhostsfile"):  # all in one line
            values = _split_paths(" ".join(values))
        expanded = (os.path.expandvars(self._expand_tokens(item)) for item in values)
        return [str(Path(path).expanduser()) for path in expanded]

    def expand_argument(self, text: str, more_tokens: Mapping[str, str]) -> str:
        """Replace the tokens and ``${VARIABLES}`` in an argument of a command.

        :raises ValueError: if one is unknown.
        """
        tokens = {**self._get_tokens(), **more_tokens}

        def expand(match: re.Match[str]) -> str:
            value = tokens.get(match[1]) if match[1] else os.environ.get(match[2])
            if value is None:
                raise ValueError(f"{match[0]} has no value")
            return value

        return re.sub(r"%(.)|\$\{([^}]*)\}", expand, text)

    def _expand_tokens(self, text: str) -> str:
        """Replace OpenSSH's tokens such as ``%h`` in `text`, which ``ssh -G`` leaves unexpanded."""
        tokens = self._get_tokens()
        return re.sub("%(.)", lambda token: tokens.get(token[1], token[0]), text)

    def _get_tokens(self) -> dict[str, str]:
        local_name = socket.gethostname()
        return {
            "%": "%", "h": self["hostname"], "n": self._hostname, "p": self["port"],
            "r": self["user"], "d": str(Path.home()), "u": getuser(), "i": str(os.getuid()),
            "l": local_name, "L": local_name.partition(".")[0],
            "k": self["hostkeyalias"] or self._hostname, "j": self["proxyjump"],
            "C": self._connection_hash,
        }  # fmt: skip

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


def _split_paths(line: str) -> list[str]:
    """Split a list of files at its blanks, except within the name of a file that exists.

    ``ssh -G`` leaves out the quotes around such a name.
    """
    words, paths = line.split(), []
    while words:
        counts = range(len(words), 1, -1)
        count = next((it for it in counts if os.access(" ".join(words[:it]), os.F_OK)), 1)
        paths.append(" ".join(words[:count]))
        del words[:count]
    return paths


@dataclass(frozen=True)
class SshHop:
    """One ``ssh`` process on the route to a host.

    :param name: its destination, as ``Host`` patterns see it.
    :param options: what ``ssh -G`` prints for it.
    """

    name: str
    command: Sequence[str]
    options: Mapping[str, str]


def list_hops(command: str, environment: Mapping[str, str] | None = None) -> Iterator[SshHop]:
    """Yield the hop of a plain ``ssh`` command, and then those through which it connects."""
    with suppress(OSError, ValueError):  # ssh reports the error when it connects
        words = shlex.split(command)
        for _hop in range(_MAX_JUMPS):
            program, *words = map(os.path.expanduser, words)
            if Path(program).name != "ssh":
                return
            options = _run_ssh_g(program, words, environment)
            if "hostname" not in options:
                return
            file_at, destination = _parse_ssh_arguments(words)
            name = re.sub(r"^ssh://(?:.*@)?\[?(.*?)\]?(?::\d+)?$", r"\1", destination)
            name = name.rpartition("@")[2]
            yield SshHop(name, [program, *words], options)
            if "proxyjump" in options:
                first, _, last = options["proxyjump"].rpartition(",")
                file = [] if file_at is None else ["-F", _split_config_word(words[file_at])[1]]
                words = [program, *file, *(("-J", first) if first else ()), f"ssh://{last}"]
            else:
                words = shlex.split(options.get("proxycommand", "none"))
            for token, value in (("%h", "hostname"), ("%p", "port"), ("%r", "user")):
                words = [word.replace(token, options[value]) for word in words]


def _run_ssh_g(
    program: str, words: Sequence[str], environment: Mapping[str, str] | None = None
) -> dict[str, str]:
    output = os.fsdecode(run_until_exit([program, "-G", *words], env=environment).stdout)
    return dict(re.findall(r"^(\w+) (.*)$", output, re.M))


def _parse_ssh_arguments(words: Sequence[str]) -> tuple[int | None, str]:
    """Return the index of the word with the file of ssh's ``-F``, and ssh's destination."""
    file_at, destination = None, ""
    remaining = enumerate(words)
    for index, word in remaining:
        if option := _OPTION_WITH_VALUE.fullmatch(word):
            value_at = index if option[3] else next(remaining, (None, ""))[0]
            file_at = value_at if option[2] == "F" else file_at
        elif not word.startswith("-"):
            if destination:  # the remote command begins
                break
            destination = word
    return file_at, destination


def _split_config_word(word: str) -> tuple[str, str]:
    """Split ``-FFILE`` or ``FILE`` into the flags and the file."""
    option = _OPTION_WITH_VALUE.fullmatch(word)
    return (option[1] + option[2], option[3]) if option else ("", word)


def explain_failed_negotiation(command: str, errors: str, environment: Mapping[str, str]) -> str:
    """Return the lines to add if an ``ssh`` command failed for lack of a weak algorithm, or "".

    ssh names only the first mismatch, and not the ``Host``. So each hop is asked for its offer,
    without a login there.

    :param errors: the command's error output.
    """
    is_silent = all(_CLOSED.fullmatch(line) for line in errors.splitlines() if line)
    if not (is_silent or "Unable to negotiate" in errors):
        return ""
    for hop in list_hops(command, environment):
        program, *words = hop.command
        # Without -q, which would override the log level.
        words = [re.sub("^-q", "-", word) for word in words if word != "-q"]
        options = ("LogLevel=DEBUG2", "PreferredAuthentications=none", "ControlPath=none")
        try:
            process = run_until_exit(
                [program, *(f"-o{option}" for option in options), *words],
                env=environment,
                timeout=_PROBE_TIMEOUT_S,
                start_new_session=True,
            )
        except subprocess.TimeoutExpired:
            return ""
        log = process.stderr.decode(errors="replace").replace("\r\n", "\n")
        proposal = _PROPOSAL.search(log.partition("peer server KEXINIT proposal")[2])
        if not proposal:
            continue  # the failure is nearer
        enabled = algorithms.read_algorithms(hop.options)
        lists = [names.split(",") for names in proposal.groups()]
        offered = dict(zip(algorithms.OPTIONS, lists, strict=False))
        cipher = next(
            (name for name in enabled[algorithms.CIPHERS] if name in offered[algorithms.CIPHERS]),
            "",
        )
        if "gcm" in cipher or "poly1305" in cipher:  # these need no MAC
            del offered[algorithms.MACS]
        missing = algorithms.find_missing_algorithms(enabled, offered, algorithms.LEGACY)
        return algorithms.advise_on_algorithms(hop.name, missing) if missing else ""
    return ""


@cache
def _read_default_algorithms(ssh: str | None) -> dict[str, list[str]]:
    """Return the algorithms that are compiled into the program `ssh`, by option."""
    options: dict[str, str] = {}
    with suppress(OSError):  # reported when the configuration is resolved
        options = _run_ssh_g(ssh, ["-F", os.devnull, "localhost"]) if ssh else {}
    return {
        algorithms.normalize_option(option): value.split(",")
        for option, value in options.items()
        if re.fullmatch(algorithms.OPTION_PATTERN, option)
    }


def _drop_weak_defaults(line: re.Match[str], is_policy: bool) -> str:
    """Return an algorithm option that enables only those weak algorithms that it names.

    :param is_policy: it is a distribution's default, so drop even those.
    """
    option, value = line.groups()
    defaults = _read_default_algorithms(shutil.which("ssh")).get(
        algorithms.normalize_option(option), []
    )
    is_relative = value[0] in "+-^" and any(map(algorithms.is_weak, defaults))
    if not (is_relative or (is_policy and value[0] not in "+-^")):
        return line[0]
    names = algorithms.apply_option(value, defaults)
    if is_policy:
        names = [name for name in names if not algorithms.is_weak(name)]
    return f"{option} {','.join(names)}" if names else line[0]


def _render_algorithm_defaults(ssh: str | None) -> list[str]:
    """Return the options that take the weak algorithms out of the defaults of `ssh`."""
    lines = []
    for option, names in _read_default_algorithms(ssh).items():
        if weak := [name for name in names if algorithms.is_weak(name)]:
            # With "-", ssh still prefers the host keys that it knows. GSSAPI's option has no "-".
            strong = ",".join(algorithms.apply_option("", names))
            value = strong if option.startswith("gssapi") else f"-{','.join(weak)}"
            former = option.replace("pubkeyacceptedalgorithms", "pubkeyacceptedkeytypes")
            former = former.replace("hostbasedacceptedalgorithms", "hostbasedkeytypes")
            lines += [f"{former} {value}"] if value else []  # all versions know the former names
    return lines


def write_ssh_config(folder: str, named: str | None, known: str | None) -> str:
    """Write an SSH configuration file of the operator's settings and strongbox's options; return
    its path.

    The options must be in a file, because ssh passes only the file's name to the ssh that it starts
    for a jump host. SHA-1, MD5 and CBC are left only where the operator's settings name them, also
    for the ssh of a ``ProxyCommand``. Unknown keys are refused whatever those settings say, also
    those of jump hosts. Run proxies with `make_proxy_environment`.

    :param named: the configuration file to use instead of the user's and the system's.
    :param known: an additional ``known_hosts`` file.
    """
    forced = [*_STRICT]
    if known:
        path = Path(known).expanduser().absolute()
        forced.append(f'GlobalKnownHostsFile="{path}" {_GLOBAL_KNOWN_HOSTS}')
    proxy_options = shlex.join(f"-o{option}" for option in forced)
    copier = _ConfigCopier(folder, proxy_options)

    lines = ["BatchMode yes", *forced]  # never prompt
    own_files = [named] if named else [_USER_CONFIG, _SYSTEM_CONFIG]
    lines += copier.include_with_strong_defaults(own_files)
    # Defaults for options that the operator's configuration does not set.
    lines += ["Match all", "ServerAliveInterval 20"]
    if copier.home != copier.passwd_home:
        lines += _render_home_defaults(copier.home)
    file = Path(folder, "config")
    file.write_text("\n".join(lines) + "\n")

    if copier.ssh:  # a later -F, as for a jump host, replaces this one
        default = shlex.quote(copier.name_default_proxy_config())
        _write_ssh_wrapper(Path(folder, "bin"), copier.ssh, f"{proxy_options} -F {default}")
    copier.write_proxy_configs()
    return str(file)


def _render_home_defaults(home: str) -> list[str]:
    """Return the options that make ssh follow $HOME and $USER, and not the passwd entry."""
    lines = []
    with suppress(KeyError, OSError):
        lines.append(f"User {getuser()}")
    lines.append(f'UserKnownHostsFile "{home}/.ssh/known_hosts"')
    lines += [f'IdentityFile "{home}/.ssh/{name}"' for name in DEFAULT_IDENTITY_FILES[:3]]
    return lines


class _ConfigCopier:
    """Copies the operator's SSH configuration files into a folder, without weak algorithms that
    they do not name. The ssh of each ``ProxyCommand`` gets such a copy too.

    :param proxy_options: the options that are added to the ssh of a ``ProxyCommand``.
    """

    def __init__(self, folder: str, proxy_options: str) -> None:
        self.home = str(Path.home())
        self.passwd_home = ""
        with suppress(KeyError):
            self.passwd_home = pwd.getpwuid(os.getuid()).pw_dir
        self.ssh = shutil.which("ssh")
        self._folder = folder
        self._proxy_options = proxy_options
        # For each original file, its copy and the files that it includes.
        self._copies: dict[Path, Path] = {}
        self._includes: dict[Path, list[Path]] = defaultdict(list)
        # The path of each configuration for proxies, by the original files that it includes.
        self._proxy_configs: dict[tuple[str, ...], str] = {}

    def include_with_strong_defaults(self, files: Sequence[str]) -> list[str]:
        """Copy the files. Return the lines that include the copies, and set strong defaults."""
        paths = [*dict.fromkeys(Path(file).expanduser() for file in files)]
        lines = [f'Include "{self._copy(path)}"' for path in paths]
        # The defaults must come after what ssh reads in a second pass. But "final" also causes
        # that pass, in which other Host patterns match.
        lines.append("Match final all" if self._has_second_pass(paths) else "Match all")
        return lines + _render_algorithm_defaults(self.ssh)

    def name_default_proxy_config(self) -> str:
        """Return the path of the configuration for a ``ProxyCommand``'s ssh that has no ``-F``."""
        passwd_config = f"{self.passwd_home or self.home}/.ssh/config"
        return self._name_proxy_config((_USER_CONFIG, passwd_config, _SYSTEM_CONFIG))

    def write_proxy_configs(self) -> None:
        """Write the configurations that were named for proxies. Copying a file can name more."""
        while unwritten := self._list_unwritten_proxy_configs():
            for files, path in unwritten:
                Path(path).write_text("\n".join(self.include_with_strong_defaults(files)) + "\n")

    def _list_unwritten_proxy_configs(self) -> list[tuple[tuple[str, ...], str]]:
        configs = self._proxy_configs.items()
        return [(files, path) for files, path in configs if not Path(path).exists()]

    def _name_proxy_config(self, files: tuple[str, ...]) -> str:
        next_path = Path(self._folder, f"proxy{len(self._proxy_configs)}")
        return self._proxy_configs.setdefault(files, str(next_path))

    def _has_second_pass(self, files: Sequence[Path]) -> bool:
        """Return whether the files, or any that they include, make ssh read them twice."""
        paths = [*files]
        for path in paths:  # the list grows meanwhile
            paths += [included for included in self._includes[path] if included not in paths]
        texts = (read_file(self._copies[path]).decode(errors="surrogateescape") for path in paths)
        return any(map(_SECOND_PASS.search, texts))

    def _copy(self, file: Path) -> Path:
        """Write a file's copy, once, and return its path. An unreadable file counts as empty."""
        if file in self._copies:
            return self._copies[file]
        copy = self._copies[file] = Path(self._folder, str(len(self._copies)))
        text = ""
        with suppress(OSError, ValueError):
            text = decode_text(read_file(file), "surrogateescape")
        text = _INCLUDE.sub(lambda line: self._rewrite_include(line, file), text)
        # OpenSSH takes the home directory from the passwd entry, not from $HOME.
        if self.home != self.passwd_home:
            text = text.replace("~/", f"{self.home}/")
        text = _PROXY_SSH.sub(self._rewrite_proxy_command, text)
        is_policy = _POLICY_FOLDER in file.parts
        text = _ALGORITHM_LINE.sub(lambda line: _drop_weak_defaults(line, is_policy), text)
        copy.touch(0o600)  # OpenSSH rejects files that others can write
        copy.write_text(text, errors="surrogateescape")
        return copy

    def _rewrite_include(self, line: re.Match[str], file: Path) -> str:
        """Return an ``Include`` line of *file* with copies in place of its patterns."""
        keyword, arguments = line.groups()
        try:
            patterns = shlex.split(os.path.expandvars(arguments), comments=True)
        except ValueError:
            return line[0]  # OpenSSH will report the syntax error
        included = [path for pattern in patterns for path in self._find_included(pattern, file)]
        self._includes[file] += included
        if not included:
            return ""
        return keyword + " ".join(f'"{self._copy(path)}"' for path in included)

    def _find_included(self, pattern: str, file: Path) -> list[Path]:
        """Search next to the file, as pyinfra does, then where OpenSSH does."""
        for folder in (file.absolute().parent, Path(self.home, ".ssh")):
            absolute_pattern = str(folder / Path(pattern).expanduser())
            if matches := sorted(Path("/").glob(absolute_pattern[1:])):
                return matches
        return []

    def _rewrite_proxy_command(self, line: re.Match[str]) -> str:
        """Return a ``ProxyCommand ssh`` line with strongbox's options and configuration."""
        keyword, program, argument_text = line.groups()
        # The wrapper alone misses an absolute path, and cannot run in a folder mounted noexec.
        is_usual = self.ssh and os.path.realpath(program) == os.path.realpath(self.ssh)
        if is_usual:
            program = "ssh"
        arguments = _SHELL_WORD.findall(argument_text)
        file_at, _ = _parse_ssh_arguments(arguments)
        if file_at is None:
            arguments[:0] = ["-F", _quote_for_proxy(self.name_default_proxy_config())]
        else:
            arguments[file_at] = self._rewrite_config_argument(arguments[file_at])
        options = self._proxy_options.replace("%", "%%")
        return " ".join([keyword + program, options, *arguments])

    def _rewrite_config_argument(self, argument: str) -> str:
        """Return the argument of a proxy's ``-F`` with a copy, unless its file is unreadable."""
        flags, word = _split_config_word(argument)
        file = re.sub("^~(?=/)", lambda _: self.home, os.path.expandvars(word.strip("\"'")))
        if file == "none":
            return flags + _quote_for_proxy(self._name_proxy_config(()))
        if os.access(file, os.R_OK):
            return flags + _quote_for_proxy(self._name_proxy_config((file,)))
        return argument


def _quote_for_proxy(word: str) -> str:
    return shlex.quote(word).replace("%", "%%")


def _write_ssh_wrapper(folder: Path, ssh: str, options: str) -> None:
    """Write an ``ssh`` with options, for a ``ProxyCommand``, which reads no file of strongbox."""
    # ssh reaches a jump host by running its own argv[0], and passes on only -F. For the strict
    # options, that has to be the wrapper again.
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
    """Return an environment in which any ``ssh`` has the options of `write_ssh_config`."""
    wrappers = Path(config_file).with_name("bin")
    if not wrappers.exists():
        return {**os.environ}
    return os.environ | {"PATH": f"{wrappers}:{os.environ.get('PATH', os.defpath)}"}
