"""Verifies a host key with ``KnownHostsCommand`` and ``RevokedHostKeys``, as ssh_config(5) says."""

from __future__ import annotations

import hashlib
import os
import shlex
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from paramiko import BadHostKeyException, MissingHostKeyPolicy, PKey, SSHException

from strongbox.engine.ssh.config import ResolvedSshConfig
from strongbox.engine.ssh.known_hosts import KnownHosts, load_known_hosts
from strongbox.operator_io.child_process import OutputLimitError, run_until_exit
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import escape_unprintable

_TIMEOUT_S, _MAX_BYTES = 60, 32 << 20
_KRL_MAGIC = b"SSHKRL\n\0"


def has_host_key_options(config: ResolvedSshConfig) -> bool:
    """Return whether ``known_hosts`` files alone do not decide on the host's key for ssh."""
    return bool(
        config["knownhostscommand"]
        or config["revokedhostkeys"]
        or config["verifyhostkeydns"] == "true"
    )


class HostKeyVerifier(MissingHostKeyPolicy):
    """Accepts or refuses a host's key. paramiko must have no keys itself, so that it always asks.

    :param files: the ``known_hosts`` files.
    :param uses_command: False if nothing but those files may make a key trusted.
    """

    def __init__(self, config: ResolvedSshConfig, files: Sequence[str], uses_command: bool) -> None:
        self._config = config
        self._files = load_known_hosts(tuple(files))
        self._command = config["knownhostscommand"] if uses_command else ""

    def find_known_key_type(self, name: str) -> str:
        """Return the type of key to ask the host for, or an empty string for any."""
        return str(next(iter(self._load_keys(name, None).lookup(name) or ()), ""))

    def missing_host_key(self, client: Any, hostname: str, key: PKey) -> None:
        """Raise SSHException unless the key is trusted."""
        for file in self._config.get_option_as_paths("revokedhostkeys"):
            if _is_revoked(key, file):
                raise SSHException(
                    f"{file} (RevokedHostKeys) revokes the key that the host presents: give the "
                    "host a new SSH host key, and put that into known_hosts"
                )
        known = self._load_keys(hostname, key)
        matchers = known.lookup(hostname)
        if not matchers:
            raise SSHException(self._describe_unknown_host(hostname, known))
        if matchers.get(key.get_name()) != key:
            expected = matchers.get(key.get_name()) or next(iter(matchers.values()))
            raise BadHostKeyException(hostname, key, expected)

    def _describe_unknown_host(self, name: str, known: KnownHosts) -> str:
        places = ", ".join(known.files) or "no file"
        text = f"No host key for {name} found in known_hosts (looked in {places})"
        if self._config["verifyhostkeydns"] == "true":
            return f"{text}; strongbox does not support VerifyHostKeyDNS"
        return text

    def _load_keys(self, name: str, key: PKey | None) -> KnownHosts:
        """Return the keys of the files and of the command.

        :param key: the one that the host presents; None before the connection.
        """
        if not self._command:
            return self._files
        try:
            program, *arguments = shlex.split(self._command)
            tokens = self._make_tokens(name, key)
            words = [program, *(self._config.expand_argument(it, tokens) for it in arguments)]
        except ValueError as error:
            raise SSHException(f"KnownHostsCommand is invalid: {error}: correct it") from None
        if not (program.startswith("/") and os.access(program, os.F_OK)):  # ssh goes on without it
            source = f"KnownHostsCommand, but {program} is not the full path of a program"
            return self._files.with_lines("", source, name)
        return self._files.with_lines(_run_lookup(words), "KnownHostsCommand", name)

    def _make_tokens(self, name: str, key: PKey | None) -> dict[str, str]:
        if key is None:
            return {"H": name, "I": "ORDER", "t": "NONE", "K": "NONE", "f": "NONE"}
        fingerprint = key.fingerprint
        if self._config["fingerprinthash"].upper() == "MD5":
            digest = hashlib.md5(key.asbytes(), usedforsecurity=False).digest()
            fingerprint = f"MD5:{digest.hex(':')}"
        kind, encoded = key.get_name(), key.get_base64()
        return {"H": name, "I": "HOSTNAME", "t": kind, "K": encoded, "f": fingerprint}


def _run_lookup(words: Sequence[str]) -> str:
    """Return a command's output. A failure is not ignored, as it might have revoked a key."""
    try:
        done = run_until_exit(
            words, timeout=_TIMEOUT_S, max_bytes=_MAX_BYTES, start_new_session=True
        )
    except OSError as error:
        reason = f"could not be run ({error.strerror})"
    except subprocess.TimeoutExpired:
        reason = f"did not end within {_TIMEOUT_S} s"
    except OutputLimitError:
        reason = f"printed more than {_MAX_BYTES >> 20} MiB"
    else:
        if not done.returncode:
            return done.stdout.decode(errors="replace")
        errors = " ".join(done.stderr.decode(errors="replace").split())[-200:]
        reason = f"exited with {done.returncode}{f' ({errors})' if errors else ''}"
    raise SSHException(
        escape_unprintable(f"KnownHostsCommand {words[0]} {reason}: make `ssh` work for this host")
    )


def _is_revoked(key: PKey, file: str) -> bool:
    """Return whether a key revocation list (KRL), or a text file of public keys, has the key.

    :raises SSHException: if the file cannot be read. ssh then refuses every host too.
    """
    encoded = key.get_base64()
    try:
        content = read_file(Path(file))
        if not content.startswith(_KRL_MAGIC):
            keys = (line for line in content.splitlines() if not line.lstrip().startswith(b"#"))
            return any(encoded.encode() in line.split() for line in keys)
        done = run_until_exit(
            ["ssh-keygen", "-Q", "-f", file, "/dev/stdin"],
            stdin=f"{key.get_name()} {encoded}\n".encode(),
            timeout=_TIMEOUT_S,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        reason = getattr(error, "strerror", None) or str(error)
    else:
        if not done.returncode or b"REVOKED" in done.stdout:
            return bool(done.returncode)
        reason = " ".join(done.stderr.decode(errors="replace").split())
    raise SSHException(f"{file} (RevokedHostKeys) cannot be read: {reason}: restore it")
